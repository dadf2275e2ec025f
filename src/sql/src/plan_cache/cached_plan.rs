//! Caches a prepared query's plan between executions. The first execution uses a custom plan for its parameter values. Later ones
//! use a generic plan with parameter slots, if the query allows one. The values of LIMIT and OFFSET are part of such a plan, so a query
//! keeps several.

use super::cacheable::{Reuse, StableCall, call_index, without_stable_calls};
use super::caller::Caller;
use super::chosen_order::parameters_that_choose_order;
use super::page::{Page, rows_for, serves};
use super::param_count::{PARAMS_MAX, has_too_many_params};
use super::param_lists::{ParamList, ParamLists};
use super::sizes::plan_bytes;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, lit};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use parking_lot::Mutex;
use quiver_analyzer::bind::{Binder, cast_scalar, fixed_size, param_index};
use quiver_backends::PlanCounts;
use quiver_base::{Reservation, Result, SqlType};
use quiver_exec::{
    GenericPlan, RecentPlans, Rows, RuleSet, Slot, bounds_rank, may_read_ahead, parameters_of_indexed_keys,
};
use quiver_functions::PgCast;
use quiver_types::{CastContext, from_datafusion, to_datafusion, without_modifier};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A query keeps the plans for so many different limits.
const PLANS_MAX: usize = 16;

type Plans = RecentPlans<Box<Kept>, PLANS_MAX>;

/// An array of this size gets a generic plan at its first execution, because DataFusion prints the constants of a custom plan
/// whenever it names a column.
const LONG_ARRAY_BYTES: usize = 8 << 10;
/// The same for a vector. Its floats are slower to print, and a custom plan makes no use of them.
const LONG_VECTOR_BYTES: usize = 1 << 10;

/// The cached plans of a query.
#[derive(Debug, Default)]
pub(crate) struct CachedPlan {
    state: Mutex<State>,
    kept: AtomicU64,
    made: AtomicU64,
}

#[derive(Debug, Default)]
enum State {
    /// The query has not run yet.
    #[default]
    New,
    /// The query has run before, so a generic plan is worth building.
    Wanted,
    /// An execution is using or building a plan. A concurrent execution gets a custom plan.
    InUse,
    Idle(Plans),
    /// The query cannot have a generic plan.
    Never,
}

/// A generic plan and the conditions under which it is valid.
#[derive(Debug)]
struct Kept {
    ready: GenericPlan,
    slots: Vec<SlotType>,
    /// Parameters of LIMIT and OFFSET, bounds of ranks, and those that an index depends on: their values are part of the plan.
    limits: Vec<(usize, ScalarValue)>,
    /// The query's own OFFSET and LIMIT if they vary, and the number of rows among which the plan can find a page.
    page: Option<(Page, usize)>,
    /// Pairs of parameters that the plan treats as one, because they held the same vector.
    equal: Vec<(usize, usize)>,
    /// The rules that planned it.
    rules: RuleSet,
    /// Its part of the allowance that all sessions share. One plan of a query needs none, because it counts with its statement.
    memory: Option<Reservation>,
}

/// Where a slot's value comes from.
#[derive(Debug)]
enum SlotType {
    /// A parameter, as this type.
    Param(usize, Option<SqlType>),
    /// A call that is evaluated once for each execution.
    Call(StableCall),
    /// An array that is built once for each execution.
    List(ParamList),
}

/// Why an execution did not use the plan.
enum Miss {
    /// There is no plan yet, or all were made for other limits or sizes.
    NoSuitablePlan,
    /// Another generic plan would not help, because the cache is turned off, a stable call has failed, or a list is too long.
    NeedsCustomPlan,
}

impl CachedPlan {
    /// Runs a query with the cached plan. Returns `None` if no cached plan suits this execution.
    pub(crate) fn run_at_hand(
        self: &Arc<Self>,
        caller: Caller<'_, '_>,
        params: (&[ScalarValue], &[SqlType]),
    ) -> Result<Option<Rows>> {
        Ok(self.attempt(caller, params, &self.kept)?.ok())
    }

