//! A graph over rows that are still coming: one thread links them, others search it meanwhile. Knows rows by their number in the order in which
//! they came, and has codes of them, not their vectors: who searches compares those.

mod codes;

use super::depth::TRUSTED;
use super::grow::{Grower, Level, draw_levels};
use super::plan::SORTED_BEAM_MAX;
use super::scorers::Scorer;
use super::scratch::Scratch;
use super::walk::{Candidate, Ending, beam, greedy};
use super::{BuildControl, HnswParams, MemtableLinks};
use crate::{Effort, Metric, Neighbor, TopK};
use codes::{Asked, Codes};
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// Of the rows that a walk meets fewer may be wanted than one of so many: else it would have to keep too many candidates.
const WANTED_MIN: u32 = 4;

/// More rows without a code than these are no exception: then a search looks at all rows.
const UNCODED_MAX: usize = 256;

/// What is farther by so many times the error of its score is not compared in full.
const ERRORS_MAX: f32 = 4.0;

/// By how much a walk widens that has not found enough.
const WIDER: usize = 4;

/// One row of so many is looked for when it has been linked, this near, with so many candidates.
const PROBED: usize = 64;
const PROBE_K: usize = 10;
const PROBE_EF: usize = 40;

/// One row of so many may have no link from others.
const STRAYS: usize = 16;

/// A graph is of no use once so many searches more than a fifth found that codes tell its rows apart too badly.
const REFUSED_MAX: u32 = 64;
/// One such search counts as much as so many others.
const REFUSED_WEIGHT: u32 = 4;

/// The ratio of squared lengths from which the links of the inner product favour long vectors too much.
const SQUARES_APART: f32 = 4.0;

/// See the module's description.
pub struct MemtableGraph {
    metric: Metric,
    params: HnswParams,
    codes: Codes,
    /// The lowest first, each with room for all rows.
    levels: Vec<Level>,
    /// The slots of rows that upper levels have.
    slots: HashMap<u32, u32>,
    /// Rows that have been linked.
    linked: AtomicU32,
    /// By a hash of its vector, the first row that has it. Whoever links rows holds the lock.
    firsts: Mutex<HashMap<u64, u32>>,
    /// Rows with the vector of an earlier one, by that: they have no links of their own, as thousands of equal vectors would fill any walk's candidates.
    twins: RwLock<HashMap<u32, Vec<u32>>>,
    /// Rows with a vector of which no code says anything: each search looks at them.
    uncoded: RwLock<Vec<u32>>,
    /// Rows that have links.
    nodes: AtomicU32,
    /// Searches for which codes told rows apart too badly, less a share of all others.
    refused: AtomicU32,
    _memory: Reservation,
}

impl fmt::Debug for MemtableGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemtableGraph").field("metric", &self.metric).field("rows", &self.rows()).finish()
    }
}

/// What is wanted of a search.
pub struct Wanted<'a> {
    /// How many rows.
    pub k: usize,
    /// How hard to look.
    pub effort: Effort,
    /// Only the first rows count, so many.
    pub rows: u32,
    /// How many of them may be an answer.
    pub allowed: u32,
    /// Which ones; all if it is not given.
    pub keep: Option<&'a dyn Fn(u32) -> bool>,
}

impl MemtableGraph {
    /// With room for so many rows, to be linked so many at a time, a power of two. `None` for a metric that codes say nothing of.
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
        // Links and locks of the lowest level, and at most half as many links on the others, where m is small; the first rows of each code.
        let linked = (2 * m * size_of::<u32>() + 1) * 3 / 2;
        let bytes = rows_max as usize * (linked + 2 * size_of::<(u64, u32)>());
        let memory_of_links = memory.try_reserve("A graph of rows in memory", bytes)?;
        let (mut nodes, counts) = draw_levels(rows_max, params.m);
        // The walk starts at the highest, so that this has to come first.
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

    /// What it is built with.
    pub fn params(&self) -> HnswParams {
        self.params
    }

    /// Rows that have been linked.
    pub fn rows(&self) -> u32 {
        self.linked.load(Ordering::Acquire)
    }

    /// Whether there is no room for more.
    pub fn is_full(&self) -> bool {
        self.rows() >= self.codes.rows_max()
    }

    /// Whether codes tell rows apart too badly for it to be of use: they lie closer together than a step of their codes.
    pub fn is_vague(&self) -> bool {
        self.refused.load(Ordering::Relaxed) >= REFUSED_MAX
    }

    /// The first row of the next batch.
    pub fn next_batch(&self) -> u32 {
        self.rows() & !(self.codes.block_rows() - 1)
    }

    /// Links the next batch of rows, given by their vectors; `None` for NULL. After an error some of them may be linked, and it is to be called again with all.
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
                // The first is where walks start, whatever it is.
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

    /// Finds out whether codes tell a row's neighbours apart: a segment may go on from links that nobody has searched by.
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

    /// The node nearest to a query by what upper levels have.
    fn entry(&self, asked: &Asked<'_>, compared: &mut u64) -> u32 {
        let mut start = 0;
        for level in self.levels[1..].iter().rev() {
            start = greedy(level, &PointScorer { asked, level }, start, compared);
        }
        self.levels.get(1).map_or(0, |level| level.node(start))
    }

    /// Bytes of its links, for who wants a copy.
    pub fn link_bytes(&self) -> usize {
        self.rows() as usize * 2 * usize::from(self.params.m) * size_of::<u32>()
    }

    /// A copy of the links among the rows so far, for a segment's graph to go on from. Nobody may link rows meanwhile.
    pub fn links(&self) -> MemtableLinks {
        let _alone = self.firsts.lock();
        let rows = self.rows();
        let links = self.levels[0].links_of(rows);
        MemtableLinks { metric: self.metric, params: self.params, dim: self.codes.dim(), rows, links }
    }

