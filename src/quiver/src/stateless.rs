//! Runs a query node or a data node, with /healthz, /readyz and /metrics. It takes no PostgreSQL clients.

use crate::config::Config;
use crate::server::{READY_POLL, announce, cluster_config};
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use quiver_base::{Error, MemoryBudget, Result};
use quiver_cluster::{StatelessNode, WorkerRole};
use quiver_exec::Engine;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Serves until the future is dropped, or the cluster refuses the node.
pub(crate) async fn serve(config: &Config, role: WorkerRole) -> Result<()> {
    let memory = MemoryBudget::spilling_early(config.memory_limit_bytes, config.spill_limit_bytes);
    crate::allocator::report_to(&memory);
    let engine = Engine::new(memory.clone())?;
    let compiler = quiver_sql::stateless_index_compiler(engine.clone());
    let node = StatelessNode::open(cluster_config(config, memory), role, engine, compiler).await?;
    let cannot_listen = |cause| Error::io(format!("cannot listen on {}", config.http), cause);
    let http = TcpListener::bind(config.http).await.map_err(cannot_listen)?;
    let address = http.local_addr().map_err(cannot_listen)?;
    let router = Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(node.clone());
    tokio::spawn(async move { axum::serve(http, router).await });
    let joining = node.clone();
    tokio::spawn(async move {
        while !joining.is_ready() {
            tokio::time::sleep(READY_POLL).await;
        }
        announce(&format!("quiver is ready: {} node {}, http {address}", role.name(), joining.address()));
    });
    Err(node.run().await)
}

async fn ready(State(node): State<Arc<StatelessNode>>) -> impl IntoResponse {
    match node.is_ready() {
        true => (StatusCode::OK, "ready\nmay restart: yes\n"),
        false => (
            StatusCode::SERVICE_UNAVAILABLE,
            "not ready: no replica receives this node's heartbeats\nmay restart: yes\n",
        ),
    }
}

async fn metrics(State(node): State<Arc<StatelessNode>>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], node.metrics().to_string())
}
