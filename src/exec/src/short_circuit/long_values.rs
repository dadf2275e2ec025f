//! Finds the expressions that make a long value only to compute a short one from it, such as `md5(repeat(body, 200))`, and evaluates
//! them for a few rows at a time. The batches of a run are sized by the columns that operators pass on, which do not show such values.

use super::failure::reads_rows;
use crate::expressions::subqueries::has_subquery;
use arrow::array::ArrayRef;
use arrow::compute::concat;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{ExprSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{ColumnarValue, Expr, ExprSchemable};
use datafusion::physical_expr::PhysicalExpr;
use quiver_base::SqlState;
use quiver_types::{from_datafusion, to_datafusion};
use std::sync::Arc;

/// A repetition or a padding with a constant count up to this leaves a value short.
const SHORT_REPETITIONS: i64 = 8;
const SHORT_PADDING: i64 = 256;
/// The rows of a piece, unless memory is short.
const PIECE_ROWS: usize = 64;

/// Whether an expression is short, and one of its operands is long. A volatile one must not be evaluated again after a failure.
pub(super) fn consumes_long_value(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    has_long_operand(expr, columns) && !is_long(expr, columns) && reads_rows(expr) && !expr.is_volatile()
}

fn has_long_operand(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    let stop_at_long = |operand: &Expr| {
        Ok(if is_long(operand, columns) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    matches!(expr, Expr::ScalarFunction(_) | Expr::BinaryExpr(_) | Expr::Like(_) | Expr::Cast(_))
        && expr.apply_children(stop_at_long).is_ok_and(|it| it == TreeNodeRecursion::Stop)
}

/// Whether an expression is a call whose result may be far longer than its arguments.
pub fn makes_long_value(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if makes_long_text(call) || call.name() == "array_fill")
}

fn makes_long_text(call: &ScalarFunction) -> bool {
    let count = || call.args.get(1)?.as_literal()?.cast_to(&DataType::Int64).ok();
    let exceeds = |most| !matches!(count(), Some(ScalarValue::Int64(Some(count))) if count <= most);
    match call.name() {
        "repeat" => exceeds(SHORT_REPETITIONS),
        "lpad" | "rpad" => exceeds(SHORT_PADDING),
        _ => false,
    }
}

fn is_array_of_subquery(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    !expr.any_column_refs() && has_subquery(expr) && matches!(expr.get_type(columns), Ok(DataType::List(_)))
}

fn is_long(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    if let Expr::ScalarFunction(call) = expr {
        match call.name() {
            _ if makes_long_text(call) => return reads_rows(expr),
            "array_fill" => return expr.any_column_refs(),
            "regexp_replace" if call.args.get(2).is_some_and(Expr::any_column_refs) => return true,
            // A compressed message can expand a thousandfold.
            "pgp_sym_decrypt" | "pgp_sym_decrypt_bytea" => return reads_rows(expr),
            "left" | "md5" | "right" | "sha256" | "split_part" | "substr" => return false,
            // These copy the array of a subquery for each row.
            "array_append" | "array_cat" | "array_concat" | "array_prepend" | "array_remove"
            | "array_replace"
                if call.args.iter().any(|arg| is_array_of_subquery(arg, columns)) =>
            {
                return expr.any_column_refs();
            }
            _ => {}
        }
    }
    let may_be_long = |ty| matches!(ty, DataType::Utf8 | DataType::Binary | DataType::List(_));
    has_long_operand(expr, columns) && expr.get_type(columns).is_ok_and(may_be_long)
}

/// Evaluates such an expression in pieces, which get smaller if they do not fit in memory.
pub(super) fn in_pieces(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<ColumnarValue> {
    let (mut results, mut start, mut size) = (Vec::<ArrayRef>::new(), 0, PIECE_ROWS);
    while start < batch.num_rows() || results.is_empty() {
        let rows = size.min(batch.num_rows() - start);
        match expr.evaluate(&batch.slice(start, rows)).map_err(from_datafusion) {
            Ok(values) => {
                results.push(values.into_array(rows)?);
                start += rows;
            }
            Err(error) if rows > 1 && error.state() == SqlState::OUT_OF_MEMORY => size = rows / 2,
            Err(error) => return Err(to_datafusion(error)),
        }
    }
    Ok(ColumnarValue::Array(concat(&results.iter().map(AsRef::as_ref).collect::<Vec<_>>())?))
}
