//! Shows operators what a node is doing. `/metrics` and the view `quiver.metrics` read the same samples.
//!
//! | file | job |
//! |---|---|
//! | `metrics` | a list of samples, and Prometheus's text format |
//! | `collect` | reads the metrics of this node |
//! | `remote` | fetches the metrics of the other nodes |
//! | `recall` | keeps the results of rechecked searches |
//! | `events` | logs elections and changes of membership |

mod collect;
mod events;
mod metrics;
mod recall;
mod remote;

pub(crate) use collect::of_process;
pub(crate) use events::{EVENTS, EventLog};
pub use metrics::{Metric, MetricKind, Metrics, MetricsSource, Sample};
pub use recall::RecallResults;
pub use remote::NodeMetrics;

use crate::Cluster;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

/// The state that a replica keeps only for its metrics.
#[derive(Default)]
pub(crate) struct MetricsState {
    job_failures: AtomicU64,
    leader_changes: AtomicU64,
    sql: OnceLock<Arc<dyn MetricsSource>>,
    /// The metrics of the other nodes, and when they were fetched.
    fetched: tokio::sync::Mutex<Option<(Instant, Vec<NodeMetrics>)>>,
}

impl MetricsState {
    pub(crate) fn note_job_failure(&self) {
        self.job_failures.fetch_add(1, Ordering::Relaxed);
    }
}

/// Reads metrics. They come from every part of the node, so this borrows the whole node.
#[derive(Clone, Copy, Debug)]
pub struct Monitoring<'a> {
    pub(crate) cluster: &'a Arc<Cluster>,
}
