//! The replicated state of a data group: its shards, the staged and prepared transactions, and the outcomes of recent requests.
//! Applying an entry touches only memory and cannot fail, because the leader has made all checks beforehand. An entry that this
//! version cannot read stops the group with an error that names the entry.

use crate::changes::Changes;
use crate::command::{Command, Kind};
use crate::leases::Leases;
use crate::oracle::Oracle;
use crate::requests::{Outcome, Outcomes, Requests};
use crate::running::TransactionIds;
use crate::successors::Successors;
use crate::undecided::UndecidedPublishes;
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::{Mutex, RwLock};
use quiver_base::{Error, GroupId, LogIndex, Result, ShardId, Term, Timestamp, TxnId};
use quiver_raft::{DecodedState, Entry, Leadership, SnapshotDecoder, SnapshotEncoder, StateMachine};
use quiver_storage::{CloneSource, LoggedWrite, ObjectRef, Publish, PublishOutcome, Shard, StorageEnv};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tokio::sync::{Notify, watch};

/// The shards of temporary tables have the ids from this one on, so that no later leader gives a permanent table one of them.
pub(crate) const FIRST_TEMPORARY_SHARD: u64 = 1 << 62;

pub(crate) fn is_temporary(shard: ShardId) -> bool {
    shard.0 >= FIRST_TEMPORARY_SHARD
}

/// The state of a data group that the rest of the process sees. The Raft thread updates it.
#[derive(Debug)]
pub(crate) struct DataGroup {
    pub(crate) id: GroupId,
    pub(crate) env: Arc<StorageEnv>,
    pub(crate) oracle: Arc<Oracle>,
    shards: RwLock<HashMap<ShardId, Arc<Shard>>>,
    /// The shards of this node's temporary tables. They are not part of the replicated state, and background maintenance never
    /// sees them.
    pub(crate) temporary_shards: RwLock<HashMap<ShardId, Arc<Shard>>>,
    /// The bytes of their rows that are in memory.
    pub(crate) temporary_bytes: AtomicUsize,
    /// The recent commits of serializable transactions, on the leader.
    pub(crate) serial_history: tokio::sync::Mutex<crate::serializable::History>,
    /// The row versions that recent commits have replaced, on the leader.
    pub(crate) successors: Successors,
    /// The ids of running and recent transactions, on the leader.
    pub(crate) transaction_ids: Mutex<TransactionIds>,
    last_commit: AtomicU64,
    /// Notified whenever `last_commit` changes.
    pub(crate) applied: Notify,
    /// Shards whose rows or manifests have changed, or whose jobs have ended.
    pub(crate) changes: Changes,
    /// The dropped shards. A reader that began before a drop must not take the shard for an empty one. `installs` similarly
    /// protects readers against a replacement of the whole state.
    gone: Mutex<GoneShards>,
    installs: AtomicU64,
    /// The transactions that have uncommitted rows in this group, with the shards that hold those rows.
    unresolved: Mutex<BTreeMap<TxnId, Unresolved>>,
    /// The term in which this replica is the leader, or 0 if it is not the leader.
    pub(crate) term: watch::Sender<Term>,
    pub(crate) undecided_publishes: UndecidedPublishes,
    /// Notified whenever a prepared transaction ends. Waiters resume in the order of their arrival.
    resolved: Notify,
    pub(crate) outcomes: Arc<Outcomes>,
    pub(crate) leases: Arc<Leases>,
    /// Whether this node is the group's only voter.
    pub(crate) is_sole_voter: AtomicBool,
    /// The dropped shards whose objects a follower still has to delete. The leader deletes its objects without this list.
    dropped: Mutex<Vec<Arc<Shard>>>,
    failure: Mutex<Option<Error>>,
}

/// A transaction that has rows in the group and is not committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unresolved {
    pub(crate) shards: BTreeSet<ShardId>,
    /// Whether the transaction is waiting for the meta group's decision.
    pub(crate) prepared: bool,
    /// The last term in which it wrote.
    pub(crate) term: Term,
}

