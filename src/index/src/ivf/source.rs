//! The sources from which a search gets lists and vectors: local files, or an implementation that fetches them.

use super::format::Head;
use crate::VectorColumn;
use crate::distance::prefetch;
use quiver_base::{Error, Result};
use std::ops::Range;

/// A list that a search wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedList {
    /// The list's number, for [`ListHead::check_list`](super::ListHead::check_list).
    pub list: u32,
    /// The list's byte range in the file, which is never empty.
    pub place: Range<u64>,
}

/// A full vector that a search wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedVector {
    /// The row's position.
    pub row: u32,
    /// crc32c of the vector's bytes.
    pub crc32c: u32,
}

/// Supplies lists and vectors to a search. Each call is one round of independent reads, which may run concurrently.
pub trait ListSource {
    /// Calls `each` with every list's position in `lists` and its bytes, in any order. The bytes must be aligned to 4.
    fn lists(&self, lists: &[WantedList], each: &mut dyn FnMut(usize, &[u8])) -> Result<()>;

    /// Calls `each` with every row's position in `rows` and its vector, in any order.
    fn vectors(&self, rows: &[WantedVector], each: &mut dyn FnMut(usize, &[f32])) -> Result<()>;

    /// The number of vectors to request in one round. If rounds are free, small ones let early results exclude later candidates.
    fn vectors_at_once(&self) -> usize;

    /// The largest number of allowed rows for which an exact scan is cheaper than scanning lists with `probed` rows.
    fn exact_max(&self, probed: usize) -> usize;
}

/// A source that reads mapped files in place.
pub(super) struct InPlace<'a> {
    pub(super) head: &'a Head,
    pub(super) vectors: &'a VectorColumn,
}

/// The vectors of one round: enough to hide the latency of memory, and few enough for the bound so far to exclude some.
const AT_ONCE: usize = 16;

impl ListSource for InPlace<'_> {
    fn lists(&self, lists: &[WantedList], each: &mut dyn FnMut(usize, &[u8])) -> Result<()> {
        lists.iter().enumerate().for_each(|(at, wanted)| each(at, self.head.list_bytes(wanted.list)));
        Ok(())
    }

    fn vectors(&self, rows: &[WantedVector], each: &mut dyn FnMut(usize, &[f32])) -> Result<()> {
        rows.iter().for_each(|wanted| prefetch(self.vectors.row_bytes(wanted.row)));
        let mut buffer = Vec::new();
        for (at, wanted) in rows.iter().enumerate() {
            let vector = self.vectors.get(wanted.row, &mut buffer);
            each(at, vector.ok_or_else(|| Error::corrupt("ivfflat lists: a row without a vector"))?);
        }
        Ok(())
    }

    fn vectors_at_once(&self) -> usize {
        AT_ONCE
    }

    fn exact_max(&self, probed: usize) -> usize {
        probed
    }
}
