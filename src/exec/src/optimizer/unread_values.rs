//! Replaces long values that no operator reads with their [presence](quiver_storage::presence_of), where they would be costly:
//!
//! - A scan skips the vectors of a column that is only tested for NULL, as in `count(v)` and `v IS NOT NULL`.
//! - A lateral join does not repeat an array, a text or a document for each of its items, which would take quadratic time.
//!
//! The operators above keep their expressions, and only their schemas change.

use crate::expressions::presence::{Values, is_vector, with_presence};
use crate::operators::apply::LateralApplyExec;
use crate::plan_nodes::{IN_ORDER, Plan, Role, role};
use crate::scan::CollectionScanExec;
use datafusion::common::JoinSide;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateInputMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::joins::utils::build_join_schema;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{Partitioning, replace_children_if_necessary};
use std::sync::Arc;

/// The rule.
#[derive(Debug)]
pub(crate) struct SkipUnreadValues;

impl PhysicalOptimizerRule for SkipUnreadValues {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        let may_gain = |node: &Plan| {
            let has_vectors = || node.schema().fields().iter().any(|field| is_vector(field.data_type()));
            Ok(node.is::<LateralApplyExec>() || node.is::<CollectionScanExec>() && has_vectors())
        };
        if !plan.exists(may_gain)? {
            return Ok(plan);
        }
        let all = Values::all(&plan.schema());
        narrowed(plan, &all)
    }

    fn name(&self) -> &str {
        "skip_unread_values"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// A plan that may return the presence of each column whose values are not needed.
fn narrowed(plan: Plan, needed: &Values) -> Result<Plan> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        let mut values = Values::none(&scan.table_schema);
        needed.below(Some(&scan.projection)).for_each(|at| values.0[at] = true);
        // An index loop tests a part of the predicate on the scan's output.
        scan.predicate.iter().for_each(|predicate| values.add(predicate.expr()));
        let is_tested = |at: &usize| !values.0[*at] && is_vector(scan.table_schema.field(*at).data_type());
        let tested: Vec<usize> = scan.projection.iter().copied().filter(is_tested).collect();
        return if tested.is_empty() {
            Ok(plan)
        } else {
            Ok(Arc::new(scan.clone().with_null_tested(tested)?))
        };
    }
    let lateral = plan.downcast_ref::<LateralApplyExec>().and_then(|it| it.without_unread(&needed.0));
    let plan = lateral.map_or(plan, |it| Arc::new(it) as Plan);
    let all = || plan.children().iter().map(|input| Values::all(&input.schema())).collect();
    let of_inputs: Vec<Values> = needed_of_inputs(&plan, needed).unwrap_or_else(all);
    let inputs = plan.children().into_iter().zip(&of_inputs);
    let inputs = inputs.map(|(input, needed)| narrowed(input.clone(), needed)).collect::<Result<Vec<_>>>()?;
    match plan.downcast_ref::<ProjectionExec>() {
        // DataFusion would keep the old types of the outputs.
        Some(projection) if inputs[0].schema() != projection.input().schema() => {
            let (outputs, old, input) = (projection.expr().to_vec(), plan.schema(), inputs[0].schema());
            let is_replaced = |at: usize| {
                let column = outputs[at].expr.downcast_ref::<Column>();
                column.is_some_and(|it| input.field(it.index()).data_type() != old.field(at).data_type())
            };
            // Some SQL types are known only to the projection's schema.
            let schema = with_presence(&old, is_replaced);
            Ok(Arc::new(ProjectionExec::try_new_with_schema_metadata(outputs, inputs[0].clone(), &schema)?))
        }
        _ => replace_children_if_necessary(plan, inputs),
    }
}

/// The values that an operator needs of each input. Returns `None` if the operator is not known to work without some.
fn needed_of_inputs(plan: &Plan, needed: &Values) -> Option<Vec<Values>> {
    let mut values = Values::none(&plan.children().first()?.schema());
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return Some(needed_of_sides(join, needed));
    } else if let Some(apply) = plan.downcast_ref::<LateralApplyExec>() {
        values = apply.needed_of_outer();
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        for (output, is_needed) in projection.expr().iter().zip(&needed.0) {
            values.add_unless_column(&output.expr, *is_needed);
        }
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        needed.below(filter.projection().as_deref()).for_each(|at| values.0[at] = true);
        values.add(filter.predicate());
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>()
        && aggregate.mode().input_mode() == AggregateInputMode::Raw
    {
        aggregate.group_expr().expr().iter().for_each(|(key, _)| values.add(key));
        aggregate.filter_expr().iter().flatten().for_each(|condition| values.add(condition));
        for call in aggregate.aggr_expr() {
            let only_counts = call.fun().name() == "count" && !call.is_distinct();
            call.expressions().iter().for_each(|argument| values.add_unless_column(argument, !only_counts));
            call.order_bys().iter().for_each(|key| values.add(&key.expr));
        }
    } else if let Some(repartition) = plan.downcast_ref::<RepartitionExec>()
        && !repartition.preserve_order()
    {
        values = needed.clone();
        match repartition.partitioning() {
            Partitioning::Hash(keys, _) => keys.iter().for_each(|key| values.add(key)),
            Partitioning::RoundRobinBatch(_) => {}
            _ => return None,
        }
    } else if plan.name() == IN_ORDER {
        // It keeps the schema of the sort that it replaces.
        return None;
    } else if plan.is::<CoalescePartitionsExec>() || role(plan) == Role::Passes {
        values = needed.clone();
    } else {
        return None;
    }
    Some(vec![values])
}

fn needed_of_sides(join: &HashJoinExec, needed: &Values) -> Vec<Values> {
    let (left, right) = (join.left().schema(), join.right().schema());
    let (_, outputs) = build_join_schema(&left, &right, join.join_type());
    let (mut left, mut right) = (Values::none(&left), Values::none(&right));
    for (left_key, right_key) in join.on() {
        left.add(left_key);
        right.add(right_key);
    }
    // The join's filter has a schema of its own, which stays as it is.
    let filtered = join.filter().into_iter().flat_map(|filter| filter.column_indices());
    for column in needed.below(join.projection.as_deref()).map(|at| &outputs[at]).chain(filtered) {
        match column.side {
            JoinSide::Left => left.0[column.index] = true,
            JoinSide::Right => right.0[column.index] = true,
            JoinSide::None => {}
        }
    }
    vec![left, right]
}
