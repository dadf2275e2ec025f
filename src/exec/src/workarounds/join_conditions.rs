//! Keeps DataFusion's rules for join keys and join order away from plans in which they would lose a condition or change its
//! treatment of NULL. A DataFusion join takes NULL to equal NULL either in all its keys or in none.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// Wraps the rule that turns equalities into join keys, which would mix them with the keys of IS NOT DISTINCT FROM.
#[derive(Debug)]
pub(crate) struct CarefulJoinKeys(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for CarefulJoinKeys {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match &plan {
            LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull => {
                Ok(Transformed::no(plan))
            }
            _ => self.0.rewrite(plan, config),
        }
    }
}

/// Wraps the rule that orders inner joins. That rule removes all keys and restores only those that compare one relation with
/// earlier ones. WHERE conditions are not keys yet when it first runs, so the relations of a FROM list are still ordered.
#[derive(Debug)]
pub(crate) struct CarefulJoinOrder(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for CarefulJoinOrder {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let stop_at_risk = |node: &LogicalPlan| {
            Ok(if has_fragile_key(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        };
        match plan.apply_with_subqueries(stop_at_risk)? {
            TreeNodeRecursion::Stop => Ok(Transformed::no(plan)),
            _ => self.0.rewrite(plan, config),
        }
    }
}

fn has_fragile_key(node: &LogicalPlan) -> bool {
    let LogicalPlan::Join(join) = node else { return false };
    // Columns without a qualifier may be of different relations.
    let spans_relations = |key: &Expr| {
        let mut columns = key.column_refs().into_iter();
        let first = columns.next().and_then(|column| column.relation.as_ref());
        columns.any(|column| first.is_none() || column.relation.as_ref() != first)
    };
    join.join_type == JoinType::Inner
        && (join.null_equality == NullEquality::NullEqualsNull
            || join.on.iter().any(|(left, right)| spans_relations(left) || spans_relations(right)))
}
