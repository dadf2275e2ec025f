//! Keeps the labels that give the SQL type of an array's items, as for `varchar[]`. DataFusion drops them when it stores a single
//! value: a row of the first side of a join without keys, or the first value of a group.

use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Projection};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use datafusion::physical_expr::expressions::lit;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode};
use quiver_base::SqlType;
use quiver_functions::keeping_item_labels;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

fn has_labels(ty: &DataType) -> bool {
    match ty {
        DataType::List(item) => !item.metadata().is_empty() || has_labels(item.data_type()),
        _ => false,
    }
}

/// Preserves these labels. It is both a logical and a physical rule.
#[derive(Debug)]
pub(crate) struct KeepItemLabels;

/// Handles the `first_value` aggregates with which DISTINCT ON and correlated subqueries are planned.
impl OptimizerRule for KeepItemLabels {
    fn name(&self) -> &str {
        "keep_item_labels"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(groups) = &plan else { return Ok(Transformed::no(plan)) };
        let first = groups.schema.fields().len() - groups.aggr_expr.len();
        let mut changed = None;
        for (at, aggregate) in groups.aggr_expr.iter().enumerate() {
            let (qualifier, field) = groups.schema.qualified_field(first + at);
            if !has_labels(field.data_type()) {
                continue;
            }
            let call = aggregate.clone().unalias();
            let Expr::AggregateFunction(function) = &call else { continue };
            let Some(value) = function.params.args.first() else { continue };
            let ty = SqlType::of_field(&value.to_field(groups.input.schema())?.1);
            let Expr::ScalarFunction(mut result) = keeping_item_labels(call, ty.as_ref()) else { continue };
            let (aggregates, outputs) = changed.get_or_insert_with(|| {
                let outputs: Vec<Expr> = groups.schema.columns().into_iter().map(Expr::Column).collect();
                (groups.aggr_expr.clone(), outputs)
            });
            let plain = std::mem::replace(&mut result.args[0], outputs[first + at].clone());
            aggregates[at] = plain.alias_qualified(qualifier.cloned(), field.name());
            outputs[first + at] =
                Expr::ScalarFunction(result).alias_qualified(qualifier.cloned(), field.name());
        }
        let Some((aggregates, outputs)) = changed else { return Ok(Transformed::no(plan)) };
        let groups = Aggregate::try_new(groups.input.clone(), groups.group_expr.clone(), aggregates)?;
        let outputs = Projection::try_new(outputs, Arc::new(LogicalPlan::Aggregate(groups)))?;
        Ok(Transformed::yes(LogicalPlan::Projection(outputs)))
    }
}

/// Turns joins without keys into hash joins on a constant, which pair the same rows and keep their labels.
pub(crate) fn joins_keeping_labels(plan: Plan) -> Result<Plan> {
    let by_constant = |node: Plan| {
        let (left, right, filter, kind, columns) = if let Some(join) = node.downcast_ref::<CrossJoinExec>() {
            (join.left(), join.right(), None, JoinType::Inner, &None)
        } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
            (join.left(), join.right(), join.filter(), *join.join_type(), join.projection())
        } else {
            return Ok(Transformed::no(node));
        };
        if !left.schema().fields().iter().any(|field| has_labels(field.data_type())) {
            return Ok(Transformed::no(node));
        }
        let join = HashJoinExec::try_new(
            left.clone(),
            right.clone(),
            vec![(lit(0), lit(0))],
            filter.cloned(),
            &kind,
            columns.as_deref().map(<[usize]>::to_vec),
            PartitionMode::CollectLeft,
            NullEquality::NullEqualsNothing,
            false,
        )?;
        Ok(Transformed::yes(Arc::new(join) as Plan))
    };
    plan.transform_up(by_constant).data()
}

impl PhysicalOptimizerRule for KeepItemLabels {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        joins_keeping_labels(plan)
    }

    fn name(&self) -> &str {
        "keep_item_labels"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
