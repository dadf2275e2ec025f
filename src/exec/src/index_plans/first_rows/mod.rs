//! Tells scans which rows the operators above them need, so that an ordered index can find these without reading the others.
//!
//! | operator | needs |
//! |---|---|
//! | a sort with a limit | the first rows |
//! | the same above an aggregate or a window, by keys of its groups or partitions | the rows of the first groups |
//! | `DISTINCT ON`, `DISTINCT`, `min` or `max` of groups | the first row of each group |
//! | a semi-join | one row of each key |
//! | a condition on `row_number()` or `rank()` | the first rows of each partition |
//!
//! The operators stay in the plan: a scan may give more rows than they need, and gives all where no index helps.

mod windows;

pub(crate) use self::windows::{is_lag, last_number, looks_back, rank_bound};
use self::windows::{of_ranked, of_windowed};
use crate::expressions::columns::{outputs_of, substitute};
use crate::plan_nodes::{Role, is_transparent, role, windows_of};
use crate::scan::CollectionScanExec;
use arrow::compute::SortOptions;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use quiver_functions::under_numeric_key;
use quiver_storage::FirstRows;
use std::ops::Range;
use std::sync::Arc;

/// The rows that are needed from an operator, described by expressions over its output.
pub(crate) type Needed = FirstRows<PhysicalSortExpr>;

/// The rule that tells scans which rows are needed.
#[derive(Debug)]
pub(crate) struct FirstRowsByIndex;

impl PhysicalOptimizerRule for FirstRowsByIndex {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        with_first_rows(plan)
    }

    fn name(&self) -> &str {
        "first_rows_by_index"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The plan with scans that know which rows are needed.
pub(crate) fn with_first_rows(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    pushed(plan, None).data()
}

/// Tells the scans of a plan which of its rows are needed. `None` stands for all rows.
pub(crate) fn pushed(
    plan: Arc<dyn ExecutionPlan>,
    needed: Option<Needed>,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let needed = scan.limit().map(|rows| Needed::of_sort(Vec::new(), rows)).or(needed);
        return Ok(match needed.and_then(|needed| scan.with_first_rows(needed)) {
            Some(scan) => Transformed::yes(Arc::new(scan)),
            None => Transformed::no(plan),
        });
    }
    if let Some(ranked) = plan.downcast_ref::<FilterExec>().and_then(of_ranked) {
        return pushed_to_windows(plan, &ranked);
    }
    let mut places = 0..;
    plan.clone().map_children(|input| {
        let place = places.next().unwrap_or(0);
        let of_partners =
            plan.downcast_ref().zip(needed.clone()).filter(|_| place == 1 && plan.fetch().is_none());
        let of_partners = of_partners.and_then(|(join, needed)| of_partners_in(join, needed));
        pushed(input, of_input(&plan, place, needed.clone()))?
            .transform_data(|input| pushed_for_keys(input, of_partners))
    })
}

/// Tells the first windows below a plan which of their rows are needed.
fn pushed_to_windows(
    plan: Arc<dyn ExecutionPlan>,
    needed: &Needed,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    match windows_of(&plan) {
        Some(_) => pushed(plan, Some(needed.clone())),
        None => plan.map_children(|input| pushed_to_windows(input, needed)),
    }
}

/// Tells the scan directly below a join which of the rows with a partner are needed. The scan can find them once the join has
/// passed down all its keys.
fn pushed_for_keys(
    plan: Arc<dyn ExecutionPlan>,
    needed: Option<Needed>,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(needed) = needed else { return Ok(Transformed::no(plan)) };
    if let Some(scan) =
        plan.downcast_ref::<CollectionScanExec>().and_then(|scan| scan.with_first_partners(needed.clone()))
    {
        return Ok(Transformed::yes(Arc::new(scan)));
    }
    let keeps_rows = role(&plan) == Role::Projects || is_transparent(&plan);
    let below = keeps_rows.then(|| of_input(&plan, 0, Some(needed))).flatten();
    plan.map_children(|input| pushed_for_keys(input, below.clone()))
}

/// The rows that an operator needs from one of its inputs to produce the `needed` rows.
fn of_input(plan: &Arc<dyn ExecutionPlan>, input: usize, needed: Option<Needed>) -> Option<Needed> {
    if let Some(rows) = plan.fetch() {
        return of_limited(plan, rows);
    }
    if let Some(windows) = windows_of(plan) {
        return of_windowed(windows, needed?);
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return of_aggregated(aggregate, needed);
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return of_joined(join, input, needed);
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let (needed, outputs) = (needed?, outputs_of(projection));
        return translated(needed, |key| substitute(key.clone(), &outputs).ok());
    }
    let keeps_rows = matches!(role(plan), Role::Passes | Role::Moves | Role::Unites | Role::Sorts);
    // A sort in between may decide the order of equal rows.
    let is_sort = role(plan) == Role::Sorts;
    needed
        .filter(|_| keeps_rows)
        .map(|needed| Needed { has_more_keys: needed.has_more_keys || is_sort, ..needed })
}

/// The rows that an operator with a limit needs: the first in its own order, or in its input's order if it does not sort.
fn of_limited(plan: &Arc<dyn ExecutionPlan>, rows: usize) -> Option<Needed> {
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return Some(Needed::of_sort(sort.expr().to_vec(), rows));
    }
    let skips_nothing = plan.is::<LocalLimitExec>() || plan.is::<SortPreservingMergeExec>();
    let skip = plan.downcast_ref().map(GlobalLimitExec::skip).or(skips_nothing.then_some(0))?;
    let order = plan.children()[0].output_ordering()?.to_vec();
    Some(Needed { has_more_keys: true, ..Needed::of_sort(order, rows.saturating_add(skip)) })
}

