//! Operators of one operand: `-x`, `+x`, `~x`, `!! x` and those of geometric types.

use crate::bind::build::{boxed, call};
use crate::bind::functions::vectors;
use crate::bind::types::casts::literal;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{int_math, numeric_function};
use quiver_types::{is_float, is_integer, is_number, without_modifier};

/// The error 42883, or 42725 for an untyped operand.
fn no_operator(symbol: &str, ty: &SqlType) -> Error {
    if *ty == SqlType::Unknown {
        return Error::new(SqlState::AMBIGUOUS_FUNCTION, format!("operator is not unique: {symbol} unknown"))
            .with_hint(
                "Could not choose a best candidate operator. You might need to add explicit type casts.",
            );
    }
    let message = format!("operator does not exist: {symbol} {}", without_modifier(ty));
    Error::new(SqlState::UNDEFINED_FUNCTION, message).with_hint(
        "No operator matches the given name and argument type. You might need to add an explicit type cast.",
    )
}

/// `+x`.
pub(in crate::bind) fn positive(operand: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let operand = typing.adapt(operand, &SqlType::Float8)?;
    let ty = typing.of(&operand)?;
    if is_number(&ty) { Ok(operand) } else { Err(no_operator("+", &ty)) }
}

/// Builds `-x`. DataFusion's own negation lets the smallest integer wrap around.
pub(in crate::bind) fn negative(inner: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let ty = typing.of(&inner)?;
    if matches!(ty, SqlType::Time(_)) {
        return negative(typing.cast(inner, &SqlType::Interval(None))?, typing);
    }
    if !is_number(&ty) && !matches!(ty, SqlType::Interval(_)) {
        return Err(no_operator("-", &ty));
    }
    // A NaN with the other sign would be less than all numbers.
    if is_nan(&inner) {
        return Ok(inner);
    }
    if is_float(&ty) && !matches!(inner, Expr::Literal(..)) {
        let minus_one = typing.cast(literal(ScalarValue::Int16(Some(-1)), &SqlType::Int2), &ty)?;
        return Ok(Expr::BinaryExpr(BinaryExpr::new(boxed(inner), Operator::Multiply, boxed(minus_one))));
    }
    if let (SqlType::Numeric(_), Some(negate)) = (&ty, numeric_function("numeric_uminus")) {
        return Ok(negate.call(vec![inner]));
    }
    if !is_integer(&ty) {
        return Ok(Expr::Negative(boxed(inner)));
    }
    let zero = typing.cast(literal(ScalarValue::Int16(Some(0)), &SqlType::Int2), &ty)?;
    Ok(call(int_math("-", &ty), vec![zero, inner]))
}

fn is_nan(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(ScalarValue::Float64(Some(value)), _) => value.is_nan(),
        Expr::Literal(ScalarValue::Float32(Some(value)), _) => value.is_nan(),
        _ => false,
    }
}

/// `!! query`.
pub(in crate::bind) fn query_not(operand: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match typing.of(&operand)? {
        SqlType::Tsquery | SqlType::Unknown => typing.call("tsquery_not", vec![operand]),
        ty => Err(no_operator("!!", &ty)),
    }
}

/// `~x`, of bit strings or integers.
pub(in crate::bind) fn bit_not(operand: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match typing.of(&operand)? {
        ty if is_integer(&ty) => {
            let minus_one = typing.cast(literal(ScalarValue::Int16(Some(-1)), &SqlType::Int2), &ty)?;
            Ok(Expr::BinaryExpr(BinaryExpr::new(boxed(operand), Operator::BitwiseXor, boxed(minus_one))))
        }
        SqlType::Bit(_) | SqlType::Varbit(_) => vectors::call("bitnot", vec![operand]),
        SqlType::Inet | SqlType::Cidr => typing.call("inetnot", vec![operand]),
        ty @ (SqlType::Macaddr | SqlType::Macaddr8) => typing.call(&format!("{ty}_not"), vec![operand]),
        ty => Err(no_operator("~", &ty)),
    }
}

/// A prefix operator of the geometric types, each of which stands for a function.
pub(in crate::bind) fn geometric(symbol: &str, operand: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let name = match symbol {
        "@-@" => "length",
        "@@" => "point",
        "#" => "npoints",
        "?-" => "ishorizontal",
        "?|" => "isvertical",
        _ => return Err(Error::unsupported(format!("the operator {symbol}"))),
    };
    let ty = typing.of(&operand)?;
    crate::bind::functions::overloads::of_value(name, operand, typing)?
        .ok_or_else(|| no_operator(symbol, &ty))
}
