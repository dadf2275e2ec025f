//! Injects random faults into a simulation. The network, machines and clocks fail independently, each for a limited time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quiver_base::NodeId;

use super::{JOB_TIME, Simulation};
use crate::testing::{Dice, Residue};

/// The maximum duration of one state of the network. It is long enough for an election within a partition.
const LINKS_MS: u64 = 5000;
/// The maximum interval between two machine failures.
const MACHINES_MS: u64 = 4000;
/// The maximum interval between two clock faults.
const CLOCKS_MS: u64 = 4000;
/// How long a machine is down at most.
const DOWN_MS: u64 = 2500;

/// Injects faults into a cluster until it is told to end.
pub struct Nemesis {
    dice: Dice,
    /// When the next faults of links, machines and clocks are due.
    due: [Duration; 3],
    /// Nodes that are down, and when they are started again.
    down: BTreeMap<NodeId, Duration>,
    /// Nodes that may stop by themselves, because their disk fails or their power is cut during a write.
    doomed: BTreeSet<NodeId>,
    /// How many more disks may be replaced by earlier copies. A cluster tolerates this only for a minority at a time.
    pub restores: usize,
}

impl Nemesis {
    /// A nemesis whose faults are determined by `seed`.
    pub fn new(seed: u64) -> Nemesis {
        let mut dice = Dice::new(seed);
        let mut first = |within| Duration::from_millis(dice.below(within));
        let due = [first(LINKS_MS), first(MACHINES_MS), first(CLOCKS_MS)];
        Nemesis { dice, due, down: BTreeMap::new(), doomed: BTreeSet::new(), restores: 0 }
    }

    /// Injects the faults that are due, and returns the nodes to start now. Panics if a node has stopped without a reason.
    pub fn act(&mut self, simulation: &mut Simulation) -> Vec<NodeId> {
        let now = simulation.now();
        for node in simulation.ended() {
            assert!(self.doomed.contains(&node), "node {node} has ended: {:?}", simulation.failure(node));
            self.take_down(simulation, node);
        }
        // A node without power must stop even if it has not tried to write.
        let dark = |node: &&NodeId| simulation.disk(**node).is_off();
        if let Some(node) = self.doomed.iter().find(dark).copied() {
            self.take_down(simulation, node);
        }
        for (at, within) in [LINKS_MS, MACHINES_MS, CLOCKS_MS].into_iter().enumerate() {
            if now >= self.due[at] {
                self.due[at] = now + Duration::from_millis(self.dice.below(within));
                match at {
                    0 => self.change_links(simulation),
                    1 => self.fail_machine(simulation),
                    _ => self.change_clock(simulation),
                }
            }
        }
        if self.down.values().all(|at| *at > now) {
            return Vec::new();
        }
        let due: Vec<_> = self.down.iter().filter(|(_, at)| **at <= now).map(|(node, _)| *node).collect();
        self.down.retain(|_, at| *at > now);
        due
    }

    /// Ends all faults; returns nodes that are to be started.
    pub fn end(&mut self, simulation: &mut Simulation) -> Vec<NodeId> {
        simulation.links.heal();
        simulation.job_time = JOB_TIME;
        for node in simulation.nodes() {
            simulation.set_speed(node, 100);
            simulation.hold_up(node, Duration::ZERO);
            if self.doomed.contains(&node) {
                self.take_down(simulation, node);
            }
        }
        std::mem::take(&mut self.down).into_keys().collect()
    }

    /// Picks a node at random, restricting the choice to leaders half of the time.
    fn victim(&mut self, simulation: &Simulation) -> NodeId {
        let nodes = simulation.nodes();
        let leading: Vec<_> = nodes.iter().copied().filter(|node| simulation.leads(*node)).collect();
        let among = if leading.is_empty() || self.dice.chance(50) { nodes } else { leading };
        among[self.dice.below(among.len() as u64) as usize]
    }

    fn change_links(&mut self, simulation: &mut Simulation) {
        let victim = self.victim(simulation);
        let (mut side, mut others): (Vec<_>, Vec<_>) = (vec![victim], Vec::new());
        simulation.links.heal();
        match self.dice.below(8) {
            0 => {}
            1..=3 => {
                // A random partition into two sides, of which neither need have a majority.
                let company = self.dice.below(60);
                for node in simulation.nodes().into_iter().filter(|node| *node != victim) {
                    if self.dice.chance(company) { side.push(node) } else { others.push(node) }
                }
                simulation.links.partition(&side, &others);
                if self.dice.chance(50) {
                    // With a slow clock, a leader considers itself the leader for longer than the others wait.
                    simulation.set_speed(victim, 25);
                }
            }
            4 => {
                let nodes = simulation.nodes();
                nodes.iter().for_each(|one| simulation.links.partition(&[*one], &nodes));
            }
            5 => simulation.nodes().iter().for_each(|node| simulation.links.cut(victim, *node)),
            6 => simulation.nodes().iter().for_each(|node| simulation.links.cut(*node, victim)),
            _ => {
                simulation.links.loss_percent = self.dice.below(30);
                simulation.links.double_percent = self.dice.below(30);
                simulation.links.delay_max = Duration::from_millis(self.dice.below(60));
            }
        }
    }

    fn fail_machine(&mut self, simulation: &mut Simulation) {
        let victim = self.victim(simulation);
        if !simulation.is_running(victim) {
            return;
        }
        match self.dice.below(if self.restores > 0 { 8 } else { 4 }) {
            4.. if simulation.has_copy(victim) && self.dice.chance(50) => {
                self.restores -= 1;
                self.take_down(simulation, victim);
                simulation.put_copy_back(victim);
            }
            4 | 5 => simulation.copy(victim),
            6.. => {
                simulation.stop_and_copy(victim);
                self.take_down(simulation, victim);
            }
            0 | 1 => self.take_down(simulation, victim),
            2 => {
                simulation.disk(victim).cut_power_after(self.dice.below(30));
                self.doomed.insert(victim);
            }
            _ => {
                simulation.disk(victim).fail_syncs(true);
                self.doomed.insert(victim);
            }
        }
    }

    fn take_down(&mut self, simulation: &mut Simulation, node: NodeId) {
        let residue = [Residue::Nothing, Residue::Some, Residue::All][self.dice.below(3) as usize];
        simulation.cut_power(node, residue);
        simulation.disk(node).fail_syncs(false);
        self.doomed.remove(&node);
        let until = simulation.now() + Duration::from_millis(self.dice.below(DOWN_MS));
        self.down.insert(node, until);
    }

    fn change_clock(&mut self, simulation: &mut Simulation) {
        let victim = self.victim(simulation);
        match self.dice.below(5) {
            // Ticks may come late but hardly ever early, because leases depend on that.
            0 | 1 => simulation.set_speed(victim, 25 + self.dice.below(80) as u32),
            2 | 3 => simulation.hold_up(victim, Duration::from_millis(self.dice.below(4000))),
            // Checkpoints and received snapshots may take longer than an election timeout.
            _ => simulation.job_time = Duration::from_millis(self.dice.below(4000)),
        }
    }
}
