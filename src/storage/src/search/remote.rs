//! The gateway's half of a search or scan that query nodes share, and the messages of both halves.
//!
//! The gateway decides which rows of each segment are visible, and sends them as a bitmap. A query node therefore does not deal
//! with timestamps, deletes or transactions. A filter that the node cannot evaluate is part of that bitmap. Manifest entries and
//! bitmaps are identified by digests, and are sent only to a node that lacks them.

use super::allowed::allowed_rows;
use super::parallel::side_by_side;
use super::source::Source;
use super::{Hit, SearchStats, ShardHit, TextQuery, VectorQuery, WholeSearch};
use crate::damage::surviving;
use crate::snapshot::part::Part;
use crate::visibility::Alive;
use crate::{Locator, RowFilter, SegmentMeta, Shard, ShardWrite, Snapshot, TableLayout};
use quiver_base::{ColumnId, Error, IndexId, MemoryBudget, Result, RowId, SegmentId};
use quiver_index::bm25::Scorer;
use quiver_index::{Metric, RowSet};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// The size of a segment, for placing it on a query node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSize {
    /// The segment.
    pub id: SegmentId,
    /// The segment's row count, dead rows included.
    pub rows: u32,
    /// Bytes of its vectors, vector indexes and BM25 indexes.
    pub vector_bytes: u64,
}

impl SegmentSize {
    pub(crate) fn of(meta: &SegmentMeta) -> SegmentSize {
        let indexes = meta.graphs.iter().chain(&meta.index_vectors).map(|(_, object)| object.bytes);
        let indexes = indexes.chain(meta.text_files().map(|object| object.bytes));
        let vector_bytes = meta.vector_objects().map(|object| object.bytes).chain(indexes).sum();
        SegmentSize { id: meta.id, rows: meta.rows, vector_bytes }
    }
}

/// A search without its index and its filter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoteQuery {
    pub(super) ranking: RemoteRanking,
    pub(super) k: usize,
    /// The columns to return of the rows found.
    pub(super) fetched: Vec<ColumnId>,
}

/// The fields of a [`VectorQuery`] or a [`TextQuery`] that order the rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum RemoteRanking {
    Vector {
        column: ColumnId,
        metric: Metric,
        /// The values of a dense or a sparse vector, as little-endian floats.
        values: Blob,
        /// The dimension of a sparse vector, and the indices of its values.
        sparse: Option<(u32, Vec<u32>)>,
        ef: usize,
        probes: usize,
        exact: bool,
    },
    /// The weights are sent with the query, so a node needs no statistics.
    Text { scorer: Scorer, fills: bool },
}

/// A search that query nodes can share.
#[derive(Clone, Copy, Debug)]
pub enum SharedQuery<'a> {
    /// By a dense or sparse vector, or by MaxSim.
    Vector(&'a VectorQuery),
    /// By BM25.
    Text(&'a TextQuery),
}

impl<'a> SharedQuery<'a> {
    /// The number of rows to return.
    pub fn k(self) -> usize {
        match self {
            SharedQuery::Vector(query) => query.k,
            SharedQuery::Text(query) => query.k,
        }
    }

    /// The index of a table without partitions.
    pub fn index(self) -> Option<IndexId> {
        match self {
            SharedQuery::Vector(query) => query.index,
            SharedQuery::Text(query) => Some(query.index),
        }
    }

    /// The filter that returned rows must pass.
    pub fn filter(self) -> Option<&'a dyn RowFilter> {
        match self {
            SharedQuery::Vector(query) => query.filter.as_deref(),
            SharedQuery::Text(query) => query.filter.as_deref(),
        }
    }

    /// Describes the search for another node, which is to return the columns `fetched`.
    pub fn remote(self, fetched: &[ColumnId]) -> RemoteQuery {
        let ranking = match self {
            SharedQuery::Vector(VectorQuery { column, metric, query, sparse, effort, exact, .. }) => {
                let values = sparse.as_ref().map_or(query, |sparse| &sparse.values);
                RemoteRanking::Vector {
                    column: *column,
                    metric: *metric,
                    values: Blob(values.iter().flat_map(|value| value.to_le_bytes()).collect()),
                    sparse: sparse.as_ref().map(|sparse| (sparse.dim, sparse.places.clone())),
                    ef: effort.ef,
                    probes: effort.probes,
                    exact: *exact,
                }
            }
            SharedQuery::Text(query) => {
                RemoteRanking::Text { scorer: Scorer::clone(&query.scorer), fills: query.fills }
            }
        };
        RemoteQuery { ranking, k: self.k(), fetched: fetched.to_vec() }
    }

    /// Whether a segment has the file that the search reads.
    fn has_file(self, shard: &SharedShard<'_>, meta: &SegmentMeta) -> Result<bool> {
        Ok(match self {
            SharedQuery::Vector(query) => {
                Source::of_index(shard.layout, shard.index, query.column)?.flat_object(meta).is_some()
                    || shard.index.is_some_and(|index| meta.graph(index).is_some())
            }
            SharedQuery::Text(_) => shard.index.is_some_and(|index| meta.text_file(index).is_some()),
        })
    }
}

