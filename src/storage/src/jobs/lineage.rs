//! Remembers which segments the rows of large updates have come from.
//!
//! An update deletes its rows from one segment and writes their new versions to others. If those are merged with the old segment, each
//! unchanged vector takes over its node in the old graph, and no graph has to be built. The lineage is only a hint for choosing that
//! merge. It lives in the leader's memory, and without it the new segments get graphs of their own.

use crate::version::sealed::Sealed;
use hashbrown::HashMap;
use quiver_base::{RowId, SegmentId};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The origin of one in this many new row versions is recorded.
pub const LINEAGE_STRIDE: u64 = 256;
/// The most samples of a shard, which stand for 16 million rows.
const SAMPLES_MAX: usize = 1 << 16;

/// Samples of the rows that updates have replaced.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// The old version of each sampled new one.
    origins: BTreeMap<RowId, RowId>,
    /// When each old segment was first found to have descendants.
    found_at: HashMap<SegmentId, Instant>,
}

impl Lineage {
    pub(crate) fn note(&mut self, old: RowId, new: RowId) {
        self.origins.insert(new, old);
        if self.origins.len() > SAMPLES_MAX {
            self.origins.pop_first();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.origins.is_empty()
    }

    /// Forgets the new versions up to `last`.
    pub(crate) fn forget_through(&mut self, last: RowId) {
        self.origins.retain(|new, _| *new > last);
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
        (3 * votes * LINEAGE_STRIDE >= u64::from(ids.len())).then_some(at)
    }

    /// How long ago this was first asked for a segment.
    pub(crate) fn waited(&mut self, parent: SegmentId) -> Duration {
        self.found_at.entry(parent).or_insert_with(Instant::now).elapsed()
    }
}
