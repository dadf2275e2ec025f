//! Finds the first k rows of a table that pass through joins or subqueries, which may reject them. The operator runs these over the
//! table's first rows, in growing rounds, until a round yields k rows. If too few candidates pass, it runs a complete plan instead.
//! The sort or limit above it picks the first k rows. If the source is incremental, each candidate passes through the operators only once.
//!
//! The first rows are the nearest ones of a vector search (`search/branches.rs`), or those of an ordered index (`index_plans/pages.rs`).
//! `sorted.rs` has the rounds of a sort without a limit.

mod returned;
mod sorted;
mod step;
mod whole_groups;

pub(crate) use sorted::{Rounds, SortedRoundsExec};
pub(crate) use step::{Step, has_effects, has_effects_beyond_locks, has_volatile, is_repeatable, may_vary};
pub(crate) use whole_groups::WholeGroupsExec;

use crate::plan_nodes::Plan;
use arrow::record_batch::RecordBatch;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, reset_plan_states};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// A round in which no candidate passes is followed by one with this many times its candidates.
const GROWTH_MAX: usize = 12;
/// After rounds over an ordered index have failed, this many executions begin with the complete plan, as long as that runs inline.
const SKIPS_AFTER_FAILURE: u32 = 16;
/// The most candidates for a page after the first.
const PAGED_CANDIDATES_MAX: usize = 1 << 16;

/// The number of candidates among which `k` are likely to pass, if `passed` of `tested` rows did.
pub(crate) fn candidates_for(k: usize, passed: usize, tested: usize) -> usize {
    k.saturating_add(k / 2 + 2).saturating_mul(tested) / passed
}

/// The number of candidates for the round after one in which only `passed` of `tested` candidates passed.
pub(crate) fn next_round(k: usize, passed: usize, tested: usize) -> usize {
    match passed {
        0 => tested.saturating_mul(GROWTH_MAX),
        _ => candidates_for(k, passed, tested).max(tested.saturating_mul(2)),
    }
}

/// The numbers of candidates of a later round and of the first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    pub(crate) candidates: usize,
    pub(crate) first: usize,
}

/// Makes the plan of a later round from the operator's two inputs; `None` if it cannot.
pub(crate) type Widen = fn([&Plan; 2], Round) -> Result<Option<Plan>>;

/// Runs a plan within the memory limit.
pub(crate) type Execute = fn(Plan, Arc<TaskContext>) -> Result<SendableRecordBatchStream>;

/// A source of candidates that continues where the round before has stopped.
pub(crate) trait Resumable: fmt::Debug + Send + Sync {
    /// Whether the last round had all rows as its candidates.
    fn is_exhausted(&self) -> bool;
    /// Whether the candidates of a round are only those that the earlier rounds lacked.
    fn is_incremental(&self) -> bool;
    /// Ends an execution, and releases its snapshots.
    fn forget(&self);
}

struct Forgets(Option<Arc<dyn Resumable>>);

impl Drop for Forgets {
    fn drop(&mut self) {
        self.0.iter().for_each(|search| search.forget());
    }
}

/// Returns rows that include the first k, in no order.
#[derive(Clone, Debug)]
pub(crate) struct TopKRoundsExec {
    /// The operators over the candidates of the first round.
    candidates: Plan,
    complete: Plan,
    k: usize,
    /// The rows of the first page, if the k rows end with a later one.
    page: usize,
    search: Option<Arc<dyn Resumable>>,
    /// The most candidates that cost less than the complete plan.
    limit: usize,
    widen: Widen,
    execute_plan: Execute,
    /// The executions that are still to begin with the complete plan.
    skips: Arc<AtomicU32>,
    /// Set if this execution's rounds have failed inline, so that its stream need not repeat them.
    has_failed: Arc<AtomicBool>,
    properties: Arc<PlanProperties>,
    /// What the latest execution has tried, for EXPLAIN ANALYZE.
    tried: Arc<Mutex<Vec<String>>>,
}

