//! The arithmetic operators `+ - * / %` on two numbers.

use crate::bind::build::{call, native};
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use quiver_base::{Result, SqlType};
use quiver_types::{is_float, is_integer};

/// Builds an arithmetic operation from the operands and their types.
pub(in crate::bind) fn computed(
    typing: &Typing<'_>,
    (left, a): (Expr, &SqlType),
    symbol: &'static str,
    (right, b): (Expr, &SqlType),
) -> Result<Expr> {
    let ty = match (a, b) {
        _ if is_float(a) || is_float(b) => return inexact(typing, (left, a), symbol, (right, b)),
        _ if !is_integer(a) || !is_integer(b) => quiver_functions::numeric_result_type(a, symbol, b),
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
    let ty = match (a, b) {
        (SqlType::Float4, SqlType::Float4) => SqlType::Float4,
        _ => SqlType::Float8,
    };
    let (left, right) = (typing.cast(left, &ty)?, typing.cast(right, &ty)?);
    Ok(match op {
        Operator::Plus | Operator::Minus if is_small(&left) || is_small(&right) => native(left, op, right),
        Operator::Modulo => native(left, op, right),
        _ => call(quiver_functions::int_math(symbol, &ty), vec![left, right]),
    })
}

/// Whether a float is a constant that cannot make a sum overflow, because it is less than half the gap between the two largest
/// floats. `1 - distance` therefore needs no check.
fn is_small(operand: &Expr) -> bool {
    match operand.as_literal() {
        Some(ScalarValue::Float64(Some(value))) => value.abs() < 1e290,
        Some(ScalarValue::Float32(Some(value))) => value.abs() < 1e30,
        _ => false,
    }
}
