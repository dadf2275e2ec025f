//! Decides how the outer rows of a join can confine its inner side, and passes their keys down to the inner side's scans.

use super::IndexJoinExec;
use crate::expressions::columns::{Output, outputs_of, shifted, substitute};
use crate::expressions::effects::calls;
use crate::joins::Join;
use crate::operators::apply::LateralApplyExec;
use crate::operators::cancel::Asking;
use crate::operators::rounds::{Step, has_effects, is_repeatable, may_vary};
use crate::plan_nodes::{Expression, Plan, Role, has_expression, is_transparent, role, windows_of};
use crate::scan::CollectionScanExec;
use crate::scan::key_lookup::shards_of_ctid;
use crate::scan::parameterized::{IndexCondition, uncast};
use crate::short_circuit::may_fail_on_ordinary_values;
use crate::spill::as_planned;
use crate::spill::join::SpillingJoinExec;
use arrow::array::ArrayRef;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinSide, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::unnest::UnnestExec;
use quiver_functions::Effect;
use std::sync::Arc;

/// The ways in which a join can avoid reading all of its right side.
#[derive(Debug)]
pub(in crate::joins) struct Access {
    /// The condition for a parameterised scan, if the right side is a table with an index for it.
    pub(super) condition: Option<IndexCondition>,
    /// The position of a join key that scans below the right side can be confined to, through aggregates, windows, unions and joins too.
    pub(super) key: Option<usize>,
    /// Whether an index finds the inner rows. Without one, the keys only let an aggregate skip the groups that have no partner.
    pub(in crate::joins) has_index: bool,
}

impl Access {
    pub(in crate::joins) fn of(join: &Join) -> Option<Access> {
        use JoinType::{Full, Right, RightAnti, RightMark};
        if matches!(join.kind, Full | Right | RightAnti | RightMark)
            || join.matches_nulls
            || join.is_null_aware
        {
            return None;
        }
        let takes = |key: &Expression, is_enough: &dyn Fn(&CollectionScanExec, &Expression, bool) -> bool| {
            let accept = |scan: &CollectionScanExec, key: &Expression, is_grouped| {
                Ok(is_enough(scan, key, is_grouped).then(|| scan.clone()))
            };
            with_scans(&join.right, key.clone(), false, Change::of_scans(&accept))
                .is_ok_and(|changed| changed.transformed)
        };
        let indexed = join.on.iter().position(|(_, key)| takes(key, &|scan, key, _| scan.looks_up(key)));
        let key = indexed
            .or_else(|| join.on.iter().position(|(_, key)| takes(key, &|_, _, is_grouped| is_grouped)));
        // One scan for all keys finds the first partners in an index's order, which a scan for each key would not.
        let prefers_one_scan = table_below(&join.right).is_some_and(|(scan, _)| scan.needs_first_partners())
            && join.on.iter().any(|(_, key)| takes(key, &|scan, key, _| scan.leads_index(key)));
        let condition = condition_of(join).ok().flatten().filter(|_| !prefers_one_scan);
        let has_index = indexed.is_some() || condition.is_some();
        (has_index || key.is_some()).then_some(Access { condition, key, has_index })
    }

    /// Estimates the share of all pairs that meet the condition of a join without keys, if an index answers it by equalities.
    pub(in crate::joins) fn matching_share(join: &Join) -> Option<f64> {
        let of_right = |join: &Join| condition_of(join).ok()??.found_share(table_below(&join.right)?.0);
        of_right(join).or_else(|| of_right(&join.swapped()))
    }

    /// The right side with scans that EXPLAIN shows as receiving values.
    pub(super) fn marked(&self, join: &Join) -> Result<Plan> {
        let marked = match (&self.condition, self.key) {
            (Some(condition), _) => join.right.clone().transform_up(|node| {
                let scan = node
                    .downcast_ref()
                    .map(|scan: &CollectionScanExec| scan.with_join_keys(&condition.compared()));
                Ok(scan.map_or(Transformed::no(node), |scan| Transformed::yes(Arc::new(scan) as Plan)))
            }),
            (None, Some(at)) => with_scans(
                &join.right,
                join.on[at].1.clone(),
                false,
                Change::of_scans(&|scan, key, _| {
                    Ok(scan.looks_up(key).then(|| scan.with_join_keys(std::slice::from_ref(key))))
                }),
            ),
            (None, None) => Ok(Transformed::no(join.right.clone())),
        };
        Ok(marked?.data)
    }
}

