//! Tells the scans below a fusion that it needs only the first rows by each key, which an ordered index may find.

use super::FusionCandidatesExec;
use crate::index_plans::first_rows::pushed;
use crate::plan_nodes::Plan;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;

/// The rule.
#[derive(Debug)]
pub(crate) struct FirstRowsOfFusion;

impl PhysicalOptimizerRule for FirstRowsOfFusion {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let with_needs = |node: Plan| {
            let Some(fusion) = node.downcast_ref::<FusionCandidatesExec>() else {
                return Ok(Transformed::no(node));
            };
            let mut needs = (0..).map(|input| fusion.needed(input));
            node.clone().map_children(|input| pushed(input, needs.next().flatten()))
        };
        plan.transform_down(with_needs).data()
    }

    fn name(&self) -> &str {
        "first_rows_of_fusion"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
