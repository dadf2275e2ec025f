//! Finds and replaces the references of a subquery to outer rows. A name refers to the nearest enclosing query that has it.

use crate::expressions::subqueries::{has_subquery, subquery_of};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef};
use datafusion::error::Result;
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::logical_expr::expr::{Exists, InSubquery};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Subquery, Union, lit};
use std::sync::Arc;

/// The outer columns that `plan` reads.
pub(super) fn free(plan: &LogicalPlan) -> Vec<Column> {
    let mut found = Vec::new();
    collect(plan, &mut found);
    found
}

/// Whether neither a plan nor its subqueries read a table.
pub(super) fn reads_no_table(plan: &LogicalPlan) -> bool {
    let scan = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(_) => Ok(TreeNodeRecursion::Stop),
        _ => Ok(TreeNodeRecursion::Continue),
    };
    matches!(plan.apply_with_subqueries(scan), Ok(TreeNodeRecursion::Continue))
}

fn collect(plan: &LogicalPlan, found: &mut Vec<Column>) {
    // The closure never fails.
    let _ = plan.apply_expressions(|expr| {
        found.extend(free_in(expr, plan));
        Ok(TreeNodeRecursion::Continue)
    });
    if let LogicalPlan::Join(join) = plan {
        collect(&join.left, found);
        let lateral = free(&join.right).into_iter();
        found.extend(lateral.filter(|column| !join.left.schema().has_column(column)));
        return;
    }
    plan.inputs().into_iter().for_each(|input| collect(input, found));
}

/// The outer columns that an expression of the plan `of` refers to.
pub(super) fn free_in(expr: &Expr, of: &LogicalPlan) -> Vec<Column> {
    let mut found = Vec::new();
    // The closure never fails.
    let _ = expr.apply(|part| {
        if let Expr::OuterReferenceColumn(_, column) = part {
            found.push(column.clone());
        } else if let Some(subquery) = subquery_of(part) {
            let known = |column: &Column| of.inputs().iter().any(|input| input.schema().has_column(column));
            found.extend(free(&subquery.subquery).into_iter().filter(|column| !known(column)));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

/// Replaces each outer reference of a plan with the result of `replace`. A result of `None` leaves the reference unchanged.
pub(super) fn bound(
    plan: LogicalPlan,
    replace: &mut dyn FnMut(&Expr) -> Option<Expr>,
) -> Result<LogicalPlan> {
    Scopes { nearer: Vec::new(), replace }.plan(plan)
}

struct Scopes<'a> {
    /// The schemas of the scopes between a reference and the outer query. Their names hide the outer ones.
    nearer: Vec<DFSchemaRef>,
    replace: &'a mut dyn FnMut(&Expr) -> Option<Expr>,
}

impl Scopes<'_> {
    fn plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let plan = match plan {
            LogicalPlan::Join(mut join) => {
                join.left = Arc::new(self.plan(Arc::unwrap_or_clone(join.left))?);
                self.nearer.push(join.left.schema().clone());
                join.right = Arc::new(self.plan(Arc::unwrap_or_clone(join.right))?);
                self.nearer.pop();
                LogicalPlan::Join(join)
            }
            other => other.map_children(|input| self.plan(input).map(Transformed::yes))?.data,
        };
        if let LogicalPlan::Subquery(subquery) = plan {
            return Ok(unwrapped(subquery));
        }
        let inputs: Vec<DFSchemaRef> =
            plan.inputs().into_iter().map(|input| input.schema().clone()).collect();
        // The nodes above refer to an aggregate's results by their text, so names must be preserved.
        let names = NamePreserver::new(&plan);
        let filters = matches!(plan, LogicalPlan::Filter(_));
        let plan = plan.map_expressions(|expr| {
            let name = names.save(&expr);
            Ok(Transformed::yes(name.restore(self.expr(expr, &inputs, filters)?)))
        })?;
        with_own_schema(plan.data)
    }

    /// Rewrites an expression of a node with these inputs. `filters` says that the expression is a filter's condition.
    fn expr(&mut self, expr: Expr, inputs: &[DFSchemaRef], filters: bool) -> Result<Expr> {
        let bound = expr.transform_down(|part| match part {
            Expr::OuterReferenceColumn(_, ref column) => {
                let hidden = self.nearer.iter().any(|row| row.has_column(column));
                let value = if hidden { None } else { (self.replace)(&part) };
                Ok(match value {
                    Some(value) => Transformed::new(value, true, TreeNodeRecursion::Jump),
                    None => Transformed::no(part),
                })
            }
            Expr::ScalarSubquery(subquery) => {
                Ok(Transformed::yes(Expr::ScalarSubquery(self.subquery(subquery, inputs)?)))
            }
            Expr::Exists(exists) => {
                let subquery = self.subquery(exists.subquery, inputs)?;
                let exists = Exists { subquery, ..exists };
                // DataFusion supports an uncorrelated EXISTS only as a condition, not as a value.
                let is_value = !filters && free(&exists.subquery.subquery).is_empty();
                Ok(Transformed::yes(if is_value { counted(exists)? } else { Expr::Exists(exists) }))
            }
            Expr::InSubquery(within) => {
                let subquery = self.subquery(within.subquery, inputs)?;
                Ok(Transformed::yes(Expr::InSubquery(InSubquery { subquery, ..within })))
            }
            other => Ok(Transformed::no(other)),
        })?;
        Ok(bound.data)
    }

    fn subquery(&mut self, subquery: Subquery, inputs: &[DFSchemaRef]) -> Result<Subquery> {
        let outside = self.nearer.len();
        self.nearer.extend(inputs.iter().cloned());
        let plan = self.plan(Arc::unwrap_or_clone(subquery.subquery));
        self.nearer.truncate(outside);
        Ok(current(Subquery { subquery: Arc::new(plan?), ..subquery }))
    }
}

/// Recomputes a node's schema from its inputs and expressions.
pub(crate) fn with_own_schema(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        // DataFusion does not recompute the schema of a union.
        LogicalPlan::Union(union) => Union::try_new_with_loose_types(union.inputs).map(LogicalPlan::Union),
        other => other.recompute_schema(),
    }
}