    /// Runs a query with a cached plan, and counts the execution in `executions`.
    fn attempt(
        self: &Arc<Self>,
        caller: Caller<'_, '_>,
        (values, types): (&[ScalarValue], &[SqlType]),
        executions: &AtomicU64,
    ) -> Result<Result<Rows, Miss>> {
        if !caller.settings().caches_plans() {
            return Ok(Err(Miss::NeedsCustomPlan));
        }
        let Some(plans) = self.take_here() else { return Ok(Err(Miss::NoSuitablePlan)) };
        // Puts the plans back however the run ends.
        let mut guard = PlanGuard { home: self.clone(), plans, refused: false };
        let rules = Binder::methods(caller.settings()).rules;
        let Some(kept) = guard.plans.find(|kept| kept.is_for(rules, values)) else {
            return Ok(Err(Miss::NoSuitablePlan));
        };
        // Such a plan computes its row at once, and a cursor must wait for FETCH.
        if kept.ready.reads_nothing() && caller.is_cursor() {
            return Ok(Err(Miss::NeedsCustomPlan));
        }
        let page = kept.page.as_ref().map(|(page, _)| page.rows(values)).transpose()?;
        let context = (!kept.ready.reads_nothing()).then(|| caller.query_context());
        if !context.as_ref().map_or(Ok(true), |context| kept.ready.fits(context))? {
            return Ok(Err(Miss::NoSuitablePlan));
        }
        let values = kept.values(caller, values, types)?.filter(|values| kept.ready.suits(values));
        let Some(values) = values else { return Ok(Err(Miss::NeedsCustomPlan)) };
        executions.fetch_add(1, Ordering::Relaxed);
        let Some(context) = context else { return Ok(Ok(Rows::Batches(vec![kept.ready.row(values)?]))) };
        let shared = kept.ready.may_be_continued().then(|| context.shared.clone());
        let rows = caller.engine().run_generic(&kept.ready, context, values, page)?;
        let Some(shared) = shared else { return Ok(Ok(holding(rows, guard))) };
        shared.keep(guard).map_err(from_datafusion)?;
        Ok(Ok(holding(rows, shared)))
    }

    /// Runs a query with the cached plan, a newly built generic plan, or a custom plan.
    pub(crate) async fn rows(
        self: &Arc<Self>,
        caller: Caller<'_, '_>,
        plan: &LogicalPlan,
        (values, types): (&[ScalarValue], &[SqlType]),
    ) -> Result<Rows> {
        if caller.explained().is_none() {
            let mut attempt = self.attempt(caller, (values, types), &self.kept)?;
            if let Err(Miss::NoSuitablePlan) = attempt {
                let limits_vary = Box::pin(self.prepare(caller, plan, values, types)).await;
                // A statement that is planned again for each new limit must not appear to reuse its plan.
                let executions = if limits_vary { &self.made } else { &self.kept };
                attempt = self.attempt(caller, (values, types), executions)?;
            }
            if let Ok(rows) = attempt {
                return Ok(rows);
            }
            self.made.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Rows::Stream(
            Box::pin(caller.binder().start_query(plan, (values, types), caller.explained())).await?,
        ))
    }

    /// Lets the first execution build a generic plan, because the query has run before with other constants.
    pub(crate) fn expect_reuse(&self) {
        let mut state = self.state.lock();
        if matches!(*state, State::New) {
            *state = State::Wanted;
        }
    }

    pub(crate) fn counts(&self) -> PlanCounts {
        PlanCounts { kept: self.kept.load(Ordering::Relaxed), made: self.made.load(Ordering::Relaxed) }
    }

    pub(crate) fn restart_counts(&self) {
        self.kept.store(0, Ordering::Relaxed);
        self.made.store(0, Ordering::Relaxed);
    }

    /// Builds a generic plan if no suitable one is cached and one may be worthwhile. Returns whether the query has had plans for other
    /// limits.
    async fn prepare(
        self: &Arc<Self>,
        caller: Caller<'_, '_>,
        plan: &LogicalPlan,
        values: &[ScalarValue],
        types: &[SqlType],
    ) -> bool {
        let is_long = |(value, ty): (&ScalarValue, &SqlType)| match ty {
            SqlType::Vector(_) | SqlType::Halfvec(_) => value.size() >= LONG_VECTOR_BYTES,
            _ => ty.is_array() && value.size() >= LONG_ARRAY_BYTES,
        };
        let mut state = self.take();
        if matches!(state, State::New) && values.iter().zip(types).any(is_long) {
            state = self.take();
        }
        let plans = match state {
            State::Idle(plans) => plans,
            State::Wanted => Plans::default(),
            _ => return false,
        };
        let mut guard = PlanGuard { home: self.clone(), plans, refused: false };
        let limits_vary = guard.plans.all().iter().any(|old| old.page.is_some() || !old.has_limits(values));
        // A plan for these values has missed because it was made for tables of other sizes.
        let rules = Binder::methods(caller.settings()).rules;
        guard.plans.retain(|old| !old.is_for(rules, values));
        match make(caller, plan, values, types, limits_vary).await {
            Some(mut kept) => {
                // The guard releases only what the first plan holds, and planning may have left a snapshot in this one.
                kept.ready.forget_values();
                if guard.plans.all().iter().any(|old| old.memory.is_none()) {
                    kept.memory = kept.reserve(caller, plan);
                    if kept.memory.is_none() {
                        guard.plans.retain(|old| old.memory.is_some());
                    }
                }
                guard.plans.add(Box::new(kept));
            }
            None => guard.refused = true,
        }
        limits_vary
    }

