//! Snapshots of part of a shard, for searches and scans that several processes share.

use super::Snapshot;
use super::part::Part;
use crate::RowBatch;
use crate::chunk::{Born, Chunk};
use crate::version::sealed::Sealed;
use crate::visibility::Alive;
use quiver_base::{MemoryBudget, Timestamp};
use std::sync::{Arc, OnceLock};

impl Snapshot {
    fn of_parts(parts: Vec<Part>) -> Snapshot {
        Snapshot::of(Timestamp::ZERO, parts, Default::default(), Default::default())
    }

    /// A snapshot of segments in which exactly the given rows are visible. Row ids are unique only within a shard, so a snapshot
    /// of several shards' segments can be used only to fetch rows by their locators.
    pub(crate) fn of_segments(segments: Vec<(Sealed, Alive)>) -> Snapshot {
        let (parts, alive) =
            segments.into_iter().map(|(sealed, rows)| (Part::Segment(sealed), known(rows))).unzip();
        Snapshot { alive, is_narrowed: true, ..Snapshot::of_parts(parts) }
    }

    /// Rows that another process has found, as part 0.
    pub(crate) fn of_rows(rows: Arc<RowBatch>, memory: &Arc<MemoryBudget>) -> Snapshot {
        Snapshot::of_parts(vec![Part::own(Arc::new(Chunk::new(rows, Born::All(Timestamp::ZERO), memory)))])
    }

    /// Returns a view that shows only the segments whose part numbers `has_segment` accepts, and the rows in memory if
    /// `with_memory` is set. Returns `None` if that leaves no part. The view has the same locators as this snapshot.
    pub fn narrowed(&self, with_memory: bool, has_segment: impl Fn(u32) -> bool) -> Option<Snapshot> {
        let stays = |at: usize| match self.parts[at] {
            Part::Memory(_) => with_memory,
            Part::Segment(_) => has_segment(at as u32),
        };
        let alive = |at| if stays(at) { self.alive[at].clone() } else { known(Alive::All(0)) };
        (0..self.parts.len()).any(stays).then(|| Snapshot {
            is_narrowed: true,
            expired: self.expired.clone(),
            alive: (0..self.parts.len()).map(alive).collect(),
            memtable_indexes: if with_memory { self.memtable_indexes.clone() } else { Arc::default() },
            ..Snapshot::of(self.read_ts, self.parts.clone(), self.tombstones.clone(), self.hidden.clone())
        })
    }

    /// Whether a part is known to have no visible row.
    pub(crate) fn is_known_empty(&self, part: usize) -> bool {
        self.alive[part][0].get().is_some_and(|alive| alive.len() == 0)
    }
}

fn known(rows: Alive) -> [OnceLock<Alive>; 2] {
    [OnceLock::from(rows.clone()), OnceLock::from(rows)]
}
