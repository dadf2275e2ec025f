//! The `pg_stat_*` and `pg_statio_*` views, and the functions behind them. A statistic that is not collected is NULL, because 0
//! would claim that nothing happened. Counters restart with the process, as they do in PostgreSQL after a crash.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Body, Returns, Value, find_index, oid, user_table};
use crate::context::rows::{Cell, Rows};
use quiver_catalog::{Index, Table};
use quiver_cluster::{RelationUsage, TableStats};
use quiver_index::VectorIndexKind;
use std::sync::atomic::Ordering;

/// The statistics functions that take the oid of a table or an index.
pub(crate) const FUNCTIONS: &[(&str, Returns, Body)] = &[
    ("pg_stat_get_numscans", Returns::Int8, |context, args| of_relation(context, args, |it| it.scans)),
    ("pg_stat_get_lastscan", Returns::Timestamptz, |context, args| at(context, args, |it| it.last_scan_us)),
    ("pg_stat_get_tuples_inserted", Returns::Int8, |context, args| {
        of_relation(context, args, |it| it.inserted)
    }),
    ("pg_stat_get_tuples_updated", Returns::Int8, |context, args| {
        of_relation(context, args, |it| it.updated)
    }),
    ("pg_stat_get_tuples_deleted", Returns::Int8, |context, args| {
        of_relation(context, args, |it| it.deleted)
    }),
    ("pg_stat_get_vacuum_count", Returns::Int8, |context, args| of_relation(context, args, |it| it.vacuums)),
    ("pg_stat_get_last_vacuum_time", Returns::Timestamptz, |context, args| {
        at(context, args, |it| it.last_vacuum_us)
    }),
    ("pg_stat_get_ins_since_vacuum", Returns::Int8, |context, args| {
        of_relation(context, args, |it| it.inserted_since_vacuum)
    }),
    ("pg_stat_get_analyze_count", Returns::Int8, |context, args| {
        of_relation(context, args, |it| it.analyzes)
    }),
    ("pg_stat_get_last_analyze_time", Returns::Timestamptz, |context, args| {
        at(context, args, |it| it.last_analyze_us)
    }),
    ("pg_stat_get_mod_since_analyze", Returns::Int8, |context, args| {
        of_relation(context, args, |it| it.changed_since_analyze)
    }),
    ("pg_stat_get_live_tuples", Returns::Int8, |context, args| rows_of(context, args, TableStats::live_rows)),
    ("pg_stat_get_dead_tuples", Returns::Int8, |context, args| rows_of(context, args, TableStats::dead_rows)),
    ("pg_stat_get_last_autovacuum_time", Returns::Timestamptz, unknown),
    ("pg_stat_get_last_autoanalyze_time", Returns::Timestamptz, unknown),
    ("pg_stat_get_tuples_returned", Returns::Int8, unknown),
    ("pg_stat_get_tuples_fetched", Returns::Int8, unknown),
    ("pg_stat_get_blocks_fetched", Returns::Int8, unknown),
    ("pg_stat_get_blocks_hit", Returns::Int8, unknown),
];

fn unknown(_: &CatalogContext, _: Arguments<'_>) -> quiver_base::Result<Value> {
    Ok(Value::Null)
}

