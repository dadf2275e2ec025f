//! A graph over the rows of a memtable. One thread inserts rows while others search concurrently.
//!
//! Rows are numbered in their order of arrival. The graph holds only their codes, so the caller compares the full vectors.

mod codes;

use super::depth::TRUSTED;
use super::grow::{Grower, Level, draw_levels};
use super::plan::SORTED_BEAM_MAX;
use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, beam, greedy};
use super::{BuildControl, HnswParams, MemtableLinks};
use crate::{Effort, Metric, Neighbor, TopK};
use codes::{Codes, QueryScorer};
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// At least one in this many rows must be allowed. Otherwise a traversal would need too many candidates.
const WANTED_MIN: u32 = 4;

/// With more rows than this that have no code, a search scans all rows instead.
const UNCODED_MAX: usize = 256;

/// A candidate that is beyond the bound by this many times the error of its score is not compared in full.
const ERRORS_MAX: f32 = 4.0;

/// The factor by which a traversal widens its beam if it has not found enough.
const WIDER: usize = 4;

/// One in this many inserted rows serves as a test query, with the following k and number of candidates.
const PROBED: usize = 64;
const PROBE_K: usize = 10;
const PROBE_EF: usize = 40;

/// A traversal counts as complete if it misses at most one in this many nodes, because some have no incoming link.
const STRAYS: usize = 16;

/// The graph is unusable once `refused` reaches this, which happens if the codes are too coarse for over a fifth of the searches.
const REFUSED_MAX: u32 = 64;
/// One search with too coarse codes outweighs this many successful ones.
const REFUSED_WEIGHT: u32 = 4;

/// The ratio of squared lengths from which the links of the inner product favour long vectors too much.
const SQUARES_APART: f32 = 4.0;

/// An HNSW graph that can be searched while rows are added to it.
pub struct MemtableGraph {
    metric: Metric,
    params: HnswParams,
    codes: Codes,
    /// The levels, the lowest first. Each is allocated for the maximum number of rows.
    levels: Vec<Level>,
    /// The slot of each row that is on an upper level.
    slots: HashMap<u32, u32>,
    /// Rows that have been linked.
    linked: AtomicU32,
    /// The first row with each vector, by the vector's hash. The thread that inserts rows holds this lock.
    firsts: Mutex<HashMap<u64, u32>>,
    /// The duplicates of each first row. They have no links, because thousands of equal vectors would fill any traversal's beam.
    twins: RwLock<HashMap<u32, Vec<u32>>>,
    /// The rows whose vector has no usable code. Every search compares them in full.
    uncoded: RwLock<Vec<u32>>,
    /// The number of rows that have links.
    nodes: AtomicU32,
    /// A weighted count of the searches for which the codes were too coarse. Each successful search lowers it by one.
    refused: AtomicU32,
    _memory: Reservation,
}

impl fmt::Debug for MemtableGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemtableGraph").field("metric", &self.metric).field("rows", &self.rows()).finish()
    }
}

/// The parameters of a search.
pub struct Wanted<'a> {
    /// The number of rows to find.
    pub k: usize,
    /// The effort of the search.
    pub effort: Effort,
    /// Only rows with a number below this can be results.
    pub rows: u32,
    /// The number of those rows that are allowed.
    pub allowed: u32,
    /// Tests whether a row is allowed. `None` allows all rows.
    pub keep: Option<&'a dyn Fn(u32) -> bool>,
}

impl MemtableGraph {
    /// Creates a graph for up to `rows_max` rows, which are inserted in batches of `batch_rows`, a power of two. Returns `None`
    /// for a metric that the codes cannot estimate.
    pub fn new(
        metric: Metric,
        params: HnswParams,
        dim: u16,
        rows_max: u32,
        batch_rows: u32,
        memory: &Arc<MemoryBudget>,
    ) -> Result<Option<MemtableGraph>> {
        if !matches!(metric, Metric::L2 | Metric::InnerProduct | Metric::Cosine) {
            return Ok(None);
        }
        params.check(metric)?;
        let (rows_max, m) = (rows_max.next_multiple_of(batch_rows), usize::from(params.m));
        // The links and locks of the lowest level, half as much again for the upper levels at a small m, and the map `firsts`.
        let linked = (2 * m * size_of::<u32>() + 1) * 3 / 2;
        let bytes = rows_max as usize * (linked + 2 * size_of::<(u64, u32)>());
        let memory_of_links = memory.try_reserve("A graph of rows in memory", bytes)?;
        let (mut nodes, counts) = draw_levels(rows_max, params.m);
        // Traversals start at the highest node, so the first row has to be that node.
        if let Some(highest) = nodes.first().copied() {
            nodes.iter_mut().filter(|node| **node == 0).for_each(|node| *node = highest);
            nodes[0] = 0;
        }
        let slots = nodes.iter().copied().zip(0..).collect();
        let upper = counts
            .iter()
            .map(|count| *count as usize)
            .map(|count| Level::new(count, m, nodes[..count].to_vec()));
        let lowest = Level::new(rows_max as usize, 2 * m, Vec::new());
        Ok(Some(MemtableGraph {
            metric,
            params,
            codes: Codes::new(metric, dim, rows_max, batch_rows, memory),
            levels: std::iter::once(lowest).chain(upper).collect(),
            slots,
            linked: AtomicU32::new(0),
            firsts: Mutex::default(),
            twins: RwLock::default(),
            uncoded: RwLock::default(),
            nodes: AtomicU32::new(1),
            refused: AtomicU32::new(0),
            _memory: memory_of_links,
        }))
    }

