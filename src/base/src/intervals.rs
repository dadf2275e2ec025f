//! The modifier of an interval type: the fields and the precision in `interval day to second(2)`.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A field of an interval. The fields are ordered from the largest to the smallest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[allow(missing_docs)] // the names are SQL's
pub enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}

/// Each field with its name and its bit in PostgreSQL's type modifier, in the order of the variants.
const FIELDS: [(IntervalField, &str, i32); 6] = [
    (IntervalField::Year, "year", 1 << 18),
    (IntervalField::Month, "month", 1 << 17),
    (IntervalField::Day, "day", 1 << 19),
    (IntervalField::Hour, "hour", 1 << 26),
    (IntervalField::Minute, "minute", 1 << 27),
    (IntervalField::Second, "second", 1 << 28),
];

/// The bits of PostgreSQL's type modifier that hold the fields. All are set if the type names none.
const FIELD_BITS: i32 = 0x7fff_0000;

/// The bits of PostgreSQL's type modifier that hold the precision. All are set if the type names none.
const PRECISION_BITS: i32 = 0xffff;

impl IntervalField {
    /// The field's name in lower case.
    pub fn name(self) -> &'static str {
        FIELDS[self as usize].1
    }
}

/// The fields that an interval type names. The last one is the unit of a bare number, and smaller fields are dropped from
/// every value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IntervalFields {
    /// The largest field.
    pub first: IntervalField,
    /// The smallest field.
    pub last: IntervalField,
}

impl IntervalFields {
    /// Parses `day` or `day to second`, in any case.
    pub fn parse(text: &str) -> Option<IntervalFields> {
        let text = text.to_ascii_lowercase();
        let (first, last) = text.split_once(" to ").unwrap_or((&text, &text));
        let field = |name: &str| FIELDS.iter().find(|field| field.1 == name).map(|field| field.0);
        Some(IntervalFields { first: field(first)?, last: field(last)? })
    }

    fn bits(self) -> i32 {
        FIELDS.iter().filter(|field| (self.first..=self.last).contains(&field.0)).map(|field| field.2).sum()
    }
}

impl fmt::Display for IntervalFields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.first == self.last {
            true => f.write_str(self.first.name()),
            false => write!(f, "{} to {}", self.first.name(), self.last.name()),
        }
    }
}

/// The fields and the precision of an interval type. At least one of them is present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IntervalModifier {
    pub(crate) fields: Option<IntervalFields>,
    pub(crate) precision: Option<u8>,
}

impl IntervalModifier {
    /// The modifier of a type; `None` for a plain `interval`.
    pub fn new(fields: Option<IntervalFields>, precision: Option<u8>) -> Option<IntervalModifier> {
        (fields.is_some() || precision.is_some()).then_some(IntervalModifier { fields, precision })
    }

    /// The modifier as `pg_attribute.atttypmod` shows it.
    pub fn packed(self) -> i32 {
        self.fields.map_or(FIELD_BITS, IntervalFields::bits)
            | self.precision.map_or(PRECISION_BITS, i32::from)
    }

    /// The inverse of [`IntervalModifier::packed`].
    pub fn unpacked(packed: i32) -> Option<IntervalModifier> {
        let named = || FIELDS.iter().filter(|field| packed & field.2 != 0).map(|field| field.0);
        let fields = named().min().zip(named().max()).filter(|_| packed & FIELD_BITS != FIELD_BITS);
        let precision = u8::try_from(packed & PRECISION_BITS).ok();
        IntervalModifier::new(fields.map(|(first, last)| IntervalFields { first, last }), precision)
    }
}

/// Writes what follows the word `interval`.
impl fmt::Display for IntervalModifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(fields) = self.fields {
            write!(f, " {fields}")?;
        }
        self.precision.map_or(Ok(()), |precision| write!(f, "({precision})"))
    }
}