    /// Returns the current state, and leaves `Wanted` in place of `New`, `Never` unchanged, and `InUse` in place of any other.
    fn take(&self) -> State {
        let mut state = self.state.lock();
        let left = match &*state {
            State::New => State::Wanted,
            State::Wanted | State::Idle(_) | State::InUse => State::InUse,
            State::Never => State::Never,
        };
        std::mem::replace(&mut *state, left)
    }

    fn take_here(&self) -> Option<Plans> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut *state, State::InUse) {
            State::Idle(plans) => Some(plans),
            other => {
                *state = other;
                None
            }
        }
    }
}

/// Holds the plans during an execution and returns them to the cache on drop.
struct PlanGuard {
    home: Arc<CachedPlan>,
    /// An execution uses the first of them.
    plans: Plans,
    /// Whether planning found that the query cannot have a generic plan.
    refused: bool,
}

/// Rows that keep their plan in use until they have been read. `holder` is the plan's guard, or keeps it.
fn holding(rows: Rows, holder: impl Send + 'static) -> Rows {
    let Rows::Stream(stream) = rows else { return rows };
    let schema = stream.schema();
    // Drop the stream first: its work must end before another execution fills the slots.
    let both = futures::stream::unfold((stream, holder), |(mut stream, holder)| async move {
        let batch = stream.next().await?;
        Some((batch, (stream, holder)))
    });
    Rows::Stream(Box::pin(RecordBatchStreamAdapter::new(schema, both)))
}

impl Drop for PlanGuard {
    fn drop(&mut self) {
        let plans = std::mem::take(&mut self.plans);
        if let Some(used) = plans.all().first() {
            used.ready.forget_values();
        }
        let state = match (self.refused, plans.all().is_empty()) {
            (true, _) => State::Never,
            // The execution was cancelled while the only plan was being built.
            (false, true) => State::Wanted,
            (false, false) => State::Idle(plans),
        };
        *self.home.state.lock() = state;
    }
}

impl Kept {
    /// Reserves the memory of this plan of a query. `None` if the allowance is used up.
    fn reserve(&self, caller: Caller<'_, '_>, plan: &LogicalPlan) -> Option<Reservation> {
        let fixed_bytes: usize = self.limits.iter().map(|(_, value)| value.size()).sum();
        let bytes = plan_bytes(plan).ok()? + fixed_bytes;
        caller.engine().plan_allowance().try_reserve("a further plan", bytes).ok()
    }

    /// Whether the plan's assumptions hold for these parameter values.
    fn is_for(&self, rules: RuleSet, values: &[ScalarValue]) -> bool {
        self.rules == rules
            && self.has_limits(values)
            && self.equal.iter().all(|(param, first)| values.get(*param) == values.get(*first))
            && self
                .page
                .as_ref()
                .is_none_or(|(page, planned)| page.rows(values).is_ok_and(|page| serves(*planned, &page)))
    }

    fn has_limits(&self, values: &[ScalarValue]) -> bool {
        self.limits.iter().all(|(param, value)| values.get(*param) == Some(value))
    }

