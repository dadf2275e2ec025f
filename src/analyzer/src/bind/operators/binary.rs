//! Binary operators with PostgreSQL's types.

use super::{hooks, numbers, patterns};
use crate::bind::build::{call, native};
use crate::bind::functions::resolve;
use crate::bind::functions::vectors::{comparison, operator_call};
use crate::bind::types::casts::{cast_expr, literal};
use crate::bind::types::typing::{Typing, no_operator, wider};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator};
use datafusion::sql::sqlparser::ast::BinaryOperator as Op;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::one_zero;
use quiver_types::{
    CastContext, is_float, is_integer, is_number, is_oid, is_text, is_vector_like, without_modifier,
};

/// `left op right`, with the operator that PostgreSQL chooses for the operands' types.
pub(in crate::bind) fn binary(op: &Op, left: Expr, right: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let name = match op {
        Op::PGCustomBinaryOperator(parts) => parts.last().cloned().unwrap_or_default(),
        other => other.to_string(),
    };
    let operands = [typing.settle(left), typing.settle(right)];
    if let Some(call) = hooks::resolved(&name, &operands, typing)? {
        return Ok(call);
    }
    let [left, right] = operands;
    let custom;
    let op = match op {
        Op::PGCustomBinaryOperator(_) => {
            let Some(known) = by_name(&name) else {
                return Err(no_operator(&name, &typing.of(&left)?, &typing.of(&right)?));
            };
            custom = known;
            &custom
        }
        other => other,
    };
    let (left, right) = resolve::operands(&op.to_string(), left, right, typing)?;
    let (left, right) = match symbol(op) {
        Some(symbol) => match operator_call(symbol, left, right, typing)? {
            Ok(call) => return Ok(call),
            Err(operands) => operands,
        },
        None => (left, right),
    };
    if let Some(op) = by_bytes(&op.to_string()) {
        return compare(typing, left, op, right);
    }
    match op {
        Op::Eq => compare(typing, left, Operator::Eq, right),
        Op::NotEq => compare(typing, left, Operator::NotEq, right),
        Op::Lt => compare(typing, left, Operator::Lt, right),
        Op::LtEq => compare(typing, left, Operator::LtEq, right),
        Op::Gt => compare(typing, left, Operator::Gt, right),
        Op::GtEq => compare(typing, left, Operator::GtEq, right),
        Op::Plus => arithmetic(typing, left, "+", right),
        Op::Minus => arithmetic(typing, left, "-", right),
        Op::Multiply => arithmetic(typing, left, "*", right),
        Op::Divide => arithmetic(typing, left, "/", right),
        Op::Modulo => arithmetic(typing, left, "%", right),
        Op::StringConcat => concat(typing, left, right),
        Op::PGExp => {
            let (left, right) = powers(typing, left, right)?;
            typing.call("power", vec![left, right])
        }
        Op::PGRegexMatch => patterns::regex(typing, left, "~", right),
        Op::PGRegexIMatch => patterns::regex(typing, left, "~*", right),
        Op::PGRegexNotMatch => patterns::regex(typing, left, "!~", right),
        Op::PGRegexNotIMatch => patterns::regex(typing, left, "!~*", right),
        Op::PGLikeMatch => patterns::like(typing, left, right, false, false),
        Op::PGILikeMatch => patterns::like(typing, left, right, false, true),
        Op::PGNotLikeMatch => patterns::like(typing, left, right, true, false),
        Op::PGNotILikeMatch => patterns::like(typing, left, right, true, true),
        Op::BitwiseAnd => bits(typing, left, Operator::BitwiseAnd, right),
        Op::BitwiseOr => bits(typing, left, Operator::BitwiseOr, right),
        Op::PGBitwiseXor => bits(typing, left, Operator::BitwiseXor, right),
        Op::PGBitwiseShiftLeft => bits(typing, left, Operator::BitwiseShiftLeft, right),
        Op::PGBitwiseShiftRight => bits(typing, left, Operator::BitwiseShiftRight, right),
        Op::AtArrow | Op::ArrowAt | Op::PGOverlap => contains(typing, op, left, right),
        Op::PGStartsWith => typing.call("starts_with", vec![typing.settle(left), typing.settle(right)]),
        other => json(typing, other, left, right),
    }
}

