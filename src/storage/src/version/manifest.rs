//! Serializes a shard's state for checkpoints: the manifest of its segments, and everything that is only in memory.
//! Equal histories give equal bytes, however the rows happen to be divided into chunks, once all inherited values are fetched.
//!
//! ```text
//! frame( facts as MessagePack | memtable groups | batches of each staging transaction )
//! ```

use super::inheritance::InheritingCommits;
use super::sealed::Sealed;
use super::tombstones::{LISTED_ROWS_MAX, Tombstones};
use super::{Staged, Version};
use crate::chunk::{Born, Chunk, gather};
use crate::columns::numerics::{with_companions, without_companions};
use crate::frame::{Format, Reader, put_block, put_u64s};
use crate::objects::ObjectRef;
use crate::row_id_set::{place_of, rows_in};
use crate::rows::logged::InheritedValue;
use crate::rows::{RowBatch, put_batch, take_batch};
use crate::{SegmentMeta, StorageEnv};
use quiver_base::{Error, Result, RowId, ShardId, Timestamp, TxnId};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

const FORMAT: Format = Format { magic: *b"QVST", version: 1, name: "shard state" };
/// Commit timestamps from this one on are microseconds since 1970. Smaller ones come from a counter, which never gets this far.
pub const FIRST_CLOCK_TS: Timestamp = Timestamp(1 << 50);
/// The maximum number of rows that are written as one batch. It is small in tests, so that they cover several batches.
const GROUP_ROWS_MAX: usize = if cfg!(test) { 32 } else { 8192 };

#[derive(Serialize, Deserialize)]
struct Facts {
    shard: ShardId,
    newest_ts: Timestamp,
    flushed_ts: Timestamp,
    max_row_id: RowId,
    segments: Vec<SegmentMeta>,
    tombstones: Tombstones,
    staged: Vec<StagedFacts>,
    /// The oldest timestamp at which the shard can be read. Earlier releases refuse a state that has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    horizon: Option<Timestamp>,
    /// Fields are stored by position, so a state that has this one also has `horizon`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    inheritance: Option<InheritanceFacts>,
}

#[derive(Default, Serialize, Deserialize)]
struct InheritanceFacts {
    commits: Option<InheritingCommits>,
    /// The transactions whose staged rows may inherit.
    staged: Vec<TxnId>,
    /// The values for which the stored rows may have placeholders, in the order of their row ids.
    unfetched: Vec<InheritedValue>,
}

impl InheritanceFacts {
    fn of(version: &Version) -> Option<InheritanceFacts> {
        let staged: Vec<TxnId> =
            version.staged.iter().filter(|(_, it)| it.inherits).map(|(txn, _)| *txn).collect();
        let committed = version.memtable.chunks().iter().map(|entry| &entry.chunk);
        let chunks = committed.chain(version.staged.values().flat_map(|staged| &staged.chunks));
        let mut unfetched: Vec<_> =
            chunks.flat_map(|chunk| chunk.unfetched()).map(|(value, _)| value).collect();
        unfetched.sort_by_key(|value| value.row);
        let commits = version.inheriting;
        (commits.is_some() || !staged.is_empty()).then_some(InheritanceFacts { commits, staged, unfetched })
    }

    /// Gives a decoded chunk its inherited values.
    fn restore(&self, chunk: Chunk, version: &Version) -> Result<Chunk> {
        let (first, last) = (chunk.row_ids().iter().min(), chunk.row_ids().iter().max());
        let values = &self.unfetched[self.unfetched.partition_point(|it| Some(&it.row) < first)..];
        let values = &values[..values.partition_point(|it| Some(&it.row) <= last)];
        if values.is_empty() {
            return Ok(chunk);
        }
        // Decoded columns share one buffer, which would keep the placeholders in memory.
        Ok(version.with_inherited(Chunk::concat(&[(&chunk, 0..chunk.len())], chunk.budget())?, values))
    }
}

#[derive(Serialize, Deserialize)]
struct StagedFacts {
    txn: TxnId,
    segments: Vec<SegmentMeta>,
    spilled_batches: u64,
    batches: u64,
    deletes: Vec<RowId>,
    /// Many deletes are stored here instead, as the first id and the mask of each block. Earlier releases refuse this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    delete_masks: Vec<(u64, u64)>,
}

