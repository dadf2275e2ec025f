//! The published status of a group, which any thread can read without involving the Raft thread.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quiver_base::{GroupId, LogIndex, NodeId, ReplicaId, Term};
use tokio::sync::watch;

/// The maximum number of turns whose apply times are kept for the archive.
const APPLIED_AT_MAX: usize = 1 << 17;

/// A group as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The group.
    pub group: GroupId,
    /// This node's replica of the group.
    pub replica: ReplicaId,
    /// The current term.
    pub term: Term,
    /// The leader, if one is known.
    pub leader: Option<ReplicaId>,
    /// The leader's node.
    pub leader_node: Option<NodeId>,
    /// The current term, if this replica is the leader and accepts proposals.
    pub leads_in: Option<Term>,
    /// The highest index known to be on a quorum.
    pub commit: LogIndex,
    /// The highest index applied to the state machine.
    pub applied: LogIndex,
    /// The first index in the log.
    pub first_index: LogIndex,
    /// The last index in the log.
    pub last_index: LogIndex,
    /// The term of the entry at that index.
    pub last_term: Term,
    /// The index of the newest durable checkpoint.
    pub checkpoint_index: LogIndex,
    /// The bytes applied since the newest checkpoint began, which a restart would replay.
    pub log_bytes: u64,
    /// How long the node's last write to the log took, with its fsync.
    pub last_fsync_micros: u64,
    /// Replicas that vote.
    pub voters: Vec<ReplicaId>,
    /// Replicas that receive the log but do not vote.
    pub learners: Vec<ReplicaId>,
    /// The other replicas, on the leader only.
    pub followers: Vec<Follower>,
}

/// Another replica as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The replica.
    pub replica: ReplicaId,
    /// The replica's node.
    pub node: NodeId,
    /// The index up to which the replica's log is known to match the leader's.
    pub matched: LogIndex,
    /// Whether the replica has responded within the last election timeout.
    pub is_active: bool,
}

/// When entries were applied.
#[derive(Default)]
struct AppliedAt {
    /// The apply times of the entries up to and including this index are unknown.
    unknown_through: u64,
    /// The last entry of each turn, and its time.
    turns: VecDeque<(u64, u64)>,
}

#[derive(Default)]
pub(crate) struct Published {
    pub(crate) replica: u64,
    pub(crate) term: u64,
    pub(crate) leader: u64,
    pub(crate) leader_node: Option<u64>,
    pub(crate) commit: u64,
    pub(crate) first_index: u64,
    pub(crate) last_index: u64,
    pub(crate) last_term: u64,
    pub(crate) checkpoint_index: u64,
    pub(crate) log_bytes: u64,
    pub(crate) voters: Vec<u64>,
    pub(crate) learners: Vec<u64>,
    pub(crate) followers: Vec<Follower>,
}

/// The end of the leader's lease, on the leader's clock. Until then, reads need no confirmation from a quorum.
#[derive(Default)]
pub(crate) struct LeaseStatus {
    until_micros: AtomicU64,
    /// Whether a read has used the lease since the last renewal was triggered.
    is_used: AtomicBool,
}

impl LeaseStatus {
    pub(crate) fn extend(&self, until: Duration) {
        self.until_micros.fetch_max(until.as_micros() as u64, Ordering::AcqRel);
    }

    pub(crate) fn end(&self) {
        self.until_micros.store(0, Ordering::Release);
    }

    /// Whether the lease is valid. If so, it is marked as used, because the caller is about to read.
    pub(crate) fn holds(&self, now: Duration) -> bool {
        let holds = (now.as_micros() as u64) < self.until_micros.load(Ordering::Acquire);
        if holds && !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        holds
    }

    /// Whether the lease should be renewed: it ends before `at` and has been used since this method last returned true.
    pub(crate) fn is_wanted(&self, at: Duration) -> bool {
        self.until_micros.load(Ordering::Acquire) < at.as_micros() as u64
            && self.is_used.swap(false, Ordering::Relaxed)
    }
}

