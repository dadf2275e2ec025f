//! Keeps an older history of a cluster from deleting what a later one wrote to an object store outside the data directory.
//!
//! A data directory can go back in time while its store does not. Garbage collection would then mistake the newer objects for
//! leftovers of a crash. The leader therefore keeps a record of its history's progress in the store. It checks and renews the
//! record when its term begins, before each publish, before each deletion, and every few seconds while the log grows. A leader
//! that finds a record that is not part of its own history changes nothing in the store, and stops.

mod kept;
mod ledger;
mod receipt;
mod record;

use super::bucket::BucketHandle;
use super::leadership::Leadership;
use crate::replica::{Replica, ServingTerms};
use crate::threads::blocking;
use ledger::{Ledger, Recorded, Standpoint};
use parking_lot::Mutex;
use quiver_base::{Error, LogIndex, Result, SqlState};
use quiver_storage::DeletionGuard;
use quiver_storage::objects::until_cancelled;
pub(super) use receipt::Receipt;
use record::Progress;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

/// The interval between records while the log grows without publishes. It bounds the age of a copy that goes undetected.
const RENEW: Duration = Duration::from_secs(10);
/// How long a failover or a shutdown waits for the store. Publishes and deletions always wait for it.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a finished job waits for a failing store before its result is discarded, and the pause between attempts.
const JOB_PATIENCE: Duration = Duration::from_secs(300);
const JOB_RETRY: Duration = Duration::from_millis(500);

/// Checks and renews the history records in the object store for this node.
pub(crate) struct History {
    replica: Arc<Replica>,
    bucket: Arc<BucketHandle>,
    leadership: Arc<Leadership>,
    /// Unset if the objects are in the data directory, because they then go back in time with it.
    ledger: OnceLock<Mutex<Ledger>>,
    /// Whether the node was opened by `quiver recover`, which handles the records itself.
    is_recovering: AtomicBool,
    /// The terms in which this node last began to serve, and the progress of the earlier leaders.
    inherited: Mutex<Option<(ServingTerms, Progress)>>,
    renewal: Mutex<Renewal>,
    /// Held by the background task that renews the record.
    renewing: Arc<tokio::sync::Mutex<()>>,
    failure: OnceLock<Error>,
    /// When the last successful renewal for a gateway's upload began.
    upload_recorded_at: tokio::sync::Mutex<Option<Instant>>,
}

#[derive(Debug, Default)]
struct Renewal {
    /// The progress that the last attempt recorded, or `None` if it failed.
    recorded: Option<Progress>,
    /// When the next background attempt may begin. `None` means immediately.
    not_before: Option<Instant>,
}

/// This node's state as the leader at one moment.
struct Leader<'a> {
    history: &'a History,
    inherited: Progress,
    current: Progress,
}

impl Standpoint for Leader<'_> {
    fn inherited(&self) -> &Progress {
        &self.inherited
    }

    fn current(&self) -> &Progress {
        &self.current
    }

    fn named(&self) -> HashSet<String> {
        self.history
            .replica
            .shards()
            .iter()
            .flat_map(|shard| shard.objects())
            .map(|object| object.path)
            .collect()
    }

    fn known(&self) -> HashSet<String> {
        self.history.replica.shards().iter().flat_map(|shard| shard.needed_objects()).collect()
    }

    fn is_alone(&self) -> bool {
        self.history.replica.is_sole_voter()
    }

    fn is_proven_newest(&self) -> Result<bool> {
        self.history.bucket.is_proven_newest()
    }
}

#[derive(Debug)]
struct Guard(Weak<History>);