/// A shard whose segments query nodes may search.
#[derive(Clone, Copy, Debug)]
pub struct SharedShard<'a> {
    /// The statement's snapshot.
    pub snapshot: &'a Snapshot,
    /// The layout of its table or partition.
    pub layout: &'a TableLayout,
    /// The index that is searched.
    pub index: Option<IndexId>,
    /// A digest that differs between tables whose layouts differ.
    pub table_digest: u128,
}

/// A segment of a snapshot that a query node can search.
#[derive(Debug)]
pub struct RemoteSegment {
    /// The position of the segment's shard in the table.
    pub shard: usize,
    /// The segment's position in its shard's snapshot.
    pub part: u32,
    meta: Arc<SegmentMeta>,
    meta_digest: u128,
    /// The rows that the search may return, with their digest. `None` if all rows are allowed, or if `is_empty` is set.
    allowed: Option<(Arc<RowSet>, u128)>,
    is_empty: bool,
    whole: WholeSearch,
}

/// A segment that a query node is asked to search.
#[derive(Debug, Serialize, Deserialize)]
pub struct SegmentRequest {
    pub(super) whole: WholeSearch,
    pub(super) meta_digest: u128,
    pub(super) meta: Option<SegmentMeta>,
    pub(super) allowed_digest: Option<u128>,
    /// The bitmap's words, little-endian, compressed by zstd.
    pub(super) allowed: Option<Blob>,
}

impl RemoteSegment {
    /// The segment's size, for placement.
    pub fn size(&self) -> SegmentSize {
        SegmentSize::of(&self.meta)
    }

    /// Whether the search may return none of the segment's rows.
    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// The digest that a node knows once it has the segment in its cache.
    pub fn digest(&self) -> u128 {
        self.meta_digest
    }

    /// The digests that a node knows once it has answered for this segment.
    pub fn digests(&self) -> impl Iterator<Item = u128> {
        std::iter::once(self.meta_digest).chain(self.allowed.as_ref().map(|(_, digest)| *digest))
    }

    /// Builds the request for a node. If `is_known` says that the node has the manifest entry or the bitmap, only its digest is
    /// sent.
    pub fn request(&self, is_known: impl Fn(u128) -> bool) -> Result<SegmentRequest> {
        Ok(SegmentRequest {
            whole: self.whole,
            meta_digest: self.meta_digest,
            meta: (!is_known(self.meta_digest)).then(|| SegmentMeta::clone(&self.meta)),
            allowed_digest: self.allowed.as_ref().map(|(_, digest)| *digest),
            allowed: self
                .allowed
                .as_ref()
                .filter(|(_, digest)| !is_known(*digest))
                .map(|(rows, _)| compressed(rows))
                .transpose()?,
        })
    }
}

fn compressed(rows: &RowSet) -> Result<Blob> {
    let bytes: Vec<u8> = rows.words().iter().flat_map(|word| word.to_le_bytes()).collect();
    zstd::bulk::compress(&bytes, 1).map(Blob).map_err(|cause| Error::io("compressing a bitmap", cause))
}

