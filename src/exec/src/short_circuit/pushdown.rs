//! Extends DataFusion's pushdown of filters to conditions that can fail. Each is marked with the columns of the conditions before
//! it, so that it neither overtakes them nor moves where they cannot follow.

use super::barrier::split_at_barrier;
use super::failure::{Columns, Failure, fails_on_some_rows, failure, failure_on_row};
use super::order_mark::{is_marked, marked};
use crate::expressions::distances::is_distance_function;
use crate::expressions::effects::{may_change, varies_in_statement};
use crate::plan_nodes::SHARED_QUERY;
use crate::workarounds::merged_bounds::with_comparable_bounds;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, ExprSchema};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Case;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Join, JoinType, LogicalPlan, Operator, lit};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use quiver_base::SqlType;
use std::sync::Arc;

/// The rule that replaces DataFusion's filter pushdown.
#[derive(Debug, Default)]
pub(crate) struct PushDownFiltersInOrder(PushDownFilter);

impl OptimizerRule for PushDownFiltersInOrder {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let plan = match plan {
            LogicalPlan::Filter(filter) if stops_conditions(&filter.input) => {
                return Ok(Transformed::no(LogicalPlan::Filter(filter)));
            }
            LogicalPlan::Filter(filter) => in_filter(filter)?,
            LogicalPlan::Join(join) => in_join(join),
            other => return self.0.rewrite(other, config),
        };
        if let LogicalPlan::Filter(filter) = &plan
            && let Some([Some(above), below]) =
                split_at_barrier(filter).or_else(|| split_behind_subquery(filter))
        {
            let Some(below) = below else {
                let is_reordered = split_conjunction(&above) != split_conjunction(&filter.predicate);
                let filter = Filter::try_new(above, filter.input.clone())?;
                return Ok(Transformed::new_transformed(LogicalPlan::Filter(filter), is_reordered));
            };
            let below =
                self.0.rewrite(LogicalPlan::Filter(Filter::try_new(below, filter.input.clone())?), config)?;
            return below.map_data(|below| Filter::try_new(above, Arc::new(below)).map(LogicalPlan::Filter));
        }
        if let LogicalPlan::Filter(filter) = &plan
            && let Some((volatile, others)) = volatile_above(filter)?
        {
            let below = match others {
                Some(others) => self.rewrite(others, config)?,
                None => Transformed::no(filter.input.as_ref().clone()),
            };
            return below
                .map_data(|below| Filter::try_new(volatile, Arc::new(below)).map(LogicalPlan::Filter));
        }
        let own = conditions_that_fail(&plan);
        let pushed = match without_volatile_conditions(plan)? {
            (plan, None) => self.0.rewrite(plan, config)?,
            (plan, Some(held)) => {
                self.0.rewrite(plan, config)?.update_data(|plan| with_condition(plan, held))
            }
        };
        Ok(if own.is_empty() { pushed } else { pushed.update_data(|plan| without_inferred(plan, &own)) })
    }
}

/// If the filter stands on a scan: its conditions that have to stay above for now, and those that may be pushed into it. A scan takes a
/// condition on the value of a subquery only in the physical plan, so a later condition that can fail must wait with it.
fn split_behind_subquery(filter: &Filter) -> Option<[Option<Expr>; 2]> {
    if !matches!(*filter.input, LogicalPlan::TableScan(_)) {
        return None;
    }
    let is_value =
        |part: &Expr| Ok(matches!(part, Expr::ScalarSubquery(it) if it.outer_ref_columns.is_empty()));
    let (mut above, mut below, mut last, mut guards) = (Vec::new(), Vec::new(), Vec::new(), 0);
    for condition in split_conjunction(&filter.predicate) {
        let is_guard = condition.exists(is_value).ok()?;
        let can_fail = || match condition {
            Expr::ScalarFunction(mark) if is_marked(condition) => {
                failure_on_row(&mark.args[0], filter.input.schema()) == Failure::Common
            }
            _ => false,
        };
        guards += usize::from(is_guard);
        // PostgreSQL evaluates a distance after the cheaper conditions, wherever it is written.
        if measures_any_dimensions(condition, filter.input.schema()) || !last.is_empty() && can_fail() {
            last.push(condition);
        } else if is_guard || guards > 0 && can_fail() {
            above.push(condition);
        } else {
            below.push(condition);
        }
    }
    let waits = guards > 0 && (above.len() + last.len() > guards || !above.is_empty() && !last.is_empty());
    above.append(&mut last);
    (waits && !filter.predicate.is_volatile())
        .then(|| [above, below].map(|it| conjunction(it.into_iter().cloned())))
}

