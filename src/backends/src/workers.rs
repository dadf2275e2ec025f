//! What the workers of subscriptions and embedded columns share with sessions: their status for views, and the signals that they get.
//! All of it is in the memory of the leader.

use parking_lot::Mutex;
use quiver_base::{ColumnId, DatabaseId, Error, TableId};
use std::collections::{BTreeSet, HashMap};

/// The state of all workers.
#[derive(Default)]
pub struct Workers {
    /// By database and oid.
    pub subscriptions: Mutex<HashMap<(DatabaseId, u32), SubscriptionStatus>>,
    /// The subscriptions that a statement is dropping. Their workers must not run.
    pub paused: Mutex<Vec<(DatabaseId, u32)>>,
    /// The columns that are filled in the background. A partitioned table stands for its partitions.
    pub embeddings: Mutex<HashMap<(DatabaseId, TableId, ColumnId), EmbeddingStatus>>,
}

quiver_base::opaque_debug!(Workers);

/// How far a subscription has got. Times are in microseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct SubscriptionStatus {
    /// The pid of its session, while it is connected to the publisher.
    pub pid: Option<i32>,
    /// Whether it is copying tables.
    pub is_copying: bool,
    /// The ids of the tables whose copies have been committed.
    pub copied: BTreeSet<u32>,
    /// The last position that the publisher has sent.
    pub received: u64,
    /// Every transaction of the publisher before this position is visible here.
    pub applied: u64,
    /// When the publisher sent its last message, and when that arrived.
    pub last_message: Option<(i64, i64)>,
    /// The publisher's time of the last transaction or keepalive that is applied.
    pub applied_as_of: Option<i64>,
    /// Whether everything that has been received is applied.
    pub is_caught_up: bool,
    /// Why it has stopped, until it makes progress again.
    pub error: Option<Error>,
    /// The errors while it copied tables, and the others.
    pub error_counts: (u64, u64),
}

impl SubscriptionStatus {
    /// How old the newest applied change of the publisher is, unless nothing newer is known.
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
    /// Rises whenever a transaction has left rows without their vectors.
    pub requested: u64,
    /// The value of `requested` and the version of the catalog when the last search for such rows began.
    pub searched: Option<(u64, u64)>,
    /// The rows that this search has found and that still wait.
    pub pending: u64,
    /// The key of each row whose text the model has refused, with the reason.
    pub failures: Vec<(String, String)>,
    /// Why the worker makes no progress.
    pub error: Option<Error>,
}