    /// The nearest rows by `score`, which compares the query with a row's vector, the nearest first, and how many rows the walk met. `None` if there may be more than it
    /// found: then each row has to be looked at.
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
        // A LIMIT may be as large as a number can be.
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

    /// Walks with ever more candidates until the nearest rows are surely among them, or gives up.
    fn widening(
        &self,
        wanted: &Wanted<'_>,
        asked: &Asked<'_>,
        start: u32,
        first_ef: usize,
        score: &mut impl FnMut(u32) -> Option<f32>,
        scratch: &mut Scratch,
    ) -> Option<(Vec<Neighbor>, u64)> {
        let rival = wanted.effort.rival.filter(|rival| !rival.score.is_nan());
        let rival_score = rival.map_or(f32::INFINITY, |rival| rival.score);
        let (mut ef, mut met) = (first_ef, 0);
        loop {
            // No build has checked this graph, so other shards do not shorten its traversal.
            let share = rival.filter(|it| !it.is_of_other_shards).map_or(1.0, |it| it.looked_from);
            let looked_from = ((ef as f64 * share) as usize).max(wanted.k);
            let ending = Ending { rival: rival_score, looked_from, ..Ending::LAST };
            let found = beam(&self.levels[0], asked, &[start], ef, ending, scratch);
            let top = self.compare(wanted, asked, found, rival_score, score);
            let bound = top.bound().unwrap_or(f32::INFINITY).min(rival_score);
            if self.is_out_of_reach(found, bound) {
                return None;
            }
            let reach = match found.last() {
                Some(last) if found.len() < ef && last.score() <= rival_score => {
                    self.reach_of_all(found.len())
                }
                Some(_) if found.len() < ef => Reach::Enough,
                _ => wanted.reach(asked, found, bound),
            };
            met += scratch.compared() as u64;
            self.note(reach);
            if reach == Reach::Enough {
                let nearest = top.into_neighbors();
                let is_short = rival.is_none() && nearest.len() < wanted.k.min(wanted.allowed as usize);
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

    /// Of a walk that has looked from all that it found, so many: others may be linked among each other only.
    fn reach_of_all(&self, found: usize) -> Reach {
        let nodes = self.nodes.load(Ordering::Relaxed) as usize;
        if found >= nodes - nodes / STRAYS { Reach::Enough } else { Reach::Vague }
    }

    fn note(&self, reach: Reach) {
        let refused = self.refused.load(Ordering::Relaxed);
        // Searches that overwrite each other's count do no harm.
        match reach {
            Reach::Vague => self.refused.store(refused + REFUSED_WEIGHT, Ordering::Relaxed),
            Reach::Enough if refused > 0 => self.refused.store(refused - 1, Ordering::Relaxed),
            _ => {}
        }
    }

    /// Compares what was found in full, but not what is surely too far, or hardly ever is near enough.
    fn compare(
        &self,
        wanted: &Wanted<'_>,
        asked: &Asked<'_>,
        found: &[Candidate],
        rival: f32,
        score: &mut impl FnMut(u32) -> Option<f32>,
    ) -> TopK {
        let mut top = TopK::new(wanted.k);
        let counts = |row: &u32| wanted.counts(*row);
        let mut push = |top: &mut TopK, row: u32| {
            if let Some(score) = score(row).filter(|score| *score <= rival || rival == f32::INFINITY) {
                top.push(score, row);
            }
        };
        self.uncoded.read().iter().copied().filter(counts).for_each(|row| push(&mut top, row));
        let twins = self.twins.read();
        for candidate in found {
            let row = candidate.point();
            let bound = top.bound().unwrap_or(f32::INFINITY).min(rival);
            if candidate.score() - ERRORS_MAX * asked.error(row) > bound {
                continue;
            }
            let same = twins.get(&row).into_iter().flatten().copied();
            // They are as far from it, all of them.
            let all = std::iter::once(row).chain(same).filter(counts);
            all.take(wanted.k).for_each(|row| push(&mut top, row));
        }
        top
    }
}

/// How far a walk has come that kept as many candidates as it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    Enough,
    /// Rows that do not count, as they were deleted, are most of what is near.
    Crowded,
    /// What it has not kept may be as near as what it has, by all that codes tell.
    Vague,
}

impl Wanted<'_> {
    fn counts(&self, row: u32) -> bool {
        row < self.rows && self.keep.is_none_or(|keep| keep(row))
    }

    /// At least so many candidates are compared in full.
    fn least(&self) -> usize {
        self.k.saturating_add(self.k / 4)
    }

    /// Whether all that is nearer than `bound` is surely among what a walk has kept.
    fn reach(&self, asked: &Asked<'_>, found: &[Candidate], bound: f32) -> Reach {
        let Some(last) = found.last() else { return Reach::Enough };
        if last.score() < bound {
            let counted = found.iter().filter(|candidate| self.counts(candidate.point()));
            if counted.take(self.least()).count() < self.least() {
                return Reach::Crowded;
            }
        }
        // By what codes tell these may all be as near.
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

    /// Where more candidates are as near as the last one that is wanted, links were made by chance, too.
    fn alike_max(&self) -> usize {
        self.k.saturating_mul(2).saturating_add(8)
    }
}

fn hash(vector: &[f32]) -> u64 {
    let mut hasher = xxhash_rust::xxh3::Xxh3::new();
    vector.iter().for_each(|x| hasher.update(&x.to_bits().to_le_bytes()));
    hasher.digest()
}

/// A query compared with the points of an upper level.
struct PointScorer<'a> {
    asked: &'a Asked<'a>,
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
