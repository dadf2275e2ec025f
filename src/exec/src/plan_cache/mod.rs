//! Generic plans: physical plans whose parameters are read from slots that are filled before each execution. A plan qualifies
//! only if its operators keep no state between executions, or drop it when they are reset. The cache of statement texts is in the
//! crate `sql`.

mod batched_rows;
mod generic;
pub(crate) mod inner_query;
mod inner_rows;
pub(crate) mod late_plans;
mod missed_searches;
pub(crate) mod pages;
pub(crate) mod recent_plans;
mod repeated_values;
mod reusable;
pub(crate) mod shared;
mod slots;
mod values;

use crate::operators::subqueries::SubqueriesExec;
use crate::plan_nodes::{Expression, Node, Plan, Role, has_expression, role};
use generic::{Execution, Scanned};
pub use generic::{GenericPlan, Rows};
use reusable::ReusablePlan;
pub use slots::Slot;
use values::has_volatile_values;

use crate::context::{BATCH_ROWS, Statement};
use crate::effects::shared_query::may_outlive_its_plan;
use crate::effects::waiting::{in_task_of_its_own, may_wait};
use crate::expressions::lists::OneOf;
use crate::expressions::params::Param;
use crate::inline::{self, Run};
use crate::logical_passes::late_columns::fetched_late;
use crate::logical_passes::optimized;
use crate::logical_passes::shared_columns::without_unread_columns;
use crate::recursion::short_recursion;
use crate::scalar::one_row::projected;
use crate::scan::CollectionScanExec;
use crate::scan::PARALLEL_SCAN_ROWS_MIN;
use crate::scan::key_lookup::KeyLookup;
use crate::scan::partitions::rough_rows;
use crate::search::{SearchExec, sorts_looked_up_rows};
use crate::simplify::has_count;
use crate::spill::copied_constants::{copies_too_much, may_copy_too_much};
use crate::spill::widths::{computed_bytes, wide_projections};
use crate::{Engine, QueryContext};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Case, Expr, LogicalPlan};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use quiver_base::{Error, Result};
use quiver_catalog::Table;
use quiver_functions::Properties;
use quiver_types::from_datafusion;

use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The inline executor projects all its rows at once, so their computed values must fit in this share of the memory limit.
const INLINE_SHARE: usize = 8;

impl Engine {
    /// Creates the generic plan of a query whose types are resolved and whose placeholders are typed. Also returns the slots to
    /// fill, in order. `expected` gives a slot's value in the next run. Returns `None` if the query needs a custom plan.
    pub async fn plan_generic(
        &self,
        state: &SessionState,
        plan: &LogicalPlan,
        expected: &(dyn Fn(&Slot) -> Option<ScalarValue> + Sync),
    ) -> Result<Option<(GenericPlan, Vec<Slot>)>> {
        if needs_custom_plan(plan).map_err(from_datafusion)? {
            return Ok(None);
        }
        let waits = may_wait(plan);
        let (bound, scorers) = self.with_scores(state, plan)?.unzip();
        let may_be_continued = has_node(plan, may_outlive_its_plan).map_err(from_datafusion)?;
        // The scorers hold the statement, and the statement would hold the plan.
        if may_be_continued && scorers.is_some() {
            return Ok(None);
        }
        let optimized = optimized(state, bound.as_ref().unwrap_or(plan)).map_err(from_datafusion)?;
        if optimized
            .exists(|node| Ok(parameters_may_remove(node) || parameters_choose_order(node)))
            .map_err(from_datafusion)?
        {
            return Ok(None);
        }
        let optimized = without_unread_columns(state, optimized).map_err(from_datafusion)?;
        let optimized = fetched_late(state, optimized).map_err(from_datafusion)?;
        let mut reusable = ReusablePlan::of(state, optimized, expected).await.map_err(from_datafusion)?;
        let plan = reusable.plan.clone();
        let mut scans = Vec::new();
        if !can_run_again(&plan, Reuse::ForEachStatement, &mut scans) {
            return Ok(None);
        }
        let context = state.config().get_extension::<QueryContext>();
        let context = context.ok_or_else(|| Error::internal("a statement without its context"))?;
        let scanned = |(table, in_parallel): (Arc<Table>, bool)| {
            let rows = rough_rows(context.as_ref(), &table)?;
            // The tasks of a partitioned table were chosen by its pruned size, which `fits` does not know.
            let is_large = state.config().target_partitions() > 1 && rows >= PARALLEL_SCAN_ROWS_MIN;
            let in_parallel = if table.is_partitioned() { is_large } else { in_parallel };
            Ok(Scanned { rows, table, in_parallel })
        };
        let scanned = scans.into_iter().map(scanned).collect::<Result<_>>()?;
        let depends_on_sizes = plan.exists(|node| Ok(depends_on_sizes(node))).map_err(from_datafusion)?;
        let ranked_lookups = ranked_lookups(&plan, false);
        let is_constant = reusable.parameters.is_empty() && !has_expression(&plan, is_volatile);
        let wide = wide_projections(&plan);
        let projection = plan.downcast_ref::<ProjectionExec>().filter(|_| !waits).cloned().map(Arc::new);
        reusable.plan = projection.as_ref().map_or(plan, |projection| projection.input().clone());
        let wanted = reusable.parameters.clone();
        let execution = match waits {
            true => Execution::InOwnTask,
            false if may_change_something(&reusable.plan) => Execution::Streamed,
            false => Execution::InlineFirst,
        };
        let projection_may_copy = projection.as_deref().is_some_and(|it| may_copy_too_much(it));
        let generic = GenericPlan {
            reusable,
            projection,
            constant: is_constant.then(OnceLock::new),
            execution,
            may_be_continued,
            wide,
            projection_may_copy,
            scorers,
            scanned,
            intermediate: context.intermediate_counts().collect(),
            depends_on_sizes,
            ranked_lookups,
            merge_joins: context.merge_joins(),
            tasks: state.config().target_partitions(),
        };
        Ok(Some((generic, wanted)))
    }

