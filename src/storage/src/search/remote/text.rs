//! The gateway's half of a BM25 search that query nodes share. The weights travel with the query, so a node needs no statistics and no tokenizer.

use super::{RemoteSegment, WholeSearch, allowed_with_digest};
use crate::damage::surviving;
use crate::search::allowed::allowed_rows;
use crate::snapshot::part::Part;
use crate::{PartitionLayout, SearchStats, SegmentSize, Snapshot, TableLayout, TextQuery};
use quiver_base::{ColumnId, IndexId, Result};
use quiver_index::bm25::Scorer;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// A BM25 search without its filter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoteTextQuery {
    /// The index of each shard, by the shard's position.
    pub(in crate::search) indexes: Vec<IndexId>,
    pub(in crate::search) scorer: Scorer,
    pub(in crate::search) k: usize,
    pub(in crate::search) fills: bool,
    /// The columns to return of the rows found.
    pub(in crate::search) fetched: Vec<ColumnId>,
}

impl RemoteTextQuery {
    /// Describes a search of `shards` shards for another node. `partitions` has an entry for each, or is empty if they belong to one table.
    pub fn of(
        shards: usize,
        partitions: &[PartitionLayout],
        query: &TextQuery,
        fetched: &[ColumnId],
    ) -> RemoteTextQuery {
        let index = |shard: usize| partitions.get(shard).and_then(|own| own.index).unwrap_or(query.index);
        RemoteTextQuery {
            indexes: (0..shards).map(index).collect(),
            scorer: Scorer::clone(&query.scorer),
            k: query.k,
            fills: query.fills,
            fetched: fetched.to_vec(),
        }
    }
}

/// Lists the segments that have a file of the index and at least `bytes_min` of searched files, and evaluates the filter on them. `partitions` is
/// as for [`RemoteTextQuery::of`]. Blocks.
pub fn remote_text_segments(
    snapshots: &[&Arc<Snapshot>],
    layout: &TableLayout,
    partitions: &[PartitionLayout],
    query: &TextQuery,
    bytes_min: u64,
) -> Result<(Vec<RemoteSegment>, SearchStats)> {
    let (mut segments, mut stats) = (Vec::new(), SearchStats::default());
    for (shard, snapshot) in snapshots.iter().enumerate() {
        let layout = partitions.get(shard).map_or(layout, |own| &own.layout);
        let index = partitions.get(shard).and_then(|own| own.index).unwrap_or(query.index);
        for (at, part) in snapshot.parts().iter().enumerate() {
            let Part::Segment(sealed) = part else { continue };
            let meta = sealed.segment.meta();
            let Some(file) =
                meta.text_file(index).filter(|_| SegmentSize::of(meta).vector_bytes >= bytes_min)
            else {
                continue;
            };
            let filter = query.filter.as_deref();
            let rows =
                surviving(|| allowed_rows(snapshot, layout, filter, at, &mut stats), || snapshot.damage())??;
            segments.push(RemoteSegment {
                shard,
                part: at as u32,
                meta: meta.clone(),
                // The path is never used twice, but a clone lists it under another index id.
                meta_digest: xxh3_128_with_seed(file.path.as_bytes(), meta.id.0 ^ 2),
                is_empty: rows.len() == 0,
                allowed: allowed_with_digest(rows),
                whole: WholeSearch { rows: meta.rows.into(), is_filtered: filter.is_some() },
            });
        }
    }
    Ok((segments, stats))
}
