//! Makes the order of an aggregate or a window treat -0 and 0 as equal. `optimizer/float_keys.rs` does the same for sorts.

use super::distances::is_distance;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, SortExpr};
use quiver_functions::one_zero;

/// The keys of a logical sort that is about to become the order of an aggregate or a window.
pub fn with_equal_zeros(mut order: Vec<SortExpr>, schema: &DFSchema) -> Result<Vec<SortExpr>> {
    for key in order.iter_mut().rev().skip(1) {
        if !is_distance(&key.expr) && key.expr.get_type(schema)?.is_floating() {
            key.expr = Expr::ScalarFunction(one_zero(std::mem::take(&mut key.expr)));
        }
    }
    Ok(order)
}