fn compare(typing: &Typing<'_>, left: Expr, op: Operator, right: Expr) -> Result<Expr> {
    let (left, right) = (typing.settle(left), typing.settle(right));
    if is_vector_like(&typing.of(&left)?) || is_vector_like(&typing.of(&right)?) {
        return comparison(op, left, right, typing);
    }
    let (left, right, a, b) = typing.pair(left, right, &op.to_string())?;
    // An oid is compared with an integer or another kind of oid as a bigint.
    if is_oid(&a) != is_oid(&b) && is_number(&b) {
        let right = cast_expr(right, &b, &SqlType::Int8, CastContext::Explicit, typing.style)?;
        return Ok(native(left, op, right));
    }
    if is_oid(&b) && is_number(&a) && !is_oid(&a) {
        let left = cast_expr(left, &a, &SqlType::Int8, CastContext::Explicit, typing.style)?;
        return Ok(native(left, op, right));
    }
    // A join compares float keys by their bits.
    let has_rows = |expr: &Expr| expr.any_column_refs() || expr.contains_outer();
    if op == Operator::Eq && is_float(&a) && is_float(&b) && has_rows(&left) && has_rows(&right) {
        let key = |expr| Expr::ScalarFunction(one_zero(expr));
        return Ok(native(key(left), op, key(right)));
    }
    Ok(native(left, op, right))
}

/// Coerces the operands of `^`: to numerics if one is a numeric and neither is a float, and to doubles otherwise.
fn powers(typing: &Typing<'_>, left: Expr, right: Expr) -> Result<(Expr, Expr)> {
    let (left, right, a, b) = typing.pair(left, right, "^")?;
    if !is_number(&a) || !is_number(&b) {
        return Err(no_operator("^", &a, &b));
    }
    let exact = [&a, &b].iter().any(|ty| matches!(ty, SqlType::Numeric(_))) && !is_float(&a) && !is_float(&b);
    let ty = if exact { SqlType::Numeric(None) } else { SqlType::Float8 };
    Ok((typing.cast(left, &ty)?, typing.cast(right, &ty)?))
}

fn arithmetic(typing: &Typing<'_>, left: Expr, symbol: &'static str, right: Expr) -> Result<Expr> {
    let (left, right) = (typing.settle(left), typing.settle(right));
    let (a, b) = (typing.of(&left)?, typing.of(&right)?);
    let (left, right, a, b) = match (&a, &b) {
        (SqlType::Unknown, SqlType::Unknown) => {
            return Err(Error::new(
                SqlState::AMBIGUOUS_FUNCTION,
                format!("operator is not unique: unknown {symbol} unknown"),
            )
            .with_hint(
                "Could not choose a best candidate operator. You might need to add explicit type casts.",
            ));
        }
        (SqlType::Unknown, other) => {
            let ty = unknown_operand(other, symbol);
            (typing.adapt(left, &ty)?, right, ty, b)
        }
        (other, SqlType::Unknown) => {
            let ty = unknown_operand(other, symbol);
            let right = typing.adapt(right, &ty)?;
            let ty = typing.of(&right)?;
            (left, right, a, ty)
        }
        _ => (left, right, a, b),
    };
    if is_number(&a) && is_number(&b) {
        return numbers::computed(typing, (left, &a), symbol, (right, &b));
    }
    if let Some(function) = quiver_functions::date_math(symbol, &a, &b) {
        return Ok(call(function, vec![left, right]));
    }
    temporal(typing, (left, &a), symbol, (right, &b))
}

/// Adds an interval to a time, or subtracts it.
fn moved(typing: &Typing<'_>, symbol: &str, ty: &SqlType, time: Expr, step: Expr) -> Expr {
    let symbol = if symbol == "-" { "-" } else { "+" };
    call(quiver_functions::interval_math(symbol, ty, typing.style.input.time_zone), vec![time, step])
}

