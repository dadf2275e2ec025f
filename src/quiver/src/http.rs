//! The monitoring endpoints: /healthz (the process is running), /readyz (clients should connect here) and /metrics (Prometheus).

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use quiver_cluster::Cluster;
use std::sync::Arc;

/// The state that the handlers read.
#[derive(Clone)]
pub(crate) struct Health {
    cluster: Arc<Cluster>,
}

impl Health {
    /// Creates the handlers' state for a node.
    pub(crate) fn new(cluster: Arc<Cluster>) -> Health {
        Health { cluster }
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

/// Answers /readyz. The HTTP status is for load balancers. In a cluster of several nodes, a second line tells a rolling restart
/// whether this node may be restarted now.
async fn ready(State(health): State<Health>) -> impl IntoResponse {
    let (status, text) = match health.cluster.is_ready() {
        true => (StatusCode::OK, "ready"),
        false => (
            StatusCode::SERVICE_UNAVAILABLE,
            "not ready: the cluster has no leader, or this node is drained, removed, failed or shutting down",
        ),
    };
    if !health.cluster.membership().is_one_of_several() {
        return (status, format!("{text}\n"));
    }
    let may_restart = match health.cluster.membership().needed_because().await {
        None => "yes".to_owned(),
        Some(reason) => format!("no, {reason}"),
    };
    (status, format!("{text}\nmay restart: {may_restart}\n"))
}

async fn metrics(State(health): State<Health>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], health.cluster.monitoring().metrics().to_string())
}
