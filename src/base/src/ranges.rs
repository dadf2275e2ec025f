//! Values of range types.
//!
//! A bound is a cut between elements: just before a value, just after it, or beyond all values. A range holds everything
//! between two cuts, so every operator only compares cuts. The stored bytes are the two cuts, which sort as the ranges do.
//! A `numrange` is followed by the scales of its bounds.

use crate::numeric::bytes as numeric;
pub use crate::range_kinds::{DefinedRange, RangeKind};
use crate::{Error, Result, SqlState, SqlType};
use arrow::array::{ArrayRef, AsArray, BinaryArray, Float64Array, Int64Array, LargeBinaryArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use std::sync::Arc;

// The first byte of a stored range or cut.
const EMPTY: u8 = 0;
const BELOW_ALL: u8 = 1;
const FINITE: u8 = 2;
const ABOVE_ALL: u8 = 3;

/// A value of a range's element type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    /// An integer, a day, a microsecond, or the bits of a float in the order of the values.
    Integer(i64),
    /// The key of a numeric, and its scale.
    Numeric(Vec<u8>, Scale),
    /// A value that sorts by its bytes.
    Bytes(Vec<u8>),
}

/// The stored scale of a numeric. All scales are equal, because they do not affect comparisons.
#[derive(Clone, Copy, Debug, Eq)]
pub struct Scale([u8; numeric::SCALE_BYTES]);

/// A position between elements.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut {
    /// No lower bound.
    BelowAll,
    /// Just before an element, or just after it if the flag is set.
    At(Element, bool),
    /// No upper bound.
    AboveAll,
}

/// The lower and the upper cut of a range, or `None` if the range is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range(pub Option<[Cut; 2]>);

impl RangeKind {
    /// A cut in its canonical form. For a discrete type, that is before the next element instead of after this one.
    fn canonical(&self, cut: Cut) -> Result<Cut> {
        /// 5874897-12-31.
        const LAST_DAY: i64 = 2_145_042_905;
        let Cut::At(Element::Integer(value), true) = cut else { return Ok(cut) };
        let (last, state) = match self {
            Self::Int4 => (i32::MAX.into(), SqlState::NUMERIC_VALUE_OUT_OF_RANGE),
            Self::Int8 => (i64::MAX, SqlState::NUMERIC_VALUE_OUT_OF_RANGE),
            Self::Date if value.abs() < i32::MAX.into() => (LAST_DAY, SqlState::DATETIME_FIELD_OVERFLOW),
            _ => return Ok(cut),
        };
        if value >= last {
            return Err(Error::new(state, format!("{} out of range", self.element())));
        }
        Ok(Cut::At(Element::Integer(value + 1), false))
    }
}

fn has_bytes(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Bytea | SqlType::Uuid | SqlType::Inet)
}

/// Converts between the bits of a float and an integer of the same order. Both zeros become 0.
fn ordered_bits(bits: i64) -> i64 {
    if bits < 0 { i64::MIN - bits } else { bits }
}

impl Element {
    /// Reads a column of an element type.
    pub fn from_array(values: &ArrayRef, ty: &SqlType) -> Result<Vec<Option<Element>>> {
        if has_bytes(ty) {
            let values = cast(values, &DataType::Binary)?;
            return Ok(values
                .as_binary::<i32>()
                .iter()
                .map(|it| Some(Element::Bytes(it?.to_vec())))
                .collect());
        }
        if matches!(ty, SqlType::Float4 | SqlType::Float8) {
            let bits = |it: f64| if it.is_nan() { f64::NAN } else { it }.to_bits().cast_signed();
            let element = |it: Option<f64>| Some(Element::Integer(ordered_bits(bits(it?))));
            return Ok(cast(values, &DataType::Float64)?
                .as_primitive::<Float64Type>()
                .iter()
                .map(element)
                .collect());
        }
        if !ty.is_variable_numeric() {
            let integers = cast(values, &DataType::Int64)?;
            return Ok(integers
                .as_primitive::<Int64Type>()
                .iter()
                .map(|it| it.map(Element::Integer))
                .collect());
        }
        let element = |stored: &[u8]| {
            let key = numeric::key(stored);
            Element::Numeric(
                key.to_vec(),
                Scale(stored[key.len()..].try_into().unwrap_or(numeric::ABOVE_ALL_SCALES)),
            )
        };
        let values = crate::numeric::convert(values, &DataType::LargeBinary)?;
        Ok(values.as_binary::<i64>().iter().map(|it| it.map(element)).collect())
    }

