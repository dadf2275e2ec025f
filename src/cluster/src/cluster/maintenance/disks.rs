//! Watches the disk space of all nodes, so that the leader refuses new rows before a majority runs out of room for them.

use super::{ADMISSION_POLL, Maintenance};
use crate::replica::Replica;
use quiver_base::{GroupId, Result, SqlState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Rows take disk space twice for a while: in the log and in a segment.
const COPIES: u64 = 2;
/// The rows in memory are counted once in each round of maintenance. Within this many bytes of their bound, each writer counts
/// them again.
const RECOUNT_BYTES: u64 = 256 << 20;
/// How long CHECKPOINT waits for flushes and merges to make room for it, and how long it pauses between attempts.
const CHECKPOINT_WAIT_MAX: Duration = Duration::from_secs(20);
const CHECKPOINT_PAUSE: Duration = Duration::from_millis(200);

/// The leader's view of the other voters' disks.
#[derive(Clone, Copy, Debug, Default)]
struct OtherDisks {
    /// The number of nodes that refuse rows for lack of space.
    short: usize,
    /// The number of nodes that respond and accept rows.
    roomy: usize,
    /// The number of nodes that respond and will accept rows for longer than this node.
    ample: usize,
}

/// Admits rows while enough nodes have disk space for them.
pub(crate) struct DiskAdmission {
    replica: Arc<Replica>,
    /// Whether so many other nodes lack space for rows that no majority has any.
    others_are_short: AtomicBool,
    /// Whether rows were refused for lack of space at the last check.
    was_short: AtomicBool,
}

impl DiskAdmission {
    pub(crate) fn new(replica: Arc<Replica>) -> DiskAdmission {
        let (others_are_short, was_short) = Default::default();
        DiskAdmission { replica, others_are_short, was_short }
    }

    /// Checks the disks, and logs when the node starts or stops refusing rows.
    pub(super) fn update(&self) {
        self.replica.disk.tend();
        let others = self.other_disks();
        // The nodes with space must form a majority with this node. If no node is short of space, the disks are not the obstacle.
        let are_short = others.short > 0 && others.roomy < self.other_votes_needed();
        self.others_are_short.store(are_short, Ordering::Release);
        let is_short = are_short || self.replica.disk.is_short();
        if self.was_short.swap(is_short, Ordering::AcqRel) == is_short {
            return;
        }
        let (free, reserve) = (self.replica.disk.free(), self.replica.disk.reserve());
        match is_short {
            true => {
                tracing::warn!(
                    free,
                    reserve,
                    others = are_short,
                    "disk: free space is below --disk-reserve on this node or on too many others, so new \
                     rows are rejected; free some disk space"
                )
            }
            false => {
                tracing::warn!(free, reserve, "disk: there is enough free space again; new rows are accepted")
            }
        }
    }

    /// Fails with 53100 if rows of this size would use up the disk reserve on this node, or if no majority of nodes has space.
    fn admit_rows(&self, bytes: usize) -> Result<()> {
        if self.others_are_short.load(Ordering::Acquire) {
            return Err(self.replica.disk.refusal("the disks of too many nodes are nearly full"));
        }
        self.replica.disk.admit(bytes as u64 * COPIES)
    }

    /// Whether another node should be the leader, because this node refuses rows for lack of space and the other has room.
    pub(crate) fn leaves_room_to_others(&self) -> bool {
        self.replica.disk.is_short() && self.other_disks().ample > 0
    }

    /// How many votes a leader needs besides its own.
    fn other_votes_needed(&self) -> usize {
        let status = self.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META));
        status.map_or(0, |status| status.voters.len() / 2)
    }

    fn other_disks(&self) -> OtherDisks {
        let mut disks = OtherDisks::default();
        let Some(nodes) = &self.replica.nodes else { return disks };
        let status = self.replica.proposer.raft().ok().and_then(|raft| raft.status(GroupId::META));
        let Some(status) = status.filter(|status| status.leads_in.is_some()) else { return disks };
        for voter in status.followers.iter().filter(|it| status.voters.contains(&it.replica)) {
            let is_short = nodes.is_short_of_disk(voter.node);
            disks.short += usize::from(is_short);
            disks.roomy += usize::from(!is_short && voter.is_active);
            disks.ample += usize::from(voter.is_active && nodes.has_ample_room(voter.node));
        }
        disks
    }
}

impl Maintenance<'_> {
    /// Admits new rows of this size, or fails with 53100. If the rows in memory are too many for the free space, this waits for
    /// their flushes first.
    pub(crate) async fn admit_rows(self, bytes: usize) -> Result<()> {
        let (cluster, disk) = (self.cluster, &self.cluster.replica.disk);
        let mut deadline = None;
        while disk.has_too_many_unflushed(RECOUNT_BYTES) {
            let can_shrink = self.recount_unflushed();
            if !disk.has_too_many_unflushed(0) {
                break;
            }
            cluster.scheduler.pressure.store(true, Ordering::Release);
            cluster.scheduler.wake();
            let deadline =
                *deadline.get_or_insert_with(|| Instant::now() + cluster.replica.config.write_wait_max);
            if !can_shrink || disk.is_short() || Instant::now() >= deadline {
                return Err(disk.refusal("the disk is nearly full"));
            }
            tokio::time::sleep(ADMISSION_POLL).await;
        }
        cluster.disks.admit_rows(bytes)
    }

    /// Tells the disk how many bytes of rows are in memory now. Returns whether a flush or a spill may lower that number.
    fn recount_unflushed(self) -> bool {
        let (replica, mut agenda) = (&self.cluster.replica, self.cluster.scheduler.agenda.lock());
        agenda.catch_up(self.cluster);
        replica.disk.set_unflushed(agenda.unflushed.total());
        agenda.unflushed.of_fullest_group() > 0
            || agenda.unflushed.most_staged() >= replica.config.storage.memtable_bytes_max as u64
    }

    /// Takes a checkpoint for a user. A checkpoint contains the unflushed rows, so if the disk has no room for it, those rows are
    /// flushed and the smaller state is tried.
    pub async fn checkpoint_making_room(self) -> Result<()> {
        let deadline = Instant::now() + CHECKPOINT_WAIT_MAX;
        loop {
            match self.cluster.replica.checkpoint().await {
                Err(error) if error.state() == SqlState::DISK_FULL && Instant::now() < deadline => {
                    self.cluster.scheduler.pressure.store(true, Ordering::Release);
                    self.cluster.scheduler.wake();
                    tokio::time::sleep(CHECKPOINT_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }
}
