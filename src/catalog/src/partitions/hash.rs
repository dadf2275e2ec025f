//! The hashes by which hash partitioning places rows. They equal PostgreSQL's on a little-endian machine, because a dump loads
//! rows straight into the partitions that held them. Enums are the exception: PostgreSQL hashes their oids, so its dumps load
//! such rows through the parent.

use super::values::{canonical, significant};
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use quiver_base::numeric::Numerics;
use quiver_base::{Result, SqlType, hash_bytes};

const SEED: u64 = 0x7A5B_2236_7996_DCFD;
/// PostgreSQL counts dates and timestamps from 2000, and Arrow from 1970.
const EPOCH_DAYS: i64 = 10_957;
const DAY_MICROS: i64 = 86_400_000_000;

/// Adds the hash of one key to the hash of a row, which begins as 0. NULLs are left out.
pub(super) fn combine(row: u64, key: u64) -> u64 {
    row ^ key.wrapping_add(0x49A0_F4DD_15E5_A8E3).wrapping_add(row << 54).wrapping_add(row >> 7)
}

/// The hash of each value; `None` for NULL.
pub(super) fn of_values(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<u64>>> {
    seeded_hashes(values, ty, SEED)
}

/// The results of PostgreSQL's extended hash function for a type by which tables can be partitioned.
pub fn seeded_hashes(values: &ArrayRef, ty: &SqlType, seed: u64) -> Result<Vec<Option<u64>>> {
    let of_bytes = |bytes: &[u8]| hash_bytes(bytes, seed);
    let integers = |shift: i64, infinities: [i64; 2]| -> Result<Vec<Option<u64>>> {
        let hash = |value: i64| {
            of_integer(if infinities.contains(&value) { value } else { value.wrapping_sub(shift) }, seed)
        };
        Ok(cast(values, &DataType::Int64)?
            .as_primitive::<Int64Type>()
            .iter()
            .map(|it| it.map(hash))
            .collect())
    };
    Ok(match (ty, values.data_type()) {
        (SqlType::Array(item), _) => {
            let add = |sum: u64, hash: Option<u64>| sum.wrapping_mul(31).wrapping_add(hash.unwrap_or(0));
            let of_items =
                |items: ArrayRef| seeded_hashes(&items, item, seed).map(|it| it.into_iter().fold(1, add));
            values
                .as_list::<i32>()
                .iter()
                .map(|items| items.map(of_items).transpose())
                .collect::<Result<_>>()?
        }
        (SqlType::Date, _) => integers(EPOCH_DAYS, [i32::MIN.into(), i32::MAX.into()])?,
        (SqlType::Timestamp(_) | SqlType::Timestamptz(_), _) => {
            integers(EPOCH_DAYS * DAY_MICROS, [i64::MIN, i64::MAX])?
        }
        (SqlType::Float4 | SqlType::Float8, _) => cast(values, &DataType::Float64)?
            .as_primitive::<Float64Type>()
            .iter()
            .map(|it| Some(of_float(it?, seed)))
            .collect(),
        (SqlType::Numeric(_), _) => {
            let numerics = Numerics::new(values)?;
            (0..values.len()).map(|row| Some(of_decimal(&numerics.get(row)?.to_string(), seed))).collect()
        }
        (SqlType::Interval(_), _) => values
            .as_primitive::<IntervalMonthDayNanoType>()
            .iter()
            .map(|it| Some(of_interval(it?, seed)))
            .collect(),
        (_, DataType::Utf8) => {
            values.as_string::<i32>().iter().map(|text| Some(of_bytes(significant(text?, ty)))).collect()
        }
        (_, DataType::Binary) => values.as_binary::<i32>().iter().map(|it| it.map(of_bytes)).collect(),
        (_, DataType::FixedSizeBinary(_)) => {
            values.as_fixed_size_binary().iter().map(|it| it.map(of_bytes)).collect()
        }
        _ => integers(0, [0, 0])?,
    })
}

/// Equal integers have one hash, whatever their width.
fn of_integer(value: i64, seed: u64) -> u64 {
    let (low, high) = (value as u32, (value >> 32) as u32);
    hash_bytes(&(low ^ if value < 0 { !high } else { high }).to_le_bytes(), seed)
}

fn of_float(value: f64, seed: u64) -> u64 {
    if value == 0.0 { seed } else { hash_bytes(&canonical(value).to_le_bytes(), seed) }
}

fn of_interval(value: IntervalMonthDayNano, seed: u64) -> u64 {
    let days = i64::from(value.months) * 30 + i64::from(value.days);
    of_integer(days.wrapping_mul(DAY_MICROS).wrapping_add(value.nanoseconds / 1_000), seed)
}

/// Hashes a numeric's digits in base 10,000, without zeros at either end, and the exponent of the first digit. The sign does not
/// count.
fn of_decimal(text: &str, seed: u64) -> u64 {
    let text = text.trim_start_matches('-');
    if !text.starts_with(|first: char| first.is_ascii_digit()) {
        return seed;
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let zeros = |digits: &str| "0".repeat(digits.len().next_multiple_of(4) - digits.len());
    let padded = format!("{}{whole}{fraction}{}", zeros(whole), zeros(fraction));
    let digit = |decimal: &[u8]| decimal.iter().fold(0, |sum, next| sum * 10 + u16::from(next - b'0'));
    let digits: Vec<u16> = padded.as_bytes().chunks(4).map(digit).collect();
    let is_set = |digit: &u16| *digit != 0;
    let Some((first, last)) = digits.iter().position(is_set).zip(digits.iter().rposition(is_set)) else {
        return seed.wrapping_sub(1);
    };
    let bytes: Vec<u8> = digits[first..=last].iter().flat_map(|digit| digit.to_le_bytes()).collect();
    hash_bytes(&bytes, seed) ^ (whole.len().div_ceil(4) as i64 - 1 - first as i64).cast_unsigned()
}
