//! Makes every operator respond to cancellation. A task that an operator starts inherits its statement ([`check_interrupts`]).
//! Operators that multiply rows yield to the runtime between batches, so that the session notices a timeout or a disconnect. A
//! join whose condition is never true checks for interrupts as it evaluates the condition.

use arrow::datatypes::{DataType, FieldRef, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{
    CrossJoinExec, HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder,
};
use datafusion::physical_plan::unnest::UnnestExec;
use futures::future::BoxFuture;
use quiver_base::{Interruptible, check_interrupts, interrupt_flag, interruptible};
use quiver_types::to_datafusion;
use std::any::Any;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Makes the tasks that operators spawn inherit the interrupt flag of the spawning statement.
pub(crate) fn hand_on_interrupts() {
    // The tracer is set once for the process. A later call fails harmlessly.
    let _ = set_join_set_tracer(&HandsOn);
}

struct HandsOn;

impl JoinSetTracer for HandsOn {
    fn trace_future(
        &self,
        task: BoxFuture<'static, Box<dyn Any + Send>>,
    ) -> BoxFuture<'static, Box<dyn Any + Send>> {
        Box::pin(Interruptible::new(interrupt_flag(), task))
    }

    fn trace_block(
        &self,
        work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
    ) -> Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> {
        let flag = interrupt_flag();
        Box::new(move || interruptible(flag, work))
    }
}

/// The rule that makes plans cancellable. It comes after the rules that look for joins below other operators.
#[derive(Debug)]
pub(crate) struct Stops;

impl PhysicalOptimizerRule for Stops {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(stoppable).map(|changed| changed.data)
    }

    fn name(&self) -> &str {
        "stops"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn stoppable(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let changed: Option<Arc<dyn ExecutionPlan>> =
        if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
            let filter = join.filter().map(asking);
            Some(Arc::new(NestedLoopJoinExecBuilder::from(join).with_filter(filter).build()?))
        } else if let Some(join) = node.downcast_ref::<HashJoinExec>() {
            match join.filter() {
                Some(filter) => Some(Arc::new(join.builder().with_filter(Some(asking(filter))).build()?)),
                None => Some(node.clone()),
            }
        } else {
            (node.is::<CrossJoinExec>() || node.is::<UnnestExec>()).then(|| node.clone())
        };
    Ok(match changed {
        Some(node) => Transformed::yes(Arc::new(CooperativeExec::new(node))),
        None => Transformed::no(node),
    })
}

fn asking(filter: &JoinFilter) -> JoinFilter {
    let expr = Arc::new(Asking(filter.expression().clone()));
    JoinFilter::new(expr, filter.column_indices().to_vec(), filter.schema().clone())
}

/// Wraps an expression so that it fails once its statement is cancelled.
#[derive(Debug)]
pub(crate) struct Asking(pub(crate) Arc<dyn PhysicalExpr>);

impl PartialEq for Asking {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq(&other.0)
    }
}

impl Eq for Asking {}

impl Hash for Asking {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Display for Asking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PhysicalExpr for Asking {
    fn data_type(&self, input_schema: &Schema) -> Result<DataType> {
        self.0.data_type(input_schema)
    }

    fn nullable(&self, input_schema: &Schema) -> Result<bool> {
        self.0.nullable(input_schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        check_interrupts().map_err(to_datafusion)?;
        self.0.evaluate(batch)
    }

    fn return_field(&self, input_schema: &Schema) -> Result<FieldRef> {
        self.0.return_field(input_schema)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.0]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        let inner = children.into_iter().next().unwrap_or_else(|| self.0.clone());
        Ok(Arc::new(Asking(inner)))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_sql(f)
    }
}