fn translated(
    needed: Needed,
    below: impl Fn(&Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>>,
) -> Option<Needed> {
    needed.map(|key| Some(PhysicalSortExpr::new(below(&key.expr)?, key.options)))
}

/// A request for one row of each group, with the groups in any order.
fn one_of_each<'a>(
    keys: impl Iterator<Item = &'a Arc<dyn PhysicalExpr>>,
    order_by: Vec<PhysicalSortExpr>,
) -> Needed {
    let group_by = keys.cloned().map(PhysicalSortExpr::new_default).collect();
    Needed { group_by, groups: usize::MAX, order_by, has_more_keys: false, rows: 1 }
}

/// The keys by which the needed rows are sorted first, and the most values that these have. The first k rows have at most k.
fn leading_groups(needed: Needed) -> Option<(Vec<PhysicalSortExpr>, usize)> {
    let (keys, groups) = match needed.group_by.is_empty() {
        true => (needed.order_by, needed.rows),
        false => (needed.group_by, needed.groups),
    };
    (!keys.is_empty() && groups < usize::MAX).then_some((keys, groups))
}

fn of_aggregated(aggregate: &AggregateExec, needed: Option<Needed>) -> Option<Needed> {
    let keys = aggregate.group_expr().expr();
    if keys.is_empty() || !aggregate.group_expr().is_single() {
        return None;
    }
    let below = |key: &Arc<dyn PhysicalExpr>| match under_numeric_key(key) {
        // A numeric is grouped by its key, and an aggregate shows one of the group's values.
        Some(value) => {
            let call = value.downcast_ref::<Column>()?.index().checked_sub(keys.len())?;
            let shown = aggregate.aggr_expr().get(call).filter(|call| is_group_value(call))?.expressions();
            let mut keys = keys.iter().map(|(key, _)| key);
            keys.find(|key| under_numeric_key(key) == shown.first()).cloned()
        }
        None => Some(keys.get(key.downcast_ref::<Column>()?.index())?.0.clone()),
    };
    let groups = needed.and_then(|needed| translated(needed, below)).and_then(leading_groups);
    let each = deciding_order(aggregate).map(|order| one_of_each(keys.iter().map(|(key, _)| key), order));
    let Some((group_by, groups)) = groups else { return each };
    let is_by_all = keys.iter().all(|(key, _)| group_by.iter().any(|sorted| sorted.expr.eq(key)));
    let of_each = each.filter(|_| is_by_all).unwrap_or_else(|| Needed::of_sort(Vec::new(), usize::MAX));
    Some(Needed { group_by, groups, ..of_each })
}

/// Whether an aggregate shows a value that all rows of its group share.
fn is_group_value(call: &AggregateFunctionExpr) -> bool {
    call.fun().name() == "group_value"
}

/// The order in which the first row of a group determines an aggregate's whole result. `None` if it needs more rows.
pub(crate) fn deciding_order(aggregate: &AggregateExec) -> Option<Vec<PhysicalSortExpr>> {
    let order = |call: &Arc<AggregateFunctionExpr>| match (call.fun().name(), call.expressions().as_slice()) {
        (name @ ("min" | "max"), [value]) => {
            let options = SortOptions { descending: name == "max", nulls_first: false };
            Some(vec![PhysicalSortExpr::new(value.clone(), options)])
        }
        ("first_value", _) if !call.ignore_nulls() => Some(call.order_bys().to_vec()),
        _ => None,
    };
    if aggregate.mode().input_mode() != AggregateInputMode::Raw
        || aggregate.filter_expr().iter().any(Option::is_some)
    {
        return None;
    }
    let mut orders = aggregate.aggr_expr().iter().filter(|call| !is_group_value(call)).map(order);
    let first = orders.next().unwrap_or(Some(Vec::new()))?;
    orders.all(|other| other.as_ref() == Some(&first)).then_some(first)
}

fn of_joined(join: &HashJoinExec, input: usize, needed: Option<Needed>) -> Option<Needed> {
    let left = join.left().schema().fields().len();
    let columns = match (join.join_type(), input) {
        (JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark, 1) if join.filter().is_none() => {
            return Some(one_of_each(join.on().iter().map(|(_, key)| key), Vec::new()));
        }
        // Each row of this side is in the result at least once.
        (JoinType::Left, 0) => 0..left,
        (JoinType::Right, 1) => left..usize::MAX,
        _ => return None,
    };
    of_side(join, columns, needed?)
}

/// The rows that a join on one key needs among the right side's rows with a partner. Each is in the result at least once.
fn of_partners_in(join: &HashJoinExec, needed: Needed) -> Option<Needed> {
    let first = match join.join_type() {
        JoinType::Inner => join.left().schema().fields().len(),
        JoinType::RightSemi => 0,
        _ => return None,
    };
    let is_by_key = join.on().len() == 1
        && join.filter().is_none()
        && join.null_equality() == NullEquality::NullEqualsNothing;
    of_side(join, first..usize::MAX, needed).filter(|needed| is_by_key && needed.group_by.is_empty())
}

/// Rewrites the needed rows in terms of the join input that provides these columns.
fn of_side(join: &HashJoinExec, columns: Range<usize>, needed: Needed) -> Option<Needed> {
    translated(needed, |key| {
        let column = key.downcast_ref::<Column>()?;
        let at = join.projection.as_ref().map_or(column.index(), |kept| kept[column.index()]);
        columns.contains(&at).then(|| Arc::new(Column::new(column.name(), at - columns.start)) as _)
    })
}
