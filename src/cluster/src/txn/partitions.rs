//! The parts of a transaction that reach through a partitioned table to its partitions. A statement locks the table that it
//! names, and then only those partitions in which it locks or writes rows. Writers and DDL both lock a tree from the top down, so
//! that they do not deadlock.

use super::{RowRef, Txn, outdated};
use crate::locks::Resource;
use arrow::array::ArrayRef;
use arrow::compute::take;
use quiver_base::{ColumnId, Error, IndexId, Result, ShardId, TableId, Timestamp};
use quiver_catalog::{CatalogEdit, Table};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Txn {
    /// The table that stores a row.
    pub fn table_of_row(&self, row: RowRef) -> Result<Arc<Table>> {
        let owner = self.catalog.owner_of(row.shard).map(|(_, table)| table.clone());
        owner.ok_or_else(|| Error::internal(format!("no table has shard {}", row.shard)))
    }

    /// The locks that edits take before all others: those of the partitioned tables that they change, or from which they drop a
    /// partition.
    pub(super) fn tree_locks(&self, edits: &[CatalogEdit]) -> Vec<Resource> {
        let (database, mut levels) = (&self.database, BTreeSet::new());
        for edit in edits {
            let (id, is_dropped) = match edit {
                CatalogEdit::PutTable(_, table) => (table.id, false),
                CatalogEdit::DropTable(_, id) => (*id, true),
                _ => continue,
            };
            let Some(table) = database.tables.get(&id) else { continue };
            let parent = database.ancestors(table).next().filter(|_| is_dropped);
            let partitioned = parent.into_iter().chain([table]).filter(|it| it.is_partitioned());
            levels.extend(partitioned.map(|it| (database.ancestors(it).count(), it.id)));
        }
        levels.into_iter().map(|(_, id)| Resource::Table(self.database_id, id)).collect()
    }

    /// Brings the statement's catalog up to date if the partitions that store some locked rows have changed before they were
    /// locked.
    pub async fn refresh_partitions(&mut self, table: &Table, rows: &[RowRef]) -> Result<()> {
        if !table.is_partitioned() {
            return Ok(());
        }
        for shard in rows.iter().map(|row| row.shard).collect::<BTreeSet<ShardId>>() {
            loop {
                let partition = self.catalog.owner_of(shard).ok_or_else(|| outdated(table))?.1.clone();
                if !self.lock_for_write(&partition).await? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// [`Txn::rows_with_keys`] for a partitioned table. Each key is looked up in the partition to which it belongs.
    pub(super) async fn rows_in_partitions(
        &mut self,
        table: &Arc<Table>,
        index: IndexId,
        keys: &[ArrayRef],
        read_ts: Timestamp,
    ) -> Result<Vec<Option<RowRef>>> {
        let database = self.database.clone();
        // The keys of an index with NULLS NOT DISTINCT arrive as bytes, from which the partition cannot be determined.
        let plain = table.indexes.iter().filter(|it| it.id == index && !it.nulls_equal);
        let columns: Vec<ColumnId> = plain.flat_map(|index| &index.columns).map(|key| key.column).collect();
        let mut found = vec![None; keys.first().map_or(0, |values| values.len())];
        for (partition, positions) in database.route_keys(table, &columns, keys)? {
            let own = database.inherited_index(&partition, table.id, index);
            let own = own.ok_or_else(|| Error::internal("a partition lacks a referenced index"))?;
            let keys = keys.iter().map(|values| Ok(take(values, &positions, None)?));
            let keys = keys.collect::<Result<Vec<_>>>()?;
            for (position, row) in
                positions.values().iter().zip(self.stored_rows(&partition, own, &keys, read_ts).await?)
            {
                found[*position as usize] = row.or(found[*position as usize]);
            }
        }
        Ok(found)
    }

    /// The number of catalog edits so far, for [`Txn::tables_edited_since`].
    pub fn edit_count(&self) -> usize {
        self.edits.len()
    }

    /// The tables that later edits have created, changed or dropped.
    pub fn tables_edited_since(&self, edit_count: usize) -> BTreeSet<TableId> {
        let table = |edit: &CatalogEdit| match edit {
            CatalogEdit::PutTable(_, table) => Some(table.id),
            CatalogEdit::DropTable(_, id) => Some(*id),
            _ => None,
        };
        self.edits.iter().skip(edit_count).filter_map(table).collect()
    }
}
