//! Subscripts and slices of arrays, and subscripts of jsonb, hstore, points, segments and boxes.

use crate::bind::build::call;
use crate::bind::types::dimensions::{is_multi, is_nested};
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};
use quiver_base::{Error, MultiArrays, Result, Shape, SqlState, SqlType};
use quiver_functions::{ArrayOperation, json_operator, overload};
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
    if typing.of(&value)? == SqlType::Hstore
        && let Some(value_of) = overload("->", &[SqlType::Hstore, SqlType::Text])
    {
        return Ok(value_of.call(vec![value, hstore_subscript(index, typing)?]));
    }
    if let ty @ SqlType::Geometry(_) = typing.of(&value)?
        && let Some(part) = overload("subscript", &[ty, SqlType::Int4])
    {
        return Ok(part.call(vec![value, typing.cast(position(index, typing)?, &SqlType::Int4)?]));
    }
    if let Some(vector) = typing.cast_vector(&value, &index)? {
        return typing.cast(item(vector, index, typing)?, typing.of(&value)?.leaf());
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
    if typing.of(&value)? == SqlType::Hstore {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript"));
    }
    if let SqlType::Geometry(Shape::Point | Shape::Lseg | Shape::Box | Shape::Line) = typing.of(&value)? {
        return Err(Error::unsupported("a slice of a geometric value"));
    }
    if let Some(vector) = typing.cast_vector(&value, &lower)? {
        return typing.cast(slice(vector, lower, upper, typing)?, &typing.of(&value)?);
    }
    typing.call(
        "array_slice_pg",
        vec![array(value, typing)?, position(lower, typing)?, position(upper, typing)?],
    )
}

/// Whether subscripts in a row belong to the dimensions of an array, instead of each applying to the result of the one before. As
/// in released versions, a single subscript of an array of arrays gives the inner array.
pub(in crate::bind) fn are_dimensions(ty: &SqlType, count: usize) -> bool {
    let has_own_subscripts = !is_nested(ty) && matches!(ty.leaf(), SqlType::Jsonb | SqlType::Name);
    is_multi(ty) || count > 1 && !has_own_subscripts && ty.with_any_dimensions().is_some()
}

/// `value[i][j]`, or `value[i:j][k:l]` if any subscript has a lower bound. The others then begin at 1.
pub(in crate::bind) fn in_dimensions(
    value: Expr,
    subscripts: Vec<(Option<Expr>, Expr)>,
    typing: &Typing<'_>,
) -> Result<Expr> {
    MultiArrays::check_dimensions(subscripts.len())?;
    let is_slice = subscripts.iter().any(|(lower, _)| lower.is_some());
    let ty = typing.of(&value)?;
    let mut args = vec![typing.cast(value, &ty.with_any_dimensions().unwrap_or(ty))?];
    for (lower, upper) in subscripts {
        if is_slice {
            args.push(position(lower.unwrap_or_else(|| lit(1)), typing)?);
        }
        args.push(position(upper, typing)?);
    }
    Ok(if is_slice { ArrayOperation::Slice } else { ArrayOperation::Item }.call(args))
}

pub(in crate::bind) fn hstore_subscript(key: Expr, typing: &Typing<'_>) -> Result<Expr> {
    typing.cast(typing.adapt(key, &SqlType::Text)?, &SqlType::Text)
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
