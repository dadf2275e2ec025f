//! Simulates the nodes of a cluster in one thread. One seed determines the timing, the network's behaviour, the data that disks
//! keep and the speed of clocks, so a run can be repeated step by step. Frames and files are opaque to the simulation.
//!
//! Time advances from event to event: a node's tick, a step, a job, the arrival of a frame or the end of a sleep. The test lets
//! its own tasks run between two events. A slow clock is modelled by slower ticks. A clock jump is modelled by pausing the node
//! for that long ([`Simulation::hold_up`]), because the event loop runs only one tick however late it is.

mod clock;
mod copies;
mod faults;
mod network;
mod seeds;

pub use clock::SimulatedClock;
pub use faults::Nemesis;
pub use network::Links;
pub use seeds::{find_failure, run_seeds};

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quiver_base::{Error, NodeId, Result};

use super::{Dice, LossyFs, Residue, Stepped};
use crate::checkpoint::FileCheckpoints;
use crate::clock::Clock;
use crate::config::RaftConfig;
use crate::incarnation::Incarnation;
use crate::node::RaftNode;
use copies::Standing;
use network::{Outgoing, SimulatedWire};

/// The default maximum duration of a job.
const JOB_TIME: Duration = Duration::from_millis(100);

/// A scheduled event.
enum Event {
    Tick(NodeId),
    Step(NodeId),
    Work(NodeId),
    /// A node that has started asks the others to confirm its incarnation.
    Consent(NodeId),
    Arrive {
        from: NodeId,
        sender: (u64, Incarnation),
        to: NodeId,
        frame: Bytes,
    },
}

/// A cluster whose every step follows from its seed.
pub struct Simulation {
    clock: SimulatedClock,
    /// The scheduled events, by time and sequence number. Simultaneous events happen in the order in which they were scheduled.
    agenda: BTreeMap<(Duration, u64), Event>,
    planned: u64,
    dice: Dice,
    /// The faults of the network.
    pub links: Links,
    /// The maximum duration of a job. Each job takes at least half of it.
    pub job_time: Duration,
    sent: Outgoing,
    members: BTreeMap<NodeId, Member>,
    ended: Vec<NodeId>,
    outdated: Vec<NodeId>,
    /// A bug that tests inject: no node checks whether a disk is an older copy.
    pub trusts_copies: bool,
    trace: DefaultHasher,
}

struct Member {
    dir: PathBuf,
    fs: LossyFs,
    standing: Standing,
    running: Option<(RaftNode, Stepped)>,
    failure: Option<Error>,
    tick: Duration,
    /// The speed of the node's clock, in percent.
    speed: u32,
    held_up_until: Duration,
    is_step_planned: bool,
    is_work_planned: bool,
}

impl Simulation {
    /// A cluster without nodes, and a network without faults.
    pub fn new(seed: u64) -> Simulation {
        Simulation {
            clock: SimulatedClock::default(),
            agenda: BTreeMap::new(),
            planned: 0,
            dice: Dice::new(seed),
            links: Links::default(),
            job_time: JOB_TIME,
            sent: Outgoing::default(),
            members: BTreeMap::new(),
            ended: Vec::new(),
            outdated: Vec::new(),
            trusts_copies: false,
            trace: DefaultHasher::new(),
        }
    }

    /// Adds a machine with an empty disk, whose files are in `dir`.
    pub fn add(&mut self, node: NodeId, dir: &Path) {
        let member = Member {
            dir: dir.to_owned(),
            fs: LossyFs::new(),
            standing: Standing::default(),
            running: None,
            failure: None,
            tick: Duration::ZERO,
            speed: 100,
            held_up_until: Duration::ZERO,
            is_step_planned: false,
            is_work_planned: false,
        };
        self.members.insert(node, member);
    }

