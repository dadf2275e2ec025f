//! A test cluster of three nodes in one process. It runs the real log, shard and transaction code over an in-memory network
//! instead of sockets.

#![allow(clippy::expect_used)] // a broken test set-up is a failed test

use crate::cluster::Cluster;
use crate::cluster::open::{FirstStart, Seat};
use crate::config::ClusterConfig;
use crate::data_directory::DataDirectory;
use crate::watched::Watcher;
use quiver_base::{GroupId, MemoryBudget, NodeId, ReplicaId, Result, SqlState};
use quiver_raft::testing::{Network, PATIENCE};
use quiver_raft::{Peer, RaftConfig};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Nodes that share a network and an object store. Each has its own data directory.
pub struct Nodes {
    network: Network,
    objects: TempDir,
    members: BTreeMap<u64, Member>,
    change: fn(&mut ClusterConfig),
}

struct Member {
    cluster: Option<Arc<Cluster>>,
    dir: TempDir,
    watcher: Watcher,
}

/// Opens the data directory of a node that belongs to a cluster. No leader is elected yet.
pub(crate) async fn open_seat(config: ClusterConfig, seat: Seat) -> Result<Arc<Cluster>> {
    let directory = DataDirectory::open(&config.data_dir)?;
    Cluster::open_directory(config, directory, seat).await
}

impl Nodes {
    /// Starts three nodes that replicate every group. No leader is elected yet.
    pub async fn start(seed: u64, change: fn(&mut ClusterConfig)) -> Nodes {
        let objects = tempfile::tempdir().expect("a folder for objects");
        let mut nodes = Nodes { network: Network::new(seed), objects, members: BTreeMap::new(), change };
        let peers: Vec<Peer> = (1..=3).map(|id| Peer { replica: ReplicaId(id), node: NodeId(id) }).collect();
        for id in 1..=3 {
            nodes.add(id, FirstStart::Together(peers.clone())).await;
        }
        nodes
    }

    async fn add(&mut self, id: u64, first_start: FirstStart) {
        let dir = tempfile::tempdir().expect("a data folder");
        let member = Member { cluster: None, dir, watcher: Watcher::default() };
        self.members.insert(id, member);
        self.open(id, first_start).await;
    }

    async fn open(&mut self, id: u64, first_start: FirstStart) {
        let member = self.members.get_mut(&id).expect("a member");
        let mut config = ClusterConfig::new(member.dir.path(), MemoryBudget::unlimited());
        config.object_store = Some(format!("file://{}", self.objects.path().display()));
        config.background_threads = 1;
        (self.change)(&mut config);
        let watcher = member.watcher.clone();
        let seat = Seat {
            node: Some(NodeId(id)),
            nodes: None,
            store_use: crate::cluster::open::StoreUse::Claim,
            wire: self.network.wire(NodeId(id)),
            first_start,
            tune: |raft| {
                let fast = RaftConfig::for_tests(raft.node, raft.dir.clone());
                *raft = RaftConfig { log_bytes_max: raft.log_bytes_max, ..fast };
            },
            wrap: Box::new(move |machine| watcher.over(machine)),
        };
        let cluster = open_seat(config, seat).await.expect("the node opens");
        self.network.attach(&cluster.replica.proposer.raft().expect("it runs"));
        crate::cluster::maintenance::Scheduler::start(&cluster);
        member.cluster = Some(cluster);
    }

    /// A running node.
    pub fn node(&self, id: u64) -> Arc<Cluster> {
        self.members[&id].cluster.clone().expect("a running node")
    }

