//! Sorts rows before an unnest or a lateral join expands them. Both keep the order of their input, so no item has to pass through a sort,
//! and a limit ends the expansion.
//!
//! ```text
//! Sort: id fetch=k          Limit: k
//!   LateralApply      =>      LateralApply
//!     rows                      Sort: id
//!                                 rows
//! ```
//!
//! `path.rs` finds the rows below the expansions, and `sorted_rows.rs` sorts no more of them than the limit needs.

mod path;
mod sorted_rows;

use crate::expressions::columns::{outputs_of, substitute};
use crate::joins::expected_rows;
use crate::operators::in_order::InOrderExec;
use crate::operators::rounds::{SortedRoundsExec, Step, TopKRoundsExec};
use crate::plan_nodes::{Expression, Plan, Role, is_transparent, role};
use crate::spill::widths::output_bytes;
use arrow::compute::SortOptions;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{ExecutionPlanProperties, replace_children_if_necessary};
use path::{Path, is_expansion};
use sorted_rows::{CANDIDATES_MIN, on_demand, ordering, sorted, with_items};
use std::sync::Arc;

/// Up to this many rows are expanded about as quickly as they are sorted, and may run inline.
const FEW_ROWS: usize = 1_000;
/// A row may be much wider than its items, so a sort holds rows in their place only up to this limit and this size.
const LIMIT_MAX: usize = 1_000;
const HELD_BYTES_MAX: usize = 4 << 20;
/// A limit saves little unless the input has this many times as many rows.
const ROWS_PER_WANTED_ROW: usize = 4;

/// The rule. It follows DataFusion's rules for sorts and limits, which do not know that an expansion needs its input in order. Searches
/// and pages have then been planned for the sort of the items.
#[derive(Debug)]
pub(crate) struct ExpansionsInOrder;

impl PhysicalOptimizerRule for ExpansionsInOrder {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        if !plan.exists(|node| Ok(is_expansion(node)))? {
            return Ok(plan);
        }
        rewritten(plan, false)
    }

    fn name(&self) -> &str {
        "expansions_in_order"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// What a sort asks of its input, apart from the keys, which change from operator to operator.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    options: &'a [SortOptions],
    fetch: Option<usize>,
    /// Whether the plan belongs to rounds, which already expand the first rows before they turn to the others.
    is_in_rounds: bool,
}

fn rewritten(plan: Plan, is_in_rounds: bool) -> Result<Plan> {
    let plan = in_place_of_sort(&plan, is_in_rounds)?.unwrap_or(plan);
    let is_in_rounds = is_in_rounds || plan.is::<TopKRoundsExec>() || plan.is::<SortedRoundsExec>();
    let inputs = plan.children().into_iter().map(|input| rewritten(input.clone(), is_in_rounds));
    let inputs = inputs.collect::<Result<Vec<_>>>()?;
    replace_children_if_necessary(plan, inputs)
}

fn in_place_of_sort(plan: &Plan, is_in_rounds: bool) -> Result<Option<Plan>> {
    let (sort, merge) = (plan.downcast_ref::<SortExec>(), plan.downcast_ref::<SortPreservingMergeExec>());
    let Some(order) = sort.map(SortExec::expr).or(merge.map(SortPreservingMergeExec::expr)) else {
        return Ok(None);
    };
    let (keys, options): (Vec<Expression>, Vec<SortOptions>) =
        order.iter().map(|key: &PhysicalSortExpr| (key.expr.clone(), key.options)).unzip();
    let (input, wanted) =
        (plan.children()[0], Wanted { options: &options, fetch: plan.fetch(), is_in_rounds });
    let items = if merge.is_some() {
        below_merge(input, &keys, wanted)?
    } else if is_single(plan) {
        first_items(input, &keys, wanted)?
    } else {
        None
    };
    if let Some(items) = items {
        return Ok(Some(InOrderExec::in_place_of(plan, items)));
    }
    if merge.is_some() || wanted.fetch.is_none() {
        return Ok(None);
    }
    let input = with_first_items(input, &keys, wanted)?;
    replace_children_if_necessary(plan.clone(), vec![input]).map(Some)
}

