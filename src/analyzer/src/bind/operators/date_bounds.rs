//! Compares dates with timestamps. A date counts as its first instant, even if it is outside the range of timestamps.

use crate::bind::types::casts::literal;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;
use quiver_base::{Result, SqlType};
use quiver_functions::{beyond_timestamps, first_instant};
use quiver_types::calendar::DAY_US;

/// Converts a date to an operand of a timestamp comparison. Values of other types are cast.
pub(in crate::bind) fn as_bound(expr: Expr, to: &SqlType, typing: &Typing<'_>) -> Result<Expr> {
    if typing.of(&expr)? != SqlType::Date {
        return typing.cast(expr, to);
    }
    if let Expr::Literal(ScalarValue::Date32(Some(day)), _) = &expr {
        let day = *day;
        return match i64::from(day).checked_mul(DAY_US) {
            Some(_) => typing.cast(expr, to),
            None => {
                let edge = ScalarValue::TimestampMicrosecond(Some(beyond_timestamps(day)), None);
                typing.cast(literal(edge, &SqlType::Timestamp(None)), to)
            }
        };
    }
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(first_instant(to, typing.style).udf(), vec![expr])))
}
