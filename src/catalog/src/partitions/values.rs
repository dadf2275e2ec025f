//! Encodes the values of partition keys as bytes that compare as the values do. Bounds are stored in this form, so it never
//! changes.

use super::{BoundValue, PartitionStrategy, hash};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float32Type, Float64Type};
use quiver_base::key::KeyEncoder;
use quiver_base::{Error, Result, SqlType, numeric};

/// One value of a key; `None` for NULL.
pub(super) type Encoded = Option<Vec<u8>>;

const SIGN_BIT: u64 = 1 << 63;

/// Whether a table can be partitioned by values of this type.
pub fn is_partition_key_type(ty: &SqlType, strategy: PartitionStrategy) -> bool {
    match ty {
        // The text of such a bound would not follow a renamed label.
        SqlType::Array(item) if matches!(**item, SqlType::Enum(_)) => false,
        SqlType::Array(item) => is_scalar_key_type(item) && !matches!(**item, SqlType::Bpchar(_)),
        SqlType::Money | SqlType::Range(_) => strategy != PartitionStrategy::Hash && !ty.has_canonical_form(),
        _ => is_scalar_key_type(ty),
    }
}

/// Whether this is one of the types by which every strategy, and every release with partitions, can place rows.
pub fn is_scalar_key_type(ty: &SqlType) -> bool {
    use SqlType::*;
    matches!(ty, Bool | Int2 | Int4 | Int8 | Float4 | Float8 | Numeric(_) | Oid | Enum(_) | Uuid | Bytea)
        || matches!(ty, Text | Varchar(_) | Bpchar(_) | Name)
        || matches!(ty, Date | Time(_) | Timestamp(_) | Timestamptz(_) | Interval(_))
}

impl BoundValue {
    /// The bound for the only value of an array, which must not be NULL.
    pub fn new(value: &ArrayRef, ty: &SqlType, text: String) -> Result<BoundValue> {
        let key = sort_keys(value, ty)?.pop().flatten();
        Ok(BoundValue { key: key.ok_or_else(|| Error::internal("a partition bound has no value"))?, text })
    }

    /// Compares two values of one key, of which 1.0 and 1.00 are equal.
    pub fn compare(&self, other: &BoundValue) -> std::cmp::Ordering {
        self.key.cmp(&other.key)
    }

    /// The number that carries the value, for a key of an enum type. Unlike the text, it survives the renaming of a label.
    pub fn enum_number(&self) -> Option<i64> {
        Some(i64::from_be_bytes(self.key.as_slice().try_into().ok()?) ^ i64::MIN)
    }
}

impl PartitionStrategy {
    /// The values in the form by which this strategy finds their partitions.
    pub(super) fn encode(self, values: &ArrayRef, ty: &SqlType) -> Result<Vec<Encoded>> {
        if self != PartitionStrategy::Hash {
            return sort_keys(values, ty);
        }
        let hashes = hash::of_values(values, ty)?;
        Ok(hashes.into_iter().map(|hash| Some(hash?.to_be_bytes().to_vec())).collect())
    }
}

/// The bytes of a text that count in comparisons.
pub(super) fn significant<'a>(text: &'a str, ty: &SqlType) -> &'a [u8] {
    if matches!(ty, SqlType::Bpchar(_)) { text.trim_end_matches(' ').as_bytes() } else { text.as_bytes() }
}

/// A float in which both zeros are alike, and all NaNs too.
pub(super) fn canonical(value: f64) -> f64 {
    if value.is_nan() { f64::NAN } else { value + 0.0 }
}

pub(super) fn sort_keys(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Encoded>> {
    let of_float = |value: f64| {
        let bits = canonical(value).to_bits();
        (if bits & SIGN_BIT == 0 { bits | SIGN_BIT } else { !bits }).to_be_bytes().to_vec()
    };
    Ok(match values.data_type() {
        DataType::Utf8 => {
            values.as_string::<i32>().iter().map(|text| Some(significant(text?, ty).to_vec())).collect()
        }
        DataType::Binary => values.as_binary::<i32>().iter().map(|bytes| Some(bytes?.to_vec())).collect(),
        DataType::LargeBinary => {
            values.as_binary::<i64>().iter().map(|value| Some(numeric::bytes::key(value?).to_vec())).collect()
        }
        DataType::Float32 => {
            values.as_primitive::<Float32Type>().iter().map(|value| Some(of_float(value?.into()))).collect()
        }
        DataType::Float64 => {
            values.as_primitive::<Float64Type>().iter().map(|value| value.map(of_float)).collect()
        }
        DataType::List(_) => {
            let of_items = |items: ArrayRef| sort_keys(&items, ty.leaf()).map(array_key);
            values
                .as_list::<i32>()
                .iter()
                .map(|items| items.map(of_items).transpose())
                .collect::<Result<_>>()?
        }
        // The encoding of unique keys preserves the order of all other types.
        _ => {
            let encoder = KeyEncoder::new(std::slice::from_ref(values))?;
            let encode = |row| {
                let mut key = Vec::new();
                encoder.encode(row, &mut key).then_some(key)
            };
            (0..values.len()).map(encode).collect()
        }
    })
}

/// Joins the keys of an array's items. Each byte of an item follows a 1 and the item ends with a 0, so that it sorts before a
/// longer one. NULL is a 2, which sorts last.
fn array_key(items: Vec<Encoded>) -> Vec<u8> {
    let framed = |item: Vec<u8>| item.into_iter().flat_map(|byte| [1, byte]).chain([0]).collect();
    items.into_iter().flat_map(|item| item.map_or(vec![2], framed)).collect()
}
