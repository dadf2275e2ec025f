//! `+ - * / %` of two numbers.

use crate::bind::build::{call, native};
use crate::bind::types::casts::cast_expr;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use quiver_base::{Result, SqlType};
use quiver_types::{CastContext, is_float, is_integer};

/// The operands with their types.
pub(in crate::bind) fn computed(
    typing: &Typing<'_>,
    (left, a): (Expr, &SqlType),
    symbol: &'static str,
    (right, b): (Expr, &SqlType),
) -> Result<Expr> {
    let ty = match (a, b) {
        _ if !is_integer(a) || !is_integer(b) => return inexact(typing, (left, a), symbol, (right, b)),
        (SqlType::Int8, _) | (_, SqlType::Int8) => SqlType::Int8,
        (SqlType::Int4, _) | (_, SqlType::Int4) => SqlType::Int4,
        _ => SqlType::Int2,
    };
    Ok(call(quiver_functions::int_math(symbol, &ty), vec![left, right]))
}

fn inexact(
    typing: &Typing<'_>,
    (left, a): (Expr, &SqlType),
    symbol: &'static str,
    (right, b): (Expr, &SqlType),
) -> Result<Expr> {
    let op = match symbol {
        "+" => Operator::Plus,
        "-" => Operator::Minus,
        "*" => Operator::Multiply,
        "/" => Operator::Divide,
        _ => Operator::Modulo,
    };
    if is_float(a) || is_float(b) {
        let ty = match (a, b) {
            (SqlType::Float4, SqlType::Float4) => SqlType::Float4,
            _ => SqlType::Float8,
        };
        let (left, right) = (typing.cast(left, &ty)?, typing.cast(right, &ty)?);
        return Ok(match op {
            Operator::Plus | Operator::Minus if is_small(&left) || is_small(&right) => {
                native(left, op, right)
            }
            Operator::Modulo => native(left, op, right),
            _ => call(quiver_functions::int_math(symbol, &ty), vec![left, right]),
        });
    }
    // numeric: exact, in the widest form where scales would grow without end.
    let open = |ty: &SqlType| match ty {
        SqlType::Numeric(digits) => digits.is_none_or(|(precision, _)| precision > 38),
        _ => false,
    };
    let wide = open(a) || open(b) || matches!(op, Operator::Divide | Operator::Modulo);
    if !wide {
        return Ok(native(quiver_functions::finite(left, a), op, quiver_functions::finite(right, b)));
    }
    let number = SqlType::Numeric(None);
    let (left, right) = (typing.cast(left, &number)?, typing.cast(right, &number)?);
    if let Some(function) = quiver_functions::numeric_operator(symbol) {
        return Ok(function.call(vec![left, right]));
    }
    let result = native(left, op, right);
    let ty = typing.of(&result)?;
    cast_expr(result, &ty, &number, CastContext::Explicit, typing.style)
}

/// Whether a float is a constant that cannot make a sum overflow, because it is less than half the gap between the two largest floats.
/// `1 - distance` therefore needs no check.
fn is_small(operand: &Expr) -> bool {
    match operand.as_literal() {
        Some(ScalarValue::Float64(Some(value))) => value.abs() < 1e290,
        Some(ScalarValue::Float32(Some(value))) => value.abs() < 1e30,
        _ => false,
    }
}
