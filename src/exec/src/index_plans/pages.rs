//! Plans a page of a join, as in `FROM events JOIN accounts … ORDER BY events.at LIMIT 20`. Most rows have the partner to which they
//! refer, so only the first rows of the sorted table are joined, in rounds, until the page is full.
//!
//! ```text
//! Sort: events.at fetch=20            Sort: events.at fetch=20
//!   Join: events, accounts      =>      TopKRounds
//!                                         Sort: events.at fetch=20
//!                                           Join: (Sort: events.at fetch=32), accounts
//!                                         Sort: events.at fetch=20
//!                                           Join: events, accounts
//! ```
//!
//! The rounds can also take the first groups of an aggregate or a window (`pages/groups.rs`).
//!
//! A volatile filter, or one that calls a user-defined function, must see each row once. Over a single table it pulls sorted rows until
//! the page is full, as it does above an index scan in PostgreSQL. So do the row locks of a job queue that has such a filter.

mod clock_conditions;
mod groups;

use super::first_rows::{Needed, with_first_rows};
use crate::expressions::columns::shifted;
use crate::expressions::effects::calls;
use crate::joins::{expected_cost, is_cheap_for_few_rows};
use crate::operators::rounds::{
    Round, Rounds, SortedRoundsExec, Step, TopKRoundsExec, WholeGroupsExec, candidates_for, has_volatile,
    is_repeatable,
};
use crate::plan_nodes::{Expression, LOCK_ROWS, Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::scan::parameterized::uncast;
use arrow::compute::SortOptions;
use clock_conditions::before_complete_sorts;
use datafusion::common::JoinType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use quiver_functions::Effect;
use std::cell::Cell;
use std::sync::Arc;

/// A round has at most this many candidates, or this many for each row of the page.
const CANDIDATES_MAX: usize = 4_000;
const CANDIDATES_PER_ROW: usize = 16;

/// The rule that plans pages in rounds.
#[derive(Debug)]
pub(crate) struct PagesInRounds;

impl PhysicalOptimizerRule for PagesInRounds {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        // The limits inside a page stay as they are, because they are part of both of its plans.
        let rewrite = |node: Plan| {
            Ok(in_rounds(&node)?
                .map_or(Transformed::no(node), |it| Transformed::new(it, true, TreeNodeRecursion::Jump)))
        };
        plan.transform_down(rewrite).data()
    }

    fn name(&self) -> &str {
        "pages_in_rounds"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The first rows of a table that a round joins.
struct Candidates<'a> {
    /// The most candidates of a later round. It is zero if a round reads a whole other table, which is worth only one attempt.
    limit: &'a Cell<usize>,
    rows: usize,
    /// The input of the page.
    complete: &'a Plan,
    /// The directions of all keys of the sort.
    options: &'a [SortOptions],
    /// Whether to take the other table's rows if the order is by a join key. The table with fewer values of the key has fewer rows
    /// without a partner, so the two attempts together do what a merge join does for a page.
    by_partner: bool,
    /// Whether an operator above may reject rows.
    is_filtered: bool,
    /// Whether an aggregate above combines rows of the table whose sort keys are equal.
    is_grouped: bool,
}

impl Candidates<'_> {
    /// Ends the rounds sooner if the complete plan does not scan their table, but finds the rows that pass from the other side. A page of
    /// k among r such rows needs about k n / r candidates, which are more than r from the square root of k n on.
    fn limit_by_complete_plan(&self, scan: &CollectionScanExec) -> Result<()> {
        let rows = scan.table_rows().unwrap_or(0);
        let even = self.rows.saturating_mul(rows as usize).isqrt();
        if self.is_filtered && even < self.limit.get() && expected_cost(self.complete)? < scan.cost(rows) / 2
        {
            self.limit.set(even);
        }
        Ok(())
    }

    fn sorted(&self, keys: &[Expression]) -> Vec<PhysicalSortExpr> {
        keys.iter()
            .zip(self.options)
            .map(|(key, options)| PhysicalSortExpr::new(key.clone(), *options))
            .collect()
    }
}

