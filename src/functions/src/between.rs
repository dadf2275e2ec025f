//! BETWEEN as a function, which evaluates its operand once. The analyser uses it where two copies of the operand would be too large.

use super::Function;
use super::ordering::comparable;
use arrow::array::{Array, BooleanArray, make_comparator};
use arrow::compute::{SortOptions, and_kleene};
use datafusion::logical_expr::Volatility;
use quiver_base::{Result, SqlType};
use quiver_types::without_modifier;
use std::cmp::Ordering;
use std::sync::Arc;

/// `between_once(operand, low, high)` of three values of one type.
pub(super) fn between_once() -> Function {
    Function::new("between_once", Volatility::Immutable, SqlType::Bool, |args| {
        let ty = without_modifier(args.ty(0));
        let operands = comparable(args.cast(0, &ty)?, &ty)?;
        let test = |bound: usize, holds: fn(Ordering) -> bool| -> Result<BooleanArray> {
            let bounds = comparable(args.cast(bound, &ty)?, &ty)?;
            let compare = make_comparator(&operands, &bounds, SortOptions::default())?;
            let is_known = |row: usize| operands.is_valid(row) && bounds.is_valid(row);
            Ok((0..args.rows()).map(|row| is_known(row).then(|| holds(compare(row, row)))).collect())
        };
        Ok(Arc::new(and_kleene(&test(1, Ordering::is_ge)?, &test(2, Ordering::is_le)?)?))
    })
}
