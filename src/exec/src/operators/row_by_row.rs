//! Passes one row at a time to functions with side effects, where a whole batch would change the result. `WHERE
//! pg_try_advisory_lock(id) LIMIT 1` takes one lock, and `SELECT nextval('s'), currval('s')` returns two equal numbers in every
//! row.

use crate::expressions::effects::calls;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt, TryStreamExt};
use quiver_functions::Effect;
use std::fmt;
use std::sync::Arc;

/// The rule. It comes after limits have reached the filters.
#[derive(Debug)]
pub(crate) struct EffectsRowByRow;

impl PhysicalOptimizerRule for EffectsRowByRow {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let with_single_rows = |node: Arc<dyn ExecutionPlan>| {
            if !wants_single_rows(node.as_ref()) {
                return Ok(Transformed::no(node));
            }
            let mut input = node.children()[0].clone();
            // Each partition of a filter would go on to the limit by itself.
            let properties = input.properties();
            if node.is::<FilterExec>()
                && properties.partitioning.partition_count() > 1
                && properties.output_ordering().is_none()
            {
                input = Arc::new(CoalescePartitionsExec::new(input));
            }
            let input: Arc<dyn ExecutionPlan> = Arc::new(RowByRowExec { input });
            node.map_children(|_| Ok(Transformed::yes(input.clone())))
        };
        plan.transform_up(with_single_rows).map(|changed| changed.data)
    }

    fn name(&self) -> &str {
        "effects_row_by_row"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn wants_single_rows(node: &dyn ExecutionPlan) -> bool {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return filter.fetch().is_some() && calls(filter.predicate(), Effect::Changes);
    }
    node.downcast_ref::<ProjectionExec>().is_some_and(|projection| {
        let any_calls = |effect| projection.expr().iter().any(|output| calls(&output.expr, effect));
        any_calls(Effect::Observes) && any_calls(Effect::Changes)
    })
}

/// Passes on its input as batches of one row.
#[derive(Debug)]
struct RowByRowExec {
    input: Arc<dyn ExecutionPlan>,
}

impl DisplayAs for RowByRowExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for RowByRowExec {
    fn name(&self) -> &str {
        "RowByRowExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(RowByRowExec {
            input: children.into_iter().next().unwrap_or_else(|| self.input.clone()),
        }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = self.input.execute(partition, task)?;
        let rows = batches.map_ok(|batch| {
            futures::stream::iter(0..batch.num_rows()).map(move |row| Ok(batch.slice(row, 1)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())))
    }
}
