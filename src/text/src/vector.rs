//! `tsvector` values and their carrier, the byte string in which they are stored and passed between functions.
//!
//! A carrier is read in place, and carriers compare bytewise as PostgreSQL compares the values. The empty vector has no bytes.
//! Numbers are big-endian.
//!
//! | bytes | contents |
//! |---|---|
//! | 4 | The size that the value has in PostgreSQL, which sorts by it first. |
//! | 4 | The number of entries. |
//! | each entry | 0 if it has positions and 1 if not, the lexeme, and a zero byte. With positions, 256 minus their number in one byte, and the complement of each [`Position`] in two. |
//! | 2 or 4 for each entry | The offsets of the entries. They take four bytes if the carrier is longer than 65,535. |

mod edit;
mod forms;

use crate::quoting::VALUE_BYTES_MAX;
use quiver_base::{Error, Result, SqlState};
use std::cmp::Ordering;

/// Later words of a document all have this position.
pub(crate) const POSITION_MAX: u16 = (1 << 14) - 1;
/// The greatest number of positions that a lexeme can have.
pub(crate) const POSITIONS_MAX: usize = 256;

const HEADER_BYTES: usize = 8;

/// The label of a position, from the least important to the most important.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Weight {
    /// The default, which the text form omits.
    D = 0,
    /// The third weight.
    C,
    /// The second weight.
    B,
    /// The highest weight.
    A,
}

impl Weight {
    /// The weights in the order of their numbers.
    pub(crate) const ALL: [Weight; 4] = [Weight::D, Weight::C, Weight::B, Weight::A];

    /// The weight with this letter, in either case.
    pub fn from_letter(letter: u8) -> Option<Weight> {
        Self::ALL.into_iter().find(|it| it.letter() == char::from(letter.to_ascii_uppercase()))
    }

    /// The letter in upper case.
    pub fn letter(self) -> char {
        char::from(b'D' - self as u8)
    }
}

/// An occurrence of a lexeme: its number in the high 14 bits, and its weight in the low two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(u16);

impl Position {
    /// A position whose number is capped at the greatest one.
    pub(crate) fn new(number: usize, weight: Weight) -> Position {
        Position((number.min(usize::from(POSITION_MAX)) as u16) << 2 | weight as u16)
    }

    /// The number of the word in its document, from 1.
    #[inline]
    pub fn number(self) -> u16 {
        self.0 >> 2
    }

    /// The weight.
    #[inline]
    pub fn weight(self) -> Weight {
        Weight::ALL[usize::from(self.0 & 3)]
    }
}

/// A lexeme of a vector with its positions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Entry<'a> {
    lexeme: &'a [u8],
    positions: &'a [[u8; 2]],
}

impl<'a> Entry<'a> {
    /// The lexeme.
    pub fn lexeme(self) -> &'a str {
        str::from_utf8(self.lexeme).unwrap_or("\u{fffd}")
    }

    /// The bytes of the lexeme.
    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        self.lexeme
    }

    /// The positions in ascending order. A stripped entry has none.
    #[inline]
    pub fn positions(self) -> impl ExactSizeIterator<Item = Position> + Clone + use<'a> {
        self.positions.iter().map(|bytes| Position(!u16::from_be_bytes(*bytes)))
    }

    pub(crate) fn is_stripped(self) -> bool {
        self.positions.is_empty()
    }

    /// Reads the entry at the start of `bytes`, and returns its size too.
    fn read(bytes: &'a [u8]) -> Option<(Entry<'a>, usize)> {
        let (stripped, rest) = bytes.split_first()?;
        let (lexeme, rest) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
        if *stripped != 0 {
            return Some((Entry { lexeme, positions: &[] }, lexeme.len() + 2));
        }
        let position_bytes = 2 * (POSITIONS_MAX - usize::from(*rest.get(1)?));
        let (positions, _) = rest.get(2..2 + position_bytes)?.as_chunks();
        Some((Entry { lexeme, positions }, lexeme.len() + 3 + position_bytes))
    }
}

/// A view of the carrier of a `tsvector`. It displays as the text form.
#[derive(Clone, Copy, Debug)]
pub struct Vector<'a> {
    carrier: &'a [u8],
    offsets: &'a [u8],
    len: usize,
}

impl<'a> Vector<'a> {
    /// Takes constant time. Damaged bytes give wrong entries, but no panic.
    #[inline]
    pub fn new(carrier: &'a [u8]) -> Vector<'a> {
        let count =
            carrier.first_chunk::<HEADER_BYTES>().map_or(0, |header| u64::from_be_bytes(*header) as u32);
        let len = count as usize;
        match carrier.len().checked_sub(len * offset_bytes(carrier.len())) {
            Some(start) => Vector { carrier, offsets: &carrier[start..], len },
            None => Vector { carrier, offsets: &[], len: 0 },
        }
    }

    /// The number of distinct lexemes.
    pub fn len(self) -> usize {
        self.len
    }

    /// Whether the vector has no lexemes.
    pub fn is_empty(self) -> bool {
        self.len == 0
    }

    /// The entries in the byte order of their lexemes.
    pub fn entries(self) -> impl Iterator<Item = Entry<'a>> {
        (0..self.len).map(move |index| self.entry(index))
    }

