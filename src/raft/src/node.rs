//! The handle to a node's Raft. It opens the directory, starts the event loop, and turns method calls into commands for the
//! loop.

mod backup;

pub use self::backup::{EncodedGroup, FrozenGroup, LogRecord};
use crate::shared::{Outbox, Shared};
use crate::{Applied, Slot};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use crossbeam_channel::{Sender, bounded, unbounded};
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, GroupId, LogIndex, NodeId, ReplicaId, Result, SqlState, Term};
use raft::prelude::ConfState;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use crate::checkpoint::{self, Checkpoint, CheckpointStore, Peers, encode};
use crate::clock::WallClock;
use crate::commands::{Answer, Command};
use crate::config::RaftConfig;
use crate::driver::{Driver, Parts, Threads};
use crate::event_loop::EventLoop;
use crate::fs::RaftFs;
use crate::group::{ApplyLimit, Group, LogEnd, Membership, MembershipRequest, Proposal};
use crate::identity;
use crate::jobs::Worker;
use crate::log::{GroupLog, GroupState, SharedLog};
use crate::machine::StateMachine;
use crate::status::Status;
use crate::wire::Wire;

/// A new group starts as if it had a snapshot at this index. A new replica therefore cannot mistake an empty log for the start
/// of the group, and it learns the membership from its first snapshot.
const FIRST_INDEX: u64 = 1;
const FIRST_TERM: u64 = 1;
pub(crate) const LOG_DIR: &str = "log";
/// The maximum number of reads and control commands that wait for a reply from the Raft thread.
const CONTROL_PLACES: usize = 65536;

/// One replica of a group and the node that holds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// The replica. Its id is never reused within its group.
    pub replica: ReplicaId,
    /// The node that holds the replica.
    pub node: NodeId,
}

/// This node's Raft. Clones are handles to the same instance, which stops when the last handle is dropped.
#[derive(Clone)]
pub struct RaftNode(Arc<Inner>);

struct Inner {
    config: Arc<RaftConfig>,
    shared: Arc<Shared>,
    /// `None` after the node has stopped, so that the directory can be reopened while handles still exist.
    log: Mutex<Option<Arc<SharedLog>>>,
    checkpoints: Arc<dyn CheckpointStore>,
    commands: Sender<Command>,
    inbox: Sender<Bytes>,
    places: Arc<Semaphore>,
    /// Separate permits for reads and control commands, which must get through even when writes are waiting.
    control_places: Arc<Semaphore>,
    driver: Box<dyn Driver>,
    logger: slog::Logger,
}

impl RaftNode {
    /// Opens or initializes the node's directory and starts the Raft thread. Groups stay closed until `open_group` is called;
    /// messages for a closed group are dropped.
    pub fn open(
        config: RaftConfig,
        fs: Arc<dyn RaftFs>,
        checkpoints: Arc<dyn CheckpointStore>,
        wire: Arc<dyn Wire>,
    ) -> Result<RaftNode> {
        Self::open_driven(config, fs, checkpoints, wire, Threads::start)
    }

