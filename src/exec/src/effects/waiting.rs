//! Runs a query that may block inside a function, as for a lock, without blocking its session.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use futures::StreamExt;
use quiver_functions::Properties;

/// Whether a query calls a function that waits inside: for a lock, or to sleep.
pub fn may_wait(plan: &LogicalPlan) -> bool {
    let is_waiting =
        |expr: &Expr| matches!(expr, Expr::ScalarFunction(call) if Properties::of(&call.func).waits);
    let mut found = false;
    let visited = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= expr.exists(|expr| Ok(is_waiting(expr)))?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    found || visited.is_err()
}

/// Reads a stream in another task, so that the session can meanwhile notice a cancel, a timeout or a disconnect.
pub fn in_task_of_its_own(mut stream: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let mut builder = RecordBatchReceiverStreamBuilder::new(stream.schema(), 1);
    let sender = builder.tx();
    builder.spawn(async move {
        while let Some(batch) = stream.next().await {
            if sender.send(batch).await.is_err() {
                break;
            }
        }
        Ok(())
    });
    builder.build()
}
