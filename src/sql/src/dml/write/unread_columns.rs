//! Keeps a DELETE from reading the values that it does not need, which are mostly long texts and vectors.

use crate::dml::find::all_columns;
use crate::dml::insert::batch_of;
use crate::dml::triggers::BeforeRows;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use quiver_base::Result;
use quiver_catalog::{Database, Table, TriggerEvent};
use quiver_pg_catalog::live_columns;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Whether rows of the table can be deleted without other values than their keys. AFTER triggers fetch the rows of each piece
/// whole, so the pieces must be measured with all columns.
pub(in crate::dml) fn deletes_by_keys(database: &Database, table: &Arc<Table>) -> bool {
    let mut triggers = std::iter::once(table).chain(database.ancestors(table)).flat_map(|it| &it.triggers);
    !table.is_view()
        && !table.is_partitioned()
        && !BeforeRows::may_change(database, table)
        && !triggers.any(|it| {
            it.events.contains(&TriggerEvent::Delete) && (it.is_per_row || it.transition_tables[0].is_some())
        })
}

/// Replaces the table's columns of variable width and its vectors with untyped NULLs, unless they are part of a key or of a foreign key.
/// `places` are the positions of the live columns in the plan.
pub(in crate::dml) fn with_only_keys(
    plan: LogicalPlan,
    table: &Table,
    places: &[usize],
) -> Result<LogicalPlan> {
    let mut keys = table.key_columns_except(&[]);
    keys.extend(table.foreign_keys().flat_map(|(_, key)| &key.columns));
    let (mut outputs, mut is_changed) = (all_columns(&plan), false);
    for (column, place) in live_columns(table).into_iter().zip(places) {
        if !keys.contains(&column.id) && !column.ty.arrow_type().is_primitive() {
            let (qualifier, field) = plan.schema().qualified_field(*place);
            let null: Expr = lit(ScalarValue::Null);
            (outputs[*place], is_changed) = (null.alias_qualified(qualifier.cloned(), field.name()), true);
        }
    }
    if !is_changed {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan)
        .project(outputs)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)
}

/// The live columns of rows as a batch, in which unread columns keep their lack of a type.
pub(in crate::dml) fn batch_with_unread(
    table: &Table,
    columns: Vec<ArrayRef>,
    rows: usize,
) -> Result<RecordBatch> {
    if columns.iter().all(|values| !values.data_type().is_null()) {
        return batch_of(table, columns, rows);
    }
    let named = live_columns(table).into_iter().zip(&columns);
    let fields: Vec<_> =
        named.map(|(column, values)| Field::new(&column.name, values.data_type().clone(), true)).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?)
}
