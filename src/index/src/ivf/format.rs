//! The file format of an IVFFlat index: the offsets of its parts, and their checksums.
//!
//! ```text
//! header 64 bytes | centres, lists × dim f32 | starts, (lists + 1) u32 | origin, dim f32 | list | list | … | owners
//! a list: rows u32 each | checksums u32 each | codes | padding | crc32c
//! ```
//! Each part is padded to 64 bytes. List `i` has `starts[i + 1] - starts[i]` rows in ascending order, and an empty list takes no
//! bytes. Everything before the first list is the *head*, which gives the offset of every list. Each list has its own checksum.

use super::codes::ListCoder;
use super::owners::ListOwners;
use crate::mapped::{as_bytes, as_numbers};
use crate::rabitq::{BITS_MAX, Coder};
use crate::{Mapped, Metric};
use quiver_base::{Error, Result};
use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"QVIVFLAT";
const VERSION: u32 = 2;
/// The version of cold lists, which releases that support only version 2 refuse to open.
const VERSION_WITH_OWNERS: u32 = 3;
const HEADER_BYTES: usize = 64;
const ALIGN: usize = 64;
const CHECKSUM_BYTES: usize = 4;

/// Whether a file begins with the magic number of this format.
pub(crate) fn is_list_file(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// The fields of the header.
#[derive(Clone, Debug)]
pub(super) struct Header {
    pub(super) metric: Metric,
    pub(super) dim: u16,
    /// Rows of the segment, NULLs included.
    pub(super) rows: u32,
    pub(super) lists: u32,
    /// Rows that are in a list.
    pub(super) linked: u32,
    /// The bits of a code for each dimension, or 0 if there are no codes.
    pub(super) bits: u8,
    /// The factor that scales a centre to the length of its vectors, for their codes.
    pub(super) length: f32,
    /// Whether the file ends with [`ListOwners`].
    pub(super) has_owners: bool,
}

impl Header {
    fn centres(&self) -> Range<usize> {
        HEADER_BYTES..HEADER_BYTES + self.lists as usize * usize::from(self.dim) * 4
    }

    fn starts(&self) -> Range<usize> {
        let start = self.centres().end.next_multiple_of(ALIGN);
        start..start + (self.lists as usize + 1) * 4
    }

    /// The byte range of the codes' origin, which is empty if there are no codes.
    fn origin(&self) -> Range<usize> {
        let start = self.starts().end.next_multiple_of(ALIGN);
        start..start + if self.bits > 0 { usize::from(self.dim) * 4 } else { 0 }
    }

    pub(super) fn head_bytes(&self) -> usize {
        self.origin().end.next_multiple_of(ALIGN)
    }

    /// Returns the size in bytes of a list with this number of rows.
    pub(super) fn list_bytes(&self, rows: usize) -> usize {
        match rows {
            0 => 0,
            _ => (self.list_parts(rows)[2].end + CHECKSUM_BYTES).next_multiple_of(ALIGN),
        }
    }

    /// Returns the byte ranges of the rows, the checksums and the codes within a list with this number of rows.
    fn list_parts(&self, rows: usize) -> [Range<usize>; 3] {
        let [a, b, c] = [4, 8, 8 + self.code_bytes()].map(|end| end * rows);
        [0..a, a..b, b..c]
    }

    /// Bytes of one code.
    pub(super) fn code_bytes(&self) -> usize {
        if self.bits == 0 { 0 } else { Coder::bytes_of(usize::from(self.dim), self.bits) }
    }

    fn encode(&self, head_checksum: u32) -> [u8; HEADER_BYTES] {
        let mut header = [0u8; HEADER_BYTES];
        header[..8].copy_from_slice(&MAGIC);
        let mut put = |at: usize, number: u32| header[at..at + 4].copy_from_slice(&number.to_le_bytes());
        put(8, if self.has_owners { VERSION_WITH_OWNERS } else { VERSION });
        put(12, self.rows);
        put(16, self.lists);
        put(20, self.linked);
        put(24, u32::from(self.dim));
        put(32, head_checksum);
        put(36, self.length.to_bits());
        header[28] = self.metric.to_code();
        header[29] = self.bits;
        let crc = crc32c::crc32c(&header[..60]);
        header[60..].copy_from_slice(&crc.to_le_bytes());
        header
    }

    /// Decodes the header. Also returns the checksum of the rest of the head.
    fn decode(bytes: &[u8]) -> Result<(Header, u32)> {
        let header = bytes
            .get(..HEADER_BYTES)
            .ok_or_else(|| Error::corrupt("ivfflat lists: the file is truncated"))?;
        let number =
            |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        if header[..8] != MAGIC {
            return Err(Error::corrupt("ivfflat lists: unrecognized file format"));
        }
        if number(60) != crc32c::crc32c(&header[..60]) {
            return Err(Error::corrupt("ivfflat lists: checksum mismatch in the header"));
        }
        let version = number(8);
        let has_owners = version == VERSION_WITH_OWNERS;
        if version != VERSION && !has_owners {
            return Err(Error::unsupported(format!("ivfflat list format {version}")));
        }
        let wrong = || Error::corrupt("ivfflat lists: invalid header");
        let metric = Metric::from_code(header[28]).ok_or_else(wrong)?;
        let dim = u16::try_from(number(24)).map_err(|_| wrong())?;
        let (rows, lists, linked) = (number(12), number(16), number(20));
        if linked > rows || lists > linked || header[29] > BITS_MAX {
            return Err(wrong());
        }
        let (bits, length) = (header[29], f32::from_bits(number(36)));
        Ok((Header { metric, dim, rows, lists, linked, bits, length, has_owners }, number(32)))
    }
}

/// Returns the size in bytes of a file's head, given the beginning of the file.
pub(super) fn head_bytes(beginning: &[u8]) -> Result<u64> {
    let (header, _) = Header::decode(beginning)?;
    Ok(header.head_bytes() as u64)
}

/// Returns the maximum size in bytes of the head of a file with these lists and dimensions.
pub(super) fn head_bytes_max(lists: u32, dim: u16) -> u64 {
    let (lists, dim) = (u64::from(lists), u64::from(dim));
    let parts = [lists * dim * 4, (lists + 1) * 4, dim * 4];
    parts.into_iter().fold(HEADER_BYTES as u64, |sum, part| sum + part.next_multiple_of(ALIGN as u64))
}

/// Writes everything before the lists. The origin is empty if there are no codes.
pub(super) fn write_head(
    header: &Header,
    centres: &[f32],
    starts: &[u32],
    origin: &[f32],
    out: &mut dyn Write,
) -> Result<u64> {
    let mut head = vec![0u8; header.head_bytes()];
    let parts = [
        (header.centres(), as_bytes(centres)),
        (header.starts(), as_bytes(starts)),
        (header.origin(), as_bytes(origin)),
    ];
    for (place, bytes) in parts {
        if place.len() != bytes.len() {
            return Err(Error::internal("ivfflat lists: a metadata section has the wrong length"));
        }
        head[place].copy_from_slice(bytes);
    }
    let checksum = crc32c::crc32c(&head[HEADER_BYTES..]);
    head[..HEADER_BYTES].copy_from_slice(&header.encode(checksum));
    out.write_all(&head).map_err(|e| Error::io("writing ivfflat lists", e))?;
    Ok(head.len() as u64)
}

/// Returns a list without its codes, and the byte range for them. After they are filled in, [`seal`] adds the checksum.
pub(super) fn new_list(header: &Header, rows: &[u32], checksums: &[u32]) -> (Vec<u8>, Range<usize>) {
    let mut list = vec![0u8; header.list_bytes(rows.len())];
    let [at_rows, at_checksums, at_codes] = header.list_parts(rows.len());
    list[at_rows].copy_from_slice(as_bytes(rows));
    list[at_checksums].copy_from_slice(as_bytes(checksums));
    (list, at_codes)
}

/// Adds the checksum. It covers the list's number too, so that no list is taken for another.
pub(super) fn seal(number: u32, list: &mut [u8]) {
    if let Some(end) = list.len().checked_sub(CHECKSUM_BYTES) {
        let checksum = list_checksum(number, &list[..end]);
        list[end..].copy_from_slice(&checksum.to_le_bytes());
    }
}

fn list_checksum(number: u32, list: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&number.to_le_bytes()), list)
}

