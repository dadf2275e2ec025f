//! Defines the log command that makes a job's result take effect, and applies it to a version of the shard.

use crate::frame::Format;
use crate::objects::ObjectRef;
use crate::segment::{LookupFile, is_text_file};
use crate::version::Version;
use crate::version::sealed::Sealed;
use crate::visibility::Deletes;
use crate::{DeletesRef, SegmentMeta, SegmentSize, StorageEnv};
use quiver_base::{ColumnId, Error, IndexId, Result, RowId, SegmentId, ShardId, Timestamp, TxnId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const FORMAT: Format = Format { magic: *b"QVPB", version: 1, name: "publish" };

/// The result of a job that ran at one position of the log, with the preconditions that must still hold when it is applied. Every
/// object that it references is durable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Publish {
    pub(crate) shard: ShardId,
    pub(crate) change: Change,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Rows committed in `(from, to]` are in `add`, except those deleted by `as_of`.
    Flush { from: Timestamp, to: Timestamp, as_of: Timestamp, add: Vec<SegmentMeta> },
    /// Batches `from..to` that a transaction staged are in `add`.
    Spill { txn: TxnId, from: u64, to: u64, add: Vec<SegmentMeta> },
    /// The rows of `remove` are in `add`, except those deleted by `as_of`. Each removed segment comes with the timestamp of the
    /// delete bitmap that the job read.
    Merge { as_of: Timestamp, remove: Vec<(SegmentId, Option<Timestamp>)>, add: Vec<SegmentMeta> },
    /// A segment gains new indexes, and loses indexes that are no longer declared. `vectors` has the vector files of those new
    /// indexes that store vectors of their own.
    Graphs {
        segment: SegmentId,
        add: Vec<(IndexId, ObjectRef)>,
        vectors: Vec<(IndexId, ObjectRef)>,
        remove: Vec<IndexId>,
        /// The new files of value indexes and BM25 indexes.
        #[serde(default)]
        lookups: Vec<LookupFile>,
    },
    /// A new delete bitmap replaces the one whose timestamp is `previous`.
    Deletes { segment: SegmentId, previous: Option<Timestamp>, deletes: DeletesRef },
}

/// The outcome of applying a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The manifest changed.
    Done,
    /// A precondition failed, because another job finished first or the input is gone. Nothing changed, and the objects of the
    /// publish are garbage.
    Stale,
}

impl Publish {
    /// Encodes the publish in a versioned format for the log.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FORMAT.start();
        rmp_serde::encode::write(&mut out, self).expect("plain data, written to memory");
        FORMAT.finish(out)
    }

    /// Decodes the bytes that `encode` has produced.
    pub fn decode(bytes: &[u8]) -> Result<Publish> {
        let body = FORMAT.open(bytes)?.rest();
        rmp_serde::from_slice(body).map_err(|cause| Error::corrupt(format!("publish: {cause}")))
    }

    /// The segments that the publish adds.
    pub(crate) fn added(&self) -> &[SegmentMeta] {
        match &self.change {
            Change::Flush { add, .. } | Change::Spill { add, .. } | Change::Merge { add, .. } => add,
            Change::Graphs { .. } | Change::Deletes { .. } => &[],
        }
    }

    /// Whether this is the result of an index build that has changed nothing.
    pub fn is_empty_index_build(&self) -> bool {
        matches!(&self.change, Change::Graphs { add, remove, lookups, .. } if add.is_empty() && remove.is_empty() && lookups.is_empty())
    }

    /// Whether the publish moves committed rows out of memory.
    pub fn is_flush(&self) -> bool {
        matches!(self.change, Change::Flush { .. })
    }

    /// The transaction to which a spill or an upload adds segments. Other publishes have none.
    pub fn txn(&self) -> Option<TxnId> {
        match self.change {
            Change::Spill { txn, .. } => Some(txn),
            _ => None,
        }
    }

    /// Whether the publish adds segments to a transaction that has not spilled, and replaces none of its staged rows. Such a
    /// publish depends on no other.
    pub fn is_upload(&self) -> bool {
        matches!(self.change, Change::Spill { to: 0, .. })
    }

    /// The new objects in which writers look up keys.
    pub(crate) fn key_objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.added().iter().flat_map(|meta| &meta.keys).map(|(.., object)| object)
    }

    /// Whether all segments that the publish adds are grouped by this partition key.
    pub fn is_grouped_by(&self, key: Option<ColumnId>) -> bool {
        self.added().iter().all(|meta| meta.grouped_by == key)
    }

    /// Changes a table's list of segments to what it will be once this is applied.
    pub fn apply_to_sizes(&self, sizes: &mut Vec<SegmentSize>) {
        if let Change::Merge { remove, .. } = &self.change {
            sizes.retain(|size| remove.iter().all(|(id, _)| *id != size.id));
        }
        sizes.extend(self.added().iter().map(SegmentSize::of));
    }

    /// The new objects that searches read, by segment.
    pub fn searched_by_segment(&self) -> Vec<(SegmentId, Vec<ObjectRef>)> {
        match &self.change {
            Change::Graphs { segment, .. } => {
                vec![(*segment, self.searched_objects().into_iter().cloned().collect())]
            }
            _ => self
                .added()
                .iter()
                .map(|meta| (meta.id, meta.searched_objects().cloned().collect()))
                .collect(),
        }
    }

    /// The shard to which the publish applies.
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// The published objects that any search reads.
    pub(crate) fn searched_objects(&self) -> Vec<&ObjectRef> {
        match &self.change {
            Change::Flush { add, .. } | Change::Spill { add, .. } | Change::Merge { add, .. } => {
                add.iter().flat_map(SegmentMeta::searched_objects).collect()
            }
            Change::Graphs { add, vectors, lookups, .. } => {
                let texts = lookups.iter().filter(|file| is_text_file(file)).map(|(.., object)| object);
                add.iter().chain(vectors).map(|(_, object)| object).chain(texts).collect()
            }
            Change::Deletes { .. } => Vec::new(),
        }
    }

    /// The objects that the job has created.
    pub fn objects(&self) -> Vec<&ObjectRef> {
        match &self.change {
            Change::Flush { add, .. } | Change::Spill { add, .. } | Change::Merge { add, .. } => {
                add.iter().flat_map(SegmentMeta::objects).collect()
            }
            Change::Graphs { add, vectors, lookups, .. } => {
                let lookups = lookups.iter().map(|(.., object)| object);
                add.iter().chain(vectors).map(|(_, object)| object).chain(lookups).collect()
            }
            Change::Deletes { deletes, .. } => vec![&deletes.object],
        }
    }
}

