//! From a data folder to a cluster: opens the log, puts a state machine behind every group, replays.

use crate::cluster::{Cluster, ownership};
use crate::config::ClusterConfig;
use crate::data::{DataGroup, DataMachine};
use crate::folder::Folder;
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

/// This node's replica of every group that it made alone.
pub(crate) const FIRST_REPLICA: ReplicaId = ReplicaId(1);

/// A node's place among others.
pub(crate) struct Seat {
    /// The node id, if somebody else gives it.
    pub(crate) node: Option<NodeId>,
    pub(crate) wire: Arc<dyn Wire>,
    pub(crate) first_start: FirstStart,
    /// Changes Raft's settings.
    pub(crate) tune: fn(&mut RaftConfig),
    /// Puts something around a state machine.
    pub(crate) wrap: Wrap,
    /// The other nodes.
    pub(crate) nodes: Option<Arc<Nodes>>,
    pub(crate) store_use: StoreUse,
}

/// What a node does about the ownership of its object store when it opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreUse {
    /// It marks a new store, and refuses one of another cluster or of a later history.
    Claim,
    /// It takes the store over from the cluster that it was in.
    TakeOver,
    /// It only compares the store with its log.
    Inspect,
}

type Wrap = Box<dyn Fn(Box<dyn StateMachine>) -> Box<dyn StateMachine> + Send>;

/// What a node does with a group that is not in its log.
#[derive(Clone, Debug)]
pub(crate) enum FirstStart {
    /// Makes it, as its only replica.
    Alone,
    /// Makes it together with these, who do the same.
    #[cfg_attr(
        not(any(test, feature = "testing")),
        expect(dead_code, reason = "a cluster begins with one node; tests begin with several")
    )]
    Together(Vec<Peer>),
    /// Waits to be filled by its leader, as this replica.
    Join(ReplicaId),
}

impl Seat {
    /// Of a node without others.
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
    /// Opens object store and log; nothing leads yet.
    pub(crate) async fn open_folder(
        mut config: ClusterConfig,
        folder: Folder,
        seat: Seat,
    ) -> Result<Arc<Cluster>> {
        let url = match &config.object_store {
            Some(url) => url.clone(),
            None => local_url(&folder)?,
        };
        let elsewhere = config.object_store.as_deref().and_then(|url| url.strip_prefix("file://"));
        let disk = DiskSpace::open(&config.data_dir, elsewhere.map(Path::new), config.disk_reserve)?;
        fit_to_disk(&mut config, disk.total());
        let options =
            ObjectsOptions { cache_bytes_max: config.cache_bytes_max, ..ObjectsOptions::new(folder.cache()) };
        let objects = Objects::open_async(&url, options).await?;
        objects.set_disk(disk.clone());
        let (store_use, has_history) = (seat.store_use, seat.node.is_none() && config.object_store.is_some());
        // Nodes with ids of their own choice are tests', which tell clusters apart by who starts them.
        if seat.node.is_none() {
            let (objects, id) = (objects.clone(), NodeId(folder.cluster()));
            // Who joins a cluster that shares a store finds its mark there.
            let joins_store = folder.joined.is_some() && config.object_store.is_some();
            let is_new = folder.groups == 0 && !joins_store;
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
            tokio::task::spawn_blocking(move || Opened::new(config, folder, disk, env, &seat)).await;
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

/// Of Raft's clock, where there are other nodes to hear of.
const TICK: Duration = Duration::from_millis(50);

/// A file of the log is no larger than such a part of the disk.
const SMALL_DISK_FILES: u64 = 64;

/// The recent log entries of a group, which the memory budget does not count, take at most this share of its limit.
const LOG_CACHE_SHARE: usize = 32;

/// What an entry has beside a row: room for the command around it.
const ENTRY_HEAD_BYTES: usize = 64 << 10;

/// On a small disk the log and the rows in memory, which a checkpoint has to hold, are small, too. From 2 GB on this changes no default.
fn fit_to_disk(config: &mut ClusterConfig, total: u64) {
    config.log_bytes_max = config.log_bytes_max.min(total / 8);
    let memtable_bytes = usize::try_from(total / 32).unwrap_or(usize::MAX);
    config.storage.memtable_bytes_max = config.storage.memtable_bytes_max.min(memtable_bytes);
}

pub(crate) fn local_url(folder: &Folder) -> Result<String> {
    let objects =
        std::path::absolute(folder.objects()).map_err(|cause| Error::io("data directory", cause))?;
    Ok(format!("file://{}", objects.display()))
}

impl Opened {
    fn new(
        config: ClusterConfig,
        mut folder: Folder,
        disk: Arc<DiskSpace>,
        env: Arc<StorageEnv>,
        seat: &Seat,
    ) -> Result<Opened> {
        let checkpoints = Arc::new(FileCheckpoints::open(folder.checkpoints(), Arc::new(DiskFs))?);
        let node = seat.node.unwrap_or(folder.node);
        let mut raft_config = RaftConfig {
            log_bytes_max: config.log_bytes_max,
            max_entry_bytes: config.row_bytes_max + ENTRY_HEAD_BYTES,
            is_archived: config.archive.is_some(),
            disk: Some(disk.clone()),
            ..RaftConfig::new(node, folder.raft())
        };
        raft_config.log_file_bytes = raft_config.log_file_bytes.min(disk.total() / SMALL_DISK_FILES);
        raft_config.cache_bytes = raft_config.cache_bytes.min(config.memory.limit_bytes() / LOG_CACHE_SHARE);
        if seat.nodes.is_some() {
            // A leader that has died is missed after 0.8 to 1.2 seconds.
            (raft_config.tick, raft_config.election_ticks) = (TICK, 16);
            (raft_config.outcome_ticks, raft_config.snapshot_ticks) = (80, 200);
        }
        (seat.tune)(&mut raft_config);
        let fs = Arc::new(ReservedFs(disk.clone()));
        let raft = RaftNode::open(raft_config, fs, checkpoints, seat.wire.clone())?;
        let oracle = Arc::new(Oracle::default());
        let meta = MetaGroup::new(oracle.clone());
        let groups =
            if folder.groups == 0 { u64::from(config.data_groups.max(1)) + 1 } else { folder.groups };
        open_group(&raft, &folder, seat, GroupId::META, MetaMachine::new(meta.clone()))?;
        let mut data = BTreeMap::new();
        for id in (1..groups).map(GroupId) {
            let group = DataGroup::new(id, env.clone(), oracle.clone());
            open_group(&raft, &folder, seat, id, DataMachine::new(group.clone()))?;
            data.insert(id, group);
        }
        if folder.groups == 0 {
            folder.set_groups(groups)?;
        }
        Ok(Opened { config, folder, disk, raft, oracle, meta, data, nodes: seat.nodes.clone() })
    }
}

/// Opens a group of the log, or makes it if the folder is new.
fn open_group(
    raft: &RaftNode,
    folder: &Folder,
    seat: &Seat,
    id: GroupId,
    machine: Box<dyn StateMachine>,
) -> Result<()> {
    let machine = (seat.wrap)(machine);
    if raft.stored_groups().contains(&id) {
        return raft.open_group(id, machine);
    }
    if folder.groups != 0 {
        return Err(Error::corrupt(format!(
            "group {id} is missing in the log \"{}\"",
            folder.raft().display()
        )));
    }
    match &seat.first_start {
        FirstStart::Alone if folder.joined.is_some() => {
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
