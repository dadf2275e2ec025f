//! The query that runs for each outer row. It is planned once if it has a generic plan, and its results are reused for equal
//! values.

use super::slots::with_values;
use super::{ReusablePlan, can_run_again};
use crate::context::running_statement;
use crate::correlated::{BatchedQuery, LateralApply, OuterRows, is_volatile};
use crate::operators::apply::{InnerQuery, InnerRows, InnerRuns};
use crate::operators::rounds::has_effects;
use crate::recursion::rows_in_task;
use crate::scan::parameterized::IndexLoop;
use crate::search::SearchExec;
use crate::simplify::{has_count, with_first_row_only};
use arrow::array::{ArrayRef, AsArray, UInt32Array, new_empty_array};
use arrow::compute::{concat, concat_batches, take};
use arrow::datatypes::{DataType, UInt32Type};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::{ExecutionPlan, collect};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quiver_base::{SqlState, batch_bytes};
use quiver_types::{from_datafusion, only_value, to_datafusion};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs at once for one partition of the outer side.
const RUNS_AT_ONCE: usize = 4;

/// Beside more runs than these, a stream of the outer rows costs little.
const RUNS_WITHOUT_TASKS_MAX: usize = 64;

/// How much of what was found is kept for values that come again, in bytes.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The query, optimised, with placeholders; and what it takes to plan it.
#[derive(Debug)]
pub(crate) struct Template {
    inner: Arc<LogicalPlan>,
    /// The query for many outer rows at once, if it has such a form.
    batched: Option<BatchedQuery>,
    /// Names of the placeholders.
    names: Vec<String>,
    state: SessionState,
    /// Whether runs with equal placeholder values may return different rows.
    is_volatile: bool,
    /// Plans that no run has at the moment; `None` if each run needs its own.
    plans: Mutex<Option<Vec<RowPlan>>>,
    /// Idle plans for many outer rows at once, and where each plan reads those rows.
    plans_at_once: Mutex<Vec<PlanAtOnce>>,
}

impl Template {
    /// `state` has no statement: a plan may be kept longer.
    pub(crate) fn new(apply: &LateralApply, state: SessionState) -> Template {
        Template {
            is_volatile: is_volatile(&apply.inner),
            inner: apply.inner.clone(),
            batched: apply.batched.clone(),
            names: apply.names.clone(),
            state,
            plans: Mutex::new(Some(Vec::new())),
            plans_at_once: Mutex::default(),
        }
    }

    /// Plans the query for any outer row; `None` if each row needs a plan of its own.
    async fn plan(&self, state: &SessionState) -> Result<Option<RowPlan>> {
        // Planning evaluates LIMIT and OFFSET, and fails if they need the values of a row.
        if has_count(&self.inner, Expr::is_volatile)? {
            return Ok(None);
        }
        let planned = ReusablePlan::of(state, self.inner.as_ref().clone(), &|_| None).await;
        Ok(planned.ok().filter(|it| can_run_again(&it.plan, &mut Vec::new())).map(|reusable| {
            let index_loop = IndexLoop::of(&reusable.plan, &self.names);
            (reusable, index_loop)
        }))
    }
}

#[async_trait]
impl InnerQuery for Template {
    fn for_one(&self) -> &LogicalPlan {
        &self.inner
    }

    fn for_many(&self) -> Option<&LogicalPlan> {
        self.batched.as_ref().map(|batched| &batched.plan)
    }

    async fn plan_for_row(&self, state: &SessionState) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if self.batched.is_some() {
            return Ok(None);
        }
        if let Some((reusable, _)) = self.plan(state).await? {
            return Ok(Some(reusable.plan));
        }
        // The counts of a row are unknown, but they do not change the kind of a search.
        let Some(first_row) = with_first_row_only(&self.inner)? else { return Ok(None) };
        let plan = ReusablePlan::of(state, first_row, &|_| None).await.ok().map(|reusable| reusable.plan);
        Ok(plan.filter(|plan| plan.exists(|node| Ok(node.is::<SearchExec>())).unwrap_or(false)))
    }

    fn runs(self: Arc<Self>, task: Arc<TaskContext>) -> Arc<dyn InnerRuns> {
        Arc::new(Runs {
            template: self,
            task,
            kept: Mutex::default(),
            is_too_much_at_once: AtomicBool::new(false),
        })
    }
}

/// The values of the placeholders.
type Values = Vec<ScalarValue>;
/// What was found for them.
type Found = Arc<Vec<RecordBatch>>;

impl InnerRows {
    /// Of what was found for each outer row. Has no columns if there are no rows.
    fn of_each(found: &[Found]) -> Result<InnerRows> {
        let mut of = Vec::new();
        for (row, found) in found.iter().enumerate() {
            of.extend(std::iter::repeat_n(row as u32, found.iter().map(RecordBatch::num_rows).sum()));
        }
        let batches = || found.iter().flat_map(|batches| batches.iter());
        let column = |at| Ok(concat(&batches().map(|batch| batch.column(at).as_ref()).collect::<Vec<_>>())?);
        let columns = (0..batches().next().map_or(0, RecordBatch::num_columns)).map(column);
        Ok(InnerRows { of, columns: columns.collect::<Result<_>>()? })
    }
}

