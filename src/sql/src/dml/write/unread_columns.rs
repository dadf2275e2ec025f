//! Keeps a statement that changes rows from reading the values that it does not need, which are mostly long texts and vectors.

use crate::dml::find::{Places, all_columns};
use crate::dml::insert::batch_of;
use crate::dml::triggers::BeforeRows;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{LogicalPlan, Projection, lit};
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
    let others = live_columns(table).into_iter().zip(places).filter(|(column, _)| !keys.contains(&column.id));
    with_nulls(plan, others.map(|(_, place)| *place).collect())
}

/// Does the same for the columns of the other relations than the target, such as those in FROM, unless `is_read` says that the statement
/// needs them after it has found its rows.
pub(in crate::dml) fn without_unread_sources(
    plan: LogicalPlan,
    target: &Places,
    is_read: impl Fn(&Column) -> bool,
) -> Result<LogicalPlan> {
    let columns = plan.schema().columns();
    let own: Vec<_> = target.old.iter().chain(&target.row).map(|at| &columns[*at].relation).collect();
    let is_unread =
        |column: &Column| column.relation.is_some() && !own.contains(&&column.relation) && !is_read(column);
    let unread = (0..columns.len()).filter(|at| is_unread(&columns[*at])).collect();
    with_nulls(plan, unread)
}

/// Replaces the columns at some positions, unless their values are short. A select list at the top of the plan stays there.
fn with_nulls(plan: LogicalPlan, mut positions: Vec<usize>) -> Result<LogicalPlan> {
    let schema = plan.schema().clone();
    positions.retain(|at| !schema.field(*at).data_type().is_primitive());
    let (mut outputs, input) = match plan {
        _ if positions.is_empty() => return Ok(plan),
        LogicalPlan::Projection(list) => (list.expr, list.input),
        other => (all_columns(&other), Arc::new(other)),
    };
    for at in positions {
        let (qualifier, field) = schema.qualified_field(at);
        outputs[at] = lit(ScalarValue::Null).alias_qualified(qualifier.cloned(), field.name());
    }
    Projection::try_new(outputs, input).map(LogicalPlan::Projection).map_err(from_datafusion)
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
