//! Removes the empty branches of a union. DataFusion's rule finds the columns of the remaining branch by the names of the first
//! branch. This rule takes them by position.

use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, Projection, Union};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rule that replaces DataFusion's `PropagateEmptyRelation`.
#[derive(Debug, Default)]
pub(crate) struct PruneEmptyUnionInputs(PropagateEmptyRelation);

impl OptimizerRule for PruneEmptyUnionInputs {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        match plan {
            LogicalPlan::Union(union) => in_union(union),
            other => self.0.rewrite(other, config),
        }
    }
}

fn in_union(Union { mut inputs, schema }: Union) -> Result<Transformed<LogicalPlan>> {
    let is_empty = |input: &Arc<LogicalPlan>| {
        matches!(input.as_ref(), LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, .. }))
    };
    let branches = inputs.len();
    inputs.retain(|input| !is_empty(input));
    if inputs.len() == branches {
        return Ok(Transformed::no(LogicalPlan::Union(Union { inputs, schema })));
    }
    let plan = match inputs.as_mut_slice() {
        [] => LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema }),
        [only] => named(only.clone(), &schema)?,
        [first, ..] => {
            // A union takes its column names from its first branch.
            *first = Arc::new(named(first.clone(), &schema)?);
            LogicalPlan::Union(Union { inputs, schema })
        }
    };
    Ok(Transformed::yes(plan))
}

/// Renames the columns of a branch to those of the union.
fn named(branch: Arc<LogicalPlan>, schema: &DFSchema) -> Result<LogicalPlan> {
    let columns = branch.schema().columns().into_iter().zip(schema.iter());
    let columns = columns.map(|(column, (qualifier, field))| {
        Expr::Column(column).alias_qualified(qualifier.cloned(), field.name())
    });
    Ok(LogicalPlan::Projection(Projection::try_new(columns.collect(), branch)?))
}
