//! Runs a search, from evaluating its query to fetching its rows. The functions here block.

use super::hits::Hits;
use super::members::Members;
use super::metrics::SearchMetrics;
use super::output::Outputs;
use super::partitions::ShardGroup;
use super::ranking::Ranking;
use super::sequence::{Resumption, Sequence, Stage};
use super::shards::{Nearest, Source, Wanted};
use super::sort_keys::SortKeys;
use super::vectors::{QueryVector, VectorRanking};
use super::words::WordRanking;
use crate::context::{BATCH_ROWS, Statement};
use crate::operators::rounds::Resumable;
use crate::scan::filter::Predicate;
use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::conjunction;
use quiver_base::{IndexId, Result};
use quiver_storage::{Hit, ShardHit};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// The first number of rows for which a search with a large limit tests whether they exceed its bound, and the factor by which it grows.
const PROBED_ROWS_MIN: usize = 32;
const PROBE_GROWTH: usize = 8;
/// A larger page is probed as if it had this size.
const PROBED_PAGE_MAX: usize = 1 << 14;

/// The memory that a hit takes until its columns are fetched.
const HIT_BYTES: usize = 64;
/// The rows that are fetched at once if a search may find a whole table: all texts without a query word tie, and a cursor has no limit.
pub(super) const FETCHED_ROWS: usize = 1_024;

/// The description of a search.
#[derive(Clone, Debug)]
pub(super) struct Search {
    pub(super) source: Source,
    pub(super) ranking: Ranking,
    pub(super) wanted: Wanted,
    /// The filter that rows must pass.
    pub(super) predicate: Option<Arc<Predicate>>,
    /// The filter that selects the rows with a NULL distance. It is set only if those rows come first.
    pub(super) null_predicate: Option<Arc<Predicate>>,
    /// A bound on the distance, over the table's columns. The rows within it are the nearest ones, so it is applied after
    /// the search.
    pub(super) within: Option<Arc<dyn PhysicalExpr>>,
    /// A subquery, and the rest of the filter, which waits for its values.
    pub(super) members: Option<(Members, Arc<dyn PhysicalExpr>)>,
    /// Set if the rows are the candidates of growing rounds.
    pub(super) resumption: Option<Arc<Resumption>>,
    /// Set if the rows go straight to a sort that decides among ties.
    pub(super) sort_keys: Option<SortKeys>,
}

impl Search {
    /// Whether all data that the search reads is in memory or in local files.
    pub(super) fn is_local(&self, statement: &dyn Statement) -> Result<bool> {
        // A subquery's values can prune partitions only after it has run.
        if self.members.is_some() && self.source.table.is_partitioned() {
            return Ok(false);
        }
        Ok(self.are_local(&self.groups(statement)?, statement))
    }

    /// As [`Self::is_local`], for a caller that already has the [groups](Self::groups). Unparsed texts count as remote.
    pub(super) fn are_local(&self, groups: &[ShardGroup<'_>], statement: &dyn Statement) -> bool {
        let reads_texts = !matches!(self.ranking, Ranking::Vectors(_));
        groups.iter().all(|group| group.is_local(statement) && (!reads_texts || group.has_parsed_texts()))
    }

    /// This search with the `values` of its subquery as a part of its filters.
    pub(super) fn among(mut self, values: &[ArrayRef]) -> datafusion::error::Result<Search> {
        let Some((members, waiting)) = self.members.take() else { return Ok(self) };
        let Source { table_schema, table_columns, .. } = &self.source;
        let rest = members.resolve(&waiting, values, table_schema)?;
        let whole = |own: Option<&Arc<Predicate>>| {
            let all = own.map(|own| own.expr().clone()).into_iter().chain([rest.clone()]);
            Predicate::new(conjunction(all), table_schema, table_columns)
        };
        let predicate = Some(whole(self.predicate.as_ref())?);
        let null_predicate = self.null_predicate.as_ref().map(|nulls| whole(Some(nulls))).transpose()?;
        Ok(Search { predicate, null_predicate, ..self })
    }
}

/// One execution of a search.
#[derive(Clone, Copy)]
pub(super) struct Execution<'a> {
    pub(super) search: &'a Search,
    pub(super) statement: &'a dyn Statement,
    pub(super) groups: &'a [ShardGroup<'a>],
    pub(super) metrics: Option<&'a SearchMetrics>,
    pub(super) outputs: &'a Outputs,
    /// The memory of the hits, which is held until the last row has been fetched.
    pub(super) memory: &'a MemoryReservation,
}

