//! The rows that the reading transaction has deleted itself, and that its snapshots therefore hide.

use crate::row_id_set::RowIdSet;
use quiver_base::RowId;
use roaring::RoaringTreemap;
use std::sync::Arc;

/// Both sets are shared with their owners, so that a snapshot takes no longer to create in a large transaction.
#[derive(Clone, Debug, Default)]
pub(super) struct OwnDeletes {
    /// The deletes that the transaction has sent through the log.
    pub(super) staged: Arc<RoaringTreemap>,
    /// The deletes in the session's buffer, some of which may be staged too.
    pub(super) buffered: Arc<RowIdSet>,
}

impl OwnDeletes {
    pub(super) fn is_empty(&self) -> bool {
        self.staged.is_empty() && self.buffered.is_empty()
    }

    /// The number of items that [`OwnDeletes::iter`] returns.
    pub(super) fn len(&self) -> u64 {
        self.staged.len() + self.buffered.len() as u64
    }

    pub(super) fn contains(&self, row: RowId) -> bool {
        self.buffered.contains(&row) || self.staged.contains(row.0)
    }

    /// The deleted rows. A row that is in both sets appears twice.
    pub(super) fn iter(&self) -> impl Iterator<Item = RowId> {
        self.staged.iter().map(RowId).chain(self.buffered.iter())
    }
}
