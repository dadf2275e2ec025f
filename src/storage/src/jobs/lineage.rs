//! Remembers which segments the rows of large updates have come from.
//!
//! An update deletes its rows from one segment and writes their new versions to others. If those are merged with the old segment,
//! each unchanged vector takes over its node in the old graph, and no graph has to be built. The lineage is only a hint for
//! preparing and choosing that merge. It lives in the leader's memory, and without it the new segments get graphs of their own.

use super::job::JobKind;
use crate::version::Version;
use crate::version::sealed::Sealed;
use hashbrown::HashMap;
use quiver_base::{RowId, SegmentId};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// An update counts as large from this many rows on. Initially, the origin of one in this many new versions is sampled.
pub const LINEAGE_STRIDE: u64 = 256;
/// The maximum number of samples for a shard. Beyond that, every second sample is dropped, up to `HALVINGS_MAX` times, and after
/// that the oldest samples are dropped.
const SAMPLES_MAX: usize = 1 << 16;
const HALVINGS_MAX: u32 = 4;
/// The maximum number of runs in [`Parents`]. A full memtable of embeddings has fewer rows than this.
const RUNS_MAX: usize = 1 << 16;
/// The rows from one parent get a segment of their own only if they are at least this share of those that are written.
const FAMILY_SHARE: usize = 32;

/// A shard's record of the rows that updates have replaced.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// Maps each sampled new version to its old version.
    origins: BTreeMap<RowId, RowId>,
    /// How often the samples have been thinned out.
    halvings: u32,
    parents: Parents,
    /// When each old segment was first found to have descendants.
    found_at: HashMap<SegmentId, Instant>,
}

/// The indexed segments from which the newest row versions have come. The first id of each run maps to its last id and its
/// parent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parents(BTreeMap<RowId, (RowId, SegmentId)>);

impl Parents {
    fn of(&self, new: RowId) -> Option<SegmentId> {
        let (_, (last, parent)) = self.0.range(..=new).next_back()?;
        (new <= *last).then_some(*parent)
    }

    /// Makes the rows from each parent adjacent, and returns the lengths of these groups. The rows keep their order within a
    /// group. Those of parents with few rows form one group with those that have no parent.
    ///
    /// An update reads several segments at once, and a new segment can be merged with only one of them.
    pub(crate) fn group<T>(&self, rows: &mut [T], id: impl Fn(&T) -> RowId, rows_min: usize) -> Vec<usize> {
        let mut counts: BTreeMap<SegmentId, usize> = BTreeMap::new();
        for parent in rows.iter().filter_map(|row| self.of(id(row))) {
            *counts.entry(parent).or_default() += 1;
        }
        counts.retain(|_, count| *count >= rows_min.max(rows.len() / FAMILY_SHARE));
        if !counts.is_empty() {
            rows.sort_by_cached_key(|row| self.of(id(row)).filter(|parent| counts.contains_key(parent)));
        }
        let others = rows.len() - counts.values().sum::<usize>();
        std::iter::once(others).chain(counts.into_values()).filter(|count| *count > 0).collect()
    }
}

impl Lineage {
    /// Records pairs of an old and a new row version. The pairs must be sorted by the new version.
    pub(crate) fn note(&mut self, version: &Version, replaced: &[(RowId, RowId)]) {
        let mut rest = replaced;
        while let Some((old, first)) = rest.first() {
            let mut indexed = version.segments.iter().filter(|sealed| !sealed.meta().graphs.is_empty());
            let Some(parent) = indexed.find(|sealed| sealed.slot(*old).is_some()) else {
                rest = &rest[1..];
                continue;
            };
            let count = rest.iter().take_while(|(old, _)| parent.slot(*old).is_some()).count();
            self.parents.0.insert(*first, (rest[count - 1].1, parent.meta().id));
            if self.parents.0.len() > RUNS_MAX {
                self.parents.0.pop_first();
            }
            rest = &rest[count..];
        }
        replaced.iter().for_each(|(old, new)| self.sample(*old, *new));
    }

    fn sample(&mut self, old: RowId, new: RowId) {
        if new.0.is_multiple_of(self.stride()) {
            self.origins.insert(new, old);
        }
        if self.origins.len() <= SAMPLES_MAX {
            return;
        }
        if self.halvings == HALVINGS_MAX {
            self.origins.pop_first();
        } else {
            self.halvings += 1;
            let stride = self.stride();
            self.origins.retain(|new, _| new.0.is_multiple_of(stride));
        }
    }

    fn stride(&self) -> u64 {
        LINEAGE_STRIDE << self.halvings
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.origins.is_empty() && self.parents.0.is_empty()
    }

    /// The parents by which a job divides its rows. Only jobs that move rows out of memory without indexing them do so.
    pub(crate) fn parents_for(&self, kind: JobKind) -> Parents {
        if matches!(kind, JobKind::Flush | JobKind::Spill) {
            self.parents.clone()
        } else {
            Parents::default()
        }
    }

    /// Forgets the new versions up to `last`.
    pub(crate) fn forget_through(&mut self, last: RowId) {
        self.origins.retain(|new, _| *new > last);
        self.parents.0.retain(|_, (new, _)| *new > last);
        if self.origins.is_empty() {
            self.halvings = 0;
        }
        self.found_at.clear();
    }

    /// The position among `parents` of the segment from which most of a segment's rows have come, if these are at least a third.
    pub(crate) fn parent_of(&self, child: &Sealed, parents: &[&Sealed]) -> Option<usize> {
        let ids = &child.meta().row_ids;
        let samples = self.origins.range(ids.first()?..=ids.last()?);
        let mut votes = vec![0u64; parents.len()];
        for (_, old) in samples.filter(|(new, _)| ids.slot(**new).is_some()) {
            if let Some(at) = parents.iter().position(|parent| parent.slot(*old).is_some()) {
                votes[at] += 1;
            }
        }
        let (at, votes) = votes.into_iter().enumerate().max_by_key(|(_, votes)| *votes)?;
        (3 * votes * self.stride() >= u64::from(ids.len())).then_some(at)
    }

    /// The time since the first call of this method for a segment.
    pub(crate) fn waited(&mut self, parent: SegmentId) -> Duration {
        self.found_at.entry(parent).or_insert_with(Instant::now).elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_grouped_by_their_parent_unless_it_has_few() {
        let runs = [(1, 2, 8), (3, 5, 7), (6, 6, 9), (8, 9, 8)];
        let run = |(first, last, parent)| (RowId(first), (RowId(last), SegmentId(parent)));
        let mut rows: Vec<u64> = (1..=10).collect();
        assert_eq!(Parents::default().group(&mut rows, |row| RowId(*row), 2), [10]);
        assert_eq!(Parents(runs.map(run).into()).group(&mut rows, |row| RowId(*row), 2), [3, 3, 4]);
        assert_eq!(rows, [6, 7, 10, 3, 4, 5, 1, 2, 8, 9]);
    }

    #[test]
    fn the_samples_of_a_long_update_still_cover_its_beginning() {
        let mut lineage = Lineage::default();
        for new in (0..3 * SAMPLES_MAX as u64).map(|at| RowId(at * LINEAGE_STRIDE)) {
            lineage.sample(new, new);
        }
        assert!(lineage.origins.len() <= SAMPLES_MAX && lineage.origins.contains_key(&RowId(0)));
        lineage.forget_through(RowId(u64::MAX));
        assert_eq!(lineage.stride(), LINEAGE_STRIDE);
    }
}
