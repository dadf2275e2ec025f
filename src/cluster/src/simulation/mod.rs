//! Runs whole nodes in a simulated cluster, with the real log, state machines, locks and transactions. The clients' view of a
//! table has to be consistent at every consistency level, on every node. Flushes and merges run in the simulation's thread, and
//! index builds are left out.
//!
//! `QUIVER_SEEDS=1000` runs more seeds, and `QUIVER_SEED=7` repeats one.
#![allow(clippy::unwrap_used, clippy::expect_used)] // tests

mod backups;
mod clients;
mod follower;
mod history;
mod leader;
mod maintenance;
mod node;
mod races;
mod renewal;

use crate::planted::{self, Bug};
use clients::Client;
use history::History;
use node::Machine;
use parking_lot::Mutex;
use quiver_base::{Cut, GroupId, NodeId, ReplicaId};
use quiver_raft::Peer;
use quiver_raft::testing::{Dice, Nemesis, Residue, SimulatedClock, Simulation, run_seeds};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::task::JoinHandle;

/// How long faults are injected, counted from the creation of the table.
const TROUBLE: Duration = Duration::from_secs(8);
/// How long any step may take without faults.
const PATIENCE: Duration = Duration::from_secs(60);
/// For each client, the percentage of its requests that are reads.
const CLIENTS: [u64; 6] = [40, 40, 40, 40, 100, 100];
const FIRST_SEED_WITH_CLONES: u64 = 1 << 40;

thread_local! {
    static CLOCK: RefCell<Option<SimulatedClock>> = const { RefCell::new(None) };
}

/// The time of the simulation that runs on this thread.
pub(crate) fn clock() -> Option<SimulatedClock> {
    CLOCK.with_borrow(Clone::clone)
}

/// The running nodes, through which clients find them.
type Directory = Arc<Mutex<BTreeMap<NodeId, Machine>>>;

/// The variant of a run, which its seed determines.
#[derive(Clone, Copy)]
struct Plan {
    nodes: u64,
    /// Transactions send their rows to the log before they commit, as large ones do.
    stages_rows: bool,
    /// A disk is replaced by an older copy of itself.
    is_restored: bool,
    /// In the end all nodes lose power, and start on copies of their disks.
    is_moved: bool,
    /// Clients import, clone and back up the table, and the leader deletes the objects that no shard needs.
    has_clones: bool,
}

impl Plan {
    fn of(seed: u64) -> Plan {
        let nodes = if seed % 4 == 3 { 5 } else { 3 };
        Plan {
            nodes,
            stages_rows: seed % 3 == 2 || (seed >= FIRST_SEED_WITH_CLONES && seed % 3 == 1),
            is_restored: seed % 5 > 2,
            is_moved: seed % 5 == 1,
            has_clones: seed >= FIRST_SEED_WITH_CLONES,
        }
    }
}

struct Simulated {
    simulation: Simulation,
    directory: Directory,
    plan: Plan,
    dice: Dice,
    scratch: TempDir,
    /// The new replica ids of the nodes that came back with an empty disk.
    renewed: BTreeMap<NodeId, ReplicaId>,
    renewals: Vec<JoinHandle<()>>,
}

impl Simulated {
    fn new(seed: u64, bug: Option<Bug>) -> Simulated {
        planted::plant(bug);
        quiver_storage::repeat_ids();
        let (scratch, plan) = (tempfile::tempdir().unwrap(), Plan::of(seed));
        let mut simulation = Simulation::new(seed);
        CLOCK.set(Some(simulation.clock()));
        for id in 1..=plan.nodes {
            simulation.add(NodeId(id), &scratch.path().join(id.to_string()));
        }
        let mut simulated = Simulated {
            simulation,
            directory: Directory::default(),
            plan,
            dice: Dice::new(seed ^ 0xC11E),
            scratch,
            renewed: BTreeMap::new(),
            renewals: Vec::new(),
        };
        (1..=plan.nodes).for_each(|id| simulated.start(NodeId(id)));
        simulated
    }

    fn start(&mut self, id: NodeId) {
        let renewed = self.renewed.get(&id).copied();
        let machine = Machine::start(&mut self.simulation, id, self.plan, renewed, self.scratch.path());
        let machine = machine.unwrap_or_else(|error| panic!("node {id} does not start: {error}"));
        tokio::spawn(leader::follow(machine.clone(), self.simulation.clock()));
        tokio::spawn(maintenance::keep(machine.clone(), self.simulation.clock(), self.plan.has_clones));
        let dice = Dice::new(self.dice.below(u64::MAX));
        follower::start(id, &machine, &self.directory, self.simulation.clock(), dice);
        self.directory.lock().insert(id, machine);
    }

    /// Restarts the nodes whose disk is an older copy with an empty one.
    fn renew_outdated(&mut self) {
        for node in self.simulation.outdated() {
            self.simulation.begin_anew(node);
            let replica = ReplicaId(self.plan.nodes + self.renewals.len() as u64 + 1);
            let old = self.renewed.insert(node, replica).unwrap_or(ReplicaId(node.0));
            self.start(node);
            let (directory, clock) = (self.directory.clone(), self.simulation.clock());
            let renewal = renewal::replace(directory, clock, old, Peer { replica, node });
            self.renewals.push(tokio::spawn(renewal));
        }
    }