fn is_single(plan: &Plan) -> bool {
    plan.output_partitioning().partition_count() == 1
}

/// The input of a merge, with the [`first_items`] in place of the sort of each partition.
fn below_merge(plan: &Plan, keys: &[Expression], wanted: Wanted<'_>) -> Result<Option<Plan>> {
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        let is_same =
            plan.fetch() == wanted.fetch && ordering(keys, wanted.options).as_ref() == Some(sort.expr());
        return if is_same { first_items(sort.input(), keys, wanted) } else { Ok(None) };
    }
    let Some(step) = Step::of(plan, keys)?.filter(|_| role(plan) == Role::Projects) else { return Ok(None) };
    below_merge(step.input(), &step.keys, wanted)?.map(|input| step.over(input)).transpose()
}

/// The input of a sort with a limit that has to stay, because it merges the rounds or the branches of a search. Each of these returns
/// only its own first items.
fn with_first_items(plan: &Plan, keys: &[Expression], wanted: Wanted<'_>) -> Result<Plan> {
    if is_single(plan)
        && let Some(items) = first_items(plan, keys, wanted)?
    {
        return Ok(items);
    }
    let keys: Vec<Expression> = if let Some(outputs) = plan.downcast_ref::<ProjectionExec>().map(outputs_of) {
        keys.iter().map(|key| substitute(key.clone(), &outputs)).collect::<Result<_>>()?
    } else if plan.is::<TopKRoundsExec>() || role(plan) == Role::Unites || is_transparent(plan) {
        keys.to_vec()
    } else {
        return Ok(plan.clone());
    };
    let wanted = Wanted { is_in_rounds: wanted.is_in_rounds || plan.is::<TopKRoundsExec>(), ..wanted };
    let inputs = plan.children().into_iter().map(|input| with_first_items(input, &keys, wanted));
    replace_children_if_necessary(plan.clone(), inputs.collect::<Result<_>>()?)
}

/// The wanted rows of a plan, in order and in one partition, if a sort below its expansions can find them and is worthwhile.
fn first_items(plan: &Plan, keys: &[Expression], wanted: Wanted<'_>) -> Result<Option<Plan>> {
    let Some(path) = Path::of(plan, keys, wanted.options)? else { return Ok(None) };
    let Some(rows) = rows_in_order(&path, wanted)? else { return Ok(None) };
    let items = path.over(rows)?;
    Ok(Some(match wanted.fetch {
        Some(fetch) => Arc::new(LocalLimitExec::new(items, fetch)) as Plan,
        None => items,
    }))
}

/// The sorted rows at the end of a path. Returns `None` if it is better to sort the items.
fn rows_in_order(path: &Path<'_>, wanted: Wanted<'_>) -> Result<Option<Plan>> {
    let Some(order) = ordering(&path.keys, wanted.options) else { return Ok(None) };
    // A series may never end, and calls with effects must be made in the order of the result.
    let must_move = path.has_series() || path.has_effects() && !wanted.is_in_rounds;
    if let Some(k) = wanted.fetch {
        let skips_many = k <= LIMIT_MAX
            && !wanted.is_in_rounds
            && output_bytes(path.rows) <= HELD_BYTES_MAX / k.max(CANDIDATES_MIN)
            && expected_rows(path.rows)? > FEW_ROWS.max(k * ROWS_PER_WANTED_ROW);
        // A condition on the items may reject most of them, and all rows would then be sorted as well as expanded.
        if must_move || skips_many && !path.has_filter() {
            if let Some(rows) = with_items(path)? {
                return Ok(Some(sorted(&order, Some(k), &rows)));
            }
            if skips_many
                && !path.has_effects()
                && let Some(rows) = on_demand(path, wanted.options, k)?
            {
                return Ok(Some(rows));
            }
        }
    }
    Ok(must_move.then(|| sorted(&order, None, path.rows)))
}
