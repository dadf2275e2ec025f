//! Runs a subquery that locks rows or changes something only if its branch of CASE, COALESCE, AND or OR is taken.
//!
//! DataFusion runs every uncorrelated subquery before its statement, so `coalesce((… FOR UPDATE), (… FOR UPDATE))` would lock two rows.
//! A choice that reads no column becomes one subquery instead, which runs the original ones in turn.

use super::{LateralApply, has_effects, is_correlated};
use crate::expressions::subqueries::{has_subquery, subquery_of};
use crate::plan_nodes::locks_rows;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Spans};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Operator, Projection, Subquery, lit};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct SubqueriesOnDemand;

impl AnalyzerRule for SubqueriesOnDemand {
    fn name(&self) -> &str {
        "subqueries_on_demand"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        let rewrite = |node: LogicalPlan| {
            let names = NamePreserver::new(&node);
            node.map_expressions(|expr| {
                if !has_subquery(&expr) {
                    return Ok(Transformed::no(expr));
                }
                let name = names.save(&expr);
                Ok(expr.transform_down(as_one_subquery)?.update_data(|expr| name.restore(expr)))
            })
        };
        match locks_rows(&plan) || has_effects(&plan) {
            true => plan.transform_up_with_subqueries(rewrite).data(),
            false => Ok(plan),
        }
    }
}

fn is_coalesce(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.name().starts_with("coalesce"))
}

fn as_one_subquery(expr: Expr) -> Result<Transformed<Expr>> {
    let is_choice = match &expr {
        Expr::BinaryExpr(both) => matches!(both.op, Operator::And | Operator::Or),
        other => matches!(other, Expr::Case(_)) || is_coalesce(other),
    };
    let acts = |part: &Expr| {
        Ok(subquery_of(part).is_some_and(|it| locks_rows(&it.subquery) || has_effects(&it.subquery)))
    };
    let needs_rows = |part: &Expr| {
        Ok(match part {
            Expr::ScalarSubquery(_) | Expr::Exists(_) => {
                subquery_of(part).is_some_and(|it| is_correlated(&it.subquery))
            }
            Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::Unnest(_) => true,
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) => true,
            other => other.is_volatile_node() && !is_coalesce(other) || subquery_of(other).is_some(),
        })
    };
    if !is_choice || !expr.exists(acts)? || expr.exists(needs_rows)? {
        return Ok(Transformed::no(expr));
    }
    let mut row = Row(LogicalPlanBuilder::empty(true).build()?);
    let value = row.evaluate(expr, &lit(true))?.alias("value");
    let subquery = Arc::new(LogicalPlan::Projection(Projection::try_new(vec![value], Arc::new(row.0))?));
    let subquery = Subquery { subquery, outer_ref_columns: Vec::new(), spans: Spans::new() };
    Ok(Transformed::new(Expr::ScalarSubquery(subquery), true, TreeNodeRecursion::Jump))
}

/// A condition that is tested only where `when` holds, and is false elsewhere.
fn within(when: &Expr, condition: Expr) -> Expr {
    let branch = (Box::new(when.clone()), Box::new(condition));
    Expr::Case(Case::new(None, vec![branch], Some(Box::new(lit(false)))))
}

/// A single row that gains a column for each subquery.
struct Row(LogicalPlan);

impl Row {
    /// Replaces the subqueries of an expression with columns. The expression is needed only if `when` holds.
    fn evaluate(&mut self, mut expr: Expr, when: &Expr) -> Result<Expr> {
        let is_coalesce = is_coalesce(&expr);
        let mut undecided = when.clone();
        match &mut expr {
            Expr::ScalarSubquery(value) => return self.run(&value.subquery, false, when),
            Expr::Exists(exists) => {
                let found = self.run(&exists.subquery.subquery, true, when)?;
                return Ok(if exists.negated { !found } else { found });
            }
            Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
                let left = self.replace(&mut both.left, when)?;
                let goes_on = if both.op == Operator::And { left.is_not_false() } else { left.is_not_true() };
                self.replace(&mut both.right, &within(when, goes_on))?;
            }
            Expr::ScalarFunction(call) if is_coalesce => {
                for argument in &mut call.args {
                    let value = self.replace(argument, &undecided)?;
                    undecided = within(&undecided, value.is_null());
                }
            }
            Expr::Case(case) => {
                let operand = case.expr.as_mut().map(|it| self.replace(it, when)).transpose()?;
                for (condition, value) in &mut case.when_then_expr {
                    let mut holds = self.replace(condition, &undecided)?;
                    if let Some(operand) = &operand {
                        holds = operand.clone().eq(holds);
                    }
                    self.replace(value, &within(&undecided, holds.clone().is_true()))?;
                    undecided = within(&undecided, holds.is_not_true());
                }
                if let Some(otherwise) = &mut case.else_expr {
                    self.replace(otherwise, &undecided)?;
                }
            }
            _ => return expr.map_children(|part| self.evaluate(part, when).map(Transformed::yes)).data(),
        }
        Ok(expr)
    }

    /// Applies [`Self::evaluate`] in place, and returns a copy of the result.
    fn replace(&mut self, expr: &mut Expr, when: &Expr) -> Result<Expr> {
        *expr = self.evaluate(std::mem::take(expr), when)?;
        Ok(expr.clone())
    }

    fn run(&mut self, subquery: &LogicalPlan, exists: bool, when: &Expr) -> Result<Expr> {
        let name = format!("__branch_{}", self.0.schema().fields().len());
        self.0 = LateralApply::of_value(std::mem::take(&mut self.0), subquery, exists, Some(when), &name)?;
        Ok(Expr::Column(Column::new_unqualified(name)))
    }
}
