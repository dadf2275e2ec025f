//! Determines which rows of a chunk or segment a reader sees: those committed and not yet deleted at its read timestamp. It works
//! with positions and timestamps, regardless of where the rows are stored.

use imbl::Vector;
use parking_lot::Mutex;
use quiver_base::{Result, Timestamp};
use quiver_index::{RowSet, set_bits};
use roaring::RoaringBitmap;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

/// The deletes of one container's rows that are in no published bitmap, by slot, in commit order. Clones share the cached set of
/// live rows, which is updated incrementally as deletes arrive.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deletes {
    runs: Vector<Run>,
    cache: Arc<Mutex<Option<Cached>>>,
}

/// The stored data that a container needs in order to apply its deletes. The default methods suit rows in memory.
pub(crate) trait Stored {
    /// The positions of the rows whose deletes have been published.
    fn published_deletes(&self) -> Result<Option<Arc<RoaringBitmap>>> {
        Ok(None)
    }

    /// The positions of the rows in some slots.
    fn positions_of(&self, slots: Vec<u32>) -> Result<Vec<u32>> {
        Ok(slots)
    }
}

/// Rows in memory, whose slots are their positions.
pub(crate) struct InMemory;

impl Stored for InMemory {}

/// The rows that one commit has deleted within a window of 64 adjacent slots.
#[derive(Clone, Copy, Debug)]
struct Run {
    first: u32,
    /// The lowest bit stands for `first`.
    rows: u64,
    /// The number of deletes in the earlier runs.
    before: u32,
    ts: Timestamp,
}

impl Run {
    /// The number of deletes up to its end.
    fn end(&self) -> usize {
        (self.before + self.rows.count_ones()) as usize
    }

    fn slots(self) -> impl Iterator<Item = u32> {
        set_bits(self.rows).map(move |offset| self.first + offset)
    }

    /// Whether a row fits in the mask after all others, so that the earlier deletes keep their numbers.
    fn can_append(&self, row: u32) -> bool {
        row.checked_sub(self.first).and_then(|offset| self.rows.checked_shr(offset)) == Some(0)
    }
}

#[derive(Debug)]
struct Cached {
    applied: usize,
    alive: Arc<RowSet>,
}

/// The rows of a container that a reader sees.
#[derive(Clone, Debug)]
pub(crate) enum Alive {
    /// All rows are visible. The number is their count.
    All(u32),
    /// Only the rows in this set are visible.
    Some(Arc<RowSet>),
}

impl Alive {
    /// Whether the row is seen.
    pub(crate) fn contains(&self, row: u32) -> bool {
        match self {
            Alive::All(rows) => row < *rows,
            Alive::Some(set) => set.contains(row),
        }
    }

    /// Whether every row of a range is seen.
    pub(crate) fn all(&self, mut rows: Range<u32>) -> bool {
        match self {
            Alive::All(all) => rows.end <= *all,
            Alive::Some(set) => rows.all(|row| set.contains(row)),
        }
    }

    /// Whether any row of a range is seen.
    pub(crate) fn any(&self, mut rows: Range<u32>) -> bool {
        match self {
            Alive::All(all) => !rows.is_empty() && rows.start < *all,
            Alive::Some(set) => rows.any(|row| set.contains(row)),
        }
    }

    /// The number of visible rows.
    pub(crate) fn len(&self) -> u32 {
        match self {
            Alive::All(rows) => *rows,
            Alive::Some(set) => set.len(),
        }
    }

    /// The visible rows as a filter for a search; `None` means all.
    pub(crate) fn as_filter(&self) -> Option<&RowSet> {
        match self {
            Alive::All(_) => None,
            Alive::Some(set) => Some(set),
        }
    }

    /// The visible rows as an owned set, to be changed.
    pub(crate) fn to_set(&self) -> RowSet {
        match self {
            Alive::All(rows) => RowSet::full(*rows),
            Alive::Some(set) => RowSet::clone(set),
        }
    }
}

impl Deletes {
    /// Records a delete that is newer than all before it.
    pub(crate) fn push(&mut self, row: u32, ts: Timestamp) {
        let before = self.len() as u32;
        match self.runs.back_mut() {
            Some(last) if last.ts == ts && last.can_append(row) => last.rows |= 1 << (row - last.first),
            _ => self.runs.push_back(Run { first: row, rows: 1, before, ts }),
        }
    }

