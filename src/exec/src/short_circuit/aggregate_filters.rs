//! Evaluates the arguments and sort keys of an aggregate or window function only for the rows that its FILTER accepts, because
//! other rows could make them fail. The rule runs after simplification and before the elimination of common subexpressions.

use super::failure::{Columns, Failure, failure};
use super::lazy::{is_lazy, lazy};
use crate::expressions::subqueries::has_subquery;
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quiver_functions::window_filter;

/// The rule that guards the arguments of a call with its FILTER.
#[derive(Debug)]
pub(crate) struct FiltersBeforeArguments;

impl OptimizerRule for FiltersBeforeArguments {
    fn name(&self) -> &str {
        "filters_before_arguments"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => in_node(plan),
            other => Ok(Transformed::no(other)),
        }
    }
}

fn in_node(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let original = node.clone();
    let columns = Columns::of(&original);
    let names = NamePreserver::new(&node);
    node.map_expressions(|expr| {
        let name = names.save(&expr);
        let guarded = expr.transform_down(|part| in_call(part, &columns))?;
        Ok(guarded.update_data(|expr| name.restore(expr)))
    })
}

fn in_call(call: Expr, columns: &dyn ExprSchema) -> Result<Transformed<Expr>> {
    let mut changed = false;
    let mut guard = |expr: &mut Expr, filter: &Expr| -> Result<()> {
        let can_fail = !is_lazy(expr) && expr.any_column_refs() && failure(expr, columns) > Failure::Never;
        if can_fail && !has_subquery(expr) && !has_subquery(filter) {
            *expr = of_filtered(expr.clone(), filter, columns)?;
            changed = true;
        }
        Ok(())
    };
    let call = match call {
        Expr::AggregateFunction(mut function) => {
            if let Some(filter) = function.params.filter.clone() {
                function.params.args.iter_mut().try_for_each(|arg| guard(arg, &filter))?;
                function.params.order_by.iter_mut().try_for_each(|key| guard(&mut key.expr, &filter))?;
            }
            Expr::AggregateFunction(function)
        }
        // The rows of a window are in order whether they are filtered or not.
        Expr::WindowFunction(mut function) => {
            if let Some((filter, args)) = window_filter(&mut function) {
                args.iter_mut().try_for_each(|arg| guard(arg, filter))?;
            }
            Expr::WindowFunction(function)
        }
        other => other,
    };
    Ok(if changed { Transformed::yes(call) } else { Transformed::no(call) })
}

fn of_filtered(expr: Expr, filter: &Expr, columns: &dyn ExprSchema) -> Result<Expr> {
    let field = expr.to_field(columns)?.1;
    let when = Case::new(None, vec![(Box::new(filter.clone()), Box::new(expr))], None);
    lazy(Expr::Case(when), false, Some(field), columns, &ExecutionProps::new())
}
