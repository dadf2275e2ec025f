//! Computes groups whose aggregates collect their values, such as `string_agg` or a percentile. DataFusion spills the states of groups
//! and reads them back in batches of many groups, which can be as large as the whole input. Here the input itself is divided by the
//! keys of its groups if it is too large, and each part is aggregated in memory. The rows of a group keep their order.

use super::join::build_bytes_max;
use super::parts::Divider;
use super::stand_in::{Batches, Partition};
use crate::memory::budget_of;
use crate::operators::found_rows::without_promises;
use crate::plan_nodes::{Expression, Plan};
use arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{
    ExecutionPlan, ExecutionPlanProperties, InputOrderMode, Partitioning, replace_children_if_necessary,
};
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// The same groups computed in one stage, if the plan is the last stage of such an aggregate. An earlier stage would reduce nothing.
pub(super) fn in_one_stage(plan: &Plan) -> Option<Plan> {
    let last = plan.downcast_ref::<AggregateExec>()?;
    let (first, mode) = match last.mode() {
        AggregateMode::Single | AggregateMode::SinglePartitioned => {
            return collects(last).then(|| plan.clone());
        }
        AggregateMode::Final => (first_stage(last.input())?, AggregateMode::Single),
        AggregateMode::FinalPartitioned => (first_stage(last.input())?, AggregateMode::SinglePartitioned),
        _ => return None,
    };
    if !collects(first) || plan.output_ordering().is_some() {
        return None;
    }
    let rows = first.input().clone();
    let rows: Plan = match plan.output_partitioning().partition_count() {
        1 => Arc::new(CoalescePartitionsExec::new(rows)),
        count if last.input().is::<RepartitionExec>() => {
            let by_keys = Partitioning::Hash(first.group_expr().input_exprs(), count);
            Arc::new(RepartitionExec::try_new(rows, by_keys).ok()?)
        }
        _ => rows,
    };
    let (keys, calls, filters) = (first.group_expr().clone(), first.aggr_expr(), first.filter_expr());
    let whole =
        AggregateExec::try_new(mode, keys, calls.to_vec(), filters.to_vec(), rows, first.input_schema());
    whole.ok().filter(|it| it.schema().fields() == plan.schema().fields()).map(|it| Arc::new(it) as Plan)
}

fn first_stage(input: &Plan) -> Option<&AggregateExec> {
    let only_moves =
        input.is::<RepartitionExec>() || input.is::<CoalescePartitionsExec>() && input.fetch().is_none();
    let stage = if only_moves { input.children()[0] } else { input };
    stage.downcast_ref::<AggregateExec>().filter(|it| *it.mode() == AggregateMode::Partial)
}

/// Whether a stage has plain groups in a hash table, and a state that grows with their rows. DISTINCT usually keeps a state small.
fn collects(stage: &AggregateExec) -> bool {
    let is_collecting = |call: &Arc<AggregateFunctionExpr>| {
        let schema = stage.input().schema();
        let is_argument = |ty: &DataType| {
            call.expressions().iter().any(|it| it.data_type(&schema).is_ok_and(|it| it == *ty))
        };
        let is_collection = |ty: &DataType| matches!(ty, DataType::List(_)) && !is_argument(ty);
        !call.is_distinct()
            && call.state_fields().is_ok_and(|all| all.iter().any(|it| is_collection(it.data_type())))
    };
    stage.group_expr().is_single()
        && !stage.group_expr().is_empty()
        && stage.limit_options().is_none()
        && *stage.input_order_mode() == InputOrderMode::Linear
        && stage.aggr_expr().iter().any(is_collecting)
        // Other calls may rely on the order of the input.
        && stage.aggr_expr().iter().all(|it| it.order_bys().is_empty() || is_collecting(it))
}

/// The rows of an aggregate [in one stage](in_one_stage).
pub(super) fn rows(Partition { planned, input, task, spills }: Partition) -> Result<Batches> {
    let limit_bytes = budget_of(task.memory_pool()).spill_limit_bytes();
    let bytes_max = build_bytes_max(limit_bytes) / planned.output_partitioning().partition_count();
    let keys = planned.downcast_ref::<AggregateExec>().map(|it| it.group_expr().input_exprs());
    let divider = Divider { what: "the rows of an aggregate", bytes_max, task, metrics: spills };
    let execution = Execution { aggregate: planned, keys: keys.unwrap_or_default(), divider };
    let rows = async move {
        match execution.divider.measured(input.boxed()).await? {
            (rows, true) => execution.in_memory(rows),
            (rows, false) => Ok(execution.in_parts(rows, 0)),
        }
    };
    Ok(stream::once(rows).try_flatten().boxed())
}

#[derive(Clone)]
struct Execution {
    aggregate: Plan,
    keys: Vec<Expression>,
    divider: Divider,
}

impl Execution {
    fn in_memory(&self, rows: Batches) -> Result<Batches> {
        let rows = without_promises(rows, self.aggregate.children()[0].schema());
        let aggregate = replace_children_if_necessary(self.aggregate.clone(), vec![rows])?;
        Ok(aggregate.execute(0, self.divider.task.clone())?.boxed())
    }

    fn in_parts(self, rows: Batches, depth: u64) -> Batches {
        let parts = async move {
            let parts = self.divider.divided(rows, &self.keys, depth).await?;
            let all_rows: usize = parts.iter().map(|part| part.rows).sum();
            let groups = parts.into_iter().filter(|part| part.rows > 0).map(move |part| {
                // Rows that one division has left together all have the same key.
                match part.table_bytes() > self.divider.bytes_max && part.rows < all_rows {
                    true => Ok(self.clone().in_parts(part.into_batches(), depth + 1)),
                    false => self.in_memory(part.into_batches()),
                }
            });
            Result::<_>::Ok(stream::iter(groups).try_flatten())
        };
        stream::once(parts).try_flatten().boxed()
    }
}
