//! The order in which a statement without ORDER BY locks its rows. An update moves a row to the end of its shard, so two snapshots
//! disagree on the stored order, and two equal statements would deadlock. A key gives the same order to all.

use arrow::array::{Array, ArrayRef};
use arrow::compute::{SortColumn, concat, lexsort_to_indices};
use quiver_base::Result;
use quiver_catalog::{Column, ConstraintKind, Table};
use quiver_cluster::RowRef;

/// Collects the rows of one statement with their keys.
#[derive(Debug, Default)]
pub struct LockOrder {
    /// The columns of the key, for each batch.
    keys: Vec<Vec<ArrayRef>>,
    rows: Vec<Option<RowRef>>,
}

impl LockOrder {
    /// A statement with more rows locks them in their stored order, as a sequential scan does in PostgreSQL.
    pub const ROWS_MAX: usize = 10_000;

    /// The columns of a table's primary key, or else of its first unique key.
    pub fn key_of(table: &Table) -> Vec<&Column> {
        let is_primary =
            |id| table.constraints.iter().any(|it| it.kind == ConstraintKind::PrimaryKey { index: id });
        let unique = table.indexes.iter().filter(|it| it.unique && it.is_plain());
        let keys = unique.min_by_key(|it| !is_primary(it.id)).into_iter().flat_map(|it| &it.columns);
        keys.filter_map(|key| table.columns.iter().find(|it| it.id == key.column)).collect()
    }

    /// Adds a batch, in the order in which the rows would otherwise be locked. `None` stands for a row that needs no lock.
    pub fn push(&mut self, keys: Vec<ArrayRef>, rows: impl Iterator<Item = Option<RowRef>>) {
        if self.rows.len() <= Self::ROWS_MAX {
            self.keys.push(keys);
            self.rows.extend(rows);
        }
    }

    /// The rows to lock in advance, sorted by their keys. There are none if the rows are in that order already, or are too many.
    pub fn into_rows(self) -> Result<Vec<RowRef>> {
        let width = self.keys.first().map_or(0, Vec::len);
        if width == 0 || !(2..=Self::ROWS_MAX).contains(&self.rows.len()) {
            return Ok(Vec::new());
        }
        let column = |at: usize| {
            let parts: Vec<&dyn Array> = self.keys.iter().map(|batch| batch[at].as_ref()).collect();
            Ok(SortColumn { values: concat(&parts)?, options: None })
        };
        let order = lexsort_to_indices(&(0..width).map(column).collect::<Result<Vec<_>>>()?, None)?;
        if order.values().is_sorted() {
            return Ok(Vec::new());
        }
        Ok(order.values().iter().filter_map(|at| self.rows[*at as usize]).collect())
    }
}
