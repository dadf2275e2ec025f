//! Replays a data group's log without the publishes whose objects had not reached the archive.
//!
//! A publish only moves rows that are already in the log into other files. Without it, the rows stay where they were, as if the
//! job had not finished, and later publishes that build on it are stale. A flush after a skipped spill would still apply, and
//! would drop the rows of that spill from memory, so it is skipped too.
//!
//! The objects of an [upload](super::imports) are always archived. An upload after a spill of its transaction was stale on the
//! leader, which then logged its rows. Without that spill it would apply and duplicate them, so it is skipped with the spill.
//!
//! A clone includes whole segments, and the log deletes the rows that are too new for it from the segments that the leader had.
//! After a skipped publish, the replay has other segments, so it finds those rows itself.

use super::piece::Positions;
use crate::command::{Command, Kind};
use crate::data::{DataGroup, DataMachine};
use crate::intercepted::intercept;
use parking_lot::Mutex;
use quiver_base::{Error, Result, ShardId, Timestamp, TxnId};
use quiver_raft::{Entry, StateMachine};
use quiver_storage::{CloneSource, Objects, Publish, Shard, ShardWrite};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The state that the state machines of one replay share.
#[derive(Debug)]
pub(super) struct Unarchived {
    archive: Arc<Objects>,
    /// Only publishes after the watermark are checked. An earlier publish is applied even without its objects, because they have
    /// been replaced since, and skipping it would keep all later rows of its shard in memory.
    watermark: Mutex<Positions>,
    /// The shards for which any publish has been skipped, and their later clones. Their segments may differ from the leader's.
    diverged: Mutex<BTreeSet<ShardId>>,
    /// The shards for which a spill has been skipped, and their later clones.
    unspilled: Mutex<BTreeSet<ShardId>>,
    /// The shard and the transaction of each skipped spill.
    skipped_spills: Mutex<BTreeSet<(ShardId, TxnId)>>,
    /// Applying an entry cannot fail, so the error of a failed request to the archive is stored here.
    failure: Mutex<Option<Error>>,
}

impl Unarchived {
    pub(super) fn new(archive: Arc<Objects>) -> Arc<Unarchived> {
        Arc::new(Unarchived {
            archive,
            watermark: Mutex::default(),
            diverged: Mutex::default(),
            unspilled: Mutex::default(),
            skipped_spills: Mutex::default(),
            failure: Mutex::default(),
        })
    }

    pub(super) fn set_watermark(&self, watermark: Positions) {
        *self.watermark.lock() = watermark;
    }

    /// The state machine that replays a data group's log.
    pub(super) fn machine_of(self: &Arc<Self>, group: Arc<DataGroup>) -> Box<dyn StateMachine> {
        let (unarchived, machine) = (self.clone(), DataMachine::new(group.clone()));
        intercept(machine, move |machine, entry| {
            if let Err(error) = unarchived.apply(&group, machine, entry) {
                *unarchived.failure.lock() = Some(error);
            }
        })
    }

    pub(super) fn check(&self) -> Result<()> {
        self.failure.lock().clone().map_or(Ok(()), Err)
    }

    fn apply(&self, group: &DataGroup, machine: &mut dyn StateMachine, entry: Entry<'_>) -> Result<()> {
        if self.watermark.lock().get(&entry.group).is_none_or(|watermark| entry.index <= *watermark) {
            machine.apply(entry);
            return Ok(());
        }
        self.check()?;
        let command = Command::decode(entry.data)?;
        if command.kind == Kind::Clone {
            return self.apply_clone(group, machine, entry, &command);
        }
        if !self.leaves_out(&command)? {
            machine.apply(entry);
        }
        Ok(())
    }

    fn apply_clone(
        &self,
        group: &DataGroup,
        machine: &mut dyn StateMachine,
        entry: Entry<'_>,
        command: &Command,
    ) -> Result<()> {
        let mut diverged = Vec::new();
        for (id, bytes) in &command.blobs {
            let (id, source) = (ShardId(*id), CloneSource::decode(bytes)?);
            self.note_clone(id, &source);
            // A repeated or refused entry must not delete rows from a shard that exists already.
            if self.diverged.lock().contains(&id) && group.shard(id).is_none() {
                diverged.push((id, source.as_of));
            }
        }
        machine.apply(entry);
        for (id, as_of) in diverged {
            if let Some(clone) = group.shard(id) {
                delete_later_rows(&clone, as_of)?;
            }
        }
        Ok(())
    }

