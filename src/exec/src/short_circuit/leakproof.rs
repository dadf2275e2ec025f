//! Decides whether a condition may be evaluated on a row that its author must not see. Any error would reveal that such a row exists,
//! whatever its message, so only the constructs that are listed here count as leakproof.

use super::failure::reads_rows;
use crate::expressions::lists::OneOf;
use crate::expressions::params::Param;
use arrow::datatypes::DataType;
use datafusion::common::ExprSchema;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Like, Operator};
use quiver_base::SqlType;
use quiver_functions::Properties;
use quiver_functions::pgvector::Distance;

/// Whether an expression has no effect and fails on no row.
pub(super) fn is_leakproof(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    !expr.exists(|part| Ok(!is_leakproof_part(part, columns))).unwrap_or(true)
}

/// Whether the parts of an expression that read a row are leakproof. Another part may fail, but does so on all rows alike.
pub(super) fn is_leakproof_on_row(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    let mut is_safe = true;
    let visited = expr.apply(|part| {
        if !reads_rows(part) {
            return Ok(TreeNodeRecursion::Jump);
        }
        is_safe &= is_leakproof_part(part, columns);
        Ok(if is_safe { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    is_safe && visited.is_ok()
}

fn is_leakproof_part(part: &Expr, columns: &dyn ExprSchema) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    match part {
        Expr::Alias(_)
        | Expr::Between(_)
        | Expr::Case(_)
        | Expr::Column(_)
        | Expr::InList(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::IsNotNull(_)
        | Expr::IsNotTrue(_)
        | Expr::IsNotUnknown(_)
        | Expr::IsNull(_)
        | Expr::IsTrue(_)
        | Expr::IsUnknown(_)
        | Expr::Literal(..)
        | Expr::Not(_)
        | Expr::OuterReferenceColumn(..)
        | Expr::Placeholder(_) => true,
        // It runs once, before any row is read.
        Expr::ScalarSubquery(subquery) => subquery.outer_ref_columns.is_empty(),
        Expr::BinaryExpr(BinaryExpr { op, .. }) => {
            matches!(op, And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
        }
        // Other patterns are compiled when the first row arrives, and that can fail.
        Expr::Like(Like { pattern, case_insensitive: false, escape_char: None, .. }) => {
            let text = pattern.as_literal().and_then(|value| value.try_as_str().flatten());
            text.is_some_and(|text| !text.trim_end_matches('%').contains(['%', '_', '\\']))
        }
        Expr::Cast(cast) => {
            cast.expr.get_type(columns).is_ok_and(|from| widens(&from, cast.field.data_type()))
        }
        Expr::ScalarFunction(call) => is_leakproof_call(part, call, columns),
        _ => false,
    }
}

fn widens(from: &DataType, to: &DataType) -> bool {
    let is_wider = from.is_signed_integer()
        && (to.is_floating() || to.is_signed_integer() && from.primitive_width() <= to.primitive_width());
    from == to || is_wider || (from, to) == (&DataType::Float32, &DataType::Float64)
}

fn is_leakproof_call(expr: &Expr, call: &ScalarFunction, columns: &dyn ExprSchema) -> bool {
    let function = call.func.inner();
    if Param::of_call(expr).is_some() || function.is::<OneOf>() {
        return true;
    }
    let sql_type = |expr: &Expr| SqlType::of_field(&expr.to_field(columns).ok()?.1);
    match call.args.as_slice() {
        // Vectors of one declared size always have a distance.
        [left, right] if function.is::<Distance>() => {
            matches!((sql_type(left), sql_type(right)), (Some(SqlType::Vector(Some(a))), Some(SqlType::Vector(Some(b)))) if a == b)
        }
        [value] if call.func.name() == "cast" => {
            use SqlType::{Bpchar, Int2, Int4, Int8, Name, Text, Uuid, Varchar};
            matches!(
                (sql_type(value), sql_type(expr)),
                (Some(Text | Varchar(_) | Bpchar(_) | Name | Int2 | Int4 | Int8 | Uuid), Some(Text))
                    | (Some(Int2), Some(Int4))
                    | (Some(Int2 | Int4), Some(Int8))
            )
        }
        _ => Properties::is_leakproof(&call.func),
    }
}
