//! Builds the stages of a region for some query nodes, with datafusion-distributed's network operators between them.
//!
//! Every stage ends with an operator that fixes the number of its partitions, so each node may scan with as many as it has processors.

use super::broadcast_limit::BroadcastLimitExec;
use super::codec::Codec;
use super::steps::{Finish, Join, Step, hash_join};
use crate::Engine;
use crate::plan_nodes::{Expression, Plan};
use crate::workarounds::join_input_order::UnorderedExec;
use datafusion::common::{internal_err, not_impl_err};
use datafusion::error::Result;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::joins::{HashJoinExecBuilder, PartitionMode};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::{Partitioning, replace_children_if_necessary};
use datafusion_distributed::{
    BroadcastExec, NetworkBoundary, NetworkBroadcastExec, NetworkCoalesceExec, NetworkShuffleExec, Stage,
};
use quiver_cluster::{QueryNodes, Site};
use quiver_functions::for_one_group;
use std::sync::Arc;

/// The most bytes that one task broadcasts.
const BROADCAST_BYTES_MAX: usize = 64 << 20;
/// They also take at most this share of the memory limit.
const BROADCAST_SHARE: usize = 16;
/// The most nodes that receive a shuffle. Each of them opens a connection to each sender.
const SHUFFLE_TASKS_MAX: usize = 32;
/// The most partitions that a shuffle has on one node. A sender collects a batch for each partition of each node.
const SHUFFLE_PARTITIONS_MAX: usize = 8;

/// The most bytes that one task broadcasts.
pub(super) fn broadcast_bytes_max(engine: &Engine) -> usize {
    BROADCAST_BYTES_MAX.min(engine.memory().least_limit_bytes() / BROADCAST_SHARE)
}

/// A plan, and the sites that each run it over a part of the rows.
pub(super) struct Tasks {
    plan: Plan,
    pub(super) sites: Vec<Site>,
}

/// The builder of the stages of one run.
pub(super) struct Stages<'a> {
    pub(super) engine: &'a Engine,
    pub(super) nodes: &'a QueryNodes,
    /// Returns the plan that stands for an input of the region.
    pub(super) input: &'a dyn Fn(&Plan) -> Result<Plan>,
    /// If this is not set, all joins shuffle.
    pub(super) may_broadcast: bool,
    /// The stages so far, by number.
    pub(super) built: Vec<Tasks>,
}

