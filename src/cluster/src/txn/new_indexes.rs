//! Finds the indexes that have to be built when a transaction commits, by comparing its catalog with the committed one.

use super::Txn;
use quiver_base::{IndexId, TableId};
use quiver_catalog::{CatalogEdit, Table};
use std::collections::BTreeSet;

/// An index that a transaction has created, or whose table it has created, truncated or rewritten.
#[derive(Clone, Debug)]
pub struct NewIndex {
    /// The index's table.
    pub table: TableId,
    /// The index's oid.
    pub id: IndexId,
    /// The index's name, for messages.
    pub name: String,
}

impl Txn {
    /// Whether the transaction has changed the catalog.
    pub fn has_edits(&self) -> bool {
        !self.edits.is_empty()
    }

    /// The indexes to build after the commit. Indexes that a rollback to a savepoint has undone are not among them.
    pub fn new_indexes(&self) -> Vec<NewIndex> {
        let changed = self.edits.iter().filter_map(|edit| match edit {
            CatalogEdit::PutTable(_, table) => Some(table.id),
            _ => None,
        });
        let mut found = Vec::new();
        for id in changed.collect::<BTreeSet<_>>() {
            let Some(table) = self
                .database
                .tables
                .get(&id)
                .filter(|table| !table.is_partitioned() && !table.is_temporary())
            else {
                continue;
            };
            let before = self.committed_table(id).filter(|before| before.shards == table.shards);
            let existed =
                |index: IndexId| before.is_some_and(|it| it.indexes.iter().any(|old| old.id == index));
            let is_cloned = |index| table.shards.iter().any(|it| self.cloned_indexes.contains(&(*it, index)));
            let new = table.indexes.iter().filter(|index| !existed(index.id) && !is_cloned(index.id));
            found.extend(new.map(|index| NewIndex { table: id, id: index.id, name: index.name.clone() }));
        }
        found
    }

    /// Whether dropping [`Txn::new_indexes`] would undo the whole transaction.
    pub fn only_adds_indexes(&self) -> bool {
        let adds_indexes = |edit: &CatalogEdit| match edit {
            CatalogEdit::PutTable(_, table) => self
                .committed_table(table.id)
                .is_some_and(|before| differs_only_by_new_indexes(before, table)),
            _ => false,
        };
        self.staged.is_none() && self.buffer.is_flushed() && self.edits.iter().all(adds_indexes)
    }

    fn committed_table(&self, id: TableId) -> Option<&Table> {
        self.base.databases.get(&self.database_id)?.tables.get(&id).map(AsRef::as_ref)
    }
}

fn differs_only_by_new_indexes(before: &Table, after: &Table) -> bool {
    // Every field is named, so that a new one cannot be forgotten here.
    let Table {
        id: _,
        version: _,
        schema,
        name,
        owner,
        columns,
        constraints,
        indexes,
        shards,
        shard_key,
        options,
        referrers,
        disabled_foreign_keys,
        row_security,
        triggers,
        calls: _,
        resolved: _,
        partitioning,
        partition_of,
    } = before;
    // The indexes of a partition tree are linked, so they are not withdrawn one by one.
    partitioning.is_none()
        && *partition_of == after.partition_of
        && *disabled_foreign_keys == after.disabled_foreign_keys
        && after.indexes.starts_with(indexes)
        && (row_security, triggers) == (&after.row_security, &after.triggers)
        && (schema, name, owner) == (&after.schema, &after.name, &after.owner)
        && (columns, constraints, referrers) == (&after.columns, &after.constraints, &after.referrers)
        && (shards, shard_key, options) == (&after.shards, &after.shard_key, &after.options)
}