    /// Makes a node leader of every group.
    pub async fn lead(&self, id: u64) -> Arc<Cluster> {
        let deadline = Instant::now() + PATIENCE;
        let cluster = self.node(id);
        let groups: Vec<GroupId> =
            std::iter::once(GroupId::META).chain(cluster.replica.data.keys().copied()).collect();
        loop {
            let mut missing = 0;
            for group in &groups {
                missing += usize::from(!self.ask_to_lead(&cluster, *group).await);
            }
            if missing == 0 && cluster.election().lead().await.is_ok() {
                return cluster;
            }
            assert!(Instant::now() < deadline, "node {id} was not elected");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Asks the current leader to transfer its leadership to the node, or starts an election if there is no leader. Returns
    /// whether the node is already the leader.
    async fn ask_to_lead(&self, cluster: &Cluster, group: GroupId) -> bool {
        let raft = cluster.replica.proposer.raft().expect("it runs");
        if raft.is_leader(group) {
            return true;
        }
        let others =
            self.members.values().filter_map(|member| member.cluster.as_ref()?.replica.proposer.raft().ok());
        let to = raft.status(group).map(|status| status.replica);
        // Refusals are expected: the leader may be cut off, or another node may be about to win an election.
        match (others.into_iter().find(|other| other.is_leader(group)), to) {
            (Some(leader), Some(to)) => drop(leader.transfer_leader(group, to).await),
            _ => drop(raft.campaign(group).await),
        }
        false
    }

    /// Stops a node without notifying the others.
    pub async fn stop(&mut self, id: u64) {
        self.network.detach(NodeId(id));
        if let Some(cluster) = self.members.get_mut(&id).and_then(|member| member.cluster.take()) {
            cluster.abandon().await;
        }
    }

    /// Starts a stopped node again from its disk.
    pub async fn restart(&mut self, id: u64) {
        self.open(id, FirstStart::Alone).await;
    }

    /// Simulates the loss of a stopped node's disk. The leader replaces the node's replicas with new ones, which start as
    /// learners and then become voters.
    pub async fn replace(&mut self, leader: u64, id: u64, replica: ReplicaId) {
        let leading = self.lead(leader).await;
        let raft = leading.replica.proposer.raft().expect("it runs");
        let groups: Vec<GroupId> =
            std::iter::once(GroupId::META).chain(leading.replica.data.keys().copied()).collect();
        for group in &groups {
            raft.remove(*group, ReplicaId(id)).await.expect("the lost replica is removed");
        }
        self.add(id, FirstStart::Join(replica)).await;
        for group in groups {
            while let Err(error) = raft.add_learner(group, Peer { replica, node: NodeId(id) }).await {
                // On a busy machine, the leader can lose its leadership.
                assert_eq!(error.state(), SqlState::CANNOT_CONNECT_NOW, "{error}");
                self.lead(leader).await;
            }
            let deadline = Instant::now() + PATIENCE;
            while let Err(error) = raft.promote(group, replica).await {
                assert_eq!(error.state(), SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "{error}");
                assert!(
                    Instant::now() < deadline,
                    "it never caught up: {:?}, {:?}",
                    self.node(id).replica.proposer.raft().map(|raft| (raft.status(group), raft.failure())),
                    raft.status(group)
                );
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }

    /// Cuts a node off from the others.
    pub fn isolate(&self, id: u64) {
        let others: Vec<NodeId> =
            self.members.keys().filter(|other| **other != id).map(|id| NodeId(*id)).collect();
        self.network.partition(&[NodeId(id)], &others);
    }

    /// Ends all network partitions.
    pub fn heal(&self) {
        self.network.heal();
    }

    /// Waits until all running nodes have the same state of every group, byte for byte. `write` must append to each group.
    pub async fn assert_equal_states(&self, write: impl AsyncFn()) {
        let running = || self.members.values().filter(|member| member.cluster.is_some());
        running().for_each(|member| member.watcher.watch());
        let deadline = Instant::now() + PATIENCE;
        loop {
            write().await;
            tokio::time::sleep(Duration::from_millis(100)).await;
            let states: Vec<_> = running().map(|member| member.watcher.states()).collect();
            let indexes =
                |at: usize| states[at].iter().map(|(id, (index, _))| (*id, *index)).collect::<Vec<_>>();
            let groups = self.node(*self.members.keys().next().expect("a node")).replica.data.len() + 1;
            if states[0].len() == groups && (1..states.len()).all(|at| indexes(at) == indexes(0)) {
                for (at, state) in states.iter().enumerate() {
                    for (group, (index, bytes)) in state {
                        assert!(
                            bytes == &states[0][group].1,
                            "group {group} differs at {index} on node {}",
                            at + 1
                        );
                    }
                }
                return;
            }
            assert!(Instant::now() < deadline, "the nodes did not come to the same index");
        }
    }
}
