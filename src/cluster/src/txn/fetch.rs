//! Reads rows back by reference.

use super::{RowRef, Txn};
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::concat_batches;
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Result, RowId, ShardId};
use quiver_catalog::Table;
use quiver_storage::TableLayout;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Txn {
    /// Fetches all live columns, in order, of rows that this transaction can see or has locked.
    pub fn fetch(&self, table: &Arc<Table>, rows: &[RowRef]) -> Result<RecordBatch> {
        let layout = self.layout(table);
        self.fetch_columns(&layout, &layout.columns.iter().map(|column| column.id).collect::<Vec<_>>(), rows)
    }

    /// As [`Txn::fetch`], but takes the columns at the positions `skipped` from `others`, which has as many rows.
    pub fn fetch_except(
        &mut self,
        table: &Arc<Table>,
        rows: &[RowRef],
        skipped: &[usize],
        others: &RecordBatch,
    ) -> Result<Vec<ArrayRef>> {
        let layout = self.layout(table);
        self.unread_columns.extend(skipped.iter().map(|at| (table.id, layout.columns[*at].id)));
        let (positions, ids): (Vec<usize>, Vec<ColumnId>) =
            layout.columns.iter().map(|it| it.id).enumerate().filter(|(at, _)| !skipped.contains(at)).unzip();
        let mut columns = others.columns().to_vec();
        for (at, fetched) in positions.into_iter().zip(self.fetch_columns(&layout, &ids, rows)?.columns()) {
            columns[at] = fetched.clone();
        }
        Ok(columns)
    }

    pub(super) fn fetch_columns(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        rows: &[RowRef],
    ) -> Result<RecordBatch> {
        let mut by_shard: BTreeMap<ShardId, (Vec<RowId>, Vec<u32>)> = BTreeMap::new();
        for (at, row) in rows.iter().enumerate() {
            let (ids, positions) = by_shard.entry(row.shard).or_default();
            ids.push(row.row);
            positions.push(at as u32);
        }
        let mut parts = Vec::new();
        let mut order = Vec::with_capacity(rows.len());
        for (shard, (ids, positions)) in by_shard {
            parts.push(self.source().fetch(self.lease.read_ts, layout, columns, shard, &ids)?);
            order.extend(positions);
        }
        let Some(first) = parts.first() else {
            let fields: Vec<_> =
                columns.iter().filter_map(|id| Some(layout.column(*id)?.field.clone())).collect();
            return Ok(RecordBatch::new_empty(Arc::new(Schema::new(fields))));
        };
        let fetched = concat_batches(first.schema_ref(), &parts)?;
        if order.is_sorted() {
            return Ok(fetched);
        }
        let mut inverse = vec![0_u32; order.len()];
        for (at, position) in order.into_iter().enumerate() {
            inverse[position as usize] = at as u32;
        }
        quiver_storage::take_batch(&fetched, &UInt32Array::from(inverse))
    }
}
