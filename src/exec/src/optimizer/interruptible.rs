//! Wraps a rule so that planning checks for cancellation before the rule looks at a plan or a node.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{AnalyzerRule, OptimizerConfig, OptimizerRule};
use quiver_base::check_interrupts;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// A rule that checks for cancellation before it runs.
#[derive(Debug)]
pub(crate) struct Interruptible<R: ?Sized>(pub(crate) Arc<R>);

impl AnalyzerRule for Interruptible<dyn AnalyzerRule + Send + Sync> {
    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        check_interrupts().map_err(to_datafusion)?;
        self.0.analyze(plan, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }
}

impl OptimizerRule for Interruptible<dyn OptimizerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        check_interrupts().map_err(to_datafusion)?;
        self.0.rewrite(plan, config)
    }
}
