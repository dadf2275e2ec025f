//! Reads and builds Arrow arrays of numerics in either form.

use super::{Fixed, Numeric, bytes};
use crate::{Error, Result, SqlType, check_interrupts};
use arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Decimal256Array, LargeBinaryArray, ListArray,
    NullBufferBuilder,
};
use arrow::buffer::{NullBuffer, OffsetBuffer, ScalarBuffer};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Int64Type, i256};
use std::sync::Arc;

/// An array of numerics or integers, read as numerics. An array of one row stands for a constant, and has its value in every row.
#[derive(Debug)]
pub struct Numerics {
    values: Values,
    nulls: Option<NullBuffer>,
    is_constant: bool,
}

#[derive(Debug)]
enum Values {
    Integers(ScalarBuffer<i64>),
    /// The third field caches the result of `Fixed::limit`.
    Narrow(ScalarBuffer<i128>, Fixed, u128),
    Wide(ScalarBuffer<i256>, Fixed),
    Variable(LargeBinaryArray),
}

impl Numerics {
    /// Wraps an array. Fails with an internal error if the array holds neither numerics nor integers.
    pub fn new(array: &dyn Array) -> Result<Numerics> {
        let values = match (array.data_type(), Fixed::of(array.data_type())) {
            (DataType::LargeBinary, _) => Values::Variable(array.as_binary().clone()),
            (DataType::Decimal128(..), Some(fixed)) => {
                let values = array.as_primitive::<Decimal128Type>().values().clone();
                Values::Narrow(values, fixed, fixed.limit().to_parts().0)
            }
            (_, Some(fixed)) => Values::Wide(array.as_primitive::<Decimal256Type>().values().clone(), fixed),
            (DataType::UInt64, _) => {
                return Numerics::new(&arrow::compute::cast(array, &DataType::Decimal128(20, 0))?);
            }
            (ty, _) if ty.is_integer() || ty.is_null() => {
                let integers = arrow::compute::cast(array, &DataType::Int64)?;
                Values::Integers(integers.as_primitive::<Int64Type>().values().clone())
            }
            (other, _) => return Err(Error::internal(format!("{other} does not carry numeric"))),
        };
        Ok(Numerics { values, nulls: array.logical_nulls(), is_constant: array.len() == 1 })
    }

    /// The value of a row; `None` is NULL.
    #[inline(always)]
    pub fn get(&self, row: usize) -> Option<Numeric> {
        let row = if self.is_constant { 0 } else { row };
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return None;
        }
        Some(match &self.values {
            Values::Integers(values) => values[row].into(),
            Values::Narrow(values, fixed, limit) if values[row].unsigned_abs() < *limit => {
                Numeric::Small(values[row], fixed.scale.into())
            }
            Values::Narrow(values, fixed, _) => fixed.value(i256::from_i128(values[row])),
            Values::Wide(values, fixed) => fixed.value(values[row]),
            Values::Variable(values) => bytes::read(values.value(row)),
        })
    }

    /// The digits and the scale of a row, if the fast path can read them. A loop that tries this before [`Numerics::get`] keeps
    /// the common values in registers.
    #[inline(always)]
    pub fn get_short(&self, row: usize) -> Option<(i128, u32)> {
        let row = if self.is_constant { 0 } else { row };
        match &self.values {
            _ if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) => None,
            Values::Integers(values) => Some((values[row].into(), 0)),
            Values::Narrow(values, fixed, limit) => {
                (values[row].unsigned_abs() < *limit).then(|| (values[row], fixed.scale.into()))
            }
            Values::Wide(..) => None,
            Values::Variable(values) => bytes::read_short(values.value(row)),
        }
    }

    /// The digits of all rows and their scale, if the rows have one scale and are all finite and small. A row that is NULL has
    /// arbitrary digits.
    pub fn digits(&self) -> Option<(ScalarBuffer<i128>, u32)> {
        // The loops have no early exit, so that they are vectorised.
        match &self.values {
            Values::Integers(values) => Some((values.iter().map(|value| i128::from(*value)).collect(), 0)),
            Values::Narrow(values, fixed, limit) => {
                let are_finite = values.iter().fold(true, |all, value| all & (value.unsigned_abs() < *limit));
                are_finite.then(|| (values.clone(), fixed.scale.into()))
            }
            Values::Wide(values, fixed) => {
                let has_room = fixed.limit().to_i128().is_none();
                let are_small = values.iter().fold(has_room, |all, value| all & value.to_i128().is_some());
                are_small.then(|| (values.iter().map(|value| value.as_i128()).collect(), fixed.scale.into()))
            }
            Values::Variable(_) => None,
        }
    }
}

/// Builds an array of a numeric type.
#[derive(Debug)]
pub struct NumericBuilder {
    modifier: Option<(u16, i16)>,
    values: Built,
    nulls: NullBufferBuilder,
}

#[derive(Debug)]
enum Built {
    /// The third field caches the result of `Fixed::limit`.
    Narrow(Vec<i128>, Fixed, u128),
    Wide(Vec<i256>, Fixed),
    /// The offsets and the bytes.
    Variable(Vec<i64>, Vec<u8>),
}

