//! Flattens a chain of unions at once. DataFusion flattens it from the bottom up and rebuilds all branches at each level, which takes
//! quadratic time.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, LogicalPlan, Union};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rule. It leaves the unions whose columns need casts to DataFusion's.
#[derive(Debug)]
pub(crate) struct FlattenUnions;

impl OptimizerRule for FlattenUnions {
    fn name(&self) -> &str {
        "flatten_unions"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_distinct = matches!(plan, LogicalPlan::Distinct(_));
        let Some(top) = union_of(&plan, is_distinct) else { return Ok(Transformed::no(plan)) };
        let has_same_types = |inner: &&Union| {
            inner.schema.fields().iter().zip(top.schema.fields()).all(|(a, b)| a.data_type() == b.data_type())
        };
        let (mut inputs, mut left) = (Vec::new(), Vec::from_iter(top.inputs.iter().rev()));
        while let Some(input) = left.pop() {
            match union_of(input, is_distinct).filter(has_same_types) {
                Some(inner) => left.extend(inner.inputs.iter().rev()),
                None => inputs.push(input.clone()),
            }
        }
        if inputs.len() == top.inputs.len() {
            return Ok(Transformed::no(plan));
        }
        let flat = LogicalPlan::Union(Union { inputs, schema: top.schema.clone() });
        Ok(Transformed::yes(if is_distinct {
            LogicalPlan::Distinct(Distinct::All(Arc::new(flat)))
        } else {
            flat
        }))
    }
}

/// The union that a plan is. Below a `DISTINCT`, it may have a `DISTINCT` of its own.
fn union_of(plan: &LogicalPlan, is_distinct: bool) -> Option<&Union> {
    match plan {
        LogicalPlan::Union(union) => Some(union),
        LogicalPlan::Distinct(Distinct::All(input)) if is_distinct => union_of(input, false),
        _ => None,
    }
}
