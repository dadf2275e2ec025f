//! Runs a page of a search, or a hybrid search, for the single row of another relation from which it takes its query.
//!
//! In `FROM docs d, docs o WHERE o.id = 7 ORDER BY rrf(d.body <@> o.body, d.v <-> o.v) LIMIT 10`, the join has one row of `o` at most.
//! Everything from the join up to the limit can therefore run for that row, where the columns of `o` are constants. That includes further
//! joins, such as a `NOT EXISTS` for the documents that a user has seen.

use super::top_k_pushdown::{are_tables, is_one_row};
use crate::correlated::{for_one_row, with_outer_row};
use crate::expressions::distances::is_distance;
use crate::search::is_rank_fusion;
use datafusion::common::JoinType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, Join, LogicalPlan};

/// An operator, and the number of its input that leads to the join.
type Above<'a> = (&'a LogicalPlan, usize);

/// Returns `None` if the plan, which is a limit, is of another kind.
pub(super) fn searched_for_one_row(limit: &LogicalPlan, has_offset: bool) -> Result<Option<LogicalPlan>> {
    below(limit.inputs()[0], &mut vec![(limit, 0)], has_offset)
}

/// Looks for the join below the operators that have no rows if their input has none.
fn below<'a>(
    plan: &'a LogicalPlan,
    above: &mut Vec<Above<'a>>,
    has_offset: bool,
) -> Result<Option<LogicalPlan>> {
    let inputs = match plan {
        LogicalPlan::Projection(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Filter(_) => 0..1,
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner if let found @ Some(_) = for_its_row(join, above, has_offset)? => {
                return Ok(found);
            }
            JoinType::Inner => 0..2,
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => 0..1,
            _ => 0..0,
        },
        _ => 0..0,
    };
    for input in inputs {
        above.push((plan, input));
        if let found @ Some(_) = below(plan.inputs()[input], above, has_offset)? {
            return Ok(found);
        }
        above.pop();
    }
    Ok(None)
}

fn for_its_row(join: &Join, above: &[Above<'_>], has_offset: bool) -> Result<Option<LogicalPlan>> {
    let mut sides = [(&join.left, &join.right), (&join.right, &join.left)].into_iter();
    let Some((one, searched)) = sides.find(|(one, searched)| is_one_row(one) && are_tables(searched)) else {
        return Ok(None);
    };
    let exprs: Vec<Expr> = above.iter().flat_map(|(node, _)| node.expressions()).collect();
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
    let is_sorted = above.iter().any(|(node, _)| matches!(node, LogicalPlan::Sort(_)));
    let is_joined = above.iter().any(|(node, _)| matches!(node, LogicalPlan::Join(_)));
    // A plain first page by a distance is left to the rule for sorts, which keeps more of the query outside the lateral join.
    if !(is_sorted && has(&is_query) && (has_offset || is_joined || has(&is_rank_fusion)))
        || has(&is_subquery)
    {
        return Ok(None);
    }
    let Some(pairs) = with_outer_row(join, one, searched)? else { return Ok(None) };
    let over = |input: LogicalPlan, (node, at): &Above<'_>| {
        let (mut input, mut places) = (Some(input), 0..);
        let replaced =
            |old| Ok(Transformed::yes(input.take_if(|_| places.next() == Some(*at)).unwrap_or(old)));
        (*node).clone().map_children(replaced)?.data.recompute_schema()
    };
    for_one_row(one, above.iter().rev().try_fold(pairs, over)?).map(Some)
}
