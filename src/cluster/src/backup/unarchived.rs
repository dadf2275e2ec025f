//! Replays a data group's log without the publishes whose objects had not reached the archive.
//!
//! A publish only moves rows that the log has already into other files. Without it the rows stay where they were, as if the job had not finished, and
//! later publishes that build on it are stale and change nothing. The publish of an [upload](super::imports) is never left out.

use super::archive::objects_of_entry;
use super::imports::unlogged_rows;
use super::piece::Positions;
use crate::intercepted::intercept;
use parking_lot::Mutex;
use quiver_base::{Error, Result};
use quiver_raft::{Entry, StateMachine};
use quiver_storage::Objects;
use std::sync::Arc;

/// What the state machines of one replay share.
#[derive(Debug)]
pub(super) struct Unarchived {
    archive: Arc<Objects>,
    /// Only publishes behind it are checked. An earlier one is applied even without its objects, because these have been replaced since, and leaving
    /// it out would keep all later rows of its shard in memory.
    watermark: Mutex<Positions>,
    /// Applying an entry cannot fail, so a failed look at the archive is kept here.
    failure: Mutex<Option<Error>>,
}

impl Unarchived {
    pub(super) fn new(archive: Arc<Objects>) -> Arc<Unarchived> {
        Arc::new(Unarchived { archive, watermark: Mutex::default(), failure: Mutex::default() })
    }

    pub(super) fn set_watermark(&self, watermark: Positions) {
        *self.watermark.lock() = watermark;
    }

    /// Wraps the state machine of a data group.
    pub(super) fn leave_out_of(self: &Arc<Self>, machine: Box<dyn StateMachine>) -> Box<dyn StateMachine> {
        let unarchived = self.clone();
        intercept(machine, move |machine, entry| match unarchived.lacks_objects_of(&entry) {
            Ok(true) => {}
            Ok(false) => machine.apply(entry),
            Err(error) => *unarchived.failure.lock() = Some(error),
        })
    }

    pub(super) fn check(&self) -> Result<()> {
        self.failure.lock().clone().map_or(Ok(()), Err)
    }

    fn lacks_objects_of(&self, entry: &Entry<'_>) -> Result<bool> {
        if self.watermark.lock().get(&entry.group).is_none_or(|watermark| entry.index <= *watermark) {
            return Ok(false);
        }
        self.check()?;
        Ok(unlogged_rows(entry.data).is_none()
            && !self.archive.absent_among(&objects_of_entry(entry.data)?)?.is_empty())
    }
}