/// The rows of a search whose columns are yet to be fetched.
pub(super) struct Remaining {
    sequence: Sequence,
    next: usize,
}

impl Execution<'_> {
    /// The first rows found, in order, and the hits that follow them.
    pub(super) fn rows(&self) -> Result<(RecordBatch, Option<Remaining>)> {
        let search = self.search;
        self.statement.check_cancel()?;
        // How many rows a bound accepts is known only afterwards.
        self.reserve_first(search.wanted.limit().unwrap_or(0))?;
        let vector = match &search.ranking {
            Ranking::Vectors(vectors) => self.query_vector(vectors)?,
            _ => None,
        };
        let mut wanted = search.wanted;
        let in_batches = |hits: Hits| -> Result<(RecordBatch, Option<Remaining>)> {
            self.reserve(hits.len())?;
            let remaining = Remaining { sequence: Sequence::of(hits), next: 0 };
            if self.sort_keys_for(&remaining).is_none() {
                return self.next_rows(remaining);
            }
            // A search that was expected to be quick runs on a thread that must not block. Its later batches do not.
            let schema = search.source.row_schema.project(self.outputs.fetched())?;
            Ok((RecordBatch::new_empty(Arc::new(schema)), Some(remaining)))
        };
        // With a NULL query all distances are NULL, so any rows are the nearest.
        let any_rows = || {
            if let Some(resumption) = search.resumption.as_ref().filter(|it| it.is_incremental()) {
                let hits = resumption.round(search.wanted, &|stage| self.any_hits(stage.rows))?;
                return in_batches(hits);
            }
            if search.wanted.rows_if_unranked() < usize::MAX {
                return Ok((self.any_rows(|group| group.predicate.as_ref())?, None));
            }
            in_batches(self.any_hits(usize::MAX)?)
        };
        let nulls = match (&search.ranking, &search.null_predicate) {
            (Ranking::Vectors(_), _) if vector.is_none() => return any_rows(),
            (Ranking::Words(words), nulls)
                if (nulls.is_some() || wanted.is_on_demand) && words.resolved()?.is_none() =>
            {
                return any_rows();
            }
            (_, Some(_)) => Some(self.any_rows(|group| group.null_predicate.as_ref())?),
            (_, None) => None,
        };
        match &nulls {
            Some(nulls) if wanted.stops_at_nulls && nulls.num_rows() > 0 => {
                return Ok((nulls.slice(0, 0), None));
            }
            Some(nulls) if nulls.num_rows() >= wanted.k => return Ok((nulls.clone(), None)),
            Some(nulls) => wanted.k -= nulls.num_rows(),
            None => {}
        }
        let best_texts = |words: &WordRanking| match &search.resumption {
            Some(rounds) => rounds.repeated_round(wanted.k, || words.hits(self, wanted)),
            None => words.hits(self, wanted),
        };
        let (rows, remaining) = match (&search.ranking, &vector) {
            _ if wanted.is_on_demand => {
                self.next_rows(Remaining { sequence: Sequence::default(), next: 0 })?
            }
            (Ranking::Vectors(vectors), Some(query)) => (self.nearest_rows(vectors, query, wanted)?, None),
            (Ranking::Words(words), _) if let Some(hits) = best_texts(words)? => in_batches(hits)?,
            (Ranking::WeightedWords(words), _) => in_batches(words.hits(self, wanted)?)?,
            (Ranking::Fusion(fusion), _) => in_batches(fusion.hits(self, wanted)?)?,
            _ => return any_rows(),
        };
        match nulls {
            Some(nulls) => Ok((concat_batches(&rows.schema(), [&nulls, &rows])?, remaining)),
            None => Ok((rows, remaining)),
        }
    }

    /// The query vector, or `None` if it is NULL. Its error is raised only if a row passes the filter, because a sort would not compute
    /// it otherwise.
    pub(super) fn query_vector(&self, vectors: &VectorRanking) -> Result<Option<QueryVector>> {
        match vectors.query() {
            Err(_) if self.any_hits(1)?.len() == 0 => Ok(None),
            query => query,
        }
    }

    /// The keys by which most hits can be dropped before the first one is fetched.
    fn sort_keys_for(&self, remaining: &Remaining) -> Option<&SortKeys> {
        let keys = self.search.sort_keys.as_ref();
        keys.filter(|keys| remaining.next == 0 && keys.are_useful(self, &remaining.sequence.hits))
    }

    /// Fetches the next rows, and searches for further ones if the sequence has none left.
    pub(super) fn next_rows(&self, mut remaining: Remaining) -> Result<(RecordBatch, Option<Remaining>)> {
        if let Some(keys) = self.sort_keys_for(&remaining) {
            remaining.sequence.hits = keys.first_of(self, &remaining.sequence.hits)?;
        }
        let Remaining { sequence, next } = &mut remaining;
        let (source, wanted) = (&self.search.source, self.search.wanted);
        if let Ranking::Vectors(vectors) = &self.search.ranking
            && let Some(query) = self.query_vector(vectors)?
        {
            let search = |stage| vectors.hits(self, &query, wanted.page, stage);
            sequence.reach(Wanted { k: *next + 1, ..wanted }, &search)?;
        } else if let Ranking::Words(words) = &self.search.ranking {
            let search = |stage: Stage| {
                self.reserve_first(stage.rows)?;
                Ok(words.hits(self, Wanted::first(stage.rows, false))?.unwrap_or_default())
            };
            // Every stage is exact, so none has to be exhaustive.
            sequence.reach(Wanted { k: *next + 1, is_exhaustive: false, ..wanted }, &search)?;
        }
        let end = sequence.hits.len().min(*next + FETCHED_ROWS);
        let rows = sequence.hits.fetch(source, *next..end, self.outputs.fetched())?;
        *next = end;
        let goes_on = end < sequence.hits.len() || !sequence.is_complete;
        Ok((rows, goes_on.then_some(remaining)))
    }

    /// The wanted rows of a vector search.
    fn nearest_rows(
        &self,
        vectors: &VectorRanking,
        query: &QueryVector,
        wanted: Wanted,
    ) -> Result<RecordBatch> {
        let (source, fetched) = (&self.search.source, self.outputs.fetched());
        let search = |stage| vectors.hits(self, query, wanted.page, stage);
        if let Some(resumption) = &self.search.resumption {
            let hits = resumption.round(wanted, &search)?;
            return hits.fetch(source, 0..hits.len(), fetched);
        }
        let mut sequence = Sequence::default();
        let is_approximate =
            self.statement.search().use_index && self.groups.iter().any(|it| it.index.is_some());
        if is_approximate && let Some(rows) = self.all_within_bound(vectors, query, wanted.page)? {
            return Ok(rows.slice(0, rows.num_rows().min(wanted.rows_if_unranked())));
        }
        // An exact search misses no row, so a later page needs no stages, unless a segment breaks ties otherwise than by row id.
        let is_by_id =
            |group: &ShardGroup<'_>| group.view.snapshots().all(|(it, _)| it.has_segments_in_id_order());
        let is_total = !is_approximate && self.groups.iter().all(is_by_id);
        let first_stage = wanted.limit().filter(|_| is_total).unwrap_or(wanted.first_stage);
        sequence.reach(Wanted { first_stage, ..wanted }, &search)?;
        if is_approximate && self.search.within.is_some() {
            let rows = sequence.hits.fetch(source, 0..sequence.count(wanted), fetched)?;
            let within = self.outputs.rows_within(&rows).map_err(from_datafusion)?;
            if within == rows.num_rows() && !sequence.is_complete {
                return Ok(rows);
            }
            if within < rows.num_rows() {
                sequence.complete_after(within, wanted, &search)?;
            }
        }
        sequence.sort_page(wanted);
        sequence.hits.fetch(source, 0..sequence.count(wanted), fetched)
    }

    /// The nearest rows up to the first ones beyond the bound on the distance, if they are far fewer than a page. A generous LIMIT then
    /// costs no more than the rows within the bound.
    fn all_within_bound(
        &self,
        vectors: &VectorRanking,
        query: &QueryVector,
        page: usize,
    ) -> Result<Option<RecordBatch>> {
        let ends_beyond_bound = |wanted: Wanted| -> Result<Option<RecordBatch>> {
            let mut sequence = Sequence::default();
            let first_stage = wanted.k + usize::from(wanted.is_exhaustive);
            sequence.reach(Wanted { first_stage, ..wanted }, &|stage| {
                vectors.hits(self, query, wanted.page, stage)
            })?;
            let rows = sequence.hits.fetch(
                &self.search.source,
                0..sequence.count(wanted),
                self.outputs.fetched(),
            )?;
            let within = self.outputs.rows_within(&rows).map_err(from_datafusion)?;
            Ok((within < rows.num_rows()).then_some(rows))
        };
        let mut rows = PROBED_ROWS_MIN;
        while self.search.within.is_some() && rows <= page.min(PROBED_PAGE_MAX) / PROBE_GROWTH {
            if ends_beyond_bound(Wanted::first(rows, false))?.is_some() {
                return ends_beyond_bound(Wanted { is_exhaustive: true, ..Wanted::first(2 * rows, false) });
            }
            rows *= PROBE_GROWTH;
        }
        Ok(None)
    }

    /// Reserves the memory for the first k hits of each group.
    pub(super) fn reserve_first(&self, k: usize) -> Result<()> {
        self.reserve_stage(k, 0)
    }

    /// As [`Self::reserve_first`], and so many bytes more for the traversals that a stage keeps.
    pub(super) fn reserve_stage(&self, k: usize, traversal_bytes: usize) -> Result<()> {
        let hits: usize = self.groups.iter().map(|group| k.min(group.view.row_count() as usize)).sum();
        self.reserve(hits + traversal_bytes / HIT_BYTES)
    }

    /// Makes sure that the memory for this many hits is reserved.
    pub(super) fn reserve(&self, hits: usize) -> Result<()> {
        let missing = hits.saturating_mul(HIT_BYTES).saturating_sub(self.memory.size());
        if missing == 0 { Ok(()) } else { self.memory.try_grow(missing).map_err(from_datafusion) }
    }

    /// Counts the search of one group, which has gone through `index`, and adds its hits.
    pub(super) fn add(
        &self,
        hits: &mut Hits,
        group: &ShardGroup<'_>,
        nearest: Nearest,
        index: Option<IndexId>,
    ) {
        if let Some(metrics) = self.metrics {
            metrics.record(&nearest);
        }
        self.statement.count_scan(&group.source.table, index);
        if nearest.stats.filtered_by.is_some() {
            self.statement.count_scan(&group.source.table, nearest.stats.filtered_by);
        }
        let view = nearest.spread.as_ref().map_or(&group.view, |spread| &spread.view);
        // NULLs that come first have been found already.
        let is_new = |hit: &ShardHit| hit.hit.distance.is_some() || self.search.null_predicate.is_none();
        hits.extend(&group.source, view, nearest.hits.into_iter().filter(is_new));
    }

    /// Adds the rows that pass the filter to `hits`, until `goes_on` returns false after a batch. `distances` computes their distances
    /// from `columns`.
    pub(super) fn scan(
        &self,
        hits: &mut Hits,
        columns: &[usize],
        distances: &dyn Fn(&RecordBatch) -> Result<Vec<Option<f64>>>,
        mut goes_on: impl FnMut(&mut Hits) -> bool,
    ) -> Result<()> {
        for group in self.groups {
            let (ShardGroup { source, view, .. }, mut is_open) = (group, true);
            self.statement.count_scan(&source.table, None);
            source.scan(view, columns, BATCH_ROWS, group.filter(self.statement)?, |shard, rows, ids| {
                self.statement.check_cancel()?;
                let rows = view.shards[shard].1.find(ids)?.into_iter().zip(ids).zip(distances(&rows)?);
                let found = rows.filter_map(|((locator, row_id), distance)| {
                    Some(ShardHit { shard, hit: Hit { distance, row_id: *row_id, locator: locator? } })
                });
                hits.extend(source, view, found);
                is_open = goes_on(hits);
                Ok(is_open)
            })?;
            if !is_open {
                break;
            }
        }
        Ok(())
    }

    /// The first rows of a scan that pass the filter, without a distance.
    fn any_hits(&self, count: usize) -> Result<Hits> {
        let mut hits = Hits::default();
        self.scan(&mut hits, &[], &|rows| Ok(vec![None; rows.num_rows()]), |hits| hits.len() < count)?;
        hits.truncate(count);
        Ok(hits)
    }

    /// The first rows by shard and row id that pass a predicate, each with the same distance. `count` must not be 0.
    pub(super) fn first_by_id(
        &self,
        predicate: for<'a> fn(&'a ShardGroup<'_>) -> Option<&'a Arc<Predicate>>,
        count: usize,
        distance: Option<f64>,
    ) -> Result<Hits> {
        let mut hits = Hits::default();
        for group in self.groups {
            let last = (hits.len() == count).then(|| hits.identity(count - 1).0);
            if last.is_some_and(|last| group.view.shards.iter().all(|(shard, _)| *shard > last)) {
                continue;
            }
            self.statement.count_scan(&group.source.table, None);
            let filter = predicate(group).map(|it| it.prepare(self.statement)).transpose()?;
            let mut own = Vec::new();
            for (shard, (snapshot, layout)) in group.view.snapshots().enumerate() {
                let check_cancel = || self.statement.check_cancel();
                let found = snapshot.first_by_id(layout, filter.clone(), count - own.len(), &check_cancel)?;
                own.extend(found.into_iter().map(|hit| ShardHit { shard, hit: Hit { distance, ..hit } }));
                if own.len() == count {
                    break;
                }
            }
            hits.extend(&group.source, &group.view, own);
            hits.keep_first(count, false);
        }
        Ok(hits)
    }

    /// Rows that pass a predicate, up to the number that the search wants. A sort above a text search may order them by row id.
    fn any_rows(
        &self,
        predicate: for<'a> fn(&'a ShardGroup<'_>) -> Option<&'a Arc<Predicate>>,
    ) -> Result<RecordBatch> {
        let wanted = self.search.wanted;
        if !wanted.unranked_rows_tie && !matches!(self.search.ranking, Ranking::Vectors(_)) {
            let hits = self.first_by_id(predicate, wanted.k, None)?;
            return hits.fetch(&self.search.source, 0..hits.len(), self.outputs.fetched());
        }
        let (mut left, mut batches) = (wanted.rows_if_unranked(), Vec::new());
        for group in self.groups {
            let filter = predicate(group).map(|it| it.prepare(self.statement)).transpose()?;
            let rows = group.source.any_rows(&group.view, self.outputs.fetched(), left, filter)?;
            left -= rows.num_rows();
            batches.push(rows);
            if left == 0 {
                break;
            }
        }
        Ok(concat_batches(
            &Arc::new(self.search.source.row_schema.project(self.outputs.fetched())?),
            &batches,
        )?)
    }
}
