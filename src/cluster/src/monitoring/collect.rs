//! Reads the metrics of this node. The work does not grow with the number of tables, and no label names a database object,
//! because `/metrics` asks for no login.

use super::MetricKind::{Counter, Gauge};
use super::{MetricKind, Metrics, MetricsSource, Monitoring};
use crate::{ArchiveStatus, NodeStatus};
use quiver_base::DiskSpace;
use quiver_storage::{CacheStats, StorageEnv, damaged_copies, request_counts};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The kind, the name and the description of a metric, and the function that reads its value.
type Definition<T, V> = (MetricKind, &'static str, &'static str, fn(&T) -> V);

const OF_CACHES: [Definition<CacheStats, u64>; 4] = [
    (Gauge, "quiver_cache_bytes", "Bytes in the cache", |it| it.bytes),
    (Gauge, "quiver_cache_limit_bytes", "Bytes that the cache may hold", |it| it.limit_bytes),
    (Counter, "quiver_cache_hits_total", "Look-ups that the cache answered", |it| it.hits),
    (Counter, "quiver_cache_misses_total", "Look-ups that the cache could not answer", |it| it.misses),
];

const OF_NODES: [Definition<NodeStatus, Option<f64>>; 8] = [
    (Gauge, "quiver_node_alive", "1 if the node has reported recently", |it| Some(it.is_alive.into())),
    (Gauge, "quiver_node_draining", "1 if the node was drained", |it| Some(it.is_draining.into())),
    (Gauge, "quiver_node_leads", "Raft groups that the node leads", |it| Some(it.leads as f64)),
    (Gauge, "quiver_node_lag", "Log entries that the node has not applied", |it| Some(it.lag? as f64)),
    (Gauge, "quiver_node_missing_objects", "Objects that the node has yet to fetch", |it| {
        Some(it.missing_objects? as f64)
    }),
    (Gauge, "quiver_node_disk_free_bytes", "Free bytes on the node's disk", |it| Some(it.disk_free? as f64)),
    (Gauge, "quiver_node_may_restart", "1 if the cluster stays available without the node", |it| {
        Some(it.needed_because.is_none().into())
    }),
    (Gauge, "quiver_node_clock_ahead_seconds", "How far the node's clock is ahead of the leader's", |it| {
        Some(it.clock_ahead? as f64 / 1e3)
    }),
];

const OF_ARCHIVE: [Definition<ArchiveStatus, f64>; 6] = [
    (Gauge, "quiver_archive_lag_seconds", "Age of the newest restorable moment", |it| it.lag.as_secs_f64()),
    (Gauge, "quiver_archive_object_lag_seconds", "Age of the oldest object that is not archived", |it| {
        it.object_lag.as_secs_f64()
    }),
    (Counter, "quiver_archive_pieces_total", "Pieces of the log archived", |it| it.archived_count as f64),
    (Counter, "quiver_archive_bytes_total", "Bytes archived", |it| it.sent_bytes as f64),
    (Counter, "quiver_archive_failures_total", "Failed attempts to archive", |it| it.failed_count as f64),
    (Counter, "quiver_archive_throttled_seconds_total", "Time that writes waited for the archive", |it| {
        it.throttled.as_secs_f64()
    }),
];

/// The metrics that nodes of all roles have.
pub(crate) fn of_process(is_ready: bool, env: &StorageEnv, disk: &DiskSpace) -> Metrics {
    let (mut metrics, memory) = (Metrics::default(), &env.memory);
    metrics.gauge("quiver_ready", "1 if /readyz answers 200", is_ready.into());
    metrics.gauge("quiver_memory_used_bytes", "Bytes reserved from the limit", memory.used_bytes() as u64);
    metrics.gauge("quiver_memory_limit_bytes", "The memory limit", memory.limit_bytes() as u64);
    if let Some(bytes) = quiver_base::resident_bytes() {
        metrics.gauge("quiver_memory_resident_bytes", "Resident memory that no file backs", bytes);
    }
    let temporary = [&disk.temporary.files, &disk.temporary.written_bytes, &disk.temporary.present_bytes];
    let [files, written, present] = temporary.map(|it| it.load(Ordering::Relaxed));
    metrics.counter("quiver_temp_files_total", "Temporary files of statements", files);
    metrics.counter("quiver_temp_written_bytes_total", "Bytes written to temporary files", written);
    metrics.gauge("quiver_temp_bytes", "Bytes of the temporary files that exist", present);
    metrics.gauge("quiver_disk_free_bytes", "Free bytes on the data disk", disk.free());
    metrics.gauge("quiver_disk_reserve_bytes", "Free bytes below which rows are refused", disk.reserve());
    let (succeeded, failed) = request_counts();
    metrics.counter("quiver_object_store_requests_total", "Requests to buckets", succeeded + failed);
    metrics.counter("quiver_object_store_errors_total", "Failed requests to buckets", failed);
    metrics.counter(
        "quiver_damaged_objects_total",
        "Files and objects that failed their checksums",
        damaged_copies(),
    );
    let caches = env.cache_stats();
    for (kind, name, help, read) in OF_CACHES {
        let metric = metrics.add(kind, name, help);
        caches.iter().for_each(|cache| metric.sample(&[("cache", cache.name)], read(cache) as f64));
    }
    metrics
}