/// Rewrites EXISTS as a comparison of a count with zero.
fn counted(exists: Exists) -> Result<Expr> {
    let plan = Arc::unwrap_or_clone(exists.subquery.subquery);
    let rows = count(lit(1)).alias("__rows");
    let plan = LogicalPlanBuilder::from(plan).limit(0, Some(1))?.aggregate(Vec::<Expr>::new(), vec![rows])?;
    let rows = Expr::ScalarSubquery(Subquery { subquery: Arc::new(plan.build()?), ..exists.subquery });
    Ok(if exists.negated { rows.eq(lit(0_i64)) } else { rows.gt(lit(0_i64)) })
}

/// Drops from a subquery's list of outer columns those that its plan no longer reads. DataFusion records the list once, when
/// it plans the subquery, and leaves out the columns of nested subqueries.
pub(super) fn current(subquery: Subquery) -> Subquery {
    let kept = free(&subquery.subquery);
    let is_free =
        |expr: &Expr| matches!(expr, Expr::OuterReferenceColumn(_, column) if kept.contains(column));
    let outer_ref_columns = subquery.outer_ref_columns.into_iter().filter(is_free).collect();
    Subquery { outer_ref_columns, ..subquery }
}

/// Makes a node's subqueries [`current`]. A subquery with a lateral join was recorded as reading the join's outer columns.
pub(super) fn with_current_subqueries(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut holds = false;
    plan.apply_expressions(|expr| {
        holds |= has_subquery(expr);
        Ok(if holds { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if !holds {
        return Ok(plan);
    }
    let names = NamePreserver::new(&plan);
    let renewed = |part: Expr| {
        Ok(match part {
            Expr::ScalarSubquery(subquery) => Transformed::yes(Expr::ScalarSubquery(current(subquery))),
            Expr::Exists(exists) => {
                Transformed::yes(Expr::Exists(Exists { subquery: current(exists.subquery), ..exists }))
            }
            Expr::InSubquery(within) => {
                let subquery = current(within.subquery);
                Transformed::yes(Expr::InSubquery(InSubquery { subquery, ..within }))
            }
            other => Transformed::no(other),
        })
    };
    let plan = plan.map_expressions(|expr| {
        let name = names.save(&expr);
        Ok(Transformed::yes(name.restore(expr.transform_up(renewed)?.data)))
    })?;
    Ok(plan.data)
}

/// The right side of a lateral join, without its subquery wrapper if it no longer reads an outer row.
pub(super) fn unwrapped(subquery: Subquery) -> LogicalPlan {
    match free(&subquery.subquery).is_empty() {
        true => Arc::unwrap_or_clone(subquery.subquery),
        false => LogicalPlan::Subquery(subquery),
    }
}
