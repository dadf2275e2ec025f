//! Runs joins, aggregates and sorts over large scans on query nodes.
//!
//! A **fragment** is a pipeline over one scan: filters, projections and the probe sides of hash joins, up to a partial aggregate or a sort. Each
//! query node runs it over its own segments, and the gateway over the rows in memory. The gateway runs the build sides of the joins, which may
//! be spread in turn, and broadcasts them. Whatever cannot be described to another node stays on the gateway.
//!
//! A plan is divided just before it runs, so cached plans know nothing of query nodes.
//!
//! | file | job |
//! |---|---|
//! | `fragment.rs` | pipelines, described and rebuilt |
//! | `expr.rs` | their expressions |
//! | `ipc.rs` | fields, constants and batches as Arrow IPC |
//! | `exec.rs` | the gateway's operator |
//! | `run.rs` | a fragment's run over some rows, on either side |

mod exec;
mod expr;
mod fragment;
mod ipc;
mod run;

use crate::plan_nodes::{Node, Plan};
use crate::{Engine, QueryContext};
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use exec::SpreadExec;
use fragment::{Fragment, Pipeline, hash_join};
use quiver_cluster::{QueryNodes, SpreadMode};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// A join whose build side is expected to have more rows stays on the gateway.
const BUILD_ROWS_MAX: usize = 2_000_000;

/// Returns the plan with its fragments on the statement's query nodes.
pub(crate) fn spread(engine: &Engine, plan: Plan, context: &QueryContext) -> Result<Plan> {
    let Some(nodes) = &context.query_nodes else { return Ok(plan) };
    match context.session_inputs.spread_scans() {
        SpreadMode::Off => Ok(plan),
        mode => Divider { engine, context, nodes, mode }.visit(plan, false),
    }
}

struct Divider<'a> {
    engine: &'a Engine,
    context: &'a QueryContext,
    nodes: &'a Arc<QueryNodes>,
    mode: SpreadMode,
}

impl Divider<'_> {
    /// `is_build_side`: a join keeps all of the plan's rows in memory, so that they may as well be gathered before the first is used.
    fn visit(&self, plan: Plan, is_build_side: bool) -> Result<Plan> {
        if let Some(spread) = self.spread(&plan, is_build_side)? {
            return partitioned_like(&plan, spread);
        }
        if !Node::of(&plan).runs_inputs_once {
            return Ok(plan);
        }
        let is_join = hash_join(&plan).is_some();
        let visit = |(at, child): (usize, &Plan)| self.visit(child.clone(), is_join && at == 0);
        let children = plan.children().into_iter().enumerate().map(visit).collect::<Result<_>>()?;
        replace_children_if_necessary(plan, children)
    }

    /// The plan with a fragment that ends at its root, if there is one.
    fn spread(&self, plan: &Plan, is_build_side: bool) -> Result<Option<Plan>> {
        if let Some(sort) = plan.downcast_ref::<SortExec>() {
            let merge =
                |runs| SortPreservingMergeExec::new(sort.expr().clone(), runs).with_fetch(sort.fetch());
            return Ok(self.fragment(plan)?.map(|runs| Arc::new(merge(runs)) as Plan));
        }
        // Operators above may rely on an order that only a sort keeps over several nodes.
        if plan.output_ordering().is_some() {
            return Ok(None);
        }
        let Some(aggregate) = plan.downcast_ref::<AggregateExec>() else {
            let is_reduced = is_build_side && Pipeline::of(plan).is_some_and(|it| it.filters_or_joins());
            return if is_reduced { self.fragment(plan) } else { Ok(None) };
        };
        match aggregate.mode() {
            _ if aggregate.limit_options().is_some() => Ok(None),
            AggregateMode::Partial => self.fragment(plan),
            AggregateMode::Single | AggregateMode::SinglePartitioned => self.in_two_phases(aggregate),
            _ => Ok(None),
        }
    }

    /// Splits an aggregate into a partial one on the query nodes and a final one here.
    fn in_two_phases(&self, whole: &AggregateExec) -> Result<Option<Plan>> {
        let phase = |mode, groups, input| {
            let (calls, filters) = (whole.aggr_expr().to_vec(), whole.filter_expr().to_vec());
            AggregateExec::try_new(mode, groups, calls, filters, input, whole.input_schema())
                .map(|phase| Arc::new(phase) as Plan)
        };
        if Pipeline::of(whole.input()).is_none() {
            return Ok(None);
        }
        // Some aggregates have no partial state.
        let Ok(partial) = phase(AggregateMode::Partial, whole.group_expr().clone(), whole.input().clone())
        else {
            return Ok(None);
        };
        let Some(states) = self.fragment(&partial)? else { return Ok(None) };
        let states = Arc::new(CoalescePartitionsExec::new(states));
        let merged = phase(AggregateMode::Final, whole.group_expr().as_final(), states)?;
        Ok((merged.schema() == whole.schema()).then_some(merged))
    }

    /// The operator that runs a pipeline on the query nodes, if the pipeline is one to spread.
    fn fragment(&self, root: &Plan) -> Result<Option<Plan>> {
        let Some(pipeline) = Pipeline::of(root) else { return Ok(None) };
        let stored = pipeline.scan.as_one_table(self.context).map_err(to_datafusion)?;
        let Some((table, snapshots)) = stored else { return Ok(None) };
        let Some(scan) = self.nodes.scan(&table, snapshots, self.mode) else { return Ok(None) };
        let is_large = |build: &Plan| {
            let statistics = StatisticsContext::new().compute(build.as_ref(), &StatisticsArgs::new());
            statistics.is_ok_and(|it| it.num_rows.get_value().is_some_and(|rows| *rows > BUILD_ROWS_MAX))
        };
        if pipeline.build_sides().any(is_large) || !Fragment::can_describe(&pipeline, self.engine) {
            return Ok(None);
        }
        let root = self.with_spread_build_sides(root.clone())?;
        Ok(Some(Arc::new(SpreadExec::new(self.engine.clone(), root, table, scan))))
    }

    fn with_spread_build_sides(&self, step: Plan) -> Result<Plan> {
        let children = match step.children().as_slice() {
            [input] => vec![self.with_spread_build_sides((*input).clone())?],
            [build, probe] => {
                vec![self.visit((*build).clone(), true)?, self.with_spread_build_sides((*probe).clone())?]
            }
            _ => Vec::new(),
        };
        replace_children_if_necessary(step, children)
    }
}

/// Gives a plan the partitioning that operators above `original` may rely on.
fn partitioned_like(original: &Plan, plan: Plan) -> Result<Plan> {
    Ok(match original.output_partitioning() {
        wanted if wanted.partition_count() == 1 => match plan.output_partitioning().partition_count() {
            1 => plan,
            _ => Arc::new(CoalescePartitionsExec::new(plan)),
        },
        // A key that was projected away is no column, and nothing relies on it.
        wanted @ Partitioning::Hash(keys, _) if !keys.iter().any(is_unknown) => {
            Arc::new(RepartitionExec::try_new(plan, wanted.clone())?)
        }
        _ => plan,
    })
}

fn is_unknown(key: &Arc<dyn PhysicalExpr>) -> bool {
    key.exists(|part| Ok(part.is::<UnKnownColumn>())).unwrap_or(true)
}
