//! Runs a subquery that locks rows, changes something or aggregates a table only if its branch of CASE, COALESCE, AND or OR is taken.
//!
//! DataFusion runs every uncorrelated subquery before its statement, so `coalesce((… FOR UPDATE), (… FOR UPDATE))` would lock two rows.
//! A choice that reads no column becomes one subquery instead, which runs the original ones in turn.

use super::guards::{Reach, SubqueryColumns, is_coalesce};
use super::{LateralApply, has_effects, is_correlated};
use crate::expressions::subqueries::{has_subquery, subquery_of};
use crate::plan_nodes::locks_rows;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Spans};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Operator, Projection, Subquery};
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
        plan.transform_up_with_subqueries(rewrite).data()
    }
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
    if !is_choice || !(may_skip_aggregate(&expr)? || expr.exists(acts)?) || expr.exists(needs_rows)? {
        return Ok(Transformed::no(expr));
    }
    let mut row = Row(LogicalPlanBuilder::empty(true).build()?);
    let value = row.with_values(expr, &Reach::ALL_ROWS)?.alias("value");
    let subquery = Arc::new(LogicalPlan::Projection(Projection::try_new(vec![value], Arc::new(row.0))?));
    let subquery = Subquery { subquery, outer_ref_columns: Vec::new(), spans: Spans::new() };
    Ok(Transformed::new(Expr::ScalarSubquery(subquery), true, TreeNodeRecursion::Jump))
}

/// Whether a CASE or COALESCE has a subquery that aggregates a table in a part that it may not evaluate. Cheaper subqueries are not
/// worth a plan of their own. A subquery must also make the choice, because planning folds any other choice that reads no column.
fn may_skip_aggregate(choice: &Expr) -> Result<bool> {
    let optional: Vec<&Expr> = match choice {
        Expr::Case(case)
            if case
                .expr
                .iter()
                .chain(case.when_then_expr.iter().map(|(when, _)| when))
                .any(|it| has_subquery(it)) =>
        {
            case.when_then_expr
                .iter()
                .map(|(_, then)| then)
                .chain(&case.else_expr)
                .map(AsRef::as_ref)
                .collect()
        }
        Expr::ScalarFunction(coalesce) if coalesce.args.first().is_some_and(has_subquery) => {
            coalesce.args.iter().skip(1).collect()
        }
        _ => Vec::new(),
    };
    let reads_table =
        |node: &LogicalPlan| node.exists(|below| Ok(matches!(below, LogicalPlan::TableScan(_))));
    let aggregates = |part: &Expr| match part {
        Expr::ScalarSubquery(it) => {
            it.subquery.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_)) && reads_table(node)?))
        }
        _ => Ok(false),
    };
    optional.into_iter().try_fold(false, |found, part| Ok(found || part.exists(aggregates)?))
}

/// A single row that gains a column for each subquery.
struct Row(LogicalPlan);

impl SubqueryColumns for Row {
    fn is_replaced_in(&self, expr: &Expr) -> bool {
        has_subquery(expr)
    }

    fn columns(&self) -> &DFSchema {
        self.0.schema()
    }

    fn column_for(&mut self, subquery: Expr, reach: &Reach) -> Result<Expr> {
        let Some(inner) = subquery_of(&subquery) else { return Ok(subquery) };
        let (name, exists) =
            (format!("__branch_{}", self.0.schema().fields().len()), matches!(subquery, Expr::Exists(_)));
        self.0 = LateralApply::of_value(
            std::mem::take(&mut self.0),
            &inner.subquery,
            exists,
            reach.when.as_ref(),
            &name,
        )?;
        let column = Expr::Column(Column::new_unqualified(name));
        Ok(if matches!(&subquery, Expr::Exists(it) if it.negated) { !column } else { column })
    }
}
