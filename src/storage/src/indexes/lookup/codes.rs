//! A file of sorted codes, searched in the same way whether it is whole on this node or read by range.

use super::key_index::{HASH_BYTES, KeyIndex, POSITION_BYTES, entry_ranges};
use crate::indexes::ranged::{SortedArrays, SortedPages};
use quiver_base::Result;
use quiver_index::RowSet;
use std::ops::Range;
use std::sync::Arc;

/// An opened file of codes.
#[derive(Clone, Debug)]
pub(crate) enum Codes {
    Whole(Arc<KeyIndex>),
    /// A file that is read by range, and the number of rows in the segment.
    Ranged(Arc<SortedPages>, u32),
}

fn code(key: &[u8]) -> u64 {
    key.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl Codes {
    /// The directory for the outline of a file.
    pub(super) fn directory(file: &[u8]) -> Vec<u8> {
        let [keys, positions] =
            entry_ranges(file.len() as u64, 0..u64::MAX).map(|it| it.start as usize..it.end as usize);
        let arrays =
            SortedArrays { width: HASH_BYTES, positions: positions.start, ends: 0, keys: keys.start };
        arrays.directory(file, positions.len() / POSITION_BYTES, |key| key)
    }

    /// Fails if the file could not be read. Call it before a result is used.
    pub(super) fn intact(&self) -> Result<()> {
        match self {
            Codes::Whole(index) => index.intact(),
            Codes::Ranged(pages, _) => pages.intact(),
        }
    }

    /// Reads the pages for searches of several codes in one round trip.
    pub(super) fn prefetch(&self, codes: impl IntoIterator<Item = u64>) {
        if let Codes::Ranged(pages, _) = self {
            pages.prefetch_ends(codes.into_iter().map(|code| around(pages, code, code)));
        }
    }

    /// Reads the pages for [`Codes::has`] of several rows and codes in one round trip.
    pub(super) fn prefetch_rows(&self, entries: &[Range<usize>], rows: &[u32]) {
        if let Codes::Ranged(pages, _) = self {
            pages.prefetch_positions(
                entries.iter().flat_map(|it| rows.iter().map(|row| pages.around_row(it, *row))),
            );
        }
    }

    /// The entries whose codes are in a range, its ends included.
    pub(super) fn between(&self, low: u64, high: u64) -> Range<usize> {
        match self {
            Codes::Whole(index) => index.between(low, high),
            Codes::Ranged(pages, _) => {
                pages.prefetch_ends(Some(around(pages, low, high)));
                let end = pages.partition_point(0..pages.len(), |key| code(key) <= high);
                pages.partition_point(0..end, |key| code(key) < low)..end
            }
        }
    }

    /// The rows of ranges of entries.
    pub(super) fn positions(&self, entries: &[Range<usize>]) -> Vec<u32> {
        let mut rows = Vec::with_capacity(entries.iter().map(Range::len).sum());
        let entries = entries.iter().cloned();
        match self {
            Codes::Whole(index) => entries.for_each(|it| rows.extend(it.map(|at| index.position(at)))),
            Codes::Ranged(pages, _) => {
                pages.prefetch_positions(entries.clone());
                rows.extend(entries.flatten().map(|at| pages.position(at)));
            }
        }
        rows
    }

    /// Whether a row is among the entries of one code.
    #[inline]
    pub(super) fn has(&self, entries: &Range<usize>, row: u32) -> bool {
        match self {
            Codes::Whole(index) => index.has(entries, row),
            Codes::Ranged(pages, _) => pages.has_row(entries, row),
        }
    }

    /// See [`KeyIndex::absent`].
    pub(super) fn absent(&self, most: usize) -> Result<Option<Arc<[u32]>>> {
        let (pages, rows) = match self {
            Codes::Whole(index) => return index.absent(most),
            Codes::Ranged(pages, rows) => (pages, *rows),
        };
        match (rows as usize).saturating_sub(pages.len()) {
            0 => Ok(Some(Arc::default())),
            count if count > most => Ok(None),
            _ => {
                pages.prefetch_positions(Some(0..pages.len()));
                pages.intact()?;
                let mut present = RowSet::new(rows);
                for at in 0..pages.len() {
                    present.insert(pages.position(at));
                }
                Ok(Some((0..rows).filter(|row| !present.contains(*row)).collect()))
            }
        }
    }
}

/// The entries that may have a code in a range, as far as the directory tells.
fn around(pages: &SortedPages, low: u64, high: u64) -> Range<usize> {
    pages.around(|key| code(key) < low).start..pages.around(|key| code(key) <= high).end
}
