//! Estimates the size of the rows that an operator returns, and of those in a batch.

use super::stand_in::as_planned;
use crate::operators::fetch_columns::FetchColumnsExec;
use crate::operators::work_table::WorkTableExec;
use crate::plan_nodes::{Expression, Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::scan::constant_widths::{Copies, Unknown, generated_bytes, generator};
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::TreeNode;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use quiver_base::{array_bytes, batch_bytes};
use quiver_functions::RowSizes;
use quiver_functions::pgvector::VECTOR_VIEW;
use std::sync::Arc;

/// The bytes of a row, if each value of varying length has `varying` of them.
pub(crate) fn row_bytes(schema: &Schema, varying: usize) -> usize {
    schema.fields().iter().map(|field| fixed_width(field.data_type()).unwrap_or(varying)).sum()
}

/// Estimates the bytes of the longest row of a batch.
pub(super) fn longest_row(rows: &RecordBatch) -> usize {
    let sizes: Vec<_> = rows.columns().iter().map(|it| RowSizes::of(it)).collect();
    (0..rows.num_rows()).map(|row| sizes.iter().map(|it| it.bytes(&(row..row + 1))).sum()).max().unwrap_or(0)
}

/// Whether so many copies of one of some rows may be too large for an operator that makes them at once, outside of the memory limit.
pub(crate) fn has_large_copies(batches: &[RecordBatch], copies: usize) -> bool {
    const BYTES_MAX: usize = 64 << 20;
    let row_bytes_max = BYTES_MAX / copies.max(1);
    batches.iter().any(|rows| batch_bytes(rows) > row_bytes_max && longest_row(rows) > row_bytes_max)
}

/// The bytes to allow for a row of a plan.
pub(crate) fn output_bytes(plan: &Plan) -> usize {
    row_bytes(&plan.schema(), VARYING_BYTES) + long_value_bytes(plan)
}

/// The long values of a scan are assumed to pass through every operator that returns any value of varying length.
pub(crate) fn long_value_bytes(plan: &Plan) -> usize {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scan.long_value_bytes();
    }
    if let Some(table) = plan.downcast_ref::<WorkTableExec>() {
        let stored = table.rows.stored().and_then(|rows| rows.bytes().checked_div(table.rows.count()?));
        return stored.filter(|bytes| *bytes > VARYING_BYTES).unwrap_or(table.long_value_bytes);
    }
    if plan.schema().fields().iter().all(|field| fixed_width(field.data_type()).is_some()) {
        return 0;
    }
    let inputs = plan.children().into_iter().map(long_value_bytes);
    let passed = if role(plan) == Role::Joins { inputs.sum() } else { inputs.max().unwrap_or(0) };
    passed
        + viewed_bytes(plan)
        + plan.downcast_ref().map_or(0, FetchColumnsExec::long_value_bytes)
        + computed_values(
            plan,
            |ty, value| if fixed_width(ty).is_none() { varying_bytes(ty, value) } else { 0 },
        )
}

/// The bytes of the vectors of which a projection makes views. An operator that holds or spills the views does so with the vectors.
fn viewed_bytes(plan: &Plan) -> usize {
    let Some(projection) = as_planned(plan).downcast_ref::<ProjectionExec>() else { return 0 };
    let calls = projection.expr().iter().filter_map(|it| it.expr.downcast_ref::<ScalarFunctionExpr>());
    let bytes = |call: &ScalarFunctionExpr| match call.args()[0].data_type(&projection.input().schema()) {
        Ok(DataType::FixedSizeList(_, dimensions)) => size_of::<f32>() * dimensions as usize,
        _ => 0,
    };
    calls.filter(|call| call.name() == VECTOR_VIEW).map(bytes).sum()
}

/// The bytes of the long values that a projection computes for each row. Any other operator has none.
pub(crate) fn computed_bytes(plan: &Plan) -> usize {
    computed_values(plan, |ty, value| fixed_width(ty).unwrap_or_else(|| varying_bytes(ty, value)))
}

fn computed_values(plan: &Plan, bytes: impl Fn(&DataType, &Expression) -> usize) -> usize {
    let Some(projection) = as_planned(plan).downcast_ref::<ProjectionExec>() else { return 0 };
    // A long value in a single row says nothing about the rows that are made from it.
    if projection.input().is::<PlaceholderRowExec>() {
        return 0;
    }
    let schema = plan.schema();
    let computed = projection.expr().iter().zip(schema.fields()).filter(|(it, _)| !it.expr.is::<Column>());
    computed.map(|(it, field)| bytes(field.data_type(), &it.expr)).filter(|it| *it > VARYING_BYTES).sum()
}

/// The subqueries of varying length that the values of varying length in a projection read.
pub(super) fn copied_subqueries(plan: &Plan) -> Vec<&Expression> {
    fn subqueries(value: &Expression) -> Vec<&Expression> {
        let own = value.is::<ScalarSubqueryExpr>().then_some(value);
        value.children().into_iter().flat_map(subqueries).chain(own).collect()
    }
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else { return Vec::new() };
    let (input, output) = (projection.input().schema(), plan.schema());
    let varies = |ty: &DataType| fixed_width(ty).is_none();
    let values = projection.expr().iter().zip(output.fields()).filter(|(_, it)| varies(it.data_type()));
    let found = values.flat_map(|(value, _)| subqueries(&value.expr));
    found.filter(|it| it.data_type(&input).is_ok_and(|ty| varies(&ty))).collect()
}

/// The bytes of the values of [these subqueries](copied_subqueries), once they have run.
pub(super) fn subquery_bytes(projection: &Plan) -> usize {
    let nothing = RecordBatch::new_empty(Arc::new(Schema::empty()));
    let value = |subquery: &Expression| subquery.evaluate(&nothing).ok()?.into_array(1).ok();
    copied_subqueries(projection).into_iter().filter_map(value).map(|value| array_bytes(&value)).sum()
}

/// The bytes to allow for a computed value of varying length.
fn varying_bytes(ty: &DataType, value: &Expression) -> usize {
    let copies = Copies::of(value, Unknown::Nothing);
    // A constant list is usually unnested next, so its length says nothing about the rows above.
    generated_bytes(value).max(if ty.is_nested() { copies.while_computed() } else { copies.as_column() })
}

/// The projections of a plan that compute long values, or that may do so for some values of its parameters.
pub(crate) fn wide_projections(plan: &Plan) -> Vec<Plan> {
    let generates = |value: &Expression| matches!(value.exists(|it| Ok(generator(it).is_some())), Ok(true));
    let is_wide = computed_bytes(plan) > 0
        || plan
            .downcast_ref::<ProjectionExec>()
            .is_some_and(|all| all.expr().iter().any(|it| generates(&it.expr)));
    plan.children().into_iter().flat_map(wide_projections).chain(is_wide.then(|| plan.clone())).collect()
}