    fn move_all(&mut self) {
        for node in self.simulation.nodes() {
            self.simulation.cut_power(node, Residue::Some);
            self.simulation.copy(node);
            self.simulation.put_copy_back(node);
        }
        self.simulation.nodes().into_iter().for_each(|node| self.start(node));
    }

    /// Advances the simulation until a condition holds.
    async fn until(&mut self, what: &str, mut holds: impl FnMut(&Simulated) -> bool) {
        let deadline = self.simulation.now() + PATIENCE;
        while !holds(self) {
            self.simulation.next().await;
            self.renew_outdated();
            if self.simulation.now() >= deadline {
                let nodes =
                    self.directory.lock().values().map(|machine| format!("{machine:?}")).collect::<Vec<_>>();
                panic!("not within {PATIENCE:?}: {what}\n{}", nodes.join("\n"));
            }
        }
    }

    /// Advances the simulation until some work is done.
    async fn finish<T: Send + 'static>(
        &mut self,
        what: &str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let task = tokio::spawn(work);
        self.until(what, |_| task.is_finished()).await;
        task.await.unwrap()
    }

    /// Creates the table, and returns a read snapshot that includes it.
    async fn create_table(&mut self) -> Cut {
        self.finish("a table", clients::create_table(self.directory.clone(), self.simulation.clock())).await
    }

    async fn live_through(&mut self) -> u64 {
        let history = Arc::new(Mutex::new(History::default()));
        let seen = self.create_table().await;

        let end = self.simulation.now() + TROUBLE;
        let mut clients: Vec<_> = (0..)
            .zip(CLIENTS)
            .map(|(id, reads_percent)| {
                let dice = Dice::new(self.dice.below(u64::MAX));
                let (clock, directory) = (self.simulation.clock(), self.directory.clone());
                let client = Client {
                    id,
                    reads_percent,
                    clones: self.plan.has_clones,
                    seen,
                    dice,
                    clock,
                    directory,
                    history: history.clone(),
                };
                tokio::spawn(client.work(end))
            })
            .collect();
        if self.plan.has_clones {
            clients.push(tokio::spawn(backups::take(
                self.directory.clone(),
                self.simulation.clock(),
                history.clone(),
                end,
            )));
        }
        let mut nemesis = Nemesis::new(self.dice.below(u64::MAX));
        nemesis.restores = usize::from(self.plan.is_restored);
        while self.simulation.now() < end {
            self.simulation.next().await;
            self.renew_outdated();
            nemesis.act(&mut self.simulation).into_iter().for_each(|node| self.start(node));
        }
        nemesis.end(&mut self.simulation).into_iter().for_each(|node| self.start(node));
        if self.plan.is_moved {
            self.move_all();
        }
        self.until("answers after all faults", |_| clients.iter().all(|client| client.is_finished())).await;
        for client in clients {
            client.await.unwrap();
        }
        self.until("all nodes take part", |it| it.simulation.all_take_part()).await;
        self.until("new replicas", |it| it.renewals.iter().all(JoinHandle::is_finished)).await;
        if self.plan.has_clones {
            let removal = maintenance::remove_leftovers(self.directory.clone(), self.simulation.clock());
            self.finish("the removal of all objects that the table does not need", removal).await;
        }
        self.compare_states().await;
        for machine in self.directory.lock().values() {
            let objects: Vec<_> = machine.data().shards().iter().flat_map(|shard| shard.objects()).collect();
            assert!(
                machine.data().env.objects.absent_among(&objects).unwrap().is_empty(),
                "a needed object was deleted"
            );
        }
        let history = history.lock();
        history.check();
        self.simulation.note(&*history);
        self.simulation.trace()
    }

    /// Checks that every replica reaches the same state, byte for byte.
    async fn compare_states(&mut self) {
        self.directory.lock().values().for_each(|machine| machine.watcher.watch());
        let writer = tokio::spawn(clients::touch(self.directory.clone(), self.simulation.clock()));
        self.until("equal indexes", |it| {
            let directory = it.directory.lock();
            let indexes = |machine: &Machine| {
                machine.watcher.states().into_iter().map(|(id, (at, _))| (id, at)).collect()
            };
            let all: Vec<BTreeMap<GroupId, _>> = directory.values().map(indexes).collect();
            all[0].len() == 2 && all.iter().all(|indexes| *indexes == all[0])
        })
        .await;
        writer.abort();
        let directory = self.directory.lock();
        let first = directory[&NodeId(1)].watcher.states();
        for (id, machine) in directory.iter() {
            for (group, (index, state)) in machine.watcher.states() {
                assert!(state == first[&group].1, "group {group} differs at {index} on node {id}");
            }
        }
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(work)
}

/// Runs one seed, and returns its trace.
fn run(seed: u64, bug: Option<Bug>) -> u64 {
    block_on(async { Simulated::new(seed, bug).live_through().await })
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 1..3 {
        assert_eq!(run(seed, None), run(seed, None), "seed {seed}");
    }
}

#[test]
fn transactions_keep_their_promises_in_a_simulated_cluster() {
    run_seeds(10, |seed| _ = run(seed, None));
}

#[test]
fn imports_and_clones_lose_nothing_and_leave_nothing_in_a_simulated_cluster() {
    run_seeds(3, |seed| _ = run(FIRST_SEED_WITH_CLONES | seed, None));
}
