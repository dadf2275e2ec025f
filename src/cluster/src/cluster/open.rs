//! Opens a data directory as a cluster: opens the Raft log, attaches a state machine to every group, and replays the log.

use crate::cluster::{Cluster, ownership};
use crate::config::ClusterConfig;
use crate::data::{DataGroup, DataMachine};
use crate::data_directory::DataDirectory;
use crate::meta::{MetaGroup, MetaMachine};
use crate::nodes::Nodes;
use crate::oracle::Oracle;
use crate::replica::Opened;
use quiver_base::{DiskSpace, Error, GroupId, NodeId, ReplicaId, Result, SqlState};
use quiver_raft::{
    DiskFs, FileCheckpoints, NoWire, Peer, RaftConfig, RaftNode, ReservedFs, StateMachine, Wire,
};
use quiver_storage::objects::ObjectsOptions;
use quiver_storage::{Objects, StorageEnv};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The replica id of a node in every group that it created alone.
pub(crate) const FIRST_REPLICA: ReplicaId = ReplicaId(1);

/// How a node is connected to other nodes when it opens.
pub(crate) struct Seat {
    /// The node id, if the caller overrides that of the data directory.
    pub(crate) node: Option<NodeId>,
    pub(crate) wire: Arc<dyn Wire>,
    pub(crate) first_start: FirstStart,
    /// Changes Raft's settings.
    pub(crate) tune: fn(&mut RaftConfig),
    /// Wraps each state machine.
    pub(crate) wrap: Wrap,
    /// The connections to the other nodes.
    pub(crate) nodes: Option<Arc<Nodes>>,
    pub(crate) store_use: StoreUse,
}

/// What a node does about the ownership of its object store when it opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreUse {
    /// The node marks a new store as its own, and refuses a store of another cluster or of a later history.
    Claim,
    /// The node takes the store over from its former cluster.
    TakeOver,
    /// The node only compares the store with its log.
    Inspect,
}

type Wrap = Box<dyn Fn(Box<dyn StateMachine>) -> Box<dyn StateMachine> + Send>;

/// What a node does with a group that is not in its log.
#[derive(Clone, Debug)]
pub(crate) enum FirstStart {
    /// Creates the group as its only replica.
    Alone,
    /// Creates the group together with these peers, which do the same.
    #[cfg_attr(
        not(any(test, feature = "testing")),
        expect(dead_code, reason = "a cluster begins with one node; tests begin with several")
    )]
    Together(Vec<Peer>),
    /// Joins the group as this replica, and waits for the leader to send its state.
    Join(ReplicaId),
}

impl Seat {
    /// The settings for a single node.
    pub(crate) fn alone() -> Seat {
        Seat {
            node: None,
            wire: Arc::new(NoWire),
            first_start: FirstStart::Alone,
            tune: |_| {},
            wrap: Box::new(|machine| machine),
            nodes: None,
            store_use: StoreUse::Claim,
        }
    }
}

impl Cluster {
    /// Opens the object store and the log. No leader is elected yet.
    pub(crate) async fn open_directory(
        mut config: ClusterConfig,
        directory: DataDirectory,
        seat: Seat,
    ) -> Result<Arc<Cluster>> {
        let url = match &config.object_store {
            Some(url) => url.clone(),
            None => local_url(&directory)?,
        };
        let elsewhere = config.object_store.as_deref().and_then(|url| url.strip_prefix("file://"));
        let disk = DiskSpace::open(&config.data_dir, elsewhere.map(Path::new), config.disk_reserve)?;
        fit_to_disk(&mut config, disk.total());
        let options = ObjectsOptions {
            cache_bytes_max: config.cache_bytes_max,
            ..ObjectsOptions::new(directory.cache())
        };
        let objects = Objects::open_async(&url, options).await?;
        objects.set_disk(disk.clone());
        let (store_use, has_history) = (seat.store_use, seat.node.is_none() && config.object_store.is_some());
        // Only tests choose node ids, and they keep their clusters apart themselves.
        if seat.node.is_none() {
            let (objects, id) = (objects.clone(), NodeId(directory.cluster()));
            // A node that joins a cluster with a shared store finds the cluster's mark there.
            let joins_store = directory.joined.is_some() && config.object_store.is_some();
            let is_new = directory.groups == 0 && !joins_store;
            let claimed = tokio::task::spawn_blocking(move || match store_use {
                StoreUse::Claim => ownership::claim(&objects, &url, id, is_new),
                StoreUse::TakeOver => ownership::take_over(&objects, id),
                StoreUse::Inspect => Ok(()),
            });
            let claimed = claimed.await;
            claimed.map_err(|panic| Error::internal(format!("could not start the node: {panic}")))??;
        }
        let env = StorageEnv::new(objects, config.memory.clone(), config.storage.clone());
        let opening =
            tokio::task::spawn_blocking(move || Opened::new(config, directory, disk, env, &seat)).await;
        let opened =
            opening.map_err(|panic| Error::internal(format!("could not start the node: {panic}")))??;
        let cluster = Arc::new(Cluster::of(opened));
        if has_history {
            cluster.history.open(store_use != StoreUse::Claim)?;
            if store_use == StoreUse::Claim {
                cluster.bucket.open()?;
            }
        }
        Ok(cluster)
    }
}

