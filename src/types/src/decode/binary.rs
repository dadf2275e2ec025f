//! Reads fixed-size words and numerics in binary form, with PostgreSQL's error messages for malformed values.

use quiver_base::numeric::{Numeric, Rounding};
use quiver_base::{Error, Result, SqlState};

/// 08P01: the value ends too early.
pub(super) fn too_short() -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, "insufficient data left in message")
}

/// 22P03: the value is longer than its type.
pub(super) fn wrong_format() -> Error {
    Error::new(SqlState::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
}

/// Whether the type that an array or a row names for a value contradicts the expected one. Only built-in types have the same oid
/// in every database, so other oids prove nothing about data that another server or database has written.
pub(super) fn is_other_type(found: u32, wanted: u32) -> bool {
    const BUILT_IN_OIDS_END: u32 = 10_000;
    found != wanted && found.max(wanted) < BUILT_IN_OIDS_END
}

/// All of a value as a word of N bytes.
pub(super) fn word<const N: usize>(bytes: &[u8]) -> Result<[u8; N]> {
    match bytes.len() {
        length if length < N => Err(too_short()),
        length if length > N => Err(wrong_format()),
        _ => bytes.try_into().map_err(|_| wrong_format()),
    }
}

/// Reads words off the front.
#[derive(Debug)]
pub(super) struct Reader<'a> {
    bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Reader { bytes }
    }

    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(count).ok_or_else(too_short)?;
        self.bytes = rest;
        Ok(taken)
    }

    pub(super) fn i16(&mut self) -> Result<i16> {
        Ok(i16::from_be_bytes(word(self.take(2)?)?))
    }

    pub(super) fn u16(&mut self) -> Result<u16> {
        Ok(u16::from_be_bytes(word(self.take(2)?)?))
    }

    pub(super) fn i32(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(word(self.take(4)?)?))
    }

    pub(super) fn i64(&mut self) -> Result<i64> {
        Ok(i64::from_be_bytes(word(self.take(8)?)?))
    }

    /// Fails if something is left.
    pub(super) fn end(&self) -> Result<()> {
        if self.bytes.is_empty() { Ok(()) } else { Err(wrong_format()) }
    }
}

/// numeric: groups of four decimal digits.
pub(super) fn read_numeric(bytes: &[u8]) -> Result<Numeric> {
    let mut reader = Reader::new(bytes);
    let count = reader.u16()?;
    let weight = i64::from(reader.i16()?);
    let sign = reader.u16()?;
    let display_scale = i32::from(reader.u16()?);
    let invalid = |what: &str| {
        Error::new(
            SqlState::INVALID_BINARY_REPRESENTATION,
            format!("invalid {what} in external \"numeric\" value"),
        )
    };
    let special = match sign {
        0 | 0x4000 => None,
        0xC000 => Some(Numeric::NaN),
        0xD000 | 0xF000 => Some(Numeric::infinity(sign == 0xF000)),
        _ => return Err(invalid("sign")),
    };
    if display_scale > 0x3fff {
        return Err(invalid("scale"));
    }
    let mut digits = String::with_capacity(usize::from(count) * 4);
    for _ in 0..count {
        let group = reader.i16()?;
        if !(0..10_000).contains(&group) {
            return Err(invalid("digit"));
        }
        digits.push_str(&format!("{group:04}"));
    }
    reader.end()?;
    // The last group's last digit stands 4 * (count - 1 - weight) places after the point.
    let scale = 4 * (i64::from(count) - 1 - weight);
    let minus = if sign == 0x4000 { "-" } else { "" };
    let number = || format!("{minus}0{digits}e{}", -scale).parse::<Numeric>();
    special.map_or_else(|| Ok(number()?.rounded(display_scale, Rounding::Truncate)), Ok)
}
