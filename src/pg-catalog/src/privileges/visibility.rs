//! Decides which objects `information_schema` shows to the current role: those that it owns or has a privilege on.

use crate::context::CatalogContext;
use crate::context::selection::Selection;
use quiver_base::{ColumnId, TableId};
use quiver_catalog::{Access, ObjectKind, Privileges, Securable, Table};
use std::sync::Arc;

/// Decides which objects the current role may see.
pub(crate) struct Visibility(Access);

impl Visibility {
    pub(crate) fn of(context: &CatalogContext) -> Visibility {
        Visibility(context.access())
    }

    /// Whether the role counts as the object's owner, or has any privilege on it that is not among `ignored`.
    fn has_any_but(&self, object: Securable, ignored: Privileges) -> bool {
        self.0.is_superuser()
            || super::protected(self.0.database(), object)
                .is_some_and(|it| self.0.may_alter(&it) || !(self.0.privileges(&it) - ignored).is_empty())
    }

    fn has_any_within(&self, relation: TableId, ignored: Privileges) -> bool {
        self.has_any_but(Securable::Relation(relation), ignored)
            || self.0.database().column_acls(relation).any(|(column, _)| self.has_any_but(column, ignored))
    }

    pub(crate) fn shows_schema(&self, schema: u32) -> bool {
        self.has_any_but(Securable::Schema(schema), Privileges::NONE)
    }

    pub(crate) fn shows_relation(&self, relation: TableId) -> bool {
        self.has_any_within(relation, Privileges::NONE)
    }

    pub(crate) fn shows_system_relation(&self, schema: u32, name: &str) -> bool {
        super::require_system_relation(&self.0, schema, name, Privileges::SELECT).is_ok()
    }

    pub(crate) fn shows_column(&self, relation: TableId, column: ColumnId) -> bool {
        let of_tables_only = ObjectKind::Table.all_privileges() - ObjectKind::Column.all_privileges();
        self.has_any_but(Securable::Relation(relation), of_tables_only)
            || self.has_any_but(Securable::Column(relation, column), Privileges::NONE)
    }

    pub(crate) fn owns(&self, relation: TableId) -> bool {
        self.has_any_but(Securable::Relation(relation), ObjectKind::Table.all_privileges())
    }

    /// The selected tables that the role owns.
    pub(crate) fn owned_tables<'c>(
        &self,
        context: &'c CatalogContext,
        all: Selection<'_>,
    ) -> Vec<&'c Arc<Table>> {
        all.tables(context).into_iter().filter(|table| self.owns(table.id)).collect()
    }

    /// The selected tables whose constraints are shown, which takes a privilege other than SELECT.
    pub(crate) fn constrained_tables<'c>(
        &self,
        context: &'c CatalogContext,
        all: Selection<'_>,
    ) -> Vec<&'c Arc<Table>> {
        all.tables(context)
            .into_iter()
            .filter(|table| self.has_any_within(table.id, Privileges::SELECT))
            .collect()
    }
}