    /// Starts the node on its disk. `change` adapts the settings.
    pub fn start(&mut self, node: NodeId, change: impl FnOnce(&mut RaftConfig)) -> Result<RaftNode> {
        let seed = self.dice.below(u64::MAX);
        let clock = self.clock();
        let member = self.member(node);
        let mut config = RaftConfig { seed, ..RaftConfig::new(node, member.dir.join("raft")) };
        config.clock = Clock::new(move || clock.now());
        change(&mut config);
        member.begin(seed)?;
        let fs = Arc::new(member.fs.clone());
        let checkpoints = Arc::new(FileCheckpoints::open(member.dir.join("checkpoints"), fs.clone())?);
        let wire = Arc::new(SimulatedWire { from: node, sent: self.sent.clone(), clock: self.clock() });
        let member = self.member(node);
        member.tick = config.tick;
        let (raft, stepped) = Stepped::open(config, fs, checkpoints, wire)?;
        member.running = Some((raft.clone(), stepped));
        (member.is_step_planned, member.is_work_planned) = (false, false);
        self.forget_plans(node);
        self.plan(Duration::ZERO, Event::Tick(node));
        self.plan(Duration::ZERO, Event::Consent(node));
        Ok(raft)
    }

    /// Drops the events that were scheduled for the node before it stopped.
    fn forget_plans(&mut self, node: NodeId) {
        self.agenda.retain(|_, event| match event {
            Event::Tick(of) | Event::Step(of) | Event::Work(of) | Event::Consent(of) => *of != node,
            Event::Arrive { .. } => true,
        });
    }

    fn member(&mut self, node: NodeId) -> &mut Member {
        self.members.get_mut(&node).unwrap()
    }

    /// The node's disk.
    pub fn disk(&self, node: NodeId) -> LossyFs {
        self.members[&node].fs.clone()
    }

    /// All nodes.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Whether the node is running: it was started and has not ended since.
    pub fn is_running(&self, node: NodeId) -> bool {
        self.members[&node].running.is_some()
    }

    /// The bytes sent to a node in large frames, which carry entries and snapshots.
    pub fn bulk_bytes(&self, to: NodeId) -> u64 {
        self.sent.bulk_bytes(to)
    }

    /// The number of frames sent to a node.
    pub fn frames(&self, to: NodeId) -> u64 {
        self.sent.frames(to)
    }

    /// Whether the node believes that it is the leader of any group.
    pub fn leads(&self, node: NodeId) -> bool {
        let running = self.members[&node].running.as_ref();
        running.is_some_and(|(raft, _)| raft.statuses().iter().any(|status| status.leads_in.is_some()))
    }

