//! Scans of partitioned tables. A plan has one operator for the whole table, independent of its partitions. Each execution
//! selects the leaf partitions that its filter and parameters allow, and runs a copy of the operator that is bound to each.
//!
//! Expressions refer to columns by their position in the parent's schema, so binding changes only the ids of columns and indexes.

mod estimate;
mod leaves;
mod pruning;

pub(crate) use estimate::{SampledPartitions, rough_rows};
pub(crate) use leaves::Leaves;
pub(crate) use pruning::{PrunedNames, Selected, prune};

use super::CollectionScanExec;
use super::filter::Predicate;
use crate::context::Statement;
use crate::expressions::columns::ScanColumn;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{Column, Table};
use quiver_storage::{OrderKey, Snapshot};
use std::sync::Arc;

/// A table's columns and a predicate over them, by the ids of one partition.
#[derive(Clone, Debug)]
pub(crate) struct Binding {
    pub(crate) columns: Arc<[ScanColumn]>,
    pub(crate) predicate: Option<Arc<Predicate>>,
}

impl Binding {
    /// A binding to the partitioned table itself, with the parameters of this execution in its predicate.
    pub(crate) fn new(
        columns: &Arc<[ScanColumn]>,
        predicate: Option<&Arc<Predicate>>,
        statement: &dyn Statement,
    ) -> Result<Binding> {
        Ok(Binding {
            columns: columns.clone(),
            predicate: predicate.map(|it| it.resolved(statement)).transpose()?,
        })
    }

    /// Rebinds from `root` to a partition. Most partitions number their columns as `root` does, and then share its predicate.
    pub(crate) fn to(&self, root: &Table, partition: &Table) -> Result<Binding> {
        let of_column = |column: &ScanColumn| match column {
            ScanColumn::Stored(id) => column_in(partition, root, *id).map(ScanColumn::Stored),
            other => Ok(*other),
        };
        if self.columns.iter().all(|column| of_column(column).is_ok_and(|own| own == *column)) {
            return Ok(self.clone());
        }
        let renumbered =
            |predicate: &Arc<Predicate>| predicate.renumbered(|id| column_in(partition, root, id));
        Ok(Binding {
            columns: self.columns.iter().map(of_column).collect::<Result<_>>()?,
            predicate: self.predicate.as_ref().map(renumbered).transpose()?,
        })
    }
}

/// The id that a column of `root` has in one of its partitions.
pub(crate) fn column_in(partition: &Table, root: &Table, column: ColumnId) -> Result<ColumnId> {
    let is_alike = |own: &&Column| root.columns[usize::from(column.0) - 1].ty == own.ty;
    partition.counterpart(root, column).filter(is_alike).map(|own| own.id).ok_or_else(|| changed(root))
}

/// The index of a partition that belongs to an index of `root`.
pub(crate) fn index_in(
    statement: &dyn Statement,
    partition: &Table,
    root: &Table,
    index: IndexId,
) -> Result<IndexId> {
    let database = statement.view().map(|view| view.database_with_partitions(root)).transpose()?;
    let own = database.and_then(|database| database.inherited_index(partition, root.id, index));
    own.ok_or_else(|| changed(root))
}

/// The error for a table that has changed. A statement that waits for a lock continues with a newer catalog than it was
/// planned with.
fn changed(root: &Table) -> Error {
    let message = format!("table \"{}\" was changed by a concurrent transaction", root.name);
    Error::new(SqlState::SERIALIZATION_FAILURE, message)
}

