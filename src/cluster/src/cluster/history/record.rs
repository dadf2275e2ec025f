//! Reads and writes the history records in an object store, which state how far the cluster's log has been applied.
//!
//! A record is the object `history/<number>`, with the number in 20 digits. It is a `state_bytes` frame with the magic `QVH1`
//! around a [`Record`] in MessagePack with field names. The record with the highest number is the current one. Each is written
//! with a conditional put, so that only one of two servers can write the next record, and a late request cannot replace a newer
//! one.

use crate::state_bytes;
use quiver_base::{Error, GroupId, LogIndex, NodeId, Result, SqlState, Timestamp};
use quiver_storage::Objects;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const DIRECTORY: &str = "history";
const MAGIC: &[u8; 4] = b"QVH1";
/// Pruning leaves this many records, so that a writer that is some records behind still finds its number taken.
const RECORDS_KEPT: usize = 8;

/// How far the logs of a cluster have been applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The last applied entry of each group.
    pub(super) applied: BTreeMap<GroupId, LogIndex>,
    /// The last commit of each data group. Unlike the log index, it does not rise with elections.
    pub(super) commits: BTreeMap<GroupId, Timestamp>,
    /// The version of the catalog.
    pub(super) catalog: u64,
}

impl Progress {
    /// Whether this progress is at least as far as `other` in every respect.
    pub(super) fn reaches(&self, other: &Progress) -> bool {
        other.applied.iter().all(|(group, index)| self.applied.get(group) >= Some(index))
            && other.commits.iter().all(|(group, commit)| self.commits.get(group) >= Some(commit))
            && self.catalog >= other.catalog
    }

    /// The total number of applied entries in all groups.
    pub(super) fn entries(&self) -> u64 {
        self.applied.values().map(|index| index.0).sum()
    }

    /// The last applied entry of a group.
    pub(crate) fn applied(&self, group: GroupId) -> LogIndex {
        self.applied.get(&group).copied().unwrap_or_default()
    }
}

/// A leader's record of its history's progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The number of the previous record plus one.
    pub(super) number: u64,
    pub(super) cluster: u64,
    /// The leader that wrote it.
    pub(super) node: NodeId,
    /// A random value that the writer first stored in its data directory. It distinguishes that directory from its copies.
    pub(super) token: u64,
    /// When it was written, in seconds since 1970. Only messages use it.
    pub(super) written_at: i64,
    pub(super) progress: Progress,
}

impl Record {
    /// The newest record of a store. It is not read again if it has the number of `known`.
    pub(super) fn newest(objects: &Objects, known: Option<&Record>) -> Result<Option<Record>> {
        let Some(number) = numbers(objects)?.pop() else { return Ok(None) };
        if let Some(known) = known.filter(|known| known.number == number) {
            return Ok(Some(known.clone()));
        }
        let bytes = objects.get(&path(number))?;
        let parts = state_bytes::decode(MAGIC, &bytes).ok();
        let record = parts.and_then(|parts| rmp_serde::from_slice::<Record>(parts.first()?).ok());
        let unreadable = || {
            Error::corrupt(format!(
                "object \"{}\" is not a history record that this version can read",
                path(number)
            ))
            .with_hint(format!(
                "Unless a newer Quiver wrote it, delete the objects under \"{DIRECTORY}/\". The next \
                     start then checks the store against the data directory and writes a new record."
            ))
        };
        record.filter(|record| record.number == number).map(Some).ok_or_else(unreadable)
    }

    /// Writes the record unless its number is taken. Returns whether the store confirmed the write.
    pub(super) fn write(&self, objects: &Arc<Objects>) -> Result<bool> {
        let body = rmp_serde::to_vec_named(self).expect("maps and numbers always encode");
        let (path, bytes) = (path(self.number), state_bytes::encode(MAGIC, std::iter::once(body)));
        match objects.put_new(&path, &bytes) {
            Err(error) if error.state() == SqlState::FEATURE_NOT_SUPPORTED => {
                objects.put(&path, &bytes).map(|_| true)
            }
            written => written,
        }
    }
}

/// Deletes all records but the newest few.
pub(super) fn prune(objects: &Objects) -> Result<()> {
    let numbers = numbers(objects)?;
    let old = &numbers[..numbers.len().saturating_sub(RECORDS_KEPT)];
    old.iter().try_for_each(|number| objects.delete(&path(*number)))
}

/// The numbers of a store's records, in ascending order.
fn numbers(objects: &Objects) -> Result<Vec<u64>> {
    let listed = objects.list(DIRECTORY)?;
    Ok(listed.iter().filter_map(|object| object.path.rsplit('/').next()?.parse().ok()).collect())
}

fn path(number: u64) -> String {
    format!("{DIRECTORY}/{number:020}")
}