fn in_rounds(page: &Plan) -> Result<Option<Plan>> {
    let (order, skip) = match (page.downcast_ref::<SortExec>(), page.downcast_ref::<GlobalLimitExec>()) {
        (Some(sort), _) if !sort.preserve_partitioning() => (&sort.expr()[..], 0),
        (_, Some(limit)) => (&[][..], limit.skip()),
        _ => return Ok(None),
    };
    let Some(k) = page.fetch().filter(|rows| *rows > 0).map(|rows| rows.saturating_add(skip)) else {
        return Ok(None);
    };
    let input = page.children()[0];
    let input = input.downcast_ref::<LocalLimitExec>().map_or(input, LocalLimitExec::input);
    let (keys, options): (Vec<Expression>, Vec<_>) =
        order.iter().map(|key| (key.expr.clone(), key.options)).unzip();
    if k > u32::MAX as usize {
        return Ok(None);
    } else if let Some(rows) =
        order.is_empty().then(|| with_pulled_sort(input, k, false)).transpose()?.flatten()
    {
        return replace_children_if_necessary(page.clone(), vec![before_complete_sorts(rows)?]).map(Some);
    } else if table_of(input, &keys)?.is_some() {
        let rows = has_volatile_filter(input)?.then(|| on_demand(input, order, k)).transpose()?;
        let Some(rows) = rows.flatten() else { return Ok(None) };
        let first = Arc::new(GlobalLimitExec::new(before_complete_sorts(rows)?, 0, Some(k)));
        return replace_children_if_necessary(page.clone(), vec![first]).map(Some);
    }
    let first = |rows: Plan| match order {
        [] => Ok(Arc::new(GlobalLimitExec::new(rows, 0, Some(k))) as Plan),
        _ => replace_children_if_necessary(page.clone(), vec![rows]),
    };
    let mut rounds: Option<Plan> = None;
    // The attempt that is added last runs first.
    for by_partner in [true, false] {
        let limit = &Cell::new(CANDIDATES_MAX.max(k * CANDIDATES_PER_ROW));
        let wanted = Candidates {
            limit,
            rows: candidates_for(k, 1, 1),
            complete: input,
            options: &options,
            by_partner,
            is_filtered: false,
            is_grouped: false,
        };
        if let Some(candidates) = over_first(input, &keys, &wanted)?.filter(|_| is_repeatable(page)) {
            let complete = rounds.map_or_else(|| first(input.clone()), Ok)?;
            // The copies of an operator must not share its state.
            rounds = Some(Arc::new(TopKRoundsExec::new(
                [reset_plan_states(first(candidates)?)?, complete],
                k,
                limit.get(),
                widened,
                crate::spill::execute,
            )));
        }
    }
    rounds.map(|rounds| replace_children_if_necessary(page.clone().reset_state()?, vec![rounds])).transpose()
}

/// Whether a filter of a plan is volatile, or calls a user-defined function. A scan cannot evaluate such a filter.
fn has_volatile_filter(plan: &Plan) -> Result<bool> {
    let is_one =
        |filter: &FilterExec| is_volatile(filter.predicate()) || calls(filter.predicate(), Effect::Changes);
    plan.exists(|node| Ok(node.downcast_ref().is_some_and(is_one)))
}

/// A plan in which filters or row locks stand between a limit of `k` rows and a sort, with that sort's rows made on demand.
fn with_pulled_sort(plan: &Plan, k: usize, may_drop_rows: bool) -> Result<Option<Plan>> {
    if plan.fetch().is_some() && !plan.is::<LocalLimitExec>() {
        return Ok(None);
    }
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return if may_drop_rows { on_demand(sort.input(), sort.expr(), k) } else { Ok(None) };
    }
    let drops_rows = role(plan) == Role::Filters || plan.name() == LOCK_ROWS;
    let keeps_rows = matches!(role(plan), Role::Projects | Role::Passes | Role::Limits)
        || plan.is::<OutputRequirementExec>();
    if !drops_rows && !keeps_rows {
        return Ok(None);
    }
    let input = with_pulled_sort(plan.children()[0], k, may_drop_rows || drops_rows)?;
    input.map(|input| replace_children_if_necessary(plan.clone(), vec![input])).transpose()
}

/// A plan over one table that gives its rows in an order as they are asked for, and only then passes them to its volatile filters.
/// Returns `None` if no index has the order.
fn on_demand(plan: &Plan, order: &[PhysicalSortExpr], k: usize) -> Result<Option<Plan>> {
    let keys: Vec<Expression> = order.iter().map(|key| key.expr.clone()).collect();
    let sorted = |keys: Vec<Expression>| -> Vec<_> {
        keys.into_iter().zip(order).map(|(key, own)| PhysicalSortExpr::new(key, own.options)).collect()
    };
    let Some((scan, stored)) = table_of(plan, &keys)?.filter(|_| !keys.iter().any(is_volatile)) else {
        return Ok(None);
    };
    if has_volatile_filter(plan)? {
        let Some(step) = Step::of(plan, &keys)? else { return Ok(None) };
        return on_demand(step.input(), &sorted(step.keys.clone()), k)?
            .map(|input| step.over(input))
            .transpose();
    }
    let first = candidates_for(k, 1, 1);
    let in_order = scan.with_first_rows(Needed::of_sort(sorted(stored), first));
    let is_indexed = in_order.is_some_and(|scan| scan.order_index().is_some()) && !has_volatile(plan);
    let Some(order) = LexOrdering::new(order.to_vec()).filter(|_| is_indexed) else { return Ok(None) };
    let sort =
        |fetch| reset_plan_states(Arc::new(SortExec::new(order.clone(), plan.clone()).with_fetch(fetch)));
    let limit = CANDIDATES_MAX.max(k) * CANDIDATES_PER_ROW;
    let rounds = Rounds { first, limit, search: None, widen: widened, execute: crate::spill::execute };
    Ok(Some(Arc::new(SortedRoundsExec::new([sort(Some(first))?, sort(None)?], order, rounds))))
}

