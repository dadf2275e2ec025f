//! Subscripts and slices of arrays, and subscripts of jsonb.

use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::json_operator;
use quiver_types::{is_integer, is_number, is_text, without_modifier};

fn mismatch(message: impl Into<String>) -> Error {
    Error::new(SqlState::DATATYPE_MISMATCH, message)
}

/// `value[index]`.
pub(in crate::bind) fn item(value: Expr, index: Expr, typing: &Typing<'_>) -> Result<Expr> {
    // pg_dump reads the first byte of a name in this way.
    if typing.of(&value)? == SqlType::Name {
        return match position(index, typing)? {
            Expr::Literal(ScalarValue::Int32(Some(0)) | ScalarValue::Int64(Some(0)), _) => {
                typing.cast(typing.cast(value, &SqlType::Text)?, &SqlType::Char)
            }
            _ => Err(Error::unsupported("a subscript of a name other than 0")),
        };
    }
    if typing.of(&value)? != SqlType::Jsonb {
        return typing.call("array_subscript", vec![array(value, typing)?, position(index, typing)?]);
    }
    let index = jsonb_subscript(index, typing)?;
    if matches!(&index, Expr::Literal(ScalarValue::Utf8(Some(key)), _) if key.trim().parse::<i32>().is_err())
    {
        return Ok(call(json_operator("->")?, vec![value, index]));
    }
    // A subscript is a step of a path: it may be a key or a position, whichever type it has.
    let path = typing.call("make_array", vec![typing.cast(index, &SqlType::Text)?])?;
    Ok(call(json_operator("#>")?, vec![value, path]))
}

/// `value[lower:upper]`.
pub(in crate::bind) fn slice(value: Expr, lower: Expr, upper: Expr, typing: &Typing<'_>) -> Result<Expr> {
    if typing.of(&value)? == SqlType::Jsonb {
        return Err(mismatch("jsonb subscript does not support slices"));
    }
    typing.call(
        "array_slice_pg",
        vec![array(value, typing)?, position(lower, typing)?, position(upper, typing)?],
    )
}

fn array(value: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match without_modifier(&typing.of(&value)?) {
        SqlType::Array(_) | SqlType::Int2Vector | SqlType::OidVector => Ok(value),
        other => {
            Err(mismatch(format!("cannot subscript type {other} because it does not support subscripting")))
        }
    }
}

pub(in crate::bind) fn jsonb_subscript(index: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let index = typing.adapt(index, &SqlType::Text)?;
    let ty = typing.of(&index)?;
    if !is_text(&ty) && !is_integer(&ty) {
        let error = mismatch(format!("subscript type {} is not supported", without_modifier(&ty)));
        return Err(error.with_hint("jsonb subscript must be coercible to either integer or text."));
    }
    Ok(index)
}

pub(in crate::bind) fn position(index: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let index = typing.adapt(index, &SqlType::Int4)?;
    match typing.of(&index)? {
        ty if is_integer(&ty) => Ok(index),
        ty if is_number(&ty) => typing.cast(index, &SqlType::Int4),
        _ => Err(mismatch("array subscript must have type integer")),
    }
}
