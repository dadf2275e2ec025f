//! Runs the uncorrelated scalar subqueries of a plan, and raises the error of one only if its value is needed.
//!
//! PostgreSQL runs such a subquery when an expression first reads it, so `CASE WHEN $1 = 0 THEN 0 ELSE (SELECT 100 / $1) END` never
//! fails. Here all of them run before the plan, because scans and searches need their values to choose an index. A subquery that fails
//! is left without a value instead. Reading that value is an internal error of DataFusion, which this operator replaces with the cause.

use super::rounds::{has_effects, is_repeatable};
use crate::plan_nodes::{Expression, Plan, SCALAR_SUBQUERIES};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{ScalarValue, Statistics};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::scalar_subquery::{ScalarSubqueryExec, ScalarSubqueryLink};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs, execute_stream,
};
use futures::future::try_join_all;
use futures::{TryStreamExt, stream};
use quiver_base::{Error, SqlState};
use quiver_types::{from_datafusion, to_datafusion};
use std::fmt;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Part of DataFusion's message for a subquery without a value.
const MISSING_VALUE: &str = "evaluated before the subquery was executed";

/// The rule that puts the operator in the place of DataFusion's. It runs last, because other rules know that one.
#[derive(Debug)]
pub(crate) struct SubqueryErrorsOnDemand;

impl PhysicalOptimizerRule for SubqueryErrorsOnDemand {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        let replaced = plan.transform_up(|node| {
            Ok(match node.downcast_ref::<ScalarSubqueryExec>() {
                Some(own) => {
                    Transformed::yes(SubqueriesExec::over(own, own.children().into_iter().cloned().collect()))
                }
                None => Transformed::no(node),
            })
        });
        replaced.data()
    }

    fn name(&self) -> &str {
        "SubqueryErrorsOnDemand"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether an error comes from the values of a query, and not from the state of the server or of the transaction. The classes are those
/// of cardinality, data, the checks of domains, names in casts such as that to `regclass`, and the exceptions of PL/pgSQL.
pub(crate) fn is_deferrable(error: &Error) -> bool {
    ["21", "22", "23", "42", "P0"].iter().any(|class| error.state().code().starts_with(class))
}

/// The operator.
#[derive(Clone, Debug)]
pub(crate) struct SubqueriesExec {
    /// The input, the subqueries, and the places of their values.
    pub(crate) parts: Arc<ScalarSubqueryExec>,
    /// Set once the subqueries have run: the first error that was deferred, or one that could not be.
    outcome: Arc<OnceCell<quiver_base::Result<Option<Error>>>>,
}

impl SubqueriesExec {
    /// The operator for `parts` with other children: the input, and then the subqueries.
    fn over(parts: &ScalarSubqueryExec, mut children: Vec<Plan>) -> Plan {
        let (input, links) = (children.remove(0), parts.subqueries().iter().zip(children));
        let links = links.map(|(link, plan)| ScalarSubqueryLink { plan, index: link.index }).collect();
        let parts = Arc::new(ScalarSubqueryExec::new(input, links, parts.results().clone()));
        Arc::new(SubqueriesExec { parts, outcome: Arc::default() })
    }

    async fn run_subqueries(&self, task: &Arc<TaskContext>) -> quiver_base::Result<Option<Error>> {
        let results = self.parts.results();
        results.clear();
        let runs = self.parts.subqueries().iter().map(|link| async {
            match only_value(&link.plan, task.clone()).await.map_err(from_datafusion) {
                Ok(value) => results.set(link.index, value).map(|()| None).map_err(from_datafusion),
                // What a function has written before its error must not be committed.
                Err(error)
                    if is_deferrable(&error) && (!has_effects(&link.plan) || is_repeatable(&link.plan)) =>
                {
                    Ok(Some(error))
                }
                Err(error) => Err(error),
            }
        });
        Ok(try_join_all(runs).await?.into_iter().flatten().next())
    }
}

/// The value of a subquery, which is NULL if it has no row.
async fn only_value(plan: &Plan, task: Arc<TaskContext>) -> Result<ScalarValue> {
    let (mut batches, mut value) = (execute_stream(plan.clone(), task)?, None);
    while let Some(batch) = batches.try_next().await? {
        match (batch.num_rows(), &value) {
            (0, _) => {}
            (1, None) => value = Some(ScalarValue::try_from_array(batch.column(0), 0)?),
            _ => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(to_datafusion(Error::new(SqlState::CARDINALITY_VIOLATION, message)));
            }
        }
    }
    value.map_or_else(|| ScalarValue::try_from(plan.schema().field(0).data_type()), Ok)
}

/// An error of the plan, or the deferred one if the plan has read the missing value.
fn with_cause(error: DataFusionError, deferred: Option<&Error>) -> DataFusionError {
    let Some(deferred) = deferred else { return error };
    let error = from_datafusion(error);
    let is_missing =
        error.state() == SqlState::INTERNAL_ERROR && format!("{error:?}").contains(MISSING_VALUE);
    to_datafusion(if is_missing { deferred.clone() } else { error })
}

impl DisplayAs for SubqueriesExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.fmt_as(style, f)
    }
}

impl ExecutionPlan for SubqueriesExec {
    fn name(&self) -> &str {
        SCALAR_SUBQUERIES
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.parts.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.parts.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(SubqueriesExec::over(&self.parts, children))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        self.parts.results().clear();
        Ok(Arc::new(SubqueriesExec { parts: self.parts.clone(), outcome: Arc::default() }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        self.parts.maintains_input_order()
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        self.parts.benefits_from_input_partitioning()
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        self.parts.child_stats_requests(partition)
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        self.parts.statistics_from_inputs(inputs, args)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let this = self.clone();
        let rows = stream::once(async move {
            let outcome = this.outcome.get_or_init(|| this.run_subqueries(&task)).await;
            let deferred = outcome.clone().map_err(to_datafusion)?;
            let rows = this.parts.input().execute(partition, task);
            let rows = rows.map_err(|error| with_cause(error, deferred.as_ref()))?;
            Ok::<_, DataFusionError>(rows.map_err(move |error| with_cause(error, deferred.as_ref())))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())))
    }
}