impl Stages<'_> {
    /// Builds all stages, and returns the plan that reads the last one on the gateway. It has one partition.
    pub(super) fn build(&mut self, step: &Step, finish: &Finish) -> Result<Plan> {
        let Tasks { plan, sites } = self.tasks(step)?;
        Ok(match finish {
            Finish::Gather => coalesced(self.gather(coalesced(plan), sites)?),
            Finish::Sort(order, limit) => {
                let runs = merged(order, *limit, sorted(order, *limit, plan));
                merged(order, *limit, self.gather(runs, sites)?)
            }
            Finish::Merge(order) => merged(order, None, self.gather(merged(order, None, plan), sites)?),
            Finish::Total(raw) => {
                let states =
                    coalesced(self.gather(coalesced(phase(raw, AggregateMode::Partial, plan)?), sites)?);
                phase(raw, AggregateMode::Final, states)?
            }
        })
    }

    /// Checks that other nodes can run the stages.
    pub(super) fn check(&self) -> Result<()> {
        let is_sent = |stage: &&Tasks| stage.sites.iter().any(|site| !site.is_gateway);
        self.built.iter().filter(is_sent).try_for_each(|Tasks { plan, sites }| {
            let scan = sites.iter().find_map(|site| site.scan.as_ref());
            Codec::check(self.engine, plan, scan.map(|scan| scan.table.clone()))
        })
    }

    fn tasks(&mut self, step: &Step) -> Result<Tasks> {
        Ok(match step {
            Step::Scan(scan, rows) => Tasks { plan: scan.clone(), sites: self.nodes.divide(rows) },
            Step::Input(plan) => Tasks { plan: (self.input)(plan)?, sites: vec![self.nodes.gateway()] },
            Step::Rowwise(operator, input) => {
                let Tasks { plan, sites } = self.tasks(input)?;
                Tasks { plan: replace_children_if_necessary(operator.clone(), vec![plan])?, sites }
            }
            Step::Aggregate(raw, input) => {
                let Tasks { plan, sites } = self.tasks(input)?;
                let states = Tasks { plan: phase(raw, AggregateMode::Partial, plan)?, sites };
                let Tasks { plan, sites } =
                    self.shuffle(states, raw.group_expr().as_final().input_exprs())?;
                Tasks { plan: phase(raw, AggregateMode::FinalPartitioned, plan)?, sites }
            }
            Step::Windows(windows, input) => {
                let input = self.tasks(input)?;
                let Tasks { plan, sites } = self.shuffle(input, windows.keys.clone())?;
                let over = |input, window: &Plan| replace_children_if_necessary(window.clone(), vec![input]);
                Tasks {
                    plan: windows.operators.iter().try_fold(sorted(&windows.order, None, plan), over)?,
                    sites,
                }
            }
            Step::Join(join) => self.join(join)?,
        })
    }

    fn join(&mut self, Join { operator, build, probe, is_broadcast }: &Join) -> Result<Tasks> {
        let Some(join) = hash_join(operator) else { return internal_err!("a join has lost its operator") };
        let (build, probe) = (self.tasks(build)?, self.tasks(probe)?);
        let (build, probe, mode) = if *is_broadcast && self.may_broadcast {
            (self.broadcast(build, probe.sites.len())?, probe, PartitionMode::CollectLeft)
        } else {
            for (left, right) in join.on() {
                // Equal values of different types have different hashes.
                if left.data_type(&build.plan.schema())? != right.data_type(&probe.plan.schema())? {
                    return not_impl_err!("the keys {left} and {right} have different types");
                }
            }
            let (left, right) = join.on().iter().cloned().unzip();
            (self.shuffle(build, left)?.plan, self.shuffle(probe, right)?, PartitionMode::Partitioned)
        };
        let plan = HashJoinExecBuilder::new(build, probe.plan, join.on().to_vec(), *join.join_type())
            .with_filter(join.filter().cloned())
            .with_projection(join.projection.as_deref().map(<[usize]>::to_vec))
            .with_null_equality(join.null_equality())
            .with_partition_mode(mode)
            .build_exec()?;
        Ok(Tasks { plan, sites: probe.sites })
    }

    /// Ends a stage, and returns the tasks that read its rows by the hash of `keys`. All shuffles of a run send equal keys to the same partition.
    fn shuffle(&mut self, Tasks { plan, sites }: Tasks, keys: Vec<Expression>) -> Result<Tasks> {
        let mut readers = self.nodes.sites();
        readers.truncate(SHUFFLE_TASKS_MAX);
        let partitions = self.engine.functions().config().target_partitions().min(SHUFFLE_PARTITIONS_MAX);
        let by_hash = |count: usize| {
            let repartition =
                RepartitionExec::try_new(plan.clone(), Partitioning::Hash(keys.clone(), count))?;
            Result::<Plan>::Ok(Arc::new(repartition))
        };
        let boundary = NetworkShuffleExec::try_new(by_hash(partitions)?, sites.len())?;
        let stage = Tasks { plan: by_hash(partitions * readers.len())?, sites };
        Ok(Tasks { plan: self.end_stage(&boundary, stage)?, sites: readers })
    }

    /// Ends a stage, and returns the operator with which each of `readers` tasks reads all its rows.
    fn broadcast(&mut self, Tasks { plan, sites }: Tasks, readers: usize) -> Result<Plan> {
        let input: Plan = Arc::new(BroadcastLimitExec {
            input: coalesced(plan),
            bytes_max: broadcast_bytes_max(self.engine),
        });
        let boundary =
            NetworkBroadcastExec::try_new(Arc::new(BroadcastExec::new(input.clone(), 1)), sites.len())?;
        self.end_stage(&boundary, Tasks { plan: Arc::new(BroadcastExec::new(input, readers)), sites })
    }

    /// Ends a stage, and returns the operator with which the gateway reads the partitions of all its tasks.
    fn gather(&mut self, plan: Plan, sites: Vec<Site>) -> Result<Plan> {
        let boundary = NetworkCoalesceExec::try_new(plan.clone(), sites.len(), 1)?;
        self.end_stage(&boundary, Tasks { plan, sites })
    }

    fn end_stage(&mut self, boundary: &dyn NetworkBoundary, tasks: Tasks) -> Result<Plan> {
        let mut stage = boundary.input_stage().clone();
        if let Stage::Local(stage) = &mut stage {
            (stage.num, stage.plan) = (self.built.len(), tasks.plan.clone());
        }
        self.built.push(tasks);
        Ok(boundary.with_input_stage(stage)?)
    }
}

/// One phase of an aggregate.
fn phase(raw: &AggregateExec, mode: AggregateMode, input: Plan) -> Result<Plan> {
    let groups = match mode {
        AggregateMode::Partial => raw.group_expr().clone(),
        _ => raw.group_expr().as_final(),
    };
    // Only the gateway runs the mode `Final`. A task wraps its calls itself once it has decoded them.
    let calls = raw.aggr_expr().iter().map(|call| match mode {
        AggregateMode::Final => call.clone(),
        _ => Arc::new(for_one_group(call).clone()),
    });
    let (filters, input) = (raw.filter_expr().to_vec(), UnorderedExec::lasting(input));
    Ok(Arc::new(AggregateExec::try_new(mode, groups, calls.collect(), filters, input, raw.input_schema())?))
}

/// Sorts each partition. The input's promises are hidden, because the workarounds for false ones are not part of a task.
fn sorted(order: &LexOrdering, limit: Option<usize>, input: Plan) -> Plan {
    let sort = SortExec::new(order.clone(), UnorderedExec::lasting(input));
    Arc::new(sort.with_preserve_partitioning(true).with_fetch(limit))
}

/// Merges sorted partitions.
pub(super) fn merged(order: &LexOrdering, limit: Option<usize>, input: Plan) -> Plan {
    Arc::new(SortPreservingMergeExec::new(order.clone(), input).with_fetch(limit))
}

fn coalesced(input: Plan) -> Plan {
    Arc::new(CoalescePartitionsExec::new(input))
}