impl Version {
    /// Applies a publish. Returns `None` if it is stale, and otherwise the segments whose objects may have left the manifest.
    pub(crate) fn publish(
        &mut self,
        publish: &Publish,
        shard: ShardId,
        env: &Arc<StorageEnv>,
    ) -> Option<Vec<Sealed>> {
        if publish.shard != shard {
            return None;
        }
        let replaced = match &publish.change {
            // The job would drop the origin of an inherited value. This happens only in a restore that has skipped a flush.
            Change::Merge { as_of, .. } | Change::Deletes { deletes: DeletesRef { as_of, .. }, .. }
                if self.reclaimable_ts(*as_of) < *as_of =>
            {
                None
            }
            Change::Flush { from, to, as_of, add } => self.publish_flush(*from, *to, *as_of, add, env),
            Change::Spill { txn, from, to, add } => self.publish_spill(*txn, *from, *to, add, env),
            Change::Merge { as_of, remove, add } => self.publish_merge(*as_of, remove, add, env),
            Change::Graphs { segment, add, vectors, remove, lookups } => {
                self.publish_graphs(*segment, add, vectors, remove, lookups)
            }
            Change::Deletes { segment, previous, deletes } => {
                self.publish_deletes(*segment, *previous, deletes)
            }
        }?;
        self.relocate_inherited();
        Some(replaced)
    }

    fn publish_flush(
        &mut self,
        from: Timestamp,
        to: Timestamp,
        as_of: Timestamp,
        add: &[SegmentMeta],
        env: &Arc<StorageEnv>,
    ) -> Option<Vec<Sealed>> {
        if from != self.flushed_ts || to <= from || to > self.newest_ts {
            return None;
        }
        self.flushed_ts = to;
        self.inheriting = self.inheriting.and_then(|commits| commits.after(to));
        let taken = self.memtable.cut(to, &env.memory);
        // A chunk that was split is returned whole. That is harmless, because the deletes of its remaining rows are newer than
        // `as_of`, and no new segment has those rows.
        let deleted = taken.iter().flat_map(|entry| {
            entry.deletes.iter().map(|(row, ts)| (entry.chunk.row_ids()[row as usize], ts))
        });
        let newer = self.settle(deleted, as_of);
        self.add_segments(add, &newer, env);
        Some(Vec::new())
    }

    fn publish_spill(
        &mut self,
        txn: TxnId,
        from: u64,
        to: u64,
        add: &[SegmentMeta],
        env: &Arc<StorageEnv>,
    ) -> Option<Vec<Sealed>> {
        let staged = self.staged.get_mut(&txn)?;
        let spilled = usize::try_from(to.checked_sub(from)?).ok()?;
        if staged.spilled_batches != from || spilled > staged.chunks.len() {
            return None;
        }
        staged.chunks.drain(..spilled);
        staged.spilled_batches = to;
        staged.inherits &= !staged.chunks.is_empty();
        staged.segments.extend(add.iter().map(|meta| Sealed::new(env, meta.clone(), Deletes::default())));
        Some(Vec::new())
    }

