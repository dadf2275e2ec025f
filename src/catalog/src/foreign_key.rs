//! Foreign keys and their referential actions.

use super::{Constraint, ConstraintKind, Table};
use quiver_base::{ColumnId, IndexId, TableId};
use serde::{Deserialize, Serialize};

/// A foreign key: columns whose values must match the key of a row in the referenced table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// The referencing columns.
    pub columns: Vec<ColumnId>,
    /// The referenced table.
    pub table: TableId,
    /// The referenced table's unique index on the key.
    pub index: IndexId,
    /// The columns referred to, one for each of `columns`.
    pub referenced: Vec<ColumnId>,
    /// MATCH FULL: all of the columns are NULL, or none.
    pub match_full: bool,
    /// The action when a referenced row is deleted.
    pub on_delete: ReferentialAction,
    /// The action when a referenced key is updated.
    pub on_update: ReferentialAction,
    /// The columns that ON DELETE SET NULL and SET DEFAULT change. An empty list means all referencing columns.
    pub set_columns: Vec<ColumnId>,
    /// DEFERRABLE.
    pub deferrable: bool,
    /// INITIALLY DEFERRED.
    pub deferred: bool,
    /// Whether the rows that existed before the constraint have been validated.
    pub validated: bool,
}

/// The action on referencing rows when their key is deleted or updated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)] // SQL's words
pub enum ReferentialAction {
    #[default]
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// Identifies a foreign key by its table and its constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Referrer {
    /// The referencing table.
    pub table: TableId,
    /// The constraint's oid.
    pub constraint: u32,
}

impl Table {
    /// The table's foreign keys, each with its constraint.
    pub fn foreign_keys(&self) -> impl Iterator<Item = (&Constraint, &ForeignKey)> {
        self.constraints.iter().filter_map(|constraint| match &constraint.kind {
            ConstraintKind::ForeignKey(key) => Some((constraint, key)),
            _ => None,
        })
    }
}

impl Table {
    /// The columns of the keys to which a foreign key could refer, without those that an update leaves alone.
    pub fn key_columns_except(&self, kept: &[ColumnId]) -> Vec<ColumnId> {
        let is_over_columns = |index: &&crate::Index| {
            index.predicate.is_none() && index.columns.iter().all(|it| it.expression.is_none())
        };
        let keys = self
            .indexes
            .iter()
            .filter(|index| index.unique && index.method == crate::IndexMethod::BTree)
            .filter(is_over_columns)
            .flat_map(|index| &index.columns);
        keys.map(|it| it.column).filter(|id| !kept.contains(id)).collect()
    }
}
