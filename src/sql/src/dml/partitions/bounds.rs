//! Evaluates partition keys over rows, and tests whether rows belong to the partition that they are written to.

use crate::dml::checks::{row_condition, shown_value};
use crate::dml::target::column_position;
use arrow::array::{ArrayRef, RecordBatch};
use datafusion::physical_plan::PhysicalExpr;
use quiver_analyzer::bind::Binder;
use quiver_base::numeric::convert;
use quiver_base::{Error, Result, SqlState, SqlType, TableId};
use quiver_catalog::{Database, KeyColumn, PartitionDirectory, Table};
use quiver_types::{CastStyle, from_datafusion};
use std::sync::Arc;

/// The partition key of one table, over the rows of any table in the same partition tree.
#[derive(Debug)]
pub(super) struct PartitionKeys(Vec<KeyValue>);

#[derive(Debug)]
enum KeyValue {
    /// A position among the live columns.
    Column(usize),
    Expression(Arc<dyn PhysicalExpr>, SqlType),
}

impl PartitionKeys {
    /// The keys of `partitioned` over rows of `table`.
    pub(super) fn new(binder: &Binder, partitioned: &Table, table: &Arc<Table>) -> Result<PartitionKeys> {
        let value = |key: &KeyColumn| match &key.expression {
            Some(text) => Ok(KeyValue::Expression(row_condition(binder, table, &text.sql)?, text.ty.clone())),
            None => column_position(table, &partitioned.columns[usize::from(key.column.0) - 1].name)
                .map(KeyValue::Column),
        };
        partitioned.partition_keys().iter().map(value).collect::<Result<_>>().map(PartitionKeys)
    }

    /// One array for each key.
    pub(super) fn evaluate(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let values = |key: &KeyValue| match key {
            KeyValue::Column(position) => Ok(rows.column(*position).clone()),
            KeyValue::Expression(expr, ty) => {
                let values = expr.evaluate(rows).and_then(|value| value.into_array(rows.num_rows()));
                let (values, wanted) = (values.map_err(from_datafusion)?, ty.arrow_type());
                if *values.data_type() == wanted { Ok(values) } else { convert(&values, &wanted) }
            }
        };
        self.0.iter().map(values).collect()
    }
}

/// The error for a row of `keys` that belongs to no partition of the table (23514).
pub(super) fn no_partition(
    database: &Database,
    table: &Table,
    keys: &[ArrayRef],
    row: usize,
    style: &CastStyle,
) -> Error {
    let names = quiver_pg_catalog::partition_key_names(table).join(", ");
    let values = keys
        .iter()
        .zip(table.partition_key_types())
        .map(|(values, ty)| shown_value(&values.slice(row, 1), &ty, style));
    let values = values.collect::<Vec<_>>().join(", ");
    let schema = database.schemas.get(&table.schema).map_or("", |schema| schema.name.as_str());
    Error::new(
        SqlState::CHECK_VIOLATION,
        format!("no partition of relation \"{}\" found for row", table.name),
    )
    .with_detail(format!("Partition key of the failing row contains ({names}) = ({values})."))
    .with_table(schema, &table.name)
}

/// The partition constraint of a table: at each level above it, a row must be routed towards it. It is empty for other tables.
#[derive(Debug)]
pub(crate) struct PartitionConstraint(Vec<(PartitionKeys, Arc<PartitionDirectory>, TableId)>);

impl PartitionConstraint {
    /// Compiles the constraint over the table's own rows.
    pub(crate) fn new(binder: &Binder, table: &Arc<Table>) -> Result<PartitionConstraint> {
        let (mut levels, mut partition) = (Vec::new(), table);
        for parent in binder.database.ancestors(table) {
            let directory = binder.database.bound_directory(partition);
            let directory =
                directory.ok_or_else(|| Error::internal("the parent of a partition has no key"))?;
            levels.push((PartitionKeys::new(binder, parent, table)?, directory, partition.id));
            partition = parent;
        }
        Ok(PartitionConstraint(levels))
    }

    /// A row that does not belong to the table.
    pub(crate) fn violating_row(&self, rows: &RecordBatch) -> Result<Option<usize>> {
        for (keys, directory, partition) in &self.0 {
            let is_inside =
                |number: &Option<usize>| number.is_some_and(|it| directory.members()[it].id == *partition);
            if let Some(row) = directory.route(&keys.evaluate(rows)?)?.iter().position(|it| !is_inside(it)) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}
