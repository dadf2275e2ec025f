//! Clones a shard as it was at a timestamp. The two shards share their objects, and the buffers of their rows in memory.

use super::Shard;
use crate::chunk::{Born, Chunk};
use crate::frame::Format;
use crate::indexes::ranged::OUTLINE_COLUMN;
use crate::segment::{cold_lists_id, index_of_graph};
use crate::version::sealed::Sealed;
use crate::version::{Staged, Version};
use crate::{LoggedWrite, ObjectRef, SegmentMeta, StorageEnv};
use quiver_base::{ColumnId, Error, IndexId, Result, RowId, SegmentId, ShardId, Timestamp, TxnId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const FORMAT: Format = Format { magic: *b"QVCS", version: 1, name: "clone source" };

/// The origin of a clone, as the log carries it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CloneSource {
    /// The shard that is cloned.
    pub shard: ShardId,
    /// The clone has the commits up to this timestamp.
    pub as_of: Timestamp,
    /// The clone also has the rows and deletes that this transaction has staged.
    pub staged: Option<TxnId>,
    /// Maps each index id to the clone's id for it. The clone does not get the files of indexes that are not listed.
    pub indexes: BTreeMap<IndexId, IndexId>,
    /// Maps each column id under which a manifest lists index files to the clone's id for it. The ids of computed columns differ.
    pub columns: BTreeMap<ColumnId, ColumnId>,
}

impl CloneSource {
    /// Encodes the source in a versioned format for the log.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FORMAT.start();
        rmp_serde::encode::write(&mut out, self).expect("plain data, written to memory");
        FORMAT.finish(out)
    }

    /// Decodes the bytes that `encode` has produced.
    pub fn decode(bytes: &[u8]) -> Result<CloneSource> {
        rmp_serde::from_slice(FORMAT.open(bytes)?.rest())
            .map_err(|cause| Error::corrupt(format!("clone source: {cause}")))
    }

    /// The clone's manifest entry for a segment. Every field is named, so that a new kind of index file cannot be forgotten.
    fn entry(&self, clone: ShardId, meta: &SegmentMeta) -> SegmentMeta {
        let index = |id: &IndexId| self.indexes.get(id).copied();
        let column =
            |id: &ColumnId| if *id == OUTLINE_COLUMN { Some(*id) } else { self.columns.get(id).copied() };
        let renamed = |files: &[(IndexId, ObjectRef)]| {
            let renamed = |file: &(IndexId, ObjectRef)| {
                let (old, new) = (index_of_graph(file), index(&index_of_graph(file))?);
                Some((if old == file.0 { new } else { cold_lists_id(new) }, file.1.clone()))
            };
            let mut files: Vec<_> = files.iter().filter_map(renamed).collect();
            files.sort_by_key(|(id, _)| *id);
            files
        };
        let keys = meta.keys.iter().filter_map(|(id, columns, file)| {
            Some((index(id)?, columns.iter().map(column).collect::<Option<Vec<_>>>()?, file.clone()))
        });
        let lookups = meta
            .lookups
            .iter()
            .filter_map(|(id, of, code, file)| Some((index(id)?, column(of)?, *code, file.clone())));
        SegmentMeta {
            // The clone needs a new segment id, because query nodes distinguish the segments of different tables by their ids.
            id: SegmentId(xxh3_64_with_seed(&meta.id.0.to_le_bytes(), clone.0) >> 1),
            rows: meta.rows,
            columns: meta.columns.clone(),
            data: meta.data.clone(),
            data_blocks: meta.data_blocks.clone(),
            vectors: meta.vectors.clone(),
            graphs: renamed(&meta.graphs),
            index_vectors: renamed(&meta.index_vectors),
            keys: keys.collect(),
            row_ids: meta.row_ids.clone(),
            min_ts: meta.min_ts,
            max_ts: meta.max_ts,
            commit_override: meta.commit_override,
            deletes: meta.deletes.clone(),
            lookups: lookups.collect(),
            grouped_by: meta.grouped_by,
        }
    }

    fn version(&self, clone: ShardId, source: &Version, env: &Arc<StorageEnv>) -> Version {
        let shared = |sealed: &Sealed| Sealed::new(env, self.entry(clone, sealed.meta()), Default::default());
        let segments = source.segments.iter().filter(|sealed| sealed.meta().oldest_ts() <= self.as_of);
        let mut version = Version {
            segments: segments.map(shared).collect(),
            newest_ts: source.newest_ts,
            flushed_ts: source.flushed_ts,
            max_row_id: source.max_row_id,
            horizon: source.horizon,
            ..Version::default()
        };
        for entry in source.memtable.chunks() {
            let chunk = rows_until(&entry.chunk, self.as_of, &version);
            version.memtable.append(chunk, &env.memory);
        }
        let inheriting = source.inheriting.filter(|_| version.memtable.rows() > 0);
        version.inheriting = inheriting.and_then(|commits| commits.until(self.as_of));
        let deletes = source.tombstones.in_commit_order().take_while(|(_, ts)| *ts <= self.as_of);
        deletes.for_each(|(row, ts)| version.delete(row, ts));
        if let Some((txn, staged)) = self.staged.and_then(|txn| source.staged.get_key_value(&txn)) {
            version.staged.insert(
                *txn,
                Staged { segments: staged.segments.iter().map(shared).collect(), ..staged.clone() },
            );
            version.commit(self.as_of, &LoggedWrite::default(), Some(*txn), env);
        }
        version
    }
}

/// The rows of a chunk that were committed by a timestamp, without the chunk's indexes.
fn rows_until(chunk: &Chunk, ts: Timestamp, clone: &Version) -> Chunk {
    let count = chunk.born().visible(chunk.len(), ts);
    let born = match chunk.born() {
        Born::All(ts) => Born::All(*ts),
        Born::Each(list) => Born::Each(list[..count].to_vec()),
    };
    clone.adopt(chunk, count, born)
}

impl Shard {
    /// Clones this shard without any I/O. A segment that has rows from both before and after the timestamp is therefore included
    /// whole, and the caller has to delete its [later rows](Shard::later_rows).
    pub fn clone_as(&self, id: ShardId, source: &CloneSource) -> Arc<Shard> {
        Shard::of(id, self.env.clone(), source.version(id, &self.version(), &self.env))
    }

    /// The segments that have rows which were committed after a timestamp.
    pub fn later_segments(&self, ts: Timestamp) -> Vec<SegmentId> {
        let version = self.version();
        version
            .segments
            .iter()
            .map(|sealed| sealed.meta())
            .filter(|meta| meta.newest_ts() > ts)
            .map(|meta| meta.id)
            .collect()
    }

    /// The rows of a segment that were committed after a timestamp. Blocks.
    pub fn later_rows(&self, segment: SegmentId, ts: Timestamp) -> Result<Vec<RowId>> {
        let version = self.version();
        let sealed =
            version.segment(segment).ok_or_else(|| Error::internal("an unfinished clone was merged"))?;
        let committed = sealed.segment.commit_ts(0..sealed.meta().rows)?;
        let later = (0..).zip(committed).filter(|(_, at)| *at > ts);
        sealed.segment.row_ids_at(&later.map(|(row, _)| row).collect::<Vec<u32>>())
    }

    /// The largest id of a column that a segment stores.
    pub fn last_stored_column(&self) -> Option<ColumnId> {
        self.version().segments.iter().flat_map(|sealed| &sealed.meta().columns).max().copied()
    }
}
