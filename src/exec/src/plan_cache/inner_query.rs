//! The query that runs for each outer row. It is planned once if it has a generic plan, or once for each LIMIT and OFFSET that the outer
//! rows give it. Its results are reused for equal values.

use super::batched_rows::{Order, of_ended, resumed, streamed};
use super::inner_rows::{Found, Known, PIECE_SHARE, in_pieces, joined};
use super::recent_plans::RecentPlans;
use super::repeated_values::Repeats;
use super::slots::{expression_with_values, with_values};
use super::{ReusablePlan, Reuse, can_run_again};
use crate::context::{BATCH_ROWS, row_store, running_statement, with_config};
use crate::correlated::{BatchedQuery, Gives, LateralApply, OuterRows, is_volatile};
use crate::index_loop::{IndexLoop, SLICE_ROWS, Slices};
use crate::memory::budget_of;
use crate::operators::apply::{InnerQuery, InnerRows, InnerRuns, Pieces};
use crate::operators::rounds::has_effects_beyond_locks;
use crate::recursion::rows_in_task;
use crate::search::SearchExec;
use crate::simplify::{computed_counts, evaluated_count, has_count, with_counts, with_first_row_only};
use crate::spill;
use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use futures::future::try_join_all;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use parking_lot::Mutex;
use quiver_base::{Error, SqlState, batch_bytes, check_interrupts};
use quiver_types::{from_datafusion, only_value, to_datafusion};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The number of concurrent runs for one partition of the outer side.
const RUNS_AT_ONCE: usize = 4;

/// The most runs that are made inline. With more, the overhead of a stream hardly matters.
const RUNS_WITHOUT_TASKS_MAX: usize = 64;

/// The most bytes that those runs may find.
const WITHOUT_TASKS_BYTES_MAX: usize = 1 << 20;

/// The most rows of a batched run that are stored if there is another way to return them. Making so many takes about as long as a run
/// for each of its outer rows.
const STORED_ROWS_MAX: usize = 1 << 19;

/// A query keeps the plans for so many different values of its counts.
const COUNTS_KEPT_MAX: usize = 32;

/// The errors of a run for many outer rows that runs for single ones may not have.
const TOO_MUCH_AT_ONCE: [SqlState; 4] = [
    SqlState::PROGRAM_LIMIT_EXCEEDED,
    SqlState::OUT_OF_MEMORY,
    SqlState::DISK_FULL,
    SqlState::CONFIGURATION_LIMIT_EXCEEDED,
];

/// The optimised query with placeholders, and the state that is needed to plan it.
#[derive(Debug)]
pub(crate) struct Template {
    inner: Arc<LogicalPlan>,
    /// The batched form of the query, which handles many outer rows in one run, if it has one.
    batched: Option<BatchedQuery>,
    /// The values that the batched form copies.
    repeats: Repeats,
    /// Names of the placeholders.
    names: Vec<String>,
    state: SessionState,
    /// Whether runs with equal placeholder values may return different rows.
    is_volatile: bool,
    /// Whether runs for single rows can replace a batched run that has begun, because they find the same rows in the same order. A join
    /// may order its pairs differently.
    forms_agree: bool,
    /// Whether a run for a single row ends at its first inner row, as for EXISTS. The batched form makes them all.
    ends_at_first_row: bool,
    /// The expressions of LIMIT and OFFSET that depend on the outer row. There are none if one of them is volatile.
    counts: Vec<Expr>,
    plans: Mutex<RecentPlans<PlansForCounts, COUNTS_KEPT_MAX>>,
    /// The idle batched plans, each with the source from which it reads the outer rows.
    plans_at_once: Mutex<Vec<PlanAtOnce>>,
}

impl Template {
    /// `state` must have no statement, because the plan may outlive it.
    pub(crate) fn new(apply: &LateralApply, state: SessionState) -> Result<Template> {
        let mut counts = computed_counts(&apply.inner)?;
        if counts.iter().any(Expr::is_volatile) {
            counts.clear();
        }
        let repeats = match &apply.batched {
            Some(batched) => Repeats::of(&batched.plan, &apply.inner, &apply.names)?,
            None => Repeats::default(),
        };
        let is_volatile = is_volatile(&apply.inner);
        let has_join = apply.inner.exists(|node| Ok(matches!(node, LogicalPlan::Join(_))))?;
        Ok(Template {
            is_volatile,
            forms_agree: !is_volatile && !has_join,
            ends_at_first_row: apply.gives == Gives::Existence,
            inner: apply.inner.clone(),
            batched: apply.batched.clone(),
            repeats,
            names: apply.names.clone(),
            state,
            counts,
            plans: Mutex::default(),
            plans_at_once: Mutex::default(),
        })
    }

