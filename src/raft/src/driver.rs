//! Runs a node's event loop on a thread that waits for input and ticks, or on a proposer's thread while the loop is idle. A
//! second thread runs the background jobs. Tests substitute a driver that steps the loop and the jobs manually.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use crossbeam_channel::Receiver;
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, Result, Turns, take_turns, yield_to_others};
use raft::prelude::Snapshot;

use crate::commands::Job;
use crate::event_loop::EventLoop;
use crate::group::{CheckpointJob, Proposal};
use crate::group_commit::{GroupCommit, end};
use crate::jobs::Worker;
use crate::log::panic_text;

/// The parts of a node's Raft, before a driver starts running them.
pub(crate) struct Parts {
    pub(crate) event_loop: EventLoop,
    pub(crate) worker: Worker,
    pub(crate) jobs: Receiver<Job>,
}

/// Runs the parts of one node.
pub(crate) trait Driver: Send + Sync {
    /// Called when the caller is about to block until the event loop replies.
    fn attend(&self);
    /// Waits for the event loop to end after it has been told to stop.
    fn join(&self);
    /// Tries to commit a proposal inline. Returns the proposal if it must go through the event loop's queue instead.
    fn try_commit_inline(&self, _group: GroupId, proposal: Proposal) -> Option<Proposal> {
        Some(proposal)
    }
}

/// The production driver, which runs the node on dedicated threads.
pub(crate) struct Threads {
    threads: Mutex<Vec<JoinHandle<()>>>,
    group_commit: GroupCommit,
}

impl Threads {
    pub(crate) fn start(parts: Parts) -> Result<Box<dyn Driver>> {
        let Parts { event_loop, worker, jobs } = parts;
        let commands = worker.commands.clone();
        let node = event_loop.config.node;
        let spawn = |name: String, body: Box<dyn FnOnce() + Send>| {
            thread::Builder::new().name(name).spawn(body).map_err(|e| Error::io("thread", e))
        };
        let event_loop = Arc::new(Mutex::new(Some(event_loop)));
        let served = event_loop.clone();
        let raft = Box::new(move || {
            // Processing one batch of rows takes longer than a search, so this thread asks the scheduler for long time slices.
            take_turns(Turns::Long);
            serve(&served);
        });
        let work = Box::new(move || jobs.iter().for_each(|job| worker.run(job, |job| gently(&worker, job))));
        let threads = vec![spawn(format!("raft-{node}"), raft)?, spawn(format!("raft-ckpt-{node}"), work)?];
        let group_commit = GroupCommit::new(event_loop, commands);
        Ok(Box::new(Threads { threads: Mutex::new(threads), group_commit }))
    }
}

impl Driver for Threads {
    fn attend(&self) {}

    fn join(&self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        for handle in threads {
            // A state machine that holds the last handle is dropped on the Raft thread itself.
            if handle.thread().id() != thread::current().id() && handle.join().is_err() {
                tracing::error!("Raft: a thread panicked; this is a bug, please report it with the log");
            }
        }
    }

    fn try_commit_inline(&self, group: GroupId, proposal: Proposal) -> Option<Proposal> {
        self.group_commit.try_commit_inline(group, proposal)
    }
}

/// Runs the event loop until it ends. It may also end on a proposer's thread.
fn serve(event_loop: &Mutex<Option<EventLoop>>) {
    let Some((input, tick)) = event_loop.lock().as_ref().map(|it| (it.input(), it.config.tick)) else {
        return;
    };
    let mut next_tick = Instant::now() + tick;
    let mut is_idle = true;
    loop {
        if is_idle {
            input.wait(next_tick);
        }
        let now = Instant::now();
        let is_due = now >= next_tick;
        if is_due {
            // After a stall, the thread must not catch up on the missed ticks in a burst, which would trigger elections.
            next_tick = (next_tick + tick).max(now);
        }
        let mut held = event_loop.lock();
        let Some(running) = held.as_mut() else { return };
        if !running.attempt(|event_loop| event_loop.step(is_due)) {
            return end(held);
        }
        is_idle = running.is_idle();
    }
}

/// Stores a checkpoint on a separate low-priority thread. The job thread must keep its priority, because purging the log holds
/// locks that the Raft thread waits for.
fn gently(worker: &Worker, job: CheckpointJob) -> Result<Snapshot> {
    let store = || {
        yield_to_others();
        worker.store(job)
    };
    thread::scope(|scope| {
        let spawned = thread::Builder::new().name("raft-encode".to_owned()).spawn_scoped(scope, store);
        spawned.map_err(|cause| Error::io("thread", cause))?.join().unwrap_or_else(|panic| {
            Err(Error::internal(format!("encoding a checkpoint failed: {}", panic_text(&*panic))))
        })
    })
}
