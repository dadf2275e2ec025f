//! Writes the rows of an import directly as segments, bypassing the log.

use super::Shard;
use crate::chunk::{Born, Chunk};
use crate::jobs::job::{Job, JobControl, JobInput, JobKind};
use crate::jobs::publish::Change;
use crate::jobs::run::Run;
use crate::jobs::segment_size::Sizing;
use crate::version::{Staged, Version};
use crate::{Publish, ShardWrite, TableLayout};
use quiver_base::{Error, Result, SqlState, Timestamp, TxnId};
use std::sync::Arc;
use std::time::Instant;

impl Shard {
    /// Writes the rows that `txn` has staged in memory together with the inserts of `imported`. The result is an ordinary spill,
    /// so its segments stay invisible to others until the transaction commits. Blocks.
    pub fn import(
        &self,
        txn: TxnId,
        imported: &ShardWrite,
        layout: &TableLayout,
        control: &JobControl,
    ) -> Result<Publish> {
        self.spill_with(txn, imported, layout, control, |version| {
            version.staged.get(&txn).cloned().ok_or_else(|| {
                Error::new(SqlState::SERIALIZATION_FAILURE, "the transaction of the import was aborted")
            })
        })
    }

    /// Writes only the inserts of `imported`, before the last of their rows is staged. The result must pass
    /// [`Shard::replace_staged_row`] before it is proposed. Blocks.
    pub fn import_early(
        &self,
        txn: TxnId,
        imported: &ShardWrite,
        layout: &TableLayout,
        control: &JobControl,
    ) -> Result<Publish> {
        self.spill_with(txn, imported, layout, control, |_| Ok(Staged::default()))
    }

    /// Has another process [upload](crate::JobOutput::of_upload) `bytes` of rows for a transaction that has already staged rows.
    /// The objects that `upload` writes are protected from deletion while it runs, and then until its result is published or
    /// abandoned. Blocks.
    pub fn import_elsewhere(
        &self,
        txn: TxnId,
        bytes: usize,
        control: &JobControl,
        upload: impl FnOnce() -> Result<Publish>,
    ) -> Result<Publish> {
        self.arrivals.lock().note(bytes, Instant::now());
        let job = Job { kind: JobKind::Spill, shard: self.id, input: JobInput::Txn(txn) };
        self.with_job(&job, Timestamp::ZERO, control, |version, _| {
            if version.staged.get(&txn).is_none_or(|staged| staged.spilled_batches > 0) {
                return Err(Error::internal("the transaction has ended or has spilled"));
            }
            let publish = upload()?;
            self.prefetch(publish.key_objects())?;
            Ok(publish)
        })
    }

    /// Lets the result of [`Shard::import_early`] take the place of the row that its transaction has just staged. Returns false
    /// if that is not the transaction's only batch in memory. Does not block.
    pub fn replace_staged_row(&self, publish: &mut Publish) -> bool {
        let mut local = self.local.lock();
        let Some(own) = local.unpublished.iter_mut().find(|own| **own == *publish) else { return false };
        let Change::Spill { txn, from, to, .. } = &mut publish.change else { return false };
        let version = self.version();
        let Some(staged) = version.staged.get(txn).filter(|staged| staged.chunks.len() == 1) else {
            return false;
        };
        (*from, *to) = (staged.spilled_batches, staged.spilled_batches + 1);
        own.clone_from(publish);
        true
    }

    fn spill_with(
        &self,
        txn: TxnId,
        imported: &ShardWrite,
        layout: &TableLayout,
        control: &JobControl,
        staged: impl FnOnce(&Version) -> Result<Staged>,
    ) -> Result<Publish> {
        self.note_arrival(super::arriving_bytes(imported, &[]));
        let job = Job { kind: JobKind::Spill, shard: self.id, input: JobInput::Txn(txn) };
        self.with_job(&job, Timestamp::ZERO, control, |version, as_of| {
            let (mut staged, mut version) = (staged(version)?, version.clone());
            for rows in &imported.inserts {
                let chunk = Chunk::uncounted(rows.clone(), Born::All(Timestamp::ZERO), &self.env.memory);
                staged.chunks.push(Arc::new(chunk));
            }
            version.staged.insert(txn, staged);
            let (env, parents) = (&self.env, self.lineage.lock().parents_for(job.kind));
            let sizing = Sizing::of(env);
            let run = Run { env, shard: self.id, version: &version, layout, as_of, control, parents, sizing };
            let mut publish = run.run(&job)?;
            if let Change::Spill { to, .. } = &mut publish.change {
                // Replicas count only the batches that they have received.
                *to -= imported.inserts.len() as u64;
            }
            Ok(publish)
        })
    }

    /// Leaves the objects of a publish that will never be applied to the next garbage collection. Does not block.
    pub fn abandon(&self, publish: &Publish) {
        let mut local = self.local.lock();
        // A later job may have made the same objects again, and still needs their protection.
        if let Some(at) = local.unpublished.iter().position(|own| own == publish) {
            local.unpublished.remove(at);
        }
        local.to_sweep = true;
    }
}