    /// The value of each slot. `None` if a stable call or an item of a list fails.
    fn values(
        &self,
        caller: Caller<'_, '_>,
        values: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Option<Vec<ScalarValue>>> {
        self.slots.iter().map(|slot| slot.value(caller, values, types)).collect()
    }
}

impl SlotType {
    fn value(
        &self,
        caller: Caller<'_, '_>,
        values: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Option<ScalarValue>> {
        let (param, wanted) = match self {
            SlotType::Param(param, wanted) => (*param, wanted),
            SlotType::Call(call) => return Ok(call.value(values)),
            SlotType::List(list) => return Ok(list.value(values)),
        };
        let (value, ty) = (&values[param], &types[param]);
        let value = match (ty, wanted) {
            (SqlType::Vector(_), Some(SqlType::Vector(Some(dim)))) => fixed_size(value.clone(), *dim),
            (ty, Some(wanted)) if without_modifier(ty) != without_modifier(wanted) => {
                cast_scalar(value, ty, wanted, CastContext::Explicit, &caller.style())
            }
            _ => Ok(value.clone()),
        };
        value.map(Some)
    }
}

/// Builds a generic plan. An error here occurs again, and is reported, when the custom plan is built.
async fn make(
    caller: Caller<'_, '_>,
    plan: &LogicalPlan,
    values: &[ScalarValue],
    types: &[SqlType],
    limits_vary: bool,
) -> Option<Kept> {
    if let Some((for_pages, page, last)) = limits_vary.then(|| for_pages(plan, values)).flatten() {
        let kept = Box::pin(make(caller, &for_pages, values, types, false)).await?;
        // The optimizer may have merged the limit with another one, or removed it.
        if kept.ready.page().as_ref() == Some(&last) {
            return Some(Kept { page: Some((page, last.end)), ..kept });
        }
    }
    let (mut plan, mut lists) = (plan.clone(), ParamLists::default());
    if values.len() > PARAMS_MAX {
        plan = lists.extract(plan, values).ok()?;
        if has_too_many_params(&plan).ok()? {
            return None;
        }
    }
    if Reuse::of(&plan) == Reuse::Never {
        return None;
    }
    let binder = caller.binder();
    let mut equal = equal_vectors(values, types);
    let plan = with_one_for_equal(plan, &equal).ok()?;
    equal.append(&mut lists.equal);
    let (plan, mut limits) = with_limits(&binder, plan, values, types).ok()?;
    let plan = with_indexed_constants(&binder, plan, (values, types), &mut limits).ok()?;
    let (plan, calls) = without_stable_calls(plan).ok()?;
    let slot_type = |slot: &Slot| {
        if let Some(at) = call_index(&slot.id) {
            return calls.get(at).cloned().map(SlotType::Call);
        }
        if let Some(list) = lists.get(&slot.id) {
            return Some(SlotType::List(list.clone()));
        }
        let param = param_index(&slot.id).filter(|param| *param < types.len())?;
        let wanted = SqlType::of_field(&slot.field);
        let ty = match &wanted {
            Some(wanted) if without_modifier(wanted) != without_modifier(&types[param]) => wanted,
            Some(wanted @ SqlType::Vector(Some(_))) => wanted,
            _ => &types[param],
        };
        (ty.arrow_type() == *slot.field.data_type()).then_some(SlotType::Param(param, wanted))
    };
    let expected = |slot: &Slot| slot_type(slot)?.value(caller, values, types).ok()?;
    let (ready, slots) = caller.engine().plan_generic(&binder.state, &plan, &expected).await.ok()??;
    let slots = slots.iter().map(slot_type).collect::<Option<Vec<_>>>()?;
    let rules = Binder::methods(caller.settings()).rules;
    Some(Kept { ready, slots, limits, page: None, equal, rules, memory: None })
}

/// Rewrites a query with a limit for a later page, so that its plan also serves the pages up to there. Returns the query, its original
/// limit and that page, or `None` if further rows are costly or have effects.
fn for_pages(plan: &LogicalPlan, values: &[ScalarValue]) -> Option<(LogicalPlan, Page, Range<usize>)> {
    let LogicalPlan::Limit(limit) = plan else { return None };
    let page = Page::of(limit).filter(|_| may_read_ahead(&limit.input))?;
    let own = page.rows(values).ok()?;
    let last = rows_for(&own) - own.len().max(1)..rows_for(&own);
    let [skip, fetch] = [last.start, last.len()].map(|rows| Some(Box::new(lit(i64::try_from(rows).ok()?))));
    let limit = Limit { skip: Some(skip?), fetch: Some(fetch?), input: limit.input.clone() };
    Some((LogicalPlan::Limit(limit), page, last))
}

/// Pairs each parameter with an earlier one that holds the same vector. Drivers send a vector once per occurrence in the query,
/// but a ranking, a limit and a distance bound combine into one search only if they use the same distance expression.
fn equal_vectors(values: &[ScalarValue], types: &[SqlType]) -> Vec<(usize, usize)> {
    let is_vector = |param: &usize| match (&types[*param], &values[*param]) {
        (SqlType::Vector(_) | SqlType::Halfvec(_), _) => true,
        // Some drivers send it as text.
        (_, ScalarValue::Utf8(Some(text))) => text.starts_with('['),
        _ => false,
    };
    let earlier = |param: usize| {
        let same = |first: &usize| types[*first] == types[param] && values[*first] == values[param];
        Some((param, (0..param).find(same)?))
    };
    (0..values.len().min(types.len())).filter(is_vector).filter_map(earlier).collect()
}

fn with_one_for_equal(plan: LogicalPlan, equal: &[(usize, usize)]) -> DfResult<LogicalPlan> {
    if equal.is_empty() {
        return Ok(plan);
    }
    let first_of = |expr: Expr| {
        let Expr::Placeholder(placeholder) = &expr else { return Ok(Transformed::no(expr)) };
        let param = param_index(&placeholder.id);
        let first = equal.iter().find(|(other, _)| Some(*other) == param).map(|(_, first)| first + 1);
        let Some(first) = first else { return Ok(Transformed::no(expr)) };
        let id = format!("${first}");
        // A field has the name of its parameter, and only equal fields share a slot.
        let field = placeholder.field.as_ref().map(|field| Arc::new(field.as_ref().clone().with_name(&id)));
        Ok(Transformed::yes(Expr::Placeholder(Placeholder { id, field })))
    };
    let changed = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_up(first_of)?.update_data(|expr| name.restore(expr)))
        })
    });
    Ok(changed?.data)
}

