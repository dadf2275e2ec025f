//! Finds the parameters that choose the order of a query with a limit, as in `ORDER BY CASE WHEN $1 = 'price' THEN price END`. Their
//! values are part of a plan, which then has only the chosen key, whose order an index may have.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort};

/// The parameters that decide a `CASE` in the keys of a top-k sort. Subqueries are left out, because they keep a plan for all values.
pub(super) fn parameters_that_choose_order(plan: &LogicalPlan) -> DfResult<Vec<String>> {
    let mut found = Vec::new();
    plan.apply(|node| {
        if matches!(node, LogicalPlan::Subquery(_)) {
            return Ok(TreeNodeRecursion::Jump);
        }
        if let LogicalPlan::Limit(limit) = node
            && limit.fetch.is_some()
            && let Some(sort) = sort_of(&limit.input)
        {
            for key in &sort.expr {
                collect(computed(&key.expr, &sort.input), &mut found)?;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn sort_of(plan: &LogicalPlan) -> Option<&Sort> {
    match plan {
        LogicalPlan::Sort(sort) => Some(sort),
        LogicalPlan::Projection(list) => sort_of(&list.input),
        _ => None,
    }
}

/// The expression of a key, which may be a column of a projection.
fn computed<'a>(key: &'a Expr, input: &'a LogicalPlan) -> &'a Expr {
    let (Expr::Column(column), LogicalPlan::Projection(list)) = (key, input) else { return key };
    list.schema.index_of_column(column).ok().and_then(|at| list.expr.get(at)).unwrap_or(key)
}

/// Collects the parameters of the operands and conditions of a `CASE` that read no column.
fn collect(key: &Expr, found: &mut Vec<String>) -> DfResult<()> {
    key.apply(|part| {
        let Expr::Case(case) = part else { return Ok(TreeNodeRecursion::Continue) };
        let deciding: Vec<&Expr> = match &case.expr {
            Some(operand) => vec![operand.as_ref()],
            None => case.when_then_expr.iter().map(|(when, _)| when.as_ref()).collect(),
        };
        for condition in deciding.into_iter().filter(|condition| !condition.any_column_refs()) {
            condition.apply(|inner| {
                if let Expr::Placeholder(param) = inner {
                    found.push(param.id.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
