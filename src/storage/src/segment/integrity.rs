//! Checks the files of a segment on this node, and discards what was decoded from a damaged one.

use super::Segment;
use crate::objects::{CopyState, ObjectRef};
use quiver_base::Result;

impl Segment {
    /// Checks this node's copy of one of the segment's objects.
    pub(crate) fn check_copy(&self, object: &ObjectRef) -> Result<CopyState> {
        let parts = &self.parts;
        let state = parts.env.objects.check_copy(object)?;
        if !matches!(state, CopyState::Intact) {
            parts.env.columns.forget(parts.number);
            parts.keys.retain(|_| false);
            parts.lookups.retain(|_| false);
            parts.orders.retain(|_| false);
            parts.texts.retain(|_| false);
        }
        Ok(state)
    }
}