    fn publish_merge(
        &mut self,
        as_of: Timestamp,
        remove: &[(SegmentId, Option<Timestamp>)],
        add: &[SegmentMeta],
        env: &Arc<StorageEnv>,
    ) -> Option<Vec<Sealed>> {
        let unchanged = |(id, bitmap): &(SegmentId, Option<Timestamp>)| {
            self.segment(*id).is_some_and(|sealed| bitmap_age(sealed) == *bitmap)
        };
        if !remove.iter().all(unchanged) {
            return None;
        }
        let is_removed = |sealed: &Sealed| remove.iter().any(|(id, _)| *id == sealed.meta().id);
        let (removed, kept) = std::mem::take(&mut self.segments).into_iter().partition(is_removed);
        self.segments = kept;
        let removed: Vec<Sealed> = removed;
        let newer = self.settle(removed.iter().flat_map(deleted_rows), as_of);
        self.add_segments(add, &newer, env);
        Some(removed)
    }

    fn publish_graphs(
        &mut self,
        segment: SegmentId,
        add: &[(IndexId, ObjectRef)],
        vectors: &[(IndexId, ObjectRef)],
        remove: &[IndexId],
        lookups: &[LookupFile],
    ) -> Option<Vec<Sealed>> {
        let sealed = self.segments.iter_mut().find(|sealed| sealed.meta().id == segment)?;
        let mut meta = sealed.meta().clone();
        let stays =
            |(id, _): &(IndexId, ObjectRef)| !remove.contains(id) && add.iter().all(|(new, _)| new != id);
        meta.graphs.retain(stays);
        meta.index_vectors.retain(stays);
        let is_new = |file: &LookupFile| lookups.iter().any(|new| (new.0, new.2) == (file.0, file.2));
        meta.lookups.retain(|file| !remove.contains(&file.0) && !is_new(file));
        meta.lookups.extend(lookups.iter().cloned());
        meta.graphs.extend(add.iter().cloned());
        meta.index_vectors.extend(vectors.iter().cloned());
        meta.graphs.sort_unstable_by_key(|(id, _)| *id);
        meta.index_vectors.sort_unstable_by_key(|(id, _)| *id);
        let new = sealed.with_meta(meta);
        Some(vec![std::mem::replace(sealed, new)])
    }

    fn publish_deletes(
        &mut self,
        segment: SegmentId,
        previous: Option<Timestamp>,
        deletes: &DeletesRef,
    ) -> Option<Vec<Sealed>> {
        let at = self.segments.iter().position(|sealed| sealed.meta().id == segment)?;
        let old = self.segments[at].clone();
        if bitmap_age(&old) != previous {
            return None;
        }
        let newer = self.settle(deleted_rows(&old), deletes.as_of);
        let mut meta = old.meta().clone();
        meta.deletes = Some(deletes.clone());
        let mut new = old.with_meta(meta);
        new.deletes = positions(&new, &newer);
        self.segments[at] = new;
        Some(vec![old])
    }

    /// Removes the tombstones up to `as_of`, which the job has applied, and returns the newer deletes.
    fn settle(
        &mut self,
        deleted: impl Iterator<Item = (RowId, Timestamp)>,
        as_of: Timestamp,
    ) -> Vec<(RowId, Timestamp)> {
        self.horizon = self.horizon.max(as_of);
        let mut newer = Vec::new();
        for (row, ts) in deleted {
            match ts <= as_of {
                true => self.tombstones.remove(row),
                false => newer.push((row, ts)),
            }
        }
        newer
    }

    fn add_segments(&mut self, add: &[SegmentMeta], newer: &[(RowId, Timestamp)], env: &Arc<StorageEnv>) {
        for meta in add {
            let mut sealed = Sealed::new(env, meta.clone(), Deletes::default());
            sealed.deletes = positions(&sealed, newer);
            self.segments.push(sealed);
        }
    }
}

/// The timestamp of a segment's delete bitmap, if it has one.
pub(crate) fn bitmap_age(sealed: &Sealed) -> Option<Timestamp> {
    sealed.meta().deletes.as_ref().map(|deletes| deletes.as_of)
}

fn deleted_rows(sealed: &Sealed) -> impl Iterator<Item = (RowId, Timestamp)> + '_ {
    sealed.deletes.iter().filter_map(|(row, ts)| Some((sealed.meta().row_ids.id_in(row)?, ts)))
}

fn positions(sealed: &Sealed, deleted: &[(RowId, Timestamp)]) -> Deletes {
    let here = deleted.iter().filter_map(|(row, ts)| Some((sealed.slot(*row)?, *ts)));
    Deletes::from_unordered(here.collect())
}
