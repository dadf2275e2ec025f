//! Explains why the rows of a table with a search index are sorted or compared one by one.

use super::SearchExec;
use super::fusion::computes_fusion;
use super::keys::{computed, is_fixed};
use super::pattern::{NearestOrder, Pipeline, is_constant, under_order};
use crate::bm25::Score;
use crate::expressions::distances::is_distance_function;
use crate::operators::rounds::{SortedRoundsExec, TopKRoundsExec, has_volatile, is_repeatable};
use crate::plan_nodes::{Expression, Plan, Role, role, windows_of};
use crate::scan::CollectionScanExec;
use crate::short_circuit::inlined;
use crate::spill::as_planned;
use crate::spill::join::SpillingJoinExec;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::{PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::NestedLoopJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use quiver_base::SqlType;
use quiver_catalog::{Index, IndexMethod, Table};
use quiver_index::Metric;
use std::sync::Arc;

/// Returns a line for each search in a plan that uses no index, although its table has one.
pub fn unused_indexes(plan: &Plan) -> Vec<String> {
    let mut lines = Vec::new();
    collect_lines(plan, &mut lines);
    lines
}

fn collect_lines(node: &Plan, lines: &mut Vec<String>) {
    let planned = as_planned(node);
    let of_others = || planned.downcast_ref().map_or_else(|| why_all_rows(planned), why_sorted);
    let line = node.downcast_ref().map_or_else(of_others, SearchExec::why_exact);
    lines.extend(line.filter(|line| !lines.contains(line)));
    // The second input of rounds runs only if the first one has not found enough rows.
    let inputs = if node.is::<TopKRoundsExec>() || node.is::<SortedRoundsExec>() { 1 } else { usize::MAX };
    node.children().into_iter().take(inputs).for_each(|input| collect_lines(input, lines));
}

pub(super) fn unused(table: &Table, reason: &str) -> String {
    format!("No index searches {}: {reason}", table.name)
}

/// Why none of a table's vector indexes serves a metric, if it has any.
pub(super) fn unsuitable_indexes(table: &Table, wanted: Metric) -> Option<String> {
    let reason = |index: &Index| {
        let IndexMethod::Vector { metric, .. } = index.method else { return None };
        Some(match &index.predicate {
            _ if metric != wanted => format!("{} is for the {metric} distance, not {wanted}", index.name),
            Some(_) => format!("the filter does not imply the condition of {}", index.name),
            None => format!("{} is on another column or expression", index.name),
        })
    };
    let reasons: Vec<String> = table.indexes.iter().filter_map(reason).collect();
    (!reasons.is_empty()).then(|| unused(table, &reasons.join("; ")))
}

/// A table with a search index that a plan reads in full, unless the plan has a search.
fn scanned_table(plan: &Plan) -> Option<Arc<Table>> {
    let (mut table, mut searches) = (None, false);
    let is_for_search =
        |it: &Index| matches!(it.method, IndexMethod::Vector { .. }) || it.text_index().is_some();
    let visited = plan.apply(|node| {
        searches |= node.is::<SearchExec>() || node.name() == "LateralApplyExec";
        // Rows that are found by their keys are too few for a search.
        let scan = node.downcast_ref::<CollectionScanExec>().filter(|scan| scan.lookup.is_none());
        table = table
            .take()
            .or(scan.map(|scan| scan.table.clone()).filter(|it| it.indexes.iter().any(is_for_search)));
        Ok(TreeNodeRecursion::Continue)
    });
    visited.ok().and(table).filter(|_| !searches)
}

fn has_distance(expr: &Expression) -> bool {
    // The argument of an aggregate with a FILTER is inside a lazy function.
    expr.exists(|part| Ok(as_distance(part).is_some() || inlined(part)?.is_some_and(|it| has_distance(&it))))
        .unwrap_or(false)
}

/// Whether an expression has BM25 scores, and no other distances.
fn has_only_scores(expr: &Expression) -> bool {
    let has = |is_score: bool| {
        let is_kind = |call: &ScalarFunctionExpr| Score::of(call.fun()).is_some() == is_score;
        expr.exists(|part| Ok(as_distance(part).is_some_and(is_kind))).unwrap_or(false)
    };
    has(true) && !has(false)
}

/// Why an aggregate, a fusion or a join computes the distances of all rows.
fn why_all_rows(node: &Plan) -> Option<String> {
    let reason = if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        let reads_distance = |expr: &Expression| has_distance(&computed(expr, aggregate.input()));
        match aggregate.group_expr().expr().iter().any(|(key, _)| reads_distance(key)) {
            true => {
                "GROUP BY the distance needs all rows, as does DISTINCT unless the distance is the first sort key"
            }
            false
                if aggregate
                    .aggr_expr()
                    .iter()
                    .flat_map(|it| it.expressions())
                    .any(|it| reads_distance(&it)) =>
            {
                "an aggregate other than a lone min of the distance needs all rows"
            }
            false => return None,
        }
    } else if computes_fusion(node) {
        match is_repeatable(node) {
            false => "rrf ranks all rows that pass a volatile filter",
            true => {
                "rrf ranks all rows unless it has an indexed key and a LIMIT or a depth, and is the first sort key or has a bound"
            }
        }
    } else {
        let join = node.downcast_ref::<SpillingJoinExec>().map_or(node, |it| &it.join);
        let filter = join.downcast_ref::<NestedLoopJoinExec>()?.filter()?;
        has_distance(filter.expression())
            .then_some("the join compares all pairs of rows; a LATERAL subquery with ORDER BY and LIMIT searches for each row")?
    };
    Some(unused(&*scanned_table(node)?, reason))
}

