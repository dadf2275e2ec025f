//! Builds cast expressions. A cast of a literal is folded. Other casts use DataFusion's cast where it is equivalent, and
//! otherwise a function with PostgreSQL's rules.

use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use quiver_base::{Error, Result, SqlState, SqlType, Subject};
use quiver_functions::{PgCast, is_time, label};
use quiver_types::catalog::{Reach, can_coerce};
use quiver_types::oids::type_oid;
use quiver_types::{
    CastContext, CastStyle, can_cast, cast_array, from_datafusion, is_integer, is_vector_like,
    without_modifier,
};
use std::sync::Arc;

/// Creates a typed literal. It records its SQL type where the Arrow type is ambiguous, and is never mistaken for an untyped
/// literal.
pub fn literal(value: ScalarValue, ty: &SqlType) -> Expr {
    let mut field = ty.field("", true);
    // A plain numeric literal also has a precision, so a literal that was cast records its type explicitly.
    if matches!(ty, SqlType::Text | SqlType::Numeric(Some(_))) {
        field = field.with_metadata([(quiver_base::SQL_TYPE_KEY.to_owned(), ty.metadata())].into());
    }
    let metadata = (!field.metadata().is_empty()).then(|| FieldMetadata::from(&field));
    Expr::Literal(value, metadata)
}

/// Casts a constant from one type to another.
pub fn cast_scalar(
    value: &ScalarValue,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    style: &CastStyle,
) -> Result<ScalarValue> {
    let array = value.to_array().map_err(from_datafusion)?;
    let result = cast_array(&array, from, to, context, style)?;
    quiver_types::only_value(&result).map_err(from_datafusion)
}

/// The expression cast from one type to another; the expression itself if nothing is to do.
pub(crate) fn cast_expr(
    expr: Expr,
    from: &SqlType,
    to: &SqlType,
    context: CastContext,
    style: &Arc<CastStyle>,
) -> Result<Expr> {
    if from == to {
        return Ok(match expr {
            // The target type may specify a precision for fractional seconds.
            Expr::Literal(value, Some(_)) if is_time(to) => literal(value, to),
            expr => expr,
        });
    }
    if let (true, SqlType::Array(inner)) = (context == CastContext::Explicit && is_flattening(from, to), from)
    {
        return cast_expr(
            expr,
            from,
            &SqlType::Array(Box::new(with_dimensions_of(inner, to))),
            context,
            style,
        );
    }
    if !can_cast(from, to) {
        return Err(cannot_cast(from, to));
    }
    // In an untyped literal, `now` is the time at which the literal is read. In a text value, it is the time of the cast.
    let reads_clock = |value: &ScalarValue| {
        let text = value.try_as_str().flatten();
        *from != SqlType::Unknown && is_time(to) && text.is_some_and(names_time)
    };
    if let Expr::Literal(value, _) = &expr
        && !reads_clock(value)
    {
        let cast = cast_scalar(value, from, to, context, style).map_err(|error| match value {
            ScalarValue::Utf8(Some(text)) if *from == SqlType::Unknown => {
                about_literal(error, text, to, style)
            }
            _ => error,
        })?;
        return Ok(literal(cast, to));
    }
    // The strings do not change. Comparisons and calls look through a label, so an index on the column serves `name::text = 'a'`.
    if matches!((&expr, from, to), (Expr::Column(_), SqlType::Varchar(_), SqlType::Text)) {
        return Ok(labelled(expr, to));
    }
    if is_lossless(from, to) {
        return Ok(Expr::Cast(Cast::new(Box::new(expr), to.arrow_type())));
    }
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(PgCast::udf(from, to, context, style), vec![expr])))
}

/// Whether a cast to an array type meets an array of several dimensions, whose inner arrays are not its elements.
fn is_flattening(from: &SqlType, to: &SqlType) -> bool {
    matches!((from, to), (SqlType::Array(from), SqlType::Array(to))
        if matches!(**from, SqlType::Array(_)) && !matches!(**to, SqlType::Array(_)) && !is_vector_like(to))
}