    /// Builds a column of an element type.
    pub fn to_array<'a>(
        elements: impl Iterator<Item = Option<&'a Element>>,
        ty: &SqlType,
    ) -> Result<ArrayRef> {
        if ty.is_variable_numeric() {
            let stored = elements.map(|element| match element? {
                Element::Numeric(key, scale) => Some([&key[..], &scale.0[..]].concat()),
                _ => None,
            });
            return Ok(Arc::new(stored.collect::<LargeBinaryArray>()));
        }
        if has_bytes(ty) {
            let bytes = elements.map(|it| if let Element::Bytes(bytes) = it? { Some(bytes) } else { None });
            return Ok(cast(&bytes.collect::<BinaryArray>(), &ty.arrow_type())?);
        }
        let integers = elements.map(|element| match element? {
            Element::Integer(value) => Some(*value),
            _ => None,
        });
        if matches!(ty, SqlType::Float4 | SqlType::Float8) {
            let floats = integers.map(|it| Some(f64::from_bits(ordered_bits(it?).cast_unsigned())));
            return Ok(cast(&floats.collect::<Float64Array>(), &ty.arrow_type())?);
        }
        Ok(cast(&integers.collect::<Int64Array>(), &ty.arrow_type())?)
    }
}

impl PartialEq for Scale {
    fn eq(&self, _: &Scale) -> bool {
        true
    }
}

impl PartialOrd for Scale {
    fn partial_cmp(&self, other: &Scale) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scale {
    fn cmp(&self, _: &Scale) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}

impl Cut {
    /// The element beside the cut.
    pub fn element(&self) -> Option<&Element> {
        if let Cut::At(element, _) = self { Some(element) } else { None }
    }

    /// Bytes that sort as the cuts do. A stored range begins with those of its lower cut.
    pub fn key(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        bytes
    }

    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        match self {
            Cut::BelowAll => bytes.push(BELOW_ALL),
            Cut::AboveAll => bytes.push(ABOVE_ALL),
            Cut::At(element, is_after) => {
                bytes.push(FINITE);
                match element {
                    Element::Integer(value) => bytes.extend((value ^ i64::MIN).to_be_bytes()),
                    Element::Numeric(key, _) => bytes.extend(key),
                    // Two zeros end the value, so each zero in it is followed by a one.
                    Element::Bytes(value) => {
                        for byte in value {
                            bytes.push(*byte);
                            bytes.extend((*byte == 0).then_some(1));
                        }
                        bytes.extend([0, 0]);
                    }
                }
                bytes.push(u8::from(*is_after));
            }
        }
    }

    /// Appends the scales of the numerics beside some cuts.
    pub(crate) fn put_scales(cuts: &[Cut], bytes: &mut Vec<u8>) {
        for cut in cuts {
            if let Cut::At(Element::Numeric(_, scale), _) = cut {
                bytes.extend(scale.0);
            }
        }
    }

    /// Reads what [`Cut::put_scales`] has written. A key has no such bytes.
    pub(crate) fn set_scales(cuts: &mut [Cut], bytes: &[u8]) {
        let mut scales = bytes.as_chunks().0.iter();
        for cut in cuts {
            if let Cut::At(Element::Numeric(_, scale), _) = cut
                && let Some(stored) = scales.next()
            {
                *scale = Scale(*stored);
            }
        }
    }