    /// The parameters of the graph.
    pub fn params(&self) -> HnswParams {
        self.params
    }

    /// Rows that have been linked.
    pub fn rows(&self) -> u32 {
        self.linked.load(Ordering::Acquire)
    }

    /// Whether the graph has no room for more rows.
    pub fn is_full(&self) -> bool {
        self.rows() >= self.codes.rows_max()
    }

    /// Whether the graph is unusable because its rows lie closer together than one step of their codes.
    pub fn is_vague(&self) -> bool {
        self.refused.load(Ordering::Relaxed) >= REFUSED_MAX
    }

    /// The first row of the next batch.
    pub fn next_batch(&self) -> u32 {
        self.rows() & !(self.codes.block_rows() - 1)
    }

    /// Inserts the next batch of rows, given by their vectors, with `None` for NULL. After an error some rows may already be
    /// linked, and the call must be repeated with the whole batch.
    pub fn extend(&self, vectors: &[Option<&[f32]>], control: &BuildControl) -> Result<()> {
        let mut firsts = self.firsts.lock();
        let batch = self.next_batch();
        if vectors.len() != self.codes.block_rows() as usize || self.is_full() {
            return Err(Error::internal("the rows do not match the capacity of the in-memory hnsw graph"));
        }
        self.codes.add(batch, vectors)?;
        let grower = Grower::new(&self.levels, self.params, &self.codes, None, control);
        let mut scratch = Scratch::take();
        for row in self.rows()..batch + self.codes.block_rows() {
            if let Some(vector) = vectors[(row - batch) as usize] {
                // The first row is the entry point, whatever its vector is.
                if !self.codes.is_known(row) {
                    self.uncoded.write().push(row);
                } else if row > 0 {
                    let twin = *firsts.entry(hash(vector)).or_insert(row);
                    if twin != row && self.codes.are_equal(twin, row) {
                        self.twins.write().entry(twin).or_default().push(row);
                    } else {
                        grower.link(row, self.slots.get(&row).copied(), &mut scratch)?;
                        self.nodes.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
            self.linked.store(row + 1, Ordering::Release);
        }
        let all = batch..batch + self.codes.block_rows();
        all.step_by(PROBED).for_each(|row| self.probe(row, &mut scratch));
        Ok(())
    }

    /// Tests whether the codes can order a row's neighbours. A segment may reuse these links even if no search has tested them.
    fn probe(&self, row: u32, scratch: &mut Scratch) {
        if !self.codes.is_known(row) {
            return;
        }
        let asked = self.codes.asked_by(row);
        let effort = Effort::new(PROBE_EF, 1);
        let wanted = Wanted { k: PROBE_K, effort, rows: u32::MAX, allowed: u32::MAX, keep: None };
        let start = self.entry(&asked, &mut 0);
        let found = beam(&self.levels[0], &asked, &[start], PROBE_EF, Ending::LAST, scratch);
        if let Some(last) = found.get(PROBE_K - 1).filter(|_| found.len() == PROBE_EF) {
            self.note(wanted.reach(&asked, found, last.score()));
        }
    }

    /// Descends through the upper levels, and returns the nearest node to the query that it finds.
    fn entry(&self, asked: &QueryScorer<'_>, compared: &mut u64) -> u32 {
        let mut start = 0;
        for level in self.levels[1..].iter().rev() {
            start = greedy(level, &PointScorer { asked, level }, start, compared);
        }
        self.levels.get(1).map_or(0, |level| level.node(start))
    }

    /// The size in bytes of a copy of the links.
    pub fn link_bytes(&self) -> usize {
        self.rows() as usize * 2 * usize::from(self.params.m) * size_of::<u32>()
    }

    /// Copies the links of the rows so far, for reuse in a segment's graph. Insertions wait until the copy is complete.
    pub fn links(&self) -> MemtableLinks {
        let _alone = self.firsts.lock();
        let rows = self.rows();
        let links = self.levels[0].links_of(rows);
        MemtableLinks { metric: self.metric, params: self.params, dim: self.codes.dim(), rows, links }
    }

    /// Returns the nearest rows, the nearest first, and the number of rows that were compared. `score` compares the query with a
    /// row's full vector. Returns `None` if the search may have missed rows, in which case the caller has to scan.
    pub fn search(
        &self,
        query: &[f32],
        wanted: &Wanted<'_>,
        mut score: impl FnMut(u32) -> Option<f32>,
    ) -> Option<(Vec<Neighbor>, u64)> {
        let rows = self.rows();
        let Wanted { k, effort, allowed, .. } = *wanted;
        if allowed == 0 || k == 0 {
            return Some((Vec::new(), 0));
        }
        // A LIMIT can be large enough to overflow.
        let wider = |candidates: usize| candidates.saturating_mul(rows as usize) / allowed as usize;
        let ef = wider(effort.ef.max(wanted.least()));
        let is_exception = self.uncoded.read().len() <= UNCODED_MAX;
        if allowed < rows / WANTED_MIN || ef > SORTED_BEAM_MAX || !is_exception {
            return None;
        }
        let mut scratch = Scratch::take();
        let (mut prepared, mut room) =
            (std::mem::take(&mut scratch.query_f32), std::mem::take(&mut scratch.query_i8));
        self.codes.prepare(query, &mut prepared);
        let asked = self.codes.ask(&prepared, &mut room)?;
        let mut compared = 0;
        let start = self.entry(&asked, &mut compared);
        let found = self.widening(wanted, &asked, start, ef, &mut score, &mut scratch);
        (scratch.query_f32, scratch.query_i8) = (prepared, room);
        found.map(|(nearest, met)| (nearest, compared + met))
    }

    /// Repeats the traversal with more candidates until they reliably include the nearest rows, or gives up.
    fn widening(
        &self,
        wanted: &Wanted<'_>,
        asked: &QueryScorer<'_>,
        start: u32,
        first_ef: usize,
        score: &mut impl FnMut(u32) -> Option<f32>,
        scratch: &mut Scratch,
    ) -> Option<(Vec<Neighbor>, u64)> {
        let cutoff = wanted.effort.cutoff.filter(|cutoff| !cutoff.score.is_nan());
        let cutoff_score = cutoff.map_or(f32::INFINITY, |cutoff| cutoff.score);
        let (mut ef, mut met) = (first_ef, 0);
        loop {
            // No build has checked this graph, so other shards do not shorten its traversal.
            let share = cutoff.filter(|it| !it.is_of_other_shards).map_or(1.0, |it| it.looked_from);
            let looked_from = ((ef as f64 * share) as usize).max(wanted.k);
            let ending = Ending { cutoff: cutoff_score, looked_from, ..Ending::LAST };
            let found = beam(&self.levels[0], asked, &[start], ef, ending, scratch);
            let top = self.compare(wanted, asked, found, cutoff_score, score);
            let bound = top.bound().unwrap_or(f32::INFINITY).min(cutoff_score);
            if self.is_out_of_reach(found, bound) {
                return None;
            }
            let reach = match found.last() {
                Some(last) if found.len() < ef && last.score() <= cutoff_score => {
                    self.reach_of_all(found.len())
                }
                Some(_) if found.len() < ef => Reach::Enough,
                _ => wanted.reach(asked, found, bound),
            };
            met += scratch.compared() as u64;
            self.note(reach);
            if reach == Reach::Enough {
                let nearest = top.into_neighbors();
                let is_short = cutoff.is_none() && nearest.len() < wanted.k.min(wanted.allowed as usize);
                return (!is_short).then_some((nearest, met));
            }
            if reach == Reach::Vague && ef > first_ef || ef * WIDER > SORTED_BEAM_MAX {
                return None;
            }
            ef *= WIDER;
        }
    }

    /// Whether results lie [deeper than the links lead](super::depth). This graph changes, so its depth is not measured.
    fn is_out_of_reach(&self, found: &[Candidate], bound: f32) -> bool {
        if self.metric != Metric::InnerProduct || found.get(TRUSTED).is_none_or(|it| it.score() > bound) {
            return false;
        }
        let squares = found.iter().map(|it| self.codes.square(it.point()));
        squares.clone().fold(0.0, f32::max) > SQUARES_APART * squares.fold(f32::INFINITY, f32::min)
    }

    /// Judges a traversal that ran out of candidates after `found` nodes. The other nodes may be linked only among each other.
    fn reach_of_all(&self, found: usize) -> Reach {
        let nodes = self.nodes.load(Ordering::Relaxed) as usize;
        if found >= nodes - nodes / STRAYS { Reach::Enough } else { Reach::Vague }
    }

    fn note(&self, reach: Reach) {
        let refused = self.refused.load(Ordering::Relaxed);
        // Concurrent searches may overwrite each other's update, which does no harm.
        match reach {
            Reach::Vague => self.refused.store(refused + REFUSED_WEIGHT, Ordering::Relaxed),
            Reach::Enough if refused > 0 => self.refused.store(refused - 1, Ordering::Relaxed),
            _ => {}
        }
    }

    /// Compares the candidates in full, except those whose codes make it very unlikely that they are near enough.
    fn compare(
        &self,
        wanted: &Wanted<'_>,
        asked: &QueryScorer<'_>,
        found: &[Candidate],
        cutoff: f32,
        score: &mut impl FnMut(u32) -> Option<f32>,
    ) -> TopK {
        let mut top = TopK::new(wanted.k);
        let counts = |row: &u32| wanted.counts(*row);
        let mut push = |top: &mut TopK, row: u32| {
            if let Some(score) = score(row).filter(|score| *score <= cutoff || cutoff == f32::INFINITY) {
                top.push(score, row);
            }
        };
        self.uncoded.read().iter().copied().filter(counts).for_each(|row| push(&mut top, row));
        let twins = self.twins.read();
        for candidate in found {
            let row = candidate.point();
            let bound = top.bound().unwrap_or(f32::INFINITY).min(cutoff);
            if candidate.score() - ERRORS_MAX * asked.error(row) > bound {
                continue;
            }
            let same = twins.get(&row).into_iter().flatten().copied();
            // All of these rows have the same score, so k of them are enough.
            let all = std::iter::once(row).chain(same).filter(counts);
            all.take(wanted.k).for_each(|row| push(&mut top, row));
        }
        top
    }
}

/// Whether the candidates of a traversal can be trusted to include the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    Enough,
    /// Most of the nearby rows are not allowed, for example because they are deleted.
    Crowded,
    /// Within the error of the codes, nodes outside the beam may be as near as those in it.
    Vague,
}

impl Wanted<'_> {
    fn counts(&self, row: u32) -> bool {
        row < self.rows && self.keep.is_none_or(|keep| keep(row))
    }

    /// The minimum number of allowed candidates that a traversal has to find.
    fn least(&self) -> usize {
        self.k.saturating_add(self.k / 4)
    }

    /// Judges whether the candidates of a traversal include all rows that are nearer than `bound`.
    fn reach(&self, asked: &QueryScorer<'_>, found: &[Candidate], bound: f32) -> Reach {
        let Some(last) = found.last() else { return Reach::Enough };
        if last.score() < bound {
            let counted = found.iter().filter(|candidate| self.counts(candidate.point()));
            if counted.take(self.least()).count() < self.least() {
                return Reach::Crowded;
            }
        }
        // Within the error of the codes, all of these candidates may be as near as the bound.
        let alike = bound + asked.error(last.point());
        let alike = found.partition_point(|candidate| candidate.score() < alike);
        if alike == found.len() {
            return Reach::Vague;
        }
        let wanted = found[..alike].iter().filter(|candidate| self.counts(candidate.point()));
        if alike > self.alike_max() && wanted.count() > self.alike_max() {
            Reach::Vague
        } else {
            Reach::Enough
        }
    }

    /// If more candidates than this seem as near as the k-th, the codes have also chosen the links at random.
    fn alike_max(&self) -> usize {
        self.k.saturating_mul(2).saturating_add(8)
    }
}

fn hash(vector: &[f32]) -> u64 {
    let mut hasher = xxhash_rust::xxh3::Xxh3::new();
    vector.iter().for_each(|x| hasher.update(&x.to_bits().to_le_bytes()));
    hasher.digest()
}

/// Scores the points of an upper level against a query.
struct PointScorer<'a> {
    asked: &'a QueryScorer<'a>,
    level: &'a Level,
}

impl Scorer for PointScorer<'_> {
    #[inline(always)]
    fn score(&self, point: u32) -> f32 {
        self.asked.score(self.level.node(point))
    }

    #[inline(always)]
    fn scores(&self, points: [u32; 4]) -> [f32; 4] {
        self.asked.scores(points.map(|point| self.level.node(point)))
    }

    #[inline(always)]
    fn prefetch(&self, point: u32) {
        self.asked.prefetch(self.level.node(point));
    }
}

#[cfg(test)]
mod tests;