fn temporal(
    typing: &Typing<'_>,
    (left, a): (Expr, &SqlType),
    symbol: &'static str,
    (right, b): (Expr, &SqlType),
) -> Result<Expr> {
    use SqlType::*;
    let as_interval = |other: Expr, ty: &SqlType, time: Expr, is_right: bool| {
        let time = (typing.cast(time, &Interval(None))?, &Interval(None));
        match is_right {
            true => temporal(typing, (other, ty), symbol, time),
            false => temporal(typing, time, symbol, (other, ty)),
        }
    };
    match (a, symbol, b) {
        (Date, "+" | "-", Interval(_)) => {
            Ok(moved(typing, symbol, &Timestamp(None), typing.cast(left, &Timestamp(None))?, right))
        }
        (Interval(_), "+", Date) => {
            Ok(moved(typing, symbol, &Timestamp(None), typing.cast(right, &Timestamp(None))?, left))
        }
        (Interval(_), "+", Timestamp(_) | Timestamptz(_)) => Ok(moved(typing, symbol, b, right, left)),
        (Timestamp(_) | Timestamptz(_), "+" | "-", Interval(_)) => Ok(moved(typing, symbol, a, left, right)),
        (Interval(_), "+" | "-", Interval(_)) => {
            Ok(call(quiver_functions::int_math(symbol, &Interval(None)), vec![left, right]))
        }
        (Int2 | Int4 | Int8, "+", Date) => {
            let function = quiver_functions::date_math("+", b, a).ok_or_else(|| no_operator(symbol, a, b))?;
            Ok(call(function, vec![right, left]))
        }
        (Time(_), "-", Time(_)) => typing.call("time_mi", vec![left, right]),
        (Time(_), "+" | "-", Interval(_)) => {
            let sign = literal(ScalarValue::Int32(Some(if symbol == "+" { 1 } else { -1 })), &Int4);
            typing.call("time_shift", vec![left, right, sign])
        }
        (Interval(_), "+", Time(_)) => {
            let sign = literal(ScalarValue::Int32(Some(1)), &Int4);
            typing.call("time_shift", vec![right, left, sign])
        }
        (Date, "+", Time(_)) => typing.call("date_add_time", vec![left, right]),
        (Time(_), "+", Date) => typing.call("date_add_time", vec![right, left]),
        // PostgreSQL converts a time to an interval implicitly.
        (Date | Timestamp(_) | Timestamptz(_) | Interval(_), "+" | "-", Time(_)) => {
            as_interval(left, a, right, true)
        }
        (ty, "*", Time(_)) if is_number(ty) => as_interval(left, a, right, true),
        (Time(_), "+", Timestamp(_) | Timestamptz(_)) => as_interval(right, b, left, false),
        (Time(_), "*" | "/", ty) if is_number(ty) => as_interval(right, b, left, false),
        (Date, "-", Timestamp(_) | Timestamptz(_))
        | (Timestamp(_) | Timestamptz(_), "-", Date | Timestamp(_) | Timestamptz(_)) => {
            let ty = if matches!((a, b), (Timestamptz(_), _) | (_, Timestamptz(_))) {
                Timestamptz(None)
            } else {
                Timestamp(None)
            };
            let function =
                quiver_functions::date_math("-", &ty, &ty).ok_or_else(|| no_operator(symbol, a, b))?;
            Ok(call(function, vec![typing.cast(left, &ty)?, typing.cast(right, &ty)?]))
        }
        (Interval(_), "*" | "/", ty) if is_number(ty) => {
            let name = if symbol == "*" { "interval_mul" } else { "interval_div" };
            typing.call(name, vec![left, typing.cast(right, &Float8)?])
        }
        (ty, "*", Interval(_)) if is_number(ty) => {
            typing.call("interval_mul", vec![right, typing.cast(left, &Float8)?])
        }
        (Jsonb, "-", _) => Ok(call(quiver_functions::json_operator("-")?, vec![left, right])),
        _ => Err(no_operator(symbol, a, b)),
    }
}