impl DataGroup {
    pub(crate) fn new(id: GroupId, env: Arc<StorageEnv>, oracle: Arc<Oracle>) -> Arc<DataGroup> {
        Arc::new(DataGroup {
            id,
            env,
            oracle,
            shards: RwLock::default(),
            temporary_shards: RwLock::default(),
            temporary_bytes: AtomicUsize::new(0),
            serial_history: Default::default(),
            successors: Successors::default(),
            transaction_ids: Mutex::default(),
            last_commit: AtomicU64::new(0),
            applied: Notify::new(),
            changes: Changes::default(),
            gone: Mutex::default(),
            installs: AtomicU64::new(0),
            unresolved: Mutex::default(),
            term: watch::Sender::new(Term(0)),
            undecided_publishes: UndecidedPublishes::default(),
            resolved: Notify::new(),
            outcomes: Arc::default(),
            leases: Arc::default(),
            is_sole_voter: AtomicBool::new(false),
            dropped: Mutex::default(),
            failure: Mutex::default(),
        })
    }

    /// The timestamp of the last applied commit. All earlier commits are applied too, so a snapshot may read at it.
    pub(crate) fn last_commit(&self) -> Timestamp {
        Timestamp(self.last_commit.load(Ordering::Acquire))
    }

    /// Forgets the successors of the row versions that no snapshot shows any more.
    pub(crate) fn trim_successors(&self) {
        self.successors.trim(self.leases.oldest(|| self.last_commit()));
    }

    /// Fails with XX001 if the log could not be applied. The group may then no longer be read or written.
    pub(crate) fn check(&self) -> Result<()> {
        self.failure.lock().clone().map_or(Ok(()), Err)
    }

    /// The term in which to check a transaction. Fails with 57P03 if this node is not the leader.
    pub(crate) fn leader_term(&self) -> Result<Term> {
        self.check()?;
        match *self.term.borrow() {
            Term(0) => Err(Error::new(
                quiver_base::SqlState::CANNOT_CONNECT_NOW,
                format!("this node is not the leader of group {}", self.id),
            )),
            term => Ok(term),
        }
    }

    pub(crate) fn shard(&self, id: ShardId) -> Option<Arc<Shard>> {
        let shards = if is_temporary(id) { &self.temporary_shards } else { &self.shards };
        shards.read().get(&id).cloned()
    }

    /// Whether a shard has been dropped.
    pub(crate) fn has_dropped(&self, id: ShardId) -> bool {
        self.gone.lock().0.contains(&id)
    }

    /// How often a Raft snapshot has replaced the whole state of this replica.
    pub(crate) fn installs(&self) -> u64 {
        self.installs.load(Ordering::Acquire)
    }

    pub(crate) fn shards(&self) -> Vec<Arc<Shard>> {
        self.shards.read().values().cloned().collect()
    }

    /// Marks all shards as changed, so that background maintenance examines them and their objects again.
    pub(crate) fn note_changed(&self) {
        self.changes.note_all();
        self.shards.read().keys().for_each(|shard| self.env.note_changed(*shard));
    }

    /// Shards that were dropped since the last call.
    pub(crate) fn take_dropped(&self) -> Vec<Arc<Shard>> {
        std::mem::take(&mut *self.dropped.lock())
    }

    pub(crate) fn unresolved(&self) -> BTreeMap<TxnId, Unresolved> {
        self.unresolved.lock().clone()
    }

    /// Whether the transaction waits for a decision.
    pub(crate) fn is_prepared(&self, txn: TxnId) -> bool {
        self.unresolved.lock().get(&txn).is_some_and(|unresolved| unresolved.prepared)
    }

    /// Waits until a prepared transaction has ended.
    pub(crate) async fn wait_resolved(&self, txn: TxnId) {
        loop {
            let resolved = self.resolved.notified();
            if !self.is_prepared(txn) {
                return;
            }
            resolved.await;
        }
    }
}

/// The most recently dropped shards. Shard ids are never reused.
#[derive(Debug, Default)]
struct GoneShards(BTreeSet<ShardId>);

