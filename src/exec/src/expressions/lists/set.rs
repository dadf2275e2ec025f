//! Sets of values, which are encoded as bytes that are equal exactly when the values are equal in SQL.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::buffer::{BooleanBuffer, Buffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::{ArrowPrimitiveType, DataType, Float16Type, Float32Type, Float64Type};
use half::f16;
use hashbrown::{DefaultHashBuilder, HashTable};
use quiver_base::numeric::bytes::keys;
use quiver_base::{Error, Result};
use std::hash::BuildHasher;
use std::sync::Arc;

/// The encoded bytes of each value. A NULL also has bytes, which are meaningless.
#[derive(Debug)]
pub(super) struct Forms {
    bytes: Buffer,
    ends: Ends,
    rows: usize,
}

/// Where a value's bytes begin and end.
#[derive(Debug)]
enum Ends {
    /// All values have this number of bytes.
    Width(usize),
    /// The values lie at these offsets, which count units of the given number of bytes.
    Offsets(OffsetBuffer<i32>, usize),
}

impl Forms {
    /// Whether values of a type can be encoded.
    pub(super) fn exist(ty: &DataType) -> bool {
        match ty {
            DataType::Boolean | DataType::FixedSizeBinary(_) | DataType::Utf8 | DataType::Binary => true,
            DataType::LargeBinary => true,
            // Equal intervals have many representations.
            DataType::Interval(_) => false,
            // Vectors.
            DataType::FixedSizeList(item, _) | DataType::List(item) => item.data_type().is_floating(),
            ty => ty.primitive_width().is_some(),
        }
    }

    pub(super) fn of(values: &ArrayRef) -> Result<Forms> {
        let rows = values.len();
        let (bytes, ends) = match values.data_type() {
            DataType::Boolean => return Forms::of(&cast(values, &DataType::Int8)?),
            DataType::LargeBinary => return Forms::of(&cast(&keys(values.as_binary()), &DataType::Binary)?),
            DataType::FixedSizeBinary(width) => {
                let data = values.to_data();
                let width = usize::try_from(*width).unwrap_or(0);
                (data.buffers()[0].slice_with_length(data.offset() * width, rows * width), Ends::Width(width))
            }
            DataType::Utf8 => {
                let texts = values.as_string::<i32>();
                (texts.values().clone(), Ends::Offsets(texts.offsets().clone(), 1))
            }
            DataType::Binary => {
                let values = values.as_binary::<i32>();
                (values.values().clone(), Ends::Offsets(values.offsets().clone(), 1))
            }
            DataType::FixedSizeList(..) => {
                let lists = values.as_fixed_size_list();
                let (bytes, width) = numbers(lists.values())?;
                let dim = usize::try_from(lists.value_length()).unwrap_or(0);
                (bytes, Ends::Width(dim * width))
            }
            DataType::List(_) => {
                let lists = values.as_list::<i32>();
                let (bytes, width) = numbers(lists.values())?;
                (bytes, Ends::Offsets(lists.offsets().clone(), width))
            }
            _ => {
                let (bytes, width) = numbers(values)?;
                (bytes, Ends::Width(width))
            }
        };
        Ok(Forms { bytes, ends, rows })
    }

    pub(super) fn len(&self) -> usize {
        self.rows
    }

    fn at(&self, row: usize) -> &[u8] {
        let (start, end) = match &self.ends {
            Ends::Width(width) => (row * width, (row + 1) * width),
            Ends::Offsets(offsets, width) => {
                (offsets[row] as usize * width, offsets[row + 1] as usize * width)
            }
        };
        &self.bytes[start..end]
    }

    /// The whole encoding in pieces: the offsets, if there are any, and then the bytes.
    pub(super) fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let lengths: &[u8] = match &self.ends {
            Ends::Width(_) => &[],
            Ends::Offsets(offsets, _) => offsets.inner().inner().as_slice(),
        };
        [lengths, self.bytes.as_slice()].into_iter()
    }
}

