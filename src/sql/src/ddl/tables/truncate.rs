//! TRUNCATE.

use super::alter::refuse_pending;
use super::create::put;
use crate::ddl::done;
use crate::ddl::drop::is_owned;
use crate::ddl::names::{split, table_of_kind};
use crate::outcome::Outcome;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, Sequence, Table};
use quiver_parser::ddl::Truncate;
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// Resolves the tables of a TRUNCATE. A table that references one of them must be listed too, unless CASCADE adds it.
pub(in crate::ddl) fn truncated(
    ctx: &mut StatementContext<'_>,
    truncate: &Truncate,
) -> Result<Vec<Arc<Table>>> {
    let mut tables: Vec<Arc<Table>> = Vec::new();
    let (database, mut ids) = (ctx.txn.database(), std::collections::HashSet::new());
    for (name, only) in &truncate.tables {
        let found = crate::ddl::partitions::truncated(
            &database,
            &table_of_kind(ctx, &split(ctx, name)?, false)?,
            *only,
        )?;
        tables.extend(found.into_iter().filter(|table| ids.insert(table.id)));
    }
    let mut at = 0;
    while let Some(table) = tables.get(at).cloned() {
        for referrer in database.ancestors(&table).chain([&table]).flat_map(|it| &it.referrers) {
            let Some(other) = database.tables.get(&referrer.table) else { continue };
            if ids.contains(&other.id) {
                continue;
            }
            if !truncate.cascade {
                let message = "cannot truncate a table referenced in a foreign key constraint";
                return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_detail(format!("Table \"{}\" references \"{}\".", other.name, table.name))
                    .with_hint(format!(
                        "Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.",
                        other.name
                    )));
            }
            for other in database.with_descendants(other).into_iter().filter(|it| ids.insert(it.id)) {
                let message = format!("truncate cascades to table \"{}\"", other.name);
                ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
                tables.push(other);
            }
        }
        at += 1;
    }
    Ok(tables)
}

/// Runs TRUNCATE by giving each table new shards. The old shards are deleted after the commit.
pub(in crate::ddl) async fn truncate(ctx: &mut StatementContext<'_>, truncate: &Truncate) -> Result<Outcome> {
    let mut edits = Vec::new();
    for table in truncated(ctx, truncate)? {
        refuse_pending(ctx, &table, "TRUNCATE TABLE")?;
        let mut changed = (*table).clone();
        changed.shards = ctx.txn.new_shards(table.schema, table.shards.len());
        for column in &mut changed.columns {
            // No row predates any column now.
            column.missing = None;
        }
        if truncate.restart_identity {
            let database = ctx.txn.database();
            let owned = database.sequences.values().filter(|sequence| is_owned(sequence, table.id, None));
            let start = |it: &Arc<Sequence>| CatalogEdit::RestartSequence(database.id, it.id, Some(it.start));
            edits.extend(owned.map(start));
        }
        crate::ddl::index::ivfflat_notices::notice_of_empty(ctx, &table);
        edits.push(put(ctx, changed));
    }
    ctx.txn.edit(edits).await?;
    done("TRUNCATE TABLE")
}