    /// The entry of a lexeme.
    pub fn find(self, lexeme: &[u8]) -> Option<Entry<'a>> {
        self.search(lexeme).ok().map(|index| self.entry(index))
    }

    /// The indexes of the entries that equal a lexeme, or that begin with it.
    pub(crate) fn matching(self, lexeme: &[u8], prefix: bool) -> std::ops::Range<usize> {
        match self.search(lexeme) {
            Ok(start) | Err(start) if prefix => {
                let count = (start..self.len)
                    .take_while(|index| self.entry(*index).lexeme.starts_with(lexeme))
                    .count();
                start..start + count
            }
            Ok(index) => index..index + 1,
            Err(_) => 0..0,
        }
    }

    pub(crate) fn entry(self, index: usize) -> Entry<'a> {
        self.carrier.get(self.offset(index)..).and_then(Entry::read).unwrap_or_default().0
    }

    #[inline]
    fn offset(self, index: usize) -> usize {
        match offset_bytes(self.carrier.len()) {
            2 => usize::from(u16::from_be_bytes(self.offsets.as_chunks().0[index])),
            _ => u32::from_be_bytes(self.offsets.as_chunks().0[index]) as usize,
        }
    }

    fn search(self, lexeme: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = low.midpoint(high);
            match compare_terminated(self.carrier.get(self.offset(middle) + 1..).unwrap_or_default(), lexeme)
            {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }
}

#[inline]
fn offset_bytes(carrier_bytes: usize) -> usize {
    if carrier_bytes > usize::from(u16::MAX) { 4 } else { 2 }
}

/// Compares a lexeme that ends with a zero byte, without finding its end first. Most differ in their first byte.
#[inline]
fn compare_terminated(stored: &[u8], lexeme: &[u8]) -> Ordering {
    for (a, b) in stored.iter().zip(lexeme) {
        if a != b {
            return a.cmp(b);
        }
    }
    stored.get(lexeme.len()).map_or(Ordering::Less, |next| next.cmp(&0))
}

/// Appends a carrier to a buffer.
pub(crate) struct Writer<'o> {
    out: &'o mut Vec<u8>,
    start: usize,
    count: usize,
    /// The size of the lexemes and positions in PostgreSQL's layout.
    data_bytes: usize,
}

impl<'o> Writer<'o> {
    pub(crate) fn new(out: &'o mut Vec<u8>) -> Writer<'o> {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        Writer { out, start, count: 0, data_bytes: 0 }
    }

    /// Adds an entry. Lexemes and positions must come in ascending order.
    pub(crate) fn push(&mut self, lexeme: &[u8], positions: impl IntoIterator<Item = Position>) {
        let entry = self.out.len();
        self.out.push(0);
        // SQL text has no zero bytes, and one here would end the lexeme.
        self.out.extend(lexeme.iter().map(|byte| (*byte).max(1)));
        self.out.extend_from_slice(&[0, 0]);
        let first_position = self.out.len();
        for position in positions.into_iter().take(POSITIONS_MAX) {
            self.out.extend_from_slice(&(!position.0).to_be_bytes());
        }
        let position_bytes = self.out.len() - first_position;
        self.count += 1;
        self.data_bytes += lexeme.len();
        if position_bytes == 0 {
            self.out[entry] = 1;
            self.out.pop();
        } else {
            self.out[first_position - 1] = (POSITIONS_MAX - position_bytes / 2) as u8;
            self.data_bytes = self.data_bytes.next_multiple_of(2) + 2 + position_bytes;
        }
    }

    /// Completes the carrier. After an error, the buffer is as it was at first.
    pub(crate) fn finish(self) -> Result<()> {
        let Writer { out, start, count, data_bytes } = self;
        if count == 0 || data_bytes > VALUE_BYTES_MAX {
            out.truncate(start);
            return if count == 0 { Ok(()) } else { Err(too_long(data_bytes)) };
        }
        let header = ((HEADER_BYTES + 4 * count + data_bytes) as u64) << 32 | count as u64;
        out[start..start + HEADER_BYTES].copy_from_slice(&header.to_be_bytes());
        let width = offset_bytes(out.len() - start + 2 * count);
        let mut offset = HEADER_BYTES;
        for _ in 0..count {
            let (_, size) = Entry::read(&out[start + offset..]).expect("the entry has just been written");
            out.extend_from_slice(&(offset as u32).to_be_bytes()[4 - width..]);
            offset += size;
        }
        Ok(())
    }
}

fn too_long(bytes: usize) -> Error {
    let message = format!("string is too long for tsvector ({bytes} bytes, max {VALUE_BYTES_MAX} bytes)");
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}
