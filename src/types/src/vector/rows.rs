//! One way to read dense vectors out of whatever Arrow type carries them.

use super::{Dense, parse};
use crate::with_own_items;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BinaryViewBuilder, FixedSizeListArray, Float32Array, ListArray,
};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field, Float16Type, Float32Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use half::slice::HalfFloatSliceExt;
use quiver_base::numeric::Numerics;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

/// The largest buffer into which views point.
const BLOCK_BYTES_MAX: usize = 1 << 30;

/// Vectors of a batch, row by row, without copying where the array already holds f32.
#[derive(Debug)]
pub struct Vectors {
    kind: Kind,
    /// One vector that stands for every row.
    constant: bool,
}

#[derive(Debug)]
enum Kind {
    Null,
    Fixed(FixedSizeListArray, Float32Array),
    List(ListArray, Float32Array),
    Parsed(Vec<Option<Vec<f32>>>),
    /// The result of [`Vectors::views`], whose values are all aligned.
    Views(BinaryViewArray),
}

impl Vectors {
    /// Reads a function's argument.
    pub fn new(value: &ColumnarValue) -> Result<Vectors> {
        match value {
            ColumnarValue::Array(array) => Self::from_array(array),
            ColumnarValue::Scalar(scalar) => Self::from_scalar(scalar),
        }
    }

    /// Reads a constant.
    pub fn from_scalar(scalar: &ScalarValue) -> Result<Vectors> {
        let array = scalar.to_array().map_err(crate::from_datafusion)?;
        Ok(Vectors { kind: Self::from_array(&array)?.kind, constant: true })
    }

    /// Reads a column: `vector`, `halfvec`, a numeric array, text, or NULLs.
    pub fn from_array(array: &ArrayRef) -> Result<Vectors> {
        Self::reading(array, Dense::Vector)
    }

    /// Reads a column like `from_array`, with errors worded for the type `kind`.
    pub fn reading(array: &ArrayRef, kind: Dense) -> Result<Vectors> {
        let vectors = Self::of_any_length(array)?;
        if let Kind::List(list, values) = &vectors.kind {
            for row in (0..list.len()).filter(|row| list.is_valid(*row)) {
                let range = list.value_offsets()[row] as usize..list.value_offsets()[row + 1] as usize;
                kind.check_dim(range.len())?;
                kind.check_elements(&values.values()[range])?;
            }
        }
        Ok(vectors)
    }

    /// Reads a column without checking dimensions and elements; NULL elements still raise 22004.
    pub(super) fn of_any_length(array: &ArrayRef) -> Result<Vectors> {
        let kind = match array.data_type() {
            DataType::Null => Kind::Null,
            DataType::FixedSizeList(item, _)
                if matches!(item.data_type(), DataType::Float32 | DataType::Float16) =>
            {
                let list = array.as_fixed_size_list();
                let values = match list.values().as_primitive_opt::<Float32Type>() {
                    Some(values) => values.clone(),
                    None => list.values().as_primitive::<Float16Type>().values().to_f32_vec().into(),
                };
                Kind::Fixed(list.clone(), values)
            }
            DataType::List(item) if *item.data_type() == DataType::Float32 => Self::list(array.as_list())?,
            DataType::List(item) if item.data_type().is_nested() => {
                return Err(Error::new(SqlState::DATA_EXCEPTION, "array must be 1-D"));
            }
            DataType::List(item) if matches!(SqlType::of_field(item), Some(SqlType::Numeric(_))) => {
                let (_, offsets, items, nulls) = with_own_items(array)?.as_list::<i32>().clone().into_parts();
                let numerics = Numerics::new(&items)?;
                let reals: Float32Array =
                    (0..items.len()).map(|at| Some(numerics.get(at)?.to_f32())).collect();
                let item = Arc::new(Field::new("item", DataType::Float32, true));
                Self::list(&ListArray::try_new(item, offsets, Arc::new(reals), nulls)?)?
            }
            DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(_, _) => {
                let target = DataType::List(Arc::new(Field::new("item", DataType::Float32, true)));
                Self::list(cast(&with_own_items(array)?, &target)?.as_list())?
            }
            DataType::BinaryView => Self::viewed(array.as_binary_view()),
            DataType::Utf8 => Self::parsed(array.as_string::<i32>().iter())?,
            DataType::LargeUtf8 => Self::parsed(array.as_string::<i64>().iter())?,
            DataType::Utf8View => Self::parsed(array.as_string_view().iter())?,
            other => {
                return Err(Error::new(
                    SqlState::CANNOT_COERCE,
                    format!("cannot cast type {other} to vector"),
                ));
            }
        };
        Ok(Vectors { kind, constant: false })
    }

