//! The operator for a search whose rows pass through joins or subqueries that may reject them. It runs these operators over the
//! nearest rows, in growing rounds, until a round yields k rows. If too few candidates pass, it runs a complete plan instead.
//! The sort above it picks the first k rows.

use super::VectorTopKExec;
use super::candidates::{candidates_for, next_round};
use super::metrics::SearchMetrics;
use crate::inline::{self, Run};
use arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
    ReplaceChildrenOptions, execute_stream,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

type Plan = Arc<dyn ExecutionPlan>;

/// After rounds that have failed, this many executions begin with the complete plan, as long as that runs inline.
const SKIPS_AFTER_FAILURE: u32 = 16;

/// Returns rows that include the first k by distance, in no order.
#[derive(Clone, Debug)]
pub(crate) struct SearchRoundsExec {
    /// The operators over the candidates of the first round.
    candidates: Plan,
    complete: Plan,
    k: usize,
    /// The most candidates that cost less than the complete plan.
    limit: usize,
    /// The executions that are still to begin with the complete plan.
    skips: Arc<AtomicU32>,
    /// Set if this execution's rounds have failed inline, so that its stream need not repeat them.
    has_failed: Arc<AtomicBool>,
    properties: Arc<PlanProperties>,
    metrics: SearchMetrics,
}

impl SearchRoundsExec {
    pub(super) fn new([candidates, complete]: [Plan; 2], k: usize, limit: usize) -> SearchRoundsExec {
        let properties = super::exec::properties(EquivalenceProperties::new(complete.schema()));
        let (skips, has_failed, metrics) = Default::default();
        SearchRoundsExec { candidates, complete, k, limit, skips, has_failed, properties, metrics }
    }

    /// The rows, if each plan that is needed runs inline.
    pub(crate) fn rows_inline(&self, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
        if self.skips.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok() {
            // The complete plan may fail on a row that no round looks at.
            if let Ok(Some(rows)) = inline::rows(&self.complete, run) {
                return Ok(Some(rows));
            }
            self.skips.store(0, Ordering::Relaxed);
        }
        let mut round = Some((self.candidates.clone(), candidates_for(self.k, 1, 1)));
        while let Some((plan, candidates)) = round {
            let Some(rows) = inline::rows(&plan, run)? else { return Ok(None) };
            let found = rows.iter().map(RecordBatch::num_rows).sum();
            if found >= self.k {
                return Ok(Some(rows));
            }
            round = self.next(found, candidates)?;
        }
        let rows = inline::rows(&self.complete, run)?;
        self.skips.store(if rows.is_some() { SKIPS_AFTER_FAILURE } else { 0 }, Ordering::Relaxed);
        self.has_failed.store(rows.is_none(), Ordering::Relaxed);
        Ok(rows)
    }

    /// The rows of the first round that has enough, or those of the complete plan.
    async fn rows(self, task: Arc<TaskContext>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let first = (self.candidates.clone(), candidates_for(self.k, 1, 1));
        let mut round = (!self.has_failed.swap(false, Ordering::Relaxed)).then_some(first);
        let mut rounds = Vec::new();
        while let Some((plan, candidates)) = round {
            rounds.push(candidates);
            let memory = MemoryConsumer::new("SearchRounds").register(task.memory_pool());
            let (mut rest, mut rows, mut found) = (execute_stream(plan, task.clone())?, Vec::new(), 0);
            while let Some(batch) = rest.try_next().await? {
                memory.try_grow(batch.get_array_memory_size())?;
                found += batch.num_rows();
                rows.push(Ok(batch));
                if found >= self.k {
                    self.metrics.record_filtering(&rounds, None);
                    return Ok(stream::iter(rows).chain(rest).boxed());
                }
            }
            let Some((plan, candidates)) = self.next(found, candidates)? else { break };
            round = Some((reset_plan_states(plan)?, candidates));
        }
        self.metrics.record_filtering(&rounds, Some("complete plan"));
        Ok(execute_stream(self.complete, task)?.boxed())
    }

    /// The plan and the number of candidates of the round after one that has `found` too few rows; `None` if the complete plan is
    /// cheaper.
    fn next(&self, found: usize, candidates: usize) -> Result<Option<(Plan, usize)>> {
        let candidates = next_round(self.k, found, candidates);
        if candidates > self.limit {
            return Ok(None);
        }
        let widen = |node: Plan| {
            Ok(match node.downcast_ref().and_then(|search: &VectorTopKExec| search.for_round(candidates)) {
                Some(search) => Transformed::yes(Arc::new(search) as Plan),
                // The other side of a join may have rounds of its own.
                None if node.is::<SearchRoundsExec>() => {
                    Transformed::new(node, false, TreeNodeRecursion::Jump)
                }
                None => Transformed::no(node),
            })
        };
        Ok(Some((self.candidates.clone().transform_down(widen).data()?, candidates)))
    }
}

impl DisplayAs for SearchRoundsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SearchRounds: k={}{}", self.k, self.metrics)
    }
}

impl ExecutionPlan for SearchRoundsExec {
    fn name(&self) -> &str {
        "SearchRoundsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.candidates, &self.complete]
    }

    /// The new operator has metrics of its own, because this is also how a plan is reset.
    fn replace_children(self: Arc<Self>, children: Vec<Plan>, _: ReplaceChildrenOptions) -> Result<Plan> {
        let Ok(children) = children.try_into() else {
            return internal_err!("SearchRoundsExec has two inputs");
        };
        let (skips, has_failed) = (self.skips.clone(), self.has_failed.clone());
        Ok(Arc::new(SearchRoundsExec {
            skips,
            has_failed,
            ..SearchRoundsExec::new(children, self.k, self.limit)
        }))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = stream::once(self.clone().rows(task)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(Precision::Inexact(self.k))))
    }
}
