//! Computes the keys of a sort once for each row, in a projection below it.
//!
//! With a limit, DataFusion's operator compares each batch with its current bound through an expression that repeats the keys. The first
//! key is then evaluated three or more times, which dominates a sort by a score, a rank or a JSON field. Without a limit, it concatenates
//! its batches before it evaluates the keys, so small input batches do not bound the copies of a long constant.

use super::copied_constants::needs_small_batches;
use super::row_counts::rows_read;
use super::stand_in::{Batches, Partition, StandInExec};
use super::{small_batches, with_fitting_batches};
use crate::expressions::columns::Output;
use crate::operators::found_rows::of_stream;
use crate::plan_nodes::{Expression, Plan};
use crate::scan::CollectionScanExec;
use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use futures::StreamExt;
use std::sync::Arc;

/// So few rows usually come in one batch, for which there is no bound yet.
const ROWS_MIN: usize = 1_024;

/// The operator that takes the place of a sort, if its keys are better computed before it.
pub(super) fn in_place_of(plan: &Plan) -> Result<Option<Plan>> {
    let Some(sort) = plan.downcast_ref::<SortExec>() else { return Ok(None) };
    // Only the planned operator updates the bound by which a scan skips rows.
    let is_bounded = |node: &Plan| {
        Ok(node.downcast_ref::<CollectionScanExec>().is_some_and(|scan| scan.sort_bound.is_some()))
    };
    let is_worthwhile = sort.expr().iter().any(|key| !key.expr.is::<Column>())
        && match sort.fetch() {
            Some(_) => rows_read(sort.input()) > ROWS_MIN && !sort.input().exists(is_bounded)?,
            None => needs_small_batches(sort),
        };
    Ok(is_worthwhile.then(|| StandInExec::over(plan.clone(), sorted_rows)))
}

/// Sorts the rows by further columns with their keys, and removes those columns again.
fn sorted_rows(Partition { planned, input, task, .. }: Partition) -> Result<Batches> {
    let Some(sort) = planned.downcast_ref::<SortExec>() else { return internal_err!("a sort is missing") };
    let column = |name: &str, at: usize| Arc::new(Column::new(name, at)) as Expression;
    let schema = sort.input().schema();
    let own: Vec<Output> = schema
        .fields()
        .iter()
        .enumerate()
        .map(|(at, it)| (column(it.name(), at), it.name().clone()))
        .collect();
    let (mut keyed, mut order) = (own.clone(), Vec::new());
    for key in sort.expr() {
        let name = format!("sort key {}", keyed.len());
        order.push(PhysicalSortExpr::new(column(&name, keyed.len()), key.options));
        keyed.push((key.expr.clone(), name));
    }
    let Some(order) = LexOrdering::new(order) else { return internal_err!("a sort has no key") };
    let keyed = ProjectionExec::try_new(keyed, small_batches::of(of_stream(input.boxed(), sort.input())))?;
    let sorted: Plan = Arc::new(SortExec::new(order, Arc::new(keyed)).with_fetch(sort.fetch()));
    // The keys may be far longer than the rows for which the batch size was chosen.
    let task = with_fitting_batches(&sorted, task);
    Ok(ProjectionExec::try_new(own, sorted)?.execute(0, task)?.boxed())
}
