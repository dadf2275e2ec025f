//! A segment within one version of a shard, together with the deletes that are not yet in its published bitmap.

use super::pinned_segment::PinnedSegment;
use crate::caches::filter_cache::FilterCache;
use crate::copy_on_write::CopyOnWrite;
use crate::expiry::ExpiryCache;
use crate::visibility::{Alive, Deletes, Stored};
use crate::{Segment, SegmentMeta, StorageEnv};
use quiver_base::{Result, RowId, Timestamp};
use roaring::RoaringBitmap;
use std::sync::Arc;
use std::time::Instant;

/// A segment and the deletes of its rows.
pub(crate) type Sealed = CopyOnWrite<SealedRows>;

/// The contents of a `Sealed`, which are copied together on a change.
#[derive(Clone, Debug)]
pub(crate) struct SealedRows {
    /// The rows.
    pub(crate) segment: Arc<Segment>,
    /// Deletes newer than the published bitmap, by [slot](crate::RowIds::slot).
    pub(crate) deletes: Deletes,
    /// The cached filter results. Every version of the segment shares them, so they live as long as any reader of the segment.
    pub(crate) filters: Arc<FilterCache>,
    /// The cache of which rows have expired. It is shared like `filters`.
    pub(crate) expiry: Arc<ExpiryCache>,
    /// When this process learnt of the segment.
    pub(crate) known_since: Instant,
    pub(super) pinned: Arc<PinnedSegment>,
}

impl Stored for Segment {
    fn published_deletes(&self) -> Result<Option<Arc<RoaringBitmap>>> {
        self.deletes()
    }

    fn positions_of(&self, slots: Vec<u32>) -> Result<Vec<u32>> {
        self.positions_of_slots(slots)
    }
}

impl CopyOnWrite<SealedRows> {
    /// A segment as its manifest entry describes it. Opens nothing.
    pub(crate) fn new(env: &Arc<StorageEnv>, meta: SegmentMeta, deletes: Deletes) -> Sealed {
        let meta = Arc::new(meta);
        let segment = Arc::new(Segment::new(env, meta.clone()));
        let filters = FilterCache::evictable(&env.filters);
        CopyOnWrite::from(SealedRows {
            segment: segment.clone(),
            deletes,
            filters,
            expiry: Arc::default(),
            known_since: Instant::now(),
            pinned: Arc::new(PinnedSegment { segment, pin: env.pins.pin(meta) }),
        })
    }

    /// These sealed rows under a new manifest entry.
    pub(crate) fn with_meta(&self, meta: SegmentMeta) -> Sealed {
        let meta = Arc::new(meta);
        let segment = Arc::new(self.segment.with_meta(meta.clone()));
        CopyOnWrite::from(SealedRows {
            segment: segment.clone(),
            deletes: self.deletes.clone(),
            filters: self.filters.clone(),
            expiry: self.expiry.clone(),
            known_since: self.known_since,
            pinned: Arc::new(PinnedSegment { segment, pin: self.pinned.pin.beside(meta) }),
        })
    }

    /// The manifest entry.
    pub(crate) fn meta(&self) -> &SegmentMeta {
        self.segment.meta()
    }

    /// The slot of a row. Does no I/O.
    pub(crate) fn slot(&self, row: RowId) -> Option<u32> {
        self.meta().row_ids.slot(row)
    }

    /// Rows not known to be dead: exact unless a row was deleted twice, which locks prevent.
    pub(crate) fn live_rows(&self) -> u32 {
        self.meta().live_rows().saturating_sub(self.deletes.len() as u32)
    }

    /// The rows that were committed by `read_ts` and not deleted by then.
    pub(crate) fn alive(&self, read_ts: Timestamp) -> Result<Alive> {
        if self.meta().newest_ts() <= read_ts {
            return self.survivors(read_ts);
        }
        let born = self.segment.commit_ts(0..self.meta().rows)?;
        let is_born = |row: u32| born.get(row as usize).is_some_and(|ts| *ts <= read_ts);
        self.deletes.alive(self.meta().rows, read_ts, is_born, false, &*self.segment)
    }

    /// The rows that were not deleted by `as_of`, whenever they were committed.
    pub(crate) fn survivors(&self, as_of: Timestamp) -> Result<Alive> {
        self.deletes.alive(self.meta().rows, as_of, |_| true, true, &*self.segment)
    }

    /// Whether a row was committed by `read_ts` and is not in the published bitmap.
    pub(crate) fn is_born(&self, row: u32, read_ts: Timestamp) -> Result<bool> {
        if self.meta().newest_ts() > read_ts {
            let born = self.segment.commit_ts(row..row + 1)?;
            if born.first().is_none_or(|ts| *ts > read_ts) {
                return Ok(false);
            }
        }
        Ok(!self.is_published_dead(row)?)
    }

    /// Whether the published bitmap holds a row.
    fn is_published_dead(&self, row: u32) -> Result<bool> {
        if self.meta().deletes.is_none() {
            return Ok(false);
        }
        Ok(self.segment.deletes()?.is_some_and(|dead| dead.contains(row)))
    }
}