/// The number of dropped shards that are remembered. It must cover all drops between a statement's look at the catalog and its
/// access to the tables.
const GONE_MAX: usize = 65_536;

impl GoneShards {
    fn add(&mut self, ids: impl Iterator<Item = ShardId>) {
        self.0.extend(ids);
        while self.0.len() > GONE_MAX {
            self.0.pop_first();
        }
    }
}

/// The part of the group's state that is not stored in its shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Small {
    last_commit: Timestamp,
    requests: Requests,
    unresolved: BTreeMap<TxnId, Unresolved>,
}

/// The state machine on the Raft thread.
#[derive(Debug)]
pub(crate) struct DataMachine {
    group: Arc<DataGroup>,
    shards: BTreeMap<ShardId, Arc<Shard>>,
    small: Small,
}

impl DataMachine {
    pub(crate) fn new(group: Arc<DataGroup>) -> Box<DataMachine> {
        Box::new(DataMachine { group, shards: BTreeMap::new(), small: Small::default() })
    }

    /// Returns a shard, and creates it when a transaction first writes to it.
    fn shard(&mut self, id: ShardId) -> &Arc<Shard> {
        self.shards.entry(id).or_insert_with(|| {
            let shard = Shard::new(id, self.group.env.clone());
            self.group.shards.write().insert(id, shard.clone());
            shard
        })
    }

    fn execute(&mut self, term: Term, command: &Command) -> Result<Outcome> {
        if let Some(outcome) = self.small.requests.known(command.request) {
            return Ok(outcome);
        }
        if command.term != term {
            return Ok(Outcome::Refused);
        }
        let outcome = match command.kind {
            Kind::Commit => self.commit(command)?,
            Kind::Stage => self.stage(command, false)?,
            Kind::Prepare => self.stage(command, true)?,
            Kind::Abort => self.abort(command.txn),
            Kind::Publish => self.publish(command)?,
            Kind::DropShards => self.drop_shards(command),
            Kind::Clone => self.clone_shards(command)?,
            Kind::AmendClone => self.amend_clones(command)?,
            Kind::Edit
            | Kind::TrimPast
            | Kind::Change
            | Kind::Bound
            | Kind::MoveSequence
            | Kind::ForgetDecision
            | Kind::RefuseDecision
            | Kind::PutMember
            | Kind::RemoveMember
            | Kind::NoteBackupPlace => {
                return Err(Error::corrupt("a command of the meta group in the log of a data group"));
            }
        };
        self.small.requests.remember(command.request, outcome);
        Ok(outcome)
    }

    fn commit(&mut self, command: &Command) -> Result<Outcome> {
        let mut writes = decode_writes(command)?;
        let staged = self.small.unresolved.get(&command.txn).cloned();
        // A commit must not be partly applied, so it is refused if its staged rows were aborted or its timestamp is not above the
        // last commit's.
        if command.commit_ts <= self.small.last_commit || command.staged && staged.is_none() {
            return Ok(Outcome::Refused);
        }
        let staged_shards = staged.filter(|_| command.staged).map(|staged| staged.shards).unwrap_or_default();
        for id in writes.keys().copied().chain(staged_shards.iter().copied()).collect::<BTreeSet<_>>() {
            let write = writes.remove(&id).unwrap_or_default();
            let txn = staged_shards.contains(&id).then_some(command.txn);
            self.shard(id).commit(command.commit_ts, write, txn);
            self.group.changes.note(id);
        }
        self.small.last_commit = command.commit_ts;
        // All shards have the commit now, so snapshots may read at its timestamp.
        self.group.last_commit.store(command.commit_ts.0, Ordering::Release);
        self.group.applied.notify_waiters();
        if command.staged {
            self.forget(command.txn);
        }
        Ok(Outcome::Done)
    }

