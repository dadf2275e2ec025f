//! One search over the shards of several partitions, whose columns have the same ids while each has indexes of its own.

use super::cold::concurrently;
use crate::{SearchResult, Snapshot, TableLayout, VectorQuery};
use quiver_base::{IndexId, Result};
use std::sync::Arc;

/// The layout of a shard's partition, and the index through which that partition is searched.
#[derive(Clone, Debug)]
pub struct PartitionLayout {
    /// The partition's layout.
    pub layout: Arc<TableLayout>,
    /// Takes the place of [`VectorQuery::index`].
    pub index: Option<IndexId>,
}

impl PartitionLayout {
    fn query(&self, query: &VectorQuery) -> VectorQuery {
        VectorQuery { index: self.index, ..query.clone() }
    }
}

/// The k nearest rows of each shard, searched in parallel as far as CPUs are idle. Blocks.
pub fn search_partitions(
    shards: &[(&Snapshot, &PartitionLayout)],
    query: &VectorQuery,
) -> Result<Vec<SearchResult>> {
    let is_cold = |(snapshot, partition): &&(&Snapshot, &PartitionLayout)| {
        !snapshot.is_local() && snapshot.cold_segments(&partition.layout, &partition.query(query)) > 0
    };
    concurrently(shards.iter().filter(is_cold).count(), shards.len(), |at| {
        let (snapshot, partition) = shards[at];
        snapshot.search(&partition.layout, &partition.query(query))
    })
}
