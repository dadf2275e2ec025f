//! Keeps enough in the object store to start again without the data directory. See docs/internals/bucket-durability.md.
//!
//! | file | job |
//! |---|---|
//! | `store` | the names and formats of checkpoints, log objects and fences |
//! | `requests` | what they need of an object store |
//! | `checkpoints` | uploads checkpoints, and delays the deletion of the objects that they name |
//! | `takeover` | fences earlier writers before a leader serves |
//! | `writer` | uploads committed entries, and lets Raft apply them afterwards |
//! | `lease` | keeps a fenced server from answering strong reads |
//! | `rebuild` | fills a data directory from the bucket |
//! | `simulation` | tests takeovers in simulated time |

mod checkpoints;
mod lease;
mod rebuild;
mod requests;
#[cfg(test)]
mod simulation;
mod store;
mod takeover;
mod writer;

use super::history::History;
use super::leadership::Leadership;
use crate::config::Durability;
use crate::monitoring::{MetricKind, Metrics};
use crate::replica::Replica;
use crate::threads::blocking;
use checkpoints::Checkpoints;
use parking_lot::RwLock;
use quiver_base::{Error, Result, SqlState};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::RecoveryStore;
use writer::OpenLog;

pub use rebuild::fill_from_bucket;
pub(super) use rebuild::start_from_bucket;

/// Once a request to the bucket has taken this long, statements that depend on it fail.
const STALL: Duration = Duration::from_secs(10);

/// How long a test write may take.
const TEST_WAIT: Duration = Duration::from_secs(5);

/// The file that says which fence this data directory wrote last.
const RECEIPT_FILE: &str = "FENCE";

/// A node's state for the checkpoints and the log in its object store.
#[derive(Debug)]
pub(crate) struct Bucket {
    store: RecoveryStore,
    checkpoints: Checkpoints,
    /// The log that this node has written last. It is `None` with [`Durability::Disk`].
    log: RwLock<Option<Arc<OpenLog>>>,
    failure: OnceLock<Error>,
    /// Held during a test write.
    testing: Arc<tokio::sync::Mutex<()>>,
}

impl Bucket {
    fn log(&self) -> Option<Arc<OpenLog>> {
        self.log.read().clone()
    }

    /// Why this node may not use its bucket any more.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    /// Records that another server writes the log now, and returns the error for clients.
    fn fenced(&self) -> Error {
        let error = || {
            let message = "another server has taken over the object store";
            tracing::error!("{message}; this server stops");
            Error::new(SqlState::CANNOT_CONNECT_NOW, message)
                .with_hint("Connect to the other server. Only one server or cluster can use a prefix.")
        };
        self.failure.get_or_init(error).clone()
    }
}

/// The bucket of this node, for the statements and deletions that depend on its log or its checkpoint.
pub(crate) struct BucketHandle {
    replica: Arc<Replica>,
    /// Unset if the objects are in the data directory.
    opened: OnceLock<Arc<Bucket>>,
}

/// Keeps the checkpoint and the log in the bucket up to date while this node is the leader.
pub struct BucketSync {
    replica: Arc<Replica>,
    bucket: Arc<BucketHandle>,
    leadership: Arc<Leadership>,
    history: Arc<History>,
}

quiver_base::opaque_debug!(BucketSync);

impl BucketSync {
    pub(crate) fn new(
        replica: Arc<Replica>,
        bucket: Arc<BucketHandle>,
        leadership: Arc<Leadership>,
        history: Arc<History>,
    ) -> BucketSync {
        BucketSync { replica, bucket, leadership, history }
    }
}

impl BucketHandle {
    pub(crate) fn new(replica: Arc<Replica>) -> BucketHandle {
        BucketHandle { replica, opened: Default::default() }
    }

    /// Prepares the node for the checkpoints and the log in its object store. Blocks.
    pub(super) fn open(&self) -> Result<()> {
        let store = RecoveryStore::open(
            &self.replica.objects(),
            &self.replica.config.data_dir,
            Some(self.replica.disk.clone()),
        )?;
        let (checkpoints, log, failure, testing) = Default::default();
        self.opened.get_or_init(|| Arc::new(Bucket { store, checkpoints, log, failure, testing }));
        Ok(())
    }

    fn log(&self) -> Option<Arc<OpenLog>> {
        self.get().filter(|_| self.replica.config.durability == Durability::Bucket)?.log()
    }

    /// Whether the objects are in a store that the nodes share.
    pub(crate) fn is_open(&self) -> bool {
        self.get().is_some()
    }

    /// How long the current piece of the log has waited for the bucket.
    pub(crate) fn log_wait(&self) -> Duration {
        self.log().map_or(Duration::ZERO, |log| log.waited())
    }

    /// Tests whether the store accepts a write from this node. Returns `None` if the store does not respond in time.
    pub(crate) async fn test_write(&self) -> Option<bool> {
        let bucket = self.get()?.clone();
        let written = async {
            // A request to an unresponsive store outlasts the timeout, and such requests must not pile up.
            let turn = bucket.testing.clone().lock_owned().await;
            blocking(move || (bucket.store.test_write(), turn).0).await.is_ok()
        };
        tokio::time::timeout(TEST_WAIT, written).await.ok()
    }

    /// Adds the metrics of the log in the bucket, if this node writes it.
    pub(crate) fn collect(&self, metrics: &mut Metrics) {
        let Some(log) = self.log().filter(|_| self.replica.meta.leader_term().is_ok()) else { return };
        let pieces = log.unpruned.0.load(Ordering::Relaxed);
        metrics.gauge("quiver_bucket_log_pieces", "Pieces of the log after the bucket's checkpoint", pieces);
        let help = "How long the current piece of the log has waited for the bucket";
        metrics
            .add(MetricKind::Gauge, "quiver_bucket_log_wait_seconds", help)
            .sample(&[], log.waited().as_secs_f64());
    }

    /// Waits for work that needs the log, unless the bucket stops accepting the log. The work is then dropped, and the error has
    /// the SQLSTATE `state`, which describes the outcome. Work that would begin during such an outage fails immediately
    /// with 58030.
    pub(crate) async fn unless_stalled<T>(
        &self,
        state: SqlState,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let Some(log) = self.log() else { return work.await };
        let message = "could not write the log to the object store";
        let detail = format!("The store has not accepted a write for {} seconds.", STALL.as_secs());
        if log.is_stalled() {
            let error = Error::new(SqlState::IO_ERROR, message).with_detail(detail);
            return Err(error.with_hint("Nothing was changed. Retry when the store is available again."));
        }
        tokio::select! {
            biased;
            done = work => done,
            () = Box::pin(log.stall()) => Err(match state {
                SqlState::TRANSACTION_RESOLUTION_UNKNOWN => {
                    Error::new(state, format!("the outcome of the commit is unknown: {message}"))
                        .with_hint("The transaction may still commit. Check before you repeat it.")
                }
                _ => Error::new(state, message),
            }.with_detail(detail)),
        }
    }

    pub(super) fn get(&self) -> Option<&Arc<Bucket>> {
        self.opened.get()
    }
}
