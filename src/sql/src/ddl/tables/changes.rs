//! Tables that a statement changes besides the one it names. Each is put once, however often it was touched.

use super::create::put;
use quiver_analyzer::context::StatementContext;
use quiver_base::TableId;
use quiver_catalog::{CatalogEdit, Database, Table};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Changed tables, as they will be.
#[derive(Debug)]
pub(in crate::ddl) struct Changes {
    database: Arc<Database>,
    tables: BTreeMap<TableId, Table>,
}

impl Changes {
    /// None yet.
    pub(in crate::ddl) fn new(ctx: &StatementContext<'_>) -> Changes {
        Changes { database: ctx.txn.database(), tables: BTreeMap::new() }
    }

    /// A table, to be changed; `None` if there is none.
    pub(in crate::ddl) fn table(&mut self, id: TableId) -> Option<&mut Table> {
        if !self.tables.contains_key(&id) {
            let found = self.database.tables.get(&id)?;
            self.tables.insert(id, Table::clone(found));
        }
        self.tables.get_mut(&id)
    }

    /// What to put; not what goes anyway.
    pub(in crate::ddl) fn edits(self, ctx: &StatementContext<'_>, gone: &[TableId]) -> Vec<CatalogEdit> {
        let stay = self.tables.into_values().filter(|table| !gone.contains(&table.id));
        stay.map(|table| put(ctx, table)).collect()
    }
}
