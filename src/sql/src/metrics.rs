//! Counters of connections and statements, and how long statements took.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counters, for /metrics.
#[derive(Debug, Default)]
pub struct SqlMetrics {
    connections: AtomicU64,
    connections_total: AtomicU64,
    errors_total: AtomicU64,
    busy_polls_total: AtomicU64,
    busy_polls_found_total: AtomicU64,
    /// By [`StatementKind`].
    latencies: [Latencies; KINDS.len()],
}

/// What a statement does, as far as latencies are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // say it themselves
pub(crate) enum StatementKind {
    Select,
    Insert,
    Update,
    Delete,
    Copy,
    /// BEGIN, COMMIT and their like.
    Transaction,
    /// CREATE, ALTER, DROP, …
    Definition,
    Other,
}

/// Their names, in the same order.
const KINDS: [&str; 8] = ["select", "insert", "update", "delete", "copy", "transaction", "ddl", "other"];

/// Upper bounds of latencies that are counted together, in microseconds; what took longer is counted after them.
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
    /// By the tag that a client is told.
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

impl SqlMetrics {
    /// Connections now.
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Connections accepted since the start.
    pub fn connections_total(&self) -> u64 {
        self.connections_total.load(Ordering::Relaxed)
    }

    /// Statements completed since the start.
    pub fn statements_total(&self) -> u64 {
        let counts = self.latencies.iter().flat_map(|latencies| &latencies.counts);
        counts.map(|count| count.load(Ordering::Relaxed)).sum()
    }

    /// Errors sent to clients since the start.
    pub fn errors_total(&self) -> u64 {
        self.errors_total.load(Ordering::Relaxed)
    }

    /// Times that a session polled its socket since the start.
    pub fn busy_polls_total(&self) -> u64 {
        self.busy_polls_total.load(Ordering::Relaxed)
    }

    /// Polls of a session's socket since the start in which something arrived.
    pub fn busy_polls_found_total(&self) -> u64 {
        self.busy_polls_found_total.load(Ordering::Relaxed)
    }

    /// A histogram of latencies for each kind of statement, as Prometheus reads it.
    pub fn latencies(&self) -> String {
        let name = "quiver_statement_duration_seconds";
        let mut text = format!(
            "# HELP {name} From a statement's message to its end, by kind of statement\n# TYPE {name} histogram\n"
        );
        for (kind, latencies) in KINDS.iter().zip(&self.latencies) {
            let bounds = BOUNDS_US.iter().map(|us| (*us as f64 / 1e6).to_string());
            let mut count = 0;
            for (bound, here) in bounds.chain(["+Inf".to_owned()]).zip(&latencies.counts) {
                count += here.load(Ordering::Relaxed);
                let _infallible = writeln!(text, "{name}_bucket{{kind=\"{kind}\",le=\"{bound}\"}} {count}");
            }
            let sum = latencies.sum_us.load(Ordering::Relaxed) as f64 / 1e6;
            let _infallible = writeln!(
                text,
                "{name}_sum{{kind=\"{kind}\"}} {sum}\n{name}_count{{kind=\"{kind}\"}} {count}"
            );
        }
        text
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

    pub(crate) fn count_error(&self) {
        self.errors_total.fetch_add(1, Ordering::Relaxed);
    }

    /// One that was accepted.
    pub(crate) fn connected(&self) {
        self.connections_total.fetch_add(1, Ordering::Relaxed);
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    /// One that has ended.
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
        let text = metrics.latencies();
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
        assert_eq!(metrics.statements_total(), 4);
    }
}