    /// Deletes in commit order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, Timestamp)> + '_ {
        self.runs.iter().flat_map(|run| run.slots().map(|row| (row, run.ts)))
    }

    /// The number of deletes.
    pub(crate) fn len(&self) -> usize {
        self.runs.back().map_or(0, Run::end)
    }

    /// The number of deletes that every reader at or above `oldest_read_ts` sees.
    pub(crate) fn settled_by(&self, oldest_read_ts: Timestamp) -> usize {
        self.applied_by(oldest_read_ts)
    }

    /// Deletes given in any order.
    pub(crate) fn from_unordered(mut list: Vec<(u32, Timestamp)>) -> Deletes {
        list.sort_unstable_by_key(|(row, ts)| (*ts, *row));
        let mut deletes = Deletes::default();
        list.into_iter().for_each(|(row, ts)| deletes.push(row, ts));
        deletes
    }

    /// The rows visible at `read_ts`. `stored` is read only if the cached set does not suffice.
    pub(crate) fn alive(
        &self,
        rows: u32,
        read_ts: Timestamp,
        born: impl Fn(u32) -> bool,
        all_born: bool,
        stored: &impl Stored,
    ) -> Result<Alive> {
        let applied = self.applied_by(read_ts);
        if !all_born {
            let mut set = RowSet::from_fn(rows, born);
            remove_dead(
                &mut set,
                stored.published_deletes()?.as_deref(),
                &self.positions(0..applied, stored)?,
            );
            return Ok(Alive::Some(Arc::new(set)));
        }
        let mut cache = self.cache.lock();
        if let Some(cached) = cache.as_mut()
            && cached.applied <= applied
        {
            if cached.applied < applied {
                let dead = self.positions(cached.applied..applied, stored)?;
                remove_dead(Arc::make_mut(&mut cached.alive), None, &dead);
                cached.applied = applied;
            }
            return Ok(narrow(rows, &cached.alive));
        }
        let behind = cache.is_some();
        drop(cache);
        self.compute(rows, applied, behind, stored)
    }

    fn compute(&self, rows: u32, applied: usize, behind: bool, stored: &impl Stored) -> Result<Alive> {
        let published = stored.published_deletes()?;
        if applied == 0 && published.as_ref().is_none_or(|dead| dead.is_empty()) {
            return Ok(Alive::All(rows));
        }
        let mut set = RowSet::full(rows);
        remove_dead(&mut set, published.as_deref(), &self.positions(0..applied, stored)?);
        let alive = Arc::new(set);
        if !behind {
            *self.cache.lock() = Some(Cached { applied, alive: alive.clone() });
        }
        Ok(narrow(rows, &alive))
    }

    fn applied_by(&self, read_ts: Timestamp) -> usize {
        match self.runs.back() {
            Some(newest) if newest.ts > read_ts => {
                self.runs[self.runs_while(|run| run.ts <= read_ts)].before as usize
            }
            _ => self.len(),
        }
    }

    /// The number of runs at the start for which a condition holds. It must hold for no later ones.
    fn runs_while(&self, holds: impl Fn(&Run) -> bool) -> usize {
        let side = |run: &Run| if holds(run) { Ordering::Less } else { Ordering::Greater };
        self.runs.binary_search_by(side).unwrap_or_else(|at| at)
    }

    /// The positions of the rows of some deletes, which are numbered in commit order.
    fn positions(&self, deletes: Range<usize>, stored: &impl Stored) -> Result<Vec<u32>> {
        if deletes.is_empty() {
            return Ok(Vec::new());
        }
        let (from, to, mut slots) = (deletes.start, deletes.end, Vec::with_capacity(deletes.len()));
        let runs =
            self.runs_while(|run| run.end() <= from)..self.runs_while(|run| (run.before as usize) < to);
        for run in self.runs.focus().narrow(runs) {
            let before = run.before as usize;
            slots.extend(run.slots().take(to - before).skip(from.saturating_sub(before)));
        }
        stored.positions_of(slots)
    }
}

fn remove_dead(set: &mut RowSet, published: Option<&RoaringBitmap>, recent: &[u32]) {
    for row in published.into_iter().flatten().chain(recent.iter().copied()) {
        set.remove(row);
    }
}

fn narrow(rows: u32, alive: &Arc<RowSet>) -> Alive {
    if alive.len() == rows { Alive::All(rows) } else { Alive::Some(alive.clone()) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    struct LastIsDead;

    impl Stored for LastIsDead {
        fn published_deletes(&self) -> Result<Option<Arc<RoaringBitmap>>> {
            Ok(Some(Arc::new(RoaringBitmap::from_iter([9]))))
        }
    }

    fn alive(deletes: &Deletes, read_ts: u64) -> Vec<u32> {
        let alive = deletes.alive(10, Timestamp(read_ts), |_| true, true, &LastIsDead).unwrap();
        (0..10).filter(|row| alive.contains(*row)).collect()
    }

    #[test]
    fn scattered_deletes_share_runs_and_keep_their_order() {
        let rows: Vec<u32> = (0..200).step_by(3).chain([263, 262, 326, 1]).collect();
        let mut deletes = Deletes::default();
        rows.iter().for_each(|row| deletes.push(*row, Timestamp(1)));
        assert_eq!((deletes.len(), deletes.runs.len()), (rows.len(), 8));
        assert!(deletes.iter().map(|(row, _)| row).eq(rows.iter().copied()));
        for numbers in [0..rows.len(), 5..6, 21..45, 22..44] {
            assert_eq!(deletes.positions(numbers.clone(), &InMemory).unwrap(), rows[numbers]);
        }
    }

    #[test]
    fn readers_in_any_order_of_time_see_their_own_rows() {
        let mut deletes = Deletes::default();
        deletes.push(3, Timestamp(10));
        assert_eq!(alive(&deletes, 20), [0, 1, 2, 4, 5, 6, 7, 8]);
        let before = deletes.clone();
        deletes.push(1, Timestamp(30));
        deletes.push(2, Timestamp(30));
        assert_eq!(alive(&deletes, 30), [0, 4, 5, 6, 7, 8]);
        assert_eq!(alive(&deletes, 29), [0, 1, 2, 4, 5, 6, 7, 8]);
        assert_eq!(alive(&deletes, 9), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(alive(&before, 40), [0, 1, 2, 4, 5, 6, 7, 8], "an older version knows fewer deletes");
        assert_eq!(alive(&deletes, 40), [0, 4, 5, 6, 7, 8]);
    }
}