fn values_of(bindings: &[ArrayRef], row: usize) -> Result<Values> {
    bindings.iter().map(|values| only_value(&values.slice(row, 1))).collect()
}

/// The plan for one outer row, and its form that handles many in one run, if it has one.
type RowPlan = (ReusablePlan, Option<IndexLoop>);
type PlanAtOnce = (ReusablePlan, Arc<OuterRows>);

/// The runs for one partition of the outer side.
struct Runs {
    template: Arc<Template>,
    task: Arc<TaskContext>,
    kept: Mutex<Kept>,
    /// Many outer rows have made more inner ones than there is room for.
    is_too_much_at_once: AtomicBool,
}

#[derive(Default)]
struct Kept {
    found: HashMap<Values, Found>,
    bytes: usize,
}

#[async_trait]
impl InnerRuns for Runs {
    async fn inner_rows(&self, bindings: &[ArrayRef], rows: usize) -> Result<InnerRows> {
        if let Some(inner) = self.run_batched(bindings, rows).await? {
            return Ok(inner);
        }
        if rows > 0
            && !self.template.is_volatile
            && let Some(plan) = self.plan().await?
        {
            let inner = self.by_index(&plan, bindings);
            self.give_back(plan);
            if let Some(inner) = inner? {
                return Ok(inner);
            }
        }
        let values = (0..rows).map(|row| values_of(bindings, row)).collect::<Result<_>>()?;
        InnerRows::of_each(&self.rows(values).await?)
    }

    fn without_tasks(&self, bindings: &[ArrayRef], rows: usize) -> Result<Option<InnerRows>> {
        if self.template.is_volatile {
            return Ok(None);
        }
        if self.template.batched.is_some() {
            // It reads no table and has one partition: it pauses only if it makes many rows.
            return self.run_batched(bindings, rows).now_or_never().unwrap_or(Ok(None));
        }
        let Some(plan) = self.template.plans.lock().as_mut().and_then(Vec::pop) else { return Ok(None) };
        let inner = self.by_index(&plan, bindings).transpose();
        let inner = inner.or_else(|| self.one_by_one(&plan.0, bindings, rows).transpose());
        self.give_back(plan);
        inner.transpose()
    }
}

impl Runs {
    /// What the running statement plans with.
    fn state(&self) -> SessionState {
        let mut state = self.template.state.clone();
        *state.config_mut() = self.task.session_config().clone();
        state
    }

    fn by_index(&self, (plan, index_loop): &RowPlan, bindings: &[ArrayRef]) -> Result<Option<InnerRows>> {
        let Some(index_loop) = index_loop.as_ref().filter(|_| !bindings.is_empty()) else {
            return Ok(None);
        };
        plan.bind(&[], &[]);
        let outer = RecordBatch::try_from_iter(self.template.names.iter().zip(bindings.iter().cloned()))?;
        Ok(index_loop
            .run(&outer, running_statement(&self.task)?)?
            .map(|(of, columns)| InnerRows { of, columns }))
    }

