//! The rows of a search as one sequence, which is extended on demand.
//!
//! An approximate search for more rows may find a nearer row that a search for fewer has missed. If a page were cut from such a
//! search, that row would push a row of the page before onto this one. The sequence is therefore found in stages whose sizes depend
//! on the LIMIT but not on the OFFSET, and a stage adds only the rows that are not nearer than those before it. The rows that were
//! found too late follow at the very end, so that no row is lost. Each stage continues the graph traversals of the one before.

use super::hits::Hits;
use super::shards::{Wanted, compare_distances};
use crate::operators::rounds::Resumable;
use parking_lot::Mutex;
use quiver_base::Result;
use quiver_storage::Traversals;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Each stage searches for this many times the rows of the one before.
const GROWTH: usize = 4;
/// The same for a stage that continues a traversal, and so repeats little work.
const CONTINUED_GROWTH: usize = 2;
/// The same for exhaustive stages, whose time hardly depends on the number of rows.
const EXHAUSTIVE_GROWTH: usize = 32;
/// The rows beyond k that the first stage searches for, if those that tie with the k-th are wanted.
const SPARE_FOR_TIES: usize = 4;

/// One search of a sequence.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) rows: usize,
    /// The part of `rows` that only shows whether the last row has ties.
    pub(super) spare: usize,
    pub(super) is_first: bool,
    /// Whether every row is considered, so that none is missed.
    pub(super) is_exhaustive: bool,
    /// Set unless this is known to be the only stage.
    pub(super) traversals: Option<Arc<Traversals>>,
}

/// Finds the nearest rows of a stage, in order.
pub(super) type StageSearch<'a> = &'a dyn Fn(Stage) -> Result<Hits>;

/// The rows that have been found so far.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    pub(super) hits: Hits,
    /// The rows of the last stage, or 0 before the first.
    searched: usize,
    /// Whether there are no further rows.
    pub(super) is_complete: bool,
    /// The rows at the end that were found too late.
    late: usize,
    traversals: Option<Arc<Traversals>>,
}

impl Sequence {
    /// A sequence that has no other rows than these.
    pub(super) fn of(hits: Hits) -> Sequence {
        Sequence { hits, is_complete: true, ..Sequence::default() }
    }

    /// Runs stages until the sequence has the wanted rows, or all rows.
    pub(super) fn reach(&mut self, wanted: Wanted, search: StageSearch<'_>) -> Result<()> {
        while !self.is_complete && !self.has(wanted) {
            self.advance(wanted, search)?;
        }
        Ok(())
    }

    fn has(&self, wanted: Wanted) -> bool {
        self.hits.len() >= wanted.k && (!self.wants_ties(wanted) || self.count(wanted) < self.hits.len())
    }

    /// Whether the rows that tie with the k-th are wanted. A distance that is NULL or NaN gives a row no rank.
    fn wants_ties(&self, wanted: Wanted) -> bool {
        let is_ranked =
            |at: usize| at >= self.hits.len() || self.hits.distance(at).is_some_and(|it| !it.is_nan());
        wanted.ties && (wanted.unranked_rows_tie || is_ranked(wanted.k.saturating_sub(1)))
    }

    /// Runs the next stage.
    fn advance(&mut self, wanted: Wanted, search: StageSearch<'_>) -> Result<()> {
        let Wanted { is_exhaustive, .. } = wanted;
        let (is_first, continues) =
            (self.searched == 0, self.traversals.as_ref().is_some_and(|it| it.bytes() > 0));
        let growth = match (is_exhaustive, continues) {
            (true, _) => EXHAUSTIVE_GROWTH,
            (false, true) => CONTINUED_GROWTH,
            (false, false) => GROWTH,
        };
        let spare = if is_first && wanted.ties { SPARE_FOR_TIES } else { 0 };
        let rows = if is_first {
            wanted.first_stage.saturating_add(spare)
        } else {
            self.searched.saturating_mul(growth)
        };
        if is_first && !is_exhaustive && (wanted.k > rows || wanted.ties || wanted.is_on_demand) {
            self.traversals.get_or_insert_default();
        }
        let traversals = self.traversals.clone();
        let mut found = search(Stage { rows, spare, is_first, is_exhaustive, traversals })?;
        (self.searched, self.is_complete) = (rows, found.len() < rows);
        if is_exhaustive && !self.is_complete {
            // Rows are selected by single-precision scores, which cannot order the last ones among those that were left out.
            let score = |distance: Option<f64>| distance.map(|it| (it as f32).to_bits());
            let last = score(found.distance(found.len() - 1));
            found.retain(|distance| score(distance) != last);
        }
        if self.hits.len() == 0 {
            self.hits = found;
            return Ok(());
        }
        let last = self.hits.distance(self.hits.len() - 1);
        let (late, in_order): (Vec<usize>, Vec<usize>) = self
            .new_in(&found)
            .partition(|at| !is_exhaustive && compare_distances(found.distance(*at), last).is_lt());
        self.late = if self.is_complete { late.len() } else { 0 };
        self.hits.append(&found, in_order.into_iter().chain(late.into_iter().take(self.late)));
        Ok(())
    }

