//! Finds the lateral joins and correlated subqueries of a plan and replaces them with joins. It runs before the optimizer, which
//! would refuse most of them.

use super::guards::{Reach, SubqueryColumns};
use super::scope::{unwrapped, with_current_subqueries, with_own_schema};
use super::semi::rows_with;
use super::values::{Wider, has_correlated, reads_only};
use super::{LateralApply, columns_of, join, siblings};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, Sort as SortExpr};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Aggregate, Expr, Extension, Filter, LogicalPlan, Projection, Sort, Window};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rule that rewrites lateral joins and correlated subqueries.
#[derive(Debug)]
pub(crate) struct CorrelatedToJoins;

impl AnalyzerRule for CorrelatedToJoins {
    fn name(&self) -> &str {
        "correlated_to_joins"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        if !reads_outer_rows(&plan) {
            return Ok(plan);
        }
        let join = |node| {
            let node = without_wrappers(siblings::paired(&node)?.unwrap_or(node))?;
            Ok(match joined(&node)? {
                Some(joined) => Transformed::yes(joined),
                None => Transformed::yes(node),
            })
        };
        // A column that was NOT NULL may have become nullable.
        let renew = |node| with_own_schema(with_current_subqueries(node)?).map(Transformed::yes);
        plan.transform_down_up_with_subqueries(join, renew).data()
    }
}

/// Removes unneeded subquery wrappers. DataFusion puts one around the right side of a lateral join, and in other places too.
fn without_wrappers(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_right_side = |plan: &LogicalPlan| matches!(plan, LogicalPlan::Subquery(_));
    if !matches!(plan, LogicalPlan::Join(_) | LogicalPlan::SubqueryAlias(_))
        || !plan.inputs().into_iter().any(is_right_side)
    {
        return Ok(plan);
    }
    let plan = plan.map_children(|input| match input {
        LogicalPlan::Subquery(subquery) => Ok(Transformed::yes(unwrapped(subquery))),
        other => Ok(Transformed::no(other)),
    })?;
    Ok(plan.data)
}

/// Whether a plan has any outer reference.
fn reads_outer_rows(plan: &LogicalPlan) -> bool {
    let mut found = false;
    let visited = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= expr.exists(|part| Ok(matches!(part, Expr::OuterReferenceColumn(..))))?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    found || visited.is_err()
}

fn joined(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    match plan {
        LogicalPlan::Join(join) => join::without_subqueries(join),
        _ if !is_correlated(plan) => Ok(None),
        LogicalPlan::Filter(filter) => in_filter(filter).map(Some),
        LogicalPlan::Projection(projection) => in_projection(projection).map(Some),
        LogicalPlan::Aggregate(aggregate) => in_aggregate(aggregate).map(Some),
        LogicalPlan::Sort(sort) => in_sort(sort).map(Some),
        LogicalPlan::Window(window) => in_window(window).map(Some),
        _ => Ok(None),
    }
}

/// Whether an expression of a node with one input has a subquery that reads the input's row.
fn is_correlated(plan: &LogicalPlan) -> bool {
    let inputs = plan.inputs();
    let [input] = inputs.as_slice() else { return false };
    let mut found = false;
    // The closure never fails.
    let _ = plan.apply_expressions(|expr| {
        found |= has_correlated(expr, input);
        Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    found
}

/// Rewrites a filter. The uncorrelated conditions are applied first, so that no subquery runs for a row that they reject.
pub(super) fn in_filter(filter: &Filter) -> Result<LogicalPlan> {
    let (correlated, plain): (Vec<&Expr>, Vec<&Expr>) = split_conjunction(&filter.predicate)
        .into_iter()
        .partition(|condition| has_correlated(condition, &filter.input));
    let input = match conjunction(plain.into_iter().cloned()) {
        Some(plain) => LogicalPlan::Filter(Filter::try_new(plain, filter.input.clone())?),
        None => filter.input.as_ref().clone(),
    };
    let mut wider = Wider::new(input, "__scalar");
    let mut conditions = Vec::new();
    for condition in correlated {
        if let Some((subquery, negated)) = existence(condition)
            && reads_only(subquery, &wider.plan)
            && let Some(chosen) = rows_with(&wider.plan, subquery, negated)?
        {
            wider.plan = chosen;
            continue;
        }
        conditions.push(condition.clone());
    }
    let plan =
        match conjunction(conditions).map(|all| wider.with_values(all, &Reach::ALL_ROWS)).transpose()? {
            Some(conditions) => LogicalPlan::Filter(Filter::try_new(conditions, Arc::new(wider.plan))?),
            None => wider.plan,
        };
    columns_of(filter.input.schema(), plan)
}

/// The subquery of EXISTS and NOT EXISTS, and whether it is the latter.
fn existence(condition: &Expr) -> Option<(&LogicalPlan, bool)> {
    match condition {
        Expr::Exists(Exists { subquery, negated }) => Some((&subquery.subquery, *negated)),
        Expr::Not(inner) => existence(inner).map(|(subquery, negated)| (subquery, !negated)),
        _ => None,
    }
}

fn in_projection(projection: &Projection) -> Result<LogicalPlan> {
    let names = NamePreserver::new_for_projection();
    let mut wider = Wider::new(projection.input.as_ref().clone(), "__scalar");
    let mut exprs = Vec::with_capacity(projection.expr.len());
    for expr in &projection.expr {
        let name = names.save(expr);
        exprs.push(name.restore(wider.with_values(expr.clone(), &Reach::ALL_ROWS)?));
    }
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(wider.plan))?))
}