/// The array type `to` with as many dimensions as the array type `from` has.
fn with_dimensions_of(from: &SqlType, to: &SqlType) -> SqlType {
    match from {
        SqlType::Array(inner) if is_flattening(from, to) => {
            SqlType::Array(Box::new(with_dimensions_of(inner, to)))
        }
        _ => to.clone(),
    }
}

/// Attributes a conversion error to the literal, unless the value fails only because of the type's modifier.
pub fn about_literal(error: Error, text: &str, to: &SqlType, style: &CastStyle) -> Error {
    let (base, value) = (without_modifier(to), ScalarValue::Utf8(Some(text.to_owned())));
    let fits = || cast_scalar(&value, &SqlType::Unknown, &base, CastContext::Explicit, style).is_ok();
    if base != *to && fits() { error } else { error.about(Subject::Literal(text.to_owned())) }
}

/// Whether a text may contain a word that depends on the current time, such as `now`.
pub fn names_time(text: &str) -> bool {
    let is_time =
        |word: &str| ["now", "today", "tomorrow", "yesterday"].iter().any(|it| it.eq_ignore_ascii_case(word));
    text.split(|letter: char| !letter.is_ascii_alphabetic()).any(is_time)
}

/// Whether the body of a routine may have a literal such as `'now'`, whose value a cached plan would keep.
pub fn has_time_literal(body: &str) -> bool {
    names_time(body)
        && quiver_parser::plpgsql::strings(body).is_ok_and(|all| all.iter().any(|it| names_time(it)))
}

/// Labels the items of an array with their SQL type, regardless of the expression that produced the array.
pub(in crate::bind) fn relabelled(expr: Expr, ty: &SqlType, style: &Arc<CastStyle>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(PgCast::relabelling(ty, style), vec![expr]))
}

/// Labels a DataFusion expression with the SQL type that its field does not record.
pub(in crate::bind) fn labelled(expr: Expr, ty: &SqlType) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(label(ty), vec![expr]))
}

/// Removes the cast to text from a varchar column that is used as text anyway. Other expressions are returned unchanged.
pub(in crate::bind) fn without_text_label(expr: Expr) -> Expr {
    match expr {
        Expr::ScalarFunction(mut call)
            if matches!(call.args[..], [Expr::Column(_)]) && call.func == label(&SqlType::Text) =>
        {
            call.args.swap_remove(0)
        }
        other => other,
    }
}

/// Whether the Arrow type alone does not identify this SQL type, so that DataFusion's own nodes and functions lose it.
pub(in crate::bind) fn is_untold(ty: &SqlType) -> bool {
    SqlType::from_arrow(&ty.arrow_type()).as_ref() != Some(ty)
}

/// 42846.
pub(crate) fn cannot_cast(from: &SqlType, to: &SqlType) -> Error {
    let (from, to) = (without_modifier(from), without_modifier(to));
    Error::new(SqlState::CANNOT_COERCE, format!("cannot cast type {from} to {to}"))
}

/// Whether DataFusion's cast gives the same values, so that the optimiser may move it and compare through it.
fn is_lossless(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::*;
    match (from, to) {
        (Int2, Int4 | Int8 | Float4 | Float8) | (Int4, Int8 | Float8) => true,
        (Int8, Float8) | (Int8 | Int4, Float4) | (Float4, Float8) => true,
        (from, to) if is_integer(from) => to.fixed().is_some_and(|fixed| fixed.precision - fixed.scale >= 19),
        _ => false,
    }
}

/// Whether a value of type `from` can be stored in a column of type `to` without an explicit cast.
pub fn can_assign(from: &SqlType, to: &SqlType) -> bool {
    from == to || can_coerce(type_oid(from), type_oid(to), Reach::Assignment)
}