impl DeletionGuard for Guard {
    fn permit(&self, mut paths: Vec<String>) -> Result<Vec<String>> {
        let history = self.0.upgrade().ok_or_else(not_leading)?;
        let Some(ledger) = history.ledger.get() else { return Ok(paths) };
        let mut ledger = ledger.lock();
        match history.record_in(&mut ledger)? {
            // It is the check that protects other histories. A full store accepts no record until something is deleted.
            Recorded::Written | Recorded::Unwritten(_) => {}
            Recorded::Overtaken(why) => return Err(history.overtaken(&why)),
        }
        ledger.keep_if_incomplete(&history.leader()?)?;
        paths.retain(|path| !ledger.kept.contains(path));
        history.bucket.postpone_checkpointed(&mut paths);
        Ok(paths)
    }
}

impl History {
    pub(crate) fn new(
        replica: Arc<Replica>,
        bucket: Arc<BucketHandle>,
        leadership: Arc<Leadership>,
    ) -> History {
        let (ledger, is_recovering, inherited, renewal, renewing, failure, upload_recorded_at) =
            Default::default();
        History {
            replica,
            bucket,
            leadership,
            ledger,
            is_recovering,
            inherited,
            renewal,
            renewing,
            failure,
            upload_recorded_at,
        }
    }

    /// Why this node has stopped using its store, if it has.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    /// The progress of the earlier leaders when this node last began to serve.
    pub(crate) fn inherited(&self) -> Option<Progress> {
        self.inherited.lock().as_ref().map(|(_, progress)| progress.clone())
    }

    /// Makes the next round of background maintenance renew the record.
    pub(crate) fn renew_soon(&self) {
        self.renewal.lock().not_before = None;
    }

    /// Waits for a renewal that is in progress.
    pub(crate) async fn finish(&self) {
        drop(self.renewing.lock().await);
    }

    /// Puts deletions and publishes under the control of the store's history records. Blocks.
    pub(super) fn open(self: &Arc<Self>, is_recovering: bool) -> Result<()> {
        let ledger = Ledger::open(
            self.replica.objects(),
            &self.replica.config.data_dir,
            self.replica.cluster_id(),
            self.replica.directory.node,
        )?;
        self.ledger.get_or_init(|| Mutex::new(ledger));
        self.is_recovering.store(is_recovering, Ordering::Release);
        let guard = Arc::new(Guard(Arc::downgrade(self)));
        self.replica.data.values().for_each(|group| group.env.guard_deletions(guard.clone()));
        Ok(())
    }

    /// Checks the store before this node serves in these terms. It must not have proposed anything in them.
    pub(super) async fn begin_term(self: &Arc<Self>, terms: &ServingTerms) -> Result<()> {
        let mut inherited = self.progress()?;
        // A term begins with an empty entry, which no earlier leader can have recorded.
        inherited.applied.values_mut().for_each(|index| *index = LogIndex(index.0.saturating_sub(1)));
        *self.inherited.lock() = Some((terms.clone(), inherited));
        if self.ledger.get().is_none() || self.is_recovering.load(Ordering::Acquire) {
            return Ok(());
        }
        if self.replica.is_sole_voter() {
            return self.renew_record().await;
        }
        // A cluster has to survive the loss of its leader while the store is down. The background task checks once it is back.
        self.renewal.lock().recorded = None;
        if let Ok(Err(error)) = tokio::time::timeout(WAIT_MAX, self.renew_record()).await {
            tracing::warn!(
                %error,
                "object store: the new leader could not check the history record; retrying in the background"
            );
        }
        self.failure().map_or(Ok(()), Err)
    }

    /// Records that this history may refer to the objects that a job has written, so that no older history deletes them as
    /// leftovers.
    pub(crate) async fn record_before_publish(self: &Arc<Self>, cancel: &Arc<AtomicBool>) -> Result<()> {
        if self.ledger.get().is_none() {
            return Ok(());
        }
        let deadline = Instant::now() + JOB_PATIENCE;
        loop {
            let (history, cancelled) = (self.clone(), cancel.clone());
            let error = match blocking(move || until_cancelled(Some(cancelled), || history.record())).await {
                Ok(Recorded::Written) => return Ok(()),
                Ok(Recorded::Overtaken(why)) => return Err(self.overtaken(&why)),
                Ok(Recorded::Unwritten(error)) | Err(error) => error,
            };
            let is_wanted = self.leadership.is_serving()
                && !self.replica.is_stopping()
                && !cancel.load(Ordering::Acquire);
            if error.state() != SqlState::IO_ERROR || !is_wanted || Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(JOB_RETRY).await;
        }
    }

