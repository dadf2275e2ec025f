//! The range types: the built-in ones, and those of CREATE TYPE … AS RANGE.

use crate::SqlType;
use serde::{Deserialize, Serialize};

/// A range type, together with the type of its multiranges.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[allow(missing_docs)] // the built-in types are named after their elements
pub enum RangeKind {
    Int4,
    Int8,
    Numeric,
    Date,
    Timestamp,
    Timestamptz,
    Defined(Box<DefinedRange>),
}

/// A user-defined range type. Its oid encodes the subtype, so that polymorphic calls are resolved without the catalog. The
/// next three oids are those of its arrays, its multiranges and their arrays.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefinedRange {
    /// The oid of the range type.
    pub oid: u32,
    /// The names of the range type and of the multirange type, as statements spell them.
    pub names: [String; 2],
}

/// Stored oids refer to positions in this list, so a new subtype goes at its end.
#[rustfmt::skip]
static SUBTYPES: [SqlType; 17] = {
    use SqlType::*;
    [
        Int2, Int4, Int8, Numeric(None), Float4, Float8, Money, Date, Time(None), Timetz(None), Timestamp(None), Timestamptz(None),
        Text, Varchar(None), Bytea, Uuid, Inet,
    ]
};
const SUBTYPES_MAX: u32 = 32;
const OIDS_PER_TYPE: u32 = 4;

impl DefinedRange {
    /// The oids of all such types.
    pub const OIDS: std::ops::Range<u32> = 1 << 28..1 << 29;

    /// An oid for a range type, from a fresh number; `None` if the subtype is not supported.
    pub fn new_oid(number: u32, subtype: &SqlType) -> Option<u32> {
        let place = SUBTYPES.iter().position(|it| it == subtype)? as u32;
        let block = number.wrapping_mul(SUBTYPES_MAX * OIDS_PER_TYPE) % (Self::OIDS.end - Self::OIDS.start);
        Some(Self::OIDS.start + block + place * OIDS_PER_TYPE)
    }

    /// The oids of the range type and the multirange type, if an oid is one of the two.
    pub fn pair(oid: u32) -> Option<[u32; 2]> {
        (Self::OIDS.contains(&oid) && oid.is_multiple_of(2)).then_some([oid & !2, oid | 2])
    }

    /// The type of the bounds of the range type or multirange type with an oid.
    pub fn subtype(oid: u32) -> SqlType {
        SUBTYPES.get((oid / OIDS_PER_TYPE % SUBTYPES_MAX) as usize).cloned().unwrap_or(SqlType::Unknown)
    }

    /// The range type or the multirange type with an oid.
    pub fn sql_type(oid: u32, names: [String; 2]) -> Option<SqlType> {
        let [range, _] = Self::pair(oid)?;
        let kind = RangeKind::Defined(Box::new(DefinedRange { oid: range, names }));
        Some(if oid == range { SqlType::Range(kind) } else { SqlType::Multirange(kind) })
    }

    /// The field metadata of the range type or of the multirange type, whichever has this oid.
    pub(crate) fn metadata(&self, oid: u32) -> String {
        format!("range\0{oid}\0{}\0", self.names.join("\0"))
    }

    pub(crate) fn from_metadata(text: &str) -> Option<SqlType> {
        let mut parts = text.strip_prefix("range\0")?.split('\0');
        Self::sql_type(parts.next()?.parse().ok()?, [parts.next()?.to_owned(), parts.next()?.to_owned()])
    }
}

impl SqlType {
    /// The oid and the definition of a user-defined range type or multirange type.
    pub fn defined_range(&self) -> Option<(u32, &DefinedRange)> {
        match self {
            SqlType::Range(RangeKind::Defined(it)) => Some((it.oid, it)),
            SqlType::Multirange(RangeKind::Defined(it)) => Some((it.oid + 2, it)),
            _ => None,
        }
    }
}

impl RangeKind {
    /// The built-in range types.
    pub const ALL: [RangeKind; 6] =
        [Self::Int4, Self::Int8, Self::Numeric, Self::Date, Self::Timestamp, Self::Timestamptz];

    /// The name of the type.
    pub fn name(&self) -> &str {
        match self {
            Self::Int4 => "int4range",
            Self::Int8 => "int8range",
            Self::Numeric => "numrange",
            Self::Date => "daterange",
            Self::Timestamp => "tsrange",
            Self::Timestamptz => "tstzrange",
            Self::Defined(it) => &it.names[0],
        }
    }

    /// The name of the type of its multiranges.
    pub fn multirange_name(&self) -> &str {
        match self {
            Self::Int4 => "int4multirange",
            Self::Int8 => "int8multirange",
            Self::Numeric => "nummultirange",
            Self::Date => "datemultirange",
            Self::Timestamp => "tsmultirange",
            Self::Timestamptz => "tstzmultirange",
            Self::Defined(it) => &it.names[1],
        }
    }

    /// The type of the bounds.
    pub fn element(&self) -> SqlType {
        match self {
            Self::Int4 => SqlType::Int4,
            Self::Int8 => SqlType::Int8,
            Self::Numeric => SqlType::Numeric(None),
            Self::Date => SqlType::Date,
            Self::Timestamp => SqlType::Timestamp(None),
            Self::Timestamptz => SqlType::Timestamptz(None),
            Self::Defined(it) => DefinedRange::subtype(it.oid),
        }
    }

    /// Whether the bounds are numerics, so that equal ranges can be stored differently.
    pub fn has_scales(&self) -> bool {
        matches!(self.element(), SqlType::Numeric(_))
    }
}