/// A group's status, written by the Raft thread and readable by any thread.
pub(crate) struct GroupStatus {
    group: GroupId,
    /// The term in which this replica is the leader and accepts proposals; 0 if there is none.
    leads_in: AtomicU64,
    applied: AtomicU64,
    /// Entries after this index are retained in the log.
    held_after: AtomicU64,
    applied_at: Mutex<AppliedAt>,
    pub(crate) lease: LeaseStatus,
    published: Mutex<Published>,
    /// Signalled after a new term, leader, voter or learner has been published.
    pub(crate) roles: watch::Sender<()>,
}

impl GroupStatus {
    pub(crate) fn new(group: GroupId) -> Self {
        GroupStatus {
            group,
            leads_in: AtomicU64::new(0),
            applied: AtomicU64::new(0),
            held_after: AtomicU64::new(u64::MAX),
            applied_at: Mutex::default(),
            lease: LeaseStatus::default(),
            published: Mutex::default(),
            roles: watch::Sender::new(()),
        }
    }

    pub(crate) fn set_leads(&self, term: Option<Term>) {
        if term.is_none() {
            self.lease.end();
        }
        self.leads_in.store(term.map_or(0, |t| t.0), Ordering::Release);
    }

    pub(crate) fn leads_in(&self) -> Option<Term> {
        Some(Term(self.leads_in.load(Ordering::Acquire))).filter(|term| term.0 != 0)
    }

    pub(crate) fn set_applied(&self, index: u64) {
        self.applied.store(index, Ordering::Release);
    }

    pub(crate) fn applied(&self) -> LogIndex {
        LogIndex(self.applied.load(Ordering::Acquire))
    }

    pub(crate) fn hold_after(&self, index: Option<LogIndex>) {
        self.held_after.store(index.map_or(u64::MAX, |index| index.0), Ordering::Release);
        if let Some(index) = index {
            self.applied_at.lock().turns.retain(|(last, _)| *last > index.0);
        }
    }

    /// Marks the apply times up to `through` as unknown. They are meaningless for entries that were created under another leader
    /// or before this process started.
    pub(crate) fn forget_times(&self, through: u64) {
        let mut times = self.applied_at.lock();
        times.unknown_through = times.unknown_through.max(through);
    }

    pub(crate) fn note_applied_at(&self, index: u64, micros: u64) {
        let mut times = self.applied_at.lock();
        if index <= times.unknown_through {
            return;
        }
        if times.turns.len() >= APPLIED_AT_MAX
            && let Some((last, _)) = times.turns.pop_front()
        {
            times.unknown_through = last;
        }
        times.turns.push_back((index, micros));
    }

    /// When an entry was applied, if that is known.
    pub(crate) fn applied_at(&self, index: u64) -> Option<u64> {
        let times = self.applied_at.lock();
        let turn = times.turns.partition_point(|(last, _)| *last < index);
        times.turns.get(turn).filter(|_| index > times.unknown_through).map(|(_, micros)| *micros)
    }

    pub(crate) fn held_after(&self) -> u64 {
        self.held_after.load(Ordering::Acquire)
    }

    pub(crate) fn publish(&self, change: impl FnOnce(&mut Published)) {
        change(&mut self.published.lock());
    }

    pub(crate) fn read(&self, last_fsync_micros: u64) -> Status {
        let published = self.published.lock();
        let replicas = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect();
        Status {
            group: self.group,
            replica: ReplicaId(published.replica),
            term: Term(published.term),
            leader: Some(ReplicaId(published.leader)).filter(|leader| leader.0 != 0),
            leader_node: published.leader_node.map(NodeId),
            leads_in: self.leads_in(),
            commit: LogIndex(published.commit),
            applied: self.applied(),
            first_index: LogIndex(published.first_index),
            last_index: LogIndex(published.last_index),
            last_term: Term(published.last_term),
            checkpoint_index: LogIndex(published.checkpoint_index),
            log_bytes: published.log_bytes,
            last_fsync_micros,
            voters: replicas(&published.voters),
            learners: replicas(&published.learners),
            followers: published.followers.clone(),
        }
    }
}
