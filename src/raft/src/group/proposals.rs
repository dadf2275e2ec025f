//! The proposals and read-index requests of one group: queues them, passes them to Raft and reports their outcomes.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use quiver_base::{Error, LogIndex, Result, SqlState, Term};
use raft::prelude::{Entry, Message, MessageType};
use raft::{ReadState, StateRole};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::{ByIndex, Group, displaced, unknown_outcome};
use crate::shared::{Applied, Slot};

/// The limit on the bytes appended in one turn, so that the fsync for the first proposals does not wait for gigabytes of others.
const APPEND_BYTES_MAX: usize = 64 << 20;

/// Builds the entry once its position in the log is known.
pub(crate) type Build = Box<dyn FnOnce(Slot) -> Option<Bytes> + Send>;

/// A request to append an entry.
pub(crate) struct Proposal {
    pub(crate) build: Build,
    pub(crate) done: oneshot::Sender<Result<Option<Applied>>>,
    /// The permit that counts this proposal against the node's limit. It is held until the outcome is known.
    pub(crate) place: OwnedSemaphorePermit,
}

/// An appended entry whose proposer waits.
struct Waiter {
    term: u64,
    bytes: usize,
    done: oneshot::Sender<Result<Option<Applied>>>,
    _place: OwnedSemaphorePermit,
}

type ReadWaiter = oneshot::Sender<Result<LogIndex>>;

#[derive(Default)]
pub(super) struct Proposals {
    queue: VecDeque<Proposal>,
    waiters: ByIndex<Waiter>,
    waiting_bytes: usize,
    /// The ticks for which waiters have remained since this replica lost the leadership.
    orphaned_ticks: usize,
    /// The term of the last applied entry. No waiter has a later one, because a leader accepts proposals only after it has
    /// applied an entry of its own term.
    applied_term: u64,
    /// The reads that arrived since the last turn. One read-index request serves all of them.
    pub(super) new_reads: Vec<ReadWaiter>,
    read_requests: Vec<ReadIndexRequest>,
    /// Reads whose index is known but not applied yet.
    reads_at: ByIndex<ReadWaiter>,
    last_read_request: u64,
}

/// A read-index request that is waiting for a quorum's responses.
struct ReadIndexRequest {
    number: u64,
    asked: Duration,
    waiting: Vec<ReadWaiter>,
}

impl Group {
    pub(crate) fn queue(&mut self, proposal: Proposal) {
        self.proposals.queue.push_back(proposal);
    }

    /// Whether the head of the queue can be dealt with now: appended, or refused.
    pub(super) fn can_append(&self) -> bool {
        !self.proposals.queue.is_empty()
            && (self.require_leader().is_err()
                || self.raw.raft.lead_transferee.is_none()
                    && self.proposals.waiting_bytes < self.config.max_uncommitted_bytes)
    }

    /// Appends the queued proposals in one Raft step. A replica that is not the leader rejects them; it never forwards them.
    pub(super) fn append_queued(&mut self) {
        if !self.can_append() {
            return;
        }
        let term = match self.require_leader() {
            Ok(term) => term,
            Err(refusal) => {
                for proposal in self.proposals.queue.drain(..) {
                    let _gone = proposal.done.send(Err(refusal.clone()));
                }
                return;
            }
        };
        let first = self.raw.raft.raft_log.last_index() + 1;
        let mut entries = Vec::new();
        let mut waiters = Vec::new();
        let mut bytes = self.proposals.waiting_bytes;
        let enough = self.config.max_uncommitted_bytes.min(bytes + APPEND_BYTES_MAX);
        while bytes < enough
            && let Some(proposal) = self.proposals.queue.pop_front()
        {
            if proposal.done.is_closed() {
                continue;
            }
            let slot = Slot { term: Term(term), index: LogIndex(first + entries.len() as u64) };
            match self.check((proposal.build)(slot)) {
                Ok(Some(data)) => {
                    bytes += data.len();
                    waiters.push(Waiter {
                        term,
                        bytes: data.len(),
                        done: proposal.done,
                        _place: proposal.place,
                    });
                    entries.push(Entry { data, ..Entry::default() });
                }
                Ok(None) => drop(proposal.done.send(Ok(None))),
                Err(refusal) => drop(proposal.done.send(Err(refusal))),
            }
        }
        self.step_proposals(first, entries, waiters);
    }

