//! Drops the functional dependencies of a plan where rows are multiplied or padded. DataFusion derives them from GROUP BY and
//! DISTINCT, and assumes that such a key determines all columns of any later group that includes it, even after a join or an
//! unnest. It would then leave the other keys out of a sort or a grouping, drop a DISTINCT, or drop a join.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchemaRef, FunctionalDependencies};
use datafusion::error::Result;
use datafusion::logical_expr::{Distinct, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// Wraps a rule that reads dependencies. Rebuilding a node derives them again, so they are dropped just before each use.
#[derive(Debug)]
pub(crate) struct WithoutDependencies(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

impl OptimizerRule for WithoutDependencies {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        // A rule that is called for each node reads those of the input of a sort or a DISTINCT.
        let is_wrong = match (self.apply_order(), &plan) {
            (Some(_), LogicalPlan::Sort(_) | LogicalPlan::Distinct(_)) => may_be_wrong(&plan)?,
            (Some(_), _) => false,
            (None, _) => {
                let stop_at_wrong = |node: &LogicalPlan| match may_be_wrong(node)? {
                    true => Ok(TreeNodeRecursion::Stop),
                    false => Ok(TreeNodeRecursion::Continue),
                };
                plan.apply_with_subqueries(stop_at_wrong)? == TreeNodeRecursion::Stop
            }
        };
        let plan = if is_wrong { plan.transform_up_with_subqueries(forgotten)?.data } else { plan };
        self.0.rewrite(plan, config)
    }
}

fn may_be_wrong(node: &LogicalPlan) -> Result<bool> {
    Ok(!node.schema().functional_dependencies().is_empty() && node.exists(|it| Ok(multiplies(it)))?)
}

fn multiplies(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Join(_) | LogicalPlan::Unnest(_) | LogicalPlan::Extension(_))
}

fn forgotten(mut node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !may_be_wrong(&node)? {
        return Ok(Transformed::no(node));
    }
    let schema = match &mut node {
        LogicalPlan::Projection(it) => &mut it.schema,
        LogicalPlan::Aggregate(it) => &mut it.schema,
        LogicalPlan::Window(it) => &mut it.schema,
        LogicalPlan::Join(it) => &mut it.schema,
        LogicalPlan::Unnest(it) => &mut it.schema,
        LogicalPlan::Union(it) => &mut it.schema,
        LogicalPlan::SubqueryAlias(it) => &mut it.schema,
        LogicalPlan::RecursiveQuery(it) => &mut it.schema,
        LogicalPlan::Distinct(Distinct::On(it)) => &mut it.schema,
        // The others have the schema of their input, or one without dependencies.
        _ => return Ok(Transformed::no(node)),
    };
    *schema = without_dependencies(schema)?;
    Ok(Transformed::yes(node))
}

pub(crate) fn without_dependencies(schema: &DFSchemaRef) -> Result<DFSchemaRef> {
    schema.as_ref().clone().with_functional_dependencies(FunctionalDependencies::empty()).map(Arc::new)
}
