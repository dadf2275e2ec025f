//! The event loop that ticks, steps, persists, sends and applies for every group of the node, one step at a time. It uses groups
//! only through their methods, and leaves threads and timers to a `Driver`.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use crossbeam_channel::{Receiver, Select, Sender, TryRecvError};
use quiver_base::{Error, GroupId, Result, SpaceClaim, SqlState};
use raft::prelude::Message;
use raft_engine::LogBatch;

use crate::clock::WallClock;
use crate::commands::{Answer, Command, Job};
use crate::config::RaftConfig;
use crate::group::{Group, Proposal};
use crate::log::{SharedLog, panic_text};
use crate::shared::{Outbox, Shared};
use crate::wire::{self, Wire};

/// The maximum number of commands, and of frames, that the loop takes in before it runs a turn.
const INTAKE_MAX: usize = 4096;
/// The maximum size of the frames that the loop takes in before it runs a turn, because they may all end up in one batch.
const INTAKE_BYTES_MAX: usize = 64 << 20;
/// A batch of at least this size is written before the next group adds to it; raft-engine's limit is 2 GiB.
const BATCH_BYTES_MAX: usize = 1 << 30;
/// raft-engine rewrites a group's old entries if there are fewer than this many. It rewrites those of other groups only after
/// they have blocked the removal of a file for a long time.
const REWRITTEN_ENTRIES_MAX: u64 = 32;

pub(crate) struct EventLoop {
    pub(crate) config: Arc<RaftConfig>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) log: Arc<SharedLog>,
    pub(crate) wire: Arc<dyn Wire>,
    pub(crate) commands: Receiver<Command>,
    pub(crate) inbox: Receiver<Bytes>,
    pub(crate) jobs: Sender<Job>,
    pub(crate) groups: BTreeMap<GroupId, Group>,
    /// Groups that may have something to do in the next turn.
    pub(crate) active: BTreeSet<GroupId>,
    pub(crate) outbox: Outbox,
    /// The number of ticks so far.
    pub(crate) ticks: usize,
    /// The number of log purges in progress.
    pub(crate) purges: usize,
    /// Supplies the times at which entries are applied.
    pub(crate) clock: WallClock,
    /// The size of the log when its size last triggered a purge.
    pub(crate) purged_at_bytes: u64,
    /// The disk space for the entries that have been received since the last turn.
    pub(crate) claims: Vec<SpaceClaim>,
}

/// The channels on which commands and frames arrive.
pub(crate) struct Input {
    commands: Receiver<Command>,
    inbox: Receiver<Bytes>,
}

impl Input {
    /// Blocks until a command or a frame arrives, or until `deadline`.
    pub(crate) fn wait(&self, deadline: Instant) {
        let mut select = Select::new();
        select.recv(&self.commands);
        select.recv(&self.inbox);
        let _either_or_late = select.ready_deadline(deadline);
    }
}