    fn stage(&mut self, command: &Command, prepare: bool) -> Result<Outcome> {
        let writes = decode_writes(command)?;
        let mut unresolved = self.small.unresolved.remove(&command.txn).unwrap_or_default();
        unresolved.term = command.term;
        unresolved.prepared |= prepare;
        for (id, write) in writes {
            unresolved.shards.insert(id);
            self.shard(id).stage(command.txn, write);
            self.group.changes.note(id);
        }
        self.small.unresolved.insert(command.txn, unresolved.clone());
        self.group.unresolved.lock().insert(command.txn, unresolved);
        Ok(Outcome::Done)
    }

    fn clone_shards(&mut self, command: &Command) -> Result<Outcome> {
        // The transaction claims the shards before they appear, so that they are never taken for orphans.
        let unresolved = self.small.unresolved.entry(command.txn).or_default();
        unresolved.term = command.term;
        unresolved.shards.extend(command.blobs.iter().map(|(id, _)| ShardId(*id)));
        self.group.unresolved.lock().insert(command.txn, unresolved.clone());
        for (id, bytes) in &command.blobs {
            let (id, source) = (ShardId(*id), CloneSource::decode(bytes)?);
            let Some(clone) = self.shards.get(&source.shard).map(|it| it.clone_as(id, &source)) else {
                continue;
            };
            self.shards.insert(id, clone.clone());
            self.group.shards.write().insert(id, clone);
            self.group.env.note_changed(id);
            self.group.changes.note(id);
        }
        Ok(Outcome::Done)
    }

    fn amend_clones(&mut self, command: &Command) -> Result<Outcome> {
        if !self.small.unresolved.contains_key(&command.txn) {
            return Ok(Outcome::Refused);
        }
        for (id, write) in decode_writes(command)? {
            self.shard(id).commit(command.commit_ts, write, None);
            self.group.changes.note(id);
        }
        Ok(Outcome::Done)
    }

    fn abort(&mut self, txn: TxnId) -> Outcome {
        let shards = self.small.unresolved.get(&txn).map(|unresolved| unresolved.shards.clone());
        for id in shards.unwrap_or_default() {
            if let Some(shard) = self.shards.get(&id) {
                shard.abort(txn);
                self.group.changes.note(id);
            }
        }
        self.forget(txn);
        Outcome::Done
    }

    fn forget(&mut self, txn: TxnId) {
        self.small.unresolved.remove(&txn);
        self.group.unresolved.lock().remove(&txn);
        self.group.resolved.notify_waiters();
    }

    fn publish(&mut self, command: &Command) -> Result<Outcome> {
        let (id, bytes) = command.blobs.first().ok_or_else(|| Error::corrupt("a publish without content"))?;
        let publish = Publish::decode(bytes)?;
        let outcome = self.shards.get(&ShardId(*id)).map(|shard| shard.publish(&publish));
        self.group.changes.note(ShardId(*id));
        Ok(match outcome {
            Some(PublishOutcome::Done) => Outcome::Done,
            Some(PublishOutcome::Stale) | None => Outcome::Stale,
        })
    }

    fn drop_shards(&mut self, command: &Command) -> Outcome {
        self.group.gone.lock().add(command.blobs.iter().map(|(id, _)| ShardId(*id)));
        for (id, _) in &command.blobs {
            self.group.dropped.lock().extend(self.shards.remove(&ShardId(*id)));
            self.group.shards.write().remove(&ShardId(*id));
            self.group.changes.note(ShardId(*id));
        }
        Outcome::Done
    }

    fn fail(&self, index: LogIndex, cause: Error) {
        let failure = cause.context(format!("group {}, log entry {index}", self.group.id));
        tracing::error!(
            error = %failure,
            "Raft: a data group stopped because it could not apply a log entry; restart the node, and \
             replace it if the error recurs"
        );
        self.group.failure.lock().get_or_insert(failure);
    }
}

/// The contents of a Raft snapshot.
type State = (Small, BTreeMap<ShardId, Arc<Shard>>);

