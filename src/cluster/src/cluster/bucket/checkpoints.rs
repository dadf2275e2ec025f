//! Uploads checkpoints of all groups. A checkpoint names the live segments and does not copy them.
//!
//! With bucket durability, a checkpoint bounds the log that a start replays. Without it, the checkpoint is all that a recovery
//! has, so the objects that it names are deleted only after the next one is stored.

use super::store::{CheckpointName, Ends, Header, Listing};
use super::{Bucket, BucketHandle, BucketSync};
use crate::config::Durability;
use crate::data::objects_of_state;
use crate::threads::{blocking, yielding};
use parking_lot::Mutex;
use quiver_base::{Error, GroupId, Result, SqlState, Term};
use quiver_raft::RaftNode;
use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The time between checks whether a checkpoint is due.
const ROUND: Duration = Duration::from_millis(100);
/// The time between checkpoints while the log grows, if the bucket holds no log (disk durability).
const PERIOD: Duration = Duration::from_secs(60);
/// The pause after a checkpoint, as a multiple of the time that it took. The shorter one applies if deletions or a long log wait.
const PAUSE_FACTOR: u32 = 50;
const URGENT_PAUSE_FACTOR: u32 = 4;
/// An upload that a slow store has delayed must not cause a longer pause than this.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The pause grows by `RETRY` with each failure. After a full store has refused `REFUSALS_MAX` uploads in a row, deletions stop
/// waiting for a checkpoint.
const RETRY: Duration = Duration::from_secs(1);
const REFUSALS_MAX: u32 = 3;
/// A checkpoint is due when a start would have to read this many pieces, or this many bytes and more than the checkpoint has.
const PIECES_MAX: u64 = 256;
const PIECE_BYTES_MAX: u64 = 64 << 20;
/// How long a shutdown waits for a first response of the store, and for the whole checkpoint.
const RESPONSE_WAIT: Duration = Duration::from_secs(5);
const UPLOAD_WAIT: Duration = Duration::from_secs(45);

#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    state: Mutex<State>,
    uploading: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    /// The objects that the newest checkpoint names. It is `None` while that is unknown, so that every deletion waits.
    named: Option<HashSet<String>>,
    /// The objects whose deletion waits for the next checkpoint.
    postponed: HashSet<String>,
    /// The entries that the last checkpoint of this leader includes, and its bytes.
    stored: Ends,
    bytes: u64,
    /// When the last attempt ended or the term began, and how long that attempt took.
    last: Option<(Instant, Duration)>,
    /// The number of consecutive failed attempts.
    failures: u32,
    /// The number of consecutive attempts in which the store had no room for the checkpoint.
    refusals: u32,
    /// The sequence number of the last attempt. A failed upload may still arrive, and must not replace a later one.
    sequence: u64,
}

impl Checkpoints {
    /// Resets the state of an earlier term. The sweeps of the new term find the objects that were not deleted.
    pub(super) fn begin_term(&self) {
        *self.state.lock() = State { last: Some((Instant::now(), Duration::ZERO)), ..State::default() };
    }

    /// Returns the name for the next checkpoint, which sorts after those in the listing.
    fn begin_upload(&self, listing: &Listing, header: &Header, log: u64) -> CheckpointName {
        let mut state = self.state.lock();
        // An upload that seems to fail may have arrived, so nothing is known of the newest checkpoint until one succeeds.
        state.named = None;
        let sequence = listing.checkpoints.iter().map(|it| it.sequence).fold(state.sequence, u64::max) + 1;
        state.sequence = sequence;
        CheckpointName { sequence, term: header.term.0, cluster: header.cluster, log, bytes: 0 }
    }
}

impl BucketHandle {
    /// Removes the objects that the checkpoint in the store may name from a list of objects to delete. They are deleted later.
    pub(in crate::cluster) fn postpone_checkpointed(&self, paths: &mut Vec<String>) {
        let Some(bucket) = self.get().filter(|_| self.replica.config.durability == Durability::Disk) else {
            return;
        };
        let State { named, postponed, .. } = &mut *bucket.checkpoints.state.lock();
        postponed.extend(paths.extract_if(.., |path| named.as_ref().is_none_or(|it| it.contains(path))));
    }
}

