//! Tells whether a backup or an archived log belongs to this node's history.
//!
//! Two copies of a data directory write different entries at the same indexes. If one of them continued the archive of the other,
//! a restore would mix the rows of both.

use quiver_base::{GroupId, LogIndex, Result};
use quiver_raft::RaftNode;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// The position and the checksum of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EntryChecksum {
    group: GroupId,
    index: LogIndex,
    /// CRC32C would not work here: the parts of an entry end in their own CRC32C, so all entries of one length have the same
    /// CRC32C.
    xxh3: u64,
}

impl EntryChecksum {
    /// `entry` is the entry as Raft encodes it.
    pub(super) fn new(group: GroupId, index: LogIndex, entry: &[u8]) -> EntryChecksum {
        EntryChecksum { group, index, xxh3: xxh3_64(entry) }
    }

    /// Returns `None` if this node's log does not have the entry. Blocks.
    pub(super) fn read(raft: &RaftNode, group: GroupId, index: LogIndex) -> Result<Option<EntryChecksum>> {
        let records =
            raft.read_log(group, LogIndex(index.0.saturating_sub(1)), index, 1)?.unwrap_or_default();
        Ok(records.first().map(|record| EntryChecksum::new(group, index, &record.bytes)))
    }

    /// Whether this node may have applied the entry. An entry that a checkpoint has replaced cannot be compared, and is accepted.
    /// Blocks.
    pub(super) fn may_be_in(&self, raft: &RaftNode) -> bool {
        raft.applied_index(self.group) >= Some(self.index)
            && EntryChecksum::read(raft, self.group, self.index)
                .is_ok_and(|own| own.is_none_or(|own| own == *self))
    }
}
