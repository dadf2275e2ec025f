//! Searches a file of inverted lists of which only a few ranges are read.
//!
//! The lists are divided into groups. A directory has the file's header, and for each group and for the end three u64: the first
//! place, its number among the places, and the number of its first value.

use super::file::{HEADER_BYTES, Header, Lists, Section};
use super::{RowTotals, SparseIndex, SparseVector, search_lists};
use crate::mapped::{Plain, as_bytes, as_numbers};
use crate::{Mapped, Metric, RowSet, SearchOutcome};
use quiver_base::{Error, Result};
use std::ops::Range;

/// A group of several lists has at most so many values, or the square root of all values if that is more.
const GROUP_VALUES: u64 = 512;

impl SparseIndex {
    /// The directory for [`SparseIndex::search_ranges`].
    pub fn range_directory(&self) -> Vec<u8> {
        let (Lists { places, starts, .. }, values) = (self.file.lists(), self.file.header.postings);
        let (mut groups, group_values) = (Vec::<[u64; 3]>::new(), GROUP_VALUES.max(values.isqrt()));
        for (number, (place, list)) in (0..).zip(places.iter().zip(starts.windows(2))) {
            if groups.last().is_none_or(|[.., start]| list[1] > start + group_values) {
                groups.push([u64::from(*place), number, list[0]]);
            }
        }
        groups.push([u64::MAX, places.len() as u64, values]);
        [self.file.header_bytes(), as_bytes(groups.as_flattened())].concat()
    }

    /// As [`SparseIndex::search`]. `read` is called once, and returns verified ranges of the file or declines with `None`.
    pub fn search_ranges(
        directory: &[u8],
        read: impl FnOnce(&[Range<u64>]) -> Result<Option<Vec<Vec<u8>>>>,
        (metric, query): (Metric, &SparseVector),
        k: usize,
        allowed: Option<&RowSet>,
    ) -> Result<Option<SearchOutcome>> {
        let (header, _) = Header::decode(directory)?;
        let offsets = header.offsets().ok_or_else(|| Error::corrupt("sparse lists: invalid header"))?;
        let groups = Mapped::from_bytes(&directory[HEADER_BYTES..]);
        let groups: &[[u64; 3]] = numbers(&groups).as_chunks().0;
        let group_of = |place: u32| {
            let next = groups.partition_point(|[first, ..]| *first <= u64::from(place));
            next.checked_sub(1).filter(|_| next < groups.len())
        };
        let mut wanted: Vec<usize> = query.places.iter().filter_map(|place| group_of(*place)).collect();
        wanted.dedup();
        let range = |section: Section, items: Range<u64>, width: u64| {
            let offset = offsets[section as usize] as u64;
            offset + items.start * width..offset + items.end * width
        };
        let rows = u64::from(header.rows);
        let totals = RowTotals::section(metric).map_or(0..0, |section| range(section, 0..rows, 8));
        let mut ranges = vec![totals, range(Section::Presence, 0..rows.div_ceil(64), 8)];
        for group in &wanted {
            let ([_, first, start], [_, next, end]) = (groups[*group], groups[group + 1]);
            ranges
                .extend([range(Section::Places, first..next, 4), range(Section::Starts, first..next + 1, 8)]);
            ranges.extend([Section::Rows, Section::Values].map(|section| range(section, start..end, 4)));
        }
        let Some(pieces) = read(&ranges)? else { return Ok(None) };
        let pieces: Vec<Mapped> = pieces.into_iter().map(Mapped::from_bytes).collect();
        let list = |place: u32| {
            let [places, starts, rows, values] =
                pieces[2..].as_chunks().0.get(wanted.binary_search(&group_of(place)?).ok()?)?;
            Lists {
                places: numbers(places),
                starts: numbers(starts),
                rows: numbers(rows),
                values: numbers(values),
            }
            .get(place)
        };
        let rows =
            RowTotals { count: header.rows, totals: numbers(&pieces[0]), presence: numbers(&pieces[1]) };
        Ok(Some(search_lists(list, rows, (metric, query), k, allowed)))
    }
}

fn numbers<T: Plain>(bytes: &Mapped) -> &[T] {
    as_numbers(bytes).unwrap_or_default()
}
