//! Puts long constants back in the places from which DataFusion has taken them.
//!
//! The elimination of common subexpressions makes a column of a parameter or a scalar subquery that is used twice. That column has a copy
//! of the value for each row, and the functions that read it cannot prepare the value once for all rows.

use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Stop};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use std::collections::HashMap;

/// DataFusion numbers the common subexpressions of a plan after this prefix.
const PREFIX: &str = "__common_expr_";

/// Rewrites an optimised plan. It is no rule, because the next pass of the optimizer would undo it.
pub(super) fn with_constants_in_place(plan: LogicalPlan, original: &LogicalPlan) -> Result<LogicalPlan> {
    // A column of the original that has such a name is the user's.
    if !has_common_columns(&plan)? || has_common_columns(original)? {
        return Ok(plan);
    }
    let mut constants: HashMap<String, Expr> = HashMap::new();
    let rewrite = |node: LogicalPlan| {
        let constant_of = |expr: &Expr| constants.get(&expr.try_as_col()?.name).cloned();
        let node = match constants.is_empty() {
            true => Transformed::no(node),
            false => {
                let names = NamePreserver::new(&node);
                node.map_expressions(|expr| {
                    let name = names.save(&expr);
                    let replace =
                        |part: Expr| Ok(constant_of(&part).map_or(Transformed::no(part), Transformed::yes));
                    Ok(expr.transform_up(replace)?.update_data(|expr| name.restore(expr)))
                })?
            }
        };
        node.transform_data(|node| match node {
            LogicalPlan::Projection(list) => without_constants(list, &mut constants),
            LogicalPlan::Window(_) if !constants.is_empty() => node.recompute_schema().map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        })
    };
    plan.transform_up_with_subqueries(rewrite).data()
}

fn has_common_columns(plan: &LogicalPlan) -> Result<bool> {
    let has_one = |node: &LogicalPlan| node.schema().fields().iter().any(|it| it.name().starts_with(PREFIX));
    Ok(plan.apply_with_subqueries(|node| Ok(if has_one(node) { Stop } else { Continue }))? == Stop)
}

/// Moves the long common constants of a select list into `constants`.
fn without_constants(
    list: Projection,
    constants: &mut HashMap<String, Expr>,
) -> Result<Transformed<LogicalPlan>> {
    let is_constant = |at: usize| {
        let (value, field) = (&list.expr[at], list.schema.field(at));
        field.name().starts_with(PREFIX)
            && fixed_width(field.data_type()).is_none_or(|bytes| bytes > VARYING_BYTES)
            && !value.any_column_refs()
            && !value.is_volatile()
    };
    if !(0..list.expr.len()).any(is_constant) {
        return Ok(Transformed::no(LogicalPlan::Projection(list)));
    }
    let (moved, kept): (Vec<usize>, Vec<usize>) = (0..list.expr.len()).partition(|at| is_constant(*at));
    constants.extend(
        moved.into_iter().map(|at| (list.schema.field(at).name().clone(), list.expr[at].clone().unalias())),
    );
    let kept = kept.into_iter().map(|at| list.expr[at].clone()).collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(kept, list.input)?)))
}
