//! Makes a top-k sort by BM25 scores, or by their fusion, break ties as a search does, by shard and row id.
//!
//! All rows without a query word tie, and they may be the whole table. A sort that ordered them by their other columns would need
//! all of them for each page. With the order of the search, it needs only the first k, and a complete plan picks the same ones.
//!
//! ```text
//! Sort: score fetch=k          Projection: without shard and row
//!   Join                 =>      Sort: score, shard, row fetch=k
//!     docs                         Join
//!     authors                        docs, with shard and row
//!                                    authors
//! ```

use super::fusion::{is_fused_score, searched_score};
use super::keys::sorts_by;
use super::pattern::{NearestOrder, Pipeline};
use crate::bm25::Score;
use crate::expressions::columns::{Output, outputs_of};
use crate::operators::apply::LateralApplyExec;
use crate::operators::rounds::Step;
use crate::plan_nodes::{Expression, Plan, windows_of};
use crate::scan::CollectionScanExec;
use crate::scan::table::{ROW_COLUMN, SHARD_COLUMN};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use std::slice;
use std::sync::Arc;

/// A plan with the rows of a sort, in which it and its repetitions below break ties by row id. Returns `None` unless the query's
/// only key has a score, and the ids of the scored rows can reach the sort.
pub(super) fn with_ties_by_row_id(plan: &Plan) -> Result<Option<Plan>> {
    let Some(sort) = plan.downcast_ref::<SortExec>() else { return Ok(None) };
    let key = sort.expr().first();
    // A single search has this order anyway, and replaces its sort.
    if let Some(pipeline) = Pipeline::below(sort.input())?.filter(|it| it.members.is_none())
        && let Some(order) = NearestOrder::of(&pipeline.over_table(key.expr.clone())?, key.options.descending)
        && (!order.is_score() || pipeline.ranking(order, false)?.is_some())
    {
        return Ok(None);
    }
    // So has a fusion of searches.
    if is_fused_score(sort.input(), &key.expr)? {
        return Ok(None);
    }
    let Some(sorted) = sorted_with_ids(sort, &key.expr)? else { return Ok(None) };
    let schema = plan.schema();
    let outputs = columns(&schema, 0..schema.fields().len());
    let projected: Plan = Arc::new(ProjectionExec::try_new_with_schema_metadata(outputs, sorted, &schema)?);
    Ok((projected.schema() == schema).then_some(projected))
}

/// Whether the first key is followed by those that [`with_ties_by_row_id`] adds.
pub(super) fn breaks_ties_by_row_id(sort: &SortExec) -> bool {
    let names = sort.expr().iter().skip(1).map(|key| key.expr.downcast_ref::<Column>().map(Column::name));
    names.take(2).eq([Some(SHARD_COLUMN), Some(ROW_COLUMN)])
}

/// As [`with_ids`], for a sort by `key`. Its other keys may only keep the items of a set together, and follow the ids.
fn sorted_with_ids(sort: &SortExec, key: &Expression) -> Result<Option<Plan>> {
    let can_add_ids =
        sort.expr().get(1).map_or(Ok(true), |next| is_row_identity(&next.expr, sort.input()))?;
    if !can_add_ids || sort.preserve_partitioning() || !sorts_by(sort, key)? {
        return Ok(None);
    }
    let Some(input) = with_ids(sort.input(), key)? else { return Ok(None) };
    let (mut order, at) =
        (LexOrdering::from([sort.expr().first().clone()]), sort.input().schema().fields().len());
    let ids = columns(&input.schema(), at..at + 2);
    order.extend(ids.into_iter().map(|(id, _)| PhysicalSortExpr::new_default(id)));
    order.extend(sort.expr().iter().skip(1).cloned());
    Ok(Some(Arc::new(SortExec::new(order, input).with_fetch(sort.fetch()))))
}

/// Whether a key is the number that tells rows apart before their sets are expanded. Any order of the rows serves its purpose.
fn is_row_identity(key: &Expression, plan: &Plan) -> Result<bool> {
    match Step::of(plan, slice::from_ref(key))? {
        Some(step) => step.keys.first().map_or(Ok(false), |key| is_row_identity(key, step.input())),
        // Only the window that computes this number is a step for other keys.
        None => Ok(windows_of(plan).is_some() && key.is::<Column>() && Step::of(plan, &[])?.is_some()),
    }
}

