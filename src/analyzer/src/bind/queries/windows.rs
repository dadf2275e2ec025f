//! Moves the calls of window functions out of expressions into plan nodes, one for each way in which the rows are partitioned and
//! sorted.

use super::input_order::{numbered_for, without_numbers};
use crate::bind::build::{UniqueNames, collect, column, position_among, replace};
use datafusion::logical_expr::{Expr, LogicalPlan, Window};
use quiver_base::Result;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Adds a column to the plan for each call in `exprs`, and rewrites `exprs` to read these columns.
pub(super) fn lift_windows(mut plan: LogicalPlan, exprs: &mut [Expr]) -> Result<LogicalPlan> {
    let mut calls = Vec::new();
    exprs.iter().for_each(|expr| collect(expr, |part| matches!(part, Expr::WindowFunction(_)), &mut calls));
    let keys = |call: &Expr| match call {
        Expr::WindowFunction(call) => (call.params.partition_by.clone(), call.params.order_by.clone()),
        _ => Default::default(),
    };
    let mut nodes: Vec<(_, Vec<Expr>)> = Vec::new();
    for call in calls {
        let own = keys(&call);
        match nodes.iter_mut().find(|(known, _)| *known == own) {
            Some((_, calls)) => calls.push(call),
            None => nodes.push((own, vec![call])),
        }
    }
    // Windows without keys come first and see the rows in the order of the input. Longer sorts serve the shorter ones after them.
    nodes.sort_by_key(|((partition, order), _)| {
        (partition.len() + order.len()).checked_sub(1).map(std::cmp::Reverse)
    });
    let mut names = UniqueNames::beside(&plan);
    for (_, calls) in nodes {
        let mut planned = calls.clone();
        let width = plan.schema().fields().len();
        let input = numbered_for(plan, &mut planned, false)?;
        let is_numbered = input.schema().fields().len() > width;
        let planned = planned.into_iter().map(|call| names.distinguish(call)).collect();
        plan = LogicalPlan::Window(Window::try_new(planned, Arc::new(input)).map_err(from_datafusion)?);
        if is_numbered {
            plan = without_numbers(plan)?;
        }
        let mut position = position_among(&calls);
        for expr in exprs.iter_mut() {
            replace(expr, |part| position(part).map(|at| column(&plan, width + at)))?;
        }
    }
    Ok(plan)
}