/// Whether a condition has the distance of a vector column without a declared dimension, which fails on the vectors of another model.
fn measures_any_dimensions(condition: &Expr, schema: &DFSchema) -> bool {
    let has_any_dimension = |arg: &Expr| {
        let field = arg.try_as_col().and_then(|column| schema.field_from_column(column).ok());
        matches!(
            field.and_then(|it| SqlType::of_field(it)),
            Some(SqlType::Vector(None) | SqlType::Halfvec(None) | SqlType::Sparsevec(None))
        )
    };
    let is_one = |part: &Expr| {
        Ok(
            matches!(part, Expr::ScalarFunction(call) if is_distance_function(&call.func) && call.args.iter().any(has_any_dimension)),
        )
    };
    condition.exists(is_one).unwrap_or(false)
}

/// Whether no condition may move into a plan. DataFusion merges a filter with those below it before it moves them.
fn stops_conditions(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => stops_conditions(&filter.input),
        _ => has_row_of_nothing(plan) || has_volatile_keys(plan) || is_shared(plan),
    }
}

/// Whether an aggregate returns a row even for an empty input. A condition without columns, such as `HAVING $1 > 1`, would
/// not remove that row if it were moved below the aggregate.
fn has_row_of_nothing(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.iter().all(|key| matches!(key, Expr::GroupingSet(_)))
        }
        _ => false,
    }
}

/// Whether a query has other readers, which a condition must not affect even if it reads no column.
fn is_shared(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Extension(it) if it.node.name() == SHARED_QUERY)
}

fn in_filter(mut filter: Filter) -> Result<LogicalPlan> {
    // Merge adjacent filters here, because DataFusion's rule would merge them in its own order.
    while let LogicalPlan::Filter(below) = filter.input.as_ref() {
        let first = split_conjunction(&below.predicate);
        let then = split_conjunction(&filter.predicate).into_iter().filter(|it| !first.contains(it));
        let all = conjunction(first.iter().copied().chain(then).cloned());
        let predicate = all.unwrap_or_else(|| filter.predicate.clone());
        filter = Filter::try_new(predicate, below.input.clone())?;
    }
    // Among several bounds on a column, DataFusion's rule keeps the tightest, and treats NULL as the least value.
    if split_conjunction(&filter.predicate).into_iter().any(is_bound_by_null) {
        filter.predicate = lit(false);
    }
    filter.predicate = with_comparable_bounds(filter.predicate);
    let plan = LogicalPlan::Filter(filter);
    let LogicalPlan::Filter(filter) = &plan else { return Ok(plan) };
    Ok(match in_turn(&filter.predicate, &Columns::of(&plan)) {
        Some(predicate) => LogicalPlan::Filter(Filter::try_new(predicate, filter.input.clone())?),
        None => plan,
    })
}

/// Whether a condition compares something with NULL, as it does when a subquery's constant has just taken the place of a column.
fn is_bound_by_null(condition: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: Eq | Gt | GtEq | Lt | LtEq, right }) = condition else {
        return false;
    };
    [left, right].iter().any(|side| side.as_literal().is_some_and(|value| value.is_null()))
}

fn in_join(join: Join) -> LogicalPlan {
    let plan = LogicalPlan::Join(join);
    let LogicalPlan::Join(join) = &plan else { return plan };
    let columns = Columns::of(&plan);
    let on = guarded_keys(join, &columns);
    let filter = join.filter.as_ref().and_then(|filter| in_turn(filter, &columns));
    if on.is_none() && filter.is_none() {
        return plan;
    }
    let (on, filter) = (on.unwrap_or_else(|| join.on.clone()), filter.or_else(|| join.filter.clone()));
    LogicalPlan::Join(Join { on, filter, ..join.clone() })
}