fn concat(typing: &Typing<'_>, left: Expr, right: Expr) -> Result<Expr> {
    let (left, right) = (typing.settle(left), typing.settle(right));
    let (a, b) = (typing.of(&left)?, typing.of(&right)?);
    match (&a, &b) {
        (SqlType::Array(item), other) | (other, SqlType::Array(item)) => {
            let array = SqlType::Array(item.clone());
            // Numbers of two types are converted to the wider type, and so are arrays of them.
            let both = match other {
                SqlType::Array(other) => wider((**item).clone(), (**other).clone()),
                other => wider((**item).clone(), other.clone()),
            };
            let both = without_modifier(&both);
            let adapt = |expr: Expr, ty: &SqlType| match ty {
                SqlType::Unknown => typing.adapt(expr, &array),
                SqlType::Array(item) if is_number(item) && **item != both => {
                    typing.cast(expr, &SqlType::Array(Box::new(both.clone())))
                }
                ty if is_number(ty) && *ty != both => typing.cast(expr, &both),
                _ => Ok(expr),
            };
            let name = match (&a, other) {
                (_, SqlType::Array(_) | SqlType::Unknown) => "array_concat",
                (SqlType::Array(_), _) => "array_append",
                _ => "array_prepend",
            };
            typing.call(name, vec![adapt(left, &a)?, adapt(right, &b)?])
        }
        (SqlType::Jsonb, SqlType::Jsonb | SqlType::Unknown) | (SqlType::Unknown, SqlType::Jsonb) => {
            let left = typing.adapt(left, &SqlType::Jsonb)?;
            let right = typing.adapt(right, &SqlType::Jsonb)?;
            Ok(call(quiver_functions::json_operator("||")?, vec![left, right]))
        }
        (SqlType::Bytea, SqlType::Bytea) => typing.call("bytea_concat", vec![left, right]),
        _ => {
            let text = |expr: Expr, ty: &SqlType| match ty {
                SqlType::Unknown => typing.adapt(expr, &SqlType::Text),
                ty if is_text(ty) => Ok(typing.without_padding(expr, ty.clone())?.0),
                _ => typing.cast(expr, &SqlType::Text),
            };
            Ok(native(text(left, &a)?, Operator::StringConcat, text(right, &b)?))
        }
    }
}

fn bits(typing: &Typing<'_>, left: Expr, op: Operator, right: Expr) -> Result<Expr> {
    let is_shift = matches!(op, Operator::BitwiseShiftLeft | Operator::BitwiseShiftRight);
    if is_shift && typing.of(&left)? == SqlType::Int2 {
        let name = if op == Operator::BitwiseShiftLeft { "int2shl" } else { "int2shr" };
        return typing.call(name, vec![left, right]);
    }
    let (left, right, a, b) = typing.pair(left, right, &op.to_string())?;
    if !is_integer(&a) || !is_integer(&b) {
        return Err(no_operator(&op.to_string(), &a, &b));
    }
    // DataFusion cancels an operand that occurs twice (`n # n`, `a | (a & b)`), although it may be NULL. A mask of one value is
    // safe.
    let is_mask = |mask: &Expr, value: &Expr| {
        matches!(mask, Expr::Literal(mask, _) if !mask.is_null()) && !matches!(value, Expr::BinaryExpr(_))
    };
    let name = match op {
        _ if is_shift || is_mask(&left, &right) || is_mask(&right, &left) => {
            return Ok(native(left, op, right));
        }
        Operator::BitwiseAnd => "integer_and",
        Operator::BitwiseOr => "integer_or",
        _ => "integer_xor",
    };
    typing.call(name, vec![left, right])
}

fn contains(typing: &Typing<'_>, op: &Op, left: Expr, right: Expr) -> Result<Expr> {
    let (left, right) = (typing.settle(left), typing.settle(right));
    let (a, b) = (typing.of(&left)?, typing.of(&right)?);
    let array = match (&a, &b) {
        (SqlType::Array(_), _) => Some(a.clone()),
        (_, SqlType::Array(_)) => Some(b.clone()),
        _ => None,
    };
    let Some(array) = array else { return json(typing, op, left, right) };
    let (left, right) = (typing.adapt(left, &array)?, typing.adapt(right, &array)?);
    let found = match op {
        Op::AtArrow => typing.call("arraycontains", vec![left, right]),
        Op::ArrowAt => typing.call("arraycontains", vec![right, left]),
        _ => typing.call("arrayoverlap", vec![left, right]),
    };
    resolve::strict(found?, None, typing)
}