fn decode_state(env: &Arc<StorageEnv>, snapshot: &[u8]) -> Result<State> {
    let parts = crate::state_bytes::decode(STATE_MAGIC, snapshot)?;
    let (small, shards) = parts.split_first().ok_or_else(|| Error::corrupt("a data group's state"))?;
    let small = rmp_serde::from_slice(small)
        .map_err(|cause| Error::corrupt("a data group's state").with_source(cause))?;
    let shards = shards.iter().map(|bytes| Shard::restore(env.clone(), bytes));
    let shards = shards.map(|shard| shard.map(|shard| (shard.id(), shard))).collect::<Result<_>>()?;
    Ok((small, shards))
}

/// The objects to which a group's encoded state refers.
pub(crate) fn objects_of_state(state: &[u8]) -> Result<Vec<ObjectRef>> {
    let parts = crate::state_bytes::decode(STATE_MAGIC, state)?;
    let objects =
        parts.into_iter().skip(1).map(quiver_storage::objects_of_state).collect::<Result<Vec<_>>>()?;
    Ok(distinct(objects.into_iter().flatten()))
}

/// Lists each object once, although several shards may name it.
pub(crate) fn distinct(objects: impl Iterator<Item = ObjectRef>) -> Vec<ObjectRef> {
    let mut seen = hashbrown::HashSet::new();
    objects.filter(|object| seen.insert(object.path.clone())).collect()
}

fn decode_writes(command: &Command) -> Result<BTreeMap<ShardId, LoggedWrite>> {
    let decode = |(id, bytes): &(u64, Bytes)| Ok((ShardId(*id), LoggedWrite::decode(bytes)?));
    command.blobs.iter().map(decode).collect()
}

impl StateMachine for DataMachine {
    fn apply(&mut self, entry: Entry<'_>) {
        if self.group.failure.lock().is_some() {
            return;
        }
        match Command::decode(entry.data).and_then(|command| self.execute(entry.term, &command)) {
            Ok(outcome) => {
                self.group.undecided_publishes.note_applied(entry.term);
                self.group.outcomes.set(entry.slot(), outcome);
            }
            Err(cause) => self.fail(entry.index, cause),
        }
    }

    fn is_intact(&self) -> bool {
        self.group.check().is_ok()
    }

    fn snapshot(&mut self) -> SnapshotEncoder {
        let small = self.small.clone();
        let shards: Vec<_> = self.shards.values().map(|shard| shard.encode_state()).collect();
        Box::new(move || {
            let small = rmp_serde::to_vec_named(&small).expect("maps and numbers always encode");
            crate::state_bytes::encode(
                STATE_MAGIC,
                std::iter::once(small).chain(shards.into_iter().map(|encode| encode())),
            )
        })
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<()> {
        let state = decode_state(&self.group.env, snapshot)?;
        self.install(Box::new(state))
    }

    fn decoder(&mut self) -> SnapshotDecoder {
        let env = self.group.env.clone();
        Box::new(move |snapshot| Ok(Box::new(decode_state(&env, snapshot)?)))
    }

    fn install(&mut self, state: DecodedState) -> Result<()> {
        let state =
            state.downcast::<State>().map_err(|_| Error::internal("invalid state of a data group"))?;
        self.group.installs.fetch_add(1, Ordering::AcqRel);
        (self.small, self.shards) = *state;
        *self.group.shards.write() = self.shards.iter().map(|(id, shard)| (*id, shard.clone())).collect();
        self.group.note_changed();
        *self.group.unresolved.lock() = self.small.unresolved.clone();
        self.group.last_commit.store(self.small.last_commit.0, Ordering::Release);
        self.group.applied.notify_waiters();
        self.group.resolved.notify_waiters();
        Ok(())
    }

    fn leadership(&mut self, event: Leadership) {
        let term = match event {
            Leadership::BecameLeader { term } => {
                // An earlier leader may have used commit timestamps above the bound that this node knows.
                self.group.oracle.raise_commits(self.small.last_commit);
                self.group.undecided_publishes.note_applied(term);
                term
            }
            Leadership::LostLeader => Term(0),
        };
        self.group.term.send_replace(term);
    }

    fn sole_voter(&mut self, is_sole: bool) {
        self.group.is_sole_voter.store(is_sole, Ordering::Release);
    }
}

const STATE_MAGIC: &[u8; 4] = b"QVD1";