fn in_aggregate(aggregate: &Aggregate) -> Result<LogicalPlan> {
    let mut wider = Wider::new(aggregate.input.as_ref().clone(), "__scalar");
    let groups = with_values(&aggregate.group_expr, &mut wider)?;
    let aggregates = with_values(&aggregate.aggr_expr, &mut wider)?;
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(wider.plan), groups, aggregates)?))
}

fn in_sort(sort: &Sort) -> Result<LogicalPlan> {
    let mut wider = Wider::new(sort.input.as_ref().clone(), "__scalar");
    let key = |key: &SortExpr| {
        Ok(SortExpr { expr: wider.with_values(key.expr.clone(), &Reach::ALL_ROWS)?, ..key.clone() })
    };
    let expr = sort.expr.iter().map(key).collect::<Result<_>>()?;
    let sorted = LogicalPlan::Sort(Sort { expr, input: Arc::new(wider.plan), fetch: sort.fetch });
    columns_of(sort.input.schema(), sorted)
}

fn in_window(window: &Window) -> Result<LogicalPlan> {
    let mut wider = Wider::new(window.input.as_ref().clone(), "__scalar");
    let exprs = with_values(&window.window_expr, &mut wider)?;
    let plan = LogicalPlan::Window(Window::try_new(exprs, Arc::new(wider.plan))?);
    columns_of(&window.schema, plan)
}

/// Replaces the subqueries in expressions, and preserves the names by which the nodes above refer to them.
fn with_values(exprs: &[Expr], wider: &mut Wider) -> Result<Vec<Expr>> {
    let with_value = |expr: &Expr| {
        let name = expr.schema_name().to_string();
        let value = wider.with_values(expr.clone(), &Reach::ALL_ROWS)?;
        Ok(if value.schema_name().to_string() == name { value } else { value.alias(name) })
    };
    exprs.iter().map(with_value).collect()
}

/// Moves the conditions that read only the outer row below the subquery that runs for each row.
#[derive(Debug)]
pub(crate) struct FiltersBeforeSubqueries;

impl OptimizerRule for FiltersBeforeSubqueries {
    fn name(&self) -> &str {
        "filters_before_subqueries"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let changed = match &plan {
            LogicalPlan::Filter(filter) => filter_outer(filter)?,
            _ => None,
        };
        Ok(match changed {
            Some(changed) => Transformed::yes(changed),
            None => Transformed::no(plan),
        })
    }
}

fn filter_outer(filter: &Filter) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Extension(Extension { node }) = filter.input.as_ref() else { return Ok(None) };
    let Some(apply) = node.as_any().downcast_ref::<LateralApply>() else { return Ok(None) };
    let of_outer = |expr: &&Expr| {
        !expr.is_volatile() && expr.column_refs().iter().all(|column| apply.outer.schema().has_column(column))
    };
    let (below, above): (Vec<&Expr>, Vec<&Expr>) =
        split_conjunction(&filter.predicate).into_iter().partition(of_outer);
    let Some(below) = conjunction(below.into_iter().cloned()) else { return Ok(None) };
    let outer = LogicalPlan::Filter(Filter::try_new(below, Arc::new(apply.outer.clone()))?);
    let node = Arc::new(LateralApply { outer, ..apply.clone() });
    let joined = LogicalPlan::Extension(Extension { node });
    Ok(Some(match conjunction(above.into_iter().cloned()) {
        Some(above) => LogicalPlan::Filter(Filter::try_new(above, Arc::new(joined))?),
        None => joined,
    }))
}
