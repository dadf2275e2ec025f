//! Appends commands to the logs of the Raft groups, and keeps the timestamp bound ahead of the timestamps that are handed out.

use crate::archive_monitor::ArchiveMonitor;
use crate::command::{Command, Kind};
use crate::data::DataGroup;
use crate::locks::LockSet;
use crate::proposer::{Stamp, StampTs, no_timestamp};
use crate::read_snapshots::ReadSnapshots;
use crate::replica::Replica;
use crate::requests::Outcome;
use quiver_base::{GroupId, Result, Timestamp, TxnId};
use std::sync::Arc;

/// The write path into the Raft logs.
pub struct ReplicatedLog {
    replica: Arc<Replica>,
    read_snapshots: Arc<ReadSnapshots>,
    archive_monitor: Arc<ArchiveMonitor>,
    raising_bound: tokio::sync::Mutex<()>,
}

quiver_base::opaque_debug!(ReplicatedLog);

impl ReplicatedLog {
    pub(crate) fn new(
        replica: Arc<Replica>,
        read_snapshots: Arc<ReadSnapshots>,
        archive_monitor: Arc<ArchiveMonitor>,
    ) -> ReplicatedLog {
        ReplicatedLog { replica, read_snapshots, archive_monitor, raising_bound: Default::default() }
    }

    /// Appends to a data group's log and waits for the outcome.
    pub(crate) async fn propose_data(
        &self,
        group: &DataGroup,
        command: &Command,
        stamp: Stamp,
    ) -> Result<Outcome> {
        self.propose_last(group, command, stamp, None).await
    }

    /// Appends a command that ends a transaction to a data group's log and waits for the outcome. `locks` are released as soon as
    /// the command is applied.
    pub(crate) async fn propose_last(
        &self,
        group: &DataGroup,
        command: &Command,
        stamp: Stamp,
        locks: Option<LockSet>,
    ) -> Result<Outcome> {
        self.keep_bound_ahead().await?;
        let encoded = command.encode();
        self.replica.disk.admit_entry(encoded.len())?;
        self.archive_monitor.note_written(encoded.len());
        let proposal = self.replica.proposer.propose(group.id, &group.outcomes, encoded, stamp, locks);
        if command.kind != Kind::Commit || !self.replica.has_other_nodes() {
            return proposal.await;
        }
        let term = *group.term.borrow();
        Box::pin(async {
            self.read_snapshots.suspend_read_leases_of(group.id, term).await.during(proposal).await
        })
        .await
    }

    /// Appends to the meta group's log and waits for the outcome.
    pub(crate) async fn propose_meta(&self, command: &Command, stamp: Stamp) -> Result<Outcome> {
        let proposal = self.replica.proposer.propose(
            GroupId::META,
            &self.replica.meta.outcomes,
            command.encode(),
            stamp,
            None,
        );
        if !matches!(command.kind, Kind::Edit | Kind::Change) || !self.replica.has_other_nodes() {
            return proposal.await;
        }
        let term = *self.replica.meta.term.borrow();
        self.read_snapshots.suspend_read_leases_of(GroupId::META, term).await.during(proposal).await
    }

    /// Allocates a unique timestamp.
    pub async fn timestamp(&self) -> Result<Timestamp> {
        self.keep_bound_ahead().await?;
        self.replica.proposer.oracle.next().ok_or_else(no_timestamp)
    }

    pub(crate) async fn keep_bound_ahead(&self) -> Result<()> {
        if self.replica.proposer.oracle.wanted_bound().is_none() {
            return Ok(());
        }
        Box::pin(self.raise_bound()).await
    }

    pub(crate) async fn raise_bound(&self) -> Result<()> {
        let _one = self.raising_bound.lock().await;
        let Some(bound) = self.replica.proposer.oracle.wanted_bound() else { return Ok(()) };
        let stamp = Stamp { term: None, ts: StampTs::Given(bound) };
        self.propose_meta(&Command::new(Kind::Bound, TxnId(0)), stamp).await?.into_result()
    }
}
