//! Variable-length integers, checksums and bounds-checked reading for the pieces of a BM25 file.

use quiver_base::{Error, Result};

/// The size of the CRC32C that ends a piece.
pub(super) const CHECKSUM_BYTES: usize = 4;

#[cold]
pub(super) fn damaged(what: &str) -> Error {
    Error::corrupt(format!("BM25 index: {what}"))
}

/// Appends a number in groups of seven bits, the lowest first.
#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends a posting as the number of rows skipped before it and its frequency. The usual frequency of 1 takes one bit.
#[inline]
pub(super) fn put_posting(out: &mut Vec<u8>, skipped: u32, frequency: u32) {
    put_varint(out, u64::from(skipped) << 1 | u64::from(frequency == 1));
    if frequency != 1 {
        put_varint(out, frequency.into());
    }
}

/// Ends a piece with its checksum.
pub(super) fn seal(piece: &mut Vec<u8>) {
    let checksum = crc32c::crc32c(piece);
    piece.extend_from_slice(&checksum.to_le_bytes());
}

/// Compares a piece with the checksum at its end.
pub(super) fn check_seal(piece: &[u8], what: &str) -> Result<()> {
    match piece.split_last_chunk() {
        Some((body, checksum)) if crc32c::crc32c(body) == u32::from_le_bytes(*checksum) => Ok(()),
        _ => Err(damaged(&format!("checksum mismatch in {what}"))),
    }
}

/// The bytes of a piece that have not been read yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Input<'a>(pub(super) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(super) fn bytes(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(|| damaged("a section is truncated"))
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk().ok_or_else(|| damaged("a section is truncated"))?;
        self.0 = rest;
        Ok(*array)
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64> {
        self.array().map(u64::from_le_bytes)
    }

    #[inline]
    pub(super) fn varint(&mut self) -> Result<u64> {
        let (mut value, mut shift) = (0, 0);
        while shift < u64::BITS {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
            shift += 7;
        }
        Err(damaged("a number is too long"))
    }

    /// Reads a posting that [`put_posting`] wrote.
    #[inline]
    pub(super) fn posting(&mut self) -> Result<(u32, u32)> {
        let first = self.varint()?;
        let frequency = if first & 1 == 1 { 1 } else { self.varint()? as u32 };
        Ok(((first >> 1) as u32, frequency))
    }
}