/// The rows of a list, borrowed from its bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct ListRows<'a> {
    pub(super) rows: &'a [u32],
    /// crc32c of each row's full vector.
    pub(super) checksums: &'a [u32],
    /// The codes of the rows, one after the other.
    pub(super) codes: &'a [u8],
}

/// The verified head of a file.
#[derive(Clone, Debug)]
pub(super) struct Head {
    /// The head, which may be followed by the lists.
    bytes: Mapped,
    pub(super) header: Header,
    /// Where each list begins in the file, and the end.
    offsets: Vec<u64>,
    pub(super) coder: Option<Arc<ListCoder>>,
}

impl Head {
    /// Opens the head of a file of `file_bytes` bytes. `bytes` is a prefix of the file that includes at least the head.
    pub(super) fn open(bytes: Mapped, file_bytes: u64) -> Result<Head> {
        let (header, checksum) = Header::decode(&bytes)?;
        let head = bytes.get(HEADER_BYTES..header.head_bytes());
        let head = head.ok_or_else(|| Error::corrupt("ivfflat lists: the file is truncated"))?;
        if crc32c::crc32c(head) != checksum {
            return Err(Error::corrupt("ivfflat lists: checksum mismatch in the metadata"));
        }
        let starts: &[u32] = as_numbers(&bytes[header.starts()]).unwrap_or_default();
        if starts.first() != Some(&0) || starts.last() != Some(&header.linked) || !starts.is_sorted() {
            return Err(Error::corrupt("ivfflat lists: invalid list offsets"));
        }
        let mut offsets = vec![header.head_bytes() as u64];
        for bounds in starts.windows(2) {
            let list = header.list_bytes((bounds[1] - bounds[0]) as usize) as u64;
            offsets.push(offsets[offsets.len() - 1] + list);
        }
        let owners = if header.has_owners { ListOwners::bytes_of(header.rows) } else { 0 };
        let end = offsets[offsets.len() - 1].next_multiple_of(ALIGN as u64) + owners;
        if file_bytes != end {
            return Err(Error::corrupt(format!("ivfflat lists: {file_bytes} bytes, expected {end}")));
        }
        let origin: &[f32] = as_numbers(&bytes[header.origin()]).unwrap_or_default();
        let coder = (header.bits > 0).then(|| ListCoder::new(&header, origin)).transpose()?;
        Ok(Head { bytes, header, offsets, coder: coder.map(Arc::new) })
    }

