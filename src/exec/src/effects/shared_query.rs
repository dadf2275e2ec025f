//! A query that runs at most once in a statement, however often it is read: a volatile or materialized WITH query, a subquery that locks
//! rows, or a constant part of a correlated subquery. Its readers share the rows, and it runs only as far as one of them reads.

use super::keeping_order;
use crate::QueryContext;
use crate::context::{query_context, row_store, with_context};
use crate::correlated::calls_volatile;
use crate::plan_nodes::{Expression, Plan, SHARED_QUERY};
use crate::shared_rows::SharedResult;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchemaRef, Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties,
};
use futures::stream;
use quiver_base::{MemoryBudget, RowStore};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The logical node. No rule moves anything into it, so that all nodes with one id have the same rows.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd)]
pub(crate) struct SharedQuery {
    id: u64,
    spans_plans: bool,
    input: LogicalPlan,
}

/// A query that reads no outer row, as one whose rows are shared by all queries with this id in a statement. `spans_plans` says
/// whether parts of the statement that have plans of their own may read it too.
pub fn shared_query(id: u64, spans_plans: bool, input: LogicalPlan) -> LogicalPlan {
    LogicalPlan::Extension(Extension { node: Arc::new(SharedQuery { id, spans_plans, input }) })
}

/// A query that reads no outer row, as one whose rows are shared by the copies of the returned plan.
pub fn shared_in_one_plan(input: LogicalPlan) -> LogicalPlan {
    static IDS: AtomicU64 = AtomicU64::new(0);
    shared_query(IDS.fetch_add(1, Ordering::Relaxed), false, input)
}

/// Whether a node is a shared query that another plan of the statement may continue after this one has ended.
pub(crate) fn may_outlive_its_plan(node: &LogicalPlan) -> bool {
    let LogicalPlan::Extension(Extension { node }) = node else { return false };
    node.as_any().downcast_ref::<SharedQuery>().is_some_and(|it| it.spans_plans)
}

/// The query of a plan that is a [shared query](shared_query).
pub fn shared_input(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::Extension(Extension { node }) = plan else { return None };
    node.as_any().downcast_ref::<SharedQuery>().map(|it| &it.input)
}

/// The id and the query of a shared query, unless other plans of the statement may read it too.
pub(crate) fn shared_in_plan(plan: &LogicalPlan) -> Option<(u64, &LogicalPlan)> {
    let LogicalPlan::Extension(Extension { node }) = plan else { return None };
    node.as_any().downcast_ref::<SharedQuery>().filter(|it| !it.spans_plans).map(|it| (it.id, &it.input))
}

impl UserDefinedLogicalNodeCore for SharedQuery {
    fn name(&self) -> &str {
        SHARED_QUERY
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SHARED_QUERY)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let Ok([input]) = <[LogicalPlan; 1]>::try_from(inputs) else {
            return internal_err!("SharedQuery has one input");
        };
        Ok(SharedQuery { id: self.id, spans_plans: self.spans_plans, input })
    }
}

/// The physical operator. The first one of an id to be executed runs its input for all of them.
#[derive(Clone, Debug)]
pub(crate) struct SharedQueryExec {
    id: u64,
    input: Plan,
    /// The inline executor may give up halfway, which calls of such functions do not allow.
    calls_volatile: bool,
    properties: Arc<PlanProperties>,
}

impl SharedQueryExec {
    pub(crate) fn new(node: &SharedQuery, input: Plan, config: &ConfigOptions) -> Result<SharedQueryExec> {
        Ok(SharedQueryExec::over(node.id, keeping_order(input, config)?, calls_volatile(&node.input)))
    }

    fn over(id: u64, input: Plan, calls_volatile: bool) -> SharedQueryExec {
        let (promises, one) =
            (EquivalenceProperties::new(input.schema()), Partitioning::UnknownPartitioning(1));
        let properties =
            Arc::new(PlanProperties::new(promises, one, EmissionType::Incremental, Boundedness::Bounded));
        SharedQueryExec { id, input, calls_volatile, properties }
    }

    /// All rows, if they are known already or `input` finds them.
    pub(crate) fn rows_inline(
        &self,
        context: &QueryContext,
        memory: &Arc<MemoryBudget>,
        input: impl FnOnce(&Plan) -> Result<Option<Vec<RecordBatch>>>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let result = context.shared.result(self.id)?;
        let Ok(mut result) = result.try_lock() else { return Ok(None) };
        if result.is_none()
            && !self.calls_volatile
            && let Some(rows) = input(&self.input)?
        {
            let mut batches = RowStore::new(memory, WHAT, None);
            rows.into_iter().try_for_each(|batch| batches.push(batch)).map_err(to_datafusion)?;
            *result = Some(SharedResult { batches, rest: None });
        }
        let known = result.as_ref().filter(|it| it.rest.is_none() && !it.batches.has_spilled());
        let renamed = |batch: quiver_base::Result<_>| renamed(&batch.map_err(to_datafusion)?, self.schema());
        known.map(|it| it.batches.batches().map(renamed).collect()).transpose()
    }

    async fn batch(&self, position: usize, task: &TaskContext) -> Result<Option<RecordBatch>> {
        let context = query_context(task)?;
        let result = context.shared.result(self.id)?;
        let mut result = result.lock().await;
        let result = match &mut *result {
            Some(begun) => begun,
            none => {
                // The context keeps the stream, which therefore must not keep the context's results.
                let own = with_context(
                    task,
                    QueryContext { shared: context.shared.downgraded(), ..QueryContext::clone(&context) },
                );
                none.insert(SharedResult {
                    batches: row_store(task, WHAT),
                    rest: Some(self.input.execute(0, own)?),
                })
            }
        };
        result.batch(position).await?.map(|batch| renamed(&batch, self.schema())).transpose()
    }
}

const WHAT: &str = "rows of a WITH query";

fn renamed(batch: &RecordBatch, schema: SchemaRef) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema, batch.columns().to_vec(), &options)?)
}

impl DisplayAs for SharedQueryExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(SHARED_QUERY)
    }
}

impl ExecutionPlan for SharedQueryExec {
    fn name(&self) -> &str {
        SHARED_QUERY
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let Ok([input]) = <[Plan; 1]>::try_from(children) else {
            return internal_err!("SharedQuery has one input");
        };
        Ok(Arc::new(SharedQueryExec::over(self.id, input, self.calls_volatile)))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = stream::try_unfold((self.clone(), task, 0), async |(exec, task, position)| {
            Ok(exec.batch(position, &task).await?.map(|batch| (batch, (exec, task, position + 1))))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let found = StatisticsContext::new().compute(self.input.as_ref(), &StatisticsArgs::new())?;
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(found.num_rows.to_inexact())))
    }
}
