//! /healthz (the process runs), /readyz (clients should connect here) and /metrics (Prometheus text).

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use prometheus::{Encoder, IntCounter, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use quiver_base::{Error, Result};
use quiver_cluster::{Cluster, NodeStatus};
use quiver_sql::SqlMetrics;
use std::sync::Arc;

/// What the handlers look at.
#[derive(Clone)]
pub(crate) struct Health {
    cluster: Arc<Cluster>,
    sql: Arc<SqlMetrics>,
    registry: Registry,
    gauges: Arc<Gauges>,
}

/// Numbers that are read when they are asked for.
struct Gauges {
    memory_used_bytes: IntGauge,
    memory_limit_bytes: IntGauge,
    ready: IntGauge,
    connections: IntGauge,
    connections_total: IntCounter,
    statements_total: IntCounter,
    errors_total: IntCounter,
    expired_rows_total: IntCounter,
    busy_polls_total: IntCounter,
    busy_polls_found_total: IntCounter,
    disk_free_bytes: IntGauge,
    disk_reserve_bytes: IntGauge,
    /// Of each node, on the one that leads.
    nodes: Vec<(IntGaugeVec, NodeFigure)>,
}

/// One of the figures that a node has.
type NodeFigure = fn(&NodeStatus) -> Option<u64>;

/// The figures of `quiver.nodes`.
const NODE_GAUGES: [(&str, &str, NodeFigure); 7] = [
    ("alive", "1 if the node has been heard of lately", |node| Some(node.is_alive.into())),
    ("draining", "1 if the node is to lead nothing", |node| Some(node.is_draining.into())),
    ("leads", "Groups that the node leads", |node| Some(node.leads)),
    ("lag", "Log entries that do not take effect on the node yet", |node| node.lag),
    ("missing_objects", "Objects that the node has still to fetch", |node| node.missing_objects),
    ("disk_free_bytes", "Free bytes where the node keeps its data", |node| node.disk_free),
    ("may_restart", "1 if the cluster goes on without the node", |node| {
        Some(node.needed_because.is_none().into())
    }),
];

impl Health {
    /// Handlers over a node and its SQL server's counters.
    pub(crate) fn new(cluster: Arc<Cluster>, sql: Arc<SqlMetrics>) -> Result<Health> {
        let registry = Registry::new();
        let internal = |cause: prometheus::Error| Error::internal(format!("metrics: {cause}"));
        let counter = |name: &str, help: &str| -> Result<IntCounter> {
            let counter = IntCounter::new(name, help).map_err(internal)?;
            registry.register(Box::new(counter.clone())).map_err(internal)?;
            Ok(counter)
        };
        let gauge = |name: &str, help: &str| -> Result<IntGauge> {
            let gauge = IntGauge::new(name, help).map_err(internal)?;
            registry.register(Box::new(gauge.clone())).map_err(internal)?;
            Ok(gauge)
        };
        let node_gauge = |(name, help, read)| {
            let options = Opts::new(format!("quiver_node_{name}"), help);
            let gauges = IntGaugeVec::new(options, &["node", "address", "role"]).map_err(internal)?;
            registry.register(Box::new(gauges.clone())).map_err(internal)?;
            Ok((gauges, read))
        };
        let gauges = Gauges {
            memory_used_bytes: gauge("quiver_memory_used_bytes", "Bytes reserved from the memory limit")?,
            memory_limit_bytes: gauge("quiver_memory_limit_bytes", "The memory limit")?,
            ready: gauge("quiver_ready", "1 if writes are accepted")?,
            connections: gauge("quiver_connections", "Connections now")?,
            connections_total: counter("quiver_connections_total", "Connections accepted since the start")?,
            statements_total: counter("quiver_statements_total", "Statements completed since the start")?,
            errors_total: counter("quiver_errors_total", "Errors sent to clients since the start")?,
            expired_rows_total: counter("quiver_expired_rows_total", "Expired rows deleted since the start")?,
            busy_polls_total: counter(
                "quiver_busy_polls_total",
                "Times that a session polled its socket since the start",
            )?,
            busy_polls_found_total: counter(
                "quiver_busy_polls_found_total",
                "Times that something arrived while a session polled its socket",
            )?,
            disk_free_bytes: gauge("quiver_disk_free_bytes", "Free bytes where this node keeps its data")?,
            disk_reserve_bytes: gauge(
                "quiver_disk_reserve_bytes",
                "Free bytes below which rows are refused",
            )?,
            nodes: NODE_GAUGES.into_iter().map(node_gauge).collect::<Result<_>>()?,
        };
        Ok(Health { cluster, sql, registry, gauges: Arc::new(gauges) })
    }

    fn refresh(&self) {
        let memory = self.cluster.memory();
        let set = |gauge: &IntGauge, value: u64| gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
        let raise = |counter: &IntCounter, value: u64| counter.inc_by(value.saturating_sub(counter.get()));
        set(&self.gauges.memory_used_bytes, memory.used_bytes() as u64);
        set(&self.gauges.memory_limit_bytes, memory.limit_bytes() as u64);
        set(&self.gauges.ready, u64::from(self.cluster.is_ready()));
        set(&self.gauges.connections, self.sql.connections());
        raise(&self.gauges.connections_total, self.sql.connections_total());
        raise(&self.gauges.statements_total, self.sql.statements_total());
        raise(&self.gauges.errors_total, self.sql.errors_total());
        raise(&self.gauges.expired_rows_total, self.cluster.usage().expired_rows());
        raise(&self.gauges.busy_polls_total, self.sql.busy_polls_total());
        raise(&self.gauges.busy_polls_found_total, self.sql.busy_polls_found_total());
        let (free, reserve) = self.cluster.disk_bytes();
        set(&self.gauges.disk_free_bytes, free);
        set(&self.gauges.disk_reserve_bytes, reserve);
        // Only the leader knows of all; several nodes that tell the same would be summed up.
        let nodes = if self.cluster.is_serving() { self.cluster.nodes() } else { Vec::new() };
        for (gauges, read) in &self.gauges.nodes {
            gauges.reset();
            for node in &nodes {
                if let Some(value) = read(node) {
                    let number = node.number.map(|number| number.to_string()).unwrap_or_default();
                    let labels = [&number, &node.address, node.role];
                    set(&gauges.with_label_values(&labels), value);
                }
            }
        }
    }

    /// The three routes.
    pub(crate) fn router(self) -> Router {
        Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(ready))
            .route("/metrics", get(metrics))
            .with_state(self)
    }
}

