//! Checks deferrable unique keys. A row with a duplicate key is inserted anyway, and the rows with that key are counted again
//! later. The transaction keeps the lock on the key, so no other transaction adds a row with it meanwhile.

use super::Txn;
use crate::keys::{KeyValues, as_shown, duplicate_key};
use arrow::record_batch::RecordBatch;
use quiver_base::{Error, IndexId, Result, SqlState, TableId, batch_bytes};
use quiver_catalog::{CatalogEdit, Deferral, Table};

/// The rows that had a duplicate key when they were written.
#[derive(Debug, Default)]
pub(super) struct Duplicates {
    open: Vec<Duplicate>,
    /// The duplicates that have passed their check under a savepoint, each with the position of that check. A rollback may undo
    /// the change that corrected them.
    passed: Vec<(usize, Duplicate)>,
    /// Counts the deferred batches and the passed checks, so that a savepoint can tell which of them came after it.
    position: usize,
}

#[derive(Debug)]
struct Duplicate {
    table: TableId,
    index: IndexId,
    deferral: Deferral,
    /// The rows, each batch with the position at which it was written.
    batches: Vec<(usize, RecordBatch)>,
}

impl Duplicates {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn position(&self) -> usize {
        self.position
    }

    /// Forgets the rows that were written from a position on, and schedules the checks that have passed since then again.
    pub(super) fn rollback_to(&mut self, position: usize) {
        let kept = self.passed.partition_point(|(at, _)| *at < position);
        self.open.extend(self.passed.drain(kept..).map(|(_, duplicate)| duplicate));
        self.open.retain_mut(|duplicate| {
            let kept = duplicate.batches.partition_point(|(at, _)| *at < position);
            duplicate.batches.truncate(kept);
            kept > 0
        });
    }

    fn next_position(&mut self) -> usize {
        self.position += 1;
        self.position - 1
    }
}

impl Txn {
    /// Whether a key may have duplicates for a time. The actions of a foreign key could not tell such rows apart.
    pub(super) fn may_defer(&self, table: &Table, index: IndexId) -> bool {
        let is_referenced = |id: IndexId| {
            let referrers = self.database.index(id).into_iter().flat_map(|(table, _)| &table.referrers);
            let mut children = referrers.filter_map(|it| self.database.tables.get(&it.table));
            children.any(|child| child.foreign_keys().any(|(_, key)| key.index == id))
        };
        table.indexes.iter().any(|it| it.id == index && !it.deferral.is_never())
            && !self.with_ancestors(index).into_iter().any(is_referenced)
    }

    /// An index, and those of the partitioned tables that it belongs to.
    fn with_ancestors(&self, index: IndexId) -> Vec<IndexId> {
        std::iter::successors(Some(index), |id| self.database.index(*id)?.0.parent_index(*id)).collect()
    }

    /// Refuses to add, drop or retype the columns of a table whose rows still wait for their check.
    pub(super) fn protect_deferred_keys(&self, edits: &[CatalogEdit]) -> Result<()> {
        for old in self.tables_with_deferred_keys().filter_map(|id| self.database.tables.get(&id)) {
            let changes_layout = |edit: &CatalogEdit| match edit {
                CatalogEdit::PutTable(_, new) => new.id == old.id && !new.has_layout_of(old),
                _ => false,
            };
            if edits.iter().any(changes_layout) {
                let message = format!("cannot alter \"{}\" because it has pending trigger events", old.name);
                return Err(Error::new(SqlState::OBJECT_IN_USE, message));
            }
        }
        Ok(())
    }

    /// Leaves the check of one key of some rows for later.
    pub(super) fn defer_key(&mut self, table: &Table, index: IndexId, rows: RecordBatch) -> Result<()> {
        self.bookkeeping.try_grow("rows with deferred keys", batch_bytes(&rows))?;
        let deferral =
            table.indexes.iter().find(|it| it.id == index).map(|it| it.deferral).unwrap_or_default();
        let rows = (self.duplicates.next_position(), rows);
        match self.duplicates.open.iter_mut().find(|it| it.index == index) {
            Some(known) => known.batches.push(rows),
            None => {
                self.duplicates.open.push(Duplicate { table: table.id, index, deferral, batches: vec![rows] })
            }
        }
        Ok(())
    }

    /// The tables with keys that still have to be checked. Their columns must not change meanwhile.
    pub fn tables_with_deferred_keys(&self) -> impl Iterator<Item = TableId> {
        self.duplicates.open.iter().map(|it| it.table)
    }

    /// The keys that [`Self::check_deferred_keys`] would check.
    pub fn due_keys(&self, is_due: impl Fn(&[IndexId], Deferral) -> bool) -> Vec<IndexId> {
        let due =
            self.duplicates.open.iter().filter(|it| is_due(&self.with_ancestors(it.index), it.deferral));
        due.map(|it| it.index).collect()
    }

    /// Raises 23505 if a deferrable key that is due has duplicates.
    pub fn check_deferred_keys(&mut self, is_due: impl Fn(&[IndexId], Deferral) -> bool) -> Result<()> {
        for at in (0..self.duplicates.open.len()).rev() {
            let duplicate = &self.duplicates.open[at];
            // SET CONSTRAINTS may have named the key of an ancestor.
            if is_due(&self.with_ancestors(duplicate.index), duplicate.deferral) {
                self.count_keys(duplicate)?;
                let passed = self.duplicates.open.remove(at);
                if !self.savepoints.is_empty() {
                    let position = self.duplicates.next_position();
                    self.duplicates.passed.push((position, passed));
                }
            }
        }
        Ok(())
    }

    fn count_keys(&self, duplicate: &Duplicate) -> Result<()> {
        let Some(table) = self.database.tables.get(&duplicate.table) else { return Ok(()) };
        let (layout, source, newest) = (self.layout(table), self.source(), self.group.last_commit());
        let Some(def) = layout.keys.iter().find(|it| it.id == duplicate.index) else { return Ok(()) };
        // Rows with other columns have been rolled back, or had passed their check before the table was altered.
        let fits = |rows: &&RecordBatch| {
            rows.columns()
                .iter()
                .map(|it| it.data_type())
                .eq(layout.columns.iter().map(|it| it.field.data_type()))
        };
        for rows in duplicate.batches.iter().map(|(_, rows)| rows).filter(fits) {
            let key = KeyValues::new(&layout, def, rows)?;
            let stored =
                table.shards.iter().map(|shard| source.find_keys(*shard, newest, &layout, def, &key.values));
            let stored = stored.collect::<Result<Vec<_>>>()?;
            for row in 0..rows.num_rows() {
                let allowed = usize::from(stored.iter().all(|found| found[row].is_none()));
                if self.own_keys.find_nth(allowed, &layout, &key, row, &table.shards, &self.buffer)?.is_some()
                {
                    return Err(duplicate_key(
                        table,
                        &self.schema_name(table),
                        &as_shown(table, &layout, &key, rows)?,
                        row,
                    ));
                }
            }
        }
        Ok(())
    }
}