/// The plan without the rows whose key is not among the values, as far as its scans can leave them out. `join` may replace each join
/// that has lost rows of one side.
pub(super) fn with_partners_of(
    plan: &Plan,
    key: &Expression,
    values: &ArrayRef,
    join: fn(Plan, usize) -> Result<Plan>,
) -> Result<Plan> {
    let change = Change { scan: &|scan, key, _| scan.with_partners_of(key, values), join };
    Ok(with_scans(plan, key.clone(), false, change)?.data)
}

/// DataFusion's join that an operator stands in for, or else the operator itself.
pub(super) fn plain_join(plan: &Plan) -> &Plan {
    let spilling = || plan.downcast_ref::<SpillingJoinExec>().map(|it| &it.join);
    plan.downcast_ref::<IndexJoinExec>().map(|it| &it.join).or_else(spilling).unwrap_or(plan)
}

impl Join {
    /// The input whose rows may be left out if the result's rows with their key are not needed, and that key over the input.
    fn confined_side(&self, key: &Expression) -> Option<(usize, Expression)> {
        use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
        let columns = self.columns();
        let side = columns[collect_columns(key).iter().next()?.index()].side;
        let input = match (side, self.kind) {
            _ if collect_columns(key).iter().any(|it| columns[it.index()].side != side) => return None,
            (JoinSide::Left, Inner | Left | LeftSemi | LeftAnti | LeftMark) => 0,
            (JoinSide::Right, Inner | Right | RightSemi | RightAnti | RightMark) => 1,
            _ => return None,
        };
        // The join may be what protects the key from the rows on which it fails.
        let key = shifted(key, |at| columns[at].index).ok()?;
        (!may_fail_on_ordinary_values(&key, &[&self.left, &self.right][input].schema()))
            .then_some((input, key))
    }
}

/// The scan of a plan that returns one row for each row of a table, and the projections above it, the lowest first.
pub(crate) fn table_below(mut plan: &Plan) -> Option<(&CollectionScanExec, Vec<ProjectionExec>)> {
    let mut projections = Vec::new();
    while is_transparent(plan) || role(plan) == Role::Projects {
        projections.splice(0..0, plan.downcast_ref::<ProjectionExec>().cloned());
        plan = plan.children()[0];
    }
    let scan = plan.downcast_ref::<CollectionScanExec>().filter(|scan| takes_values(scan))?;
    Some((scan, projections))
}

fn takes_values(scan: &CollectionScanExec) -> bool {
    scan.lookup.is_none() && scan.limit().is_none()
}

fn condition_of(join: &Join) -> Result<Option<IndexCondition>> {
    let Some((scan, projections)) = table_below(&join.right) else { return Ok(None) };
    let mut inner = scan.outputs_over_table();
    for projection in &projections {
        let over_table = |(expr, name): Output| Ok((substitute(expr, &inner)?, name));
        inner = outputs_of(projection).into_iter().map(over_table).collect::<Result<_>>()?;
    }
    // A row that several outer rows find has its columns computed for each.
    if inner.iter().any(|(expr, _)| is_volatile(expr)) {
        return Ok(None);
    }
    let width = scan.table_schema.fields().len();
    let mut conditions: Vec<Expression> = Vec::new();
    for (outer, key) in &join.on {
        let (key, value) = (substitute(key.clone(), &inner)?, shifted(outer, |at| at + width)?);
        conditions.push(Arc::new(BinaryExpr::new(key, Operator::Eq, value)));
    }
    if let Some(filter) = &join.filter {
        let columns = filter.column_indices().iter().map(|column| match column.side {
            JoinSide::Right => inner[column.index].clone(),
            _ => (Arc::new(Column::new("outer", width + column.index)) as _, String::new()),
        });
        let condition = filter.expression().downcast_ref::<Asking>().map_or(filter.expression(), |it| &it.0);
        conditions.push(substitute(condition.clone(), &columns.collect::<Vec<_>>())?);
    }
    Ok(IndexCondition::of(&conditions, scan))
}

type ChangeScan<'a> =
    &'a dyn Fn(&CollectionScanExec, &Expression, bool) -> Result<Option<CollectionScanExec>>;