    fn check(&self, data: Option<Bytes>) -> Result<Option<Bytes>> {
        let limit = self.config.max_entry_bytes;
        match data {
            Some(data) if data.is_empty() => {
                Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "a log entry must not be empty"))
            }
            Some(data) if data.len() > limit => Err(Error::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("log entry of {} bytes exceeds the maximum of {limit}", data.len()),
            )),
            data => Ok(data),
        }
    }

    fn step_proposals(&mut self, first: u64, entries: Vec<Entry>, waiters: Vec<Waiter>) {
        if entries.is_empty() {
            return;
        }
        let mut message = Message { from: self.raw.raft.id, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        self.bound_inflight(entries.iter().map(|entry| entry.data.len() as u64).sum());
        message.set_entries(entries.into());
        match self.raw.step(message) {
            Ok(()) => {
                for (i, waiter) in waiters.into_iter().enumerate() {
                    self.proposals.waiting_bytes += waiter.bytes;
                    self.proposals.waiters.entry(first + i as u64).or_default().push(waiter);
                }
            }
            Err(e) => {
                tracing::debug!(group = %self.id, error = %e, "Raft dropped proposals");
                let refusal = self.not_leader();
                for waiter in waiters {
                    let _gone = waiter.done.send(Err(refusal.clone()));
                }
            }
        }
    }

    /// Called after an entry was applied. Tells the proposers waiting at its index whether the entry was theirs, and completes
    /// the reads that were waiting for that index.
    pub(super) fn settle_proposals(&mut self, index: u64, term: u64) {
        for waiter in self.proposals.waiters.remove(&index).into_iter().flatten() {
            self.proposals.waiting_bytes -= waiter.bytes;
            let outcome = if waiter.term == term {
                Ok(Some(Applied { index: LogIndex(index), term: Term(term) }))
            } else {
                Err(displaced())
            };
            let _gone = waiter.done.send(outcome);
        }
        if term > mem::replace(&mut self.proposals.applied_term, term) {
            // Terms never decrease along the log, so the remaining entries cannot commit. An idle group may never reach their
            // indexes, and the waiters have no timeout if this replica is elected again.
            let (lost, error) = (mem::take(&mut self.proposals.waiters), displaced());
            self.lose(lost, &error);
            self.membership.lose_through(u64::MAX, &error);
        }
        while let Some(at) = self.proposals.reads_at.first_entry().filter(|at| *at.key() <= index) {
            for done in at.remove() {
                let _gone = done.send(Ok(LogIndex(index)));
            }
        }
    }

    /// Tells the proposers of these entries that their outcome is unknown.
    pub(super) fn lose_proposals_through(&mut self, index: u64, why: &str) {
        let later = self.proposals.waiters.split_off(&(index + 1));
        let lost = mem::replace(&mut self.proposals.waiters, later);
        let error = unknown_outcome(why);
        self.lose(lost, &error);
        self.membership.lose_through(index, &error);
    }

    fn lose(&mut self, lost: ByIndex<Waiter>, error: &Error) {
        for waiter in lost.into_values().flatten() {
            self.proposals.waiting_bytes -= waiter.bytes;
            let _gone = waiter.done.send(Err(error.clone()));
        }
    }

    /// Times out the waiters of a deposed leader. They usually learn their outcome from the next leader before that.
    pub(super) fn tick_proposals(&mut self) {
        let leads = self.raw.raft.state == StateRole::Leader;
        if leads || self.proposals.waiters.is_empty() && !self.membership.is_waiting() {
            self.proposals.orphaned_ticks = 0;
            return;
        }
        self.proposals.orphaned_ticks += 1;
        if self.proposals.orphaned_ticks > self.config.outcome_ticks {
            let lost = mem::take(&mut self.proposals.waiters);
            let error = unknown_outcome("this node lost its leadership");
            self.lose(lost, &error);
            self.membership.lose_through(u64::MAX, &error);
        }
    }

    /// Queues a read that confirms with a quorum that this replica is still the leader. The reply is an applied index that
    /// covers everything acknowledged before the request.
    pub(crate) fn read_index(&mut self, done: oneshot::Sender<Result<LogIndex>>) {
        if let Err(refusal) = self.require_leader() {
            let _gone = done.send(Err(refusal));
            return;
        }
        self.proposals.new_reads.push(done);
    }

    pub(super) fn has_new_reads(&self) -> bool {
        !self.proposals.new_reads.is_empty()
    }

    /// Sends one read-index request for all reads that arrived since the last turn.
    pub(super) fn begin_reads(&mut self) {
        if !self.has_new_reads() {
            return;
        }
        let waiting = mem::take(&mut self.proposals.new_reads);
        self.ask_quorum(waiting);
    }

    fn ask_quorum(&mut self, waiting: Vec<ReadWaiter>) {
        self.proposals.last_read_request += 1;
        let number = self.proposals.last_read_request;
        self.proposals.read_requests.push(ReadIndexRequest {
            number,
            asked: self.config.clock.now(),
            waiting,
        });
        self.raw.read_index(number.to_le_bytes().to_vec());
    }

    /// Sends a read-index request that no read is waiting for, to renew the lease, unless a request is already in flight.
    pub(super) fn ask_quorum_anyway(&mut self) {
        if self.proposals.read_requests.is_empty() {
            self.ask_quorum(Vec::new());
        }
    }

    pub(super) fn finish_reads(&mut self, states: Vec<ReadState>) {
        for state in states {
            let is_answered = |it: &ReadIndexRequest| it.number.to_le_bytes() == state.request_ctx[..];
            let Some(at) = self.proposals.read_requests.iter().position(is_answered) else { continue };
            let ReadIndexRequest { asked, waiting, .. } = self.proposals.read_requests.swap_remove(at);
            self.extend_lease(asked);
            // An entry that a limit delays has not been acknowledged.
            if state.index > self.applied && self.apply_limit().is_none() {
                self.proposals.reads_at.entry(state.index).or_default().extend(waiting);
                continue;
            }
            for done in waiting {
                let _gone = done.send(Ok(LogIndex(self.applied)));
            }
        }
    }

    pub(super) fn fail_reads(&mut self) {
        let refusal = self.not_leader();
        let asked = mem::take(&mut self.proposals.read_requests).into_iter().flat_map(|it| it.waiting);
        let answered = mem::take(&mut self.proposals.reads_at).into_values().flatten();
        for done in mem::take(&mut self.proposals.new_reads).into_iter().chain(asked).chain(answered) {
            let _gone = done.send(Err(refusal.clone()));
        }
    }

    pub(super) fn fail_all_proposals(&mut self, cause: &Error) {
        for proposal in self.proposals.queue.drain(..) {
            let _gone = proposal.done.send(Err(cause.clone()));
        }
        let lost = mem::take(&mut self.proposals.waiters);
        self.lose(lost, &unknown_outcome(cause));
        self.fail_reads();
    }
}
