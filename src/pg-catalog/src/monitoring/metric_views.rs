//! `quiver.metrics` and `quiver.caches`: the metrics of all live nodes as rows.

use super::nodes::{columns, known};
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use futures::future::BoxFuture;
use quiver_base::Result;
use quiver_base::SqlType::{Float8, Int8, Jsonb, Text};
use quiver_cluster::{NodeMetrics, NodeStatus};
use quiver_types::catalog::FixedColumn;
use std::sync::LazyLock;

pub(crate) static METRICS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([("node", Int8), ("address", Text), ("name", Text), ("labels", Jsonb), ("value", Float8)])
});

pub(crate) static CACHES: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("node", Int8),
        ("address", Text),
        ("cache", Text),
        ("bytes", Int8),
        ("limit_bytes", Int8),
        ("hits", Int8),
        ("misses", Int8),
    ])
});

fn identity(node: &NodeStatus) -> impl Iterator<Item = (&'static str, Cell)> {
    let address = Some(node.address.as_str()).filter(|address| !address.is_empty());
    [("node", known(node.number)), ("address", address.into())].into_iter()
}

pub(crate) fn metrics<'a>(
    context: &'a CatalogContext,
    mut rows: Rows<'a>,
) -> BoxFuture<'a, Result<Rows<'a>>> {
    Box::pin(async move {
        context.cluster().leadership().require_leader()?;
        for NodeMetrics { node, metrics } in context.cluster().monitoring().metrics_of_all_nodes().await {
            for sample in metrics.samples() {
                rows.push_all(identity(&node).chain([
                    ("name", sample.name.as_str().into()),
                    ("labels", sample.labels_as_jsonb().into()),
                    ("value", Cell::Float(sample.value)),
                ]));
            }
        }
        Ok(rows)
    })
}

pub(crate) fn caches<'a>(context: &'a CatalogContext, mut rows: Rows<'a>) -> BoxFuture<'a, Result<Rows<'a>>> {
    Box::pin(async move {
        context.cluster().leadership().require_leader()?;
        for NodeMetrics { node, metrics } in context.cluster().monitoring().metrics_of_all_nodes().await {
            for (cache, bytes) in metrics.by_label("quiver_cache_bytes") {
                let value = |name: &str| {
                    Cell::from(
                        metrics
                            .by_label(name)
                            .find(|(label, _)| *label == cache)
                            .map(|(_, value)| value as i64),
                    )
                };
                rows.push_all(identity(&node).chain([
                    ("cache", cache.into()),
                    ("bytes", Cell::Int(bytes as i64)),
                    ("limit_bytes", value("quiver_cache_limit_bytes")),
                    ("hits", value("quiver_cache_hits_total")),
                    ("misses", value("quiver_cache_misses_total")),
                ]));
            }
        }
        Ok(rows)
    })
}