/// What happens to the operators that a key is traced to.
#[derive(Clone, Copy)]
struct Change<'a> {
    /// Replaces a scan. It receives the key over the table, and whether the scan is below an aggregate.
    scan: ChangeScan<'a>,
    /// Replaces a join, one side of which has changed.
    join: fn(Plan, usize) -> Result<Plan>,
}

impl Change<'_> {
    fn of_scans(scan: ChangeScan<'_>) -> Change<'_> {
        Change { scan, join: |join, _| Ok(join) }
    }
}

/// A key over the output of a scan in the form that can confine it: over the table's columns, unless it is `ctid`.
fn key_of_table(scan: &CollectionScanExec, key: Expression) -> Option<Expression> {
    if shards_of_ctid(&key).is_some() {
        return Some(key);
    }
    let key = scan.over_table(key)?;
    // A filter above the scan may be there to protect the key.
    (!may_fail_on_ordinary_values(&key, &scan.table_schema) || scan.leads_index(&key))
        .then(|| uncast(&key, &scan.table_schema).clone())
}

/// Traces a key down to the scans that it stems from, and changes them.
fn with_scans(
    plan: &Plan,
    key: Expression,
    is_grouped: bool,
    change: Change<'_>,
) -> Result<Transformed<Plan>> {
    let unchanged = Ok(Transformed::no(plan.clone()));
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let Some(key) = key_of_table(scan, key).filter(|_| takes_values(scan)) else { return unchanged };
        let changed = (change.scan)(scan, &key, is_grouped)?;
        return changed.map_or(unchanged, |scan| Ok(Transformed::yes(Arc::new(scan))));
    }
    let aggregate = as_planned(plan).downcast_ref::<AggregateExec>().filter(|it| it.group_expr().is_single());
    let windows = windows_of(as_planned(plan));
    // PostgreSQL makes the volatile calls of a subquery for all its rows.
    let apply = plan.downcast_ref::<LateralApplyExec>();
    let needs_all_rows = apply.is_some_and(LateralApplyExec::is_volatile)
        || has_expression(plan, |expr| calls(expr, Effect::Changes) && may_vary(expr))
        || (windows.is_some() || plan.is::<UnnestExec>()) && has_effects(plan) && !is_repeatable(plan);
    let key = if plan.fetch().is_some() || needs_all_rows {
        return unchanged;
    } else if role(plan) == Role::Joins {
        let Some((side, key)) = Join::of(plain_join(plan)).and_then(|join| join.confined_side(&key)) else {
            return unchanged;
        };
        let mut inputs: Vec<Plan> = plan.children().into_iter().cloned().collect();
        let changed = with_scans(&inputs[side], key, is_grouped, change)?;
        if !changed.transformed {
            return unchanged;
        }
        inputs[side] = changed.data;
        return Ok(Transformed::yes((change.join)(
            replace_children_if_necessary(plan.clone(), inputs)?,
            side,
        )?));
    } else if let Some(projection) = as_planned(plan).downcast_ref::<ProjectionExec>() {
        substitute(key, &outputs_of(projection))?
    } else if let Some(kept) = plan.downcast_ref::<FilterExec>().and_then(|it| it.projection().as_ref()) {
        shifted(&key, |at| kept[at])?
    } else if let Some(groups) = aggregate.map(|it| it.group_expr().expr()) {
        // Another expression might tell apart rows of one group.
        let column = uncast(&key, &plan.schema()).downcast_ref::<Column>().map(Column::index);
        let Some((group, _)) = column.and_then(|at| groups.get(at)) else { return unchanged };
        group.clone()
    } else if let Some(windows) = windows {
        // A window has the same values if other partitions are left out.
        let key = uncast(&key, &plan.schema());
        if !windows.iter().all(|window| window.partition_by().contains(key)) {
            return unchanged;
        }
        key.clone()
    } else if plan.is::<UnnestExec>() || apply.is_some() {
        let Some(mut step) = Step::of(plan, &[key])? else { return unchanged };
        step.keys.swap_remove(0)
    } else if matches!(role(plan), Role::Passes | Role::Moves | Role::Sorts | Role::Filters | Role::Unites) {
        key
    } else {
        return unchanged;
    };
    plan.clone()
        .map_children(|input| with_scans(&input, key.clone(), is_grouped || aggregate.is_some(), change))
}
