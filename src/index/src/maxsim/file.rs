//! The file of a MaxSim index, which is read in place.
//!
//! ```text
//! header | the end of each row's items, u32 | the items as a vector column | a graph or lists over the items, if there are any
//! ```
//! Each section begins at a multiple of 64 bytes. The header has the magic number, the version and the number of rows (u32), the
//! size of the column (u64), the crc32c of the ends, and the crc32c of all that.

use crate::mapped::as_bytes;
use crate::{BuildControl, Mapped, Metric, RowSet, VectorColumn, VectorIndex, VectorIndexKind};
use quiver_base::{Error, Result, SqlState};
use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

const MAGIC: [u8; 8] = *b"QVMAXSIM";
const VERSION: u32 = 1;
const ALIGN: usize = 64;
/// Set in the end of a row that is NULL.
const NULL: u32 = 1 << 31;

pub(crate) fn is_maxsim_file(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// Returns the offset of the items' column in a file with this number of rows.
pub(super) fn column_offset(rows: usize) -> usize {
    (ALIGN + rows * 4).next_multiple_of(ALIGN)
}

/// The items that belong to each row.
#[derive(Debug, Default)]
pub struct ItemRanges {
    pub(super) ends: Vec<u32>,
}

impl ItemRanges {
    /// Adds a row with this many items, or a NULL.
    pub fn push(&mut self, items: Option<usize>) -> Result<()> {
        let end = u32::try_from(self.items() as usize + items.unwrap_or(0)).ok().filter(|end| *end < NULL);
        let end = end
            .ok_or_else(|| Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many vectors in one segment"))?;
        self.ends.push(if items.is_some() { end } else { end | NULL });
        Ok(())
    }

    /// The number of items in all rows.
    pub fn items(&self) -> u32 {
        self.ends.last().map_or(0, |end| end & !NULL)
    }

    /// The items of a row, or `None` if it is NULL.
    pub(super) fn of_row(&self, row: u32) -> Option<Range<u32>> {
        let start = row.checked_sub(1).map_or(0, |previous| self.ends[previous as usize] & !NULL);
        let end = self.ends[row as usize];
        (end & NULL == 0).then_some(start..end)
    }

    pub(super) fn of_rows(&self, rows: &RowSet) -> RowSet {
        let mut words = vec![0u64; self.items().div_ceil(64) as usize];
        for Range { mut start, end } in rows.iter().filter_map(|row| self.of_row(row)) {
            while start < end {
                let bits = (end - start).min(64 - start % 64);
                words[start as usize / 64] |= u64::MAX >> (64 - bits) << (start % 64);
                start += bits;
            }
        }
        RowSet::from_words(self.items(), words)
    }

    /// The row that has an item.
    pub(super) fn owner(&self, item: u32) -> u32 {
        self.ends.partition_point(|end| end & !NULL <= item) as u32
    }
}

/// The open index of one segment's lists of vectors.
#[derive(Clone, Debug)]
pub struct MaxSimIndex {
    pub(super) ranges: Arc<ItemRanges>,
    pub(super) items: VectorColumn,
    pub(super) index: Option<Box<VectorIndex>>,
}

impl MaxSimIndex {
    /// Builds an index and writes its file. `column` is the file of a [`VectorColumn`] with the items.
    pub fn build(
        kind: VectorIndexKind,
        ranges: &ItemRanges,
        column: &Mapped,
        control: &BuildControl,
        out: &mut dyn Write,
    ) -> Result<()> {
        let ends = as_bytes(&ranges.ends);
        let mut header = MAGIC.to_vec();
        header.extend(VERSION.to_le_bytes());
        header.extend((ranges.ends.len() as u32).to_le_bytes());
        header.extend((column.len() as u64).to_le_bytes());
        header.extend(crc32c::crc32c(ends).to_le_bytes());
        header.extend(crc32c::crc32c(&header).to_le_bytes());
        for section in [&header[..], ends, column] {
            let padding = &[0; ALIGN][..section.len().next_multiple_of(ALIGN) - section.len()];
            let mut pieces = section.chunks(1 << 20).chain([padding]);
            pieces
                .try_for_each(|it| out.write_all(it))
                .map_err(|e| Error::io("writing a MaxSim index", e))?;
        }
        if ranges.items() > 0 {
            let items = VectorColumn::open(column.clone())?;
            VectorIndex::build(kind, &items, Metric::InnerProduct, None, control, out)?;
        }
        Ok(())
    }

    pub(crate) fn open(bytes: &Mapped) -> Result<MaxSimIndex> {
        let corrupt = |what: &str| Error::corrupt(format!("MaxSim index: {what}"));
        let section = |start: usize, size: usize| {
            bytes.part(start..start.saturating_add(size)).ok_or_else(|| corrupt("the file is truncated"))
        };
        let numbers = |bytes: &[u8]| -> Vec<u32> {
            bytes.as_chunks().0.iter().map(|number| u32::from_le_bytes(*number)).collect()
        };
        let header = section(0, 32)?;
        let [_, _, version, rows, size_low, size_high, ends_crc, crc] = numbers(&header)[..] else {
            return Err(corrupt("the header is truncated"));
        };
        if crc != crc32c::crc32c(&header[..28]) {
            return Err(corrupt("the header has a wrong checksum"));
        }
        if version != VERSION {
            return Err(corrupt(&format!("version {version} is unknown")));
        }
        let ends = section(ALIGN, rows as usize * 4)?;
        if ends_crc != crc32c::crc32c(&ends) {
            return Err(corrupt("the rows have a wrong checksum"));
        }
        let ranges = ItemRanges { ends: numbers(&ends) };
        let column_at = column_offset(ranges.ends.len());
        let column = section(column_at, (size_high as usize) << 32 | size_low as usize)?;
        let index_at = (column_at + column.len()).next_multiple_of(ALIGN);
        let index = section(index_at, bytes.len().saturating_sub(index_at))?;
        let index = (ranges.items() > 0).then(|| VectorIndex::open(index).map(Box::new)).transpose()?;
        let items = VectorColumn::open(column)?;
        if items.rows() != ranges.items() {
            return Err(corrupt("the number of items is wrong"));
        }
        Ok(MaxSimIndex { ranges: Arc::new(ranges), items, index })
    }

    pub(crate) fn verify(&self) -> Result<()> {
        self.items.verify()?;
        self.index.as_ref().map_or(Ok(()), |index| index.verify())
    }

    pub(crate) fn rows(&self) -> u32 {
        self.ranges.ends.len() as u32
    }
}
