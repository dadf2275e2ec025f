//! Collects a statement's changes to tables other than the one it names. Each table gets one catalog edit, however often it was
//! changed.

use super::create::put;
use quiver_analyzer::context::StatementContext;
use quiver_base::TableId;
use quiver_catalog::{CatalogEdit, Database, Table};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The new definitions of the changed tables.
#[derive(Debug)]
pub(in crate::ddl) struct Changes {
    database: Arc<Database>,
    tables: BTreeMap<TableId, Table>,
}

impl Changes {
    /// Creates an empty set of changes.
    pub(in crate::ddl) fn new(ctx: &StatementContext<'_>) -> Changes {
        Changes { database: ctx.txn.database(), tables: BTreeMap::new() }
    }

    /// Returns a table's definition for modification, or `None` if the table does not exist.
    pub(in crate::ddl) fn table(&mut self, id: TableId) -> Option<&mut Table> {
        if !self.tables.contains_key(&id) {
            let found = self.database.tables.get(&id)?;
            self.tables.insert(id, Table::clone(found));
        }
        self.tables.get_mut(&id)
    }

    /// The edits that store the changed tables, except the dropped ones in `gone`.
    pub(in crate::ddl) fn edits(self, ctx: &StatementContext<'_>, gone: &[TableId]) -> Vec<CatalogEdit> {
        let stay = self.tables.into_values().filter(|table| !gone.contains(&table.id));
        stay.map(|table| put(ctx, table)).collect()
    }
}
