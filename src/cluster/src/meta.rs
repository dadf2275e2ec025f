//! The replicated state of the meta group: the catalog, the timestamp bound, the commit decisions of transactions that changed
//! both the catalog and rows, the positions of sequences, and the member list. Applying an entry touches only memory and cannot
//! fail.

mod format;
mod members;

use crate::changes::Changes;
use crate::command::{Command, Kind};
use crate::requests::{Outcome, Outcomes, Requests};
pub(crate) use format::{Stored, Version};
pub(crate) use members::{Member, Members};
use parking_lot::{Mutex, RwLock};
use quiver_base::{
    DatabaseId, Error, GroupId, NodeId, Result, ShardId, SqlState, TableId, Term, Timestamp, TxnId,
};
use quiver_catalog::Basis;
use quiver_catalog::{Catalog, CatalogEdit};
use quiver_raft::{DecodedState, Entry, Leadership, SnapshotDecoder, SnapshotEncoder, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Notify, watch};

use crate::oracle::Oracle;

/// A consistent view of the meta group: a catalog, and the committed transactions whose rows may not be visible yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct MetaView {
    pub(crate) catalog: Arc<Catalog>,
    /// The transactions that are decided to commit, each with the data group that has not yet acknowledged the decision.
    pub(crate) decisions: Arc<BTreeMap<TxnId, GroupId>>,
    pub(crate) members: Arc<Members>,
    /// The most recent backup destinations.
    pub(crate) backup_places: Arc<Vec<String>>,
}

/// The state of the meta group that the rest of the process sees. The Raft thread updates it.
#[derive(Debug)]
pub(crate) struct MetaGroup {
    view: RwLock<MetaView>,
    /// The version of the view's catalog, which every statement can read without a lock.
    pub(crate) catalog_version: AtomicU64,
    /// The most recent catalogs, oldest first. A statement on a follower may read an older one.
    recent: Mutex<VecDeque<Arc<Catalog>>>,
    /// Notified whenever an entry has been applied.
    pub(crate) applied: Notify,
    /// The shards whose tables were created, changed or dropped.
    pub(crate) changes: Changes,
    pub(crate) oracle: Arc<Oracle>,
    pub(crate) term: watch::Sender<Term>,
    pub(crate) outcomes: Arc<Outcomes>,
    /// Whether this node is the meta group's only voter.
    pub(crate) is_sole_voter: AtomicBool,
    failure: Mutex<Option<Error>>,
}

/// A change of the catalog, and the object versions on which it is based.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CatalogChange {
    pub(crate) edits: Vec<CatalogEdit>,
    /// One entry for each object that an edit puts or drops.
    pub(crate) made_from: Vec<Basis>,
}

/// A sequence's new durable position.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SequenceMove {
    pub(crate) database: DatabaseId,
    pub(crate) sequence: TableId,
    pub(crate) next: i64,
    pub(crate) exhausted: bool,
}

impl MetaGroup {
    pub(crate) fn new(oracle: Arc<Oracle>) -> Arc<MetaGroup> {
        Arc::new(MetaGroup {
            view: RwLock::default(),
            catalog_version: AtomicU64::new(0),
            recent: Mutex::default(),
            applied: Notify::new(),
            changes: Changes::default(),
            oracle,
            term: watch::Sender::new(Term(0)),
            outcomes: Arc::default(),
            is_sole_voter: AtomicBool::new(false),
            failure: Mutex::default(),
        })
    }

    pub(crate) fn view(&self) -> MetaView {
        self.view.read().clone()
    }

    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.view.read().catalog.clone()
    }

    /// The catalog with this version, if it is among the recent ones.
    pub(crate) fn catalog_at(&self, version: u64) -> Option<Arc<Catalog>> {
        self.recent.lock().iter().rev().find(|catalog| catalog.version == version).cloned()
    }

    /// Fails with XX001 if the log could not be applied.
    pub(crate) fn check(&self) -> Result<()> {
        self.failure.lock().clone().map_or(Ok(()), Err)
    }

    /// The term in which to check a change. Fails with 57P03 if this node is not the leader.
    pub(crate) fn leader_term(&self) -> Result<Term> {
        self.check()?;
        match *self.term.borrow() {
            Term(0) => {
                Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "this node is not the leader of the meta group"))
            }
            term => Ok(term),
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct State {
    catalog: Arc<Catalog>,
    bound: Timestamp,
    decisions: Arc<BTreeMap<TxnId, GroupId>>,
    requests: Requests,
    /// Absent as long as a server is alone, as in the first release.
    #[serde(default, skip_serializing_if = "no_members")]
    members: Arc<Members>,
    /// Absent until the first backup.
    #[serde(default, skip_serializing_if = "no_places")]
    backup_places: Arc<Vec<String>>,
}

/// The number of recent catalogs that are kept. They share their unchanged parts. Busy sequences create a new catalog about
/// thirty times a second.
const RECENT_CATALOGS: usize = 256;

/// The most backup destinations that are remembered.
const BACKUP_PLACES_MAX: usize = 16;

