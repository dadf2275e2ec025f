//! Runs joins, aggregates, windows and sorts over large scans on query nodes, with datafusion-distributed.
//!
//! A **region** is a part of a finished plan that other nodes can compute. It runs as **stages** with a shuffle or a broadcast between them, and
//! each stage has a **task** on several nodes. Whatever cannot be encoded for another node stays on the gateway, above a region or as one of its
//! inputs. A plan is divided just before it runs, so cached plans know nothing of query nodes.
//!
//! | file | job |
//! |---|---|
//! | `mod.rs` | finds the regions of a plan |
//! | `steps.rs` | describes what a region computes |
//! | `stages.rs` | builds its stages for some nodes |
//! | `broadcast_limit.rs` | bounds the rows of a broadcast |
//! | `codec.rs`, `expr.rs`, `ipc.rs` | encode the plan of a stage |
//! | `filter.rs` | encodes the filter of a search |
//! | `channel.rs` | sends tasks and runs them |
//! | `attempts.rs` | repeats a region when a node fails |
//! | `exec.rs` | is the gateway's operator |

mod attempts;
mod broadcast_limit;
mod channel;
mod codec;
mod exec;
mod expr;
mod filter;
mod ipc;
mod stages;
mod steps;

use crate::joins::expected_rows;
use crate::joins::index_join::{FEW_KEYS, ROWS_PER_KEY};
use crate::plan_nodes::{Expression, Node, Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::spill::widths::row_bytes;
use crate::spill::within_memory;
use crate::{Engine, QueryContext};
use attempts::Job;
use codec::has_types_of;
use datafusion::common::not_impl_err;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::UnKnownColumn;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning};
use exec::SpreadExec;
use quiver_cluster::{QueryNodes, SpreadMode};
use quiver_types::to_datafusion;
use stages::{Stages, broadcast_bytes_max};
use std::sync::Arc;
use steps::{
    Finish, Join, Region, Step, Windows, hash_join, is_divisible, is_rowwise, may_broadcast,
    two_phase_aggregate, working,
};

/// If only the gateway can compute a build side and expects more rows of it, the join stays there.
const INPUT_ROWS_MAX: usize = 2_000_000;
/// The bytes that a value of varying length is assumed to have in a broadcast.
const VARYING_BYTES: usize = 32;

/// Returns the plan with its regions on the statement's query nodes.
pub(crate) fn spread(engine: &Engine, plan: Plan, context: &QueryContext) -> Result<Plan> {
    let Some(nodes) = &context.query_nodes else { return Ok(plan) };
    let mode = context.session_inputs.spread_scans();
    match nodes.for_plans(&[]).filter(|_| mode != SpreadMode::Off) {
        Some(nodes) => Divider { engine, context, nodes, mode }.visit(plan, false),
        None => Ok(plan),
    }
}

struct Divider<'a> {
    engine: &'a Engine,
    context: &'a QueryContext,
    nodes: QueryNodes,
    mode: SpreadMode,
}

