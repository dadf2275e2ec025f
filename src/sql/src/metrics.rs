//! Connection and statement counters, and statement latency histograms.

use quiver_backends::{Backends, Workers};
use quiver_base::SqlState;
use quiver_cluster::{Cluster, MetricKind, Metrics, MetricsSource};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Counters, for /metrics.
#[derive(Debug, Default)]
pub(crate) struct SqlMetrics {
    /// The server's sessions, which know the state of the workers.
    backends: Weak<Backends>,
    connections_limit: u64,
    connections: AtomicU64,
    connections_total: AtomicU64,
    errors_total: AtomicU64,
    failed_logins_total: AtomicU64,
    /// Error counts, in the order of [`FAULTS`].
    faults: [AtomicU64; FAULTS.len()],
    busy_polls_total: AtomicU64,
    busy_polls_found_total: AtomicU64,
    /// One histogram per [`StatementKind`].
    latencies: [Latencies; KINDS.len()],
}

/// The errors that an operator must investigate, as SQLSTATE prefix and metric label.
const FAULTS: [(&str, &str); 5] = [
    ("53100", "disk_full"),
    ("53200", "out_of_memory"),
    ("58", "io"),
    ("XX000", "internal"),
    ("XX", "corruption"),
];

/// The statement categories that have separate latency histograms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // say it themselves
pub(crate) enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Copy,
    /// BEGIN, COMMIT and other transaction control.
    Transaction,
    /// CREATE, ALTER, DROP, …
    Definition,
    Other,
}

/// The labels of the statement kinds, in the same order.
const KINDS: [&str; 8] = ["select", "insert", "update", "delete", "copy", "transaction", "ddl", "other"];

/// The upper bounds of the latency buckets, in microseconds. A final bucket counts longer statements.
const BOUNDS_US: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

#[derive(Debug, Default)]
struct Latencies {
    counts: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl StatementKind {
    /// Classifies a statement by its command tag.
    pub(crate) fn of_tag(tag: &str) -> StatementKind {
        match &tag[..tag.bytes().position(|byte| byte == b' ').unwrap_or(tag.len())] {
            "SELECT" | "FETCH" => StatementKind::Select,
            "INSERT" => StatementKind::Insert,
            "UPDATE" => StatementKind::Update,
            "DELETE" => StatementKind::Delete,
            "COPY" => StatementKind::Copy,
            "BEGIN" | "START" | "COMMIT" | "ROLLBACK" | "SAVEPOINT" | "RELEASE" => StatementKind::Transaction,
            "CREATE" | "ALTER" | "DROP" | "TRUNCATE" | "COMMENT" | "GRANT" | "REVOKE" => {
                StatementKind::Definition
            }
            _ => StatementKind::Other,
        }
    }
}

impl MetricsSource for SqlMetrics {
    fn collect(&self, metrics: &mut Metrics) {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        metrics.gauge("quiver_connections", "Open connections", get(&self.connections));
        metrics.gauge("quiver_connections_limit", "The most sessions at once", self.connections_limit);
        for (name, help, counter) in [
            ("quiver_connections_total", "Connections accepted", &self.connections_total),
            ("quiver_failed_logins_total", "Logins refused", &self.failed_logins_total),
            ("quiver_errors_total", "Errors sent to clients", &self.errors_total),
            ("quiver_busy_polls_total", "Times that a session polled its socket", &self.busy_polls_total),
            ("quiver_busy_polls_found_total", "Polls that found a message", &self.busy_polls_found_total),
        ] {
            metrics.counter(name, help, get(counter));
        }
        let faults = metrics.add(MetricKind::Counter, "quiver_server_errors_total", "Errors of the server");
        for ((_, cause), count) in FAULTS.iter().zip(&self.faults) {
            faults.sample(&[("cause", cause)], get(count) as f64);
        }
        if let Some(backends) = self.backends.upgrade() {
            collect_workers(&backends.workers, metrics);
        }
        let statements = self.latencies.iter().flat_map(|latencies| &latencies.counts).map(get).sum();
        metrics.counter("quiver_statements_total", "Statements completed", statements);
        let durations =
            metrics.add(MetricKind::Histogram, "quiver_statement_duration_seconds", "Latency of statements");
        for (kind, latencies) in KINDS.into_iter().zip(&self.latencies) {
            let bounds = BOUNDS_US.iter().map(|us| (*us as f64 / 1e6).to_string());
            let mut count = 0;
            for (bound, here) in bounds.chain(["+Inf".to_owned()]).zip(&latencies.counts) {
                count += get(here);
                durations.part("_bucket", &[("kind", kind), ("le", &bound)], count as f64);
            }
            durations.part("_sum", &[("kind", kind)], get(&latencies.sum_us) as f64 / 1e6);
            durations.part("_count", &[("kind", kind)], count as f64);
        }
    }
}

/// Sums up the workers, because anybody who reaches the HTTP port can read the metrics. The views have the names.
fn collect_workers(workers: &Workers, metrics: &mut Metrics) {
    let subscriptions = workers.subscriptions.lock();
    let failing = subscriptions.values().filter(|it| it.error.is_some()).count() as u64;
    let running = subscriptions.values().filter(|it| it.pid.is_some() || it.error.is_some());
    let lag = running.filter_map(|it| it.lag_seconds()).fold(0.0, f64::max);
    drop(subscriptions);
    metrics.gauge("quiver_subscriptions_failing", "Subscriptions that an error has stopped", failing);
    metrics
        .add(MetricKind::Gauge, "quiver_subscription_lag_seconds", "The greatest lag of a subscription")
        .sample(&[], lag);
    let embeddings = workers.embeddings.lock();
    let (pending, failed) =
        (embeddings.values().map(|it| it.pending), embeddings.values().map(|it| it.failures.len() as u64));
    metrics.gauge("quiver_embeddings_pending", "Rows that wait for their vectors", pending.sum());
    metrics.gauge("quiver_embeddings_failed", "Rows whose texts a model has refused", failed.sum());
}

impl SqlMetrics {
    /// New counters, which the node reports among its metrics.
    pub(crate) fn register(
        cluster: &Arc<Cluster>,
        backends: &Arc<Backends>,
        connections_limit: usize,
    ) -> Arc<SqlMetrics> {
        let metrics = Arc::new(SqlMetrics {
            backends: Arc::downgrade(backends),
            connections_limit: connections_limit as u64,
            ..SqlMetrics::default()
        });
        cluster.monitoring().set_sql_metrics(metrics.clone());
        metrics
    }

