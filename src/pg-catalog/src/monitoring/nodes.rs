//! `quiver.nodes` and `quiver.groups`: the cluster's nodes, and the Raft groups that they replicate. These views are not listed
//! in `pg_class`, because PostgreSQL does not have them.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use quiver_base::SqlType;
use quiver_types::catalog::FixedColumn;
use std::sync::LazyLock;

pub(crate) fn columns<const N: usize>(columns: [(&str, SqlType); N]) -> Vec<FixedColumn> {
    columns.map(|(name, ty)| FixedColumn { name: name.to_owned(), ty }).into()
}

/// Columns of quiver.nodes.
pub(crate) static NODES: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("id", SqlType::Int8),
        ("address", SqlType::Text),
        // `leader`, `voter`, `learner`, `streaming` or `leaving`; `query` or `data` for a node without state, which has no id.
        ("role", SqlType::Text),
        ("is_alive", SqlType::Bool),
        ("is_draining", SqlType::Bool),
        // The number of groups that the node leads.
        ("leads", SqlType::Int8),
        // The number of log entries that the node has not applied yet.
        ("lag", SqlType::Int8),
        // The number of objects that the node still has to fetch from other nodes.
        ("missing_objects", SqlType::Int8),
        ("disk_free", SqlType::Int8),
        ("version", SqlType::Text),
        // How far the node's clock is ahead of the leader's, in milliseconds.
        ("clock_ahead_ms", SqlType::Int8),
        // Whether the cluster stays available without the node.
        ("may_restart", SqlType::Bool),
        // The number of statements that the node has answered as a follower since it started.
        ("follower_reads", SqlType::Int8),
        // The number of searches that a query node has answered since it started.
        ("searches", SqlType::Int8),
        // The number of merges and index builds that the node has run for a leader since it started.
        ("jobs", SqlType::Int8),
    ])
});

/// Columns of quiver.groups.
pub(crate) static GROUPS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        // Group 0 holds the catalog.
        ("id", SqlType::Int8),
        ("leader", SqlType::Int8),
        ("term", SqlType::Int8),
        ("voters", SqlType::Array(Box::new(SqlType::Int8))),
        ("learners", SqlType::Array(Box::new(SqlType::Int8))),
        ("committed", SqlType::Int8),
        ("applied", SqlType::Int8),
        // The bytes of log that a restart would replay.
        ("log_bytes", SqlType::Int8),
    ])
});

pub(crate) fn number(value: u64) -> Cell {
    Cell::from(i64::try_from(value).unwrap_or(i64::MAX))
}

pub(crate) fn known(value: Option<u64>) -> Cell {
    value.map_or(Cell::Null, number)
}

/// Rows of quiver.nodes.
pub(crate) fn nodes(context: &CatalogContext, rows: &mut Rows<'_>) {
    for node in context.cluster().membership().nodes() {
        rows.push([
            ("id", known(node.number)),
            ("address", Some(node.address).filter(|address| !address.is_empty()).into()),
            ("role", node.role.into()),
            ("is_alive", node.is_alive.into()),
            ("is_draining", node.is_draining.into()),
            ("leads", number(node.leads)),
            ("lag", known(node.lag)),
            ("missing_objects", known(node.missing_objects)),
            ("disk_free", known(node.disk_free)),
            ("version", node.version.into()),
            ("clock_ahead_ms", node.clock_ahead.into()),
            ("may_restart", node.needed_because.is_none().into()),
            ("follower_reads", known(node.follower_reads)),
            ("searches", known(node.searches)),
            ("jobs", known(node.jobs)),
        ]);
    }
}

/// Rows of quiver.groups.
pub(crate) fn groups(context: &CatalogContext, rows: &mut Rows<'_>) {
    let ids = |replicas: Vec<u64>| -> Vec<i64> {
        replicas.into_iter().map(|id| i64::try_from(id).unwrap_or(i64::MAX)).collect()
    };
    for group in context.cluster().statistics().group_stats() {
        rows.push([
            ("id", number(group.group.0)),
            ("leader", known(group.leader.map(|replica| replica.0))),
            ("term", number(group.term.0)),
            ("voters", ids(group.voters).into()),
            ("learners", ids(group.learners).into()),
            ("committed", number(group.commit.0)),
            ("applied", number(group.applied.0)),
            ("log_bytes", number(group.log_bytes)),
        ]);
    }
}
