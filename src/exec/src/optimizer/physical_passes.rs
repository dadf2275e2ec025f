//! Runs the physical rules in order. The costly ones are skipped if the plan has nothing that they could change.

use crate::optimizer::rules::{Physical, ensure_requirements};
use crate::plan_nodes::{LOCK_ROWS, Plan, Role, role};
use datafusion::common::config::ConfigOptions;
use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::{OutputRequirementExec, OutputRequirements};
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use quiver_base::check_interrupts;
use quiver_types::to_datafusion;
use std::sync::Arc;

const PUSH_DOWN_FILTERS: &str = "FilterPushdown";
const PUSH_DOWN_DYNAMIC_FILTERS: &str = "FilterPushdown(Post)";
const ENSURE_REQUIREMENTS: &str = "EnsureRequirements";
const CHECK_REQUIREMENTS: &str = "SanityCheckPlan";

/// The rules that are skipped for a plan that they cannot change.
#[cfg(test)]
pub(crate) const SKIPPED_WHERE_IDLE: [&str; 4] =
    [PUSH_DOWN_FILTERS, PUSH_DOWN_DYNAMIC_FILTERS, ENSURE_REQUIREMENTS, CHECK_REQUIREMENTS];

/// Runs all physical rules as one rule, because DataFusion would walk the plan once more after each rule.
#[derive(Debug)]
pub(crate) struct PhysicalRules(pub(crate) Vec<Physical>);

impl PhysicalOptimizerRule for PhysicalRules {
    fn optimize(&self, mut plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        for rule in &self.0 {
            check_interrupts().map_err(to_datafusion)?;
            let before = plan.schema();
            let optimized = match rule.name() {
                PUSH_DOWN_FILTERS if is_pipeline(&plan, true)? => continue,
                PUSH_DOWN_DYNAMIC_FILTERS if is_pipeline(&plan, false)? => continue,
                ENSURE_REQUIREMENTS if is_pipeline(&plan, false)? && is_sane(&plan, config) => continue,
                CHECK_REQUIREMENTS if is_sane(&plan, config) => continue,
                CHECK_REQUIREMENTS => ensured_again(plan, config),
                _ => rule.optimize(plan, config),
            };
            plan = optimized.map_err(|error| error.context(rule.name()))?;
            let after = plan.schema();
            let types = [&before, &after].map(|schema| schema.fields().iter().map(|field| field.data_type()));
            let [before, after] = types;
            if rule.schema_check() && !before.eq(after) {
                return internal_err!("{} has changed the columns of a plan", rule.name());
            }
        }
        Ok(plan)
    }

    fn name(&self) -> &str {
        "physical optimiser"
    }

    fn schema_check(&self) -> bool {
        false
    }
}

/// Whether a plan is one partition of a leaf under projections, locks and limits only, and perhaps sorts.
fn is_pipeline(plan: &Plan, with_sorts: bool) -> Result<bool> {
    let is_step = |node: &Plan| {
        matches!(role(node), Role::Projects | Role::Limits)
            || node.is::<OutputRequirementExec>()
            || node.name() == LOCK_ROWS
            || with_sorts && node.is::<SortExec>()
            || node.children().is_empty()
    };
    Ok(!plan.exists(|node| Ok(node.output_partitioning().partition_count() != 1 || !is_step(node)))?)
}

/// Whether each operator is known to get its rows in the order and the partitions that it needs.
fn is_sane(plan: &Plan, config: &ConfigOptions) -> bool {
    SanityCheckPlan::new().optimize(plan.clone(), config).is_ok()
}

/// Adds the sorts and repartitions that have become necessary again. A requirement may have been met because two columns are
/// equal, which the plan forgets above a union or when a projection is moved.
fn ensured_again(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let rules: [Physical; 3] = [
        Arc::new(OutputRequirements::new_add_mode()),
        ensure_requirements(),
        Arc::new(OutputRequirements::new_remove_mode()),
    ];
    let plan = rules.iter().try_fold(plan, |plan, rule| rule.optimize(plan, config))?;
    let sorted_again = |node: Plan| match node.downcast_ref::<SortPreservingMergeExec>() {
        Some(merge) if !merge.input().equivalence_properties().ordering_satisfy(merge.expr().clone())? => {
            let rows = Arc::new(CoalescePartitionsExec::new(merge.input().clone()));
            Ok(Transformed::yes(
                Arc::new(SortExec::new(merge.expr().clone(), rows).with_fetch(merge.fetch())) as Plan,
            ))
        }
        _ => Ok(Transformed::no(node)),
    };
    SanityCheckPlan::new().optimize(plan.transform_up(sorted_again)?.data, config)
}
