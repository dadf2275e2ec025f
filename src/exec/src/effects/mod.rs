//! The parts of a plan whose effects others can observe: row locks, and calls of functions such as `nextval`. They must run only for the
//! rows that are pulled from them, and only once for each of these.

pub(crate) mod after_settings;
mod growing_filter;
pub(crate) mod lock_exec;
pub(crate) mod lock_order;
pub(crate) mod lock_rows;
pub(crate) mod lock_rules;
pub(crate) mod locking_run;
pub(crate) mod on_demand;
pub(crate) mod recheck;
pub(crate) mod shared_query;
pub(crate) mod waiting;

use crate::plan_nodes::{Plan, Role, role};
use datafusion::common::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;

/// Marks the order of a sorted input as required. DataFusion would otherwise remove a sort whose keys the operator above does not know.
pub(crate) fn keeping_order(input: Plan, config: &ConfigOptions) -> Result<Plan> {
    let mut top = &input;
    while matches!(role(top), Role::Projects | Role::Limits | Role::Filters) {
        top = top.children()[0];
    }
    match role(top) {
        Role::Sorts => OutputRequirements::new_add_mode().optimize(input, config),
        _ => Ok(input),
    }
}