/// The bytes of numbers and times, and the width of each value. Zeros and NaNs are normalised to one representation each.
fn numbers(values: &ArrayRef) -> Result<(Buffer, usize)> {
    macro_rules! floats {
        ($type:ty, $zero:expr, $nan:expr) => {{
            let one_form = |value: <$type as ArrowPrimitiveType>::Native| match value {
                value if value == $zero => $zero,
                value if value.is_nan() => $nan,
                value => value,
            };
            Arc::new(values.as_primitive::<$type>().unary::<_, $type>(one_form))
        }};
    }
    let values: ArrayRef = match values.data_type() {
        DataType::Float16 => floats!(Float16Type, f16::ZERO, f16::NAN),
        DataType::Float32 => floats!(Float32Type, 0.0, f32::NAN),
        DataType::Float64 => floats!(Float64Type, 0.0, f64::NAN),
        _ => values.clone(),
    };
    let width = values.data_type().primitive_width();
    let width = width.ok_or_else(|| Error::internal(format!("no bytes of {}", values.data_type())))?;
    let data = values.to_data();
    Ok((data.buffers()[0].slice_with_length(data.offset() * width, values.len() * width), width))
}

/// A hash set that refers to its values by their positions.
#[derive(Debug)]
pub(super) struct Set {
    forms: Forms,
    /// The position of the first occurrence of each value.
    places: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

impl Set {
    /// Builds the set of an array without NULLs.
    pub(super) fn of(values: &ArrayRef) -> Result<Set> {
        let forms = Forms::of(values)?;
        let hasher = DefaultHashBuilder::default();
        let mut places = HashTable::with_capacity(forms.len());
        for place in 0..u32::try_from(forms.len()).unwrap_or(u32::MAX) {
            let value = forms.at(place as usize);
            let entry = places.entry(
                hasher.hash_one(value),
                |other: &u32| forms.at(*other as usize) == value,
                |other| hasher.hash_one(forms.at(*other as usize)),
            );
            entry.or_insert(place);
        }
        Ok(Set { forms, places, hasher })
    }

    fn has(&self, value: &[u8]) -> bool {
        let hash = self.hasher.hash_one(value);
        self.places.find(hash, |place| self.forms.at(*place as usize) == value).is_some()
    }

    /// Which rows have a value of the set.
    pub(super) fn find(&self, rows: &Forms) -> BooleanBuffer {
        BooleanBuffer::collect_bool(rows.len(), |row| self.has(rows.at(row)))
    }

    /// The position of the first occurrence of each distinct value, in ascending order.
    pub(super) fn firsts(&self) -> Vec<u32> {
        let mut places: Vec<u32> = self.places.iter().copied().collect();
        places.sort_unstable();
        places
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::{BooleanArray, Float64Array, Int32Array, StringArray};

    fn found(values: ArrayRef, rows: ArrayRef) -> Vec<bool> {
        Set::of(&values).unwrap().find(&Forms::of(&rows).unwrap()).iter().collect()
    }

    #[test]
    fn equal_values_are_found() {
        let numbers: ArrayRef = Arc::new(Int32Array::from(vec![9, 5, 7, 5]));
        let some = numbers.slice(1, 3);
        assert_eq!(found(some.clone(), numbers), [false, true, true, true]);
        assert_eq!(Set::of(&some).unwrap().firsts(), [0, 1]);
        let texts: ArrayRef = Arc::new(StringArray::from(vec!["", "a", "ab", "b"]));
        assert_eq!(found(texts.slice(0, 2), texts.slice(1, 3)), [true, false, false]);
        let floats: ArrayRef = Arc::new(Float64Array::from(vec![0.0, f64::NAN, 1.5]));
        let rows = Float64Array::from(vec![-0.0, -f64::NAN, 2.0, 1.5]);
        assert_eq!(found(floats, Arc::new(rows)), [true, true, false, true]);
        let yes: ArrayRef = Arc::new(BooleanArray::from(vec![true]));
        assert_eq!(found(yes, Arc::new(BooleanArray::from(vec![false, true]))), [false, true]);
    }
}