    pub(crate) fn count_failed_login(&self) {
        self.failed_logins_total.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_busy_poll(&self, found: bool) {
        self.busy_polls_total.fetch_add(1, Ordering::Relaxed);
        self.busy_polls_found_total.fetch_add(u64::from(found), Ordering::Relaxed);
    }

    pub(crate) fn count_statement(&self, kind: StatementKind, took: Duration) {
        let us = took.as_micros() as u64;
        let latencies = &self.latencies[kind as usize];
        let place = BOUNDS_US.partition_point(|bound| *bound < us);
        latencies.counts[place].fetch_add(1, Ordering::Relaxed);
        latencies.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    pub(crate) fn count_error(&self, state: SqlState) {
        if let Some(at) = FAULTS.iter().position(|(start, _)| state.code().starts_with(start)) {
            self.faults[at].fetch_add(1, Ordering::Relaxed);
        }
        self.errors_total.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an accepted connection.
    pub(crate) fn connected(&self) {
        self.connections_total.fetch_add(1, Ordering::Relaxed);
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a closed connection.
    pub(crate) fn disconnected(&self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_counted_by_kind_and_bound() {
        let metrics = SqlMetrics::default();
        for (tag, us) in [("SELECT 1", 100), ("SELECT 5", 101), ("INSERT 0 1", 20_000_000), ("SET", 1)] {
            metrics.count_statement(StatementKind::of_tag(tag), Duration::from_micros(us));
        }
        let mut collected = Metrics::default();
        metrics.collect(&mut collected);
        let text = collected.to_string();
        for line in [
            "_bucket{kind=\"select\",le=\"0.0001\"} 1",
            "_bucket{kind=\"select\",le=\"0.00025\"} 2",
            "_count{kind=\"select\"} 2",
            "_bucket{kind=\"insert\",le=\"10\"} 0",
            "_bucket{kind=\"insert\",le=\"+Inf\"} 1",
            "_sum{kind=\"insert\"} 20",
            "_count{kind=\"other\"} 1",
        ] {
            assert!(text.contains(&format!("quiver_statement_duration_seconds{line}\n")), "{line}\n{text}");
        }
        assert!(text.contains("\nquiver_statements_total 4\n"), "{text}");
    }
}
