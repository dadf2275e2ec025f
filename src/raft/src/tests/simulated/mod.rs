//! Checks random runs of a simulated cluster. `QUIVER_SEEDS=5000` runs more seeds, and `QUIVER_SEED=7` repeats one.

mod clients;
mod history;
mod leases;
mod operator;
mod restored;

use std::collections::BTreeMap;

use clients::Client;
use history::History;
use operator::Operator;
use tempfile::TempDir;

use super::*;
use crate::Status;
use crate::testing::{Bug, Dice, Nemesis, SimulatedClock, Simulation, find_failure, run_seeds};

/// How long faults are injected.
const TROUBLE: Duration = Duration::from_secs(12);
/// How long the cluster may take to recover afterwards.
const RECOVERY: Duration = Duration::from_secs(60);
const CLIENTS: u64 = 4;

/// The nodes that clients can reach.
type Directory = Arc<Mutex<BTreeMap<NodeId, (RaftNode, Journal)>>>;

/// The role that a node takes at startup if it has no stored replica of the group.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Seat {
    /// One of the first voters.
    Founder,
    /// A replica that is filled by the leader.
    Replica(ReplicaId),
    /// The node is not a member of the group.
    None,
    /// The node has lost its replica, which is still a member of the group.
    Lost(ReplicaId),
}

impl Seat {
    /// The replica that a node has or had.
    fn replica(self, node: NodeId) -> ReplicaId {
        match self {
            Seat::Replica(replica) | Seat::Lost(replica) => replica,
            Seat::Founder | Seat::None => ReplicaId(node.0),
        }
    }
}

type Seats = Arc<Mutex<BTreeMap<NodeId, Seat>>>;

/// The parameters of a run.
#[derive(Clone, Copy)]
struct Plan {
    voters: u64,
    learners: u64,
    /// Leaders are moved and replicas replaced.
    is_operated: bool,
    /// A disk is replaced by an older copy of itself.
    is_restored: bool,
    bug: Option<Bug>,
}

/// Runs one simulation and returns its trace.
fn run(seed: u64, plan: Plan) -> u64 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    runtime.block_on(async {
        let mut cluster = Cluster::new(seed, plan);
        cluster.live_through(seed).await
    })
}

struct Cluster {
    simulation: Simulation,
    directory: Directory,
    seats: Seats,
    plan: Plan,
    _disks: TempDir,
}

impl Cluster {
    fn new(seed: u64, plan: Plan) -> Cluster {
        let disks = tempfile::tempdir().unwrap();
        let mut simulation = Simulation::new(seed);
        let nodes = 1..=plan.voters + plan.learners;
        let seats = Seats::default();
        for id in nodes.clone() {
            simulation.add(NodeId(id), &disks.path().join(id.to_string()));
            let seat = if id <= plan.voters { Seat::Founder } else { Seat::Replica(ReplicaId(id)) };
            seats.lock().insert(NodeId(id), seat);
        }
        let mut cluster = Cluster { simulation, directory: Directory::default(), seats, plan, _disks: disks };
        nodes.for_each(|id| cluster.start(NodeId(id)));
        cluster
    }

    /// Starts a node, and panics if that fails.
    fn start(&mut self, id: NodeId) {
        let plan = self.plan;
        // Small enough that followers need snapshots.
        let change = |config: &mut RaftConfig| {
            (config.log_bytes_max, config.log_file_bytes, config.keep_bytes) = (2 << 10, 4 << 10, 1 << 10);
            if plan.is_operated {
                // Followers then often lag by more than may be in flight to them.
                config.max_inflight_bytes = 100;
            }
            config.bug = plan.bug;
        };
        let journal = Journal::default();
        let opened = self.simulation.start(id, change).and_then(|node| {
            let machine = Box::new(journal.clone());
            let seat = self.seats.lock()[&id];
            match seat {
                _ if node.stored_groups().contains(&GROUP) => node.open_group(GROUP, machine)?,
                Seat::Founder => {
                    let voters: Vec<_> = (1..=plan.voters).map(peer).collect();
                    node.create_group(GROUP, &voters, machine)?;
                }
                Seat::Replica(replica) => node.join_group(GROUP, replica, machine)?,
                Seat::None | Seat::Lost(_) => {}
            }
            Ok(node)
        });
        match opened {
            Ok(node) => drop(self.directory.lock().insert(id, (node, journal))),
            Err(e) => panic!("node {id} does not start: {e}"),
        }
    }

