//! The optimizer rule that simplifies the expressions of each plan node and keeps their names.

use super::Simplifier;
use super::limits::with_checked_counts;
use crate::settings::RuleSet;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// Takes the place of DataFusion's rule of the same name.
#[derive(Debug)]
pub(crate) struct SimplifyExpressions(pub(crate) RuleSet);

impl OptimizerRule for SimplifyExpressions {
    fn name(&self) -> &str {
        "simplify_expressions"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if matches!(&plan, LogicalPlan::TableScan(scan) if scan.filters.is_empty()) {
            return Ok(Transformed::no(plan));
        }
        let context = SimplifyContext::builder()
            .with_schema(input_columns(&plan)?)
            .with_config_options(config.options())
            .with_query_execution_start_time(config.query_execution_start_time())
            .build();
        let (simplifier, names) = (Simplifier::new(context, self.0), NamePreserver::new(&plan));
        let simplify = |expr: Expr| match expr {
            Expr::Column(_) | Expr::Literal(..) => Ok(Transformed::no(expr)),
            Expr::Alias(_) => expr.map_children(|value| simplifier.simplify(value)),
            _ => {
                let name = names.save(&expr);
                // A function may replace its arguments without reporting a change, so the name is always restored.
                Ok(simplifier.simplify(expr)?.update_data(|simplified| name.restore(simplified)))
            }
        };
        let simplified = plan.map_expressions(|expr| match expr {
            // Each key of a grouping set is a column with a name of its own.
            Expr::GroupingSet(_) => expr.map_children(simplify),
            _ => simplify(expr),
        })?;
        simplified.map_data(with_checked_counts)
    }
}

/// The columns that a node's expressions can read.
fn input_columns(plan: &LogicalPlan) -> Result<DFSchemaRef> {
    Ok(match (plan, &plan.inputs()[..]) {
        (LogicalPlan::TableScan(scan), _) => {
            Arc::new(DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?)
        }
        (_, [input]) => input.schema().clone(),
        (_, inputs) => Arc::new(merge_schema(inputs)),
    })
}