    /// The vector of a row; `None` is NULL.
    pub fn row(&self, row: usize) -> Option<&[f32]> {
        let row = if self.constant { 0 } else { row };
        match &self.kind {
            Kind::Null => None,
            Kind::Fixed(list, values) => {
                let start = list.value_offset(row) as usize;
                let end = start + list.value_length() as usize;
                list.is_valid(row).then(|| &values.values()[start..end])
            }
            Kind::List(list, values) => {
                let (start, end) =
                    (list.value_offsets()[row] as usize, list.value_offsets()[row + 1] as usize);
                list.is_valid(row).then(|| &values.values()[start..end])
            }
            Kind::Parsed(rows) => rows[row].as_deref(),
            Kind::Views(views) => views.is_valid(row).then(|| as_floats(views.value(row)))?,
        }
    }

    /// A column of `vector` or `halfvec` as views of the bytes of its single-precision elements. Taking or repeating a row of the
    /// result copies 16 bytes, whatever the vector's size. [`Vectors::from_array`] reads it.
    pub fn views(array: &ArrayRef) -> Result<BinaryViewArray> {
        let vectors = Self::of_any_length(array)?;
        let mut views = BinaryViewBuilder::with_capacity(array.len());
        let values = match &vectors.kind {
            Kind::Fixed(_, values) | Kind::List(_, values) => values.values().clone(),
            _ => return Err(Error::internal("a view of something other than a vector")),
        };
        // A view has an offset of 32 bits, so a column of gigabytes is divided into blocks.
        let mut block = (0, 0..0);
        for row in 0..array.len() {
            let Some(vector) = vectors.row(row) else {
                views.append_null();
                continue;
            };
            let (start, bytes) = (vector.as_ptr().addr() - values.as_ptr().addr(), size_of_val(vector));
            if start + bytes > block.1.end || block.1.is_empty() {
                let length = (values.inner().len() - start).min(BLOCK_BYTES_MAX);
                block = (
                    views.append_block(values.inner().slice_with_length(start, length)),
                    start..start + length,
                );
            }
            views.try_append_view(block.0, (start - block.1.start) as u32, bytes as u32)?;
        }
        Ok(views.finish())
    }

    fn viewed(views: &BinaryViewArray) -> Kind {
        if views.iter().flatten().all(|bytes| as_floats(bytes).is_some()) {
            return Kind::Views(views.clone());
        }
        let copied = |bytes: &[u8]| bytes.as_chunks().0.iter().copied().map(f32::from_ne_bytes).collect();
        Kind::Parsed(views.iter().map(|bytes| bytes.map(copied)).collect())
    }

    fn list(list: &ListArray) -> Result<Kind> {
        let values = list.values().as_primitive::<Float32Type>().clone();
        for row in (0..list.len()).filter(|row| values.null_count() > 0 && list.is_valid(*row)) {
            let (start, end) = (list.value_offsets()[row] as usize, list.value_offsets()[row + 1] as usize);
            if (start..end).any(|at| values.is_null(at)) {
                return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls"));
            }
        }
        Ok(Kind::List(list.clone(), values))
    }

    fn parsed<'a>(texts: impl Iterator<Item = Option<&'a str>>) -> Result<Kind> {
        Ok(Kind::Parsed(texts.map(|text| text.map(parse).transpose()).collect::<Result<_>>()?))
    }
}

/// The floats in some bytes, or `None` if these are not aligned.
fn as_floats(bytes: &[u8]) -> Option<&[f32]> {
    // SAFETY: Every pattern of bits is a valid f32.
    let (before, floats, after) = unsafe { bytes.align_to::<f32>() };
    (before.is_empty() && after.is_empty()).then_some(floats)
}