    /// The memory that the head takes, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + self.offsets.len() * 8
    }

    /// The centre of every list, one after the other.
    pub(super) fn centres(&self) -> &[f32] {
        as_numbers(&self.bytes[self.header.centres()]).unwrap_or_default()
    }

    /// How many rows a list has.
    pub(super) fn list_len(&self, list: u32) -> u32 {
        let starts: &[u32] = as_numbers(&self.bytes[self.header.starts()]).unwrap_or_default();
        let bounds = starts.get(list as usize..list as usize + 2);
        bounds.map_or(0, |bounds| bounds[1] - bounds[0])
    }

    /// Where a list lies in the file.
    pub(super) fn list_place(&self, list: u32) -> Range<u64> {
        let bounds = self.offsets.get(list as usize..list as usize + 2);
        bounds.map_or(0..0, |bounds| bounds[0]..bounds[1])
    }

    /// Returns a list's bytes, if the whole file is available.
    pub(super) fn list_bytes(&self, list: u32) -> &[u8] {
        let place = self.list_place(list);
        self.bytes.get(place.start as usize..place.end as usize).unwrap_or_default()
    }

    /// Splits a list into its parts, which are empty if the bytes are too short.
    pub(super) fn list_rows<'a>(&self, list: u32, bytes: &'a [u8]) -> ListRows<'a> {
        let [rows, checksums, codes] = self.header.list_parts(self.list_len(list) as usize);
        if bytes.len() < codes.end {
            return ListRows::default();
        }
        ListRows {
            rows: as_numbers(&bytes[rows]).unwrap_or_default(),
            checksums: as_numbers(&bytes[checksums]).unwrap_or_default(),
            codes: &bytes[codes],
        }
    }

    /// Compares a list's bytes with their checksum and checks that every row exists.
    pub(super) fn check_list(&self, list: u32, bytes: &[u8]) -> Result<()> {
        let sound = match bytes.len().checked_sub(CHECKSUM_BYTES) {
            Some(end) => list_checksum(list, &bytes[..end]).to_le_bytes() == bytes[end..],
            None => self.list_len(list) == 0,
        };
        if !sound {
            return Err(Error::corrupt(format!("ivfflat lists: checksum mismatch in list {list}")));
        }
        let rows = self.list_rows(list, bytes).rows;
        if rows.len() != self.list_len(list) as usize || rows.iter().any(|row| *row >= self.header.rows) {
            return Err(Error::corrupt(format!("ivfflat lists: invalid rows in list {list}")));
        }
        Ok(())
    }

    /// Verifies all lists. The whole file must be available.
    pub(super) fn verify(&self) -> Result<()> {
        (0..self.header.lists).try_for_each(|list| self.check_list(list, self.list_bytes(list)))
    }
}
