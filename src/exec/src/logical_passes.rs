//! Runs the logical rules. DataFusion repeats all rules until a pass changes nothing. Most statements read one table, and for
//! them a single pass over a few rules gives the same plan.

mod common_constants;
pub(crate) mod distinct_counts;
mod indexed_conditions;
mod input_sizes;
mod large_in;
pub(crate) mod late_columns;
mod parts_of_values;
mod passed_columns;
pub(crate) mod shared_columns;
mod shared_parts;
mod vector_views;

use crate::correlated::applied;
use crate::expressions::subqueries::has_subquery;
use crate::index_plans::min_max::extremes_of_expressions;
use crate::plan_nodes::{is_lock_rows, locks_rows};
use common_constants::with_constants_in_place;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, Extension, LogicalPlan};
use datafusion::optimizer::ApplyOrder;
use indexed_conditions::release_indexed_conditions;
use large_in::large_in_as_joins;
use std::sync::Arc;

/// The rules for a query of one table. A limit reaches the scan only after the filter has, and its rule runs a second time
/// to merge it with a sort.
pub(crate) const ONE_TABLE_RULES: [&str; 11] = [
    "simplify_expressions",
    "eliminate_duplicated_expr",
    "eliminate_filter",
    "eliminate_limit",
    "propagate_empty_relation",
    "push_down_filter",
    "push_down_limit",
    "push_down_limit",
    "filters_before_arguments",
    "common_sub_expression_eliminate",
    "optimize_projections",
];

/// The analyzer rules for subqueries and groups, which such a query does not have.
pub(crate) const IDLE_FOR_ONE_TABLE: [&str; 4] =
    ["subqueries_on_demand", "subqueries_after_settings", "operands_once", "resolve_grouping_function"];
/// The rules that only change a sort or a limit. Even an idle rule rebuilds every node.
pub(crate) const IDLE_WITHOUT_SORT_OR_LIMIT: [&str; 5] = [
    "sorts_before_volatile",
    "mark_volatile_values",
    "eliminate_duplicated_expr",
    "eliminate_limit",
    "push_down_limit",
];

/// Analyses and optimises a plan.
pub(crate) fn optimize(state: &SessionState, plan: &LogicalPlan) -> Result<LogicalPlan> {
    let optimized =
        if reads_one_table(plan) { with_few_rules(state, plan) } else { with_all_rules(state, plan) };
    with_constants_in_place(optimized?, plan)
}

/// Runs the rules for a query of one table.
fn with_few_rules(state: &SessionState, plan: &LogicalPlan) -> Result<LogicalPlan> {
    let sorts_or_limits =
        plan.exists(|node| Ok(matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Limit(_))))?;
    let applies = |name: &str| {
        !IDLE_FOR_ONE_TABLE.contains(&name)
            && (sorts_or_limits || !IDLE_WITHOUT_SORT_OR_LIMIT.contains(&name))
    };
    let mut analyzer = state.analyzer().clone();
    analyzer.rules.retain(|rule| applies(rule.name()));
    let mut plan = analyzer.execute_and_check(plan.clone(), state.config_options(), |_, _| {})?;
    for name in ONE_TABLE_RULES.into_iter().filter(|name| applies(name)) {
        // The session may have turned an optional rule off.
        let Some(rule) = state.optimizers().iter().find(|rule| rule.name() == name) else { continue };
        let rewrite = |node| rule.rewrite(node, state);
        let rewritten = match rule.apply_order() {
            Some(ApplyOrder::TopDown) => plan.transform_down(rewrite),
            Some(ApplyOrder::BottomUp) => plan.transform_up(rewrite),
            None => rewrite(plan),
        };
        plan = rewritten?.data;
    }
    Ok(plan)
}

/// Optimises a query that runs for each outer row.
pub(crate) fn optimized_for_rows(state: &SessionState, query: &LogicalPlan) -> Result<LogicalPlan> {
    shared_parts::with_shared_parts(optimized(state, query)?)
}

/// Optimises a query and the inner queries that run for each of its rows.
pub(crate) fn optimized(state: &SessionState, plan: &LogicalPlan) -> Result<LogicalPlan> {
    let changed = optimize(state, plan)?.transform_up_with_subqueries(|node| match applied(&node) {
        Some(apply) => {
            let node = Arc::new(apply.optimized(|inner| optimized_for_rows(state, inner))?);
            Ok(Transformed::yes(LogicalPlan::Extension(Extension { node })))
        }
        None => Ok(Transformed::no(node)),
    })?;
    Ok(changed.data)
}

/// Runs all rules, the rewrites that depend on the indexes and sizes of tables, and those that spare copies of long values.
fn with_all_rules(state: &SessionState, plan: &LogicalPlan) -> Result<LogicalPlan> {
    let plan = large_in_as_joins(state, plan)?;
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    let optimize = |plan| state.optimizer().optimize(plan, state, |_, _| {});
    let plan = extremes_of_expressions(state, optimize(plan)?)?;
    let plan = if plan.transformed { optimize(plan.data)? } else { plan.data };
    let plan = release_indexed_conditions(state, plan)?;
    let plan = plan.transform_data(|plan| distinct_counts::for_large_inputs(state, plan))?;
    let plan = if plan.transformed { optimize(plan.data)? } else { plan.data };
    // The other rules must see the vectors themselves, to turn distances into searches.
    let pruning = state.optimizers().iter().find(|rule| rule.name() == "optimize_projections");
    let plan = vector_views::through_joins(plan)?.transform_data(parts_of_values::below_expansions)?;
    match (plan, pruning) {
        (plan, Some(rule)) if plan.transformed => Ok(rule.rewrite(plan.data, state)?.data),
        (plan, _) => Ok(plan.data),
    }
}

/// Whether a plan is a select list, with perhaps WHERE, ORDER BY and LIMIT, over one table or none, and has no subquery.
fn reads_one_table(plan: &LogicalPlan) -> bool {
    let is_plain = |expr: &Expr| !has_subquery(expr);
    match plan {
        LogicalPlan::Limit(limit) => {
            // A limit needs several passes to get below locks.
            !matches!(*limit.input, LogicalPlan::Limit(_))
                && !locks_rows(&limit.input)
                && reads_one_table(&limit.input)
        }
        LogicalPlan::Projection(list) => list.expr.iter().all(is_plain) && reads_one_table(&list.input),
        LogicalPlan::Sort(sort) => {
            sort.expr.iter().all(|key| is_plain(&key.expr)) && reads_one_table(&sort.input)
        }
        LogicalPlan::Filter(filter) => is_plain(&filter.predicate) && is_source(&filter.input),
        _ if is_lock_rows(plan) => reads_one_table(plan.inputs()[0]),
        other => is_source(other),
    }
}

fn is_source(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::TableScan(_) | LogicalPlan::EmptyRelation(_))
}
