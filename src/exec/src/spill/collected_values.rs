//! Finds the joins that copy collected values, such as the result of `string_agg`, for each partner of their row. No estimate tells how
//! long these values are, so such a join measures them, and then chooses the size of its batches.

use super::stand_in::{as_planned, window_functions};
use super::widths::longest_row;
use crate::operators::found_rows::of_stream;
use crate::plan_nodes::{Plan, Role, role};
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::windows::function_name;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::union::UnionExec;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quiver_base::batch_bytes;
use quiver_functions::is_collected;
use std::sync::Arc;

/// Whether the rows of a plan may have collected values.
fn has_collected(plan: &Plan) -> bool {
    let collects = |node: &Plan| {
        let node = as_planned(node);
        let calls = node.downcast_ref().map(AggregateExec::aggr_expr).unwrap_or_default();
        Ok(calls.iter().any(|call| is_collected(call.fun().name()))
            || window_functions(node).iter().any(|it| is_collected(function_name(it))))
    };
    has_varying_width(plan) && plan.exists(collects).unwrap_or_default()
}

fn has_varying_width(plan: &Plan) -> bool {
    plan.schema().fields().iter().any(|field| fixed_width(field.data_type()).is_none())
}

/// For each side of a join, whether it may have collected values.
pub(crate) fn sides_with_collected(join: &Plan) -> [bool; 2] {
    match join.children()[..] {
        [left, right] if role(join) == Role::Joins => [left, right].map(has_collected),
        _ => [false; 2],
    }
}

/// Whether the rows of a plan may have copies of long values, which a join or a window returns in small batches. An operator must not gather
/// them into larger ones.
pub(super) fn has_copies(plan: &Plan) -> bool {
    let may_be_long = |function: &Arc<dyn WindowExpr>| {
        function.field().is_ok_and(|it| fixed_width(it.data_type()).is_none_or(|bytes| bytes > VARYING_BYTES))
    };
    let copies = |node: &Plan| {
        Ok(sides_with_collected(node).contains(&true)
            || window_functions(as_planned(node)).iter().any(may_be_long))
    };
    has_varying_width(plan) && plan.exists(copies).unwrap_or_default()
}

/// The rows of a batch of a join that copies some rows and may use `bytes_max`. A single long row may have few partners or none, so
/// its copies may take more than a usual batch.
pub(super) fn batch_rows(rows: &[RecordBatch], bytes_max: usize) -> usize {
    const USUAL_BYTES: usize = 16 << 20;
    const LARGEST_BYTES: usize = 256 << 20;
    let count: usize = rows.iter().map(RecordBatch::num_rows).sum();
    let mean = rows.iter().map(batch_bytes).sum::<usize>() / count.max(1);
    let longest = rows.iter().map(longest_row).max().unwrap_or(0);
    let fitting = |bytes: usize, row_bytes: usize| bytes.min(bytes_max / 2) / row_bytes.max(1);
    fitting(USUAL_BYTES, mean).min(fitting(LARGEST_BYTES, longest)).max(1)
}

/// Begins to run a plan. Returns a plan with all its rows, and some of the first ones.
pub(super) async fn with_first_rows(
    plan: &Plan,
    task: &Arc<TaskContext>,
) -> Result<(Plan, Vec<RecordBatch>)> {
    let begin = |partition| Ok(Box::pin(plan.execute(partition, task.clone())?.peekable()));
    let mut partitions =
        (0..plan.output_partitioning().partition_count()).map(begin).collect::<Result<Vec<_>>>()?;
    let mut firsts: FuturesUnordered<_> = partitions.iter_mut().map(|rows| rows.as_mut().peek()).collect();
    let mut seen = Vec::new();
    while let Some(first) = firsts.next().await {
        if let Some(Ok(rows)) = first {
            seen.push(rows.clone());
        }
        // One partition of a join may wait until another one has been read to its end.
        if first.is_some() && !is_of_groups(plan) {
            break;
        }
    }
    drop(firsts);
    let partitions = partitions.into_iter().map(|rows| of_stream(rows.boxed(), plan));
    Ok((UnionExec::try_new(partitions.collect())?, seen))
}

fn is_of_groups(plan: &Plan) -> bool {
    match role(plan) {
        Role::Projects | Role::Filters | Role::Passes => is_of_groups(plan.children()[0]),
        _ => as_planned(plan).is::<AggregateExec>(),
    }
}