    /// Replaces the rows after the first `kept` with the nearest of all other rows. A bound on the distance needs this once the
    /// sequence has left it, because a row that was missed could still be within the bound.
    pub(super) fn complete_after(
        &mut self,
        kept: usize,
        wanted: Wanted,
        search: StageSearch<'_>,
    ) -> Result<()> {
        let mut exact = Sequence::default();
        let first_stage = wanted.k.saturating_add(1);
        exact.reach(Wanted { first_stage, is_exhaustive: true, ..wanted }, search)?;
        self.hits.truncate(kept);
        let new: Vec<usize> = self.new_in(&exact.hits).collect();
        self.hits.append(&exact.hits, new);
        self.is_complete = true;
        Ok(())
    }

    /// The positions of the hits that the sequence lacks.
    fn new_in(&self, found: &Hits) -> impl Iterator<Item = usize> {
        let known: HashSet<_> = (0..self.hits.len()).map(|at| self.hits.identity(at)).collect();
        (0..found.len()).filter(move |at| !known.contains(&found.identity(*at)))
    }

    /// The number of wanted rows that the sequence has.
    pub(super) fn count(&self, wanted: Wanted) -> usize {
        if self.wants_ties(wanted) {
            self.hits.count_with_ties(wanted.k)
        } else {
            wanted.k.min(self.hits.len())
        }
    }

    /// Sorts the rows of the wanted page. Only rows that were found too late are out of order.
    pub(super) fn sort_page(&mut self, wanted: Wanted) {
        let end = self.count(wanted);
        self.hits.sort_range(wanted.k.saturating_sub(wanted.page).min(end)..end);
    }
}

/// Keeps the sequence of a search from one round to the next.
#[derive(Debug)]
pub(super) struct Resumption {
    /// Whether a round returns only the rows that follow those of the round before.
    is_incremental: AtomicBool,
    kept: Mutex<Kept>,
}

#[derive(Debug, Default)]
struct Kept {
    /// Counts the executions, so that a cancelled search that ends late leaves nothing to the next one.
    execution: u64,
    /// The sequence, and how many of its rows the rounds have returned.
    sequence: Option<(Sequence, usize)>,
    is_exhausted: bool,
}

impl Resumption {
    pub(super) fn new(is_incremental: bool) -> Resumption {
        Resumption { is_incremental: is_incremental.into(), kept: Mutex::default() }
    }

    /// Makes each round return the earlier rows too. The planner calls this if the results of two rounds cannot be combined.
    pub(super) fn repeat_earlier_rows(&self) {
        self.is_incremental.store(false, Ordering::Relaxed);
    }

    /// Runs a round of a ranking that has no sequence, and so finds its first k rows anew.
    pub(super) fn repeated_round(
        &self,
        k: usize,
        search: impl FnOnce() -> Result<Option<Hits>>,
    ) -> Result<Option<Hits>> {
        let execution = self.kept.lock().execution;
        let (hits, mut kept) = (search()?, self.kept.lock());
        if kept.execution == execution {
            kept.is_exhausted = hits.as_ref().is_some_and(|hits| hits.len() < k);
        }
        Ok(hits)
    }

    /// Runs a round, and returns its rows.
    pub(super) fn round(&self, wanted: Wanted, search: StageSearch<'_>) -> Result<Hits> {
        let (execution, sequence) = {
            let mut kept = self.kept.lock();
            (kept.execution, kept.sequence.take())
        };
        let new = || Sequence { traversals: Some(Arc::default()), ..Sequence::default() };
        let (mut sequence, returned) =
            sequence.filter(|_| wanted.k > wanted.first_stage).unwrap_or_else(|| (new(), 0));
        sequence.reach(wanted, search)?;
        // The sort above would put late rows onto earlier pages, so they wait until all other rows have proved too few.
        let in_order = sequence.hits.len() - sequence.late;
        let end =
            if returned < in_order { sequence.count(wanted).min(in_order) } else { sequence.count(wanted) };
        let start = if self.is_incremental() { returned.min(end) } else { 0 };
        let mut hits = Hits::default();
        hits.append(&sequence.hits, start..end);
        let mut kept = self.kept.lock();
        if kept.execution == execution {
            kept.is_exhausted = sequence.is_complete && end == sequence.hits.len();
            kept.sequence = Some((sequence, end));
        }
        Ok(hits)
    }
}

impl Resumable for Resumption {
    fn is_exhausted(&self) -> bool {
        self.kept.lock().is_exhausted
    }

    fn is_incremental(&self) -> bool {
        self.is_incremental.load(Ordering::Relaxed)
    }

    fn forget(&self) {
        let mut kept = self.kept.lock();
        *kept = Kept { execution: kept.execution + 1, ..Kept::default() };
    }
}
