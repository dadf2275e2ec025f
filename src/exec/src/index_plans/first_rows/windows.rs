//! Determines the rows that windows need. A value that depends on no later row can be computed from a prefix of its partition.

use super::{Needed, leading_groups};
use crate::plan_nodes::windows_of;
use crate::windows::own_function;
use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::functions_window::nth_value::NthValue;
use datafusion::logical_expr::{Operator, WindowFrameBound};
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::utils::split_conjunction;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use std::sync::Arc;

/// `WHERE row_number() OVER (PARTITION BY … ORDER BY …) <= k` needs the first k rows of each partition, and `rank()` those that tie with them.
/// The keys are over the rows of the window operator, whatever a projection above it keeps.
pub(super) fn of_ranked(filter: &FilterExec) -> Option<Needed> {
    split_conjunction(filter.predicate()).into_iter().find_map(|condition| {
        let condition = condition.downcast_ref::<BinaryExpr>()?;
        let window = computed_by(condition.left(), filter.input())?;
        own_function(window).filter(|function| matches!(function.fun().name(), "row_number" | "rank"))?;
        let rows = last_number(*condition.op(), condition.right().downcast_ref::<Literal>()?.value())?;
        let group_by: Vec<_> =
            window.partition_by().iter().cloned().map(PhysicalSortExpr::new_default).collect();
        let groups = if group_by.is_empty() { 1 } else { usize::MAX };
        Some(Needed { group_by, groups, order_by: window.order_by().to_vec(), has_more_keys: true, rows })
    })
}

/// The last rank that a filter lets through, if the rank is over all rows.
pub(crate) fn rank_bound(filter: &FilterExec) -> Option<usize> {
    of_ranked(filter).filter(|needed| needed.group_by.is_empty()).map(|needed| needed.rows)
}

/// The last number that `number op bound` lets through.
pub(crate) fn last_number(op: Operator, bound: &ScalarValue) -> Option<usize> {
    let bound = bound.data_type().is_integer().then(|| bound.cast_to(&DataType::UInt64).ok())??;
    let ScalarValue::UInt64(Some(bound)) = bound else { return None };
    match op {
        Operator::Eq | Operator::LtEq => Some(bound as usize),
        Operator::Lt => (bound as usize).checked_sub(1),
        _ => None,
    }
}

/// The window function that computes a value of a plan, perhaps below a projection.
fn computed_by<'a>(
    value: &Arc<dyn PhysicalExpr>,
    plan: &'a Arc<dyn ExecutionPlan>,
) -> Option<&'a Arc<dyn WindowExpr>> {
    let cast = value.downcast_ref::<CastExpr>().filter(|cast| cast.cast_type().is_integer());
    let at = cast.map_or(value, CastExpr::expr).downcast_ref::<Column>()?.index();
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return computed_by(&projection.expr()[at].expr, projection.input());
    }
    let windows = windows_of(plan)?;
    windows.get(at.checked_sub(plan.schema().fields().len() - windows.len())?)
}

/// What windows need to give the needed rows.
pub(super) fn of_windowed(windows: &[Arc<dyn WindowExpr>], needed: Needed) -> Option<Needed> {
    first_of_partitions(windows, needed.clone()).or_else(|| first_partitions(windows, needed))
}

/// All rows of the first partitions, if the needed rows are sorted by keys of every window's partitions.
fn first_partitions(windows: &[Arc<dyn WindowExpr>], needed: Needed) -> Option<Needed> {
    let (mut group_by, groups) = leading_groups(needed)?;
    let is_shared = |key: &&PhysicalSortExpr| windows.iter().all(|it| it.partition_by().contains(&key.expr));
    group_by.truncate(group_by.iter().take_while(is_shared).count());
    (!group_by.is_empty()).then(|| Needed { group_by, groups, ..Needed::of_sort(Vec::new(), usize::MAX) })
}

/// The needed rows and all that tie with the last one, if they are first in the order of each window.
fn first_of_partitions(windows: &[Arc<dyn WindowExpr>], mut needed: Needed) -> Option<Needed> {
    let groups: Vec<&Arc<dyn PhysicalExpr>> = needed.group_by.iter().map(|key| &key.expr).collect();
    for window in windows {
        if !window.partition_by().iter().eq(groups.iter().copied()) || !looks_back(window) {
            return None;
        }
        let shared = needed.order_by.iter().zip(window.order_by()).take_while(|(a, b)| a == b).count();
        needed.order_by.truncate(shared);
    }
    (!needed.order_by.is_empty()).then_some(Needed { has_more_keys: true, ..needed })
}

/// Whether a row's value depends on no row after its peers.
pub(crate) fn looks_back(window: &Arc<dyn WindowExpr>) -> bool {
    let name = own_function(window).map(|function| function.fun().name());
    let is_aggregate = !window.as_any().is::<StandardWindowExpr>();
    // Quiver's own functions of the same names have frames that the plan does not show.
    if is_aggregate || own_function(window).is_some_and(|function| function.fun().inner().is::<NthValue>()) {
        return !matches!(window.get_window_frame().end_bound, WindowFrameBound::Following(_));
    }
    // `lag` is excluded, because it keeps its name when it is reversed to run over rows in the opposite order.
    matches!(name, Some("row_number" | "rank" | "dense_rank"))
}

/// Whether a window is `lag` of an earlier row. That holds only until the optimizer has turned windows round to save sorts.
pub(crate) fn is_lag(window: &Arc<dyn WindowExpr>) -> bool {
    let is_not_negative = |offset: &Arc<dyn PhysicalExpr>| {
        offset
            .downcast_ref::<Literal>()
            .is_some_and(|offset| last_number(Operator::Eq, offset.value()).is_some())
    };
    own_function(window).is_some_and(|function| {
        function.fun().name() == "lag" && function.args().get(1).is_none_or(is_not_negative)
    })
}