/// As [`column_in`], for a column that an index of `root` may compute. `None` if the partition has no such column.
pub(crate) fn indexed_column_in(
    statement: &dyn Statement,
    partition: &Arc<Table>,
    root: &Arc<Table>,
    column: ColumnId,
) -> Option<ColumnId> {
    if let Some(own) = partition.counterpart(root, column) {
        return Some(own.id);
    }
    let (theirs, ours) = (statement.layout(root), statement.layout(partition));
    let own_index = |index| index_in(statement, partition, root, index).ok();
    if let Some(lookup) = theirs.lookups.iter().find(|lookup| lookup.column == column) {
        let at = theirs.lookups.iter().filter(|it| it.id == lookup.id).position(|it| it.column == column)?;
        let index = own_index(lookup.id)?;
        return Some(ours.lookups.iter().filter(|own| own.id == index).nth(at)?.column);
    }
    theirs.orders.iter().find_map(|order| {
        let (at, index) = (order.keys.iter().position(|key| key.column == column)?, own_index(order.id)?);
        Some(ours.orders.iter().find(|own| own.id == index)?.keys.get(at)?.column)
    })
}

/// Whether the stored rows of one partition can be read by the column definitions of another.
pub(crate) fn stores_alike(one: &Table, other: &Table) -> bool {
    let is_same = |(a, b): (&Column, &Column)| {
        (&a.name, a.not_null, &a.missing, a.dropped) == (&b.name, b.not_null, &b.missing, b.dropped)
    };
    one.columns.len() == other.columns.len() && one.columns.iter().zip(&other.columns).all(is_same)
}

/// A table that stores rows, with a snapshot of each of its shards.
pub(crate) type StoredRows = (Arc<Table>, Vec<Arc<Snapshot>>);

impl CollectionScanExec {
    /// This scan of a partitioned table as a scan of one leaf partition, without a key look-up.
    pub(super) fn bound_to(
        &self,
        statement: &dyn Statement,
        binding: &Binding,
        partition: Arc<Table>,
    ) -> Result<CollectionScanExec> {
        let Binding { columns, predicate } = binding.to(&self.table, &partition)?;
        let own_key = |key: &OrderKey| {
            Some(OrderKey {
                column: indexed_column_in(statement, &partition, &self.table, key.column)?,
                ..*key
            })
        };
        let wanted = self.wanted.as_ref().and_then(|wanted| wanted.as_ref().clone().map(own_key));
        Ok(CollectionScanExec {
            table: partition,
            table_columns: columns,
            predicate,
            lookup: None,
            wanted: wanted.map(Arc::new),
            first: Default::default(),
            layout: None,
            ..self.clone()
        })
    }

    /// The rows that the scan reads as those of one table, which is how a query node sees them. `None` if the partitions that it reads store
    /// their columns in different ways.
    pub(crate) fn as_one_table(&self, statement: &dyn Statement) -> Result<Option<StoredRows>> {
        if !self.table.is_partitioned() {
            return Ok(Some((self.table.clone(), statement.snapshots(&self.table)?)));
        }
        // A filter that waits for a subquery prunes only once the plan runs.
        let Ok(binding) = Binding::new(&self.table_columns, self.predicate.as_ref(), statement) else {
            return Ok(None);
        };
        let selected = prune(statement, &self.table, binding.predicate.as_ref(), &[])?;
        let Some(first) = selected.first().map(|it| it.table.clone()) else { return Ok(None) };
        let names = |table: &'_ Table| {
            table.columns.iter().filter(|it| !it.dropped).map(|it| it.name.clone()).collect::<Vec<_>>()
        };
        if names(&first) != names(&self.table) || !selected.iter().all(|it| stores_alike(&it.table, &first)) {
            return Ok(None);
        }
        let mut snapshots = Vec::new();
        for partition in &selected {
            snapshots.extend(statement.snapshots(&partition.table)?);
        }
        if selected.len() == 1 {
            return Ok(Some((first, snapshots)));
        }
        // The indexes of one partition are of no use for the segments of the others.
        let shards = selected.iter().flat_map(|it| it.table.shards.iter().copied()).collect();
        let all =
            Table { id: TableId(0), shards, indexes: Vec::new(), partition_of: None, ..Table::clone(&first) };
        Ok(Some((Arc::new(all), snapshots)))
    }
}
