//! Describes the segments of a shard, and how much of them this node has cached. It opens no object.

use crate::snapshot::part::Part;
use crate::{ObjectRef, Shard, Snapshot};
use quiver_base::{ColumnId, IndexId, SegmentId};
use std::collections::BTreeMap;

/// The size of some objects.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoredBytes {
    /// The total size in bytes.
    pub total: u64,
    /// The bytes that can be read without a request to a remote store.
    pub cached: u64,
}

/// A sealed segment, or the growing segment that consists of a shard's rows in memory.
#[derive(Clone, Debug)]
pub struct SegmentSummary {
    /// `None` for the growing segment.
    pub id: Option<SegmentId>,
    /// Rows that have not been deleted.
    pub live_rows: u64,
    /// Deleted rows that still take space.
    pub dead_rows: u64,
    /// The size of the segment with its indexes.
    pub bytes: StoredBytes,
    /// The size of each index that has files in the segment.
    pub indexes: BTreeMap<IndexId, StoredBytes>,
}

impl Shard {
    /// The sealed segments, followed by the growing one unless it is empty.
    pub fn segment_summaries(&self) -> Vec<SegmentSummary> {
        let (version, mut summaries) = (self.version(), Vec::new());
        for sealed in version.segments.iter() {
            let add = |size: &mut StoredBytes, object: &ObjectRef| {
                size.total += object.bytes;
                size.cached += sealed.segment.cached_bytes(object);
            };
            let (meta, mut bytes, mut indexes) = (sealed.meta(), StoredBytes::default(), BTreeMap::new());
            meta.objects().for_each(|object| add(&mut bytes, object));
            meta.index_objects().for_each(|(index, object)| add(indexes.entry(index).or_default(), object));
            let live_rows = u64::from(sealed.live_rows());
            let dead_rows = u64::from(meta.rows) - live_rows;
            summaries.push(SegmentSummary { id: Some(meta.id), live_rows, dead_rows, bytes, indexes });
        }
        let (rows, bytes) = (version.memtable.rows() as u64, version.memtable.bytes() as u64);
        if rows > 0 {
            let dead_rows: u64 =
                version.memtable.chunks().iter().map(|entry| entry.deletes.len() as u64).sum();
            summaries.push(SegmentSummary {
                id: None,
                live_rows: rows - dead_rows,
                dead_rows,
                bytes: StoredBytes { total: bytes, cached: bytes },
                indexes: BTreeMap::new(),
            });
        }
        summaries
    }
}

impl Snapshot {
    /// Whether an exact search would find all of its vectors on this node. They are those of `index` if that has its own, and
    /// otherwise those of `column`.
    pub fn has_vectors_at_hand(&self, column: ColumnId, index: IndexId) -> bool {
        self.parts().iter().all(|part| match part {
            Part::Memory(_) => true,
            Part::Segment(sealed) => {
                let meta = sealed.meta();
                let file = meta.index_vector_file(index).or(meta.vector_file(column)).unwrap_or(&meta.data);
                sealed.segment.env().objects.is_at_hand(&file.path)
            }
        })
    }
}
