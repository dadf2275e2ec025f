//! The rules for [`LockRows`]: one that prepares its recheck, and one that moves conditions and limits below it.

use super::lock_rows::{LockRows, Rounds};
use super::recheck::Recheck;
use crate::correlated::{LateralApply, columns_of, is_correlated, is_repeatable};
use crate::expressions::subqueries::has_subquery;
use crate::plan_nodes::locks_rows;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, FetchType, Filter, Limit, LogicalPlan, SkipType, lit};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use quiver_base::LockWait;
use std::sync::Arc;

/// Records the input of each `LockRows` before other rules rearrange it. One that reads an outer row is prepared later, as part of the
/// query that runs for each such row.
#[derive(Debug)]
pub(crate) struct PrepareRechecks;

impl AnalyzerRule for PrepareRechecks {
    fn name(&self) -> &str {
        "prepare_rechecks"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        if !locks_rows(&plan) {
            return Ok(plan);
        }
        let prepare = |node: LogicalPlan| match LockRows::of(&node) {
            Some(locks) if locks.recheck.is_none() && !is_correlated(&node) => {
                prepared(locks).map(Transformed::yes)
            }
            _ => Ok(Transformed::no(node)),
        };
        plan.transform_up_with_subqueries(prepare).data()
    }
}

fn prepared(locks: &LockRows) -> Result<LogicalPlan> {
    let (recheck, input, mut reads) = Recheck::of(&locks.input, &locks.scans)?;
    reads.extend(locks.scans.iter().filter_map(|it| it.only_where.clone()));
    let mut prepared = LockRows { input, recheck: Some(recheck), reads, ..locks.clone() };
    locks.input.apply_with_subqueries(|node| node.apply_expressions(|expr| prepared.add_parameters(expr)))?;
    let rows = prepared.into_plan();
    // The further columns may stand among the others, if they come from the left side of a join.
    columns_of(locks.input.schema(), rows)
}

/// Moves the conditions and the limit of an outer query below the locks, so that only the rows that it takes are found and locked.
#[derive(Debug)]
pub(crate) struct NarrowLocks;

impl OptimizerRule for NarrowLocks {
    fn name(&self) -> &str {
        "narrow_locks"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let changed = match &plan {
            LogicalPlan::Filter(filter) => with_conditions(filter)?,
            LogicalPlan::Limit(limit) => match (limit.get_skip_type()?, limit.get_fetch_type()?) {
                (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) => {
                    with_limit(&limit.input, skip.saturating_add(fetch))?
                        .map(|input| LogicalPlan::Limit(Limit { input: Arc::new(input), ..limit.clone() }))
                }
                _ => None,
            },
            _ => None,
        };
        Ok(changed.map_or(Transformed::no(plan), Transformed::yes))
    }
}

fn filtered(condition: Option<Expr>, input: LogicalPlan) -> Result<LogicalPlan> {
    match condition {
        Some(condition) => Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(input))?)),
        None => Ok(input),
    }
}

fn with_conditions(filter: &Filter) -> Result<Option<LogicalPlan>> {
    let Some(locks) = LockRows::of(&filter.input).filter(|it| it.wanted.is_none()) else { return Ok(None) };
    let conditions = split_conjunction(&filter.predicate).into_iter().cloned();
    let (above, below): (Vec<Expr>, Vec<Expr>) =
        conditions.partition(|it| it.is_volatile() || has_subquery(it));
    let mut locks = locks.clone();
    let Some(recheck) = locks.recheck.as_mut().filter(|_| !below.is_empty()) else { return Ok(None) };
    recheck.conditions.extend(below.iter().cloned());
    for condition in &below {
        locks.add_parameters(condition)?;
        locks.reads.extend(condition.column_refs().into_iter().cloned());
    }
    locks.input = filtered(conjunction(below), locks.input)?;
    filtered(conjunction(above), locks.into_plan()).map(Some)
}

/// A plan whose `LockRows` stops after so many rows. `None` if there is nothing to change.
fn with_limit(plan: &LogicalPlan, wanted: usize) -> Result<Option<LogicalPlan>> {
    if matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_))
        || LateralApply::adds_value(plan)
    {
        let input = with_limit(plan.inputs()[0], wanted)?;
        return input
            .map(|input| plan.clone().map_children(|_| Ok(Transformed::yes(input.clone()))).data())
            .transpose();
    }
    let Some(locks) =
        LockRows::of(plan).filter(|it| it.recheck.is_some() && it.wanted.is_none_or(|it| it > wanted))
    else {
        return Ok(None);
    };
    let mut locks = LockRows { wanted: Some(wanted), ..locks.clone() };
    // Other workers of a queue hold the first rows. A query that waits loses only those that no longer qualify.
    let skips = locks.scans.iter().any(|it| it.wait == LockWait::Skip);
    let first_limit = wanted.saturating_add(if skips { wanted.saturating_mul(8).clamp(15, 256) } else { 3 });
    // A volatile input cannot run again.
    if let Some(fetch) =
        i64::try_from(first_limit).ok().filter(|_| locks.rounds.is_none() && is_repeatable(&locks.input))
    {
        let unlimited = Arc::new(locks.input);
        locks.input = LogicalPlan::Limit(Limit {
            skip: None,
            fetch: Some(Box::new(lit(fetch))),
            input: unlimited.clone(),
        });
        locks.rounds = Some(Rounds { first_limit, unlimited });
    }
    Ok(Some(locks.into_plan()))
}