    /// The values of the counts for an outer row.
    fn counts_for(&self, values: &Values) -> Result<Vec<Expr>> {
        let number = |count: &Expr| {
            let count = expression_with_values(count.clone(), &self.names, values)?;
            evaluated_count(&count, self.state.execution_props())
        };
        self.counts.iter().map(number).collect()
    }

    /// Plans the query for any outer row that gives the counts these values; `None` if each row needs a plan of its own, or if the
    /// query has counts and no values are given.
    async fn plan(&self, state: &SessionState, counts: &[Expr]) -> Result<Option<RowPlan>> {
        // Planning evaluates LIMIT and OFFSET.
        if counts.len() < self.counts.len() || has_count(&self.inner, Expr::is_volatile)? {
            return Ok(None);
        }
        let number = |count: Expr| match self.counts.iter().position(|it| *it == count) {
            Some(at) => Ok(counts[at].clone()),
            None => Ok(count),
        };
        let inner = match counts {
            [] => self.inner.as_ref().clone(),
            _ => with_counts(&self.inner, number)?,
        };
        let planned = ReusablePlan::of(state, inner, &|_| None).await;
        Ok(planned.ok().filter(|it| can_run_again(&it.plan, Reuse::ForEachRow, &mut Vec::new())).map(
            |reusable| {
                let has_loop = !self.is_volatile && counts.is_empty();
                let index_loop = has_loop.then(|| IndexLoop::of(&reusable.plan, &self.names)).flatten();
                RowPlan { reusable, index_loop, counts: counts.to_vec() }
            },
        ))
    }
}

impl InnerQuery for Template {
    fn for_one(&self) -> &LogicalPlan {
        &self.inner
    }

    fn for_many(&self) -> Option<&LogicalPlan> {
        self.batched.as_ref().map(|batched| &batched.plan)
    }

    fn plan_for_row<'a>(
        &'a self,
        state: &'a SessionState,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn ExecutionPlan>>>> {
        Box::pin(async move {
            if self.batched.is_some() {
                return Ok(None);
            }
            if let Some(plan) = self.plan(state, &[]).await? {
                return Ok(Some(plan.reusable.plan));
            }
            // The counts of a row are unknown, but they do not change the kind of a search.
            let Some(first_row) = with_first_row_only(&self.inner)? else { return Ok(None) };
            let plan = ReusablePlan::of(state, first_row, &|_| None).await.ok().map(|reusable| reusable.plan);
            Ok(plan.filter(|plan| plan.exists(|node| Ok(node.is::<SearchExec>())).unwrap_or(false)))
        })
    }

    fn runs(self: Arc<Self>, task: Arc<TaskContext>) -> Arc<dyn InnerRuns> {
        Arc::new(Runs {
            template: self,
            piece_bytes: budget_of(task.memory_pool()).spill_limit_bytes() / PIECE_SHARE,
            task,
            known: Mutex::default(),
            slices: Mutex::default(),
            is_too_much_at_once: AtomicBool::new(false),
        })
    }
}

/// The values of the placeholders.
type Values = Vec<ScalarValue>;

fn values_of(bindings: &[ArrayRef], row: usize) -> Result<Values> {
    bindings.iter().map(|values| only_value(&values.slice(row, 1))).collect()
}

/// The values of the placeholders for each slice of so many outer rows, with the number of its first row.
fn slices_of(bindings: &[ArrayRef], rows: usize) -> impl Iterator<Item = (u32, Vec<ArrayRef>)> {
    let slice =
        move |start| bindings.iter().map(|it| it.slice(start, SLICE_ROWS.min(rows - start))).collect();
    (0..rows).step_by(SLICE_ROWS).map(move |start| (start as u32, slice(start)))
}

/// The plan for one outer row.
#[derive(Debug)]
struct RowPlan {
    reusable: ReusablePlan,
    /// Its form that handles many outer rows in one run, if it has one.
    index_loop: Option<IndexLoop>,
    /// The values of the counts for which it was made.
    counts: Vec<Expr>,
}