/// Marks the conjuncts that can fail, so that they keep their order. Returns `None` if no mark is needed.
fn in_turn(conditions: &Expr, columns: &Columns<'_>) -> Option<Expr> {
    let fails = |part: &Expr| !is_marked(part) && failure(part, columns) == Failure::Common;
    if !split_conjunction(conditions).into_iter().any(fails) {
        return None;
    }
    let mut guards: Vec<Column> = Vec::new();
    let mut changed = Vec::new();
    for part in split_conjunction_owned(conditions.clone()) {
        if is_join_key(&part) {
            // A mark would hide the join key.
            changed.push(part);
            continue;
        }
        let new = part.column_refs().into_iter().filter(|column| !guards.contains(column));
        let new: Vec<Column> = new.cloned().collect();
        // No condition on other rows protects a part that fails on all rows or none, so it may go down to its own table.
        let own_guards = if fails_on_some_rows(&part, columns) { &guards[..] } else { &[] };
        changed.push(if fails(&part) { marked(part, own_guards) } else { part });
        guards.extend(new);
    }
    conjunction(changed)
}

/// Whether a condition says that a column of one relation equals one of another.
fn is_join_key(condition: &Expr) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return false };
    let (left, right) = (left.column_refs(), right.column_refs());
    let apart = left.iter().all(|own| right.iter().all(|other| own.relation != other.relation));
    !left.is_empty() && !right.is_empty() && apart
}

/// Guards the keys of an outer join, which it evaluates for all rows of both sides. With `a.val::int = b.id` and
/// `a.kind = 'num'`, the key becomes NULL for rows of another kind, and so matches nothing. `None` if no key needs a guard.
fn guarded_keys(join: &Join, columns: &Columns<'_>) -> Option<Vec<(Expr, Expr)>> {
    let filter = join.filter.as_ref().filter(|_| join.join_type != JoinType::Inner)?;
    let mut changed = false;
    let mut guarded = |key: &Expr, side: &LogicalPlan| {
        let decides = |condition: &&Expr| {
            let refs = condition.column_refs();
            !refs.is_empty()
                && refs.into_iter().all(|column| side.schema().has_column(column))
                && failure(condition, columns) < Failure::Common
        };
        let when = match failure(key, columns) {
            Failure::Common => conjunction(split_conjunction(filter).into_iter().filter(decides).cloned()),
            _ => None,
        };
        // The rule runs repeatedly, and must not guard a key twice.
        let is_done = |when: &Expr| matches!(key, Expr::Case(case) if case.when_then_expr.iter().any(|(own, _)| **own == *when));
        match when.filter(|when| !is_done(when)) {
            Some(when) => {
                changed = true;
                Expr::Case(Case::new(None, vec![(Box::new(when), Box::new(key.clone()))], None))
            }
            None => key.clone(),
        }
    };
    let on = join.on.iter().map(|(left, right)| (guarded(left, &join.left), guarded(right, &join.right)));
    let on = on.collect();
    changed.then_some(on)
}

/// The join that a filter is about to be pushed through.
fn joined(plan: &LogicalPlan) -> Option<&Join> {
    match plan {
        LogicalPlan::Join(join) => Some(join),
        LogicalPlan::Filter(filter) => match filter.input.as_ref() {
            LogicalPlan::Join(join) => Some(join),
            _ => None,
        },
        _ => None,
    }
}

/// Takes the volatile conditions out of the join that [`joined`] finds. Below the join, they would decide for all partners of a row at once.
fn without_volatile_conditions(plan: LogicalPlan) -> Result<(LogicalPlan, Option<Expr>)> {
    if !joined(&plan).and_then(|join| join.filter.as_ref()).is_some_and(varies_in_statement) {
        return Ok((plan, None));
    }
    Ok(match plan {
        LogicalPlan::Join(mut join) => {
            let all = join.filter.take().into_iter().flat_map(split_conjunction_owned);
            let (volatile, others): (Vec<Expr>, Vec<Expr>) = all.partition(varies_in_statement);
            (LogicalPlan::Join(Join { filter: conjunction(others), ..join }), conjunction(volatile))
        }
        LogicalPlan::Filter(filter) => {
            let (join, held) = without_volatile_conditions(Arc::unwrap_or_clone(filter.input))?;
            (LogicalPlan::Filter(Filter::try_new(filter.predicate, Arc::new(join))?), held)
        }
        other => (other, None),
    })
}