    fn leaves_out(&self, command: &Command) -> Result<bool> {
        let (Kind::Publish, Some((_, bytes))) = (command.kind, command.blobs.first()) else {
            return Ok(false);
        };
        let publish = Publish::decode(bytes)?;
        // The rows of a staged publish were never in the log, so a lack of objects is no reason to skip it.
        if command.staged { Ok(self.follows_skipped_spill(&publish)) } else { self.skips(&publish) }
    }

    fn follows_skipped_spill(&self, upload: &Publish) -> bool {
        upload.txn().is_some_and(|txn| self.skipped_spills.lock().contains(&(upload.shard(), txn)))
    }

    /// A clone takes over its source's segments and its rows in memory, including those of a skipped spill.
    fn note_clone(&self, clone: ShardId, source: &CloneSource) {
        for shards in [&self.diverged, &self.unspilled] {
            let mut shards = shards.lock();
            if shards.contains(&source.shard) {
                shards.insert(clone);
            }
        }
    }

    fn skips(&self, publish: &Publish) -> Result<bool> {
        if publish.is_flush() && self.unspilled.lock().contains(&publish.shard()) {
            return Ok(true);
        }
        let objects: Vec<_> = publish.objects().into_iter().cloned().collect();
        let lacks_objects = !self.archive.absent_among(&objects)?.is_empty();
        if lacks_objects {
            self.diverged.lock().insert(publish.shard());
            if let Some(txn) = publish.txn() {
                self.unspilled.lock().insert(publish.shard());
                self.skipped_spills.lock().insert((publish.shard(), txn));
            }
        }
        Ok(lacks_objects)
    }
}