    /// Runs a plan for a statement, with one value for each slot. A `page` replaces [the plan's own](GenericPlan::page).
    pub fn run_generic(
        &self,
        generic: &GenericPlan,
        context: Arc<QueryContext>,
        values: Vec<ScalarValue>,
        page: Option<Range<usize>>,
    ) -> Result<Rows> {
        generic.reusable.fill(values);
        let paged = |plan: &Plan| match &page {
            Some(page) => pages::with_page(plan, page).map_err(from_datafusion),
            None => Ok(plan.clone()),
        };
        if let Some(scorers) = &generic.scorers {
            scorers.set_statement(Some(context.clone()));
        }
        let run = Run {
            others: short_recursion,
            loops: None,
            context: &context,
            memory: &self.runtime().memory_pool,
            task: &|| Arc::new(self.task(context.clone())),
        };
        let row_bytes: usize = generic.wide.iter().map(computed_bytes).sum();
        let copying = generic.projection.as_deref().filter(|_| generic.projection_may_copy);
        let is_too_wide = |rows: usize| copying.is_some_and(|it| copies_too_much(it, rows));
        // A cursor must not compute its rows, with their errors and effects, before they are fetched.
        if generic.execution == Execution::InlineFirst
            && !context.search.is_for_cursor
            && row_bytes * inline::SOURCE_ROWS_MAX <= self.memory().limit_bytes() / INLINE_SHARE
            && let Some(rows) =
                inline::rows(&paged(&generic.reusable.plan)?, &run).map_err(from_datafusion)?
            && !is_too_wide(rows.iter().map(|batch| batch.num_rows()).sum())
        {
            return generic.project(rows);
        }
        let mut plan = paged(&generic.reusable.restarted().map_err(from_datafusion)?)?;
        // The batches have to suit a projection of long values, so it becomes a part of the plan again.
        let mut projection = generic.projection.clone();
        if let Some(wide) = projection.take_if(|_| row_bytes > 0 || is_too_wide(BATCH_ROWS)) {
            plan = replace_children_if_necessary(wide, vec![plan]).map_err(from_datafusion)?;
        }
        let plan = self.fitted(plan, &context).map_err(from_datafusion)?;
        let rows = self.stream(plan, self.task(context)).map_err(from_datafusion)?;
        let rows = if generic.execution == Execution::InOwnTask { in_task_of_its_own(rows) } else { rows };
        let Some(projection) = projection else { return Ok(Rows::Stream(rows)) };
        let (schema, rows) = (projection.schema(), rows.map(move |batch| projected(&projection, &batch?)));
        Ok(Rows::Stream(Box::pin(RecordBatchStreamAdapter::new(schema, rows))))
    }
}

/// Whether a plan for larger tables could have other operators in place of this one.
fn depends_on_sizes(node: &Plan) -> bool {
    let has_distinct = |it: &AggregateExec| it.aggr_expr().iter().any(|call| call.is_distinct());
    role(node) == Role::Joins || node.is::<SubqueriesExec>() || node.downcast_ref().is_some_and(has_distinct)
}

/// Whether an analysed query has a part that cannot serve several executions.
fn needs_custom_plan(plan: &LogicalPlan) -> DfResult<bool> {
    // Each row would become a branch of a union, whose calls could come in another order.
    let is_volatile_list = |node: &LogicalPlan| {
        matches!(node, LogicalPlan::Values(list) if list.values.len() > 1) && has_volatile_values(node)
    };
    // Planning evaluates LIMIT and OFFSET.
    Ok(has_node(plan, is_volatile_list)? || has_count(plan, Expr::is_volatile)?)
}