/// The plan with two more columns at the end, which hold the shard and the id of the row that `key` scores.
fn with_ids(plan: &Plan, key: &Expression) -> Result<Option<Plan>> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let is_score = |call: &ScalarFunctionExpr| Score::of(call.fun()).is_some();
        let has_score = key.exists(|part| Ok(part.downcast_ref().is_some_and(is_score)))?;
        if !has_score || scan.lookup.is_some() || scan.limit().is_some() {
            return Ok(None);
        }
        return Ok(Some(Arc::new(scan.clone().with_row_ids()?)));
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return sorted_with_ids(sort, key);
    }
    if plan.is::<UnionExec>() {
        let inputs = plan.children().into_iter().map(|input| with_ids(input, key));
        return inputs.collect::<Result<Option<Vec<_>>>>()?.map(UnionExec::try_new).transpose();
    }
    let Some(step) = step_for_ids(plan, key)? else { return Ok(None) };
    let Some(input) = with_ids(step.input(), &step.keys[0])? else { return Ok(None) };
    let (schema, at) = (plan.schema(), step.input().schema().fields().len());
    let width = schema.fields().len();
    let (mut outputs, input) = match plan.downcast_ref::<ProjectionExec>() {
        Some(projection) => (outputs_of(projection), input),
        None => {
            let widened = over_ids(&step, input)?;
            if step.side == 1 || at == width {
                return Ok(Some(widened));
            }
            // The operator has put further columns after the ids.
            (columns(&widened.schema(), (0..at).chain(at + 2..width + 2)), widened)
        }
    };
    outputs.extend(columns(&input.schema(), at..at + 2));
    let schema = with_id_fields(&schema, width, &input.schema(), at);
    Ok(Some(Arc::new(ProjectionExec::try_new_with_schema_metadata(outputs, input, &schema)?)))
}

/// The operator of a step over an input that ends with the ids. Most operators derive their new schema themselves.
fn over_ids(step: &Step<'_>, input: Plan) -> Result<Plan> {
    let (below, at) = (input.schema(), step.input().schema().fields().len());
    let schema = || with_id_fields(&step.plan.schema(), at, &below, at);
    if let Some(apply) = step.plan.downcast_ref::<LateralApplyExec>() {
        Ok(Arc::new(apply.over_wider(input, schema())))
    } else if let Some(unnest) = step.plan.downcast_ref::<UnnestExec>() {
        let (lists, options) = (unnest.list_column_indices().to_vec(), unnest.options().clone());
        Ok(Arc::new(UnnestExec::new(input, lists, Vec::new(), schema(), options)?))
    } else {
        step.over(input)
    }
}

/// Inserts the fields of the ids, which begin at `from` in the schema `below`, at the position `to`.
fn with_id_fields(schema: &Schema, to: usize, below: &Schema, from: usize) -> SchemaRef {
    let fields = [&schema.fields()[..to], &below.fields()[from..from + 2], &schema.fields()[to..]].concat();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

/// The step through an operator that can pass on further columns of its input.
fn step_for_ids<'a>(plan: &'a Plan, key: &Expression) -> Result<Option<Step<'a>>> {
    if windows_of(plan).is_some() {
        let width = plan.children()[0].schema().fields().len();
        let reads_input = collect_columns(key).iter().all(|it| it.index() < width);
        let key = if reads_input { Some(key.clone()) } else { searched_score(plan, key)? };
        return Ok(key.map(|key| Step { plan, side: 0, keys: vec![key], keeps_rows: true }));
    }
    Step::of(plan, slice::from_ref(key))
}

fn columns(schema: &Schema, positions: impl Iterator<Item = usize>) -> Vec<Output> {
    let column = |at: usize| {
        let name = schema.field(at).name();
        (Arc::new(Column::new(name, at)) as Expression, name.clone())
    };
    positions.map(column).collect()
}
