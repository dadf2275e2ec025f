//! Checks the files of a segment on this node, and discards what was decoded from a damaged one.

use super::Segment;
use crate::objects::{CopyState, ObjectRef};
use quiver_base::Result;

impl Segment {
    /// Checks this node's copy of one of the segment's objects.
    pub(crate) fn check_copy(&self, object: &ObjectRef) -> Result<CopyState> {
        self.parts.env.objects.check_copy(object).inspect(|state| self.discard_if_damaged(state))
    }

    /// Checks this node's copy of the Parquet object if a read of it has failed.
    pub(super) fn check_suspect_data(&self) -> Result<CopyState> {
        self.parts.env.objects.check_suspect(&self.meta.data).inspect(|state| self.discard_if_damaged(state))
    }

    fn discard_if_damaged(&self, state: &CopyState) {
        let parts = &self.parts;
        if !matches!(state, CopyState::Intact) {
            parts.env.columns.forget(parts.number);
            parts.keys.retain(|_| false);
            parts.lookups.retain(|_| false);
            parts.orders.retain(|_| false);
            parts.texts.retain(|_| false);
        }
    }
}