fn why_sorted(sort: &SortExec) -> Option<String> {
    let table = scanned_table(sort.input())?;
    let is_varying = |key: &&PhysicalSortExpr| !is_fixed(&key.expr, sort.input()).unwrap_or(false);
    let order: Vec<_> = sort.expr().iter().filter(is_varying).collect();
    let keys: Vec<Expression> = order.iter().map(|key| computed(&key.expr, sort.input())).collect();
    let Some(first) = keys.iter().position(has_distance) else {
        let reason =
            "the sort key calls a function that cannot be inlined, as only a simple SQL function can";
        return keys
            .first()?
            .exists(|part| Ok(passes_vector_to_function(part, sort.input())))
            .ok()?
            .then(|| unused(&table, reason));
    };
    let (inner, descending) = under_order(&keys[0], order[0].options.descending);
    let reason = match as_distance(inner) {
        _ if first > 0 => "the distance is not the first sort key",
        None if has_only_scores(inner) && sort.fetch().is_none() => "the sort has no LIMIT",
        None if has_only_scores(inner) => {
            "the sort key must be a sum of BM25 scores, best first, each with an index and a positive factor that is the same for all rows"
        }
        None => "the sort key does not simply rise or fall with one distance",
        Some(call) if !call.args().iter().any(is_constant) => {
            "the query is volatile or differs from row to row"
        }
        Some(_) if NearestOrder::of_call(inner, descending).is_none() => "the farthest rows are sorted first",
        // A bound on the distance uses the index's codes.
        Some(_) if sort.fetch().is_none() && has_node(sort.input(), has_bound) => return None,
        Some(_) if sort.fetch().is_none() => "the sort has no LIMIT",
        // That line names the aggregate or the join.
        Some(_) if has_node(sort.input(), |node| why_all_rows(node).is_some()) => return None,
        Some(_) if has_volatile(sort.input()) => "a volatile function or a row lock must see all rows",
        Some(_) if has_node(sort.input(), |node| windows_of(as_planned(node)).is_some()) => {
            "a window function needs all rows"
        }
        Some(_)
            if has_node(sort.input(), |node| {
                matches!(role(node), Role::Joins) || node.is::<AggregateExec>()
            }) =>
        {
            "a join or an aggregate below the sort needs all rows, or no index is on this expression"
        }
        Some(_) => "no index on this expression and distance covers the rows of the query",
    };
    Some(unused(&table, reason))
}

fn has_bound(node: &Plan) -> bool {
    let filters = Pipeline::below(node).ok().flatten().map(|it| it.filters).unwrap_or_default();
    filters.iter().any(|filter| NearestOrder::of_bound(filter).is_some())
}

fn has_node(plan: &Plan, test: impl Fn(&Plan) -> bool) -> bool {
    plan.exists(|node| Ok(test(node))).unwrap_or(false)
}

/// Whether an expression calls a user-defined function with a constant vector.
fn passes_vector_to_function(expr: &Expression, input: &Plan) -> bool {
    let is_vector = |arg: &Expression| {
        let ty = arg.return_field(&input.schema()).ok().and_then(|field| SqlType::of_field(&field));
        is_constant(arg)
            && matches!(ty, Some(SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_)))
    };
    let call = expr.downcast_ref::<ScalarFunctionExpr>();
    call.is_some_and(|call| call.name().starts_with("user_function") && call.args().iter().any(is_vector))
}

fn as_distance(expr: &Expression) -> Option<&ScalarFunctionExpr> {
    expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| is_distance_function(call.fun()))
}
