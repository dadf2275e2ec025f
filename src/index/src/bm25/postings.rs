//! The postings of one term: the rows that contain it, in ascending order, and its frequency in each.
//!
//! ```text
//! fewer than 128 postings:  varints
//! otherwise:                last row of each block | offset and impacts of each block | blocks
//! a full block:             bits of a row | bits of a frequency | packed rows | packed frequencies - 1
//! a shorter last block:     varints
//! ```

use super::encoding::{Input, damaged, put_posting};
use super::impacts::{self, IMPACTS_BYTES};
use bitpacking::{BitPacker, BitPacker4x};
use quiver_base::{Error, Result, SqlState};

/// The postings of a full block.
pub(super) const BLOCK: usize = BitPacker4x::BLOCK_LEN;
const OFFSET_BYTES: usize = 4;
const ENTRY_BYTES: usize = OFFSET_BYTES + IMPACTS_BYTES;

/// A row and the frequency of a term in it.
pub(super) type Posting = (u32, u32);

/// Replaces the contents of `out` with the encoding of postings that ascend by row. `lengths` has the length of each row's text.
pub(super) fn encode(
    postings: &[Posting],
    lengths: &[u32],
    average_length: f64,
    out: &mut Vec<u8>,
) -> Result<()> {
    out.clear();
    if postings.len() < BLOCK {
        put_varints(postings, None, out);
        return Ok(());
    }
    let blocks = postings.len().div_ceil(BLOCK);
    let (entries_start, blocks_start) = (blocks * 4, blocks * (4 + ENTRY_BYTES));
    out.resize(blocks_start, 0);
    let mut previous = None;
    for (at, block) in postings.chunks(BLOCK).enumerate() {
        let offset = u32::try_from(out.len() - blocks_start).map_err(|_| {
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a term has too many postings for one segment")
        })?;
        let last = block[block.len() - 1].0;
        out[at * 4..][..4].copy_from_slice(&last.to_le_bytes());
        let pairs = block.iter().map(|(row, frequency)| (*frequency, lengths[*row as usize]));
        let entry = &mut out[entries_start + at * ENTRY_BYTES..][..ENTRY_BYTES];
        entry[..OFFSET_BYTES].copy_from_slice(&offset.to_le_bytes());
        entry[OFFSET_BYTES..].copy_from_slice(&impacts::encode(pairs, average_length));
        match block.try_into() {
            Ok(full) => put_packed(full, previous, out),
            Err(_) => put_varints(block, previous, out),
        }
        previous = Some(last);
    }
    Ok(())
}

fn put_varints(postings: &[Posting], previous: Option<u32>, out: &mut Vec<u8>) {
    let mut next = previous.map_or(0, |row| row + 1);
    for (row, frequency) in postings {
        put_posting(out, row - next, *frequency);
        next = row + 1;
    }
}

fn put_packed(postings: &[Posting; BLOCK], previous: Option<u32>, out: &mut Vec<u8>) {
    let (rows, repeats) =
        (postings.map(|(row, _)| row), postings.map(|(_, frequency)| frequency.wrapping_sub(1)));
    let (packer, mut packed) = (BitPacker4x::new(), [0; BLOCK * 4]);
    let (row_bits, repeat_bits) =
        (packer.num_bits_strictly_sorted(previous, &rows), packer.num_bits(&repeats));
    out.extend_from_slice(&[row_bits, repeat_bits]);
    let size = packer.compress_strictly_sorted(previous, &rows, &mut packed, row_bits);
    out.extend_from_slice(&packed[..size]);
    let size = packer.compress(&repeats, &mut packed, repeat_bits);
    out.extend_from_slice(&packed[..size]);
}

/// The encoded postings of a term.
#[derive(Clone, Copy, Debug)]
pub(super) struct Postings<'a> {
    /// How many rows contain the term, dead ones included.
    pub(super) count: u32,
    /// Empty, like `entries`, if there are fewer postings than fill a block.
    last_rows: &'a [[u8; 4]],
    entries: &'a [[u8; ENTRY_BYTES]],
    blocks: &'a [u8],
}

impl<'a> Postings<'a> {
    pub(super) fn new(count: u32, bytes: &'a [u8]) -> Result<Postings<'a>> {
        let listed = if (count as usize) < BLOCK { 0 } else { (count as usize).div_ceil(BLOCK) };
        let mut input = Input(bytes);
        let last_rows = input.bytes(listed * 4)?.as_chunks().0;
        let entries = input.bytes(listed * ENTRY_BYTES)?.as_chunks().0;
        Ok(Postings { count, last_rows, entries, blocks: input.0 })
    }

    /// The number of blocks.
    #[inline]
    pub(super) fn blocks(&self) -> usize {
        (self.count as usize).div_ceil(BLOCK)
    }

    /// An upper bound of the rows in a block.
    #[inline]
    pub(super) fn last_row(&self, block: usize) -> u32 {
        self.last_rows.get(block).map_or(u32::MAX, |row| u32::from_le_bytes(*row))
    }

    /// The impacts of a block. A term with fewer postings than fill a block has none.
    #[inline]
    pub(super) fn impacts(&self, block: usize) -> Option<&'a [u8]> {
        self.entries.get(block).map(|entry| &entry[OFFSET_BYTES..])
    }