    /// Opens the node like `open`, but the driver that `drive` makes runs the event loop.
    pub(crate) fn open_driven(
        config: RaftConfig,
        fs: Arc<dyn RaftFs>,
        checkpoints: Arc<dyn CheckpointStore>,
        wire: Arc<dyn Wire>,
        drive: impl FnOnce(Parts) -> Result<Box<dyn Driver>>,
    ) -> Result<RaftNode> {
        config.validate()?;
        let log_dir = config.dir.join(LOG_DIR);
        fs.create_dir(&config.dir).map_err(|e| Error::io(config.dir.display(), e))?;
        identity::claim(fs.as_ref(), &config.dir, config.node, log_dir.exists())?;
        let log = SharedLog::open(&log_dir, config.log_file_bytes, fs)?;
        #[cfg(any(test, feature = "testing"))]
        log.skips_sync.store(config.bug == Some(crate::group::Bug::UnsyncedLog), Ordering::Relaxed);
        let shared = Arc::new(Shared {
            node: config.node,
            statuses: RwLock::default(),
            inbox_bytes: AtomicUsize::new(0),
            failure: Mutex::new(None),
        });
        let (commands, command_queue) = unbounded();
        let (inbox, inbox_queue) = bounded(config.inbox_frames);
        let (jobs, job_queue) = unbounded();
        let config = Arc::new(config);
        let event_loop = EventLoop {
            config: config.clone(),
            shared: shared.clone(),
            log: log.clone(),
            wire,
            commands: command_queue,
            inbox: inbox_queue,
            jobs,
            groups: BTreeMap::new(),
            active: BTreeSet::new(),
            outbox: Outbox::new(),
            ticks: 0,
            purges: 0,
            purged_at_bytes: 0,
            claims: Vec::new(),
            clock: WallClock::default(),
        };
        let worker = Worker {
            checkpoints: checkpoints.clone(),
            log: log.clone(),
            disk: config.disk.clone(),
            commands: commands.clone(),
        };
        let driver = drive(Parts { event_loop, worker, jobs: job_queue })?;
        Ok(RaftNode(Arc::new(Inner {
            places: Arc::new(Semaphore::new(config.max_inflight_proposals)),
            control_places: Arc::new(Semaphore::new(CONTROL_PLACES)),
            config,
            shared,
            log: Mutex::new(Some(log)),
            checkpoints,
            commands,
            inbox,
            driver,
            logger: crate::logger::to_tracing(),
        })))
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.0.config.node
    }

    /// The groups in this node's log, open or not.
    pub fn stored_groups(&self) -> Vec<GroupId> {
        self.log().map(|log| log.groups()).unwrap_or_default()
    }