impl BucketSync {
    /// Uploads checkpoints in the background while this node serves.
    pub(crate) fn start_checkpoint_uploads(self: &Arc<Self>) {
        if let Some(bucket) = self.bucket.get() {
            drop(tokio::spawn(run(Arc::downgrade(self), bucket.clone())));
        }
    }

    /// Uploads a checkpoint now, if this node serves and the store lacks one of its present state. A failure is only logged.
    pub async fn checkpoint_to_store(self: &Arc<Self>) {
        let Some(bucket) =
            self.bucket.get().filter(|it| self.leadership.is_serving() && it.failure().is_none())
        else {
            return;
        };
        if !self.has_new_entries(bucket) {
            return;
        }
        let upload = async {
            let silent = |_| Error::new(SqlState::IO_ERROR, "the store did not respond in time");
            let sync = self.clone();
            let responds = blocking(move || sync.history.confirm());
            tokio::time::timeout(RESPONSE_WAIT, responds).await.map_err(silent)??;
            // The task holds the upload lock until the upload has ended, even if the caller stops waiting.
            let (sync, bucket) = (self.clone(), bucket.clone());
            let task = tokio::spawn(async move { sync.checkpoint_and_delete(&bucket).await });
            let ended = tokio::time::timeout(UPLOAD_WAIT, task).await.map_err(silent)?;
            ended.unwrap_or_else(|panic| Err(Error::internal(format!("the upload failed: {panic}"))))
        };
        if let Err(error) = Box::pin(upload).await {
            warn(&error);
        }
    }

    fn has_new_entries(&self, bucket: &Bucket) -> bool {
        let Ok(raft) = self.replica.proposer.raft() else { return false };
        let state = bucket.checkpoints.state.lock();
        self.replica
            .groups()
            .any(|group| raft.applied_index(group) != state.stored.get(&group).map(|end| end.0))
    }

    fn is_checkpoint_due(&self, bucket: &Bucket) -> bool {
        let state = bucket.checkpoints.state.lock();
        let Some((ended, took)) = state.last else { return false };
        let is_urgent = match self.bucket.log() {
            Some(log) => {
                log.unpruned.0.load(Ordering::Relaxed) >= PIECES_MAX
                    || log.unpruned.1.load(Ordering::Relaxed) >= PIECE_BYTES_MAX.max(state.bytes)
            }
            None => !state.postponed.is_empty(),
        };
        let pause = match state.failures {
            0 if is_urgent => PERIOD.min(took * URGENT_PAUSE_FACTOR),
            0 => (took * PAUSE_FACTOR).clamp(PERIOD, PAUSE_MAX),
            failures => PERIOD.min(RETRY * failures),
        };
        drop(state);
        let is_periodic =
            || self.replica.config.durability == Durability::Disk && self.has_new_entries(bucket);
        ended.elapsed() >= pause && (is_urgent || is_periodic())
    }

    /// Uploads a checkpoint, and deletes the objects that have waited for it.
    async fn checkpoint_and_delete(self: &Arc<Self>, bucket: &Arc<Bucket>) -> Result<()> {
        let _turn = bucket.checkpoints.uploading.lock().await;
        let (begun, log) = (Instant::now(), self.bucket.log());
        let waiting = bucket.checkpoints.state.lock().postponed.clone();
        let mut number = None;
        if let Some(log) = &log {
            let (last, ends) = log.end.lock().clone();
            self.wait_released(&self.replica.proposer.raft()?, &ends).await?;
            number = Some(last);
        }
        let uploaded = self.upload_checkpoint(bucket, number).await;
        let gives_up = {
            let mut state = bucket.checkpoints.state.lock();
            state.last = Some((Instant::now(), begun.elapsed()));
            // The count is reset once both the upload and the deletions have succeeded.
            state.failures += 1;
            state.refusals >= REFUSALS_MAX
        };
        if let Some(log) = log.filter(|_| uploaded.is_ok()) {
            log.unpruned.0.store(0, Ordering::Relaxed);
            log.unpruned.1.store(0, Ordering::Relaxed);
        }
        if !waiting.is_empty() && (uploaded.is_ok() || gives_up) {
            let (sync, bucket) = (self.clone(), bucket.clone());
            blocking(move || sync.delete_postponed(&bucket, waiting, gives_up)).await?;
        }
        uploaded.map(|_| bucket.checkpoints.state.lock().failures = 0)
    }

