//! The state that the workers of subscriptions and embedded columns share with sessions: their status for views, and the signals
//! that they receive. This state exists only in the leader's memory.

use parking_lot::Mutex;
use quiver_base::{ColumnId, DatabaseId, Error, TableId};
use std::collections::{BTreeSet, HashMap};

/// The state of all workers.
#[derive(Default)]
pub struct Workers {
    /// The status of each subscription, by database and oid.
    pub subscriptions: Mutex<HashMap<(DatabaseId, u32), SubscriptionStatus>>,
    /// The subscriptions that a statement is dropping. Their workers must not run.
    pub paused: Mutex<Vec<(DatabaseId, u32)>>,
    /// The columns that are filled in the background. A partitioned table stands for its partitions.
    pub embeddings: Mutex<HashMap<(DatabaseId, TableId, ColumnId), EmbeddingStatus>>,
}

quiver_base::opaque_debug!(Workers);

/// The progress of a subscription. Times are in microseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct SubscriptionStatus {
    /// The pid of the worker's session, while it is connected to the publisher.
    pub pid: Option<i32>,
    /// Whether the worker is copying tables.
    pub is_copying: bool,
    /// The ids of the tables whose copies have been committed.
    pub copied: BTreeSet<u32>,
    /// The last position that the publisher has sent.
    pub received: u64,
    /// Every transaction of the publisher before this position is visible here.
    pub applied: u64,
    /// When the publisher sent its last message, and when that arrived.
    pub last_message: Option<(i64, i64)>,
    /// The publisher's timestamp of the last transaction or keepalive that has been applied.
    pub applied_as_of: Option<i64>,
    /// Whether everything that has been received is applied.
    pub is_caught_up: bool,
    /// The error that stopped the worker. It is cleared when the worker makes progress again.
    pub error: Option<Error>,
    /// The number of errors while copying tables, and the number of other errors.
    pub error_counts: (u64, u64),
}

impl SubscriptionStatus {
    /// The age of the newest change that has been applied, or zero if the worker is connected and has caught up.
    pub fn lag_seconds(&self) -> Option<f64> {
        match self.is_caught_up && self.pid.is_some() {
            true => Some(0.0),
            false => self.applied_as_of.map(|at| (crate::now_us() - at).max(0) as f64 / 1e6),
        }
    }
}

/// The backlog of a column that is filled in the background.
#[derive(Clone, Debug, Default)]
pub struct EmbeddingStatus {
    /// A counter that increases whenever a transaction has left rows without their vectors.
    pub requested: u64,
    /// The value of `requested` and the version of the catalog when the last search for such rows began.
    pub searched: Option<(u64, u64)>,
    /// The number of rows that the last search found and that still have no vectors.
    pub pending: u64,
    /// The key of each row whose text the model has refused, with the reason.
    pub failures: Vec<(String, String)>,
    /// The error that keeps the worker from making progress.
    pub error: Option<Error>,
}