    pub(crate) fn take(kind: &RangeKind, bytes: &mut &[u8]) -> Option<Cut> {
        let element = match *bytes.split_off_first()? {
            BELOW_ALL => return Some(Cut::BelowAll),
            ABOVE_ALL => return Some(Cut::AboveAll),
            FINITE if has_bytes(&kind.element()) => {
                let mut value = Vec::new();
                loop {
                    let byte = *bytes.split_off_first()?;
                    if byte == 0 && *bytes.split_off_first()? == 0 {
                        break Element::Bytes(value);
                    }
                    value.push(byte);
                }
            }
            FINITE if kind.has_scales() => {
                let length = numeric::key_length(bytes)?;
                Element::Numeric(bytes.split_off(..length)?.to_vec(), Scale(numeric::ABOVE_ALL_SCALES))
            }
            FINITE => Element::Integer(i64::from_be_bytes(bytes.split_off(..8)?.try_into().ok()?) ^ i64::MIN),
            _ => return None,
        };
        Some(Cut::At(element, *bytes.split_off_first()? != 0))
    }
}

impl Range {
    /// Creates a range from its lower and upper bound, where `None` means unbounded. Fails with 22000 if the lower bound
    /// is greater than the upper bound.
    pub fn new(
        kind: &RangeKind,
        [lower, upper]: [Option<Element>; 2],
        is_inclusive: [bool; 2],
    ) -> Result<Range> {
        if upper.is_some() && lower > upper {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(Error::new(SqlState::DATA_EXCEPTION, message));
        }
        let lower = lower.map_or(Cut::BelowAll, |it| Cut::At(it, !is_inclusive[0]));
        let upper = upper.map_or(Cut::AboveAll, |it| Cut::At(it, is_inclusive[1]));
        if lower >= upper {
            return Ok(Range(None));
        }
        Ok(Range::between(&kind.canonical(lower)?, &kind.canonical(upper)?))
    }

    /// The elements between two canonical cuts.
    pub fn between(lower: &Cut, upper: &Cut) -> Range {
        Range((lower < upper).then(|| [lower.clone(), upper.clone()]))
    }

    /// The lower and the upper bound, where the range has them.
    pub fn bounds(&self) -> [Option<&Element>; 2] {
        self.0.as_ref().map_or([None; 2], |cuts| cuts.each_ref().map(Cut::element))
    }

    /// Whether the range includes its lower and its upper bound.
    pub fn is_inclusive(&self) -> [bool; 2] {
        [matches!(self.0, Some([Cut::At(_, false), _])), matches!(self.0, Some([_, Cut::At(_, true)]))]
    }

    /// The text form, given the texts of the bounds. The text for a missing bound is ignored.
    pub fn text(&self, bounds: [&str; 2]) -> String {
        if self.0.is_none() {
            return "empty".to_owned();
        }
        let [lower, upper] = [0, 1].map(|side| match bounds[side] {
            _ if self.bounds()[side].is_none() => String::new(),
            text if text.is_empty() || text.contains(|it| "\"\\()[], \t\n\x0b\x0c\r".contains(it)) => {
                format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\"\""))
            }
            text => text.to_owned(),
        });
        let [has_lower, has_upper] = self.is_inclusive();
        format!("{}{lower},{upper}{}", if has_lower { '[' } else { '(' }, if has_upper { ']' } else { ')' })
    }

    /// Reads the stored bytes, or a key.
    pub fn decode(kind: &RangeKind, mut bytes: &[u8]) -> Result<Range> {
        if bytes == [EMPTY] {
            return Ok(Range(None));
        }
        let mut cut = || Cut::take(kind, &mut bytes).ok_or_else(|| Error::corrupt("malformed range value"));
        let mut cuts = [cut()?, cut()?];
        Cut::set_scales(&mut cuts, bytes);
        Ok(Range(Some(cuts)))
    }

    /// The stored bytes without the scales, which equal ranges share.
    pub fn key(&self) -> Vec<u8> {
        let Some(cuts) = &self.0 else { return vec![EMPTY] };
        let mut bytes = Vec::new();
        cuts.iter().for_each(|cut| cut.put(&mut bytes));
        bytes
    }

    /// The stored bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.key();
        Cut::put_scales(self.0.as_slice().as_flattened(), &mut bytes);
        bytes
    }
}