    /// Deletes the objects whose deletion was postponed. With `gives_up`, the stale checkpoint is deleted first, because a full
    /// store accepts no checkpoint until something is deleted. Blocks.
    fn delete_postponed(&self, bucket: &Bucket, paths: HashSet<String>, gives_up: bool) -> Result<()> {
        if gives_up {
            let listing = bucket.store.list()?;
            self.history.confirm()?;
            bucket.store.prune(&listing, 0)?;
            tracing::warn!(
                "object store: deleted the last checkpoint, because it kept unused objects alive and the store \
                 is full; the database cannot be recovered from the store alone until a new one is uploaded"
            );
            bucket.checkpoints.state.lock().named = Some(HashSet::new());
        }
        bucket.checkpoints.state.lock().postponed.retain(|path| !paths.contains(path));
        let Some(group) = self.replica.data.values().next() else { return Ok(()) };
        let deleted = group.env.delete_unused(paths.iter().cloned().collect());
        deleted.map(drop).inspect_err(|_| bucket.checkpoints.state.lock().postponed.extend(paths))
    }

    /// Waits until Raft has applied the entries that the writer has released.
    async fn wait_released(&self, raft: &RaftNode, ends: &Ends) -> Result<()> {
        while ends.iter().any(|(group, end)| raft.applied_index(*group) < Some(end.0)) {
            self.replica.meta.leader_term()?;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    /// Uploads the applied state, and deletes what it replaces. `log` is a log object whose entries have all been applied.
    /// Returns the entries at which the state ends.
    pub(super) async fn upload_checkpoint(
        self: &Arc<Self>,
        bucket: &Arc<Bucket>,
        log: Option<u64>,
    ) -> Result<Ends> {
        let (raft, sync, store) = (self.replica.proposer.raft()?, self.clone(), bucket.store.clone());
        // The listing comes first, so that it contains nothing from a leader that this node does not know of yet.
        let listing =
            blocking(move || store.list().and_then(|it| sync.history.confirm().map(|()| it))).await?;
        let mut header = self.header(&raft)?;
        let name = bucket.checkpoints.begin_upload(&listing, &header, log.unwrap_or(0));
        if log.is_none() && listing.base().is_some_and(|base| base.cluster == header.cluster) {
            tracing::warn!(
                "object store: the previous leader ran with --durability bucket and this one does not; \
                 commits no longer wait for the store"
            );
        }
        let frozen;
        (header.at, frozen) = raft.freeze().await?;
        self.replica.meta.check()?;
        self.replica.data.values().try_for_each(|group| group.check())?;
        let ends: Ends = frozen.iter().map(|it| (it.group(), (it.index(), Term(0)))).collect();
        let (bucket, stored) = (bucket.clone(), ends.clone());
        yielding(move || {
            let (mut groups, mut named) = (Vec::new(), HashSet::new());
            for frozen in frozen {
                let (group, encoded) = (frozen.group(), frozen.encode());
                if group != GroupId::META {
                    named.extend(objects_of_state(encoded.state())?.into_iter().map(|object| object.path));
                }
                groups.push((group, encoded.into_bytes()?));
            }
            let put = bucket.store.put_checkpoint(&name, &header, groups);
            let mut state = bucket.checkpoints.state.lock();
            let is_full = put.as_ref().is_err_and(|error| bucket.store.is_full(error));
            state.refusals = if is_full { state.refusals + 1 } else { 0 };
            let bytes = put?;
            (state.named, state.stored, state.bytes) = (Some(named), stored, bytes);
            drop(state);
            bucket.store.prune(&listing, log.unwrap_or(u64::MAX))
        })
        .await?;
        Ok(ends)
    }
}

async fn run(sync: Weak<BucketSync>, bucket: Arc<Bucket>) {
    loop {
        tokio::time::sleep(ROUND).await;
        let Some(sync) = sync.upgrade().filter(|it| !it.replica.is_stopping()) else { return };
        if sync.leadership.is_serving()
            && sync.is_checkpoint_due(&bucket)
            && let Err(error) = sync.checkpoint_and_delete(&bucket).await
            && !sync.replica.is_stopping()
        {
            warn(&error);
        }
    }
}

fn warn(error: &Error) {
    tracing::warn!(%error, "object store: could not upload a checkpoint; the previous one stays in use");
}
