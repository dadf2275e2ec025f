//! The sizes that plans assume for the values of each type.

use arrow::datatypes::DataType;

/// The bytes that a value of varying length is assumed to have, unless its table is known to have longer ones.
pub(crate) const VARYING_BYTES: usize = 256;

/// The bytes of each value of a type, or `None` if they vary.
pub(crate) fn fixed_width(ty: &DataType) -> Option<usize> {
    match ty {
        DataType::FixedSizeList(item, len) => Some(item.data_type().primitive_width()? * *len as usize),
        DataType::FixedSizeBinary(len) => Some(*len as usize),
        DataType::Boolean => Some(1),
        other => other.primitive_width(),
    }
}
