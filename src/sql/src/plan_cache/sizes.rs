//! Estimates the memory of cached statements and plans. The resident memory of a server grows by 65 KB for a look-up, by 88 KB for a
//! short join, and by 410 KB for a join of 940 bytes with 60 expressions.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{Expr, LogicalPlan};

const FIXED_BYTES: usize = 64 << 10;
const BYTES_PER_TEXT_BYTE: usize = 384;
const BYTES_PER_EXPRESSION_NODE: usize = 1 << 10;

/// The memory of the analysis of a text, with one generic plan for each of its queries.
pub(crate) fn statement_bytes(text: &str) -> usize {
    FIXED_BYTES + text.len() * BYTES_PER_TEXT_BYTE
}

/// The memory of one generic plan of a query.
pub(super) fn plan_bytes(plan: &LogicalPlan) -> DfResult<usize> {
    let mut bytes = FIXED_BYTES;
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                bytes += BYTES_PER_EXPRESSION_NODE;
                if let Expr::Literal(value, _) = part {
                    bytes += value.size();
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(bytes)
}