/// The plans for the outer rows that give the counts the same values.
#[derive(Debug)]
struct PlansForCounts {
    counts: Vec<Expr>,
    /// The plans that no run has at the moment; `None` if each run needs its own.
    idle: Option<Vec<RowPlan>>,
}

type PlanAtOnce = (ReusablePlan, Arc<OuterRows>);

/// The runs for one partition of the outer side.
struct Runs {
    template: Arc<Template>,
    task: Arc<TaskContext>,
    /// The size up to which inner rows are returned together.
    piece_bytes: usize,
    known: Mutex<Known>,
    slices: Mutex<Slices>,
    /// Set once a batched run has produced more inner rows than there is room for.
    is_too_much_at_once: AtomicBool,
}

impl InnerRuns for Runs {
    fn inner_rows(self: Arc<Self>, bindings: Vec<ArrayRef>, rows: usize) -> Pieces {
        stream::once(self.pieces(bindings, rows)).try_flatten().boxed()
    }

    fn without_tasks(&self, bindings: &[ArrayRef], rows: usize) -> Result<Option<InnerRows>> {
        if self.template.is_volatile {
            return Ok(None);
        }
        if self.template.batched.is_some() && !self.template.repeats.are_costly(bindings, rows) {
            // It reads no table and has one partition: it pauses only if it makes many rows.
            let pieces = self.run_batched(bindings, rows).now_or_never().transpose()?.flatten();
            let Some(mut pieces) = pieces else { return Ok(None) };
            let first = pieces.next().now_or_never().flatten();
            return first.filter(|_| matches!(pieces.next().now_or_never(), Some(None))).transpose();
        }
        let Some(plan) = self.plan(&[]).now_or_never().transpose()?.flatten() else { return Ok(None) };
        let slices = slices_of(bindings, rows)
            .map(|(start, values)| Some(self.by_index(&plan, &values)?.after(start)));
        let inner = slices.collect::<Option<Vec<_>>>().map(InnerRows::concatenated);
        let inner = inner.or_else(|| self.one_by_one(&plan.reusable, bindings, rows).transpose());
        self.give_back(plan);
        inner.transpose()
    }
}

impl Runs {
    async fn pieces(self: Arc<Self>, bindings: Vec<ArrayRef>, rows: usize) -> Result<Pieces> {
        let batched = self.run_batched(&bindings, rows).await?;
        if let Some(pieces) = batched {
            return Ok(resumed(pieces, move |error, row| {
                if !self.template.forms_agree {
                    return Err(error);
                }
                self.give_up_batches(from_datafusion(error))?;
                let rest: Vec<ArrayRef> = bindings.iter().map(|it| it.slice(row, rows - row)).collect();
                self.for_each_row(&rest, rows - row)
            }));
        }
        self.known.lock().begin_batch();
        let plan = if rows == 0 || self.template.is_volatile { None } else { self.plan(&[]).await? };
        let has_loop = plan.as_ref().is_some_and(|plan| plan.index_loop.is_some());
        plan.into_iter().for_each(|plan| self.give_back(plan));
        if !has_loop || bindings.is_empty() {
            return self.for_each_row(&bindings, rows);
        }
        let slices: Vec<_> = slices_of(&bindings, rows).collect();
        let pieces = stream::iter(slices).then(move |(start, values)| {
            self.clone().of_slice(values).map_ok(move |pieces| pieces.map_ok(move |inner| inner.after(start)))
        });
        Ok(pieces.try_flatten().boxed())
    }

    async fn of_slice(self: Arc<Self>, values: Vec<ArrayRef>) -> Result<Pieces> {
        let mut inner = None;
        if let Some(plan) = self.plan(&[]).await? {
            inner = self.by_index(&plan, &values);
            self.give_back(plan);
        }
        match inner {
            Some(inner) => Ok(stream::iter([Ok(inner)]).boxed()),
            None => self.for_each_row(&values, values[0].len()),
        }
    }