impl NumericBuilder {
    /// An empty array of a numeric type, with room for some rows.
    pub fn new(ty: &SqlType, rows: usize) -> NumericBuilder {
        /// The length of a value with one limb on each side of the decimal point.
        const USUAL_BYTES: usize = 20;
        let values = match ty.fixed() {
            Some(fixed) => match fixed.limit().to_i128() {
                Some(limit) => Built::Narrow(Vec::with_capacity(rows), fixed, limit.unsigned_abs()),
                None => Built::Wide(Vec::with_capacity(rows), fixed),
            },
            None => {
                let mut offsets = Vec::with_capacity(rows + 1);
                offsets.push(0);
                Built::Variable(offsets, Vec::with_capacity(rows * USUAL_BYTES))
            }
        };
        let modifier = if let SqlType::Numeric(modifier) = ty { *modifier } else { None };
        NumericBuilder { modifier, values, nulls: NullBufferBuilder::new(rows) }
    }

    /// Appends a value after casting it to the type. Fails with 22003 if it does not fit.
    #[inline]
    pub fn push(&mut self, value: &Numeric) -> Result<()> {
        match (&mut self.values, value, self.modifier) {
            (Built::Narrow(values, fixed, limit), Numeric::Small(digits, scale), _)
                if *scale == u32::from(fixed.scale) && digits.unsigned_abs() < *limit =>
            {
                values.push(*digits);
                self.nulls.append_non_null();
            }
            (_, _, Some((precision, scale))) => self.append(&value.constrained(precision, scale)?),
            (_, _, None) => {
                value.check_limits()?;
                self.append(value);
            }
        }
        Ok(())
    }

    /// Appends a result that was computed in the type. Unlike a value that is cast, it may be infinite whatever the type is.
    #[inline]
    pub fn push_result(&mut self, value: Option<&Numeric>) -> Result<()> {
        match value {
            Some(value) if value.is_finite() => return self.push(value),
            Some(special) => self.append(special),
            None => self.push_null(),
        }
        Ok(())
    }

    #[inline]
    fn append(&mut self, value: &Numeric) {
        match &mut self.values {
            Built::Narrow(values, fixed, _) => values.push(fixed.floor(value).as_i128()),
            Built::Wide(values, fixed) => values.push(fixed.floor(value)),
            Built::Variable(offsets, data) => {
                bytes::put(value, data);
                offsets.push(data.len() as i64);
            }
        }
        self.nulls.append_non_null();
    }

    /// Appends NULL.
    pub fn push_null(&mut self) {
        match &mut self.values {
            Built::Narrow(values, ..) => values.push(0),
            Built::Wide(values, _) => values.push(i256::ZERO),
            Built::Variable(offsets, data) => offsets.push(data.len() as i64),
        }
        self.nulls.append_null();
    }

    /// The number of rows so far.
    pub fn rows(&self) -> usize {
        self.nulls.len()
    }

    /// Returns the array and leaves the builder empty.
    pub fn finish(&mut self) -> ArrayRef {
        use std::mem::{replace, take};
        let nulls = self.nulls.finish();
        match &mut self.values {
            Built::Narrow(values, fixed, _) => {
                Arc::new(Decimal128Array::new(take(values).into(), nulls).with_data_type(fixed.arrow_type()))
            }
            Built::Wide(values, fixed) => {
                Arc::new(Decimal256Array::new(take(values).into(), nulls).with_data_type(fixed.arrow_type()))
            }
            Built::Variable(offsets, data) => {
                let offsets = OffsetBuffer::new(replace(offsets, vec![0]).into());
                Arc::new(LargeBinaryArray::new(offsets, take(data).into(), nulls))
            }
        }
    }

    /// An array of a numeric type with a computed result for each row.
    #[inline]
    pub fn collect(
        ty: &SqlType,
        rows: usize,
        mut result: impl FnMut(usize) -> Result<Option<Numeric>>,
    ) -> Result<ArrayRef> {
        let mut out = NumericBuilder::new(ty, rows);
        for row in 0..rows {
            // A single operation on values with 100,000 digits takes milliseconds.
            check_interrupts()?;
            out.push_result(result(row)?.as_ref())?;
        }
        Ok(out.finish())
    }
}

/// Arrow's cast, except that numerics, also inside lists, change their form by value.
pub fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    let is_numeric = |ty: &DataType| *ty == DataType::LargeBinary || Fixed::of(ty).is_some();
    match (array.data_type(), to) {
        (from, to) if from == to => Ok(array.clone()),
        (DataType::List(_), DataType::List(item)) => {
            let (_, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
            Ok(Arc::new(ListArray::try_new(
                item.clone(),
                offsets,
                convert(&items, item.data_type())?,
                nulls,
            )?))
        }
        (from, to) if (is_numeric(from) || from.is_integer()) && is_numeric(to) => {
            let (values, ty) =
                (Numerics::new(array)?, SqlType::from_arrow(to).unwrap_or(SqlType::Numeric(None)));
            let converted = NumericBuilder::collect(&ty, array.len(), |row| Ok(values.get(row)))?;
            // The builder chooses the narrowest decimal for a precision.
            Ok(arrow::compute::cast(&converted, to)?)
        }
        _ => Ok(arrow::compute::cast(array, to)?),
    }
}