fn no_places(places: &Arc<Vec<String>>) -> bool {
    places.is_empty()
}

fn no_members(members: &Arc<Members>) -> bool {
    members.is_empty()
}

/// The state machine on the Raft thread.
#[derive(Debug)]
pub(crate) struct MetaMachine {
    group: Arc<MetaGroup>,
    state: State,
    /// Whether this node is the leader, and so hands out timestamps.
    leads: bool,
}

impl MetaMachine {
    pub(crate) fn new(group: Arc<MetaGroup>) -> Box<MetaMachine> {
        Box::new(MetaMachine { group, state: State::default(), leads: false })
    }

    fn execute(&mut self, term: Term, command: &Command) -> Result<Outcome> {
        if let Some(outcome) = self.state.requests.known(command.request) {
            return Ok(outcome);
        }
        if command.term != term {
            return Ok(Outcome::Refused);
        }
        let (mut outcome, mut changed) = (Outcome::Done, Vec::new());
        match command.kind {
            Kind::Edit => {
                let (group, edits) = content(command)?;
                changed = self.edit(command, group, &with_positions(edits));
            }
            Kind::Change => {
                let (group, change): (_, CatalogChange) = content(command)?;
                match self.state.catalog.is_as_known(&change.made_from) {
                    true => changed = self.edit(command, group, &change.edits),
                    false => outcome = Outcome::Outdated,
                }
            }
            Kind::Bound => self.state.bound = self.state.bound.max(command.commit_ts),
            Kind::MoveSequence => self.move_sequences(command)?,
            Kind::ForgetDecision => {
                Arc::make_mut(&mut self.state.decisions).remove(&command.txn);
                if !self.state.catalog.pasts.is_empty() {
                    Arc::make_mut(&mut self.state.catalog).note_rows_visible(command.txn, command.commit_ts);
                }
            }
            Kind::TrimPast => changed = Arc::make_mut(&mut self.state.catalog).trim_pasts(command.commit_ts),
            // The change that would decide to commit has the same request id, so it will get this stored outcome.
            Kind::RefuseDecision => outcome = Outcome::Refused,
            Kind::PutMember => {
                let (node, member): (_, Member) = content(command)?;
                if !Arc::make_mut(&mut self.state.members).put(NodeId(node), member) {
                    outcome = Outcome::Outdated;
                }
            }
            Kind::RemoveMember => {
                let (node, _): (_, ()) = content(command)?;
                Arc::make_mut(&mut self.state.members).remove(NodeId(node));
            }
            Kind::NoteBackupPlace => {
                let (_, place): (_, String) = content(command)?;
                let places = Arc::make_mut(&mut self.state.backup_places);
                places.retain(|known| *known != place);
                places.push(place);
                let old = places.len().saturating_sub(BACKUP_PLACES_MAX);
                places.drain(..old);
            }
            _ => return Err(Error::corrupt("a command of a data group in the log of the meta group")),
        }
        self.state.requests.remember(command.request, outcome);
        self.publish();
        changed.into_iter().for_each(|shard| self.group.changes.note(shard));
        Ok(outcome)
    }

    /// Returns the shards that the changed tables had before or have afterwards, and those that are no longer retained.
    fn edit(&mut self, command: &Command, group: u64, edits: &[CatalogEdit]) -> Vec<ShardId> {
        let mut after = self.state.catalog.with_edits(edits);
        let with_rows = command.staged.then_some(command.txn);
        let released = after.record_change(&self.state.catalog, edits, command.commit_ts, with_rows);
        let after = Arc::new(after);
        let before = std::mem::replace(&mut self.state.catalog, after.clone());
        if command.staged {
            Arc::make_mut(&mut self.state.decisions).insert(command.txn, GroupId(group));
        }
        let changed = |edit| [before.shards_changed_by(edit), after.shards_changed_by(edit)];
        edits.iter().flat_map(changed).flatten().chain(released).collect()
    }

    fn move_sequences(&mut self, command: &Command) -> Result<()> {
        let (_, moves): (u64, Vec<SequenceMove>) = content(command)?;
        for SequenceMove { database, sequence, next, exhausted } in moves {
            let catalog = self.state.catalog.with_sequence_position(database, sequence, next, exhausted);
            self.state.catalog = Arc::new(catalog);
        }
        Ok(())
    }

    fn publish(&self) {
        // Only the leader that raised a bound may use the timestamps below it.
        if self.leads {
            self.group.oracle.raise_bound(self.state.bound);
        }
        let catalog = &self.state.catalog;
        let mut recent = self.group.recent.lock();
        if recent.back().is_none_or(|last| !Arc::ptr_eq(last, catalog)) {
            recent.push_back(catalog.clone());
            let old = recent.len().saturating_sub(RECENT_CATALOGS);
            recent.drain(..old);
        }
        drop(recent);
        *self.group.view.write() = MetaView {
            catalog: self.state.catalog.clone(),
            decisions: self.state.decisions.clone(),
            members: self.state.members.clone(),
            backup_places: self.state.backup_places.clone(),
        };
        self.group.catalog_version.store(catalog.version, Ordering::Release);
        self.group.applied.notify_waiters();
    }
}