type Limits = Vec<(usize, ScalarValue)>;

/// The plan with constants for the parameters that decide whether it can use an index: those in a sort key that may be an indexed
/// expression, those that choose a sort key, and the text search configurations, as in `to_tsvector($1, body)`.
fn with_indexed_constants(
    binder: &Binder,
    plan: LogicalPlan,
    (values, types): (&[ScalarValue], &[SqlType]),
    fixed: &mut Limits,
) -> DfResult<LogicalPlan> {
    let mut of_keys = parameters_of_indexed_keys(&plan)?;
    of_keys.extend(parameters_that_choose_order(&plan)?);
    let mut fill = |expr: Expr| {
        let param = match &expr {
            Expr::Placeholder(it) if of_keys.contains(&it.id) => param_index(&it.id),
            Expr::Placeholder(it) => {
                param_index(&it.id).filter(|at| types.get(*at) == Some(&SqlType::Regconfig))
            }
            Expr::ScalarFunction(call) if call.func.inner().is::<PgCast>() => match call.args.as_slice() {
                [Expr::Placeholder(it)]
                    if binder.type_of(&expr, &DFSchema::empty()).ok() == Some(SqlType::Regconfig) =>
                {
                    param_index(&it.id)
                }
                _ => None,
            },
            _ => None,
        };
        let Some((param, value)) = param.and_then(|at| Some((at, values.get(at)?))) else {
            return Ok(Transformed::no(expr));
        };
        fixed.push((param, value.clone()));
        binder.fill_in(expr, values, types).map(Transformed::yes).map_err(to_datafusion)
    };
    let changed = plan.transform_up_with_subqueries(|node| {
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_up(&mut fill)?.update_data(|expr| name.restore(expr)))
        })
    });
    Ok(changed?.data)
}

/// Substitutes parameter values in LIMIT and OFFSET, and in conditions on ranks that act as limits.
fn with_limits(
    binder: &Binder,
    plan: LogicalPlan,
    values: &[ScalarValue],
    types: &[SqlType],
) -> Result<(LogicalPlan, Limits)> {
    let mut limits = Vec::new();
    let mut filled = |expr: Option<Box<Expr>>| -> DfResult<Option<Box<Expr>>> {
        let Some(expr) = expr else { return Ok(None) };
        let found = expr.transform_up(|expr| {
            if let Expr::Placeholder(placeholder) = &expr
                && let Some(param) = param_index(&placeholder.id)
                && let Some(value) = values.get(param)
            {
                limits.push((param, value.clone()));
            }
            let (expr, _) = binder.fill_expr(expr, values, types).map_err(to_datafusion)?;
            Ok(Transformed::yes(expr))
        })?;
        Ok(Some(Box::new(found.data)))
    };
    let plan = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Limit(limit) => {
            let (skip, fetch) = (filled(limit.skip)?, filled(limit.fetch)?);
            Ok(Transformed::yes(LogicalPlan::Limit(Limit { skip, fetch, input: limit.input })))
        }
        LogicalPlan::Filter(mut filter) => {
            let conditions = split_conjunction(&filter.predicate);
            let is_limit = |condition: &&Expr| bounds_rank(condition, &filter.input);
            if !conditions.iter().any(is_limit) {
                return Ok(Transformed::no(LogicalPlan::Filter(filter)));
            }
            let mut all = Vec::new();
            for condition in conditions {
                match is_limit(&condition) {
                    true => {
                        all.extend(filled(Some(Box::new(condition.clone())))?.map(|condition| *condition))
                    }
                    false => all.push(condition.clone()),
                }
            }
            filter.predicate = conjunction(all).unwrap_or_else(|| lit(true));
            Ok(Transformed::yes(LogicalPlan::Filter(filter)))
        }
        other => Ok(Transformed::no(other)),
    });
    let plan = plan.map_err(from_datafusion)?.data;
    Ok((plan, limits))
}
