//! Simulates disks that are copied and later restored, and the protocol that keeps such a node from voting. As in a real server,
//! other nodes must confirm each start; see `quiver_raft::Incarnations`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quiver_base::{GroupId, NodeId, Result};

use super::{Event, Member, Simulation};
use crate::incarnation::{Incarnation, Incarnations};
use crate::testing::Residue;
use crate::{LogEnd, Status};

/// The interval between two rounds of requests for confirmation.
const ROUND: Duration = Duration::from_millis(100);

/// A node's right to take part.
#[derive(Default)]
pub(super) struct Standing {
    incarnations: Option<Incarnations>,
    takes_part: bool,
    /// Stands for the directory's creation time. It changes each time that a copy is restored.
    made: u64,
    /// Raised when the node starts over with an empty disk, so that the others treat it as a different node.
    identity: u64,
    /// The floors that the node's logs still have to reach.
    floors: BTreeMap<GroupId, LogEnd>,
}

impl Standing {
    /// The identity and incarnation that the node's frames carry, or `None` if it may not send any.
    pub(super) fn sender(&self) -> Option<(u64, Incarnation)> {
        let own = self.incarnations.as_ref().filter(|_| self.takes_part)?.own();
        Some((self.identity, own))
    }

    /// Whether to accept a frame. Its sender's incarnation is recorded durably first.
    pub(super) fn lets_in(&mut self, from: NodeId, (identity, said): (u64, Incarnation)) -> bool {
        self.takes_part && self.hears(from, identity, said) == Some(true)
    }

    /// Whether this node confirms another node's incarnation. `None` if its disk fails.
    fn hears(&mut self, from: NodeId, identity: u64, said: Incarnation) -> Option<bool> {
        let from = NodeId(from.0 + (identity << 32));
        self.incarnations.as_mut()?.hear(from, said, "").ok()
    }
}

impl Member {
    fn copy_place(&self) -> PathBuf {
        self.dir.with_extension("copy")
    }

    /// Begins an incarnation, which no node has confirmed yet.
    pub(super) fn begin(&mut self, token: u64) -> Result<()> {
        let dir = self.dir.join("raft");
        let begun =
            Incarnations::begin(Arc::new(self.fs.clone()), &dir, self.standing.made + 1, false, token)?;
        self.standing.floors.clear();
        (self.standing.incarnations, self.standing.takes_part) = (Some(begun), false);
        Ok(())
    }
}

impl Simulation {
    /// Shuts a node down cleanly and copies its disk.
    pub fn stop_and_copy(&mut self, node: NodeId) {
        if let Some((raft, _)) = &self.member(node).running {
            raft.stop();
        }
        if let Some(incarnations) = &mut self.member(node).standing.incarnations {
            let _its_disk_has_failed = incarnations.close();
        }
        self.cut_power(node, Residue::All);
        self.copy(node);
    }

    /// Copies the disk of a node, which may be running.
    pub fn copy(&mut self, node: NodeId) {
        let member = self.member(node);
        replace(&member.dir, &member.copy_place());
    }

    /// Whether there is a copy of the node's disk.
    pub fn has_copy(&self, node: NodeId) -> bool {
        self.members[&node].copy_place().exists()
    }

    /// Replaces a node's disk with its copy. The node must be off.
    pub fn put_copy_back(&mut self, node: NodeId) {
        self.roll_back(node);
        self.member(node).standing.made += 1;
    }

    /// Like [`Simulation::put_copy_back`], but as a file system snapshot does it: nothing on the disk shows that it is a copy.
    pub fn roll_back(&mut self, node: NodeId) {
        let member = self.member(node);
        assert!(member.running.is_none());
        replace(&member.copy_place(), &member.dir);
    }

    /// Empties a node's disk, so that the node comes back under a new identity.
    pub fn begin_anew(&mut self, node: NodeId) {
        self.cut_power(node, Residue::All);
        let member = self.member(node);
        member.fs.fail_syncs(false);
        std::fs::remove_dir_all(&member.dir).unwrap();
        member.standing.identity += 1;
    }

    /// Whether every node's incarnation has been confirmed.
    pub fn all_take_part(&self) -> bool {
        self.members.values().all(|member| member.standing.takes_part)
    }

