//! Lets a backup read from a running node: the state of all groups at one moment, and the log entries after that moment.

use bytes::Bytes;
use protobuf::Message as _;
use quiver_base::{Error, GroupId, LogIndex, Result, Term};
use raft::prelude::{EntryType, Snapshot};

use super::RaftNode;
use crate::checkpoint::{Checkpoint, encode};
use crate::commands::Command;
use crate::group::CheckpointJob;

/// A group's state as of one of its entries, not encoded yet.
pub struct FrozenGroup(CheckpointJob);

impl FrozenGroup {
    /// The group.
    pub fn group(&self) -> GroupId {
        self.0.group
    }

    /// The index of the last entry that the state includes.
    pub fn index(&self) -> LogIndex {
        self.0.index
    }

    /// Encodes the state, which takes as long as encoding a checkpoint.
    pub fn encode(self) -> EncodedGroup {
        EncodedGroup(self.0.into_checkpoint())
    }
}

/// A group's state, encoded as in a checkpoint.
pub struct EncodedGroup(Checkpoint);

impl EncodedGroup {
    /// Reads what [`EncodedGroup::into_bytes`] returned.
    pub fn from_bytes(bytes: &Bytes) -> Result<EncodedGroup> {
        let snapshot = Snapshot::parse_from_carllerche_bytes(bytes).map_err(Error::corrupt)?;
        Checkpoint::from_snapshot(&snapshot).map(EncodedGroup)
    }

    /// The state machine's encoded state.
    pub fn state(&self) -> &Bytes {
        &self.0.state
    }

    /// The content of a checkpoint, for [`ReplayedGroup::open`](crate::ReplayedGroup::open).
    pub fn into_bytes(self) -> Result<Vec<u8>> {
        encode(&self.0.to_snapshot())
    }
}

/// A committed entry, read from the log.
#[derive(Clone, Debug)]
pub struct LogRecord {
    /// The entry's position in the log.
    pub index: LogIndex,
    /// The term in which it was appended.
    pub term: Term,
    /// The proposed payload; `None` for Raft's own entries.
    pub data: Option<Bytes>,
    /// When this node applied the entry, in microseconds since 1970, if that is known.
    pub applied_at: Option<u64>,
    /// The whole encoded entry, for [`ReplayedGroup::apply`](crate::ReplayedGroup::apply).
    pub bytes: Vec<u8>,
}

impl RaftNode {
    /// Freezes the state of all groups at one moment, between two entries. Returns that moment, in microseconds since 1970, and
    /// the states. Groups that have no state yet are left out.
    pub async fn freeze(&self) -> Result<(u64, Vec<FrozenGroup>)> {
        let (at, frozen) = self.ask(Command::Freeze).await?;
        Ok((at, frozen.into_iter().map(FrozenGroup).collect()))
    }

    /// Returns the current time, in microseconds since 1970, and the last applied entry of each group at that time.
    pub async fn positions(&self) -> Result<(u64, Vec<(GroupId, LogIndex)>)> {
        self.ask(Command::Positions).await
    }

    /// Reads the committed entries after `after`, up to and including `through`. The result is limited to `bytes_max` but has at
    /// least one entry if there is any. Returns `None` if the log does not reach back that far. Blocks on disk I/O.
    pub fn read_log(
        &self,
        group: GroupId,
        after: LogIndex,
        through: LogIndex,
        bytes_max: usize,
    ) -> Result<Option<Vec<LogRecord>>> {
        let is_committed = self.status(group).is_some_and(|status| through <= status.commit);
        if !is_committed || after >= through {
            return Ok(Some(Vec::new()));
        }
        let Some(entries) = self.log()?.read_entries(group, after.0 + 1, through.0 + 1, bytes_max)? else {
            return Ok(None);
        };
        let status = self.0.shared.statuses.read().get(&group).cloned();
        let record = |entry: raft::prelude::Entry| {
            let is_proposal = entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty();
            let bytes = entry
                .write_to_bytes()
                .map_err(|cause| Error::internal(format!("encoding a log entry: {cause}")))?;
            Ok(LogRecord {
                index: LogIndex(entry.index),
                term: Term(entry.term),
                applied_at: status.as_ref().and_then(|status| status.applied_at(entry.index)),
                data: is_proposal.then_some(entry.data),
                bytes,
            })
        };
        entries.into_iter().map(record).collect::<Result<_>>().map(Some)
    }

    /// Retains the entries after `after` in the log, up to a size limit, until the next call. `None` releases them.
    pub fn hold_log(&self, group: GroupId, after: Option<LogIndex>) {
        if let Some(status) = self.0.shared.statuses.read().get(&group) {
            status.hold_after(after);
        }
    }
}
