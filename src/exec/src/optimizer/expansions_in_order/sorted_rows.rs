//! Sorts the rows below expansions. A row may have no items, so the first k items can stem from any number of rows, and the sort cannot
//! simply take over the limit. It either sees only the rows that have items, or sorts further rows when they are read.

use super::path::{Path, is_exchange};
use crate::index_plans::first_rows::with_first_rows;
use crate::operators::rounds::{Round, Rounds, SortedRoundsExec, Step, candidates_for, has_volatile};
use crate::plan_nodes::{Expression, Plan, Role, is_transparent, role, windows_of};
use crate::scan::CollectionScanExec;
use crate::scan::constant_widths::generator;
use arrow::compute::SortOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use std::sync::Arc;

/// Each round may scan the whole table, so the first takes more rows than a small limit is likely to need, and few rounds follow it.
pub(super) const CANDIDATES_MIN: usize = 64;
const CANDIDATES_MAX: usize = 4_096;

/// The order by some keys, which have the first of the directions.
pub(super) fn ordering(keys: &[Expression], options: &[SortOptions]) -> Option<LexOrdering> {
    LexOrdering::new(keys.iter().zip(options).map(|(key, it)| PhysicalSortExpr::new(key.clone(), *it)))
}

/// The first rows of a plan, or all of them, in order and in one partition.
pub(super) fn sorted(order: &LexOrdering, fetch: Option<usize>, mut rows: &Plan) -> Plan {
    while is_exchange(rows) {
        rows = rows.children()[0];
    }
    let sort = SortExec::new(order.clone(), rows.clone());
    if rows.output_partitioning().partition_count() == 1 {
        return Arc::new(sort.with_fetch(fetch));
    }
    let runs: Plan = Arc::new(sort.with_preserve_partitioning(true).with_fetch(fetch));
    Arc::new(SortPreservingMergeExec::new(order.clone(), runs).with_fetch(fetch))
}

/// The rows at the end of a path that have at least one item in the result, if a filter can find them.
pub(super) fn with_items(path: &Path<'_>) -> Result<Option<Plan>> {
    let Some(has_items) = &path.has_items else { return Ok(None) };
    // The filter computes the lists a second time, and without the small batches that a projection gets for long values. A call with
    // effects counts as volatile.
    if is_volatile(has_items) || has_items.exists(|part| Ok(generator(part).is_some()))? {
        return Ok(None);
    }
    let rows: Plan = Arc::new(FilterExec::try_new(has_items.clone(), path.rows.clone())?);
    Ok(Some(rows))
}

/// The rows at the end of a path, sorted in rounds as they are read, for a limit of `k` items. Only the scan is repeated, so each row is
/// expanded at most once. Returns `None` unless the rows are those of one table.
pub(super) fn on_demand(path: &Path<'_>, options: &[SortOptions], k: usize) -> Result<Option<Plan>> {
    if !path.is_numbered {
        return in_rounds(path.rows, &path.keys, options, k);
    }
    // Each scan may number the rows differently, so they get their numbers once they are sorted.
    let number = path.keys.len() - 1;
    let is_last_key = |step: &Step<'_>| step.keys.len() == number && !options[number].descending;
    let window = Step::of(path.rows, &path.keys)?.filter(|_| windows_of(path.rows).is_some());
    let Some(window) = window.filter(is_last_key) else { return Ok(None) };
    in_rounds(window.input(), &window.keys, options, k)?.map(|rows| window.over(rows)).transpose()
}

fn in_rounds(rows: &Plan, keys: &[Expression], options: &[SortOptions], k: usize) -> Result<Option<Plan>> {
    let Some(order) = ordering(keys, options).filter(|_| is_table(rows) && !has_volatile(rows)) else {
        return Ok(None);
    };
    let first = candidates_for(k, 1, 1).max(CANDIDATES_MIN);
    // The copies of an operator must not share its state.
    let inputs = [first_rows(&order, first, rows)?, reset_plan_states(sorted(&order, None, rows))?];
    let rounds =
        Rounds { first, limit: CANDIDATES_MAX, search: None, widen: widened, execute: crate::spill::execute };
    Ok(SortedRoundsExec::new(inputs, order, rounds).splitting_ties().map(|it| Arc::new(it) as Plan))
}

/// Whether a plan only scans, filters and projects a table. It then has the same rows in each run, and a run is cheap.
fn is_table(plan: &Plan) -> bool {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scan.limit().is_none();
    }
    (matches!(role(plan), Role::Projects | Role::Filters) && plan.fetch().is_none() || is_transparent(plan))
        && is_table(plan.children()[0])
}

/// The plan of a round, which reads an ordered index if there is one.
fn first_rows(order: &LexOrdering, count: usize, rows: &Plan) -> Result<Plan> {
    with_first_rows(reset_plan_states(sorted(order, Some(count), rows))?)
}

/// The plan of a later round. It is made from the complete sort, whose scan has neither a limit nor a bound.
fn widened([_, complete]: [&Plan; 2], round: Round) -> Result<Option<Plan>> {
    let sort =
        complete.downcast_ref::<SortPreservingMergeExec>().map_or(complete, SortPreservingMergeExec::input);
    sort.downcast_ref::<SortExec>()
        .map(|sort| first_rows(sort.expr(), round.candidates, sort.input()))
        .transpose()
}