/// The tick of Raft's clock on a node that can have peers.
const TICK: Duration = Duration::from_millis(50);

/// A log file is no larger than the disk's size divided by this.
const SMALL_DISK_FILES: u64 = 64;

/// The cached log entries of a group, which the memory budget does not count, take at most the memory limit divided by this.
const LOG_CACHE_SHARE: usize = 32;

/// The room that a log entry has for the command, in addition to the largest row.
const ENTRY_HEAD_BYTES: usize = 64 << 10;

/// Lowers the limits of the log and the memtables on a small disk, which must also hold a checkpoint of those rows. From 2 GB on,
/// this changes no default.
fn fit_to_disk(config: &mut ClusterConfig, total: u64) {
    config.log_bytes_max = config.log_bytes_max.min(total / 8);
    let memtable_bytes = usize::try_from(total / 32).unwrap_or(usize::MAX);
    config.storage.memtable_bytes_max = config.storage.memtable_bytes_max.min(memtable_bytes);
}

pub(crate) fn local_url(directory: &DataDirectory) -> Result<String> {
    let objects =
        std::path::absolute(directory.objects()).map_err(|cause| Error::io("data directory", cause))?;
    Ok(format!("file://{}", objects.display()))
}

impl Opened {
    fn new(
        config: ClusterConfig,
        mut directory: DataDirectory,
        disk: Arc<DiskSpace>,
        env: Arc<StorageEnv>,
        seat: &Seat,
    ) -> Result<Opened> {
        let checkpoints = Arc::new(FileCheckpoints::open(directory.checkpoints(), Arc::new(DiskFs))?);
        let node = seat.node.unwrap_or(directory.node);
        let mut raft_config = RaftConfig {
            log_bytes_max: config.log_bytes_max,
            max_entry_bytes: config.row_bytes_max + ENTRY_HEAD_BYTES,
            is_archived: config.archive.is_some(),
            disk: Some(disk.clone()),
            ..RaftConfig::new(node, directory.raft())
        };
        raft_config.log_file_bytes = raft_config.log_file_bytes.min(disk.total() / SMALL_DISK_FILES);
        raft_config.cache_bytes = raft_config.cache_bytes.min(config.memory.limit_bytes() / LOG_CACHE_SHARE);
        if seat.nodes.is_some() {
            // The loss of a leader is detected after 0.8 to 1.2 seconds.
            (raft_config.tick, raft_config.election_ticks) = (TICK, 16);
            (raft_config.outcome_ticks, raft_config.snapshot_ticks) = (80, 200);
        }
        (seat.tune)(&mut raft_config);
        let fs = Arc::new(ReservedFs(disk.clone()));
        let raft = RaftNode::open(raft_config, fs, checkpoints, seat.wire.clone())?;
        let oracle = Arc::new(Oracle::default());
        let meta = MetaGroup::new(oracle.clone());
        let groups =
            if directory.groups == 0 { u64::from(config.data_groups.max(1)) + 1 } else { directory.groups };
        open_group(&raft, &directory, seat, GroupId::META, MetaMachine::new(meta.clone()))?;
        let mut data = BTreeMap::new();
        for id in (1..groups).map(GroupId) {
            let group = DataGroup::new(id, env.clone(), oracle.clone());
            open_group(&raft, &directory, seat, id, DataMachine::new(group.clone()))?;
            data.insert(id, group);
        }
        if directory.groups == 0 {
            directory.set_groups(groups)?;
        }
        Ok(Opened { config, directory, disk, raft, oracle, meta, data, nodes: seat.nodes.clone() })
    }
}

/// Opens a group of the log, or creates it if the data directory is new.
fn open_group(
    raft: &RaftNode,
    directory: &DataDirectory,
    seat: &Seat,
    id: GroupId,
    machine: Box<dyn StateMachine>,
) -> Result<()> {
    let machine = (seat.wrap)(machine);
    if raft.stored_groups().contains(&id) {
        return raft.open_group(id, machine);
    }
    if directory.groups != 0 {
        return Err(Error::corrupt(format!(
            "group {id} is missing in the log \"{}\"",
            directory.raft().display()
        )));
    }
    match &seat.first_start {
        FirstStart::Alone if directory.joined.is_some() => {
            let message = "this node was stopped before it finished joining a cluster";
            Err(Error::new(SqlState::CONFIG_FILE_ERROR, message)
                .with_hint("Start it with --join, or with an empty data directory."))
        }
        FirstStart::Alone => {
            raft.create_group(id, &[Peer { replica: FIRST_REPLICA, node: raft.node() }], machine)
        }
        FirstStart::Together(peers) => raft.create_group(id, peers, machine),
        FirstStart::Join(replica) => raft.join_group(id, *replica, machine),
    }
}
