//! LOCK TABLE.

use crate::outcome::Outcome;
use crate::privileges::access;
use quiver_analyzer::bind::{find_table, find_view, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::{Privileges, Securable};
use quiver_parser::LockTables;
use std::collections::HashSet;

pub(crate) async fn execute(ctx: &mut StatementContext<'_>, statement: &LockTables) -> Result<Outcome> {
    if !ctx.in_block && ctx.calls.depth == 0 {
        return Err(Error::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "LOCK TABLE can only be used in transaction blocks",
        ));
    }
    let mut locked = Vec::new();
    // After a wait, a name may mean another table, and a table may have more partitions.
    loop {
        let wanted = relations(ctx, statement)?;
        if wanted == locked {
            return Ok(Outcome::Done("LOCK TABLE".to_owned()));
        }
        for (id, name) in &wanted {
            if !ctx.txn.lock_relation(*id, statement.mode, !statement.nowait).await? {
                let message = format!("could not obtain lock on relation \"{name}\"");
                return Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, message));
            }
        }
        locked = wanted;
        ctx.begin_statement().await?;
    }
}

/// The named relations, their partitions, and the relations that views read. Checks the privileges on them.
fn relations(ctx: &StatementContext<'_>, statement: &LockTables) -> Result<Vec<(TableId, String)>> {
    let (access, database, path) = (access(ctx), ctx.txn.database(), ctx.settings.search_path());
    let changing = Privileges::UPDATE | Privileges::DELETE | Privileges::TRUNCATE;
    let sufficient = match statement.mode {
        TableLock::AccessShare => changing | Privileges::INSERT | Privileges::SELECT,
        TableLock::RowShare | TableLock::RowExclusive => changing | Privileges::INSERT,
        _ => changing,
    };
    let (mut found, mut seen_views) = (Vec::new(), HashSet::new());
    for (name, is_only) in &statement.relations {
        let name = relation_name(name, &database.name)?;
        if let Some(schema) = name.schema.as_deref().and_then(|schema| database.schema_named(schema)) {
            access.require(Securable::Schema(schema.id), Privileges::USAGE)?;
        }
        let id = find_table(&database, &path, &name).map(|table| table.id);
        let id = id.or_else(|| Some(find_view(&database, &path, &name)?.id));
        let id = id.ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
        })?;
        let mut pending = vec![(id, None, *is_only)];
        while let Some((id, view_owner, is_only)) = pending.pop() {
            if let Some(table) = database.tables.get(&id) {
                let tables = if is_only { vec![table.clone()] } else { database.with_descendants(table) };
                found.extend(tables.iter().map(|table| (table.id, table.name.clone())));
            } else if let Some(view) = database.views.get(&id) {
                if seen_views.insert(id) {
                    found.push((id, view.name.clone()));
                    pending.extend(view.reads.iter().map(|read| (*read, view.reads_as(), false)));
                }
            } else {
                continue;
            }
            let owner = view_owner.map(|owner| access.of(owner));
            owner.as_ref().unwrap_or(&access).require_any(Securable::Relation(id), sufficient)?;
        }
    }
    Ok(found)
}
