//! Evaluates the volatile expressions of a select list after the sort and the limit, as PostgreSQL does. `SELECT nextval('s'), v
//! FROM t ORDER BY v LIMIT 3` draws three numbers, in the order of the result.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::Sort as Key;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

/// The rule that moves sorts below volatile expressions.
#[derive(Debug)]
pub(crate) struct SortsBeforeVolatile;

impl AnalyzerRule for SortsBeforeVolatile {
    fn name(&self) -> &str {
        "sorts_before_volatile"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        let sort_first = |node| {
            let sorted = match &node {
                LogicalPlan::Sort(sort) => sorted_below(sort)?,
                _ => None,
            };
            Ok(sorted.map_or_else(|| Transformed::no(node), Transformed::yes))
        };
        plan.transform_up_with_subqueries(sort_first).data()
    }
}

/// Moves a sort below its input projection, if the projection has volatile expressions and none of them is a sort key.
fn sorted_below(sort: &Sort) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Projection(projection) = sort.input.as_ref() else { return Ok(None) };
    if !projection.expr.iter().any(Expr::is_volatile) {
        return Ok(None);
    }
    let mut keys = Vec::with_capacity(sort.expr.len());
    for key in &sort.expr {
        let of_input = key.expr.clone().transform_down(|part| {
            let at = match &part {
                Expr::Column(column) => projection.schema.index_of_column(column)?,
                _ => return Ok(Transformed::no(part)),
            };
            let value = projection.expr[at].clone().unalias();
            Ok(Transformed::new(value, true, TreeNodeRecursion::Jump))
        })?;
        if of_input.data.is_volatile() {
            return Ok(None);
        }
        keys.push(Key { expr: of_input.data, ..key.clone() });
    }
    let sorted = LogicalPlan::Sort(Sort { expr: keys, input: projection.input.clone(), fetch: sort.fetch });
    Ok(Some(LogicalPlan::Projection(Projection::try_new(projection.expr.clone(), Arc::new(sorted))?)))
}
