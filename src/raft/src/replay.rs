//! Restores a node's directory from a backup, without running Raft. It loads each group's state, applies the entries archived
//! after that state, and writes the result as if the node had stopped at that point.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use protobuf::Message as _;
use quiver_base::{Error, GroupId, LogIndex, NodeId, ReplicaId, Result, Term};
use raft::prelude::{ConfChange, Entry as LogEntry, EntryType, Snapshot};

use crate::checkpoint::{Checkpoint, CheckpointStore, encode};
use crate::config::RaftConfig;
use crate::fs::RaftFs;
use crate::identity;
use crate::log::{GroupLog, GroupState, SharedLog};
use crate::machine::{Entry, StateMachine};
use crate::node::{LOG_DIR, Peer};

/// A group from a backup, together with the state machine that holds its state.
pub struct ReplayedGroup {
    group: GroupId,
    frame: Checkpoint,
    machine: Box<dyn StateMachine>,
}

impl ReplayedGroup {
    /// Restores a state machine from the result of [`EncodedGroup::into_bytes`](crate::EncodedGroup::into_bytes).
    pub fn open(group: GroupId, bytes: Bytes, mut machine: Box<dyn StateMachine>) -> Result<ReplayedGroup> {
        let snapshot = Snapshot::parse_from_carllerche_bytes(&bytes).map_err(Error::corrupt)?;
        let mut frame = Checkpoint::from_snapshot(&snapshot)?;
        machine.restore(&frame.state)?;
        frame.state = Bytes::new();
        Ok(ReplayedGroup { group, frame, machine })
    }

    /// The index of the last entry that the state includes.
    pub fn index(&self) -> LogIndex {
        LogIndex(self.frame.index)
    }

    /// Applies the next entry, given as the `bytes` of a [`LogRecord`](crate::LogRecord). An entry that the state already
    /// includes is ignored.
    pub fn apply(&mut self, bytes: &Bytes) -> Result<()> {
        let entry = LogEntry::parse_from_carllerche_bytes(bytes).map_err(Error::corrupt)?;
        if entry.index <= self.frame.index {
            return Ok(());
        }
        if entry.index != self.frame.index + 1 {
            let gap = format!("group {}: entry {} follows {}", self.group, entry.index, self.frame.index);
            return Err(Error::corrupt(gap));
        }
        (self.frame.index, self.frame.term) = (entry.index, entry.term);
        if entry.get_entry_type() != EntryType::EntryNormal {
            // The membership itself does not matter here, only which replica ids have been used.
            let change = ConfChange::parse_from_carllerche_bytes(&entry.data).map_err(Error::corrupt)?;
            self.frame.peers.highest_replica = self.frame.peers.highest_replica.max(change.node_id);
        } else if !entry.data.is_empty() {
            self.tell(&entry.data);
        }
        Ok(())
    }

    /// Makes a replica the only member of the group.
    pub fn keep_only(&mut self, peer: Peer) {
        self.frame.conf_state = (vec![peer.replica.0], Vec::new()).into();
        self.frame.peers.nodes = [(peer.replica.0, peer.node.0)].into();
    }

    /// Whether an entry was proposed by a user of the log. Raft's own entries change no state machine.
    pub fn is_proposal(bytes: &Bytes) -> bool {
        let entry = LogEntry::parse_from_carllerche_bytes(bytes);
        entry.map_or(true, |entry| entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty())
    }

    /// Applies an additional entry that is not in any log. `build` receives the term of the last entry.
    pub fn propose(&mut self, build: impl FnOnce(Term) -> Bytes) {
        self.frame.index += 1;
        self.tell(&build(Term(self.frame.term)));
    }

    fn tell(&mut self, data: &Bytes) {
        let (term, index) = (Term(self.frame.term), LogIndex(self.frame.index));
        self.machine.apply(Entry { group: self.group, term, index, data });
    }
}

/// Writes the log and the checkpoints of a node that has exactly these groups, with `replica` as its replica id in each. Both
/// directories must be new.
pub fn write_node(
    config: &RaftConfig,
    fs: &Arc<dyn RaftFs>,
    checkpoints: &dyn CheckpointStore,
    replica: ReplicaId,
    groups: Vec<ReplayedGroup>,
) -> Result<()> {
    let log_dir = log_dir(&config.dir, fs, config.node)?;
    let log = SharedLog::open(&log_dir, config.log_file_bytes, fs.clone())?;
    for mut group in groups {
        let (index, term) = (group.frame.index, group.frame.term);
        let state = Bytes::from((group.machine.snapshot())());
        drop(group.machine);
        let snapshot = Checkpoint { state, ..group.frame }.to_snapshot();
        checkpoints.put(group.group, LogIndex(index), &encode(&snapshot)?)?;
        let state = GroupState::after(replica.0, index, term);
        GroupLog::create(&log, group.group, &state)?;
    }
    Ok(())
}

fn log_dir(dir: &Path, fs: &Arc<dyn RaftFs>, node: NodeId) -> Result<std::path::PathBuf> {
    let log_dir = dir.join(LOG_DIR);
    fs.create_dir(dir).map_err(|e| Error::io(dir.display(), e))?;
    identity::claim(fs.as_ref(), dir, node, log_dir.exists())?;
    Ok(log_dir)
}