    /// The nodes whose disks turned out to be older copies since the last call. They do not take part in the cluster.
    pub fn outdated(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.outdated)
    }

    /// Asks all reachable nodes to confirm a node's incarnation.
    pub(super) fn ask_for_consent(&mut self, node: NodeId) {
        let member = &self.members[&node];
        let Some((raft, _)) = &member.running else { return };
        let (raft, statuses) = (raft.clone(), raft.statuses());
        if member.standing.takes_part {
            return self.look_at_floors(node, &statuses);
        }
        let Some(incarnations) = member.standing.incarnations.as_ref() else { return };
        let needs_floor = incarnations.needs_floor() && !self.trusts_copies;
        let (identity, own) = (member.standing.identity, incarnations.own());
        let mut is_outdated = incarnations.is_outdated();
        if statuses.is_empty() || statuses.iter().any(|status| status.applied < status.commit) {
            return self.plan(ROUND, Event::Consent(node));
        }
        let needed =
            incarnations.needed(statuses.iter().map(|status| status.voters.len()).max().unwrap_or(0));
        let (mut agreed, mut answers) = (0, Vec::new());
        for other in self.nodes().into_iter().filter(|other| *other != node) {
            let links = [(node, other), (other, node)];
            let is_reached =
                links.iter().all(|(from, to)| !self.links.delays(*from, *to, &mut self.dice).is_empty());
            let other = self.member(other);
            if is_reached && let Some((raft, _)) = &other.running {
                answers.extend(raft.statuses());
                let answer = other.standing.hears(node, identity, own);
                agreed += usize::from(answer == Some(true));
                is_outdated |= answer == Some(false);
            }
        }
        if self.trusts_copies {
            (is_outdated, agreed) = (false, needed);
        }
        if is_outdated || needs_floor && answers.iter().any(|status| status.leader == Some(status.replica)) {
            return self.outdated.push(node);
        }
        if needs_floor {
            let Some(floors) = floors(&statuses, &answers) else {
                return self.plan(ROUND, Event::Consent(node));
            };
            if floors.iter().any(|(group, floor)| raft.set_floor(*group, *floor).is_err()) {
                return;
            }
            self.member(node).standing.floors = floors;
        }
        let standing = &mut self.member(node).standing;
        let confirm = |incarnations: &mut Incarnations| incarnations.confirm().is_ok();
        standing.takes_part = agreed >= needed && standing.incarnations.as_mut().is_some_and(confirm);
        if !standing.takes_part || needs_floor {
            self.plan(ROUND, Event::Consent(node));
        }
    }

    /// Records that a restored node has reached its floors, or schedules another check.
    fn look_at_floors(&mut self, node: NodeId, statuses: &[Status]) {
        let standing = &mut self.member(node).standing;
        let is_reached = |status: &Status| {
            standing.floors.get(&status.group).is_none_or(|floor| LogEnd::of(status).covers(*floor))
        };
        let is_noted = statuses.iter().all(is_reached)
            && standing.incarnations.as_mut().is_some_and(|incarnations| incarnations.reach_floor().is_ok());
        if !is_noted {
            self.plan(ROUND, Event::Consent(node));
        }
    }
}

/// The floor of each group, if all of its other voters have answered.
fn floors(own: &[Status], answers: &[Status]) -> Option<BTreeMap<GroupId, LogEnd>> {
    let floor = |own: &Status| {
        let all: Vec<&Status> = answers.iter().filter(|it| it.group == own.group).chain([own]).collect();
        let mut voters = all.iter().flat_map(|status| &status.voters);
        let is_complete = voters.all(|voter| all.iter().any(|status| status.replica == *voter));
        let floor = all.iter().map(|status| LogEnd::of(status)).reduce(LogEnd::join)?;
        is_complete.then_some((own.group, floor))
    };
    own.iter().map(floor).collect()
}

/// Replaces the directory `to` with a copy of `from`.
fn replace(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let place = to.join(path.file_name().unwrap());
        if path.is_dir() {
            replace(&path, &place);
        } else {
            std::fs::copy(&path, place).unwrap();
        }
    }
}
