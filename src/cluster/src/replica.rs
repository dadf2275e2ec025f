//! This node's replica of the Raft groups: their state machines, the Raft node and the data directory. Most other parts of a node
//! hold it, so the directory stays locked while one of them still works.

use crate::config::ClusterConfig;
use crate::data::DataGroup;
use crate::data_directory::DataDirectory;
use crate::meta::MetaGroup;
use crate::nodes::Nodes;
use crate::oracle::Oracle;
use crate::proposer::Proposer;
use quiver_base::{DiskSpace, Error, GroupId, IndexId, Result, ShardId, SqlState, Term};
use quiver_catalog::Table;
use quiver_raft::RaftNode;
use quiver_storage::{Objects, Shard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// This node's replica of the meta group and of all data groups.
pub struct Replica {
    pub(crate) config: ClusterConfig,
    pub(crate) disk: Arc<DiskSpace>,
    pub(crate) meta: Arc<MetaGroup>,
    pub(crate) data: BTreeMap<GroupId, Arc<DataGroup>>,
    pub(crate) proposer: Proposer,
    /// The other nodes, if this server is configured for a cluster.
    pub(crate) nodes: Option<Arc<Nodes>>,
    stopping: AtomicBool,
    pub(crate) directory: DataDirectory,
    #[cfg(test)]
    pub(crate) crash_at: parking_lot::Mutex<Option<&'static str>>,
    /// Whether a simulation stands in for the other nodes.
    #[cfg(test)]
    pub(crate) has_simulated_nodes: AtomicBool,
}

quiver_base::opaque_debug!(Replica);

/// The result of opening the data directory: groups that are replaying their logs.
pub(crate) struct Opened {
    pub(crate) config: ClusterConfig,
    pub(crate) directory: DataDirectory,
    pub(crate) disk: Arc<DiskSpace>,
    pub(crate) raft: RaftNode,
    pub(crate) oracle: Arc<Oracle>,
    pub(crate) meta: Arc<MetaGroup>,
    pub(crate) data: BTreeMap<GroupId, Arc<DataGroup>>,
    pub(crate) nodes: Option<Arc<Nodes>>,
}

/// The terms of all groups in which a node started serving, the meta group's first; empty if it has not.
pub(crate) type ServingTerms = Vec<Term>;

/// A shard and the group that has it.
pub(crate) type Located = (Arc<DataGroup>, Arc<Shard>);

impl Replica {
    pub(crate) fn new(opened: Opened) -> Replica {
        Replica {
            config: opened.config,
            disk: opened.disk,
            meta: opened.meta,
            data: opened.data,
            proposer: Proposer::new(opened.raft, opened.oracle),
            nodes: opened.nodes,
            stopping: AtomicBool::new(false),
            directory: opened.directory,
            #[cfg(test)]
            crash_at: Default::default(),
            #[cfg(test)]
            has_simulated_nodes: AtomicBool::new(false),
        }
    }

    /// Marks the node as stopping, and returns whether it was already.
    pub(crate) fn begin_stopping(&self) -> bool {
        self.stopping.swap(true, Ordering::AcqRel)
    }

    /// The unique id of this cluster.
    pub fn cluster_id(&self) -> u64 {
        self.directory.cluster()
    }

    /// How many data groups there are: see [`quiver_catalog::Catalog::least_used_group`].
    pub fn data_groups(&self) -> u16 {
        self.data.len() as u16
    }

    /// Takes a checkpoint of every group and purges the log.
    pub async fn checkpoint(&self) -> Result<()> {
        let raft = self.proposer.raft()?;
        // A replica that has applied no entry has nothing to checkpoint.
        let filled = |group: &GroupId| raft.applied_index(*group).is_some_and(|index| index.0 > 0);
        for group in self.groups().filter(filled) {
            raft.checkpoint(group).await?;
        }
        Ok(())
    }

    pub(crate) fn objects(&self) -> Arc<Objects> {
        let group = self.data.values().next().expect("a cluster has at least one data group");
        group.env.objects.clone()
    }

    pub(crate) fn shards(&self) -> Vec<Arc<Shard>> {
        self.data.values().flat_map(|group| group.shards()).collect()
    }

    /// Fails with 57P01 once the node has begun to stop.
    pub(crate) fn refuse_stopping(&self) -> Result<()> {
        if self.is_stopping() {
            return Err(Error::new(SqlState::ADMIN_SHUTDOWN, "the node is shutting down"));
        }
        Ok(())
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// The data group with this id. A catalog names only existing groups, so an unknown id gives the first group instead of an
    /// error.
    pub(crate) fn data_group(&self, id: GroupId) -> Arc<DataGroup> {
        let group = self.data.get(&id).or_else(|| self.data.values().next());
        group.cloned().expect("a cluster has at least one data group")
    }

    /// A point at which tests can end a transaction as if the process had been killed, or make it panic.
    #[cfg_attr(not(test), allow(unused_variables))]
    #[inline]
    pub(crate) fn crash_point(&self, name: &'static str) -> Result<()> {
        #[cfg(test)]
        {
            let at = *self.crash_at.lock();
            if at == Some(name) {
                return Err(Error::internal(format!("crashed at {name}")));
            }
            if at.and_then(|at| at.strip_prefix("panic: ")) == Some(name) {
                // Panic only once, because the task that finishes the transaction passes this point too.
                *self.crash_at.lock() = None;
                panic!("{name}");
            }
        }
        Ok(())
    }

    /// All groups, the meta group first.
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        std::iter::once(GroupId::META).chain(self.data.keys().copied())
    }

    /// The terms in which this node is the leader of the groups, or `None` unless it is the leader of all of them.
    pub(crate) fn terms(&self) -> Option<ServingTerms> {
        let meta = self.meta.leader_term().ok()?;
        let data = self.data.values().map(|group| group.leader_term().ok());
        std::iter::once(Some(meta)).chain(data).collect()
    }

    /// Whether this node has failed to apply a log entry. It can then no longer serve, although other nodes may.
    pub(crate) fn has_failed(&self) -> bool {
        self.meta.check().is_err() || self.data.values().any(|group| group.check().is_err())
    }

    /// Whether no other node votes in any group.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.data.values().all(|group| self.reads_alone(group))
    }

    pub(crate) fn reads_alone(&self, group: &DataGroup) -> bool {
        self.meta.is_sole_voter.load(Ordering::Acquire) && group.is_sole_voter.load(Ordering::Acquire)
    }

    /// Downloads a table with all its indexes, or one index, as far as the cache holds it. Returns the bytes that are now local.
    /// Blocks.
    pub fn prewarm(&self, table: &Table, index: Option<IndexId>) -> Result<u64> {
        let mut loaded = 0;
        for shard in table.shards.iter().filter_map(|id| self.shard(*id)) {
            shard.prewarm(index, &mut loaded)?;
        }
        Ok(loaded)
    }

    /// The free bytes on the disk of this node's data, and how many of them are reserved.
    pub fn disk_bytes(&self) -> (u64, u64) {
        (self.disk.free(), self.disk.reserve())
    }

    /// Whether another replica runs another release, which may not read the newest formats.
    pub(crate) fn has_mixed_releases(&self) -> bool {
        self.nodes.as_ref().is_some_and(|nodes| {
            let view = self.meta.view();
            let mut others = view.members.present().filter(|(node, _)| *node != nodes.node);
            others.any(|(_, member)| member.release != env!("CARGO_PKG_VERSION"))
        })
    }

    pub(crate) fn shard(&self, id: ShardId) -> Option<Arc<Shard>> {
        self.data.values().find_map(|group| group.shard(id))
    }

    pub(crate) fn locate(&self, id: ShardId) -> Option<Located> {
        self.data.values().find_map(|group| group.shard(id).map(|shard| (group.clone(), shard)))
    }

    /// Whether another node can be the leader while this one runs.
    pub fn has_other_nodes(&self) -> bool {
        #[cfg(test)]
        if self.has_simulated_nodes.load(Ordering::Relaxed) {
            return true;
        }
        self.nodes.is_some()
    }

    /// Whether this node was started as a streaming node.
    pub(crate) fn is_streaming(&self) -> bool {
        self.config.nodes.as_ref().is_some_and(|nodes| nodes.is_streaming)
    }
}