/// A segment that a query node is asked to scan. It is always described in full rather than by digests, because a scan takes much
/// longer than its request.
#[derive(Debug, Serialize, Deserialize)]
pub struct ScanSegment {
    pub(super) meta: SegmentMeta,
    /// The segment's visible rows, as in [`SegmentRequest`]; `None` if all are visible.
    pub(super) visible: Option<Blob>,
}

impl Shard {
    /// The sizes of its committed segments.
    pub fn segment_sizes(&self) -> Vec<SegmentSize> {
        self.version().segments.iter().map(|sealed| SegmentSize::of(sealed.meta())).collect()
    }
}

impl Snapshot {
    /// The snapshot's segments: for each its part number, its size, and the bytes of its file of rows.
    pub fn segments(&self) -> impl Iterator<Item = (u32, SegmentSize, u64)> {
        (0..).zip(self.parts()).filter_map(|(at, part)| match part {
            Part::Segment(sealed) => Some((at, SegmentSize::of(sealed.meta()), sealed.meta().data.bytes)),
            Part::Memory(_) => None,
        })
    }

    /// Describes one of its segments for a scan on a query node. Blocks.
    pub fn scan_segment(&self, part: u32) -> Result<ScanSegment> {
        let Part::Segment(sealed) = self.part(part)? else {
            return Err(Error::internal("a query node cannot scan rows in memory"));
        };
        let alive = surviving(|| self.alive(part as usize), || self.damage())??;
        let visible = (alive.len() < sealed.meta().rows).then(|| compressed(&alive.to_set()));
        Ok(ScanSegment { meta: sealed.meta().clone(), visible: visible.transpose()? })
    }

    /// Bytes of the vectors, vector indexes and BM25 indexes of its segments.
    pub fn vector_bytes(&self) -> u64 {
        let bytes = |part: &Part| match part {
            Part::Segment(sealed) => SegmentSize::of(sealed.meta()).vector_bytes,
            Part::Memory(_) => 0,
        };
        self.parts().iter().map(bytes).sum()
    }
}

