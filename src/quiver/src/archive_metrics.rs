//! The archive's lag and counters in Prometheus' text format.

use quiver_cluster::ArchiveStatus;

pub(crate) fn text(status: &ArchiveStatus) -> String {
    let figures = [
        (
            "lag_seconds",
            "gauge",
            "Age of the newest moment that can be restored; 0 on a follower",
            status.lag.as_secs_f64(),
        ),
        (
            "object_lag_seconds",
            "gauge",
            "How long the oldest object that is not archived yet has waited",
            status.object_lag.as_secs_f64(),
        ),
        (
            "pieces_total",
            "counter",
            "Pieces of the log archived since the start",
            status.archived_count as f64,
        ),
        (
            "bytes_total",
            "counter",
            "Bytes of the log and of objects archived since the start",
            status.sent_bytes as f64,
        ),
        (
            "failures_total",
            "counter",
            "Failed attempts to write to the archive or to delete from it",
            status.failed_count as f64,
        ),
        (
            "throttled_seconds_total",
            "counter",
            "Time that writes have waited for the archive to catch up",
            status.throttled.as_secs_f64(),
        ),
    ];
    let lines = |(name, kind, help, value)| {
        let name = format!("quiver_archive_{name}");
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
    };
    figures.map(lines).concat()
}
