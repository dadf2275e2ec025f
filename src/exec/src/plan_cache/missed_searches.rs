//! Finds the generic plans that sort a table by a distance, although a custom plan might search an index instead.
//!
//! The planner recognises a search whatever the query vector is. The values in the filter of a scan matter only if they choose a partial
//! index or a partition, or fix a sort key before the distance. Any other parameter can hide a search, as the weight in `$2 * distance`
//! does, whose sign decides the direction.

use super::Reuse;
use crate::bm25::Score;
use crate::expressions::distances::is_distance_function;
use crate::expressions::params::Param;
use crate::operators::apply::LateralApplyExec;
use crate::plan_nodes::{Expression, Plan, Role, SHARED_QUERY, has_expression, role};
use crate::scan::CollectionScanExec;
use crate::search::{SearchExec, computed};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{CaseExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_plan::sorts::sort::SortExec;

/// Whether an operator is a sort that finds the nearest rows by itself, and for which the values of an execution may allow a search.
pub(super) fn may_miss_search(plan: &Plan, reuse: Reuse) -> bool {
    let is_search = |node: &Plan| {
        Ok(node.is::<SearchExec>() || node.downcast_ref().is_some_and(LateralApplyExec::searches))
    };
    let Some(sort) = plan.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_some()) else {
        return false;
    };
    !has_mixed_score(sort)
        && measures(plan)
        && !plan.exists(is_search).unwrap_or_default()
        && scans_table(plan, reuse)
        && has_deciding_parameter(plan, has_leading_key(sort))
}

/// Whether another key precedes the distance in a sort. A filter may leave that key only one value.
fn has_leading_key(sort: &SortExec) -> bool {
    let first = computed(&sort.expr().first().expr, sort.input());
    sort.expr().len() > 1 && !has_part(&first, |part| distance_operands(part).is_some())
}

/// Whether the first key of a sort combines a distance with another column, as `distance - $2 * popularity` does. No search has that order.
fn has_mixed_score(sort: &SortExec) -> bool {
    let (mut has_distance, mut has_column) = (false, false);
    let visited = computed(&sort.expr().first().expr, sort.input()).apply(|part| {
        let is_distance = distance_operands(part).is_some();
        has_distance |= is_distance;
        has_column |= part.is::<Column>();
        Ok(if is_distance || is_chosen_by_parameter(part) {
            TreeNodeRecursion::Jump
        } else {
            TreeNodeRecursion::Continue
        })
    });
    let mut rows = sort.input();
    while role(rows) == Role::Projects {
        rows = rows.children()[0];
    }
    visited.is_ok() && has_distance && has_column && !may_have_constant_column(rows)
}

/// Whether a plan computes a distance that a search could order by.
fn measures(plan: &Plan) -> bool {
    // A bound on a distance is no order.
    if plan.is::<SearchExec>() || plan.is::<CollectionScanExec>() {
        return false;
    }
    // No value of a parameter makes a search of the distance between two stored vectors.
    let has_query =
        |operands: &[Expression]| operands.iter().any(reads_no_column) || may_have_constant_column(plan);
    has_expression(plan, |expr| has_part(expr, |part| distance_operands(part).is_some_and(has_query)))
        || plan.children().into_iter().any(measures)
}

/// Whether a plan reads a table that a search could read in its place. No search replaces a lookup by key. An exact search of some rows
/// of a table gains too little to pay for a plan for each outer row.
fn scans_table(plan: &Plan, reuse: Reuse) -> bool {
    let Some(scan) = plan.downcast_ref::<CollectionScanExec>() else {
        return plan.name() != SHARED_QUERY && plan.children().into_iter().any(|it| scans_table(it, reuse));
    };
    let may_have_index = scan.table.is_partitioned() || scan.table.indexes.iter().any(|it| it.is_vector());
    let reads_all_rows = scan.predicate.is_none() && scan.join_keys.is_none();
    scan.lookup.is_none() && (reuse == Reuse::ForEachStatement || may_have_index || reads_all_rows)
}

/// Whether a plan has a parameter other than a query vector, or a value in a filter that cannot choose an index.
fn has_deciding_parameter(plan: &Plan, has_leading_key: bool) -> bool {
    fn is_in(expr: &Expression) -> bool {
        // The query of a BM25 score may name its index.
        let is_distance = distance_operands(expr).is_some()
            && expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| Score::of(call.fun()).is_none());
        let is_query = |operand: &Expression| {
            is_distance && reads_no_column(operand) && !has_part(operand, is_chosen_by_parameter)
        };
        is_parameter(expr) || expr.children().into_iter().any(|operand| !is_query(operand) && is_in(operand))
    }
    let Some(scan) = plan.downcast_ref::<CollectionScanExec>() else {
        return has_expression(plan, is_in)
            || plan.children().into_iter().any(|input| has_deciding_parameter(input, has_leading_key));
    };
    let chooses_index =
        scan.table.is_partitioned() || scan.table.indexes.iter().any(|it| it.predicate.is_some());
    (chooses_index || has_leading_key)
        && scan.predicate.as_ref().is_some_and(|it| has_part(it.expr(), is_parameter))
}

/// Whether a column of a plan, or of a plan below it, may be a constant once the parameters are known.
fn may_have_constant_column(plan: &Plan) -> bool {
    let may_be_constant =
        |expr: &Expression| is_of_parameters(expr) || has_part(expr, is_chosen_by_parameter);
    plan.exists(|node| Ok(role(node) == Role::Projects && has_expression(node, may_be_constant)))
        .unwrap_or(true)
}

/// Whether an expression is a CASE or a COALESCE of which parameters alone may choose one operand and drop the others.
fn is_chosen_by_parameter(expr: &Expression) -> bool {
    if let Some(case) = expr.downcast_ref::<CaseExpr>() {
        return match case.expr() {
            Some(operand) => is_of_parameters(operand),
            None => case.when_then_expr().iter().any(|(when, _)| has_parameter_outside_distances(when)),
        };
    }
    let coalesce = expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == "coalesce");
    coalesce.is_some_and(|call| call.args().iter().rev().skip(1).any(is_of_parameters))
}

fn has_parameter_outside_distances(expr: &Expression) -> bool {
    is_parameter(expr)
        || distance_operands(expr).is_none()
            && expr.children().into_iter().any(has_parameter_outside_distances)
}

fn distance_operands(expr: &Expression) -> Option<&[Expression]> {
    expr.downcast_ref::<ScalarFunctionExpr>()
        .filter(|call| is_distance_function(call.fun()))
        .map(|call| call.args())
}

fn is_parameter(expr: &Expression) -> bool {
    Param::of(expr).is_some()
}

fn is_of_parameters(expr: &Expression) -> bool {
    reads_no_column(expr) && has_part(expr, is_parameter)
}

fn reads_no_column(expr: &Expression) -> bool {
    collect_columns(expr).is_empty()
}

fn has_part(expr: &Expression, test: impl Fn(&Expression) -> bool) -> bool {
    expr.exists(|part| Ok(test(part))).unwrap_or(true)
}