    /// The only block that may contain a row, if there is one.
    pub(super) fn block_of(&self, row: u32) -> Option<usize> {
        let block = self.last_rows.partition_point(|last| u32::from_le_bytes(*last) < row);
        (block < self.blocks()).then_some(block)
    }
}

/// One decoded block of a term's postings.
pub(super) struct Block<'a> {
    /// The places after the last posting hold `u32::MAX`.
    rows: [u32; BLOCK],
    /// The frequencies minus one.
    repeats: [u32; BLOCK],
    len: usize,
    number: Option<usize>,
    /// The frequencies and their width in bits, until they are unpacked. Most look-ups of a row do not need them.
    packed: Option<(&'a [u8], u8)>,
    packer: BitPacker4x,
}

impl<'a> Block<'a> {
    pub(super) fn new() -> Block<'a> {
        let packer = BitPacker4x::new();
        Block { rows: [u32::MAX; BLOCK], repeats: [0; BLOCK], len: 0, number: None, packed: None, packer }
    }

    /// Forgets the block, so that one of another term can be loaded.
    pub(super) fn clear(&mut self) {
        self.number = None;
    }

    /// Decodes the rows of a block, unless it is the loaded one.
    #[inline]
    pub(super) fn load(&mut self, postings: &Postings<'a>, number: usize) -> Result<()> {
        if self.number == Some(number) { Ok(()) } else { self.decode(postings, number) }
    }

    fn decode(&mut self, postings: &Postings<'a>, number: usize) -> Result<()> {
        let mut input = Input(postings.blocks);
        if let Some(entry) = postings.entries.get(number) {
            input.bytes(Input(entry).u32()? as usize)?;
        }
        let previous = number.checked_sub(1).map(|before| postings.last_row(before));
        self.len = (postings.count as usize).saturating_sub(number * BLOCK).min(BLOCK);
        if self.len == BLOCK {
            let [row_bits, repeat_bits] = input.array()?;
            if row_bits.max(repeat_bits) > 32 {
                return Err(damaged("a block has too many bits"));
            }
            let rows = input.bytes(BitPacker4x::compressed_block_size(row_bits))?;
            self.packer.decompress_strictly_sorted(previous, rows, &mut self.rows, row_bits);
            self.packed = Some((input.bytes(BitPacker4x::compressed_block_size(repeat_bits))?, repeat_bits));
        } else {
            let mut row = previous.unwrap_or(u32::MAX);
            for at in 0..self.len {
                let (skipped, frequency) = input.posting()?;
                row = row.wrapping_add(1).wrapping_add(skipped);
                (self.rows[at], self.repeats[at]) = (row, frequency.wrapping_sub(1));
            }
            self.rows[self.len..].fill(u32::MAX);
            self.packed = None;
        }
        self.number = Some(number);
        Ok(())
    }

    /// The rows of the block.
    #[inline]
    pub(super) fn rows(&self) -> &[u32] {
        &self.rows[..self.len]
    }

    /// The number of postings before a row.
    #[inline]
    pub(super) fn rank(&self, row: u32) -> usize {
        self.rows.partition_point(|other| *other < row)
    }

    /// The place of a row's posting, if it has one.
    #[inline]
    pub(super) fn find(&self, row: u32) -> Option<usize> {
        let at = self.rank(row);
        (self.rows.get(at) == Some(&row)).then_some(at)
    }

    /// The frequency at a place.
    #[inline]
    pub(super) fn frequency(&mut self, at: usize) -> u32 {
        self.unpack();
        self.repeats[at].wrapping_add(1)
    }

    /// The postings from place `start` to before place `end`.
    #[inline]
    pub(super) fn postings(&mut self, start: usize, end: usize) -> impl Iterator<Item = Posting> {
        self.unpack();
        let places = start.min(end).min(self.len)..end.min(self.len);
        let repeats = &self.repeats[places.clone()];
        self.rows[places].iter().zip(repeats).map(|(row, repeats)| (*row, repeats.wrapping_add(1)))
    }

    #[inline]
    fn unpack(&mut self) {
        if let Some((packed, bits)) = self.packed.take() {
            self.packer.decompress(packed, &mut self.repeats, bits);
        }
    }
}
