//! Replays a data group's log without the publishes whose objects had not reached the archive.
//!
//! A publish only moves rows that are already in the log into other files. Without it, the rows stay where they were, as if the
//! job had not finished, and later publishes that build on it are stale. A flush after a skipped spill would still apply, and
//! would drop the rows of that spill from memory, so it is skipped too.
//!
//! The objects of an [upload](super::imports) are always archived. An upload after a spill of its transaction was stale on the
//! leader, which then logged its rows. Without that spill it would apply and duplicate them, so it is skipped with the spill.

use super::piece::Positions;
use crate::command::{Command, Kind};
use crate::intercepted::intercept;
use parking_lot::Mutex;
use quiver_base::{Error, Result, ShardId, TxnId};
use quiver_raft::{Entry, StateMachine};
use quiver_storage::{CloneSource, Objects, Publish};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The state that the state machines of one replay share.
#[derive(Debug)]
pub(super) struct Unarchived {
    archive: Arc<Objects>,
    /// Only publishes after the watermark are checked. An earlier publish is applied even without its objects, because they have
    /// been replaced since, and skipping it would keep all later rows of its shard in memory.
    watermark: Mutex<Positions>,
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
            unspilled: Mutex::default(),
            skipped_spills: Mutex::default(),
            failure: Mutex::default(),
        })
    }

    pub(super) fn set_watermark(&self, watermark: Positions) {
        *self.watermark.lock() = watermark;
    }

    /// Wraps the state machine of a data group.
    pub(super) fn leave_out_of(self: &Arc<Self>, machine: Box<dyn StateMachine>) -> Box<dyn StateMachine> {
        let unarchived = self.clone();
        intercept(machine, move |machine, entry| match unarchived.leaves_out(&entry) {
            Ok(true) => {}
            Ok(false) => machine.apply(entry),
            Err(error) => *unarchived.failure.lock() = Some(error),
        })
    }

    pub(super) fn check(&self) -> Result<()> {
        self.failure.lock().clone().map_or(Ok(()), Err)
    }

    fn leaves_out(&self, entry: &Entry<'_>) -> Result<bool> {
        if self.watermark.lock().get(&entry.group).is_none_or(|watermark| entry.index <= *watermark) {
            return Ok(false);
        }
        self.check()?;
        let command = Command::decode(entry.data)?;
        if command.kind == Kind::Clone {
            for (id, bytes) in &command.blobs {
                self.note_clone(ShardId(*id), &CloneSource::decode(bytes)?);
            }
        }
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

    /// A clone takes over its source's rows in memory, including those of a skipped spill.
    fn note_clone(&self, clone: ShardId, source: &CloneSource) {
        let mut unspilled = self.unspilled.lock();
        if unspilled.contains(&source.shard) {
            unspilled.insert(clone);
        }
    }

    fn skips(&self, publish: &Publish) -> Result<bool> {
        if publish.is_flush() && self.unspilled.lock().contains(&publish.shard()) {
            return Ok(true);
        }
        let objects: Vec<_> = publish.objects().into_iter().cloned().collect();
        let lacks_objects = !self.archive.absent_among(&objects)?.is_empty();
        if lacks_objects && let Some(txn) = publish.txn() {
            self.unspilled.lock().insert(publish.shard());
            self.skipped_spills.lock().insert((publish.shard(), txn));
        }
        Ok(lacks_objects)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::datatypes::Schema;
    use quiver_base::{MemoryBudget, RowId, Timestamp};
    use quiver_storage::objects::RealFs;
    use quiver_storage::{
        Job, JobControl, JobOutput, PublishOutcome, RowBatch, Shard, ShardWrite, StorageEnv, StorageOptions,
        TableLayout, batch_of,
    };

    fn row(id: u64) -> ShardWrite {
        let batch = batch_of(Arc::new(Schema::empty()), Vec::new(), 1).unwrap();
        ShardWrite { inserts: vec![Arc::new(RowBatch { batch, row_ids: vec![RowId(id)] })], deletes: vec![] }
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