impl Divider<'_> {
    /// `is_build_side` says that a join keeps all of the plan's rows in memory, so they may be gathered before the first is used.
    fn visit(&self, plan: Plan, is_build_side: bool) -> Result<Plan> {
        if let Some(region) = self.region(&plan, is_build_side)?
            && self.is_portable(&region.step, &region.finish, &plan)
        {
            return partitioned_like(&plan, self.operator(region, &plan)?);
        }
        if !Node::of(&plan).runs_inputs_once {
            return Ok(plan);
        }
        let is_join = hash_join(&plan).is_some();
        let visit = |(at, child): (usize, &Plan)| self.visit(child.clone(), is_join && at == 0);
        let children = plan.children().into_iter().enumerate().map(visit).collect::<Result<_>>()?;
        replace_children_if_necessary(plan, children)
    }

    /// The region that ends at the top of a plan, if there is one that is worth running on query nodes.
    fn region(&self, plan: &Plan, is_build_side: bool) -> Result<Option<Region>> {
        let total = two_phase_aggregate(plan).filter(|raw| raw.group_expr().expr().is_empty());
        let (top, finish) = if let Some(sort) = plan.downcast_ref::<SortExec>() {
            (sort.input(), Finish::Sort(sort.expr().clone(), sort.fetch()))
        } else if let Some((windows, _)) = Windows::of(plan) {
            (plan, Finish::Merge(windows.order))
        } else if plan.output_ordering().is_some() {
            // Operators above may rely on an order that only a merge keeps over several nodes.
            return Ok(None);
        } else if let Some(raw) = total {
            (raw.input(), Finish::Total(Box::new(raw.clone())))
        } else if has_heavy_work(plan) || (is_build_side && filters_or_joins(plan)) {
            (plan, Finish::Gather)
        } else {
            return Ok(None);
        };
        // The keys that a join above passes down may be few.
        Ok(self.step(top)?.filter(|step| !step.takes_keys()).map(|step| Region { step, finish }))
    }

    /// What a plan computes, if it can be computed in parts and reads a table that is large enough.
    fn step(&self, plan: &Plan) -> Result<Option<Step>> {
        let plan = working(plan);
        let over = |input: &Plan| Result::<_>::Ok(self.step(input)?.map(Box::new));
        Ok(if let Some(scan) = plan.downcast_ref::<CollectionScanExec>().filter(|it| is_divisible(it)) {
            let stored = scan.as_one_table(self.context).map_err(to_datafusion)?;
            let rows = stored.and_then(|(table, snapshots)| self.nodes.scan(table, snapshots, self.mode));
            rows.map(|rows| Step::Scan(plan.clone(), rows))
        } else if is_rowwise(plan) {
            over(plan.children()[0])?.map(|input| Step::Rowwise(plan.clone(), input))
        } else if let Some(raw) = two_phase_aggregate(plan).filter(|raw| !raw.group_expr().expr().is_empty())
        {
            over(raw.input())?.map(|input| Step::Aggregate(Box::new(raw.clone()), input))
        } else if let Some((windows, input)) = Windows::of(plan) {
            over(input)?.map(|input| Step::Windows(windows, input))
        } else if let Some(join) = hash_join(plan).filter(|it| !it.null_aware && it.fetch().is_none()) {
            self.join(plan, join)?
        } else {
            None
        })
    }

    fn join(&self, operator: &Plan, join: &HashJoinExec) -> Result<Option<Step>> {
        let Some(probe) = self.step(join.right())? else { return Ok(None) };
        let (left, has_index) = (join.left(), probe.takes_keys());
        let (build_rows, probe_rows) = (expected_rows(left)?, expected_rows(join.right())?);
        let nodes = self.nodes.sites().len();
        let copies = build_rows.saturating_mul(nodes - 1);
        let is_broadcast = may_broadcast(join)
            && build_rows.saturating_mul(row_bytes(&left.schema(), VARYING_BYTES))
                <= broadcast_bytes_max(self.engine)
            && (has_index || copies <= probe_rows.max(FEW_KEYS));
        // Each node would read its share of all rows for a shuffle, while the gateway finds the few that it needs by the index.
        if has_index && !is_broadcast && build_rows.saturating_mul(ROWS_PER_KEY) < probe_rows / nodes {
            return Ok(None);
        }
        // The gateway counts keys that may turn out few before it decides to use query nodes.
        let may_be_few = has_index && build_rows <= FEW_KEYS * ROWS_PER_KEY;
        let spread = if may_be_few { None } else { self.step(left)? };
        let is_collected = build_rows <= INPUT_ROWS_MAX && left.output_partitioning().partition_count() == 1;
        let build = spread
            .filter(|step| self.is_portable(step, &Finish::Gather, left))
            .or_else(|| is_collected.then(|| Step::Input(left.clone())));
        Ok(build.map(|build| {
            Step::Join(Box::new(Join { operator: operator.clone(), build, probe, is_broadcast }))
        }))
    }

    fn stages<'a>(&'a self, input: &'a dyn Fn(&Plan) -> Result<Plan>) -> Stages<'a> {
        Stages { engine: self.engine, nodes: &self.nodes, input, may_broadcast: true, built: Vec::new() }
    }

    /// Whether other nodes can compute the rows of `original` in these steps.
    fn is_portable(&self, step: &Step, finish: &Finish, original: &Plan) -> bool {
        let unchanged = |input: &Plan| Ok(input.clone());
        let mut stages = self.stages(&unchanged);
        let checked = stages.build(step, finish).and_then(|plan| {
            match has_types_of(&plan.schema(), &original.schema()) {
                true => stages.check(),
                false => not_impl_err!("the stages would return other types"),
            }
        });
        checked
            .inspect_err(|error| tracing::debug!(%error, "{} stays on the gateway", original.name()))
            .is_ok()
    }

    fn operator(&self, region: Region, original: &Plan) -> Result<Plan> {
        let limit_bytes = self.engine.memory().spill_limit_bytes();
        let divided = |input: &Plan| {
            Ok((input.clone(), within_memory(self.visit(input.clone(), true)?, limit_bytes)?.data))
        };
        let inputs = region.inputs().map(divided).collect::<Result<Vec<_>>>()?;
        let shown = |input: &Plan| {
            Ok(inputs.iter().find(|it| Arc::ptr_eq(&it.0, input)).map_or(input, |it| &it.1).clone())
        };
        let stages = self.stages(&shown).build(&region.step, &region.finish)?;
        let (engine, nodes, original) = (self.engine.clone(), self.nodes.clone(), original.clone());
        let job = Job { engine, nodes, region, original, inputs, report: Default::default() };
        Ok(Arc::new(SpreadExec::new(job, stages)))
    }
}

/// Whether the rows of a plan come from an aggregate, or from a join whose build side is large.
fn has_heavy_work(plan: &Plan) -> bool {
    let plan = working(plan);
    match hash_join(plan) {
        Some(join) => *join.partition_mode() == PartitionMode::Partitioned || has_heavy_work(join.right()),
        None if is_rowwise(plan) => has_heavy_work(plan.children()[0]),
        None => two_phase_aggregate(plan).is_some(),
    }
}

/// Whether a plan does more than to return the rows of a table.
fn filters_or_joins(plan: &Plan) -> bool {
    let plan = working(plan);
    match plan.downcast_ref::<CollectionScanExec>() {
        Some(scan) => scan.predicate.is_some(),
        None => role(plan) != Role::Projects || filters_or_joins(plan.children()[0]),
    }
}

/// Gives a plan with one partition the partitioning that operators above `original` may rely on.
fn partitioned_like(original: &Plan, plan: Plan) -> Result<Plan> {
    Ok(match original.output_partitioning() {
        // A key that was projected away is no column, and nothing relies on it.
        wanted @ Partitioning::Hash(keys, 2..) if !keys.iter().any(is_unknown) => {
            Arc::new(RepartitionExec::try_new(plan, wanted.clone())?)
        }
        _ => plan,
    })
}

fn is_unknown(key: &Expression) -> bool {
    key.exists(|part| Ok(part.is::<UnKnownColumn>())).unwrap_or(true)
}