    /// The nodes that have stopped by themselves since the last call.
    pub fn ended(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.ended)
    }

    /// Why the node ended by itself.
    pub fn failure(&self, node: NodeId) -> Option<Error> {
        self.members[&node].failure.clone()
    }

    /// Stops a node as a power cut does. Its disk keeps all synced data, and the part of the rest that `residue` selects.
    pub fn cut_power(&mut self, node: NodeId, residue: Residue) {
        let seed = self.dice.below(u64::MAX);
        // Frames that the node has already sent stay in flight.
        self.dispatch();
        let member = self.member(node);
        member.fs.cut_power();
        if let Some((raft, _)) = member.running.take() {
            raft.stop();
        }
        member.fs.power_on(residue, seed).unwrap();
        self.forget_plans(node);
    }

    /// Sets the speed of the node's clock, in percent.
    pub fn set_speed(&mut self, node: NodeId, percent: u32) {
        self.member(node).speed = percent;
    }

    /// Pauses the node for a while without the node noticing.
    pub fn hold_up(&mut self, node: NodeId, time: Duration) {
        let until = self.now() + time;
        self.member(node).held_up_until = until;
    }

    /// The time since the beginning.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// The simulated clock, on which tasks can sleep.
    pub fn clock(&self) -> SimulatedClock {
        self.clock.clone()
    }

    /// A hash of the run's events, which differs between runs in which anything happened differently.
    pub fn trace(&self) -> u64 {
        self.trace.finish()
    }

    /// Adds a value to the trace.
    pub fn note(&mut self, what: impl Hash) {
        what.hash(&mut self.trace);
    }

    fn plan(&mut self, after: Duration, event: Event) {
        self.planned += 1;
        self.agenda.insert((self.now() + after, self.planned), event);
    }

    /// Runs the next event, then all tasks of this thread that it woke. Requires a single-threaded tokio runtime.
    pub async fn next(&mut self) {
        self.advance();
        tokio::task::yield_now().await;
    }

    fn advance(&mut self) {
        self.plan_steps();
        let next = self.agenda.first_key_value().map(|((at, _), _)| *at);
        if self.clock.wake_next(next) {
            return;
        }
        let Some(((at, _), event)) = self.agenda.pop_first() else { return };
        self.clock.set(at);
        match event {
            Event::Arrive { from, sender, to, frame } => {
                self.note((at, from.0, to.0, frame.len(), &frame[frame.len() - 4..]));
                let is_let_in = self.trusts_copies || self.member(to).standing.lets_in(from, sender);
                if let Some((raft, _)) = self.member(to).running.as_ref().filter(|_| is_let_in) {
                    raft.receive(frame);
                }
            }
            Event::Consent(node) => self.ask_for_consent(node),
            Event::Tick(node) | Event::Step(node) | Event::Work(node)
                if self.member(node).held_up_until > at =>
            {
                let wait = self.member(node).held_up_until - at;
                self.plan(wait, event);
            }
            Event::Tick(node) => {
                let member = self.member(node);
                let next = member.tick * 100 / member.speed;
                self.plan(next, Event::Tick(node));
                self.step(node, true);
            }
            Event::Step(node) => {
                self.member(node).is_step_planned = false;
                self.step(node, false);
            }
            Event::Work(node) => {
                let member = self.member(node);
                member.is_work_planned = false;
                if let Some((_, stepped)) = &member.running {
                    stepped.work();
                }
            }
        }
    }

    fn step(&mut self, node: NodeId, is_tick_due: bool) {
        let member = self.member(node);
        let Some((_, stepped)) = &member.running else { return };
        let goes_on = stepped.step(is_tick_due);
        let operations = member.fs.operations();
        if !goes_on && let Some((raft, _)) = member.running.take() {
            raft.stop();
            member.failure = raft.failure();
            self.ended.push(node);
        }
        self.note((node.0, is_tick_due, operations));
        self.dispatch();
    }

    /// Schedules steps and jobs for the nodes that have work. A step is delayed a little, so that input can accumulate for it.
    fn plan_steps(&mut self) {
        let mut found = Vec::new();
        for (node, member) in &mut self.members {
            let Some((_, stepped)) = &member.running else { continue };
            if !member.is_step_planned && stepped.has_input() {
                member.is_step_planned = true;
                found.push((Duration::from_micros(50 + self.dice.below(950)), Event::Step(*node)));
            }
            if !member.is_work_planned && stepped.has_job() {
                member.is_work_planned = true;
                let half = self.job_time / 2;
                let more = Duration::from_micros(self.dice.below(half.as_micros() as u64 + 1));
                found.push((half + more, Event::Work(*node)));
            }
        }
        for (after, event) in found {
            self.plan(after, event);
        }
    }

    /// Collects the frames that nodes have sent, and schedules the arrival of those that are not lost.
    fn dispatch(&mut self) {
        for (from, to, frame) in self.sent.take() {
            if !self.members.contains_key(&to) {
                continue;
            }
            let Some(sender) = self.members[&from].standing.sender() else { continue };
            let time = self.links.transfer_time(to, &frame);
            let busy = self.sent.occupy(from, to, self.now(), time);
            for delay in self.links.delays(from, to, &mut self.dice) {
                self.plan(busy + delay, Event::Arrive { from, sender, to, frame: frame.clone() });
            }
        }
    }
}