    async fn live_through(&mut self, seed: u64) -> u64 {
        let history = Arc::new(Mutex::new(History::default()));
        let mut dice = Dice::new(seed ^ 0xC11E);
        let mut tasks: Vec<_> = (0..CLIENTS)
            .map(|id| {
                let client = Client {
                    id,
                    dice: Dice::new(dice.below(u64::MAX)),
                    clock: self.simulation.clock(),
                    directory: self.directory.clone(),
                    history: history.clone(),
                };
                tokio::spawn(client.work())
            })
            .collect();
        let operator = Operator {
            dice: Dice::new(dice.below(u64::MAX)),
            clock: self.simulation.clock(),
            directory: self.directory.clone(),
            seats: self.seats.clone(),
            next_replica: self.plan.voters + self.plan.learners + 1,
        };
        tasks.push(tokio::spawn(operator.work(self.plan)));
        let mut nemesis = Nemesis::new(dice.below(u64::MAX));
        nemesis.restores = usize::from(self.plan.is_restored);
        while self.simulation.now() < TROUBLE {
            self.simulation.next().await;
            self.check_leases();
            self.renew_outdated();
            for node in nemesis.act(&mut self.simulation) {
                self.start(node);
            }
        }
        for node in nemesis.end(&mut self.simulation) {
            self.start(node);
        }
        self.until("all clients have answers", |_| tasks.iter().all(|task| task.is_finished())).await;
        for task in tasks {
            task.await.unwrap();
        }
        self.until("all replicas have the same state", Cluster::agrees).await;
        let end = self.directory.lock()[&NodeId(1)].1.texts();
        history.lock().check(&end);
        self.simulation.note(end);
        self.simulation.trace()
    }

    /// Restarts nodes whose disk is an older copy with an empty disk. The operator then replaces their replicas.
    fn renew_outdated(&mut self) {
        for node in self.simulation.outdated() {
            self.simulation.begin_anew(node);
            let seat = self.seats.lock()[&node];
            self.seats.lock().insert(node, Seat::Lost(seat.replica(node)));
            self.start(node);
        }
    }

    /// Panics if a node holds a lease although a later leader has been elected.
    fn check_leases(&self) {
        let directory = self.directory.lock();
        let leaders: Vec<_> =
            directory.values().filter_map(|(node, _)| Some((node.leader_term(GROUP)?, node))).collect();
        let last = leaders.iter().map(|(term, _)| *term).max();
        for (term, node) in leaders {
            // Checking the lease also keeps it renewed.
            let holds = node.holds_lease(GROUP);
            assert!(!holds || Some(term) == last, "node {} is not the last leader", node.node());
        }
    }

    /// Runs the simulation until a condition holds. Called when no faults are being injected.
    async fn until(&mut self, what: &str, holds: impl Fn(&Cluster) -> bool) {
        while !holds(self) {
            self.simulation.next().await;
            self.renew_outdated();
            assert!(self.simulation.now() < TROUBLE + RECOVERY, "not in time: {what}\n{}", self.describe());
        }
    }

    fn describe(&self) -> String {
        let describe = |(node, journal): &(RaftNode, Journal)| {
            format!("{} entries, {:?}\n", journal.texts().len(), node.status(GROUP))
        };
        self.directory.lock().values().map(describe).collect()
    }

    fn agrees(&self) -> bool {
        let directory = self.directory.lock();
        let entries = |journal: &Journal| journal.with(|state| state.entries.clone());
        let first = entries(&directory[&NodeId(1)].1);
        directory.values().all(|(_, journal)| entries(journal) == first)
    }
}

const SOUND: Plan = Plan { voters: 3, learners: 0, is_operated: false, is_restored: false, bug: None };

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..4 {
        let plan = Plan { learners: 1, is_operated: true, ..SOUND };
        assert_eq!(run(seed, plan), run(seed, plan), "seed {seed}");
    }
}

#[test]
fn a_simulated_cluster_keeps_its_promises() {
    run_seeds(50, |seed| {
        let (voters, learners) = [(3, 0), (3, 1), (5, 0), (1, 2)][seed as usize % 4];
        run(seed, Plan { voters, learners, is_operated: seed % 3 == 0, ..SOUND });
    });
}

#[test]
fn older_copies_of_disks_lose_nothing() {
    run_seeds(35, |seed| {
        let voters = if seed % 4 == 0 { 5 } else { 3 };
        run(seed, Plan { voters, is_restored: true, ..SOUND });
    });
}

/// Whether 300 seeds are enough to find an injected bug. Typically one seed in ten does; the rarest bug needs one in forty.
fn is_found(bug: Bug) -> bool {
    let plan = Plan { learners: 2, bug: Some(bug), ..SOUND };
    find_failure(0..300, |seed| _ = run(seed, plan)).is_some()
}

#[test]
fn a_log_that_is_not_synced_is_found() {
    assert!(is_found(Bug::UnsyncedLog));
}

#[test]
fn a_learners_vote_that_counts_is_found() {
    assert!(is_found(Bug::LearnersVote));
}

#[test]
fn a_lease_that_is_trusted_too_long_is_found() {
    assert!(is_found(Bug::LongLease));
}
