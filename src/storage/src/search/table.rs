//! One vector search over the parts of all shards. The parts are searched in turn, and each gets a bound: the distance of the
//! k-th row found so far. Most parts of a large table hold no result, and the bound lets their searches stop early.

use super::parallel::{Searching, is_helper, side_by_side, side_by_side_if_long};
use super::paused::PausedSegment;
use super::source::Source;
use super::{
    Hit, Search, SearchStats, SearchedShard, ShardHits, THREAD_WORTH, VectorQuery, WholeSearch, largest_first,
};
use crate::damage::surviving;
use crate::io_threads::overlapped;
use crate::snapshot::part::Part;
use crate::visibility::Alive;
use crate::{Locator, VectorForm};
use quiver_base::Result;
use quiver_index::{CodedQuery, VectorIndexKind};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// The parts in the first wave of a concurrent search besides those that resume, and the factor by which each further wave is
/// larger.
const FIRST_WAVE_PARTS: usize = 2;
const WAVE_GROWTH: usize = 4;

/// A part of one of the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) shard: usize,
    pub(super) part: usize,
}

/// The progress of the search in one shard.
struct Progress<'a> {
    source: Source<'a>,
    whole: WholeSearch,
    /// The allowed rows of each part, once they are known.
    allowed: Vec<Option<Alive>>,
    /// Memtable rows with sequence numbers below this have been searched through graphs.
    searched_to: u64,
    /// The segment that is searched first.
    first_segment: Option<usize>,
}

/// The outcome of a [`Search`].
pub(super) struct Step {
    shard: usize,
    /// The part that this step has searched, or `None` for other kinds of step.
    turn: Option<usize>,
    hits: Vec<Hit>,
    filtered: Vec<(usize, Alive)>,
    searched_to: u64,
    stats: SearchStats,
}

/// The number of parts that are searched concurrently. The parts of a wave get the bound of the waves before it, because a bound
/// that threads shared would make the answer depend on their timing.
#[derive(Clone, Copy)]
struct Waves {
    size: usize,
    growth: usize,
    /// Whether the parts wait for a remote store, and so need threads even if no CPU is idle.
    are_cold: bool,
}

/// A search under way.
pub(super) struct TableSearch<'a> {
    pub(super) shards: &'a [SearchedShard<'a>],
    pub(super) query: &'a VectorQuery,
    progress: Vec<Progress<'a>>,
    /// The segments and the chunks in memory, in the order in which they are searched.
    pub(super) segments: Vec<Place>,
    chunks: Vec<Place>,
    coded_query: OnceLock<Option<CodedQuery>>,
    pub(super) paused: BTreeMap<Place, PausedSegment>,
    /// The bound that the paused traversals have agreed on.
    pub(super) paused_bound: Option<f64>,
    /// The number of allowed rows in the parts that have been searched.
    rows_passed: u64,
    found: ShardHits,
}