/// Adds a condition to the join that [`joined`] finds.
fn with_condition(plan: LogicalPlan, condition: Expr) -> LogicalPlan {
    match plan {
        LogicalPlan::Filter(mut filter) => {
            filter.input = Arc::new(with_condition(Arc::unwrap_or_clone(filter.input), condition));
            LogicalPlan::Filter(filter)
        }
        LogicalPlan::Join(mut join) => {
            join.filter = conjunction(join.filter.take().into_iter().chain([condition]));
            LogicalPlan::Join(join)
        }
        other => other,
    }
}

/// The conditions at and below a join that can fail.
fn conditions_that_fail(plan: &LogicalPlan) -> Vec<Expr> {
    let Some(join) = joined(plan) else { return Vec::new() };
    let above = match plan {
        LogicalPlan::Filter(filter) => Some(&filter.predicate),
        _ => None,
    };
    let below = [&join.left, &join.right].into_iter().filter_map(|side| match side.as_ref() {
        LogicalPlan::Filter(filter) => Some(&filter.predicate),
        _ => None,
    });
    let all = above.into_iter().chain(&join.filter).chain(below).flat_map(split_conjunction);
    all.filter(|condition| is_marked(condition)).cloned().collect()
}

/// Removes inferred conditions that can fail. From `a.id = b.id` and a condition on `a.id`, DataFusion infers the same
/// condition on `b.id`, which may fail on rows that are not joined.
fn without_inferred(plan: LogicalPlan, own: &[Expr]) -> LogicalPlan {
    match plan {
        LogicalPlan::Filter(mut filter) => {
            filter.input = Arc::new(without_inferred(Arc::unwrap_or_clone(filter.input), own));
            LogicalPlan::Filter(filter)
        }
        LogicalPlan::Join(mut join) => {
            join.left = own_conditions(join.left, own);
            join.right = own_conditions(join.right, own);
            LogicalPlan::Join(join)
        }
        other => other,
    }
}

fn own_conditions(side: Arc<LogicalPlan>, own: &[Expr]) -> Arc<LogicalPlan> {
    let LogicalPlan::Filter(filter) = side.as_ref() else { return side };
    let inferred = |condition: &&Expr| is_marked(condition) && !own.contains(condition);
    let all = split_conjunction(&filter.predicate);
    if !all.iter().any(inferred) {
        return side;
    }
    let mut kept = filter.clone();
    match conjunction(all.into_iter().filter(|condition| !inferred(condition)).cloned()) {
        Some(predicate) => {
            kept.predicate = predicate;
            Arc::new(LogicalPlan::Filter(kept))
        }
        None => kept.input,
    }
}

/// Whether a condition on a group's key would compute that key a second time, with another result, if it were moved below.
fn has_volatile_keys(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.iter().any(Expr::is_volatile))
}

/// Splits a filter into its volatile conditions and a filter of the others. This applies if pushing the volatile conditions
/// down would evaluate them for other rows, or for both sides of a join.
fn volatile_above(filter: &Filter) -> Result<Option<(Expr, Option<LogicalPlan>)>> {
    use LogicalPlan::{Aggregate, Distinct, Extension, Join, Unnest, Window};
    let changes_rows = matches!(*filter.input, Aggregate(_) | Distinct(_) | Extension(_) | Join(_) | Unnest(_) | Window(_))
        // Below a sort, a function with effects would run for all rows, although a limit above takes only the first ones.
        || matches!(*filter.input, LogicalPlan::Sort(_)) && may_change(&filter.predicate);
    if !changes_rows || !filter.predicate.is_volatile() {
        return Ok(None);
    }
    let (volatile, others): (Vec<Expr>, Vec<Expr>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(Expr::is_volatile);
    let others =
        conjunction(others).map(|others| Filter::try_new(others, filter.input.clone())).transpose()?;
    Ok(conjunction(volatile).map(|volatile| (volatile, others.map(LogicalPlan::Filter))))
}
