//! The functions behind the views of the extension pg_stat_statements, with the columns of its version 1.10.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use futures::FutureExt;
use quiver_backends::statements_of_all_nodes;
use quiver_base::SqlType;
use quiver_types::catalog::FixedColumn;
use std::sync::LazyLock;

/// Columns of pg_stat_statements().
pub(crate) static STATEMENTS: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    let first = [
        ("userid", SqlType::Oid),
        ("dbid", SqlType::Oid),
        ("toplevel", SqlType::Bool),
        ("queryid", SqlType::Int8),
        ("query", SqlType::Text),
    ];
    let columns = COUNTED.split_whitespace().map(|name| {
        let is_time = name.ends_with("_time");
        let ty = match name {
            "wal_bytes" => SqlType::Numeric(None),
            _ if is_time => SqlType::Float8,
            _ => SqlType::Int8,
        };
        (name, ty)
    });
    first.into_iter().chain(columns).map(|(name, ty)| FixedColumn { name: name.to_owned(), ty }).collect()
});

const COUNTED: &str = "plans total_plan_time min_plan_time max_plan_time mean_plan_time stddev_plan_time \
    calls total_exec_time min_exec_time max_exec_time mean_exec_time stddev_exec_time rows \
    shared_blks_hit shared_blks_read shared_blks_dirtied shared_blks_written \
    local_blks_hit local_blks_read local_blks_dirtied local_blks_written temp_blks_read temp_blks_written \
    blk_read_time blk_write_time temp_blk_read_time temp_blk_write_time wal_records wal_fpi wal_bytes \
    jit_functions jit_generation_time jit_inlining_count jit_inlining_time \
    jit_optimization_count jit_optimization_time jit_emission_count jit_emission_time";

/// Columns of pg_stat_statements_info().
pub(crate) static INFO: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    let columns = [("dealloc", SqlType::Int8), ("stats_reset", SqlType::Timestamptz(None))];
    columns.map(|(name, ty)| FixedColumn { name: name.to_owned(), ty }).into()
});

fn number(count: u64) -> Cell {
    i64::try_from(count).unwrap_or(i64::MAX).into()
}

/// Rows of pg_stat_statements(). The statements of other roles are shown to superusers and to pg_read_all_stats.
pub(crate) fn statements(context: &CatalogContext, rows: &mut Rows<'_>) {
    // Blocks and WAL records are not counted per statement.
    rows.leave_null();
    let Some(backends) = context.session.backends.upgrade() else { return };
    let access = context.access();
    let sees_all = access.has_privileges_of(quiver_catalog::PredefinedRole::READ_ALL_STATS);
    // Planning is not measured, as with `track_planning` off, and there is no JIT compilation.
    let never = COUNTED
        .split_whitespace()
        .filter(|name| name.starts_with("jit_") || name.ends_with("_plan_time") || *name == "plans");
    let never: Vec<(&str, Cell)> =
        never.map(|name| (name, if name.ends_with("_time") { Cell::Float(0.0) } else { 0.into() })).collect();
    let listed =
        quiver_backends::functions::wait(statements_of_all_nodes(context.cluster(), &backends).map(Ok));
    for (key, (text, counts)) in listed.unwrap_or_default() {
        let sees = sees_all || key.role == access.role();
        let text = if sees { text.as_str() } else { "<insufficient privilege>" };
        let counted = [
            ("userid", key.role.into()),
            ("dbid", key.database.0.into()),
            ("toplevel", true.into()),
            ("queryid", sees.then_some(key.shape).into()),
            ("query", text.into()),
            ("calls", number(counts.calls)),
            ("total_exec_time", Cell::Float(counts.total)),
            ("min_exec_time", Cell::Float(counts.min)),
            ("max_exec_time", Cell::Float(counts.max)),
            ("mean_exec_time", Cell::Float(counts.mean)),
            ("stddev_exec_time", Cell::Float(counts.deviation())),
            ("rows", number(counts.rows)),
        ];
        rows.push_all(counted.into_iter().chain(never.iter().cloned()));
    }
}

/// The row of pg_stat_statements_info().
pub(crate) fn info(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(backends) = context.session.backends.upgrade() else { return };
    let info = backends.statements.info();
    rows.push([("dealloc", number(info.evictions)), ("stats_reset", info.reset_us.into())]);
}