/// The status is for balancers. A node of several has a second line, for who restarts one after the other.
async fn ready(State(health): State<Health>) -> impl IntoResponse {
    let (status, text) = match health.cluster.is_ready() {
        true => (StatusCode::OK, "ready"),
        false => (
            StatusCode::SERVICE_UNAVAILABLE,
            "no node leads the cluster, or this one is drained, was removed or is to stop",
        ),
    };
    if !health.cluster.is_one_of_several() {
        return (status, format!("{text}\n"));
    }
    let may_restart = match health.cluster.needed_because().await {
        None => "yes".to_owned(),
        Some(reason) => format!("no, {reason}"),
    };
    (status, format!("{text}\nmay restart: {may_restart}\n"))
}

async fn metrics(State(health): State<Health>) -> impl IntoResponse {
    health.refresh();
    let mut text = Vec::new();
    match TextEncoder::new().encode(&health.registry.gather(), &mut text) {
        Ok(()) => {
            text.extend_from_slice(health.sql.latencies().as_bytes());
            if health.cluster.archive().is_some() {
                text.extend_from_slice(
                    crate::archive_metrics::text(&health.cluster.archive_status()).as_bytes(),
                );
            }
            ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
        }
        Err(cause) => (StatusCode::INTERNAL_SERVER_ERROR, cause.to_string()).into_response(),
    }
}
