//! Runs a page of a search, or a hybrid search, for the single row of another relation from which it takes its query.
//!
//! In `FROM docs d, docs o WHERE o.id = 7 ORDER BY rrf(d.body <@> o.body, d.v <-> o.v) LIMIT 10`, the join has one row of `o` at most.
//! Everything from the join up to the limit can therefore run for that row, where the columns of `o` are constants.

use super::top_k_pushdown::{are_tables, is_one_row};
use crate::correlated::{for_one_row, with_outer_row};
use crate::expressions::distances::is_distance;
use crate::search::is_rank_fusion;
use datafusion::common::JoinType;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Returns `None` if the plan, which is a limit, is of another kind.
pub(super) fn searched_for_one_row(limit: &LogicalPlan, has_offset: bool) -> Result<Option<LogicalPlan>> {
    let (mut above, mut plan) = (vec![limit], limit.inputs()[0]);
    while matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_)) {
        above.push(plan);
        plan = plan.inputs()[0];
    }
    let LogicalPlan::Join(join) = plan else { return Ok(None) };
    let mut sides = [(&join.left, &join.right), (&join.right, &join.left)].into_iter();
    let Some((one, searched)) = sides.find(|(one, searched)| is_one_row(one) && are_tables(searched)) else {
        return Ok(None);
    };
    let exprs: Vec<Expr> = above.iter().flat_map(|node| node.expressions()).collect();
    let has = |test: &dyn Fn(&Expr) -> bool| {
        exprs.iter().any(|it| it.exists(|part| Ok(test(part))).unwrap_or(false))
    };
    let is_query = |part: &Expr| {
        matches!(part, Expr::ScalarFunction(_))
            && is_distance(part)
            && part.column_refs().iter().any(|column| one.schema().has_column(column))
    };
    let is_subquery =
        |part: &Expr| matches!(part, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_));
    let is_sorted = above.iter().any(|node| matches!(node, LogicalPlan::Sort(_)));
    // A first page by a distance is left to the rule for sorts, which keeps more of the query outside the lateral join.
    if join.join_type != JoinType::Inner
        || !(is_sorted && has(&is_query) && (has_offset || has(&is_rank_fusion)))
        || has(&is_subquery)
    {
        return Ok(None);
    }
    let Some(pairs) = with_outer_row(join, one, searched)? else { return Ok(None) };
    let over = |input, node: &&LogicalPlan| node.with_new_exprs(node.expressions(), vec![input]);
    for_one_row(one, above.iter().rev().try_fold(pairs, over)?).map(Some)
}