/// Lists the segments that have the searched file and at least `bytes_min` of vectors and indexes. Evaluates the filter on them,
/// unless it `is_sent` to the query nodes. Blocks.
pub fn remote_segments(
    shards: &[SharedShard<'_>],
    query: SharedQuery<'_>,
    is_sent: bool,
    bytes_min: u64,
) -> Result<(Vec<RemoteSegment>, SearchStats)> {
    let (filter, mut places) = (query.filter().filter(|_| !is_sent), Vec::new());
    for (number, shard) in shards.iter().enumerate() {
        let whole = shard.snapshot.whole_search(query.filter().is_some());
        for (at, part) in shard.snapshot.parts().iter().enumerate() {
            if let Part::Segment(sealed) = part
                && query.has_file(shard, sealed.meta())?
                && SegmentSize::of(sealed.meta()).vector_bytes >= bytes_min
            {
                places.push((number, at, sealed.segment.meta(), whole));
            }
        }
    }
    let describe = |place: usize| {
        let (shard, at, meta, whole) = places[place];
        let (SharedShard { snapshot, layout, table_digest, .. }, mut stats) =
            (shards[shard], SearchStats::default());
        let rows =
            surviving(|| allowed_rows(snapshot, layout, filter, at, &mut stats), || snapshot.damage())??;
        let (is_empty, allowed) = (rows.len() == 0, allowed_with_digest(rows));
        let usage = Usage::Search(shards[shard].index);
        let (part, meta, meta_digest) = (at as u32, meta.clone(), digest_of_meta(meta, table_digest, usage));
        Ok((RemoteSegment { shard, part, meta, meta_digest, allowed, is_empty, whole }, stats))
    };
    let described: Vec<_> = match filter {
        Some(_) => side_by_side(places.len(), describe)?,
        None => (0..places.len()).map(describe).collect::<Result<_>>()?,
    };
    let mut stats = SearchStats::default();
    described.iter().for_each(|(_, own)| stats.add(own));
    Ok((described.into_iter().map(|(segment, _)| segment).collect(), stats))
}

/// The bitmap that has to be sent, with its digest. `None` if no rows or all rows are allowed.
fn allowed_with_digest(rows: Alive) -> Option<(Arc<RowSet>, u128)> {
    match rows {
        Alive::Some(set) if !set.is_empty() && set.len() < set.rows() => {
            Some((set.clone(), digest_of_rows(&set)))
        }
        _ => None,
    }
}

/// The reasons for which a query node opens a segment. Each prefetches different files.
#[derive(Clone, Copy)]
pub(super) enum Usage {
    /// A search through an index, or without one.
    Search(Option<IndexId>),
    Scan,
}

/// Paths are never used twice, so they determine all that a query node reads. The table counts too: a clone lists the same files
/// under other index ids, and may give the rows other values for a column that was added later.
pub(super) fn digest_of_meta(meta: &SegmentMeta, table_digest: u128, usage: Usage) -> u128 {
    let usage = match usage {
        Usage::Search(index) => index.map_or(0, |index| index.0.into()),
        Usage::Scan => u64::MAX,
    };
    let mut digest = Xxh3::with_seed(meta.id.0 ^ usage);
    digest.update(&table_digest.to_le_bytes());
    let read = std::iter::once(&meta.data).chain(meta.index_objects().map(|(_, object)| object));
    read.for_each(|object| digest.update(object.path.as_bytes()));
    digest.digest128()
}

fn digest_of_rows(rows: &RowSet) -> u128 {
    let (mut digest, mut bytes) = (Xxh3::with_seed(rows.rows().into()), [0; 4096]);
    for words in rows.words().chunks(bytes.len() / 8) {
        bytes
            .as_chunks_mut::<8>()
            .0
            .iter_mut()
            .zip(words)
            .for_each(|(to, word)| to.copy_from_slice(&word.to_le_bytes()));
        digest.update(&bytes[..words.len() * 8]);
    }
    digest.digest128()
}

/// The nearest rows in the segments that a query node was asked to search.
#[derive(Debug, Serialize, Deserialize)]
pub struct RemoteAnswer {
    /// Shard and distance of each row.
    pub(super) hits: Vec<(u32, Option<f64>)>,
    /// Their ids and columns, as a [`ShardWrite`] of one batch.
    pub(super) rows: Blob,
    /// The work that the search has done.
    pub stats: SearchStats,
    /// How many of the segments the node had in its cache.
    pub cached_segments: u32,
}

impl RemoteAnswer {
    /// Bytes of the rows.
    pub fn bytes(&self) -> usize {
        self.rows.0.len()
    }

    /// Returns a snapshot to fetch the rows from, and each row with the position of its shard.
    pub fn open(&self, memory: &Arc<MemoryBudget>) -> Result<(Arc<Snapshot>, Vec<ShardHit>)> {
        let rows =
            ShardWrite::decode(&self.rows.0)?.inserts.pop().filter(|it| it.row_ids.len() == self.hits.len());
        let rows = rows.ok_or_else(|| Error::corrupt("a query node's hits and rows differ in number"))?;
        let hit = |(row, (row_id, (shard, distance))): (u32, (&RowId, &(u32, Option<f64>)))| {
            let hit = Hit { distance: *distance, row_id: *row_id, locator: Locator { part: 0, row } };
            ShardHit { shard: *shard as usize, hit }
        };
        let hits = (0..).zip(rows.row_ids.iter().zip(&self.hits)).map(hit).collect();
        Ok((Arc::new(Snapshot::of_rows(rows, memory)), hits))
    }
}

/// Bytes that serde writes as one value, and not as a list of numbers.
#[derive(Clone, Debug)]
pub struct Blob(pub Vec<u8>);

impl Serialize for Blob {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> std::result::Result<Blob, D::Error> {
        <&[u8]>::deserialize(deserializer).map(|bytes| Blob(bytes.to_vec()))
    }
}