/// Whether a query or one of its subqueries has a certain node.
fn has_node(plan: &LogicalPlan, is_wanted: impl Fn(&LogicalPlan) -> bool) -> DfResult<bool> {
    let visited = plan.apply_with_subqueries(|node| match is_wanted(node) {
        true => Ok(TreeNodeRecursion::Stop),
        false => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(visited == TreeNodeRecursion::Stop)
}

/// Whether a filter on parameters alone discards the result of an aggregate, as in the branch of a UNION that has another tag. A generic
/// plan would compute the aggregate first.
fn parameters_may_remove(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    split_conjunction(&filter.predicate).into_iter().any(is_of_parameters)
        && filter.input.exists(|it| Ok(matches!(it, LogicalPlan::Aggregate(_)))).unwrap_or_default()
}

/// Whether a top-k sort has a key such as `CASE WHEN $1 = 'new' THEN created END`. With the parameter's value, an index may have its order.
fn parameters_choose_order(node: &LogicalPlan) -> bool {
    let LogicalPlan::Sort(sort) = node else { return false };
    let is_chosen = |part: &Expr| match part {
        Expr::Case(Case { expr: Some(operand), .. }) => is_of_parameters(operand),
        Expr::Case(case) => case.when_then_expr.iter().any(|(when, _)| is_of_parameters(when)),
        _ => false,
    };
    // The key, and a parameter that it has twice, may be columns of a projection.
    let computed = |part: Expr| match (&part, sort.input.as_ref()) {
        (Expr::Column(column), LogicalPlan::Projection(list)) => {
            Ok(Transformed::yes(list.expr[list.schema.index_of_column(column)?].clone()))
        }
        _ => Ok(Transformed::no(part)),
    };
    let has_choice = |key: &Expr| key.clone().transform_up(computed)?.data.exists(|part| Ok(is_chosen(part)));
    sort.fetch.is_some() && sort.expr.iter().any(|key| has_choice(&key.expr).unwrap_or_default())
}

fn is_of_parameters(expr: &Expr) -> bool {
    !expr.any_column_refs() && expr.exists(|it| Ok(matches!(it, Expr::Placeholder(_)))).unwrap_or_default()
}

/// How often a plan runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reuse {
    ForEachStatement,
    ForEachRow,
}

/// Whether a plan can run again once its state is reset. Also collects the tables that it scans.
fn can_run_again(plan: &Arc<dyn ExecutionPlan>, reuse: Reuse, scanned: &mut Vec<(Arc<Table>, bool)>) -> bool {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        if scan.lookup.is_none() {
            scanned.push((scan.table.clone(), scan.partitions() > 1));
        }
        return true;
    }
    if let Some(search) = plan.downcast_ref::<SearchExec>() {
        return !search.needs_values_for_indexes()
            && search.children().into_iter().all(|child| can_run_again(child, reuse, scanned));
    }
    Node::of(plan).is_reusable
        && !missed_searches::may_miss_search(plan, reuse)
        // For the list of an outer row, a set for each batch costs less than a plan.
        && (reuse == Reuse::ForEachRow || !has_computed_list(plan))
        && plan.children().into_iter().all(|child| can_run_again(child, reuse, scanned))
}

/// The look-ups below the operators that keep the nearest rows. `is_ranked` says that there is one above the plan.
fn ranked_lookups(plan: &Plan, is_ranked: bool) -> Vec<Arc<KeyLookup>> {
    let ranks = |sort: &SortExec| sort.fetch().is_some() && sorts_looked_up_rows(sort);
    let is_ranked = is_ranked || plan.downcast_ref().is_some_and(ranks);
    let own =
        plan.downcast_ref::<CollectionScanExec>().filter(|_| is_ranked).and_then(|scan| scan.lookup.clone());
    plan.children().into_iter().flat_map(|input| ranked_lookups(input, is_ranked)).chain(own).collect()
}

/// Whether an operator compares rows with a list that it computes from parameters for each batch, while a custom plan makes a set of it
/// once. Scans do so by themselves, and so does a comparison with the list of a subquery or of a single parameter.
fn has_computed_list(plan: &Plan) -> bool {
    let is_of_parameters = |list: &Expression| {
        collect_columns(list).is_empty()
            && Param::of(list).is_none()
            && !list.exists(|it| Ok(it.is::<ScalarSubqueryExpr>())).unwrap_or(false)
    };
    let has_one = |expr: &Expression| OneOf::of(expr).is_some_and(|(_, list)| is_of_parameters(list));
    has_expression(plan, |expr| expr.exists(|part| Ok(has_one(part))).unwrap_or(true))
}

/// Whether any operator of a plan calls a function that must not be called twice in place of once.
fn may_change_something(plan: &Plan) -> bool {
    let may_change = |expr: &Expression| {
        Ok(expr
            .downcast_ref::<ScalarFunctionExpr>()
            .is_some_and(|call| !Properties::is_repeatable(call.fun())))
    };
    has_expression(plan, |expr| expr.exists(may_change).unwrap_or(true))
        || plan.children().into_iter().any(may_change_something)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests;
