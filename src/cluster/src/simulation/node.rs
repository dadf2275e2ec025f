//! Starts a node of the cluster on a simulated machine, as `Cluster::open` does but without threads.

use super::{Directory, Plan};
use crate::data::{DataGroup, DataMachine};
use crate::data_directory::DataDirectory;
use crate::meta::{MetaGroup, MetaMachine};
use crate::oracle::Oracle;
use crate::replica::Opened;
use crate::watched::Watcher;
use crate::{Cluster, ClusterConfig};
use quiver_base::{DiskSpace, GroupId, MemoryBudget, NodeId, ReplicaId, Result};
use quiver_raft::Peer;
use quiver_raft::testing::Simulation;
use quiver_storage::objects::testing::LossyFs;
use quiver_storage::{Objects, StorageEnv, StorageOptions};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

pub(super) const DATA: GroupId = GroupId(1);

/// A running node.
#[derive(Clone)]
pub(super) struct Machine {
    pub(super) cluster: Arc<Cluster>,
    pub(super) watcher: Watcher,
}

impl Machine {
    pub(super) fn start(
        simulation: &mut Simulation,
        id: NodeId,
        plan: Plan,
        renewed: Option<ReplicaId>,
        directory: &Path,
    ) -> Result<Machine> {
        let raft = simulation.start(id, |config| {
            // Small enough that followers need snapshots.
            (config.log_bytes_max, config.log_file_bytes, config.keep_bytes) = (32 << 10, 16 << 10, 2 << 10);
        })?;
        let watcher = Watcher::default();
        let open = |group, machine| {
            let machine = watcher.over(machine);
            if raft.stored_groups().contains(&group) {
                return raft.open_group(group, machine);
            }
            if let Some(replica) = renewed {
                return raft.join_group(group, replica, machine);
            }
            let voters: Vec<Peer> =
                (1..=plan.nodes).map(|id| Peer { replica: ReplicaId(id), node: NodeId(id) }).collect();
            raft.create_group(group, &voters, machine)
        };
        let oracle = Arc::new(Oracle::default());
        let meta = MetaGroup::new(oracle.clone());
        open(GroupId::META, MetaMachine::new(meta.clone()))?;
        // All nodes share one store. It never loses power; this layer only saves the time of real syncs.
        let store = directory.join("objects");
        let objects = Objects::local(&store, Arc::new(LossyFs::new(&store)))?;
        let memory = MemoryBudget::unlimited();
        let env = StorageEnv::new(objects, memory.clone(), StorageOptions::default());
        let data = DataGroup::new(DATA, env, oracle.clone());
        open(DATA, DataMachine::new(data.clone()))?;
        let own = open_directory(directory)?;
        let mut config = ClusterConfig { data_groups: 1, ..ClusterConfig::new(directory, memory) };
        if plan.stages_rows {
            config.txn_stage_bytes = 0;
        }
        let data = BTreeMap::from([(DATA, data)]);
        let disk = DiskSpace::open(directory, None, Some(0))?;
        let opened = Opened { config, directory: own, disk, raft, oracle, meta, data, nodes: None };
        let cluster = Arc::new(Cluster::of(opened));
        Ok(Machine { cluster, watcher })
    }

    pub(super) fn data(&self) -> &Arc<DataGroup> {
        &self.cluster.replica.data[&DATA]
    }
}

/// Creates a new data directory for each start, because clients may still hold the lock of an earlier start. Its files are
/// written without a sync, which would take longer than everything else.
fn open_directory(within: &Path) -> Result<DataDirectory> {
    static VERSION: OnceLock<Vec<u8>> = OnceLock::new();
    let own = tempfile::tempdir_in(within).expect("a folder").keep();
    if let Some(version) = VERSION.get() {
        std::fs::write(own.join("VERSION"), version).expect("a file");
    }
    let directory = DataDirectory::open(&own)?;
    VERSION.get_or_init(|| std::fs::read(own.join("VERSION")).expect("it was written"));
    Ok(directory)
}

impl std::fmt::Debug for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Machine")
            .field("groups", &self.cluster.replica.proposer.raft().map(|raft| raft.statuses()))
            .field("serving_terms", &self.cluster.leadership.serving_terms())
            .field("unresolved", &self.data().unresolved())
            .field("decisions", &self.cluster.replica.meta.view().decisions)
            .field("locks", &self.cluster.locks.counts())
            .finish()
    }
}

/// The nodes that believe they are serving clients.
pub(super) fn ready(directory: &Directory) -> Vec<Arc<Cluster>> {
    let nodes = directory.lock().values().map(|machine| machine.cluster.clone()).collect::<Vec<_>>();
    nodes.into_iter().filter(|cluster| cluster.leadership.is_serving()).collect()
}
