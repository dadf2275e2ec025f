//! Rows read back by reference, and a new key checked over all rows.

use super::insert::blocking;
use super::{RowRef, Txn};
use crate::Table;
use crate::keys::{KeyValues, as_shown, cannot_create};
use crate::layout::unique_indexes;
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::{concat_batches, take_record_batch};
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Error, IndexId, Result, RowId, ShardId};
use quiver_storage::{KeyDef, ScanRequest, Snapshot, TableLayout};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// Rows of a piece of a scan over keys.
const SCAN_BATCH_ROWS: usize = 8_192;

impl Txn {
    /// Columns (all live ones, in order) of rows that this transaction can see or has locked.
    pub fn fetch(&self, table: &Arc<Table>, rows: &[RowRef]) -> Result<RecordBatch> {
        let layout = self.layout(table);
        self.fetch_columns(&layout, &layout.columns.iter().map(|column| column.id).collect::<Vec<_>>(), rows)
    }

    /// As [`Txn::fetch`], but takes the columns at the positions `skipped` from `others`, which has as many rows.
    pub fn fetch_except(
        &self,
        table: &Arc<Table>,
        rows: &[RowRef],
        skipped: &[usize],
        others: &RecordBatch,
    ) -> Result<Vec<ArrayRef>> {
        let layout = self.layout(table);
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
        Ok(take_record_batch(&fetched, &UInt32Array::from(inverse))?)
    }

    /// Checks a new key over the rows a table has; 23505 naming a duplicate. The caller holds the exclusive lock.
    pub async fn check_unique(&mut self, table: &Arc<Table>, index: IndexId) -> Result<()> {
        self.delete_expired(table).await?;
        let Some(index) = unique_indexes(table).find(|candidate| candidate.id == index) else {
            return Err(Error::internal(format!("table {} has no unique index {index}", table.id)));
        };
        let layout = self.layout(table);
        let key = layout.keys.iter().find(|key| key.id == index.id).cloned();
        let key = key.ok_or_else(|| Error::internal("a unique index without its key"))?;
        let newest = self.group.last_commit();
        let source = self.source();
        let snapshots: Vec<_> = table.shards.iter().map(|shard| source.snapshot(*shard, newest)).collect();
        let (table, schema) = (table.clone(), self.schema_name(table));
        blocking(move || find_duplicate(&table, &schema, &layout, &key, &snapshots)).await
    }
}

fn find_duplicate(
    table: &Table,
    schema: &str,
    layout: &TableLayout,
    key: &KeyDef,
    snapshots: &[Arc<Snapshot>],
) -> Result<()> {
    let narrow = TableLayout {
        columns: key.columns.iter().filter_map(|id| layout.column(*id)).cloned().collect(),
        ..TableLayout::default()
    };
    // An error shows the columns, and no bytes made of them.
    let index = unique_indexes(table).find(|index| index.id == key.id && index.nulls_equal);
    let shown = index.into_iter().flat_map(|index| &index.columns).map(|key| key.column);
    let shown: Vec<ColumnId> = shown.filter(|id| layout.column(*id).is_some()).collect();
    let narrow = TableLayout {
        columns: narrow
            .columns
            .into_iter()
            .chain(shown.iter().filter_map(|id| layout.column(*id)).cloned())
            .collect(),
        ..narrow
    };
    let columns = key.columns.iter().copied().chain(shown).collect();
    let request = ScanRequest { columns, filter: None, batch_rows: SCAN_BATCH_ROWS };
    let mut seen: HashSet<Vec<u8>> = HashSet::new();
    for snapshot in snapshots {
        for part in snapshot.scan_parts(layout, &request)? {
            for batch in snapshot.scan_part(layout, &request, &part)? {
                let mut values = KeyValues::new(&narrow, key, &batch.batch)?;
                for row in 0..values.encoded.len() {
                    let Some((bytes, _)) = values.encoded[row].take() else { continue };
                    if !seen.insert(bytes) {
                        let values = as_shown(table, &narrow, &values, &batch.batch)?;
                        return Err(cannot_create(table, schema, &values, row));
                    }
                }
            }
        }
    }
    Ok(())
}
