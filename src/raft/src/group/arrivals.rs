//! Receives snapshots from a leader. The worker decodes, validates and stores each one while the event loop keeps running. Only
//! then is the message passed to Raft and the state installed.

use quiver_base::{Error, GroupId, LogIndex, Result};
use raft::prelude::{Message, Snapshot};
use raft_engine::LogBatch;

use super::Group;
use crate::checkpoint::{Checkpoint, CheckpointStore, encode};
use crate::machine::{DecodedState, SnapshotDecoder};

/// A snapshot to decode and store.
pub(crate) struct ArrivalJob {
    snapshot: Snapshot,
    decoder: SnapshotDecoder,
}

/// A snapshot that is durable on this node and ready to be installed.
pub(crate) struct Arrived {
    checkpoint: Checkpoint,
    state: DecodedState,
}

impl ArrivalJob {
    pub(crate) fn index(&self) -> LogIndex {
        LogIndex(self.snapshot.get_metadata().index)
    }

    /// Decodes and stores the snapshot. After a crash, recovery finds a checkpoint that is ahead of the log, and resets the log
    /// to continue from it.
    pub(crate) fn run(self, group: GroupId, checkpoints: &dyn CheckpointStore) -> Result<Arrived> {
        let (index, checkpoint) = (self.index(), Checkpoint::from_snapshot(&self.snapshot)?);
        let state = (self.decoder)(&checkpoint.state)?;
        checkpoints.put(group, index, &encode(&self.snapshot)?)?;
        Ok(Arrived { checkpoint, state })
    }
}

/// Whether two messages carry the same snapshot.
fn is_same(one: &Message, other: &Message) -> bool {
    let place = |message: &Message| {
        let metadata = message.get_snapshot().get_metadata();
        (metadata.index, metadata.term)
    };
    place(one) == place(other)
}

impl Group {
    /// Accepts a snapshot from a leader and returns the job that must finish before Raft may see it. Returns `None` if that job
    /// is already running, or if Raft does not need the snapshot and only has to respond.
    pub(super) fn receive_snapshot(&mut self, message: Message) -> Option<ArrivalJob> {
        let raft = &self.raw.raft;
        let metadata = message.get_snapshot().get_metadata();
        if message.term < raft.term
            || metadata.index < raft.raft_log.committed
            || raft.raft_log.match_term(metadata.index, metadata.term)
        {
            self.step_raft(message);
            return None;
        }
        let is_known = self.arriving.as_ref().is_some_and(|arriving| is_same(arriving, &message));
        let snapshot = message.get_snapshot().clone();
        // Keep the newest message, because Raft ignores one from an earlier term.
        self.arriving = Some(message);
        (!is_known).then(|| ArrivalJob { snapshot, decoder: self.machine.decoder() })
    }

    /// Passes a decoded and stored snapshot to Raft. If the job failed, the snapshot counts as lost and the leader sends another.
    pub(crate) fn end_arrival(&mut self, index: LogIndex, outcome: Result<Arrived>) {
        let Some(message) = self.arriving.take_if(|it| it.get_snapshot().get_metadata().index == index.0)
        else {
            return;
        };
        match outcome {
            Ok(arrived) => {
                self.arrived = Some(arrived);
                self.step_raft(message);
            }
            Err(error) => tracing::error!(
                group = %self.id, %error,
                "Raft: could not decode or store the leader's snapshot at index {index}; the leader will \
                 send another one"
            ),
        }
    }

    /// Installs the decoded snapshot that Raft has accepted.
    pub(super) fn install(&mut self, snapshot: &Snapshot, batch: &mut LogBatch) -> Result<()> {
        let index = snapshot.get_metadata().index;
        let Some(Arrived { checkpoint, state }) = self.arrived.take_if(|it| it.checkpoint.index == index)
        else {
            return Err(Error::internal(format!(
                "group {}: the snapshot at {index} was not decoded",
                self.id
            )));
        };
        let damaged = |e: Error| e.context(format!("group {}: snapshot at {index}", self.id));
        self.machine.install(state).map_err(damaged)?;
        self.raw.mut_store().reset(batch, index, checkpoint.term, checkpoint.conf_state);
        self.tell_voters();
        self.peers = checkpoint.peers;
        self.applied = index;
        self.status.set_applied(index);
        self.checkpointing.installed(index);
        self.lose_proposals_through(index, "the leader changed, and the log was replaced by a snapshot");
        Ok(())
    }
}
