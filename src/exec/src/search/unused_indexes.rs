//! Explains why the rows of a table with a search index are sorted or compared one by one.

use super::SearchExec;
use super::pattern::{NearestOrder, is_constant, under_order};
use crate::expressions::distances::is_distance_function;
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::CollectionScanExec;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_plan::sorts::sort::SortExec;
use quiver_catalog::{Index, IndexMethod, Table};
use quiver_index::Metric;

/// Returns a line for each search in a plan that uses no index, although its table has one.
pub fn unused_indexes(plan: &Plan) -> Vec<String> {
    let mut lines = Vec::new();
    // The closure never fails.
    let _ = plan.apply(|node| {
        let of_sort = || why_sorted(node.downcast_ref()?);
        let line = node.downcast_ref().map_or_else(of_sort, SearchExec::why_exact);
        lines.extend(line.filter(|line| !lines.contains(line)));
        Ok(TreeNodeRecursion::Continue)
    });
    lines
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

fn why_sorted(sort: &SortExec) -> Option<String> {
    let (mut table, mut searches) = (None, false);
    let is_for_search =
        |it: &Index| matches!(it.method, IndexMethod::Vector { .. }) || it.text_index().is_some();
    let visited = sort.input().apply(|node| {
        searches |= node.is::<SearchExec>() || node.name() == "LateralApplyExec";
        // Rows that are found by their keys are too few for a search.
        let scan = node.downcast_ref::<CollectionScanExec>().filter(|scan| scan.lookup.is_none());
        table = table
            .take()
            .or(scan.map(|scan| scan.table.clone()).filter(|it| it.indexes.iter().any(is_for_search)));
        Ok(TreeNodeRecursion::Continue)
    });
    let table = visited.ok().and(table).filter(|_| !searches)?;
    let keys: Vec<Expression> = sort.expr().iter().map(|key| computed(&key.expr, sort.input())).collect();
    let first =
        keys.iter().position(|key| key.exists(|part| Ok(as_distance(part).is_some())).unwrap_or(false))?;
    let (inner, descending) = under_order(&keys[0], sort.expr().first().options.descending);
    let reason = match as_distance(inner) {
        _ if first > 0 => "the distance is not the first sort key",
        None => "the sort key does not simply rise or fall with one distance",
        Some(call) if !call.args().iter().any(is_constant) => {
            "the query is volatile or differs from row to row"
        }
        Some(_) if NearestOrder::of_call(inner, descending).is_none() => "the farthest rows are sorted first",
        Some(_) if sort.fetch().is_none() => "the sort has no LIMIT",
        Some(_) => "no index is on this expression, or an operator below the sort needs all rows",
    };
    Some(unused(&table, reason))
}

/// A sort key with the expressions that projections below have computed for it.
fn computed(key: &Expression, input: &Plan) -> Expression {
    match Step::of(input, std::slice::from_ref(key)) {
        Ok(Some(step)) => computed(&step.keys[0], step.input()),
        _ if let [below] = input.children()[..]
            && below.schema() == input.schema() =>
        {
            computed(key, below)
        }
        _ => key.clone(),
    }
}

fn as_distance(expr: &Expression) -> Option<&ScalarFunctionExpr> {
    expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| is_distance_function(call.fun()))
}
