//! Describes a part of a finished plan by what it computes, without the operators that only move or order rows on one node. The description
//! does not depend on which query nodes there are.

use crate::expressions::columns::ScanColumn;
use crate::joins::index_join::IndexJoinExec;
use crate::plan_nodes::{Expression, Plan, Role, has_expression, is_transparent, role};
use crate::scan::CollectionScanExec;
use crate::windows::{is_reversed, own_aggregate, own_function};
use crate::workarounds::one_group_aggregates::over_raw_rows;
use datafusion::common::JoinType;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlanProperties, InputOrderMode, WindowExpr};
use quiver_cluster::ScanShare;
use quiver_functions::{Series, for_one_group, has_filter, is_collected};
use std::sync::Arc;

/// A part of a plan that runs on query nodes.
#[derive(Debug)]
pub(super) struct Region {
    pub(super) step: Step,
    pub(super) finish: Finish,
}

/// How the rows of all tasks become the result of a region.
#[derive(Debug)]
pub(super) enum Finish {
    /// They are returned in any order.
    Gather,
    /// Each task sorts its rows, and the gateway merges them up to a limit.
    Sort(LexOrdering, Option<usize>),
    /// Each partition is in this order already, and the gateway merges them.
    Merge(LexOrdering),
    /// The gateway completes an aggregate without groups.
    Total(Box<AggregateExec>),
}

/// An operation whose rows are spread over tasks, in no order.
#[derive(Debug)]
pub(super) enum Step {
    Scan(Plan, ScanShare),
    /// A build side that the gateway computes once, before any task runs.
    Input(Plan),
    /// A filter or a projection.
    Rowwise(Plan, Box<Step>),
    /// An aggregate with groups, as the operator that reads the raw rows.
    Aggregate(Box<AggregateExec>, Box<Step>),
    Windows(Windows, Box<Step>),
    Join(Box<Join>),
}

/// Window operators over one sort, all with the same PARTITION BY.
#[derive(Debug)]
pub(super) struct Windows {
    /// From the sort upwards.
    pub(super) operators: Vec<Plan>,
    pub(super) keys: Vec<Expression>,
    pub(super) order: LexOrdering,
}

#[derive(Debug)]
pub(super) struct Join {
    /// The hash join, or the operator that stands in for it.
    pub(super) operator: Plan,
    pub(super) build: Step,
    pub(super) probe: Step,
    /// Whether each task of the probe side gets the whole build side. Otherwise both sides are shuffled by their keys.
    pub(super) is_broadcast: bool,
}

impl Step {
    /// This step and all below it.
    pub(super) fn all(&self) -> Vec<&Step> {
        let below = match self {
            Step::Scan(..) | Step::Input(_) => Vec::new(),
            Step::Rowwise(_, input) | Step::Aggregate(_, input) | Step::Windows(_, input) => input.all(),
            Step::Join(join) => [join.build.all(), join.probe.all()].concat(),
        };
        [vec![self], below].concat()
    }

    /// Whether an index can find its rows by the keys that a join above passes down.
    pub(super) fn takes_keys(&self) -> bool {
        match self {
            Step::Scan(scan, _) => {
                scan.downcast_ref::<CollectionScanExec>().is_some_and(|scan| scan.join_keys.is_some())
            }
            Step::Rowwise(_, input) | Step::Aggregate(_, input) => input.takes_keys(),
            Step::Input(_) | Step::Windows(..) | Step::Join(_) => false,
        }
    }
}

impl Region {
    /// Its scans, each with its rows.
    pub(super) fn scans(&self) -> impl Iterator<Item = (&CollectionScanExec, &ScanShare)> {
        self.step.all().into_iter().filter_map(|step| match step {
            Step::Scan(scan, rows) => Some((scan.downcast_ref()?, rows)),
            _ => None,
        })
    }

    /// The build sides that the gateway computes.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &Plan> {
        self.step.all().into_iter().filter_map(|step| match step {
            Step::Input(plan) => Some(plan),
            _ => None,
        })
    }

    /// The input by whose keys an index can find the rows of the region's only scan.
    pub(super) fn lookup_input(&self) -> Option<&Plan> {
        let keys = self.step.all().into_iter().find_map(|step| match step {
            Step::Join(join) if join.probe.takes_keys() => Some(&join.build),
            _ => None,
        });
        match keys {
            Some(Step::Input(plan)) if self.scans().count() == 1 => Some(plan),
            _ => None,
        }
    }
}

/// The first operator at or below the top of a plan that does more than to move rows.
pub(super) fn working(mut plan: &Plan) -> &Plan {
    while is_transparent(plan) {
        plan = plan.children()[0];
    }
    plan
}

