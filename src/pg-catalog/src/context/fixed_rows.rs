//! The fixed rows of system relations as Arrow arrays, with a hash index on each column. Both are built on first use.

use super::rows::Rows;
use arrow::record_batch::RecordBatch;
use quiver_base::Result;
use quiver_exec::Lookup;
use quiver_types::catalog::{FixedColumn, FixedTable, fixed};
use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};

/// The positions of the rows that have each value in its text form.
type Index = HashMap<&'static str, Vec<u32>>;

/// The fixed rows of one relation.
#[derive(Debug)]
pub(crate) struct FixedRows {
    table: &'static FixedTable,
    indexes: Vec<OnceLock<Index>>,
    batch: OnceLock<RecordBatch>,
}

impl FixedRows {
    pub(crate) fn of(relation: &str) -> Option<&'static FixedRows> {
        static ALL: LazyLock<HashMap<&'static str, FixedRows>> = LazyLock::new(|| {
            let rows = |table: &'static FixedTable| {
                let indexes = table.columns.iter().map(|_| OnceLock::new()).collect();
                FixedRows { table, indexes, batch: OnceLock::new() }
            };
            fixed().tables.iter().map(|(name, table)| (name.as_str(), rows(table))).collect()
        });
        ALL.get(relation)
    }

    pub(crate) fn count(&self) -> usize {
        self.table.rows.len()
    }

    /// All rows. `columns` are those of the relation.
    pub(crate) fn batch(&self, columns: &[FixedColumn]) -> Result<&RecordBatch> {
        if let Some(batch) = self.batch.get() {
            return Ok(batch);
        }
        let mut rows = Rows::new(columns);
        rows.push_fixed(self.table)?;
        let batch = rows.finish()?;
        Ok(self.batch.get_or_init(|| batch))
    }

    /// The positions of the rows that a lookup finds, in no order.
    pub(crate) fn positions<'a>(&'a self, lookup: Lookup<'a>) -> impl Iterator<Item = &'a [u32]> {
        let numbers =
            lookup.keys.numbers.iter().map(move |key| self.with_value(lookup.column, &key.to_string()));
        numbers.chain(lookup.keys.texts.iter().map(move |key| self.with_value(lookup.column, key)))
    }

    /// The ascending positions of the rows that have a value.
    pub(crate) fn with_value(&self, column: usize, value: &str) -> &[u32] {
        let index = self.indexes[column].get_or_init(|| {
            let mut index = Index::new();
            for (position, row) in (0..).zip(&self.table.rows) {
                if let Some(Some(value)) = row.get(column) {
                    index.entry(value).or_default().push(position);
                }
            }
            index
        });
        index.get(value).map_or(&[], Vec::as_slice)
    }
}

/// The fixed rows of a relation in which `column` has `value`, in their order.
pub(crate) fn rows_with(
    relation: &str,
    column: &str,
    value: &str,
) -> impl Iterator<Item = &'static Vec<Option<String>>> + use<> {
    let found = FixedRows::of(relation)
        .and_then(|rows| Some((rows.table, rows.with_value(rows.table.position(column)?, value))));
    found
        .into_iter()
        .flat_map(|(table, positions)| positions.iter().map(move |position| &table.rows[*position as usize]))
}