    /// Runs the query for one outer row after another, unless its result for the same values is known.
    fn for_each_row(self: Arc<Self>, bindings: &[ArrayRef], rows: usize) -> Result<Pieces> {
        let values: Arc<[Values]> = (0..rows).map(|row| values_of(bindings, row)).collect::<Result<_>>()?;
        // Effects must come in the order of the outer rows.
        let has_effects = self.template.is_volatile && crate::correlated::has_effects(&self.template.inner);
        let (at_once, piece_bytes) = (if has_effects { 1 } else { RUNS_AT_ONCE }, self.piece_bytes);
        let found = stream::try_unfold(0, move |first| {
            let (runs, values) = (self.clone(), values.clone());
            async move {
                let found = runs.run_next(&values[first..], at_once).await?;
                let next = first + found.len();
                Result::<_>::Ok((next > first).then(|| (stream::iter(found.into_iter().map(Ok)), next)))
            }
        });
        Ok(in_pieces(found.try_flatten().boxed(), piece_bytes))
    }

    /// The session state with which the running statement plans.
    fn state(&self) -> SessionState {
        let mut state = self.template.state.clone();
        *state.config_mut() = self.task.session_config().clone();
        state
    }

    /// The inner rows of a slice of outer rows, if the plan's index loop finds them.
    fn by_index(&self, plan: &RowPlan, values: &[ArrayRef]) -> Option<InnerRows> {
        let index_loop = plan.index_loop.as_ref()?;
        plan.reusable.bind(&[], &[]);
        self.slices.lock().next(index_loop, values, &self.task)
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
            if rows > RUNS_WITHOUT_TASKS_MAX || bytes > WITHOUT_TASKS_BYTES_MAX {
                return Ok(None);
            }
            plan.bind(&self.template.names, &values_of(bindings, row)?);
            let Some(batches) = rows_in_task(&plan.plan, &self.task, None)? else { return Ok(None) };
            bytes += batches.iter().map(batch_bytes).sum::<usize>();
            found.extend(batches.into_iter().map(|batch| (row as u32, batch)));
        }
        joined(&found).map(Some)
    }

    fn give_back(&self, plan: RowPlan) {
        plan.reusable.forget_values();
        let mut plans = self.template.plans.lock();
        let own = plans.all_mut().iter_mut().find(|it| it.counts == plan.counts);
        if let Some(idle) = own.and_then(|it| it.idle.as_mut()) {
            idle.push(plan);
        }
    }

    /// The results for the first of some outer rows: as many as take `at_once` runs. Each run has ended afterwards, or pauses
    /// between two batches. One that paused elsewhere might hold a lock that the reader of these results needs.
    async fn run_next(self: &Arc<Self>, rows: &[Values], at_once: usize) -> Result<Vec<Found>> {
        let (is_volatile, mut missing, mut results) = (self.template.is_volatile, Vec::new(), Vec::new());
        for values in rows {
            let known = self.known.lock().get(values);
            if known.is_none() {
                if missing.len() == at_once || !is_volatile && missing.contains(&values) {
                    break;
                }
                missing.push(values);
            }
            results.push(known);
        }
        let found = try_join_all(missing.iter().map(|values| self.run(values)).collect::<Vec<_>>()).await?;
        for (values, found) in missing.into_iter().zip(&found).filter(|_| !is_volatile) {
            self.known.lock().insert(values, found, self.piece_bytes);
        }
        let mut found = found.into_iter();
        Ok(results.into_iter().filter_map(|known| known.or_else(|| found.next())).collect())
    }

    /// Runs the batched query for `rows` outer rows with these values. Returns `None` if the query must run for each row.
    /// Calls must not overlap.
    async fn run_batched(&self, values: &[ArrayRef], rows: usize) -> Result<Option<Pieces>> {
        let is_worth_trying = !self.is_too_much_at_once.load(Ordering::Relaxed)
            && !self.template.repeats.are_costly(values, rows);
        let Some(template) = self.template.batched.as_ref().filter(|_| is_worth_trying) else {
            return Ok(None);
        };
        running_statement(&self.task)?.check_cancel().map_err(to_datafusion)?;
        let planned = self.template.plans_at_once.lock().pop();
        let (plan, outer) = match planned {
            Some(planned) => planned,
            None => {
                let mut state = self.state();
                // The inner rows of each outer row must keep their order.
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
        let pieces = match self.batched_pieces(plan.restarted()?).await {
            Ok(Some(pieces)) => pieces,
            Ok(None) => return Ok(None),
            Err(error) => return self.give_up_batches(from_datafusion(error)).map(|()| None),
        };
        // The plan's slots and its outer rows are in use until its rows have ended.
        let owner = self.template.clone();
        let end = stream::once(async move {
            outer.forget();
            plan.forget_values();
            owner.plans_at_once.lock().push((plan, outer));
        });
        Ok(Some(pieces.chain(end.filter_map(|()| std::future::ready(None))).boxed()))
    }

    /// Turns to runs for single rows after an error that they may not have, and returns any other error.
    fn give_up_batches(&self, error: Error) -> Result<()> {
        if !TOO_MUCH_AT_ONCE.contains(&error.state()) {
            return Err(to_datafusion(error));
        }
        self.is_too_much_at_once.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Runs a batched plan until it has ended, or has found many rows that need not wait for the others. Returns `None` if runs for
    /// single rows return those sooner.
    async fn batched_pieces(&self, plan: Arc<dyn ExecutionPlan>) -> Result<Option<Pieces>> {
        let mut store = row_store(&self.task, "the rows of a lateral join");
        // Long outer rows have made the statement's batches small, but the items of their lists need not be long.
        let config = self.task.session_config();
        let task = match config.batch_size() < BATCH_ROWS && !self.template.repeats.may_be_long {
            true => with_config(&self.task, config.clone().with_batch_size(BATCH_ROWS)),
            false => self.task.clone(),
        };
        let (forms_agree, ends_at_first_row) = (self.template.forms_agree, self.template.ends_at_first_row);
        let mut rows = spill::execute(plan.clone(), task)?;
        while let Some(batch) = rows.try_next().await? {
            check_interrupts().map_err(to_datafusion)?;
            store.push(batch).map_err(to_datafusion)?;
            let is_large = store.row_count() > STORED_ROWS_MAX || store.has_spilled();
            if is_large || store.bytes() > self.piece_bytes {
                match Order::of(&plan) {
                    Order::OfOuterRows if !forms_agree || !ends_at_first_row => {
                        return Ok(Some(streamed(store, rows)));
                    }
                    Order::OfOuterRows | Order::WithinBranches if is_large && forms_agree => return Ok(None),
                    _ => {}
                }
            }
        }
        of_ended(store, &plan.schema(), self.piece_bytes).map(Some)
    }

    /// Runs the query for one outer row, until it has ended or has found a piece of rows.
    async fn run(self: &Arc<Self>, values: &Values) -> Result<Found> {
        running_statement(&self.task)?.check_cancel().map_err(to_datafusion)?;
        let Some(plan) = self.plan(&self.template.counts_for(values)?).await? else {
            let (inner, state) = (
                with_values(self.template.inner.as_ref().clone(), &self.template.names, values)?,
                self.state(),
            );
            let plan = state.query_planner().create_physical_plan(&inner, &state).await?;
            return Found::begun(spill::execute(plan, self.task.clone())?.boxed(), self.piece_bytes).await;
        };
        plan.reusable.bind(&self.template.names, values);
        let needs_stream = self.template.is_volatile && has_effects_beyond_locks(&plan.reusable.plan);
        if !needs_stream && let Some(rows) = rows_in_task(&plan.reusable.plan, &self.task, None)? {
            self.give_back(plan);
            return Ok(Found::all(rows));
        }
        let (rows, runs) = (spill::execute(plan.reusable.restarted()?, self.task.clone())?, self.clone());
        // The plan's slots are in use until its rows have ended.
        let end = stream::once(async move { runs.give_back(plan) }).filter_map(|()| std::future::ready(None));
        Found::begun(rows.chain(end).boxed(), self.piece_bytes).await
    }

    /// A plan that runs again, if there can be one for these values of the counts.
    async fn plan(&self, counts: &[Expr]) -> Result<Option<RowPlan>> {
        let is_own = |it: &PlansForCounts| it.counts.as_slice() == counts;
        match self.template.plans.lock().find(is_own).map(|it| &mut it.idle) {
            Some(Some(plans)) if !plans.is_empty() => return Ok(plans.pop()),
            Some(None) => return Ok(None),
            _ => {}
        }
        let plan = self.template.plan(&self.state(), counts).await?;
        let mut plans = self.template.plans.lock();
        if !plans.all().iter().any(is_own) {
            plans.add(PlansForCounts { counts: counts.to_vec(), idle: plan.as_ref().map(|_| Vec::new()) });
        }
        Ok(plan)
    }
}