/// Whether the top operator treats each row by itself. A series stays on the gateway, where its unnest takes it in pieces.
pub(super) fn is_rowwise(plan: &Plan) -> bool {
    matches!(role(plan), Role::Projects | Role::Filters)
        && plan.fetch().is_none()
        && !has_expression(plan, Series::is_call)
}

/// Whether a scan is expected to read many rows, and only their stored columns. Rows without columns are counted, not read.
pub(super) fn is_divisible(scan: &CollectionScanExec) -> bool {
    let is_stored = |at: &usize| matches!(scan.table_columns[*at], ScanColumn::Stored(_));
    (scan.predicate.is_some() || !scan.projection.is_empty())
        && scan.projection.iter().all(is_stored)
        && scan.reads_many_rows()
}

/// The hash join that an operator is or stands in for.
pub(super) fn hash_join(plan: &Plan) -> Option<&HashJoinExec> {
    plan.downcast_ref::<IndexJoinExec>().map_or(plan, |it| &it.join).downcast_ref()
}

/// Whether the result for a row of the probe side does not depend on its other rows.
pub(super) fn may_broadcast(join: &HashJoinExec) -> bool {
    use JoinType::{Inner, Right, RightAnti, RightMark, RightSemi};
    matches!(join.join_type(), Inner | Right | RightSemi | RightAnti | RightMark)
}

/// If the top of a plan completes an aggregate that can be computed in two phases, the operator that reads the raw rows.
pub(super) fn two_phase_aggregate(plan: &Plan) -> Option<&AggregateExec> {
    let top = plan.downcast_ref::<AggregateExec>()?;
    let raw = over_raw_rows(top)?;
    let is_complete = !matches!(top.mode(), AggregateMode::Partial | AggregateMode::PartialReduce);
    let is_unordered = raw
        .aggr_expr()
        .iter()
        .map(|call| for_one_group(call))
        .all(|call| call.order_bys().is_empty() && !call.is_reversed());
    // The sort of a window may also stand for the ORDER BY of a subquery, in whose order these aggregates collect their values.
    let keeps_order = raw.input().output_ordering().is_some()
        && raw.aggr_expr().iter().any(|call| is_collected(call.fun().name()));
    // datafusion-proto drops grouping sets that are all empty.
    let has_empty_sets = raw.group_expr().expr().is_empty() && raw.group_expr().has_grouping_set();
    let has_limit = top.limit_options().is_some() || raw.limit_options().is_some();
    (is_complete && is_unordered && !keeps_order && !has_empty_sets && !has_limit).then_some(raw)
}

impl Windows {
    /// The windows at the top of a plan and the input of their sort, if each of their partitions can be computed on another node.
    pub(super) fn of(plan: &Plan) -> Option<(Windows, &Plan)> {
        let keys = functions_of(plan)?.first()?.partition_by().to_vec();
        let are_keys = |others: &[Expression]| {
            others.iter().all(|it| keys.contains(it)) && keys.iter().all(|it| others.contains(it))
        };
        let (mut node, mut operators) = (plan, Vec::new());
        while let Some(functions) = functions_of(node) {
            if !functions.iter().all(|it| are_keys(it.partition_by()) && is_encoded_whole(it)) {
                return None;
            }
            operators.insert(0, node.clone());
            node = working(node.children()[0]);
        }
        let sort = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_none())?;
        let leading: Vec<_> = sort.expr().iter().take(keys.len()).map(|it| it.expr.clone()).collect();
        let is_partitioned = !keys.is_empty() && are_keys(&leading);
        is_partitioned.then(|| (Windows { operators, keys, order: sort.expr().clone() }, sort.input()))
    }
}

/// The functions of a window operator that reads sorted rows.
fn functions_of(plan: &Plan) -> Option<&[Arc<dyn WindowExpr>]> {
    match plan.downcast_ref::<BoundedWindowAggExec>() {
        Some(bounded) => (bounded.input_order_mode == InputOrderMode::Sorted).then(|| bounded.window_expr()),
        None => plan.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr),
    }
}

/// datafusion-proto drops IGNORE NULLS from a window function, and forgets that it was reversed. An aggregate with a FILTER has no
/// description that a query node of an earlier release would understand.
fn is_encoded_whole(function: &Arc<dyn WindowExpr>) -> bool {
    match own_aggregate(function) {
        Some(call) => !call.is_reversed() && call.order_bys().is_empty() && !has_filter(call.fun()),
        None => own_function(function).and_then(is_reversed) == Some(false),
    }
}
