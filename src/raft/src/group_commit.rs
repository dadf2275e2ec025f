//! Group commit on the proposers' own threads, where those threads may block. Handing a proposal to the Raft thread and back
//! costs two context switches, about half the time of the fsync. A proposer that arrives while another one is committing waits.
//! The first waiter then commits all waiting proposals with one fsync.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use crossbeam_channel::Sender;
use parking_lot::{Mutex, MutexGuard};
use quiver_base::{GroupId, may_block};

use crate::commands::Command;
use crate::event_loop::EventLoop;
use crate::group::Proposal;

/// The slowest fsync for which proposers commit inline. A slower disk would delay the other sessions on a proposer's thread,
/// and two context switches would be negligible in comparison.
const QUICK_SYNC_MICROS: u64 = 1_000;

/// The longest time that a proposer sleeps. Its thread can do nothing else meanwhile, and a disk may stall.
const SLEEP_MAX: Duration = Duration::from_millis(10);

/// The event loop as the Raft thread and the proposers share it: `None` once it has ended.
pub(crate) type SharedEventLoop = Arc<Mutex<Option<EventLoop>>>;

pub(crate) struct GroupCommit {
    event_loop: SharedEventLoop,
    /// The Raft thread's command queue.
    commands: Sender<Command>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// Whether a proposer is running the event loop or has been told to run it.
    is_led: bool,
    waiting: VecDeque<Waiting>,
}

struct Waiting {
    group: GroupId,
    proposal: Proposal,
    proposer: Proposer,
}

/// A proposer's thread, which sleeps until it is told what to do next.
#[derive(Clone)]
struct Proposer {
    thread: Thread,
    told: Arc<AtomicU8>,
}

/// The proposer has not been told anything yet.
const SLEEP: u8 = 0;
/// Tells a proposer to commit all waiting proposals, including its own.
const LEAD: u8 = 1;
/// Tells a proposer that its proposal has been handled.
const GO_ON: u8 = 2;

impl Proposer {
    fn tell(self, what: u8) {
        self.told.store(what, Ordering::Release);
        self.thread.unpark();
    }

    /// Sleeps until the proposer is told something or the deadline passes, and returns the signal.
    fn sleep(&self, deadline: Instant) -> u8 {
        loop {
            let told = self.told.load(Ordering::Acquire);
            let left = deadline.saturating_duration_since(Instant::now());
            if told != SLEEP || left.is_zero() {
                return told;
            }
            thread::park_timeout(left);
        }
    }
}

impl GroupCommit {
    pub(crate) fn new(event_loop: SharedEventLoop, commands: Sender<Command>) -> GroupCommit {
        GroupCommit { event_loop, commands, queue: Mutex::default() }
    }

    /// Commits a proposal inline, or waits while another proposer does. Returns the proposal if the Raft thread must handle it.
    pub(crate) fn try_commit_inline(&self, group: GroupId, proposal: Proposal) -> Option<Proposal> {
        if !may_block() {
            return Some(proposal);
        }
        let mut queue = self.queue.lock();
        if !queue.is_led {
            queue.is_led = true;
            drop(queue);
            return self.lead(Some((group, proposal))).map(|(_, proposal)| proposal);
        }
        let proposer = Proposer { thread: thread::current(), told: Arc::default() };
        queue.waiting.push_back(Waiting { group, proposal, proposer: proposer.clone() });
        drop(queue);
        match proposer.sleep(Instant::now() + SLEEP_MAX) {
            LEAD => drop(self.lead(None)),
            SLEEP => return self.withdraw(&proposer),
            _ => {}
        }
        None
    }

    /// Withdraws a proposal that no proposer has started on, so that its session can wait where it can be cancelled.
    fn withdraw(&self, proposer: &Proposer) -> Option<Proposal> {
        let mut queue = self.queue.lock();
        let is_own = |waiting: &Waiting| Arc::ptr_eq(&waiting.proposer.told, &proposer.told);
        let at = queue.waiting.iter().position(is_own)?;
        // The signal may have arrived just after the deadline.
        if proposer.told.load(Ordering::Acquire) == LEAD {
            drop(queue);
            self.lead(None);
            return None;
        }
        queue.waiting.remove(at).map(|waiting| waiting.proposal)
    }

    /// Commits `own` and the waiting proposals if the event loop is idle. Otherwise it returns `own` and hands the waiting
    /// proposals to the Raft thread.
    fn lead(&self, own: Option<(GroupId, Proposal)>) -> Option<(GroupId, Proposal)> {
        let Some(held) = self.idle_loop() else {
            let waiting = {
                let mut queue = self.queue.lock();
                queue.is_led = false;
                std::mem::take(&mut queue.waiting)
            };
            for Waiting { group, proposal, proposer } in waiting {
                let _stopped = self.commands.send(Command::Propose(group, proposal));
                proposer.tell(GO_ON);
            }
            return own;
        };
        let waiting = std::mem::take(&mut self.queue.lock().waiting);
        let mut proposers = Vec::with_capacity(waiting.len());
        let others = waiting.into_iter().map(|Waiting { group, proposal, proposer }| {
            proposers.push(proposer);
            (group, proposal)
        });
        self.act(held, own.into_iter().chain(others));
        self.pass_on();
        proposers.into_iter().for_each(|proposer| proposer.tell(GO_ON));
        None
    }

    /// Locks the event loop if no other thread is running it, it has no earlier input, and the last fsync was fast.
    fn idle_loop(&self) -> Option<MutexGuard<'_, Option<EventLoop>>> {
        let held = self.event_loop.try_lock()?;
        let event_loop = held.as_ref()?;
        let is_quick = event_loop.log.last_sync_micros() <= QUICK_SYNC_MICROS;
        (is_quick && !event_loop.has_input()).then_some(held)
    }

    fn act(
        &self,
        mut held: MutexGuard<'_, Option<EventLoop>>,
        proposals: impl Iterator<Item = (GroupId, Proposal)>,
    ) {
        let Some(event_loop) = held.as_mut() else { return };
        if !event_loop.attempt(|event_loop| event_loop.propose(proposals)) {
            return end(held);
        }
        let is_done = event_loop.is_idle();
        drop(held);
        if !is_done {
            let _stopping = self.commands.send(Command::GoOn);
        }
    }

    /// Tells the first waiting proposer to commit the next batch.
    fn pass_on(&self) {
        let mut queue = self.queue.lock();
        queue.is_led = !queue.waiting.is_empty();
        // Signal under the lock. Otherwise the proposal could be withdrawn meanwhile, and no proposer would commit the others.
        if let Some(next) = queue.waiting.front() {
            next.proposer.clone().tell(LEAD);
        }
    }
}

/// Drops the event loop after releasing its lock, because a state machine may hold the last handle to the node.
pub(crate) fn end(mut held: MutexGuard<'_, Option<EventLoop>>) {
    let ended = held.take();
    drop(held);
    drop(ended);
}