impl<'a> TableSearch<'a> {
    /// `whole` describes each shard as a whole, because a query node has only some of its segments.
    pub(super) fn new(
        shards: &'a [SearchedShard<'a>],
        whole: impl Fn(usize) -> WholeSearch,
        query: &'a VectorQuery,
    ) -> Result<TableSearch<'a>> {
        let (mut progress, mut segments) = (Vec::with_capacity(shards.len()), Vec::new());
        for (shard, SearchedShard { snapshot, layout, index }) in shards.iter().enumerate() {
            let (source, parts) = (Source::of_index(layout, *index, query.column)?, snapshot.parts().len());
            source.check_dimensions(layout, query)?;
            let (whole, allowed) = (whole(shard), vec![None; parts]);
            progress.push(Progress { source, whole, allowed, searched_to: 0, first_segment: None });
            let own = (0..parts).filter(|part| !snapshot.is_known_empty(*part));
            segments.extend(own.map(|part| Place { shard, part }));
        }
        let part = |it: &Place| &shards[it.shard].snapshot.parts()[it.part];
        segments.sort_by_key(|it| largest_first(part(it)));
        let chunks = segments.split_off(segments.partition_point(|it| matches!(part(it), Part::Segment(_))));
        segments.iter().rev().for_each(|it| progress[it.shard].first_segment = Some(it.part));
        Ok(TableSearch {
            shards,
            query,
            progress,
            segments,
            chunks,
            coded_query: OnceLock::new(),
            paused: BTreeMap::new(),
            paused_bound: None,
            rows_passed: 0,
            found: ShardHits::default(),
        })
    }

    /// The k nearest rows. Blocks.
    pub(super) fn run(mut self) -> Result<ShardHits> {
        let (_searching, shards) = ((!is_helper()).then(Searching::begin), self.shards);
        if self.query.k > 0 {
            let damage = || shards.iter().find_map(|it| it.snapshot.damage());
            surviving(|| self.parts().and_then(|()| self.add_nulls()), damage)??;
        }
        self.found.keep_first(self.query.k);
        Ok(self.found)
    }

    fn parts(&mut self) -> Result<()> {
        let mut waves = self.waves()?;
        let (mut segments, chunks) = (std::mem::take(&mut self.segments), std::mem::take(&mut self.chunks));
        segments.sort_by_key(|it| !self.paused.contains_key(it));
        self.in_waves(&segments, &mut waves, Self::part)?;
        waves.are_cold = false;
        let mut graphs = chunks.clone();
        graphs.sort_unstable();
        graphs.dedup_by_key(|it| it.shard);
        graphs.retain(|it| !self.search(it.shard).memtable_index().is_empty());
        self.in_waves(&graphs, &mut waves, |this, Place { shard, .. }| {
            this.step(shard, |search| {
                search.is_first_of_shard = this.is_first_of_shard(shard, None);
                search.in_memtable_indexes()
            })
        })?;
        self.in_waves(&chunks, &mut waves, Self::part)
    }

    /// Decides whether the parts are searched sequentially or in parallel, and prepares for that. The answer depends on this
    /// choice, so the choice must not depend on idle CPUs or cached bitmaps.
    fn waves(&mut self) -> Result<Waves> {
        // Remote segments form one wave, because each wave would wait for its round trips.
        let all = Waves { size: usize::MAX, growth: 1, are_cold: self.cold_segments().count() > 1 };
        if all.are_cold {
            return Ok(all);
        }
        let is_long = self.saved_by_threads() >= THREAD_WORTH;
        self.filter_shards(is_long)?;
        if !is_long {
            return Ok(Waves { size: 1, ..all });
        }
        if !self.uses_bounds() {
            return Ok(all);
        }
        self.begin_traversals()?;
        Ok(Waves { size: self.paused.len() + FIRST_WAVE_PARTS, growth: WAVE_GROWTH, ..all })
    }

    fn cold_segments(&self) -> impl Iterator<Item = &Place> {
        self.segments.iter().filter(|it| self.search(it.shard).is_cold(it.part))
    }

    /// The number of shards that have to wait for a remote store.
    pub(super) fn cold_shards(&self) -> usize {
        self.cold_segments().map(|it| it.shard).collect::<BTreeSet<_>>().len()
    }

    /// The [cost](Search::cost) of all parts but the most expensive one.
    fn saved_by_threads(&self) -> u64 {
        let (mut sum, mut most) = (0, 0);
        for (shard, SearchedShard { snapshot, .. }) in self.shards.iter().enumerate() {
            let search = self.search(shard);
            let linked_to_row = search.memtable_index().last().map_or(0, |graph| graph.numbers().end);
            for (_, part) in
                snapshot.parts().iter().enumerate().filter(|(at, _)| !snapshot.is_known_empty(*at))
            {
                let cost = search.cost(part, linked_to_row);
                (sum, most) = (sum + cost, most.max(cost));
            }
        }
        sum - most
    }

    /// Whether the search traverses graphs, which gain most from a bound.
    pub(super) fn uses_bounds(&self) -> bool {
        let Some(SearchedShard { layout, index, .. }) = self.shards.first() else { return false };
        let index = index.and_then(|index| layout.vector_index(index));
        index.is_some_and(|index| matches!(index.kind, VectorIndexKind::Hnsw(_)))
            && self.progress[0].source.form() == VectorForm::Dense
            && !self.query.exact
    }

    /// Evaluates the filter in all shards ahead of their turns, because it gains nothing from waiting for a bound. A segment
    /// with a partition key may need no bitmap.
    fn filter_shards(&mut self, is_long: bool) -> Result<()> {
        if self.query.filter.is_none() || self.shards.len() < 2 {
            return Ok(());
        }
        let needs_bitmap = |part: &Part| match part {
            Part::Segment(sealed) => sealed.meta().grouped_by.is_none(),
            Part::Memory(_) => true,
        };
        let filter = |shard| {
            self.step(shard, |search| {
                for (at, part) in self.shards[shard].snapshot.parts().iter().enumerate() {
                    if needs_bitmap(part) && !search.is_cold(at) {
                        search.allowed(at)?;
                    }
                }
                Ok(Vec::new())
            })
        };
        let count = self.shards.len();
        let steps = if is_long { side_by_side(count, filter) } else { side_by_side_if_long(count, filter) };
        steps?.into_iter().for_each(|step| self.add(step));
        Ok(())
    }

    fn in_waves(
        &mut self,
        mut places: &[Place],
        waves: &mut Waves,
        search: impl Fn(&Self, Place) -> Result<Step> + Sync,
    ) -> Result<()> {
        while !places.is_empty() {
            let (wave, later) = places.split_at(waves.size.min(places.len()));
            let earlier_hits = self.found.hits.len();
            if let [only] = wave {
                self.add(search(self, *only)?);
            } else {
                let search = |at: usize| search(self, wave[at]);
                let steps = if waves.are_cold {
                    overlapped(wave.len(), search)
                } else {
                    side_by_side(wave.len(), search)
                };
                steps?.into_iter().for_each(|step| self.add(step));
            }
            // The bound is the distance of the k-th hit.
            if self.found.hits.len() >= self.query.k.max(earlier_hits + 1) {
                self.found.keep_first(self.query.k);
            }
            (places, waves.size) = (later, waves.size.saturating_mul(waves.growth));
        }
        Ok(())
    }

    fn part(&self, place: Place) -> Result<Step> {
        let step = self.step(place.shard, |search| {
            search.paused = self.paused.get(&place);
            search.is_first_of_shard =
                search.paused.is_none() && self.is_first_of_shard(place.shard, Some(place.part));
            search.part(place.part)
        })?;
        Ok(Step { turn: Some(place.part), ..step })
    }

    /// `part` is `None` for the graphs over rows in memory.
    fn is_first_of_shard(&self, shard: usize, part: Option<usize>) -> bool {
        self.shards.len() > 1 && self.progress[shard].first_segment == part
    }

    /// A search in one of the shards, with all that is known so far.
    pub(super) fn search(&self, shard: usize) -> Search<'_> {
        let (SearchedShard { snapshot, layout, index }, own) = (self.shards[shard], &self.progress[shard]);
        let kth = self.query.k.checked_sub(1).and_then(|last| self.found.hits.get(last));
        let bound = kth.map(|it| it.hit.distance.unwrap_or(f64::NAN)).into_iter().chain(self.paused_bound);
        Search {
            snapshot,
            layout,
            index,
            query: self.query,
            source: own.source,
            whole: own.whole,
            stats: SearchStats::default(),
            remote: Cell::default(),
            coded_query: &self.coded_query,
            searched_to: own.searched_to,
            known: &own.allowed,
            filtered: Vec::new(),
            bound: bound.reduce(f64::min),
            rows_passed: self.rows_passed,
            is_first_of_shard: false,
            paused: None,
        }
    }

    /// Runs a search in one of the shards. Its outcome counts once it is [added](Self::add).
    pub(super) fn step<'s>(
        &'s self,
        shard: usize,
        run: impl FnOnce(&mut Search<'s>) -> Result<Vec<Hit>>,
    ) -> Result<Step> {
        let mut search = self.search(shard);
        let hits = run(&mut search)?;
        let Search { filtered, searched_to, mut stats, remote, .. } = search;
        (stats.remote_reads, stats.remote_bytes) = (remote.get().requests, remote.get().bytes);
        Ok(Step { shard, turn: None, hits, filtered, searched_to, stats })
    }

    pub(super) fn add(&mut self, Step { shard, turn, hits, filtered, searched_to, stats }: Step) {
        let own = &mut self.progress[shard];
        own.searched_to = searched_to;
        filtered.into_iter().for_each(|(part, allowed)| own.allowed[part] = Some(allowed));
        self.rows_passed +=
            turn.and_then(|part| own.allowed[part].as_ref()).map_or(0, |it| u64::from(it.len()));
        self.found.stats.add(&stats);
        self.found.add(shard, hits);
    }

    /// The allowed rows of a part, if they are known.
    pub(super) fn allowed(&self, place: Place) -> Option<&Alive> {
        self.progress[place.shard].allowed[place.part].as_ref()
    }

    /// Fills a short result up with rows whose vector is NULL.
    fn add_nulls(&mut self) -> Result<()> {
        for shard in 0..self.shards.len() {
            if self.found.hits.len() >= self.query.k {
                break;
            }
            let step = self.step(shard, |search| {
                let mut nulls = Vec::new();
                for (at, (part, allowed)) in (0..).zip(search.snapshot.parts().iter().zip(search.known)) {
                    let Some(allowed) = allowed.as_ref().filter(|it| it.len() > 0) else { continue };
                    let rows = search.null_rows(part, allowed)?;
                    let hit = |(row_id, row): (_, &u32)| Hit {
                        distance: None,
                        row_id,
                        locator: Locator { part: at, row: *row },
                    };
                    nulls.extend(part.row_ids(&rows)?.into_iter().zip(&rows).map(hit));
                }
                Ok(nulls)
            })?;
            self.add(step);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