impl EventLoop {
    /// Runs `act` on the loop. Returns false if the loop has ended, because it was told to stop or because the log or a group
    /// failed. Nothing is acknowledged after that.
    pub(crate) fn attempt(&mut self, act: impl FnOnce(&mut Self) -> Result<bool>) -> bool {
        let cause = match catch_unwind(AssertUnwindSafe(|| act(self))) {
            Ok(Ok(true)) => return true,
            Ok(Ok(false)) => Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down"),
            Ok(Err(e)) => e,
            Err(panic) => Error::internal(format!("the Raft thread failed: {}", panic_text(&*panic))),
        };
        if cause.state() != SqlState::ADMIN_SHUTDOWN {
            tracing::error!(
                error = %cause,
                "Raft: replication stopped on this node after an error, and the node accepts no more \
                 writes; fix the cause and restart the node"
            );
        }
        self.shared.fail(cause.clone());
        for group in self.groups.values_mut() {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| group.shut_down(&cause))) {
                tracing::error!(
                    group = %group.id, panic = panic_text(&*panic),
                    "Raft: a group panicked while shutting down; this is a bug, please report it with the \
                     log"
                );
            }
        }
        false
    }

    /// The channels to wait on while the loop is idle.
    pub(crate) fn input(&self) -> Input {
        Input { commands: self.commands.clone(), inbox: self.inbox.clone() }
    }

    /// Whether no group has anything left to do.
    pub(crate) fn is_idle(&self) -> bool {
        self.active.is_empty()
    }

    /// Whether a step would do anything without a tick.
    pub(crate) fn has_input(&self) -> bool {
        !(self.is_idle() && self.commands.is_empty() && self.inbox.is_empty())
    }

    /// Runs a turn for proposals that bypassed the command queue.
    pub(crate) fn propose(&mut self, proposals: impl Iterator<Item = (GroupId, Proposal)>) -> Result<bool> {
        proposals.for_each(|(id, proposal)| self.queue(id, proposal));
        self.turn()?;
        Ok(true)
    }

    fn queue(&mut self, id: GroupId, proposal: Proposal) {
        match self.touch(id) {
            Ok(group) => group.queue(proposal),
            Err(e) => drop(proposal.done.send(Err(e))),
        }
    }

    /// Takes in pending input, ticks if a tick is due, and runs a turn for all groups with work. Returns false if told to stop.
    pub(crate) fn step(&mut self, is_tick_due: bool) -> Result<bool> {
        if !self.take_in()? {
            return Ok(false);
        }
        if is_tick_due {
            self.tick();
        }
        self.turn()?;
        Ok(true)
    }

    fn take_in(&mut self) -> Result<bool> {
        let mut taken = 0;
        for _ in 0..INTAKE_MAX {
            let command = match self.commands.try_recv() {
                Ok(command) => Some(command),
                Err(TryRecvError::Empty) => None,
                Err(TryRecvError::Disconnected) => return Ok(false),
            };
            let frame = if taken < INTAKE_BYTES_MAX { self.inbox.try_recv().ok() } else { None };
            if command.is_none() && frame.is_none() {
                break;
            }
            if let Some(frame) = frame {
                taken += self.receive(&frame)?;
            }
            if let Some(command) = command
                && !self.obey(command)?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Steps a frame's messages and returns the frame's size.
    fn receive(&mut self, frame: &Bytes) -> Result<usize> {
        self.shared.inbox_bytes.fetch_sub(frame.len(), Ordering::Relaxed);
        match wire::decode(frame) {
            Ok((from, messages)) => {
                for (id, message) in messages {
                    if self.claim_room_for(&message)
                        && let Ok(group) = self.touch(id)
                    {
                        group.check_acknowledged(&message)?;
                        if let Some(job) = group.step(from, message) {
                            let _stopping = self.jobs.send(Job::Receive(id, Box::new(job)));
                        }
                    }
                }
            }
            Err(e) => tracing::warn!(
                error = %e,
                "Raft: dropped an invalid message from another node; Raft resends lost messages"
            ),
        }
        Ok(frame.len())
    }

    /// Claims disk space for a message's entries. Without space the message is dropped as if it had been lost: the other
    /// replicas carry on, and this follower catches up once it has space again.
    fn claim_room_for(&mut self, message: &Message) -> bool {
        let Some(disk) = self.config.disk.as_ref().filter(|_| !message.entries.is_empty()) else {
            return true;
        };
        let bytes = message.entries.iter().map(|entry| entry.data.len() as u64).sum();
        disk.claim_for_entries(bytes).map(|claim| self.claims.push(claim)).is_some()
    }

    /// Executes a command. Returns false if the loop must stop.
    fn obey(&mut self, command: Command) -> Result<bool> {
        match command {
            Command::Stop => return Ok(false),
            Command::GoOn => {}
            Command::Add(group, done) => self.add(*group, &done),
            Command::Floor(id, floor, done) => {
                drop(done.send(self.touch(id).map(|group| group.set_floor(floor))))
            }
            Command::Remove(id, done) => self.remove(id, done)?,
            Command::Propose(id, proposal) => self.queue(id, proposal),
            Command::LimitApply(id, limit) => drop(self.touch(id).map(|group| group.limit_apply(limit))),
            Command::Membership(id, request) => match self.touch(id) {
                Ok(group) => group.change_membership(request),
                Err(e) => drop(request.done.send(Err(e))),
            },
            Command::ReadIndex(id, done) => match self.touch(id) {
                Ok(group) => group.read_index(done),
                Err(e) => drop(done.send(Err(e))),
            },
            Command::Checkpoint(id, done) => match self.touch(id) {
                Ok(group) => group.want_checkpoint(done),
                Err(e) => drop(done.send(Err(e))),
            },
            Command::Positions(done) => {
                let applied = self.groups.values().map(|group| (group.id, group.applied()));
                drop(done.send(Ok((self.clock.next(), applied.collect()))));
            }
            Command::Freeze(done) => {
                let frozen = self.groups.values_mut().filter_map(Group::freeze).collect();
                drop(done.send(Ok((self.clock.next(), frozen))));
            }
            Command::Transfer(id, to, done) => {
                drop(done.send(self.touch(id).and_then(|group| group.transfer_leader(to))));
            }
            Command::Campaign(id, done) => drop(done.send(self.touch(id).and_then(Group::campaign))),
            Command::ClaimLeadership(id, done) => {
                drop(done.send(self.touch(id).and_then(Group::claim_leadership)));
            }
            Command::CheckpointDone(id, index, outcome) => {
                if let Ok(group) = self.touch(id) {
                    group.end_checkpoint(index, outcome);
                }
            }
            Command::Received(id, index, outcome) => {
                if let Ok(group) = self.touch(id) {
                    group.end_arrival(index, outcome.map(|arrived| *arrived));
                }
            }
            Command::Purged(ids, lacked_room) => {
                self.purges -= 1;
                let is_full = lacked_room || self.log.disk_bytes() > self.config.log_bytes_max;
                for id in ids {
                    if let Ok(group) = self.touch(id) {
                        group.make_room(is_full);
                    }
                }
            }
        }
        Ok(true)
    }

    /// Returns a group and schedules it for the next turn.
    fn touch(&mut self, id: GroupId) -> Result<&mut Group> {
        let group = self.groups.get_mut(&id).ok_or_else(|| self.shared.no_group(id))?;
        self.active.insert(id);
        Ok(group)
    }

    fn add(&mut self, mut group: Group, done: &Sender<Result<()>>) {
        let id = group.id;
        if self.groups.contains_key(&id) {
            let _gone = done.send(Err(Error::internal(format!("group {id} is open already"))));
            return;
        }
        let outcome = group.campaign_if_alone();
        if outcome.is_ok() {
            self.shared.statuses.write().insert(id, group.status());
            self.groups.insert(id, group);
            self.active.insert(id);
        }
        let _gone = done.send(outcome);
    }

    fn remove(&mut self, id: GroupId, done: Answer<()>) -> Result<()> {
        let Some(mut group) = self.groups.remove(&id) else {
            let _gone = done.send(Err(self.shared.no_group(id)));
            return Ok(());
        };
        self.active.remove(&id);
        self.shared.statuses.write().remove(&id);
        group.shut_down(&Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("this node's replica of group {id} was removed"),
        ));
        let mut batch = LogBatch::default();
        group.remove_from(&mut batch);
        self.log.write(&mut batch)?;
        let _stopping = self.jobs.send(Job::Destroy(id, done));
        Ok(())
    }

    /// Limits the size of the shared log, which can be full while every single group is still far from its next checkpoint.
    fn keep_log_short(&mut self) {
        let bytes = self.log.disk_bytes();
        if bytes <= self.config.log_bytes_max {
            self.purged_at_bytes = 0;
            return;
        }
        if self.purges > 0 || self.groups.values().any(Group::is_making_room) {
            return;
        }
        let heaviest = self.groups.values_mut().max_by_key(|group| group.replayed_bytes());
        let heaviest = heaviest.filter(|group| group.replayed_bytes() >= self.config.log_file_bytes);
        if let Some(group) = heaviest {
            group.make_room(true);
        } else if bytes >= self.purged_at_bytes + self.config.log_file_bytes {
            self.purged_at_bytes = bytes;
            self.purges += 1;
            let _stopping = self.jobs.send(Job::PurgeLog(self.rewritten_by_purge()));
        }
    }

    /// An upper bound on the bytes that a purge rewrites. The log moves a group's old entries, if they are few, so that it can
    /// remove the files that contain them.
    fn rewritten_by_purge(&self) -> u64 {
        self.groups.values().map(|group| group.few_entries_bytes(REWRITTEN_ENTRIES_MAX)).sum()
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.keep_log_short();
        for (id, group) in &mut self.groups {
            group.tick(self.ticks, self.wire.as_ref());
            if group.has_work() {
                self.active.insert(*id);
            }
            if let Some(job) = group.begin_checkpoint() {
                let _stopping = self.jobs.send(Job::Store(Box::new(job)));
            }
        }
    }

    /// Runs one turn of all groups with work, using one batch and one fsync.
    fn turn(&mut self) -> Result<()> {
        let mut batch = LogBatch::default();
        let mut turns = Vec::with_capacity(self.active.len());
        for id in mem::take(&mut self.active) {
            if batch.approximate_size() >= BATCH_BYTES_MAX {
                self.active.insert(id);
            } else if let Some(group) = self.groups.get_mut(&id) {
                turns.push((id, group.prepare(&mut batch, &mut self.outbox)?));
            }
        }
        self.send()?;
        if !batch.is_empty() {
            self.log.write(&mut batch)?;
        }
        self.claims.clear();
        let now = self.clock.next();
        for (id, index) in turns.iter().filter_map(|(id, turn)| Some((*id, turn.covered_by?))) {
            self.purges += 1;
            let _stopping = self.jobs.send(Job::Purge(id, index, self.rewritten_by_purge()));
        }
        for (id, turn) in turns {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            group.complete(turn, now, &mut self.outbox)?;
            if group.has_work() {
                self.active.insert(id);
            }
            if let Some(job) = group.begin_checkpoint() {
                let _stopping = self.jobs.send(Job::Store(Box::new(job)));
            }
        }
        self.send()
    }

    fn send(&mut self) -> Result<()> {
        for (node, messages) in mem::take(&mut self.outbox) {
            for frame in wire::encode(self.config.node, &messages)? {
                self.wire.send(node, frame);
            }
        }
        Ok(())
    }
}
