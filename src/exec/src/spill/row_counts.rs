//! Estimates how many rows a plan reads. The estimates err upwards, because an operator that can spill costs little if its rows fit.

use super::stand_in::as_planned;
use crate::expressions::large_constant::LargeConstant;
use crate::expressions::params::Param;
use crate::known_rows::series_rows;
use crate::operators::apply::LateralApplyExec;
use crate::operators::work_table::WorkTableExec;
use crate::plan_nodes::{Expression, Plan, Role, is_transparent, role};
use crate::scan::CollectionScanExec;
use arrow::array::Array;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use quiver_functions::{Properties, Series};

/// The rows of a source whose size is known only once it has run.
const MANY_ROWS: usize = 1 << 32;

/// The rows of all tables, series and functions that a plan reads, whatever its filters leave of them.
pub(super) fn rows_read(plan: &Plan) -> usize {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scan.table_rows().unwrap_or(0) as usize;
    }
    if let Some(rows) = plan.downcast_ref::<WorkTableExec>().and_then(|table| table.rows.count()) {
        return rows;
    }
    let own = match as_planned(plan).downcast_ref::<ProjectionExec>() {
        Some(projection) => projection.expr().iter().map(|it| set_rows(&it.expr)).max().unwrap_or(0),
        None if plan.name() == "RecursionExec" => MANY_ROWS,
        None if plan.downcast_ref::<LateralApplyExec>().is_some_and(|it| has_series(it.inner())) => MANY_ROWS,
        None if plan.children().is_empty() => series_rows(plan).or_else(|| expected_rows(plan)).unwrap_or(0),
        None => 0,
    };
    plan.children().into_iter().map(rows_read).fold(own, usize::saturating_add)
}

/// As [`rows_read`], for the input of a sort with a limit. An index in the order of the sort confines a scan to the first rows.
pub(super) fn rows_sorted(input: &Plan) -> usize {
    match input.downcast_ref::<CollectionScanExec>() {
        Some(scan) if scan.order_index().is_some() => expected_rows(input).unwrap_or(MANY_ROWS),
        None if role(input) == Role::Projects || is_transparent(input) => {
            input.children().into_iter().map(rows_sorted).sum()
        }
        _ => rows_read(input),
    }
}

/// Whether a query generates a series whose length is known only once it has run.
fn has_series(query: &LogicalPlan) -> bool {
    let is_series =
        |part: &Expr| matches!(part, Expr::ScalarFunction(call) if Series::is_function(&call.func));
    let generates = |value: &Expr| matches!(value.exists(|part| Ok(is_series(part))), Ok(true));
    let projects_series =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Projection(it) if it.expr.iter().any(generates));
    matches!(query.exists(|node| Ok(projects_series(node))), Ok(true))
}

/// The rows of a value that is a series, or the result of a user-defined function which returns a set. Any other value has none.
fn set_rows(value: &Expression) -> usize {
    if Series::is_call(value) {
        return MANY_ROWS;
    }
    let is_set =
        |ty: &DataType| matches!(ty, DataType::List(row) if matches!(row.data_type(), DataType::Struct(_)));
    let Some(call) = value.downcast_ref::<ScalarFunctionExpr>().filter(|it| is_set(it.return_type())) else {
        return 0;
    };
    match Param::of(value).map(|param| param.value()) {
        Some(Ok(ScalarValue::List(rows))) => rows.values().len(),
        _ if Properties::is_user_defined(call.fun()) || call.fun().inner().is::<LargeConstant>() => MANY_ROWS,
        _ => 0,
    }
}

pub(super) fn expected_rows(plan: &Plan) -> Option<usize> {
    StatisticsContext::new()
        .compute(plan.as_ref(), &StatisticsArgs::new())
        .ok()?
        .num_rows
        .get_value()
        .copied()
}