/// The two stored forms of a transaction's deletes, of which one is empty.
fn stored_deletes(staged: &Staged) -> (Vec<RowId>, Vec<(u64, u64)>) {
    let (rows, mut masks) = (staged.deletes.iter().map(RowId), Vec::<(u64, u64)>::new());
    if staged.deletes.len() <= LISTED_ROWS_MAX as u64 {
        return (rows.collect(), masks);
    }
    for (first, bit) in rows.map(place_of) {
        match masks.last_mut() {
            Some((block, mask)) if *block == first => *mask |= bit,
            _ => masks.push((first, bit)),
        }
    }
    (Vec::new(), masks)
}

/// Serializes a version.
pub(crate) fn encode(shard: ShardId, version: &Version) -> Result<Vec<u8>> {
    let metas = |segments: &[Sealed]| segments.iter().map(|sealed| sealed.meta().clone()).collect();
    let staged_facts = |(txn, staged): (&TxnId, &Staged)| {
        let (deletes, delete_masks) = stored_deletes(staged);
        StagedFacts {
            txn: *txn,
            segments: metas(&staged.segments),
            spilled_batches: staged.spilled_batches,
            batches: staged.chunks.len() as u64,
            deletes,
            delete_masks,
        }
    };
    let inheritance = InheritanceFacts::of(version);
    let facts = Facts {
        shard,
        newest_ts: version.newest_ts,
        flushed_ts: version.flushed_ts,
        max_row_id: version.max_row_id,
        segments: metas(&version.segments),
        tombstones: version.tombstones.clone(),
        staged: version.staged.iter().map(staged_facts).collect(),
        horizon: stored_horizon(shard, version).or(inheritance.as_ref().map(|_| version.newest_ts)),
        inheritance,
    };
    let facts = rmp_serde::to_vec(&facts).map_err(|e| Error::internal(format!("shard state: {e}")))?;
    let mut out = FORMAT.start();
    // Reserve the approximate final size, because growing the buffer repeatedly would need several times the memory.
    let staged: usize = version.staged.values().map(Staged::bytes).sum();
    out.reserve(facts.len() + (version.memtable.bytes() + staged) / 32 * 33);
    put_block(&mut out, &facts);
    let (count_at, mut written) = (out.len(), 0u64);
    out.extend_from_slice(&written.to_le_bytes());
    for group in groups(version) {
        written += put_group(&mut out, group)?;
    }
    out[count_at..count_at + size_of::<u64>()].copy_from_slice(&written.to_le_bytes());
    for chunk in version.staged.values().flat_map(|staged| &staged.chunks) {
        put_rows(&mut out, &[(chunk, 0..chunk.len())])?;
    }
    Ok(FORMAT.finish(out))
}

/// The horizon is stored if the past may be read. It is also stored for a clone, whose shared objects an earlier release would
/// delete.
fn stored_horizon(shard: ShardId, version: &Version) -> Option<Timestamp> {
    if version.newest_ts >= FIRST_CLOCK_TS {
        // Smaller horizons differ between replicas, because no checkpoint had them.
        return Some(version.horizon.max(FIRST_CLOCK_TS));
    }
    let own = format!("{}/", super::gc::prefix(shard));
    version
        .all_segments()
        .any(|sealed| !sealed.meta().data.path.starts_with(&own))
        .then_some(version.newest_ts)
}

/// The objects that a state serialized by `encode` references.
pub fn objects_of_state(bytes: &[u8]) -> Result<Vec<ObjectRef>> {
    let facts: Facts = rmp_serde::from_slice(FORMAT.open(bytes)?.block()?)
        .map_err(|cause| Error::corrupt(format!("shard state: {cause}")))?;
    let staged = facts.staged.iter().flat_map(|staged| &staged.segments);
    Ok(facts.segments.iter().chain(staged).flat_map(SegmentMeta::objects).cloned().collect())
}

