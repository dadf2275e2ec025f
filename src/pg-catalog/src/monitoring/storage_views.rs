//! `quiver.tables`, `quiver.segments`, `quiver.indexes` and `quiver.jobs`: how the leader stores tables, and its background work
//! on them.

use super::nodes::{columns, known, number};
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::deparse::access_method;
use futures::future::BoxFuture;
use quiver_base::Result;
use quiver_base::SqlType::{Float8, Int8, Name, Oid, Text, Timestamptz};
use quiver_catalog::{Access, PredefinedRole, Privileges, TEMPORARY_SCHEMA, Table};
use quiver_cluster::{NodeMetrics, SegmentSummary};
use quiver_types::catalog::FixedColumn;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

pub(crate) static TABLES: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("relid", Oid),
        ("schema_name", Name),
        ("table_name", Name),
        ("parent", Oid),
        ("shards", Int8),
        ("live_rows", Int8),
        ("growing_rows", Int8),
        ("growing_bytes", Int8),
        ("segments", Int8),
        ("sealed_rows", Int8),
        ("dead_rows", Int8),
        ("bytes", Int8),
        ("index_bytes", Int8),
        ("cached_bytes", Int8),
    ])
});

pub(crate) static SEGMENTS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("relid", Oid),
        ("schema_name", Name),
        ("table_name", Name),
        ("shard", Int8),
        ("segment", Text),
        ("state", Text),
        ("live_rows", Int8),
        ("dead_rows", Int8),
        ("bytes", Int8),
        ("index_bytes", Int8),
        ("cached_bytes", Int8),
    ])
});

pub(crate) static INDEXES: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("indexrelid", Oid),
        ("relid", Oid),
        ("schema_name", Name),
        ("table_name", Name),
        ("index_name", Name),
        ("method", Text),
        ("segments", Int8),
        ("indexed_segments", Int8),
        ("bytes", Int8),
        ("cached_bytes", Int8),
        ("rechecked_searches", Int8),
        ("recall", Float8),
    ])
});

pub(crate) static JOBS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    columns([
        ("id", Int8),
        ("kind", Text),
        ("database", Name),
        ("relid", Oid),
        ("table_name", Name),
        ("shard", Int8),
        ("started_at", Timestamptz(None)),
        ("done_rows", Int8),
        ("total_rows", Int8),
    ])
});

/// Exact row counts are shown only to roles that could count the rows themselves, and to monitoring roles.
fn may_see(access: &Access, table: &Table) -> bool {
    access.has_privileges_of(PredefinedRole::READ_ALL_STATS)
        || (access.has_on_any_column(table.id, Privileges::SELECT) && !access.is_restricted_on(table))
}

fn visible_tables(context: &CatalogContext) -> Result<Vec<&Arc<Table>>> {
    context.cluster().leadership().require_leader()?;
    let access = context.access();
    Ok(context.tables().filter(|table| table.schema != TEMPORARY_SCHEMA && may_see(&access, table)).collect())
}

fn identity(context: &CatalogContext, table: &Table) -> impl Iterator<Item = (&'static str, Cell)> {
    let (schema, name) = (context.schema_name(table.schema), table.name.as_str());
    [("relid", table.id.0.into()), ("schema_name", schema.into()), ("table_name", name.into())].into_iter()
}

/// The sealed and the growing segments of all shards of a table.
fn segments_of(context: &CatalogContext, table: &Table) -> (Vec<SegmentSummary>, Vec<SegmentSummary>) {
    table
        .shards
        .iter()
        .flat_map(|shard| context.cluster().statistics().segments(*shard))
        .partition(|it| it.id.is_some())
}

fn index_bytes(segment: &SegmentSummary) -> u64 {
    segment.indexes.values().map(|size| size.total).sum()
}

fn sum(segments: &[SegmentSummary], value: fn(&SegmentSummary) -> u64) -> u64 {
    segments.iter().map(value).sum()
}

pub(crate) fn tables(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    for table in visible_tables(context)? {
        let (sealed, growing) = segments_of(context, table);
        let (sealed_rows, growing_rows) = (sum(&sealed, |it| it.live_rows), sum(&growing, |it| it.live_rows));
        rows.push_all(identity(context, table).chain([
            ("parent", table.partition_of.as_ref().map(|it| it.parent.0).into()),
            ("shards", table.shards.len().into()),
            ("live_rows", number(sealed_rows + growing_rows)),
            ("growing_rows", number(growing_rows)),
            ("growing_bytes", number(sum(&growing, |it| it.bytes.total))),
            ("segments", sealed.len().into()),
            ("sealed_rows", number(sealed_rows)),
            ("dead_rows", number(sealed.iter().chain(&growing).map(|it| it.dead_rows).sum())),
            ("bytes", number(sum(&sealed, |it| it.bytes.total))),
            ("index_bytes", number(sum(&sealed, index_bytes))),
            ("cached_bytes", number(sum(&sealed, |it| it.bytes.cached))),
        ]));
    }
    Ok(())
}