    /// Renews the record in the background, if that is due and the log has grown. The leader calls this in each maintenance
    /// round.
    pub(crate) fn renew_record_if_due(self: &Arc<Self>) {
        let is_early = self.renewal.lock().not_before.is_some_and(|at| at > Instant::now());
        if is_early || self.is_recorded() {
            return;
        }
        let Ok(turn) = self.renewing.clone().try_lock_owned() else { return };
        self.renewal.lock().not_before = Some(Instant::now() + RENEW);
        let history = self.clone();
        drop(tokio::spawn(async move {
            let renewed = async {
                history.renew_record().await?;
                let objects = history.replica.objects();
                blocking(move || record::prune(&objects)).await
            };
            if let Err(error) = renewed.await
                && !history.replica.is_stopping()
            {
                tracing::warn!(
                    %error,
                    "object store: could not update the history record; retrying while this node is the \
                     leader"
                );
            }
            drop((history, turn));
        }));
    }

    /// Records where the history ends before the node stops, unless the store is slow.
    pub(super) async fn record_before_shutdown(self: &Arc<Self>) {
        if self.leadership.is_serving()
            && !self.is_recorded()
            && let Ok(Err(error)) = tokio::time::timeout(WAIT_MAX, self.renew_record()).await
        {
            tracing::warn!(
                %error,
                "object store: could not update the history record; retrying while this node is the leader"
            );
        }
    }

    /// Makes this history the store's newest one, and protects the objects that another history may need. Returns the objects
    /// that the manifests name and the store lacks. Blocks.
    pub(crate) fn take_store_over(&self) -> Result<Vec<String>> {
        let Some(ledger) = self.ledger.get() else { return Ok(Vec::new()) };
        Ok(ledger.lock().take_over(&self.leader()?)?.missing)
    }

    /// Describes what [`History::take_store_over`] would give up, if that includes objects. Blocks.
    pub(crate) fn loss_by_taking_store_over(&self) -> Result<Option<String>> {
        let Some(ledger) = self.ledger.get() else { return Ok(None) };
        ledger.lock().loss(&self.leader()?)
    }

    /// Removes the objects that garbage collection has to leave alone from a list. Blocks.
    pub(super) fn without_kept(&self, paths: &mut Vec<String>) {
        if let Some(ledger) = self.ledger.get() {
            let ledger = ledger.lock();
            paths.retain(|path| !ledger.kept.contains(path));
        }
    }

    /// Whether there is nothing new to record.
    fn is_recorded(&self) -> bool {
        self.ledger.get().is_none()
            || self.is_recovering.load(Ordering::Acquire)
            || self.failure.get().is_some()
            || self.progress().ok() == self.renewal.lock().recorded
    }

    /// Checks and renews the record. If a later history owns the store, the node stops.
    pub(super) async fn renew_record(self: &Arc<Self>) -> Result<()> {
        let (terms, history) = (self.replica.terms(), self.clone());
        let why = match blocking(move || history.record()).await? {
            Recorded::Written => return Ok(()),
            Recorded::Unwritten(error) => {
                tracing::warn!(
                    %error,
                    "object store: could not write the history record; retrying later (check the store \
                     and its credentials)"
                );
                return Ok(());
            }
            Recorded::Overtaken(why) => why,
        };
        // A deposed leader finds the records of its successor, which is not an error.
        let raft = self.replica.proposer.raft()?;
        futures::future::try_join_all(self.replica.groups().map(|group| raft.read_index(group))).await?;
        if self.replica.terms() != terms {
            return Err(not_leading());
        }
        let error = self.overtaken(&why);
        tracing::error!(detail = why, hint = error.hint(), "{error}");
        let mut failure = error;
        if let Some(nodes) = self.replica.nodes.as_ref().filter(|_| !self.replica.is_sole_voter()) {
            // This SQLSTATE makes the next start wait for a node that has the later history, and copy its state from that node.
            failure = Error::new(SqlState::SNAPSHOT_TOO_OLD, failure.message().to_owned());
            nodes.standing.fail(failure.clone());
        }
        Err(self.failure.get_or_init(|| failure).clone())
    }

