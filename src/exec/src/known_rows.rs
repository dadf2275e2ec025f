//! Counts the rows of the set-returning functions whose arguments are constants. DataFusion has no statistics for them.

use crate::plan_nodes::{Plan, Role, role};
use arrow::array::Array;
use datafusion::common::ScalarValue;
use datafusion::functions_table::generate_series::GenericSeriesState;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::unnest::UnnestExec;

/// The length of a series of integers.
pub(crate) fn series_rows(plan: &Plan) -> Option<usize> {
    let generator = plan.downcast_ref::<LazyMemoryExec>()?.generators().first()?.read();
    let series = generator.as_any().downcast_ref::<GenericSeriesState<i64>>()?;
    let steps = series.end().saturating_sub(*series.start()).checked_div(*series.step())?;
    usize::try_from(steps.saturating_add(1)).ok()
}

/// The number of rows that each input row of `Unnest` becomes, if all its arrays are constants.
pub(crate) fn unnested_rows(plan: &Plan) -> Option<usize> {
    let unnest = plan.downcast_ref::<UnnestExec>()?;
    let lists = unnest.list_column_indices().iter();
    let lengths = lists.map(|list| constant_length(unnest.input(), list.index_in_input_schema));
    lengths.collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// The length of the array in a column of a plan, if that is a constant.
fn constant_length(plan: &Plan, column: usize) -> Option<usize> {
    let Some(projection) = plan.downcast_ref::<ProjectionExec>() else {
        return (role(plan) == Role::Passes).then(|| constant_length(plan.children()[0], column))?;
    };
    let value = &projection.expr().get(column)?.expr;
    match value.downcast_ref().map(Literal::value) {
        Some(ScalarValue::List(list)) if list.is_valid(0) => usize::try_from(list.value_length(0)).ok(),
        Some(_) => None,
        None => constant_length(projection.input(), value.downcast_ref::<Column>()?.index()),
    }
}