pub(crate) fn segments(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    for table in visible_tables(context)? {
        for shard in &table.shards {
            for segment in context.cluster().statistics().segments(*shard) {
                rows.push_all(identity(context, table).chain([
                    ("shard", number(shard.0)),
                    ("segment", segment.id.map(|id| id.to_string()).into()),
                    ("state", if segment.id.is_some() { "sealed" } else { "growing" }.into()),
                    ("live_rows", number(segment.live_rows)),
                    ("dead_rows", number(segment.dead_rows)),
                    ("bytes", number(segment.bytes.total)),
                    ("index_bytes", number(index_bytes(&segment))),
                    ("cached_bytes", number(segment.bytes.cached)),
                ]));
            }
        }
    }
    Ok(())
}

pub(crate) fn indexes<'a>(
    context: &'a CatalogContext,
    mut rows: Rows<'a>,
) -> BoxFuture<'a, Result<Rows<'a>>> {
    Box::pin(async move {
        let tables = visible_tables(context)?;
        let rechecks = rechecks(
            &context.cluster().monitoring().metrics_of_all_nodes().await,
            &context.database.id.0.to_string(),
        );
        for table in tables {
            let (sealed, _) = segments_of(context, table);
            for index in &table.indexes {
                let sizes = || sealed.iter().filter_map(|segment| segment.indexes.get(&index.id));
                let recheck = rechecks.get(&index.id.0.to_string());
                rows.push_all(identity(context, table).chain([
                    ("indexrelid", index.id.0.into()),
                    ("index_name", index.name.as_str().into()),
                    ("method", access_method(index).into()),
                    ("segments", sealed.len().into()),
                    ("indexed_segments", sizes().count().into()),
                    ("bytes", number(sizes().map(|size| size.total).sum())),
                    ("cached_bytes", number(sizes().map(|size| size.cached).sum())),
                    ("rechecked_searches", number(recheck.map_or(0, |(searches, _)| *searches as u64))),
                    ("recall", recheck.map(|(searches, sum)| Cell::Float(sum / searches)).into()),
                ]));
            }
        }
        Ok(rows)
    })
}

/// For the oid of each index of a database: the searches that all nodes have rechecked, and the sum of the nodes' recalls,
/// weighted by their searches.
fn rechecks(nodes: &[NodeMetrics], database_oid: &str) -> HashMap<String, (f64, f64)> {
    let mut sums: HashMap<String, (f64, f64)> = HashMap::new();
    for NodeMetrics { metrics, .. } in nodes {
        let counts = metrics.samples().filter(|sample| sample.name == "quiver_recall_searches_total");
        for (count, (database, recall)) in counts.zip(metrics.by_label("quiver_recall")) {
            let Some((_, index)) = count.labels.last().filter(|_| database == database_oid) else { continue };
            let sum = sums.entry(index.clone()).or_default();
            *sum = (sum.0 + count.value, sum.1 + count.value * recall);
        }
    }
    sums
}

pub(crate) fn jobs(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    context.cluster().leadership().require_leader()?;
    let access = context.access();
    for job in context.cluster().maintenance().running_jobs() {
        let database = context.catalog.databases.get(&job.database);
        let table = database.and_then(|it| it.tables.get(&job.table));
        let is_shown = access.has_privileges_of(PredefinedRole::READ_ALL_STATS)
            || (job.database == context.database.id && table.is_some_and(|it| may_see(&access, it)));
        let count = |rows: &AtomicU64| known(is_shown.then(|| rows.load(Ordering::Relaxed)));
        rows.push([
            ("id", number(job.id)),
            ("kind", job.kind_name().into()),
            ("database", database.map(|it| it.name.as_str()).into()),
            ("relid", job.table.0.into()),
            ("table_name", table.filter(|_| is_shown).map(|it| it.name.as_str()).into()),
            ("shard", number(job.job.shard.0)),
            ("started_at", job.started_us.into()),
            ("done_rows", count(&job.control.done_rows)),
            ("total_rows", count(&job.control.total_rows)),
        ]);
    }
    Ok(())
}
