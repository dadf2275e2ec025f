//! Reads the statistics of a node for metrics and views, and verifies the objects that it stores. It changes nothing.

use crate::replica::Replica;
use quiver_base::{Error, GroupId, IndexId, LogIndex, ReplicaId, Result, ShardId, Term};
use quiver_catalog::Table;
use quiver_storage::{SegmentSummary, ShardStats};
use std::collections::BTreeMap;

/// The statistics of a table.
#[derive(Clone, Debug, Default)]
pub struct TableStats {
    /// The statistics of each shard.
    pub shards: Vec<ShardStats>,
}

impl TableStats {
    /// Rows that are visible now.
    pub fn live_rows(&self) -> u64 {
        self.shards.iter().map(|shard| shard.live_rows).sum()
    }

    /// Rows that are deleted and still stored.
    pub fn dead_rows(&self) -> u64 {
        self.shards.iter().map(|shard| shard.tombstones).sum()
    }

    /// Bytes of live objects, and of rows in memory.
    pub fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.object_bytes + shard.memtable_bytes).sum()
    }
}

/// A Raft group as this node sees it.
#[derive(Clone, Debug)]
pub struct GroupStats {
    /// The group; 0 holds the catalog.
    pub group: GroupId,
    /// The term in which this node is the group's leader, if it is.
    pub leads_in: Option<Term>,
    /// The node number of the leader, if one is known.
    pub leader: Option<ReplicaId>,
    /// The current term.
    pub term: Term,
    /// The node numbers of the voters.
    pub voters: Vec<u64>,
    /// The node numbers of the learners.
    pub learners: Vec<u64>,
    /// The last entry that a quorum has committed.
    pub commit: LogIndex,
    /// The last entry that this node has applied.
    pub applied: LogIndex,
    /// The last entry that the newest checkpoint covers.
    pub checkpoint: LogIndex,
    /// The bytes of log that were applied since that checkpoint, which a restart replays.
    pub log_bytes: u64,
    /// How long the last write to the log took, with its fsync.
    pub last_fsync_micros: u64,
}

/// Reads the statistics of this node's shards and Raft groups.
#[derive(Clone, Copy, Debug)]
pub struct Statistics<'a> {
    pub(crate) replica: &'a Replica,
}

impl Statistics<'_> {
    /// The statistics of a table.
    pub fn table_stats(self, table: &Table) -> TableStats {
        let stats =
            |id: &ShardId| self.replica.shard(*id).map_or_else(ShardStats::default, |shard| shard.stats());
        TableStats { shards: table.shards.iter().map(stats).collect() }
    }

    /// The segments of a shard.
    pub fn segments(self, shard: ShardId) -> Vec<SegmentSummary> {
        self.replica.shard(shard).map(|shard| shard.segment_summaries()).unwrap_or_default()
    }

    /// Bytes of the objects of each of a table's indexes.
    pub fn index_bytes(self, table: &Table) -> BTreeMap<IndexId, u64> {
        let mut found = BTreeMap::new();
        for id in &table.shards {
            let shard = self.replica.shard(*id);
            for (index, bytes) in shard.iter().flat_map(|shard| shard.index_bytes()) {
                *found.entry(index).or_default() += bytes;
            }
        }
        found
    }

    /// The statistics of this node's groups. The list is empty once the node has stopped.
    pub fn group_stats(self) -> Vec<GroupStats> {
        let statuses = self.replica.proposer.raft().map(|raft| raft.statuses()).unwrap_or_default();
        let mut groups: Vec<GroupStats> = statuses
            .into_iter()
            .map(|status| GroupStats {
                group: status.group,
                leads_in: status.leads_in,
                leader: status.leader,
                term: status.term,
                voters: status.voters.iter().map(|replica| replica.0).collect(),
                learners: status.learners.iter().map(|replica| replica.0).collect(),
                commit: status.commit,
                applied: status.applied,
                checkpoint: status.checkpoint_index,
                log_bytes: status.log_bytes,
                last_fsync_micros: status.last_fsync_micros,
            })
            .collect();
        groups.sort_by_key(|stats| stats.group);
        groups
    }

    /// Reads every live object and checks it; an error names the damaged one.
    pub async fn verify(self) -> Result<()> {
        let shards = self.replica.shards();
        let verified =
            tokio::task::spawn_blocking(move || shards.iter().try_for_each(|shard| shard.verify()));
        verified.await.unwrap_or_else(|panic| Err(Error::internal(format!("a check failed: {panic}"))))
    }
}