/// Reads [`encode`]'s bytes back. Opens no object.
pub(crate) fn decode(env: &Arc<StorageEnv>, bytes: &[u8]) -> Result<(ShardId, Version)> {
    let mut reader = FORMAT.open(bytes)?;
    let facts: Facts = rmp_serde::from_slice(reader.block()?)
        .map_err(|cause| Error::corrupt(format!("shard state: {cause}")))?;
    let sealed = |metas: Vec<SegmentMeta>| {
        metas.into_iter().map(|meta| Sealed::new(env, meta, Default::default())).collect::<Vec<_>>()
    };
    let inheritance = facts.inheritance.unwrap_or_default();
    let mut version = Version {
        inheriting: inheritance.commits,
        segments: sealed(facts.segments),
        newest_ts: facts.newest_ts,
        flushed_ts: facts.flushed_ts,
        max_row_id: facts.max_row_id,
        horizon: facts.horizon.unwrap_or(facts.newest_ts),
        ..Version::default()
    };
    for _ in 0..reader.u64()? {
        let chunk = inheritance.restore(take_rows(&mut reader, env)?, &version)?;
        version.memtable.append(chunk, &env.memory);
    }
    for staged in facts.staged {
        let chunks = (0..staged.batches)
            .map(|_| Ok(Arc::new(inheritance.restore(take_rows(&mut reader, env)?, &version)?)));
        let masked = staged.delete_masks.iter().flat_map(|(first, mask)| rows_in(*first, *mask));
        let restored = Staged {
            chunks: chunks.collect::<Result<_>>()?,
            inherits: inheritance.staged.contains(&staged.txn),
            segments: sealed(staged.segments),
            spilled_batches: staged.spilled_batches,
            deletes: Arc::new(staged.deletes.iter().copied().chain(masked).map(|row| row.0).collect()),
        };
        version.staged.insert(staged.txn, restored);
    }
    reader.end()?;
    facts.tombstones.in_commit_order().for_each(|(row, ts)| version.delete(row, ts));
    Ok((facts.shard, version))
}

type Group<'a> = Vec<(&'a Chunk, Range<usize>)>;

/// Groups the memtable rows in commit order. A group ends where the columns change and after [`GROUP_ROWS_MAX`] rows, regardless
/// of chunk boundaries. A chunk with unfetched values stays apart, because its placeholders do not show how long a group would
/// become.
fn groups(version: &Version) -> Vec<Group<'_>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let mut room = 0;
    for entry in version.memtable.chunks() {
        let chunk = entry.chunk.as_ref();
        let mut start = 0;
        while start < chunk.len() {
            let fits = |first: &Chunk| {
                first.has_columns_of(chunk) && !first.has_unfetched() && !chunk.has_unfetched()
            };
            let continues = room > 0 && groups.last().is_some_and(|group: &Group<'_>| fits(group[0].0));
            if !continues {
                groups.push(Vec::new());
                room = GROUP_ROWS_MAX;
            }
            let end = chunk.len().min(start + room);
            if let Some(group) = groups.last_mut() {
                group.push((chunk, start..end));
            }
            room -= end - start;
            start = end;
        }
    }
    groups
}

/// Writes a group, and halves it if its texts exceed what one array can hold. Returns the number of groups written.
fn put_group(out: &mut Vec<u8>, group: Group<'_>) -> Result<u64> {
    let (start, rows) = (out.len(), group.iter().map(|(_, range)| range.len()).sum::<usize>());
    let Err(error) = put_rows(out, &group) else { return Ok(1) };
    if rows < 2 {
        return Err(error);
    }
    out.truncate(start);
    let (mut first, mut second) = (Vec::new(), Vec::new());
    let mut room = rows / 2;
    for (chunk, range) in group {
        let middle = range.end.min(range.start + room);
        room -= middle - range.start;
        first.extend((middle > range.start).then_some((chunk, range.start..middle)));
        second.extend((range.end > middle).then_some((chunk, middle..range.end)));
    }
    Ok(put_group(out, first)? + put_group(out, second)?)
}

fn put_rows(out: &mut Vec<u8>, group: &[(&Chunk, Range<usize>)]) -> Result<()> {
    let (rows, born) = gather(group)?;
    put_u64s(out, rows.row_ids.iter().map(|row| row.0));
    let times: Vec<Timestamp> = match born {
        Born::All(ts) => vec![ts],
        Born::Each(list) => list,
    };
    put_u64s(out, times.iter().map(|ts| ts.0));
    put_batch(out, with_companions(&rows.batch)?.as_ref())
}

fn take_rows(reader: &mut Reader<'_>, env: &Arc<StorageEnv>) -> Result<Chunk> {
    let row_ids: Vec<RowId> = reader.u64s()?.into_iter().map(RowId).collect();
    let times: Vec<Timestamp> = reader.u64s()?.into_iter().map(Timestamp).collect();
    let batch = without_companions(take_batch(reader)?)?;
    let rows = batch.num_rows();
    let born = match times.as_slice() {
        [ts] => Some(Born::All(*ts)),
        _ => (times.len() == rows).then_some(Born::Each(times)),
    };
    let Some(born) = born.filter(|_| row_ids.len() == rows) else {
        return Err(Error::corrupt("shard state: rows, ids and timestamps differ in number"));
    };
    Ok(Chunk::new(Arc::new(RowBatch { batch, row_ids }), born, &env.memory))
}