fn decode_state(snapshot: &[u8]) -> Result<State> {
    let [part] = crate::state_bytes::decode_any(&STATE_MAGICS, snapshot)?[..] else {
        return Err(Error::corrupt("the meta group's state"));
    };
    let mut state: State = rmp_serde::from_slice(part)
        .map_err(|cause| Error::corrupt("the meta group's state").with_source(cause))?;
    Arc::make_mut(&mut state.catalog).build_indexes();
    Ok(state)
}

/// Converts edits of the first release, in which putting a sequence also set its position.
fn with_positions(edits: Vec<CatalogEdit>) -> Vec<CatalogEdit> {
    let moved = |edit: &CatalogEdit| match edit {
        CatalogEdit::PutSequence(database, sequence) => {
            Some(CatalogEdit::RestartSequence(*database, sequence.id, sequence.position()))
        }
        _ => None,
    };
    let with_position = |edit: CatalogEdit| {
        let moved = moved(&edit);
        std::iter::once(edit).chain(moved)
    };
    edits.into_iter().flat_map(with_position).collect()
}

fn content<T: DeserializeOwned>(command: &Command) -> Result<(u64, T)> {
    let (tag, bytes) =
        command.blobs.first().ok_or_else(|| Error::corrupt("a meta command without content"))?;
    let [part] = crate::state_bytes::decode_any(&CONTENT_MAGICS, bytes)?[..] else {
        return Err(Error::corrupt("a meta command's content"));
    };
    let decoded = rmp_serde::from_slice(part);
    Ok((*tag, decoded.map_err(|cause| Error::corrupt("a meta command's content").with_source(cause))?))
}

/// Encodes the blob of a meta command.
pub(crate) fn encode_content<T: Serialize>(content: &T, version: Version) -> Result<Vec<u8>> {
    let part = rmp_serde::to_vec_named(content)
        .map_err(|cause| Error::internal("cannot encode a catalog change").with_source(cause))?;
    Ok(crate::state_bytes::encode(CONTENT_MAGICS[version as usize], std::iter::once(part)))
}

impl StateMachine for MetaMachine {
    fn apply(&mut self, entry: Entry<'_>) {
        if self.group.failure.lock().is_some() {
            return;
        }
        match Command::decode(entry.data).and_then(|command| self.execute(entry.term, &command)) {
            Ok(outcome) => self.group.outcomes.set(entry.slot(), outcome),
            Err(cause) => {
                let failure = cause.context(format!("meta group, log entry {}", entry.index));
                tracing::error!(
                    error = %failure,
                    "Raft: the meta group stopped because it could not apply a log entry; restart the \
                     node, and replace it if the error recurs"
                );
                self.group.failure.lock().get_or_insert(failure);
            }
        }
    }

    fn is_intact(&self) -> bool {
        self.group.check().is_ok()
    }

    fn snapshot(&mut self) -> SnapshotEncoder {
        let state = self.state.clone();
        Box::new(move || {
            let part = rmp_serde::to_vec_named(&state).expect("a catalog always encodes");
            crate::state_bytes::encode(STATE_MAGICS[state.format() as usize], std::iter::once(part))
        })
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<()> {
        self.install(Box::new(decode_state(snapshot)?))
    }

    fn decoder(&mut self) -> SnapshotDecoder {
        Box::new(|snapshot| Ok(Box::new(decode_state(snapshot)?)))
    }

    fn install(&mut self, state: DecodedState) -> Result<()> {
        let state =
            state.downcast::<State>().map_err(|_| Error::internal("invalid state of the meta group"))?;
        self.state = *state;
        self.publish();
        self.group.changes.note_all();
        Ok(())
    }

    fn leadership(&mut self, event: Leadership) {
        let term = match event {
            Leadership::BecameLeader { term } => {
                self.leads = true;
                // Everything up to the bound may have been handed out by an earlier leader.
                self.group.oracle.raise(self.state.bound);
                self.group.oracle.raise_commits(self.state.catalog.last_recorded());
                term
            }
            Leadership::LostLeader => {
                self.leads = false;
                self.group.oracle.close();
                Term(0)
            }
        };
        self.group.term.send_replace(term);
    }

    fn sole_voter(&mut self, is_sole: bool) {
        self.group.is_sole_voter.store(is_sole, Ordering::Release);
    }
}

const STATE_MAGICS: [&[u8; 4]; 9] =
    [b"QVM1", b"QVM2", b"QVM3", b"QVM4", b"QVM5", b"QVM6", b"QVM7", b"QVM8", b"QVM9"];
const CONTENT_MAGICS: [&[u8; 4]; 9] =
    [b"QVE1", b"QVE2", b"QVE3", b"QVE4", b"QVE5", b"QVE6", b"QVE7", b"QVE8", b"QVE9"];