    /// Runs the plan for each of a few outer rows; `None` if it needs tasks, or finds much.
    fn one_by_one(
        &self,
        plan: &ReusablePlan,
        bindings: &[ArrayRef],
        rows: usize,
    ) -> Result<Option<InnerRows>> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        for row in 0..rows {
            if rows > RUNS_WITHOUT_TASKS_MAX || bytes > KEPT_BYTES_MAX {
                return Ok(None);
            }
            plan.bind(&self.template.names, &values_of(bindings, row)?);
            let Some(batches) = rows_in_task(&plan.plan, &self.task, None)? else { return Ok(None) };
            bytes += batches.iter().map(batch_bytes).sum::<usize>();
            found.push(Arc::new(batches));
        }
        InnerRows::of_each(&found).map(Some)
    }

    fn give_back(&self, plan: RowPlan) {
        plan.0.fill(Vec::new());
        if let Some(plans) = self.template.plans.lock().as_mut() {
            plans.push(plan);
        }
    }

    /// The rows for each of some outer rows, by the values that they give the placeholders.
    async fn rows(&self, rows: Vec<Values>) -> Result<Vec<Found>> {
        if self.template.is_volatile {
            // Effects must come in the order of the outer rows.
            let at_once = if crate::correlated::has_effects(&self.template.inner) { 1 } else { RUNS_AT_ONCE };
            let found = stream::iter(rows).map(|values| self.run(values)).buffered(at_once);
            return found.map_ok(Arc::new).try_collect().await;
        }
        let missing: Vec<Values> = {
            let kept = self.kept.lock();
            let mut missing: Vec<&Values> = Vec::new();
            let mut seen = std::collections::HashSet::new();
            missing.extend(rows.iter().filter(|row| !kept.found.contains_key(*row) && seen.insert(*row)));
            missing.into_iter().cloned().collect()
        };
        let found = stream::iter(missing.clone()).map(|values| self.run(values)).buffered(RUNS_AT_ONCE);
        let found: Vec<Found> = found.map_ok(Arc::new).try_collect().await?;
        let mut kept = self.kept.lock();
        for (values, found) in missing.into_iter().zip(found) {
            kept.bytes += found.iter().map(RecordBatch::get_array_memory_size).sum::<usize>();
            kept.bytes += values.iter().map(ScalarValue::size).sum::<usize>();
            kept.found.insert(values, found);
        }
        let found = rows.iter().map(|row| kept.found.get(row).cloned().unwrap_or_default()).collect();
        if kept.bytes > KEPT_BYTES_MAX {
            *kept = Kept::default();
        }
        Ok(found)
    }

    /// The inner rows of so many outer ones with these values; `None` if the query has to run for each. One call at a time.
    async fn run_batched(&self, values: &[ArrayRef], rows: usize) -> Result<Option<InnerRows>> {
        let is_worth_trying = !self.is_too_much_at_once.load(Ordering::Relaxed);
        let Some(template) = self.template.batched.as_ref().filter(|_| is_worth_trying) else {
            return Ok(None);
        };
        running_statement(&self.task)?.check_cancel().map_err(to_datafusion)?;
        let planned = self.template.plans_at_once.lock().pop();
        let (plan, outer) = match planned {
            Some(planned) => planned,
            None => {
                let mut state = self.state();
                // The rows of an outer one are to stay in their order.
                state.config_mut().options_mut().execution.target_partitions = 1;
                let (plan, outer) = template.over_own_rows()?;
                // The query may need the values of parameters to be planned, and then runs for each row.
                let Ok(plan) = ReusablePlan::of(&state, plan, &|_| None).await else {
                    return Ok(None);
                };
                (plan, outer)
            }
        };
        plan.bind(&[], &[]);
        outer.set(values.to_vec(), rows)?;
        let found = match collect(plan.restarted()?, self.task.clone()).await.map_err(from_datafusion) {
            // The rows of a single outer one may fit.
            Err(error)
                if [SqlState::PROGRAM_LIMIT_EXCEEDED, SqlState::OUT_OF_MEMORY].contains(&error.state()) =>
            {
                self.is_too_much_at_once.store(true, Ordering::Relaxed);
                return Ok(None);
            }
            found => found.map_err(to_datafusion)?,
        };
        let found = concat_batches(&plan.plan.schema(), &found)?;
        outer.forget();
        plan.fill(Vec::new());
        self.template.plans_at_once.lock().push((plan, outer));
        let mut columns = found.columns().to_vec();
        let of = columns.pop().unwrap_or_else(|| new_empty_array(&DataType::UInt32));
        let mut of = of.as_primitive::<UInt32Type>().values().to_vec();
        if !of.is_sorted() {
            let mut order: Vec<u32> = (0..of.len() as u32).collect();
            order.sort_by_key(|at| of[*at as usize]);
            let order = UInt32Array::from(order);
            columns = columns.iter().map(|column| Ok(take(column, &order, None)?)).collect::<Result<_>>()?;
            of.sort_unstable();
        }
        Ok(Some(InnerRows { of, columns }))
    }

    async fn run(&self, values: Values) -> Result<Vec<RecordBatch>> {
        running_statement(&self.task)?.check_cancel().map_err(to_datafusion)?;
        if let Some(plan) = self.plan().await? {
            plan.0.bind(&self.template.names, &values);
            let needs_stream = self.template.is_volatile && has_effects(&plan.0.plan);
            let inline = if needs_stream { None } else { rows_in_task(&plan.0.plan, &self.task, None)? };
            let rows = match inline {
                Some(rows) => rows,
                None => collect(plan.0.restarted()?, self.task.clone()).await?,
            };
            self.give_back(plan);
            return Ok(rows);
        }
        let (inner, state) =
            (with_values(self.template.inner.as_ref().clone(), &self.template.names, &values)?, self.state());
        let plan = state.query_planner().create_physical_plan(&inner, &state).await?;
        collect(plan, self.task.clone()).await
    }

    /// A plan that runs again, if there can be one.
    async fn plan(&self) -> Result<Option<RowPlan>> {
        let idle = match self.template.plans.lock().as_mut() {
            Some(plans) => plans.pop(),
            None => return Ok(None),
        };
        let plan = match idle {
            Some(idle) => Some(idle),
            None => self.template.plan(&self.state()).await?,
        };
        if plan.is_none() {
            *self.template.plans.lock() = None;
        }
        Ok(plan)
    }
}
