//! Takes a domain from the columns of the views above a replaced view that no longer has it. PostgreSQL refuses such a replacement, but
//! released versions accept it. A column never gains a domain here, because the stored rows of a materialized view may violate it.

use crate::ddl::tables::create::put;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, TableId};
use quiver_catalog::{CatalogEdit, Database, Table, View};
use std::sync::Arc;

pub(super) async fn follow(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let has_lost = |new: &View| {
        before.views.get(&new.id).is_some_and(|old| old.domains.iter().any(|it| !new.domains.contains(it)))
    };
    let mut changed: Vec<TableId> = (ctx.txn.statement_edits().iter())
        .filter_map(|edit| match edit {
            CatalogEdit::PutView(_, view) if has_lost(view) => Some(view.id),
            _ => None,
        })
        .collect();
    // Each round removes at least one domain, and the next one continues with the readers of the views that have lost it.
    while !changed.is_empty() {
        let (binder, mut edits) = (Binder::new(ctx, &[]).for_definition(), Vec::new());
        let below = std::mem::take(&mut changed);
        for old in binder.database.views.values().filter(|it| it.reads.iter().any(|id| below.contains(id))) {
            // A view that cannot be analysed has no values that could have a domain.
            let domains = binder.domains_of_view(old).unwrap_or_default();
            let mut view = View::clone(old);
            view.domains.retain(|(at, oid)| domains.get(*at) == Some(&Some(*oid)));
            if view.domains == old.domains {
                continue;
            }
            if let Some(stored) = binder.database.tables.get(&view.id) {
                let mut table = Table::clone(stored);
                for (at, column) in table.columns.iter_mut().enumerate().take(view.columns.len()) {
                    column.domain.take_if(|oid| !view.domains.contains(&(at, *oid)));
                }
                edits.push(put(ctx, table));
            }
            changed.push(view.id);
            edits.push(CatalogEdit::PutView(ctx.session.database_id, Arc::new(view)));
        }
        if !edits.is_empty() {
            ctx.txn.edit(edits).await?;
        }
    }
    Ok(())
}