/// The plan over the first rows of the table that the keys read; `None` unless an index has these rows in order.
fn over_first(plan: &Plan, keys: &[Expression], wanted: &Candidates<'_>) -> Result<Option<Plan>> {
    if let Some((scan, stored)) = table_of(plan, keys)?
        && (keys.is_empty() || !has_volatile_filter(plan)?)
    {
        // The rows that tie with the last candidate must not be cut off if keys of other tables or an aggregate follow.
        let needs_ties = (keys.len() < wanted.options.len() || wanted.is_grouped)
            && !stored.iter().any(|key| scan.identifies_rows(key));
        let in_order = scan.with_first_rows(Needed::of_sort(wanted.sorted(&stored), wanted.rows));
        return Ok(match LexOrdering::new(wanted.sorted(keys)) {
            _ if wanted.by_partner || scan.lookup.is_some() => None,
            None if !needs_ties => Some(Arc::new(GlobalLimitExec::new(plan.clone(), 0, Some(wanted.rows)))),
            // If every row is kept, the page's own sort gets its rows and their ties from the index.
            Some(order)
                if (!needs_ties || wanted.is_filtered)
                    && in_order.is_some_and(|scan| scan.order_index().is_some()) =>
            {
                wanted.limit_by_complete_plan(scan)?;
                let first =
                    Arc::new(SortExec::new(order.clone(), plan.clone()).with_fetch(Some(wanted.rows)));
                Some(if needs_ties { Arc::new(WholeGroupsExec::new(first, order)) } else { first })
            }
            _ => None,
        });
    }
    if let Some(partner) =
        keys.first().filter(|_| wanted.by_partner).map(|key| partner_of(plan, key)).transpose()?.flatten()
    {
        let wanted = Candidates { by_partner: false, ..*wanted };
        return over_first(plan, &[&[partner], &keys[1..]].concat(), &wanted);
    }
    let Some(step) = Step::of(plan, keys)? else { return groups::over_first_groups(plan, keys, wanted) };
    // Without an order the complete plan stops early too, so rounds pay only if they read the other side quickly.
    if let Some(other) = plan.children().get(1 - step.side).filter(|_| keys.is_empty())
        && (table_of(other, &[])?.is_none() || !plan.is::<HashJoinExec>())
    {
        return Ok(None);
    }
    if !is_cheap_for_few_rows(plan, step.side) {
        wanted.limit.set(0);
    }
    let is_filtered = wanted.is_filtered || !step.keeps_rows;
    let wanted = Candidates { is_filtered, ..*wanted };
    over_first(step.input(), &step.keys, &wanted)?.map(|input| step.over(input)).transpose()
}

/// The scan of a plan that reads one table, and the keys over its columns.
fn table_of<'a>(
    plan: &'a Plan,
    keys: &[Expression],
) -> Result<Option<(&'a CollectionScanExec, Vec<Expression>)>> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>().filter(|scan| scan.limit().is_none()) {
        return Ok(Some((scan, keys.iter().map(|key| uncast(key, &plan.schema()).clone()).collect())));
    }
    let step =
        matches!(role(plan), Role::Projects | Role::Filters).then(|| Step::of(plan, keys)).transpose()?;
    step.flatten().map_or(Ok(None), |step| table_of(step.input(), &step.keys))
}

/// The column that an inner join equates with a key.
fn partner_of(plan: &Plan, key: &Expression) -> Result<Option<Expression>> {
    let join = plan.downcast_ref::<HashJoinExec>().filter(|join| *join.join_type() == JoinType::Inner);
    let (Some(join), Some(step)) = (join, Step::of(plan, std::slice::from_ref(key))?) else {
        return Ok(None);
    };
    for (left, right) in join.on() {
        let (own, other) = if step.side == 0 { (left, right) } else { (right, left) };
        let both = [step.keys[0].clone(), own.clone()];
        let stored = table_of(step.input(), &both)?.map_or(both.to_vec(), |(_, stored)| stored);
        if stored[0].eq(&stored[1]) && other.is::<Column>() {
            return shifted(other, |at| at + (1 - step.side) * join.left().schema().fields().len()).map(Some);
        }
    }
    Ok(None)
}

/// The plan of a later round. Later rules have moved the limit on the candidates, so it is found by its value.
fn widened([first_round, complete]: [&Plan; 2], round: Round) -> Result<Option<Plan>> {
    let Round { first, candidates: rows, .. } = round;
    let others = complete.downcast_ref::<TopKRoundsExec>().map_or(complete, |_| complete.children()[1]);
    let mut is_widened = !others.exists(|node| Ok(node.fetch() == Some(first)))?;
    let wider = first_round.clone().transform_up(|node| {
        if node.fetch() != Some(first) {
            return Ok(Transformed::no(node));
        }
        let wider = node
            .downcast_ref::<GlobalLimitExec>()
            .map(|it| GlobalLimitExec::new(it.input().clone(), it.skip(), Some(rows)));
        let wider = wider.map(|limit| Arc::new(limit) as Plan).or_else(|| node.with_fetch(Some(rows)));
        is_widened &= wider.is_some();
        Ok(Transformed::yes(wider.unwrap_or(node)))
    })?;
    is_widened.then(|| with_first_rows(reset_plan_states(wider.data)?)).transpose()
}
