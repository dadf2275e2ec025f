//! The list of each row, which cold lists store at their end. A filtered search learns from it which lists hold its rows.

use crate::{Mapped, RowSet};
use quiver_base::{Error, Result};

/// The bits of an entry. A file with this section has at most √rows lists, and one more number marks the rows that are in none.
fn entry_bits(rows: u32) -> usize {
    rows.isqrt().max(1).ilog2() as usize + 1
}

/// The section for `rows` rows, of which `listed` are in the lists `owners`.
pub(super) fn encode(rows: u32, listed: &[u32], owners: &[u32]) -> Vec<u8> {
    let (mut bytes, bits) = (vec![0; ListOwners::bytes_of(rows) as usize], entry_bits(rows));
    for (row, owner) in listed.iter().zip(owners) {
        let bit = *row as usize * bits;
        let shifted = ((owner + 1) << (bit % 8)).to_le_bytes();
        bytes[bit / 8..].iter_mut().zip(shifted).for_each(|(byte, more)| *byte |= more);
    }
    let end = bytes.len() - 4;
    let checksum = crc32c::crc32c(&bytes[..end]);
    bytes[end..].copy_from_slice(&checksum.to_le_bytes());
    bytes
}

/// The verified section.
#[derive(Clone, Debug)]
pub struct ListOwners {
    bytes: Mapped,
    bits: usize,
}

impl ListOwners {
    /// Returns the size in bytes of the section for a segment with this number of rows.
    pub fn bytes_of(rows: u32) -> u64 {
        ((rows as usize * entry_bits(rows)).div_ceil(8) + 4).next_multiple_of(64) as u64
    }

    /// Verifies the section.
    pub fn open(bytes: Mapped, rows: u32) -> Result<ListOwners> {
        match bytes.split_last_chunk() {
            Some((entries, checksum)) if crc32c::crc32c(entries).to_le_bytes() == *checksum => {
                Ok(ListOwners { bytes, bits: entry_bits(rows) })
            }
            _ => Err(Error::corrupt("cold lists: checksum mismatch in the map from rows to lists")),
        }
    }

    /// The number of allowed rows in each list.
    pub(super) fn counts(&self, allowed: &RowSet) -> Vec<u32> {
        let mut counts = vec![0; 1 << self.bits];
        for bit in allowed.iter().map(|row| row as usize * self.bits) {
            let word = self
                .bytes
                .get(bit / 8..)
                .and_then(<[u8]>::first_chunk)
                .map_or(0, |it| u32::from_le_bytes(*it));
            counts[(word >> (bit % 8)) as usize & ((1 << self.bits) - 1)] += 1;
        }
        counts.split_off(1)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn allowed_rows_are_counted_by_list() {
        for rows in [2u32, 63, 64, 1000, 70_000] {
            let listed: Vec<u32> = (0..rows).filter(|row| row % 7 != 0).collect();
            let owners: Vec<u32> = listed.iter().map(|row| row % rows.isqrt()).collect();
            let mut bytes = encode(rows, &listed, &owners);
            let allowed = RowSet::from_fn(rows, |row| row % 5 != 2);
            let mut counts = ListOwners::open(Mapped::from_bytes(&bytes), rows).unwrap().counts(&allowed);
            for (row, owner) in listed.iter().zip(owners) {
                counts[owner as usize] -= u32::from(allowed.contains(*row));
            }
            assert!(counts.iter().all(|count| *count == 0));
            bytes[0] ^= 1;
            assert!(ListOwners::open(Mapped::from_bytes(&bytes), rows).is_err());
        }
    }
}
