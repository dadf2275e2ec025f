//! Traces sort keys and grouping keys down to the expressions and the table that they stem from.

use super::pattern::{Pipeline, is_constant, under_order};
use super::{FusionCandidatesExec, SearchExec};
use crate::expressions::columns::{ScanColumn, outputs_of, same, substitute};
use crate::expressions::distances::is_distance_function;
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::CollectionScanExec;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use quiver_catalog::Index;
use std::slice;

/// A sort key with the expressions that projections below have computed for it.
pub(crate) fn computed(key: &Expression, input: &Plan) -> Expression {
    match Step::of(input, slice::from_ref(key)) {
        Ok(Some(step)) => computed(&step.keys[0], step.input()),
        _ if let [below] = input.children()[..]
            && below.schema() == input.schema() =>
        {
            computed(key, below)
        }
        _ => key.clone(),
    }
}

/// Whether a key over a plan is a distance or a score, or follows the order of one. Two such values that are equal have the same sign.
pub(crate) fn is_ranking(key: &Expression, plan: &Plan) -> bool {
    let key = under_order(key, false).0;
    if let Some(call) = key.downcast_ref::<ScalarFunctionExpr>() {
        return is_distance_function(call.fun());
    }
    let Some(column) = key.downcast_ref::<Column>() else { return false };
    if let Some(search) = plan.downcast_ref::<SearchExec>() {
        return search.returns_ranking_at(column.index());
    }
    if plan.is::<FusionCandidatesExec>() {
        return column.index() + 1 == plan.schema().fields().len();
    }
    match (Step::of(plan, slice::from_ref(key)), plan.children().first()) {
        (Ok(Some(step)), _) => is_ranking(&step.keys[0], step.input()),
        (_, Some(input)) => {
            !plan.is::<UnionExec>() && input.schema() == plan.schema() && is_ranking(key, input)
        }
        _ => false,
    }
}

/// Whether `key` is the first key of a sort. The sort may read parts of it from projections below, which is where the optimizer
/// computes a repeated part, such as the score in `coalesce(score, 0)`.
pub(super) fn sorts_by(sort: &SortExec, key: &Expression) -> Result<bool> {
    let (mut key, mut first, mut input) = (key.clone(), sort.expr().first().expr.clone(), sort.input());
    while !same(&key, &first) {
        let Some(projection) = input.downcast_ref::<ProjectionExec>() else { return Ok(false) };
        let outputs = outputs_of(projection);
        (key, first, input) = (substitute(key, &outputs)?, substitute(first, &outputs)?, projection.input());
    }
    Ok(true)
}

/// Whether a sort ranks rows of which some were found by their keys.
pub(crate) fn sorts_looked_up_rows(sort: &SortExec) -> bool {
    let is_lookup =
        |node: &Plan| Ok(node.downcast_ref::<CollectionScanExec>().is_some_and(|scan| scan.lookup.is_some()));
    sort.expr().iter().any(|key| is_ranking(&key.expr, sort.input()))
        && sort.input().exists(is_lookup).unwrap_or_default()
}

/// Whether a key has the same value in all rows of a plan, as a constant has, or a column that a filter equates with one.
pub(super) fn is_fixed(key: &Expression, plan: &Plan) -> Result<bool> {
    if is_constant(key) {
        return Ok(true);
    }
    let Some((table, [key])) = over_table(plan, [key.clone()])? else { return Ok(false) };
    let equates = |filter: &Expression| {
        filter.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Eq).is_some_and(|it| {
            same(it.left(), &key) && is_constant(it.right())
                || same(it.right(), &key) && is_constant(it.left())
        })
    };
    Ok(is_constant(&key) || table.filters.iter().any(equates))
}

/// Whether all rows of a plan with the same `groups` stem from one row of the table that `key` reads.
pub(super) fn are_unique(groups: &[Expression], key: &Expression, plan: &Plan) -> Result<bool> {
    let (mut table, mut columns) = (None, Vec::new());
    for group in groups {
        let Some((found, [_, group])) = over_table(plan, [key.clone(), group.clone()])? else { continue };
        columns.extend(
            group.downcast_ref::<Column>().and_then(|it| found.scan.table_columns.get(it.index()).copied()),
        );
        table = Some(found.scan.table);
    }
    let Some(table) = table else { return Ok(false) };
    let is_grouped = |id| {
        columns.contains(&ScanColumn::Stored(id)) && table.columns.iter().any(|it| it.id == id && it.not_null)
    };
    let is_key =
        |index: &Index| index.is_strict_key() && index.columns.iter().all(|key| is_grouped(key.column));
    Ok(table.indexes.iter().any(is_key))
}

/// The rows of the table that the first key reads, and the keys over its columns. Returns `None` if a key reads another table.
fn over_table<const N: usize>(
    plan: &Plan,
    keys: [Expression; N],
) -> Result<Option<(Pipeline, [Expression; N])>> {
    if let Some(table) = Pipeline::below(plan)? {
        let keys = keys.into_iter().map(|key| table.over_table(key)).collect::<Result<Vec<_>>>()?;
        return Ok(keys.try_into().ok().map(|keys| (table, keys)));
    }
    let Some(step) = Step::of(plan, &keys)? else { return Ok(None) };
    let input = step.input();
    step.keys.try_into().map_or(Ok(None), |keys| over_table(input, keys))
}
