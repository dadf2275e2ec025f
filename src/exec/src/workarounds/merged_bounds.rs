//! Prepares a filter for DataFusion's pushdown, which merges the comparisons of one column with constants.
//!
//! That rule treats two equalities as a contradiction unless they are written alike. It also compares bounds as if the column
//! were always on the left. So `5 = a AND a = 5`, `f = 0 AND f = -0.0`, or two texts of which one has a type label would
//! return no rows.

use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};

/// Normalises the comparisons of each column that a conjunction compares more than once.
pub(crate) fn with_comparable_bounds(predicate: Expr) -> Expr {
    let conditions = split_conjunction(&predicate);
    let mut columns: Vec<&Column> = conditions.iter().filter_map(|it| Some(bound(it)?.0)).collect();
    columns.sort_unstable();
    let repeated: Vec<&Column> =
        columns.windows(2).filter(|two| two[0] == two[1]).map(|two| two[0]).collect();
    if repeated.is_empty() {
        return predicate;
    }
    let rewritten = conditions.into_iter().map(|condition| match bound(condition) {
        Some((column, op, value)) if repeated.binary_search(&column).is_ok() => {
            binary_expr(Expr::Column(column.clone()), op, lit(canonical(value)))
        }
        _ => condition.clone(),
    });
    conjunction(rewritten).unwrap_or(predicate)
}

/// A comparison of a column with a constant, read with the column on the left.
fn bound(condition: &Expr) -> Option<(&Column, Operator, &ScalarValue)> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | Gt | GtEq | Lt | LtEq), right }) = condition
    else {
        return None;
    };
    match (left.as_ref(), right.as_ref()) {
        (Expr::Column(column), Expr::Literal(value, _)) => Some((column, *op, value)),
        (Expr::Literal(value, _), Expr::Column(column)) => Some((column, op.swap()?, value)),
        _ => None,
    }
}

/// The canonical representation of a value. Adding zero turns -0 into 0.
fn canonical(value: &ScalarValue) -> ScalarValue {
    match value {
        ScalarValue::Float32(Some(value)) => (value + 0.0).into(),
        ScalarValue::Float64(Some(value)) => (value + 0.0).into(),
        other => other.clone(),
    }
}