impl Monitoring<'_> {
    /// Makes the counters of the SQL server a part of this node's metrics.
    pub fn set_sql_metrics(self, source: Arc<dyn MetricsSource>) {
        self.cluster.metrics.sql.get_or_init(|| source);
    }

    /// The metrics of this node.
    pub fn metrics(self) -> Metrics {
        let group = self.cluster.replica.data.values().next().expect("a cluster has at least one data group");
        let mut metrics = of_process(self.cluster.is_ready(), &group.env, &self.cluster.replica.disk);
        if let Some(sql) = self.cluster.metrics.sql.get() {
            sql.collect(&mut metrics);
        }
        self.collect_replication(&mut metrics);
        self.collect_maintenance(&mut metrics);
        self.cluster.backups.collect(&mut metrics);
        self.cluster.bypass.collect(&mut metrics);
        self.cluster.bucket.collect(&mut metrics);
        self.cluster.usage().recall.collect(&mut metrics);
        if self.cluster.archive().is_some() {
            let status = self.cluster.backups.archive_status();
            for (kind, name, help, read) in OF_ARCHIVE {
                metrics.add(kind, name, help).sample(&[], read(&status));
            }
        }
        metrics
    }

    fn collect_replication(self, metrics: &mut Metrics) {
        let (is_leader, changes) = (
            self.cluster.leadership.is_serving(),
            self.cluster.metrics.leader_changes.load(Ordering::Relaxed),
        );
        metrics.gauge("quiver_is_leader", "1 if this node is the leader", is_leader.into());
        metrics.counter("quiver_leader_changes_total", "Elections after the first known leader", changes);
        let log_bytes = self.cluster.statistics().group_stats().iter().map(|group| group.log_bytes).sum();
        metrics.gauge("quiver_log_bytes", "Bytes of the log that a restart would replay", log_bytes);
        // Only the leader hears from all nodes.
        let nodes = if is_leader { self.cluster.membership.nodes() } else { Vec::new() };
        for (kind, name, help, read) in OF_NODES {
            let metric = metrics.add(kind, name, help);
            for (node, value) in nodes.iter().filter_map(|node| Some((node, read(node)?))) {
                let number = node.number.map(|number| number.to_string()).unwrap_or_default();
                metric.sample(&[("address", &node.address), ("node", &number), ("role", node.role)], value);
            }
        }
    }

    fn collect_maintenance(self, metrics: &mut Metrics) {
        let (backlog, failures) =
            (self.cluster.maintenance().backlog(), self.cluster.metrics.job_failures.load(Ordering::Relaxed));
        metrics.gauge(
            "quiver_jobs_running",
            "Background jobs running now",
            self.cluster.maintenance().running_jobs().len() as u64,
        );
        metrics.counter("quiver_job_failures_total", "Background jobs that failed", failures);
        metrics.gauge("quiver_backlog_shards", "Shards that need a background job", backlog.shards);
        metrics.gauge("quiver_backlog_segments", "Segments of those shards", backlog.segments);
        metrics.gauge(
            "quiver_backlog_seconds",
            "The longest wait of a shard for a job to finish",
            backlog.longest_wait.as_secs(),
        );
        metrics.gauge("quiver_unflushed_bytes", "Bytes of rows in no segment yet", backlog.unflushed_bytes);
        metrics.counter(
            "quiver_expired_rows_total",
            "Expired rows deleted",
            self.cluster.usage().expired_rows(),
        );
    }
}