    /// Creates a group with the given voters, one of which must be on this node. Every voter's node makes the same call once,
    /// with the same peers and a state machine in the same initial state. Never call it for a replica whose disk was lost: that
    /// replica comes back under a new id, with `join_group`. Blocks on disk I/O.
    pub fn create_group(
        &self,
        group: GroupId,
        voters: &[Peer],
        mut machine: Box<dyn StateMachine>,
    ) -> Result<()> {
        self.refuse_stored(group, None)?;
        let own = voters.iter().find(|peer| peer.node == self.node()).ok_or_else(|| {
            Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("node {} is not among the voters of group {group}", self.node()),
            )
        })?;
        let nodes: BTreeMap<u64, u64> = voters.iter().map(|p| (p.replica.0, p.node.0)).collect();
        if nodes.len() != voters.len() || nodes.contains_key(&0) {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("the replica ids of group {group} must be distinct and above 0"),
            ));
        }
        let highest_replica = nodes.keys().copied().max().unwrap_or_default();
        let first = Checkpoint {
            index: FIRST_INDEX,
            term: FIRST_TERM,
            conf_state: ConfState::from((nodes.keys().copied().collect::<Vec<_>>(), Vec::new())),
            peers: Peers { nodes, highest_replica },
            state: Bytes::from(machine.snapshot()()),
        };
        let bytes = encode(&first.to_snapshot())?;
        self.0.checkpoints.put(group, LogIndex(FIRST_INDEX), &bytes)?;
        let state = GroupState::after(own.replica.0, FIRST_INDEX, FIRST_TERM);
        GroupLog::create(&*self.log()?, group, &state)?;
        self.start(group, Some(first), machine, false)
    }

    /// Creates an empty replica on this node, which the leader fills after `add_learner`. Blocks on disk I/O.
    pub fn join_group(
        &self,
        group: GroupId,
        replica: ReplicaId,
        machine: Box<dyn StateMachine>,
    ) -> Result<()> {
        self.refuse_stored(group, Some(replica))?;
        self.0.checkpoints.purge_before(group, LogIndex(u64::MAX))?;
        let state = GroupState { replica: replica.0, ..GroupState::default() };
        GroupLog::create(&*self.log()?, group, &state)?;
        self.start(group, None, machine, false)
    }

    fn refuse_stored(&self, group: GroupId, joining: Option<ReplicaId>) -> Result<()> {
        if self.log()?.has_group(group) {
            return Err(Error::new(
                SqlState::DUPLICATE_OBJECT,
                format!("node {} already has a replica of group {group}", self.node()),
            ));
        }
        // A crash in `create_group` leaves the initial checkpoint behind. A crash in `destroy_group` leaves the checkpoint of a
        // removed replica, whose id is lower than a new replica's. Any other checkpoint means that the log has been lost.
        let is_new =
            |found: &Checkpoint| joining.is_some_and(|replica| replica.0 > found.peers.highest_replica);
        match checkpoint::latest(self.0.checkpoints.as_ref(), group)? {
            Some(found) if found.index > FIRST_INDEX && !is_new(&found) => Err(Error::corrupt(format!(
                "the log of node {} has no data for group {group}, but there is a checkpoint at {}",
                self.node(),
                found.index
            ))),
            _ => Ok(()),
        }
    }

    /// Opens a stored group. The newest checkpoint is restored into the state machine, and the Raft thread then applies the
    /// committed entries after it. Blocks on disk I/O.
    pub fn open_group(&self, group: GroupId, mut machine: Box<dyn StateMachine>) -> Result<()> {
        let checkpoint = checkpoint::latest(self.0.checkpoints.as_ref(), group)?;
        if let Some(checkpoint) = &checkpoint {
            machine
                .restore(&checkpoint.state)
                .map_err(|e| e.context(format!("group {group}: checkpoint at {}", checkpoint.index)))?;
        }
        self.start(group, checkpoint, machine, true)
    }

    fn start(
        &self,
        group: GroupId,
        checkpoint: Option<Checkpoint>,
        machine: Box<dyn StateMachine>,
        is_known: bool,
    ) -> Result<()> {
        let inner = &self.0;
        let mut log = GroupLog::open(self.log()?, group, inner.config.cache_bytes)?
            .ok_or_else(|| inner.shared.no_group(group))?;
        log.meet(checkpoint.as_ref())?;
        let config = inner.config.clone();
        let group = Group::new(group, log, checkpoint.as_ref(), machine, config, is_known, &inner.logger)?;
        let (done, answer) = bounded(1);
        self.command(Command::Add(Box::new(group), done))?;
        inner.driver.attend();
        answer.recv().unwrap_or_else(|_| Err(inner.shared.failure()))
    }

    /// Lets a replica whose disk may be an older copy vote safely. `floor` is the `LogEnd::join` of the log ends of all other
    /// voters, collected while none of them was the group's leader. Call it before the node sends or receives any frame. Blocks
    /// until the Raft thread has set the floor.
    pub fn set_floor(&self, group: GroupId, floor: LogEnd) -> Result<()> {
        let (done, answer) = bounded(1);
        self.command(Command::Floor(group, floor, done))?;
        self.0.driver.attend();
        answer.recv().unwrap_or_else(|_| Err(self.0.shared.failure()))
    }

    fn log(&self) -> Result<Arc<SharedLog>> {
        self.0.log.lock().clone().ok_or_else(|| self.0.shared.failure())
    }

    fn command(&self, command: Command) -> Result<()> {
        self.0.commands.send(command).map_err(|_| self.0.shared.failure())
    }

    /// Sends a command and waits for its answer.
    async fn ask<T>(&self, command: impl FnOnce(Answer<T>) -> Command) -> Result<T> {
        let _place = self.place(&self.0.control_places, "requests").await?;
        let (done, answer) = oneshot::channel();
        self.command(command(done))?;
        answer.await.unwrap_or_else(|_| Err(self.0.shared.failure()))
    }

    /// Acquires a permit from `places`, or fails with 53400 after the timeout. Waiting requires a tokio runtime with timers.
    async fn place(&self, places: &Arc<Semaphore>, what: &str) -> Result<OwnedSemaphorePermit> {
        let places = places.clone();
        if let Ok(place) = places.clone().try_acquire_owned() {
            return Ok(place);
        }
        match tokio::time::timeout(self.0.config.enqueue_timeout, places.acquire_owned()).await {
            Ok(Ok(place)) => Ok(place),
            Ok(Err(_closed)) => Err(self.0.shared.failure()),
            Err(_elapsed) => Err(Error::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                format!("too many {what} are waiting on node {}", self.node()),
            )
            .with_hint("The disk or the other replicas cannot keep up; try again later.")),
        }
    }

    /// Appends an entry to the group's log and waits until it is committed and applied on this node.
    ///
    /// Errors: 57P03, this node is not the leader (the entry is never forwarded and certainly not applied); 40001, leadership
    /// was lost and the entry is certainly not applied; 08007, the entry may or may not be applied; 53400, the queue stayed
    /// full; 54000, the entry is too large. Dropping the future withdraws the entry only while it is still queued.
    pub async fn propose(&self, group: GroupId, data: Bytes) -> Result<Applied> {
        let applied = self.propose_with(group, move |_| Some(data)).await?;
        applied.ok_or_else(|| Error::internal("a proposal was cancelled"))
    }

    /// Like `propose`, but a closure builds the entry right before it is appended, in log order, so timestamps that the closure
    /// assigns increase along the log. If the closure returns `None`, the proposal is cancelled and the result is `None`.
    pub async fn propose_with(
        &self,
        group: GroupId,
        build: impl FnOnce(Slot) -> Option<Bytes> + Send + 'static,
    ) -> Result<Option<Applied>> {
        let place = self.place(&self.0.places, "writes").await?;
        let (done, answer) = oneshot::channel();
        let proposal = Proposal { build: Box::new(build), done, place };
        if let Some(proposal) = self.0.driver.try_commit_inline(group, proposal) {
            self.command(Command::Propose(group, proposal))?;
        }
        answer.await.unwrap_or_else(|_| Err(self.0.shared.failure()))
    }

    /// Keeps this node from applying entries past a limit for as long as it is the leader in the limit's term.
    pub fn limit_apply(&self, group: GroupId, limit: ApplyLimit) -> Result<()> {
        self.command(Command::LimitApply(group, limit))
    }

    /// Accepts a frame that another node's `Wire` sent. Never blocks; the frame is dropped if the inbox is full.
    pub fn receive(&self, frame: Bytes) {
        let inner = &self.0;
        let len = frame.len();
        let waiting = inner.shared.inbox_bytes.fetch_add(len, Ordering::Relaxed);
        // A frame that is larger than the whole inbox, such as a snapshot, is still accepted when the inbox is empty.
        let fits = waiting == 0 || waiting + len <= inner.config.inbox_bytes;
        if !fits || inner.inbox.try_send(frame).is_err() {
            inner.shared.inbox_bytes.fetch_sub(len, Ordering::Relaxed);
            tracing::debug!(node = %self.node(), "inbox full or closed, dropped a frame");
        }
    }

    /// Confirms with a quorum that this node is still the group's leader. Returns an applied index that covers everything
    /// acknowledged before the call; the state machine may then be read.
    pub async fn read_index(&self, group: GroupId) -> Result<LogIndex> {
        self.ask(|done| Command::ReadIndex(group, done)).await
    }

    /// Whether no other node can be the group's leader at this moment, so that everything acknowledged before the call can be
    /// read here. A successful `read_index` starts the lease, and it is renewed for as long as this method keeps being called.
    pub fn holds_lease(&self, group: GroupId) -> bool {
        let statuses = self.0.shared.statuses.read();
        statuses.get(&group).is_some_and(|status| status.lease.holds(self.0.config.clock.now()))
    }

    /// Stores a checkpoint of the group's current or a later state, and truncates the log before it. Fails with 55000 if the
    /// replica is waiting for its first snapshot, and with 58030 if a checkpoint exceeds [`RaftConfig::checkpoint_timeout`].
    pub async fn checkpoint(&self, group: GroupId) -> Result<LogIndex> {
        self.ask(|done| Command::Checkpoint(group, done)).await
    }

    /// Makes this node's replica of the group start an election.
    pub async fn campaign(&self, group: GroupId) -> Result<()> {
        self.ask(|done| Command::Campaign(group, done)).await
    }

    /// Starts taking over the leadership, by a transfer from the current leader or by an election if there is none. The group's
    /// status shows whether that succeeds.
    pub async fn claim_leadership(&self, group: GroupId) -> Result<()> {
        self.ask(|done| Command::ClaimLeadership(group, done)).await
    }

    /// Starts a leadership transfer. Proposals wait during the transfer, which is abandoned after an election timeout.
    pub async fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> Result<()> {
        self.ask(|done| Command::Transfer(group, to.0, done)).await
    }

    /// Adds a learner. Its id must be greater than every id that the group has ever used.
    pub async fn add_learner(&self, group: GroupId, peer: Peer) -> Result<()> {
        self.change(group, Membership::AddLearner { replica: peer.replica, node: peer.node }).await
    }

    /// Promotes a learner to a voter. Fails with 55000 if the learner has not caught up.
    pub async fn promote(&self, group: GroupId, replica: ReplicaId) -> Result<()> {
        self.change(group, Membership::Promote { replica }).await
    }

    /// Removes a replica permanently. Its node may be switched off once this returns.
    pub async fn remove(&self, group: GroupId, replica: ReplicaId) -> Result<()> {
        self.change(group, Membership::Remove { replica }).await
    }

    async fn change(&self, group: GroupId, change: Membership) -> Result<()> {
        self.ask(|done| Command::Membership(group, MembershipRequest { change, done })).await
    }

    /// Deletes this node's replica with its log and checkpoints. Call it only after `remove` on the leader.
    pub async fn destroy_group(&self, group: GroupId) -> Result<()> {
        self.ask(|done| Command::Remove(group, done)).await
    }

    /// The group's status as this node sees it.
    pub fn status(&self, group: GroupId) -> Option<Status> {
        let last_fsync_micros = self.log().map_or(0, |log| log.last_sync_micros());
        let statuses = self.0.shared.statuses.read();
        statuses.get(&group).map(|status| status.read(last_fsync_micros))
    }

    /// A channel that signals each change of the term, the leader, the voters or the learners in the group's status.
    pub fn watch_roles(&self, group: GroupId) -> Option<watch::Receiver<()>> {
        self.0.shared.statuses.read().get(&group).map(|status| status.roles.subscribe())
    }

    /// The statuses of all open groups.
    pub fn statuses(&self) -> Vec<Status> {
        let last_fsync_micros = self.log().map_or(0, |log| log.last_sync_micros());
        let statuses = self.0.shared.statuses.read();
        statuses.values().map(|status| status.read(last_fsync_micros)).collect()
    }

    /// Whether this node is the group's leader and accepts proposals.
    pub fn is_leader(&self, group: GroupId) -> bool {
        self.leader_term(group).is_some()
    }

    /// The current term, if this node is the group's leader and accepts proposals.
    pub fn leader_term(&self, group: GroupId) -> Option<Term> {
        self.0.shared.statuses.read().get(&group)?.leads_in()
    }

    /// The index of the last entry applied to the group's state machine.
    pub fn applied_index(&self, group: GroupId) -> Option<LogIndex> {
        Some(self.0.shared.statuses.read().get(&group)?.applied())
    }

    /// The number of fsyncs of the log since startup.
    pub fn log_syncs(&self) -> u64 {
        self.log().map_or(0, |log| log.syncs())
    }

    /// The total size in bytes of the log files, which all groups share.
    pub fn log_disk_bytes(&self) -> u64 {
        self.log().map_or(0, |log| log.disk_bytes())
    }

    /// Why Raft stopped on this node, if it did.
    pub fn failure(&self) -> Option<Error> {
        self.0.shared.failure.lock().clone()
    }

    /// Stops the Raft thread, waits for it and closes the directory. Pending proposals fail. Dropping the last handle has the
    /// same effect.
    pub fn stop(&self) {
        self.0.stop();
    }
}

impl Inner {
    fn stop(&self) {
        let _stopped = self.commands.send(Command::Stop);
        self.driver.join();
        *self.log.lock() = None;
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}
