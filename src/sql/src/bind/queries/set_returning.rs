//! Moves the calls of set-returning functions out of expressions into plan nodes. Calls side by side give their rows in step, and the
//! shorter sets are filled up with NULL. A call within another is evaluated first.

use crate::bind::build::{UniqueNames, collect, columns, contains, position_among, project, replace};
use datafusion::common::{Column, UnnestOptions};
use datafusion::logical_expr::builder::unnest_with_options;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_base::Result;
use quiver_types::from_datafusion;

/// Whether an expression calls a set-returning function.
pub(in crate::bind) fn has_set(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::Unnest(_)))
}

/// The plan with a column for each call in `exprs`, which then read these columns.
pub(super) fn lift_sets(mut plan: LogicalPlan, exprs: &mut [Expr]) -> Result<LogicalPlan> {
    loop {
        let mut calls = Vec::new();
        for expr in exprs.iter() {
            collect(expr, |part| matches!(part, Expr::Unnest(call) if !has_set(&call.expr)), &mut calls);
        }
        if calls.is_empty() {
            return Ok(plan);
        }
        let (mut names, mut outputs, mut lists) = (UniqueNames::beside(&plan), columns(&plan), Vec::new());
        for call in &calls {
            let Expr::Unnest(call) = call else { continue };
            let name = names.claim("set item");
            outputs.push(call.expr.as_ref().clone().alias(&name));
            lists.push(Column::new_unqualified(name));
        }
        let options = UnnestOptions::new().with_preserve_nulls(false);
        plan =
            unnest_with_options(project(plan, outputs)?, lists.clone(), options).map_err(from_datafusion)?;
        let mut position = position_among(&calls);
        for expr in exprs.iter_mut() {
            replace(expr, |part| position(part).map(|at| Expr::Column(lists[at].clone())))?;
        }
    }
}