/// Deletes the rows of a new clone that were committed after its timestamp. The log's own deletes of such rows then have no
/// effect. Blocks.
fn delete_later_rows(clone: &Shard, as_of: Timestamp) -> Result<()> {
    for segment in clone.later_segments(as_of) {
        let deletes = clone.later_rows(segment, as_of)?;
        clone.commit(as_of, ShardWrite { deletes, ..ShardWrite::default() }, None);
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::datatypes::Schema;
    use bytes::Bytes;
    use quiver_base::{GroupId, LogIndex, MemoryBudget, RowId, Term};
    use quiver_storage::objects::RealFs;
    use quiver_storage::{
        Job, JobControl, JobOutput, PublishOutcome, RowBatch, StorageEnv, StorageOptions, TableLayout,
        batch_of,
    };

    fn row(id: u64) -> ShardWrite {
        let batch = batch_of(Arc::new(Schema::empty()), Vec::new(), 1).unwrap();
        ShardWrite { inserts: vec![Arc::new(RowBatch { batch, row_ids: vec![RowId(id)] })], deletes: vec![] }
    }

    #[test]
    fn a_clone_after_a_skipped_merge_has_no_later_rows() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let options = StorageOptions { segment_rows_max: 2, ..StorageOptions::default() };
        let env = StorageEnv::new(objects.clone(), MemoryBudget::unlimited(), options);
        let (leader, unarchived) = (Shard::new(ShardId(1), env.clone()), Unarchived::new(objects.clone()));
        let group = DataGroup::new(GroupId(1), env, Arc::default());
        unarchived.set_watermark([(group.id, LogIndex(0))].into());
        let (mut machine, mut index) = (unarchived.machine_of(group.clone()), 0);
        let mut replay = |kind: Kind, shard: u64, bytes: Vec<u8>| {
            let blobs = vec![(shard, Bytes::from(bytes))];
            let command = Command { blobs, ..Command::new(kind, TxnId(1)) };
            let data = command.encode().stamp(Term(1), Timestamp(1));
            index += 1;
            machine.apply(Entry { group: group.id, term: Term(1), index: LogIndex(index), data: &data });
            unarchived.check().unwrap();
        };
        let run = |job: Option<Job>| {
            let (layout, control) = (TableLayout::default(), JobControl::default());
            let publish = leader.run_job(&job.unwrap(), &layout, Timestamp::ZERO, &control).unwrap();
            assert_eq!(leader.publish(&publish), PublishOutcome::Done);
            publish
        };
        replay(Kind::Commit, 1, ShardWrite::default().encode().unwrap());
        let restored = group.shard(ShardId(1)).unwrap();
        // The flushes write the segments [2] and [3, 4], and the merge writes [2, 3] and [4].
        for ids in [2..=2, 3..=4] {
            for id in ids {
                leader.commit(Timestamp(id), row(id), None);
                restored.commit(Timestamp(id), row(id), None);
            }
            replay(Kind::Publish, 1, run(leader.flush_job()).encode());
        }
        let merge = run(leader.compact_job());
        objects.delete(&merge.objects()[0].path).unwrap();
        replay(Kind::Publish, 1, merge.encode());

        let (as_of, (indexes, columns)) = (Timestamp(3), Default::default());
        let source = CloneSource { shard: ShardId(1), as_of, staged: None, indexes, columns };
        let on_leader = leader.clone_as(ShardId(2), &source);
        assert!(on_leader.later_segments(as_of).is_empty(), "the leader has no deletes to log");
        replay(Kind::Clone, 2, source.encode());
        let (clone, rows) = (group.shard(ShardId(2)).unwrap(), [2, 3, 4].map(RowId));
        assert_eq!(clone.later_segments(as_of).len(), 1, "the merge was skipped");
        assert_eq!(clone.are_live(&rows), [true, true, false]);
        assert_eq!(restored.are_live(&rows), [true; 3]);
    }

    #[test]
    fn an_upload_that_a_skipped_spill_made_stale_is_skipped_too() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let options = StorageOptions { memtable_bytes_max: 1, ..StorageOptions::default() };
        let env = StorageEnv::new(objects.clone(), MemoryBudget::unlimited(), options);
        let (leader, unarchived) = (Shard::new(ShardId(1), env.clone()), Unarchived::new(objects.clone()));
        let (layout, control) = (TableLayout::default(), JobControl::default());
        let upload = |shard, txn| {
            let output = JobOutput::of_upload(&env, ShardId(shard), TxnId(txn), &row(1), &layout, &control);
            output.publish.clone().unwrap()
        };
        leader.stage(TxnId(1), row(2));
        let late = upload(1, 1);
        assert!(!unarchived.follows_skipped_spill(&late));

        let job = leader.pending_work(&layout, &[], &[], Timestamp::ZERO).unwrap();
        let spill = leader.run_job(&job, &layout, Timestamp::ZERO, &control).unwrap();
        assert_eq!(leader.publish(&spill), PublishOutcome::Done);
        assert_eq!(leader.publish(&late), PublishOutcome::Stale);
        objects.delete(&spill.objects()[0].path).unwrap();
        assert!(unarchived.skips(&spill).unwrap());
        assert!(unarchived.follows_skipped_spill(&late));
        assert!(!unarchived.follows_skipped_spill(&upload(1, 2)), "another transaction needs its rows");
        assert!(!unarchived.follows_skipped_spill(&upload(2, 1)), "another shard needs its rows");
    }

    #[test]
    fn the_rows_of_a_skipped_spill_survive_a_later_flush() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(RealFs)).unwrap();
        let options = StorageOptions { memtable_bytes_max: 1, ..StorageOptions::default() };
        let env = StorageEnv::new(objects.clone(), MemoryBudget::unlimited(), options);
        let shards = [(); 2].map(|()| Shard::new(ShardId(1), env.clone()));
        let ([leader, restored], layout) = (&shards, TableLayout::default());
        let unarchived = Unarchived::new(objects.clone());
        let run = |[leader, restored]: &[Arc<Shard>; 2], job: Option<Job>, is_archived: bool| {
            let publish =
                leader.run_job(&job.unwrap(), &layout, Timestamp::ZERO, &JobControl::default()).unwrap();
            leader.publish(&publish);
            if !is_archived {
                objects.delete(&publish.objects()[0].path).unwrap();
            }
            if !unarchived.skips(&publish).unwrap() {
                restored.publish(&publish);
            }
        };
        shards.iter().for_each(|shard| shard.stage(TxnId(1), row(1)));
        run(&shards, leader.pending_work(&layout, &[], &[], Timestamp::ZERO), false);
        shards.iter().for_each(|shard| shard.commit(Timestamp(1), row(2), Some(TxnId(1))));
        let source = CloneSource {
            shard: ShardId(1),
            as_of: Timestamp(1),
            staged: None,
            indexes: Default::default(),
            columns: Default::default(),
        };
        unarchived.note_clone(ShardId(2), &source);
        let clones = shards.each_ref().map(|shard| shard.clone_as(ShardId(2), &source));
        run(&shards, leader.flush_job(), true);
        assert_eq!(restored.stats().live_rows, 2);
        run(&clones, clones[0].flush_job(), true);
        assert_eq!(clones[1].stats().live_rows, 2);
    }
}
