//! One search over the shards of several partitions, whose columns have the same ids while each has indexes of its own.
//!
//! A request to a query node names one index. The gateway therefore describes each segment as if its partition's index had a common id.

use super::{RemoteQuery, RemoteSegment, remote_segments};
use crate::search::cold::concurrently;
use crate::segment::cold_lists_id;
use crate::{SearchResult, SearchStats, Snapshot, TableLayout, VectorQuery};
use quiver_base::{IndexId, Result};
use std::sync::Arc;

/// The id of the searched index in requests to query nodes. No index has this oid.
const COMMON_INDEX: IndexId = IndexId(0);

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

/// [`remote_segments`] for shards with one layout each. Changes `remote` to name the index as the segments then do.
pub fn remote_partition_segments(
    snapshots: &[&Arc<Snapshot>],
    partitions: &[PartitionLayout],
    query: &VectorQuery,
    remote: &mut RemoteQuery,
    bytes_min: u64,
) -> Result<(Vec<RemoteSegment>, SearchStats)> {
    remote.index.iter_mut().for_each(|index| index.id = COMMON_INDEX);
    let (mut all, mut stats) = (Vec::new(), SearchStats::default());
    for (shard, (snapshot, partition)) in snapshots.iter().zip(partitions).enumerate() {
        let (segments, more) =
            remote_segments(&[*snapshot], &partition.layout, &partition.query(query), bytes_min)?;
        stats.add(&more);
        for mut segment in segments {
            segment.shard = shard;
            if let Some(index) = partition.index {
                let meta = Arc::make_mut(&mut segment.meta);
                let files = meta.graphs.iter_mut().chain(&mut meta.index_vectors);
                files.filter(|(id, _)| *id == index).for_each(|(id, _)| *id = COMMON_INDEX);
                let lists = meta.graphs.iter_mut().filter(|(id, _)| *id == cold_lists_id(index));
                lists.for_each(|(id, _)| *id = cold_lists_id(COMMON_INDEX));
                segment.meta_digest ^= u128::from(index.0);
            }
            all.push(segment);
        }
    }
    Ok((all, stats))
}