fn number(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// The usage counters of the relation with this oid; `None` if there is no such relation.
fn usage(context: &CatalogContext, args: Arguments<'_>) -> Option<RelationUsage> {
    let oid = oid(args, 0)?;
    let usage = context.cluster().usage();
    match user_table(context, oid) {
        Some(table) => Some(usage.table(context.database.id, table.id)),
        None => find_index(context, oid).map(|(_, index)| usage.index(context.database.id, index.id)),
    }
}

fn of_relation(
    context: &CatalogContext,
    args: Arguments<'_>,
    count: fn(RelationUsage) -> u64,
) -> quiver_base::Result<Value> {
    Ok(usage(context, args).map_or(Value::Null, |usage| Value::Int(number(count(usage)))))
}

fn at(
    context: &CatalogContext,
    args: Arguments<'_>,
    time: fn(RelationUsage) -> Option<i64>,
) -> quiver_base::Result<Value> {
    Ok(usage(context, args).and_then(time).map_or(Value::Null, Value::Time))
}

fn rows_of(
    context: &CatalogContext,
    args: Arguments<'_>,
    count: fn(&TableStats) -> u64,
) -> quiver_base::Result<Value> {
    let table = oid(args, 0).and_then(|oid| user_table(context, oid));
    let rows = table.map(|table| count(&context.cluster().statistics().table_stats(table)));
    Ok(rows.map_or(Value::Null, |rows| Value::Int(number(rows))))
}

/// pg_stat_user_tables and pg_stat_all_tables, of user tables.
pub(crate) fn tables(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.leave_null();
    for table in context.tables() {
        let stats = context.cluster().statistics().table_stats(table);
        let own = context.cluster().usage().table(context.database.id, table.id);
        let indexes =
            table.indexes.iter().map(|index| context.cluster().usage().index(context.database.id, index.id));
        let indexes: Vec<RelationUsage> = indexes.collect();
        let by_index = (!indexes.is_empty()).then(|| number(indexes.iter().map(|index| index.scans).sum()));
        rows.push([
            ("relid", table.id.0.into()),
            ("schemaname", context.schema_name(table.schema).into()),
            ("relname", table.name.as_str().into()),
            ("seq_scan", number(own.scans).into()),
            ("last_seq_scan", own.last_scan_us.into()),
            ("idx_scan", by_index.into()),
            ("last_idx_scan", indexes.iter().filter_map(|index| index.last_scan_us).max().into()),
            ("n_tup_ins", number(own.inserted).into()),
            ("n_tup_upd", number(own.updated).into()),
            ("n_tup_del", number(own.deleted).into()),
            // An update always writes a new version elsewhere.
            ("n_tup_hot_upd", 0.into()),
            ("n_tup_newpage_upd", number(own.updated).into()),
            ("n_live_tup", number(stats.live_rows()).into()),
            ("n_dead_tup", number(stats.dead_rows()).into()),
            ("last_vacuum", own.last_vacuum_us.into()),
            ("vacuum_count", number(own.vacuums).into()),
            ("n_ins_since_vacuum", number(own.inserted_since_vacuum).into()),
            ("last_analyze", own.last_analyze_us.into()),
            ("analyze_count", number(own.analyzes).into()),
            ("n_mod_since_analyze", number(own.changed_since_analyze).into()),
        ]);
    }
}

/// The columns that identify an index in the views below.
fn named(context: &CatalogContext, table: &Table, index: &Index) -> [(&'static str, Cell); 5] {
    [
        ("relid", table.id.0.into()),
        ("indexrelid", index.id.0.into()),
        ("schemaname", context.schema_name(table.schema).into()),
        ("relname", table.name.as_str().into()),
        ("indexrelname", index.name.as_str().into()),
    ]
}

/// pg_stat_user_indexes and pg_stat_all_indexes, of user tables.
pub(crate) fn indexes(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.leave_null();
    for table in context.tables() {
        for index in &table.indexes {
            let usage = context.cluster().usage().index(context.database.id, index.id);
            let counted =
                [("idx_scan", number(usage.scans).into()), ("last_idx_scan", usage.last_scan_us.into())];
            rows.push_all(named(context, table, index).into_iter().chain(counted));
        }
    }
}

/// pg_statio_user_tables and pg_statio_all_tables: blocks are not counted.
pub(crate) fn table_io(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.leave_null();
    for table in context.tables() {
        rows.push([
            ("relid", table.id.0.into()),
            ("schemaname", context.schema_name(table.schema).into()),
            ("relname", table.name.as_str().into()),
        ]);
    }
}

/// pg_statio_user_indexes and pg_statio_all_indexes: blocks are not counted.
pub(crate) fn index_io(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.leave_null();
    for table in context.tables() {
        for index in &table.indexes {
            rows.push(named(context, table, index));
        }
    }
}

/// pg_stat_database.
pub(crate) fn databases(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.leave_null();
    let Some(backends) = context.session.backends.upgrade() else { return };
    let sessions = backends.list();
    let usage = context.cluster().usage();
    for database in context.catalog.databases.values() {
        let here = sessions.iter().filter(|session| session.database_id == database.id).count();
        let counts = backends.counts(database.id);
        let written = database.tables.values().map(|table| usage.table(database.id, table.id));
        let [inserted, updated, deleted] = written.fold([0; 3], |[inserted, updated, deleted], table| {
            [inserted + table.inserted, updated + table.updated, deleted + table.deleted]
        });
        rows.push([
            ("datid", database.id.0.into()),
            ("datname", database.name.as_str().into()),
            ("numbackends", here.into()),
            ("xact_commit", number(counts.commits()).into()),
            ("xact_rollback", number(counts.rollbacks()).into()),
            ("tup_inserted", number(inserted).into()),
            ("tup_updated", number(updated).into()),
            ("tup_deleted", number(deleted).into()),
            // This counts conflicts with the WAL replay of a PostgreSQL standby, which Quiver does not have.
            ("conflicts", 0.into()),
            ("sessions", number(counts.sessions()).into()),
            ("stats_reset", usage.since_us().max(counts.reset_us()).into()),
        ]);
    }
}

/// pg_stat_archiver. `last_archived_time` is the newest moment that can be restored, so under load its age is the archive's lag.
pub(crate) fn archiver(context: &CatalogContext, rows: &mut Rows<'_>) {
    let status = context.cluster().backups().archive_status();
    let ((archived, archived_at), (failed, failed_at)) =
        (status.last_archived.unzip(), status.last_failed.unzip());
    rows.push([
        ("archived_count", number(status.archived_count).into()),
        ("last_archived_wal", archived.into()),
        ("last_archived_time", archived_at.map(number).into()),
        ("failed_count", number(status.failed_count).into()),
        ("last_failed_wal", failed.into()),
        ("last_failed_time", failed_at.map(number).into()),
        ("stats_reset", context.cluster().usage().since_us().into()),
    ]);
}

/// pg_stat_database_conflicts. Replication cancels no statement, so all counters are 0.
pub(crate) fn conflicts(context: &CatalogContext, rows: &mut Rows<'_>) {
    for database in context.catalog.databases.values() {
        rows.push([("datid", database.id.0.into()), ("datname", database.name.as_str().into())]);
    }
}

/// pg_stat_bgwriter. There are no shared buffers to write, so all counters are 0. postgres_exporter fails on NULL.
pub(crate) fn background_writer(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.push([("stats_reset", context.cluster().usage().since_us().into())]);
}

/// A view with one row of counters that are not kept.
pub(crate) fn one_row(context: &CatalogContext, rows: &mut Rows<'_>) {
    rows.leave_null();
    rows.push([("stats_reset", context.cluster().usage().since_us().into())]);
}

/// Generates the rows of `pg_stat_progress_create_index`: one for each segment whose vector index is being built. Background work
/// has no session, so `pid` is 0.
pub(crate) fn progress_create_index(context: &CatalogContext, rows: &mut Rows<'_>) {
    let count = |rows: u64| i64::try_from(rows).unwrap_or(i64::MAX);
    for job in context.cluster().maintenance().running_jobs() {
        let Some(building) = job.control.building.lock().clone() else { continue };
        let done = building.done_rows.load(Ordering::Relaxed);
        let phase = match building.kind {
            VectorIndexKind::IvfFlat(_) if done == 0 => "building index: performing k-means",
            VectorIndexKind::IvfFlat(_) if done < building.total_rows => "building index: assigning tuples",
            VectorIndexKind::IvfFlat(_) | VectorIndexKind::Hnsw(_) => "building index: loading tuples",
        };
        let database = context.catalog.databases.get(&job.database);
        rows.push([
            ("pid", 0_i32.into()),
            ("datid", job.database.0.into()),
            ("datname", database.map(|database| database.name.clone()).into()),
            ("relid", job.table.0.into()),
            ("index_relid", building.index.0.into()),
            ("command", "CREATE INDEX CONCURRENTLY".into()),
            ("phase", phase.into()),
            ("lockers_total", 0_i64.into()),
            ("lockers_done", 0_i64.into()),
            ("current_locker_pid", 0_i64.into()),
            ("blocks_total", 0_i64.into()),
            ("blocks_done", 0_i64.into()),
            ("tuples_total", count(building.total_rows).into()),
            ("tuples_done", count(done).into()),
            ("partitions_total", 0_i64.into()),
            ("partitions_done", 0_i64.into()),
        ]);
    }
}

/// Generates the row of `pg_stat_progress_basebackup` for the running backup. The backup that starts the log archive has no
/// session, so its `pid` is 0.
pub(crate) fn progress_basebackup(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(backup) = context.cluster().backups().running() else { return };
    let count = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let total = backup.total.load(Ordering::Relaxed);
    let phase = if total == 0 { "estimating backup size" } else { "streaming database files" };
    rows.push([
        ("pid", backup.session.into()),
        ("phase", phase.into()),
        ("backup_total", count(total).into()),
        ("backup_streamed", count(backup.done.load(Ordering::Relaxed)).into()),
        ("tablespaces_total", 1_i64.into()),
        ("tablespaces_streamed", 0_i64.into()),
    ]);
}
