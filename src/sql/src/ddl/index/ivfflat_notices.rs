//! pgvector's notice for an IVFFlat index that is built over fewer rows than it has lists.

use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlState};
use quiver_catalog::{Index, IndexMethod, Table};
use quiver_index::VectorIndexKind;
use quiver_wire::notice::Notice;

/// Sends a notice if an IVFFlat index is built over too little data.
pub(in crate::ddl) fn notice(ctx: &mut StatementContext<'_>, table: &Table, index: &Index) -> Result<()> {
    let IndexMethod::Vector { kind: VectorIndexKind::IvfFlat(params), .. } = &index.method else {
        return Ok(());
    };
    if table.is_partitioned() {
        return Ok(());
    }
    let snapshots = ctx.txn.read_view().snapshots(table)?;
    let rows = snapshots.iter().map(|snapshot| snapshot.row_count()).sum::<u64>();
    if rows < u64::from(params.lists) {
        push(ctx);
    }
    Ok(())
}

/// Sends the little-data notice for each IVFFlat index of a table that has been emptied.
pub(in crate::ddl) fn notice_of_empty(ctx: &mut StatementContext<'_>, table: &Table) {
    if table.is_partitioned() {
        return;
    }
    let is_lists = |index: &&Index| {
        matches!(&index.method, IndexMethod::Vector { kind: VectorIndexKind::IvfFlat(_), .. })
    };
    table.indexes.iter().filter(is_lists).for_each(|_| push(ctx));
}

fn push(ctx: &mut StatementContext<'_>) {
    let notice = Notice::new(SqlState::SUCCESSFUL_COMPLETION, "ivfflat index created with little data");
    ctx.notices.push(Notice {
        detail: Some("This will cause low recall.".to_owned()),
        hint: Some("Drop the index until the table has more data.".to_owned()),
        ..notice
    });
}