    /// Fails if a later history has used the store. Blocks.
    pub(super) fn confirm(&self) -> Result<()> {
        match self.record()? {
            Recorded::Written | Recorded::Unwritten(_) => Ok(()),
            Recorded::Overtaken(why) => Err(self.overtaken(&why)),
        }
    }

    fn record(&self) -> Result<Recorded> {
        match self.ledger.get() {
            Some(ledger) => self.record_in(&mut ledger.lock()),
            None => Ok(Recorded::Written),
        }
    }

    fn record_in(&self, ledger: &mut Ledger) -> Result<Recorded> {
        self.failure().map_or(Ok(()), Err)?;
        let leader = self.leader()?;
        let recorded = ledger.record(&leader);
        let mut renewal = self.renewal.lock();
        renewal.recorded = matches!(recorded, Ok(Recorded::Written)).then_some(leader.current);
        if matches!(recorded, Ok(Recorded::Overtaken(_))) {
            // The background task confirms the leadership with a quorum, and stops the node.
            renewal.not_before = None;
        }
        recorded
    }

    /// This node's state as the leader of the terms passed to `begin_term`. Fails with 57P03 if those terms have ended.
    fn leader(&self) -> Result<Leader<'_>> {
        let (terms, inherited) = self.inherited.lock().clone().ok_or_else(not_leading)?;
        let current = self.progress()?;
        // The terms are checked afterwards, so that `current` includes no entry of a successor.
        if self.replica.terms() != Some(terms) {
            return Err(not_leading());
        }
        Ok(Leader { history: self, inherited, current })
    }

    fn progress(&self) -> Result<Progress> {
        let raft = self.replica.proposer.raft()?;
        Ok(Progress {
            applied: self
                .replica
                .groups()
                .filter_map(|group| Some((group, raft.applied_index(group)?)))
                .collect(),
            commits: self.replica.data.values().map(|group| (group.id, group.last_commit())).collect(),
            catalog: self.replica.meta.catalog_version.load(Ordering::Acquire),
        })
    }

    fn overtaken(&self, why: &str) -> Error {
        let message = format!(
            "data directory \"{}\" is older than its object store, or another copy of it uses the store",
            self.replica.config.data_dir.display()
        );
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(why.to_owned()).with_hint(
            "Start the server on the newest data directory, or restore a backup into a new directory and \
             an empty prefix with \"quiver restore\". To continue from this directory without the later \
             changes, run \"quiver recover\" with the same --data-dir and --object-store; it deletes no \
             objects.",
        )
    }

    /// Renews the record for an upload. Concurrent uploads share one renewal.
    pub(crate) async fn record_upload(self: &Arc<Self>, cancel: &Arc<AtomicBool>) -> Result<()> {
        let finished_at = Instant::now();
        let mut recorded_at = self.upload_recorded_at.lock().await;
        if recorded_at.is_none_or(|at| at <= finished_at) {
            let begun = Instant::now();
            self.record_before_publish(cancel).await?;
            *recorded_at = Some(begun);
        }
        Ok(())
    }
}

fn not_leading() -> Error {
    Error::new(SqlState::CANNOT_CONNECT_NOW, "this node is not the leader of the cluster")
}
