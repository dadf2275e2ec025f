//! Passes one row at a time to row locks and to functions with side effects, where a whole batch would change the result.
//! `WHERE pg_try_advisory_lock(id) LIMIT 1` takes one lock, and `SELECT nextval('s'), currval('s')` returns two equal numbers in every row.

use super::growing_filter::GrowingFilterExec;
use super::lock_exec::LockRowsExec;
use super::shared_query::shared_input;
use crate::expressions::effects::calls;
use crate::operators::apply::LateralApplyExec;
use crate::operators::rounds::{SortedRoundsExec, is_repeatable};
use crate::plan_nodes::{GROWING_FILTER, Plan, Role, SHARED_QUERY, role};
use crate::short_circuit::footprint;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    replace_children_if_necessary,
};
use futures::{StreamExt, TryStreamExt};
use quiver_functions::{Effect, Footprint};
use std::fmt;
use std::sync::Arc;

/// The rule. It comes after limits have been pushed down.
#[derive(Debug)]
pub(crate) struct EffectsOnDemand;

impl PhysicalOptimizerRule for EffectsOnDemand {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        Ok(paced(plan.clone(), Demand::All, Above::default(), &plan)?.0)
    }

    fn name(&self) -> &str {
        "effects_on_demand"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The plan of a cursor, whose client may stop after any row.
pub(crate) fn for_cursor(plan: Plan) -> Result<Plan> {
    Ok(paced(plan.clone(), Demand::Unknown, Above::default(), &plan)?.0)
}

/// How many of an operator's rows are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Demand {
    All,
    /// As many as a limit right above says.
    Counted,
    /// The operators above may stop after any row.
    Unknown,
}

/// What the operators above a plan do with its rows.
#[derive(Clone, Copy, Default)]
struct Above {
    /// The calls that they make for each row.
    calls: Footprint,
    /// Whether one of them pairs the plan's partitions with those of another input.
    pairs_partitions: bool,
}

/// The plan with single rows where its effects need them, and whether it now works row by row. `whole` is the plan that it is a part of.
fn paced(mut node: Plan, demand: Demand, above: Above, whole: &Plan) -> Result<(Plan, bool)> {
    let demand = if node.fetch().is_some() { demand.max(Demand::Counted) } else { demand };
    let (mut inputs, mut is_paced, own) = (Vec::new(), false, own_footprint(&node));
    let pairs_partitions = node.children().len() > 1 || above.pairs_partitions && role(&node) != Role::Moves;
    for (at, input) in node.children().into_iter().enumerate() {
        let streams = of_input(&node, at, Demand::Unknown) != Demand::All;
        let calls = if streams { own.beside(above.calls) } else { own };
        let (input, is_input_paced) =
            paced(input.clone(), of_input(&node, at, demand), Above { calls, pairs_partitions }, whole)?;
        is_paced |= is_input_paced && streams;
        inputs.push(input);
    }
    let has_conflict = match node.downcast_ref::<AggregateExec>() {
        Some(aggregate) => aggregate.mode().input_mode() == AggregateInputMode::Raw && own.has_conflict(),
        None => {
            matches!(role(&node), Role::Projects | Role::Filters)
                && (own.has_conflict() || own.conflicts_with(above.calls))
        }
    };
    if (has_conflict || wants_single_rows(&node, demand)) && !inputs[0].is::<RowByRowExec>() {
        let mut input = inputs.remove(0);
        // Each partition of a filter would go on to the limit by itself, and the calls of several partitions would interleave.
        let is_paired =
            above.pairs_partitions && matches!(input.output_partitioning(), Partitioning::Hash(..));
        if (node.is::<FilterExec>() && demand != Demand::All || has_conflict && !is_paired)
            && input.output_partitioning().partition_count() > 1
            && input.output_ordering().is_none()
        {
            input = Arc::new(CoalescePartitionsExec::new(input));
        }
        // Another operator's effects might change what the filter's functions return for the next row.
        if node.is::<FilterExec>() && is_repeatable(whole) {
            let filter = replace_children_if_necessary(node, vec![input])?;
            return Ok((Arc::new(GrowingFilterExec(filter)), true));
        }
        node = node.downcast_ref().map(LockRowsExec::paced).unwrap_or(node);
        inputs.push(Arc::new(RowByRowExec { input }));
        is_paced = true;
    }
    is_paced |= node.name() == GROWING_FILTER || node.is::<SortedRoundsExec>();
    let node = replace_children_if_necessary(node, inputs)?;
    let is_awaited = demand != Demand::All || above.calls != Footprint::default();
    Ok(match node.downcast_ref::<FilterExec>() {
        // A filter would read on until it has a whole batch.
        Some(filter) if is_paced && is_awaited => (Arc::new(filter.with_batch_size(1)?), true),
        _ => (node, is_paced),
    })
}

/// A subquery that runs on first use must see the settings of the first row, and not those that the rest of its batch leaves.
fn own_footprint(node: &Plan) -> Footprint {
    let runs_on_first_use = node
        .downcast_ref::<LateralApplyExec>()
        .is_some_and(|apply| apply.outer_values().is_empty() && shared_input(apply.inner()).is_some());
    if runs_on_first_use { footprint(node).beside(Footprint::READS_SETTINGS) } else { footprint(node) }
}

fn of_input(node: &Plan, input: usize, demand: Demand) -> Demand {
    let streams_rows = node.is::<LateralApplyExec>()
        || node.is::<UnnestExec>()
        || [SHARED_QUERY, GROWING_FILTER].contains(&node.name());
    match (role(node), node.downcast_ref::<LockRowsExec>()) {
        (_, Some(locks)) if locks.has_limit() => Demand::Unknown,
        (Role::Projects | Role::Passes | Role::Limits, _) => demand,
        _ if node.is::<ScalarSubqueryExec>() && input == 0 => demand,
        _ if demand == Demand::All => demand,
        (Role::Filters | Role::Moves | Role::Unites, _) | (_, Some(_)) => Demand::Unknown,
        _ if streams_rows => Demand::Unknown,
        _ => Demand::All,
    }
}

fn wants_single_rows(node: &Plan, demand: Demand) -> bool {
    if let Some(locks) = node.downcast_ref::<LockRowsExec>() {
        return demand == Demand::Unknown || demand == Demand::Counted && !locks.has_limit();
    }
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return demand != Demand::All && calls(filter.predicate(), Effect::Changes);
    }
    if let Some(apply) = node.downcast_ref::<LateralApplyExec>() {
        return demand != Demand::All && apply.has_effects();
    }
    node.downcast_ref::<ProjectionExec>().is_some_and(|projection| {
        demand == Demand::Unknown
            && projection.expr().iter().any(|output| calls(&output.expr, Effect::Changes))
    })
}

/// Passes on its input as batches of one row.
#[derive(Debug)]
struct RowByRowExec {
    input: Arc<dyn ExecutionPlan>,
}

impl DisplayAs for RowByRowExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for RowByRowExec {
    fn name(&self) -> &str {
        "RowByRowExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(RowByRowExec {
            input: children.into_iter().next().unwrap_or_else(|| self.input.clone()),
        }))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = self.input.execute(partition, task)?;
        let rows = batches.map_ok(|batch| {
            futures::stream::iter(0..batch.num_rows()).map(move |row| Ok(batch.slice(row, 1)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())))
    }
}