impl TopKRoundsExec {
    pub(crate) fn new(
        [candidates, complete]: [Plan; 2],
        k: usize,
        limit: usize,
        widen: Widen,
        execute_plan: Execute,
    ) -> TopKRoundsExec {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(complete.schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Final,
            Boundedness::Bounded,
        ));
        let (skips, has_failed, tried) = Default::default();
        let (page, search) = (k, None);
        TopKRoundsExec {
            candidates,
            complete,
            k,
            page,
            search,
            limit,
            widen,
            execute_plan,
            skips,
            has_failed,
            properties,
            tried,
        }
    }

    /// The rounds over an approximate search, for a statement whose LIMIT is `page`.
    pub(crate) fn resuming(self, page: usize, search: Option<Arc<dyn Resumable>>) -> TopKRoundsExec {
        TopKRoundsExec { page, search, ..self }
    }

    /// Runs the rounds inline. Returns `None` unless `run` finds the rows of each plan that is needed.
    pub(crate) fn rows_inline(
        &self,
        run: impl Fn(&Plan) -> Result<Option<Vec<RecordBatch>>>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        // The complete plan may find other rows than the rounds of an approximate search, so earlier executions must not decide which
        // of them a page comes from.
        if self.search.is_none()
            && self.skips.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
        {
            // The complete plan may fail on a row that no round looks at.
            if let Ok(Some(rows)) = run(&self.complete) {
                return Ok(Some(rows));
            }
            self.skips.store(0, Ordering::Relaxed);
        }
        let (_forgets, mut round) = (Forgets(self.search.clone()), Some(self.first_round()));
        let mut rows = Vec::new();
        while let Some((plan, candidates)) = round {
            if !self.is_incremental() {
                rows.clear();
            }
            let Some(new) = run(&plan)? else { return Ok(None) };
            rows.extend(new);
            let found = rows.iter().map(RecordBatch::num_rows).sum();
            if found >= self.k || self.is_exhausted() {
                return Ok(Some(rows));
            }
            round = self.next(found, candidates)?;
        }
        let rows = run(&self.complete)?;
        self.skips.store(if rows.is_some() { SKIPS_AFTER_FAILURE } else { 0 }, Ordering::Relaxed);
        self.has_failed.store(rows.is_none(), Ordering::Relaxed);
        Ok(rows)
    }

    /// The rows of the first round that has enough, or those of the complete plan.
    async fn rows(self, task: Arc<TaskContext>) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let _forgets = Forgets(self.search.clone());
        let mut round = (!self.has_failed.swap(false, Ordering::Relaxed)).then(|| self.first_round());
        let memory = MemoryConsumer::new("TopKRounds").register(task.memory_pool());
        let (mut rows, mut found) = (Vec::new(), 0);
        while let Some((plan, candidates)) = round {
            self.tried.lock().push(format!("{candidates} candidates"));
            if !self.is_incremental() {
                (rows, found) = (Vec::new(), 0);
                memory.free();
            }
            let mut rest = (self.execute_plan)(plan, task.clone())?;
            while let Some(batch) = rest.try_next().await? {
                memory.try_grow(batch.get_array_memory_size())?;
                found += batch.num_rows();
                rows.push(Ok(batch));
                if found >= self.k {
                    return Ok(stream::iter(rows).chain(rest).boxed());
                }
            }
            if self.is_exhausted() {
                return Ok(stream::iter(rows).boxed());
            }
            let Some((plan, candidates)) = self.next(found, candidates)? else { break };
            round = Some((reset_plan_states(plan)?, candidates));
        }
        drop((rows, memory));
        self.tried.lock().push("complete plan".to_owned());
        Ok((self.execute_plan)(self.complete, task)?.boxed())
    }

    fn first_round(&self) -> (Plan, usize) {
        (self.candidates.clone(), candidates_for(self.page, 1, 1))
    }

    fn is_exhausted(&self) -> bool {
        self.search.as_ref().is_some_and(|search| search.is_exhausted())
    }

    fn is_incremental(&self) -> bool {
        self.search.as_ref().is_some_and(|search| search.is_incremental())
    }

    /// The plan and the number of candidates of the round after one that has `found` too few rows; `None` if the complete plan is
    /// cheaper.
    fn next(&self, found: usize, previous: usize) -> Result<Option<(Plan, usize)>> {
        // A later page first does what the first page did. If that has come from candidates, so must this one, because the complete
        // plan may find a row that they have missed.
        let (wanted, limit) = if found < self.page {
            (self.page, self.limit)
        } else {
            (self.k, self.limit.max(PAGED_CANDIDATES_MAX))
        };
        let candidates = next_round(wanted, found, previous);
        if candidates > limit {
            return Ok(None);
        }
        let round = Round { candidates, first: candidates_for(self.page, 1, 1) };
        Ok((self.widen)([&self.candidates, &self.complete], round)?.map(|plan| (plan, candidates)))
    }
}

impl DisplayAs for TopKRoundsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopKRounds: k={}", self.k)?;
        let tried = self.tried.lock().join(", then ");
        if tried.is_empty() { Ok(()) } else { write!(f, ", searched=[filter: {tried}]") }
    }
}

impl ExecutionPlan for TopKRoundsExec {
    fn name(&self) -> &str {
        "TopKRoundsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.candidates, &self.complete]
    }

    /// The new operator has tried nothing yet, because this is also how a plan is reset.
    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let Ok(children) = children.try_into() else {
            return internal_err!("TopKRoundsExec has two inputs");
        };
        let (skips, has_failed) = (self.skips.clone(), self.has_failed.clone());
        Ok(Arc::new(TopKRoundsExec {
            skips,
            has_failed,
            ..TopKRoundsExec::new(children, self.k, self.limit, self.widen, self.execute_plan)
                .resuming(self.page, self.search.clone())
        }))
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
