//! Classifies SQL types, and preserves type information that Arrow's values lack.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use quiver_base::SqlType;
use std::sync::Arc;

/// Text-like types: carried by strings, compared as strings.
pub fn is_text(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Bpchar(_) | SqlType::Name | SqlType::Char)
}

/// smallint, integer, bigint.
pub fn is_integer(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8)
}

/// Integers, floats and numeric.
pub fn is_number(ty: &SqlType) -> bool {
    is_integer(ty) || matches!(ty, SqlType::Float4 | SqlType::Float8 | SqlType::Numeric(_))
}

/// `numeric`, or an array of it with any number of dimensions.
pub fn holds_numerics(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(item) | SqlType::MultiArray(item) => holds_numerics(item),
        ty => matches!(ty, SqlType::Numeric(_)),
    }
}

/// The types whose modifier rounds values and is part of their Arrow type: [numerics](holds_numerics), and arrays of times.
/// Values with different modifiers meet in the type without one.
pub fn rounds_by_modifier(ty: &SqlType) -> bool {
    holds_numerics(ty) || ty.is_array() && ty.leaf().clone().with_precision(Some(0)).has_time_modifier()
}

/// Whether the type is `real` or `double precision`.
pub fn is_float(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Float4 | SqlType::Float8)
}

/// Types carried by an oid.
pub fn is_oid(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Oid
            | SqlType::Regclass
            | SqlType::Regtype
            | SqlType::Regproc
            | SqlType::Regnamespace
            | SqlType::Regrole
            | SqlType::Regprocedure
            | SqlType::Regoper
            | SqlType::Regoperator
            | SqlType::Regconfig
            | SqlType::Regdictionary
    )
}

/// The type without its modifier, as parameters and operators see it.
pub fn without_modifier(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Numeric(_) => SqlType::Numeric(None),
        SqlType::Varchar(_) => SqlType::Varchar(None),
        SqlType::Bpchar(_) => SqlType::Bpchar(None),
        SqlType::Vector(_) => SqlType::Vector(None),
        SqlType::Halfvec(_) => SqlType::Halfvec(None),
        SqlType::Sparsevec(_) => SqlType::Sparsevec(None),
        SqlType::Bit(_) => SqlType::Bit(None),
        SqlType::Varbit(_) => SqlType::Varbit(None),
        SqlType::Array(item) => SqlType::Array(Box::new(without_modifier(item))),
        SqlType::MultiArray(item) => SqlType::MultiArray(Box::new(without_modifier(item))),
        other => other.clone().with_precision(None),
    }
}

/// The type as which an untyped literal is read before it is assigned. Only the fields of an interval change what a literal
/// means.
pub fn literal_type(ty: &SqlType) -> SqlType {
    if ty.interval_fields().is_some() { ty.clone() } else { without_modifier(ty) }
}

/// A field that an untyped literal made.
pub fn is_unknown_field(field: &Field) -> bool {
    field.data_type() == &DataType::Null
}

/// The value of an array of one row. Unlike ScalarValue's own conversion, this keeps the metadata of a list's items.
pub fn only_value(array: &ArrayRef) -> DfResult<ScalarValue> {
    match array.as_list_opt::<i32>() {
        Some(list) if list.len() == 1 => Ok(ScalarValue::List(Arc::new(list.clone()))),
        _ => ScalarValue::try_from_array(array, 0),
    }
}

/// Vectors of pgvector's types and bit strings.
pub fn is_vector_like(ty: &SqlType) -> bool {
    use SqlType::{Bit, Halfvec, Sparsevec, Varbit, Vector};
    matches!(ty, Vector(_) | Halfvec(_) | Sparsevec(_) | Bit(_) | Varbit(_))
}

/// The character between the items of an array. The text of a box has commas of its own.
pub(crate) fn delimiter(item: &SqlType) -> char {
    if *item.leaf() == SqlType::Geometry(quiver_base::Shape::Box) { ';' } else { ',' }
}
