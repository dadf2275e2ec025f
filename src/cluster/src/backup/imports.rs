//! Archives the segments whose rows were never in the log. A restore may leave out any other publish, but not these.
//!
//! The objects of a gateway's upload are therefore copied before the entry that publishes them is archived. An import cannot be
//! archived at all, because it builds on earlier spills of its transaction, which a restore may leave out.

use super::piece::Records;
use crate::command::{Command, Kind};
use bytes::Bytes;
use quiver_base::{Error, Result, SqlState};
use quiver_storage::{ObjectRef, Objects, Publish};
use std::sync::Arc;

/// Returns the publish in a log entry, if its rows were never in the log.
fn unlogged_rows(data: &Bytes) -> Option<Publish> {
    let command = Command::decode(data).ok().filter(|it| it.kind == Kind::Publish && it.staged)?;
    Publish::decode(&command.blobs.first()?.1).ok()
}

/// Copies the objects that must be in the archive before the entries are. Returns false if the entries cannot be archived,
/// because they contain an import or an object is gone. Blocks.
pub(super) fn copy_unlogged_rows(
    records: &Records,
    source: &Objects,
    archive: &Arc<Objects>,
    sent: &(dyn Fn(u64) + Sync),
) -> Result<bool> {
    let entries = records.iter().flat_map(|(.., records)| records).filter_map(|record| record.data.as_ref());
    let publishes: Vec<Publish> = entries.filter_map(unlogged_rows).collect();
    if publishes.is_empty() || !publishes.iter().all(Publish::is_upload) {
        return Ok(publishes.is_empty());
    }
    let objects: Vec<ObjectRef> = publishes.iter().flat_map(Publish::objects).cloned().collect();
    let progress = |bytes: u64| {
        sent(bytes);
        Ok(())
    };
    let failed = |_: &ObjectRef, error: Error| Err(error);
    match source.copy_to(&archive.absent_among(&objects)?, archive, &progress, &failed) {
        Err(error) if [SqlState::UNDEFINED_FILE, SqlState::DATA_CORRUPTED].contains(&error.state()) => {
            Ok(false)
        }
        copied => copied.map(|()| true),
    }
}