fn json(typing: &Typing<'_>, op: &Op, left: Expr, right: Expr) -> Result<Expr> {
    let symbol = op.to_string();
    let (left, right) = (typing.settle(left), typing.settle(right));
    let a = typing.of(&left)?;
    let b = typing.of(&right)?;
    if !matches!(a, SqlType::Json | SqlType::Jsonb | SqlType::Unknown) && !matches!(b, SqlType::Jsonb) {
        return Err(no_operator(&symbol, &a, &b));
    }
    let left = typing.adapt(left, &SqlType::Jsonb)?;
    let operand = match op {
        Op::AtArrow | Op::ArrowAt => SqlType::Jsonb,
        Op::HashArrow | Op::HashLongArrow | Op::HashMinus | Op::QuestionAnd | Op::QuestionPipe => {
            SqlType::Array(Box::new(SqlType::Text))
        }
        Op::AtAt | Op::AtQuestion | Op::Custom(_) => return Err(no_operator(&symbol, &a, &b)),
        _ => SqlType::Text,
    };
    let right = typing.adapt(right, &operand)?;
    // Indexes and filters on fields know only this direction.
    if *op == Op::ArrowAt {
        return Ok(call(quiver_functions::json_operator("@>")?, vec![right, left]));
    }
    Ok(call(quiver_functions::json_operator(&symbol)?, vec![left, right]))
}

/// The type that an untyped operand of an arithmetic operator takes.
fn unknown_operand(other: &SqlType, symbol: &str) -> SqlType {
    match other {
        SqlType::Timestamp(_) | SqlType::Timestamptz(_) if symbol == "+" => SqlType::Interval(None),
        SqlType::Date if symbol == "+" => SqlType::Interval(None),
        SqlType::Jsonb => SqlType::Text,
        other => without_modifier(other),
    }
}

/// The symbol of an operator that vectors or bit strings have.
fn symbol(op: &Op) -> Option<&str> {
    Some(match op {
        Op::Plus => "+",
        Op::Minus => "-",
        Op::Multiply => "*",
        Op::Divide => "/",
        Op::Modulo => "%",
        Op::PGExp => "^",
        Op::StringConcat => "||",
        Op::BitwiseAnd => "&",
        Op::BitwiseOr => "|",
        Op::PGBitwiseXor => "#",
        Op::PGBitwiseShiftLeft => "<<",
        Op::PGBitwiseShiftRight => ">>",
        Op::Spaceship => "<=>",
        Op::LtDashGt => "<->",
        Op::Custom(name) => name,
        _ => return None,
    })
}

/// Maps an operator that compares text byte by byte to the plain comparison, which does the same.
fn by_bytes(symbol: &str) -> Option<Operator> {
    Some(match symbol {
        "~<~" => Operator::Lt,
        "~<=~" => Operator::LtEq,
        "~>~" => Operator::Gt,
        "~>=~" => Operator::GtEq,
        _ => return None,
    })
}

/// Finds the operator that is named in a form such as `OPERATOR(pg_catalog.~)`.
fn by_name(name: &str) -> Option<Op> {
    Some(match name {
        "=" => Op::Eq,
        "<>" | "!=" => Op::NotEq,
        "<" => Op::Lt,
        "<=" => Op::LtEq,
        ">" => Op::Gt,
        ">=" => Op::GtEq,
        "+" => Op::Plus,
        "-" => Op::Minus,
        "*" => Op::Multiply,
        "/" => Op::Divide,
        "%" => Op::Modulo,
        "||" => Op::StringConcat,
        "~" => Op::PGRegexMatch,
        "~*" => Op::PGRegexIMatch,
        "!~" => Op::PGRegexNotMatch,
        "!~*" => Op::PGRegexNotIMatch,
        "~~" => Op::PGLikeMatch,
        "~~*" => Op::PGILikeMatch,
        "!~~" => Op::PGNotLikeMatch,
        "!~~*" => Op::PGNotILikeMatch,
        "<->" => Op::LtDashGt,
        "<=>" => Op::Spaceship,
        "<#>" | "<+>" | "<~>" | "<%>" => Op::Custom(name.to_owned()),
        "&" => Op::BitwiseAnd,
        "|" => Op::BitwiseOr,
        "#" => Op::PGBitwiseXor,
        "<<" => Op::PGBitwiseShiftLeft,
        ">>" => Op::PGBitwiseShiftRight,
        "@>" => Op::AtArrow,
        "<@" => Op::ArrowAt,
        "&&" => Op::PGOverlap,
        "^@" => Op::PGStartsWith,
        "->" => Op::Arrow,
        "->>" => Op::LongArrow,
        "#>" => Op::HashArrow,
        "#>>" => Op::HashLongArrow,
        "?" => Op::Question,
        "?|" => Op::QuestionPipe,
        "?&" => Op::QuestionAnd,
        _ => return None,
    })
}
