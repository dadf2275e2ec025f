//! Runs merges and index builds in another process. A job is sent as the manifest entries of its segments, so that process needs
//! only the object store and the table's layout, and no access to the log.

use super::job::{Job, JobControl, JobInput, JobKind};
use super::lineage::Parents;
use super::publish::Change;
use super::run::{Run, gone};
use super::segment_size::Sizing;
use crate::chunk::{Born, Chunk};
use crate::objects::{listing_written, until_cancelled};
use crate::version::sealed::Sealed;
use crate::version::{Staged, Version};
use crate::visibility::Deletes;
use crate::{Publish, SegmentMeta, ShardWrite, StorageEnv, TableLayout};
use quiver_base::{Error, Result, ShardId, Timestamp, TxnId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Everything that a job over segments needs to know about its shard.
#[derive(Debug, Serialize, Deserialize)]
pub struct JobInputs {
    shard: ShardId,
    kind: JobKind,
    /// Every reader sees the deletes up to this timestamp.
    as_of: Timestamp,
    /// Each segment with the deletes that its published bitmap lacks, by position.
    segments: Vec<(SegmentMeta, Vec<(u32, Timestamp)>)>,
    /// The leader's memory limit for sizing segments. An older leader may not send it, even if it has the same version number.
    #[serde(default)]
    sizing: Option<Sizing>,
}

/// The result of a job, and the objects that it has written. Dropping this value deletes the objects, which blocks, unless they
/// were [handed over](JobOutput::hand_over).
#[derive(Debug)]
pub struct JobOutput {
    /// The publish that the leader should propose.
    pub publish: Result<Publish>,
    written: Vec<String>,
    env: Arc<StorageEnv>,
}

impl JobInputs {
    pub(crate) fn of(job: &Job, version: &Version, as_of: Timestamp, sizing: Sizing) -> Result<JobInputs> {
        let JobInput::Segments(ids) = &job.input else {
            return Err(Error::internal("rows in memory cannot be written by another node"));
        };
        let input = |id: &_| {
            let sealed = version.segment(*id).ok_or_else(gone)?;
            Ok((sealed.meta().clone(), sealed.deletes.iter().take_while(|(_, ts)| *ts <= as_of).collect()))
        };
        let segments = ids.iter().map(input).collect::<Result<_>>()?;
        Ok(JobInputs { shard: job.shard, kind: job.kind, as_of, segments, sizing: Some(sizing) })
    }

    /// The objects that the result of the job replaces.
    pub fn replaced_objects(&self) -> Vec<String> {
        let is_merge = matches!(self.kind, JobKind::Compact | JobKind::Rewrite);
        let objects = self.segments.iter().filter(|_| is_merge).flat_map(|(meta, _)| meta.objects());
        objects.map(|object| object.path.clone()).collect()
    }

    /// Runs the job and makes its objects durable. Blocks.
    pub fn run(self, env: &Arc<StorageEnv>, layout: &TableLayout, control: &JobControl) -> JobOutput {
        let JobInputs { shard, kind, as_of, segments, sizing } = self;
        let job = Job { kind, shard, input: JobInput::Segments(segments.iter().map(|it| it.0.id).collect()) };
        let open = |(meta, deletes)| Sealed::new(env, meta, Deletes::from_unordered(deletes));
        let version = Version { segments: segments.into_iter().map(open).collect(), ..Version::default() };
        let (parents, sizing) = (Parents::default(), sizing.unwrap_or_else(|| Sizing::of(env)));
        JobOutput::of(&Run { env, shard, version: &version, layout, as_of, control, parents, sizing }, &job)
    }
}

impl JobOutput {
    fn of(run: &Run<'_>, job: &Job) -> JobOutput {
        let (publish, written) =
            listing_written(|| until_cancelled(Some(run.control.cancel.clone()), || run.run(job)));
        JobOutput { publish, written, env: run.env.clone() }
    }

    /// Writes the inserts of a transaction that runs on the leader as segments. The result [is an upload](Publish::is_upload).
    /// Blocks.
    pub fn of_upload(
        env: &Arc<StorageEnv>,
        shard: ShardId,
        txn: TxnId,
        rows: &ShardWrite,
        layout: &TableLayout,
        control: &JobControl,
    ) -> JobOutput {
        let chunks = rows
            .inserts
            .iter()
            .map(|rows| Chunk::uncounted(rows.clone(), Born::All(Timestamp::ZERO), &env.memory));
        let staged = Staged { chunks: chunks.map(Arc::new).collect(), ..Staged::default() };
        let version = Version { staged: [(txn, staged)].into(), ..Version::default() };
        let (as_of, parents) = (Timestamp::ZERO, Parents::default());
        let run =
            Run { env, shard, version: &version, layout, as_of, control, parents, sizing: Sizing::of(env) };
        let mut output = JobOutput::of(&run, &Job { kind: JobKind::Spill, shard, input: JobInput::Txn(txn) });
        if let Ok(Publish { change: Change::Spill { to, .. }, .. }) = &mut output.publish {
            // No replica has received these batches.
            *to = 0;
        }
        output
    }

    /// Leaves the objects to the leader, which publishes or deletes them.
    pub fn hand_over(mut self) {
        self.written.clear();
    }
}

impl Drop for JobOutput {
    fn drop(&mut self) {
        if let Err(error) = self.env.objects.delete_unless_held(self.written.drain(..)) {
            tracing::warn!(
                %error,
                "background job: could not delete the objects of an unfinished job; the leader will clean \
                 them up"
            );
        }
    }
}
