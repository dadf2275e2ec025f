//! The IVFFlat index of one segment, which groups its vectors into lists around k-means centres. A search scans the lists with
//! the nearest centres, either in a local file or with only the file's head and a source that fetches the rest.

mod build;
mod candidates;
mod codes;
mod cold;
mod format;
mod kmeans;
mod owners;
mod search;
mod shortlist;
mod source;
mod training;

use crate::segment::exact_outcome;
use crate::{BuildControl, BuildStats, Mapped, Metric, RowSet, SearchOutcome, VectorColumn};
use format::Head;
use quiver_base::Result;
use serde::{Deserialize, Serialize};
use std::io::Write;

pub(crate) use build::labelled;
pub use cold::{Breadth, ColdLayout};
pub(crate) use format::is_list_file;
pub use owners::ListOwners;
pub use source::{ListSource, WantedList, WantedVector};

/// The options that `WITH (lists = …)` sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IvfParams {
    /// The number of lists. A segment with fewer vectors gets one list for each vector.
    pub lists: u16,
}

impl Default for IvfParams {
    fn default() -> Self {
        IvfParams { lists: 100 }
    }
}

/// An opened IVFFlat file.
#[derive(Clone, Debug)]
pub struct IvfIndex {
    head: Head,
}

impl IvfIndex {
    /// Sorts the rows of a column (of `only`, if it is given) into lists and writes their file.
    pub fn build(
        vectors: &VectorColumn,
        metric: Metric,
        params: IvfParams,
        only: Option<&RowSet>,
        control: &BuildControl,
        out: &mut dyn Write,
    ) -> Result<BuildStats> {
        let plan = build::Plan::of_index(params).within(control.memory.limit_bytes(), vectors.dim().into());
        build::build(vectors, metric, plan, only, control, out)
    }

    /// Opens a file. Reads its head only; see [`verify`](Self::verify).
    pub fn open(bytes: Mapped) -> Result<IvfIndex> {
        let len = bytes.len() as u64;
        Ok(IvfIndex { head: Head::open(bytes, len)? })
    }

    /// Reads the whole file, verifies its checksums and checks that every listed row exists.
    pub fn verify(&self) -> Result<()> {
        self.head.verify()
    }

    /// The metric that the index was built for.
    pub fn metric(&self) -> Metric {
        self.head.header.metric
    }

    /// The number of rows in the index's segment, including NULLs.
    pub fn rows(&self) -> u32 {
        self.head.header.rows
    }

    /// The number of lists in the file.
    pub fn lists(&self) -> u32 {
        self.head.header.lists
    }

    /// Finds the `k` nearest of the allowed rows in the `probes` nearest lists, and in more while fewer than `k` were found.
    pub fn search(
        &self,
        vectors: &VectorColumn,
        query: &[f32],
        k: usize,
        probes: usize,
        allowed: Option<&RowSet>,
    ) -> SearchOutcome {
        let header = &self.head.header;
        let fits = vectors.rows() == header.rows && vectors.dim() == header.dim;
        let source = source::InPlace { head: &self.head, vectors };
        let found = fits.then(|| search::search(&self.head, &source, query, k, probes, allowed));
        match found {
            Some(Ok(Some(outcome))) => outcome,
            // The lists cannot answer, or they belong to another segment, which is the only error with local files.
            _ => exact_outcome(vectors, header.metric, query, k, allowed),
        }
    }
}

/// The head of an IVFFlat file, from which a search determines the other parts that it has to read.
#[derive(Clone, Debug)]
pub struct ListHead {
    head: Head,
}

impl ListHead {
    /// Returns an upper bound of the head's size in bytes, for a file with these lists and dimensions.
    pub fn bytes_guess(lists: u32, dim: u16) -> u64 {
        format::head_bytes_max(lists, dim)
    }

    /// Returns the head's size in bytes, given at least the first 64 bytes of the file.
    pub fn bytes_of(beginning: &[u8]) -> Result<u64> {
        format::head_bytes(beginning)
    }

    /// Opens and verifies the head of a file of `file_bytes` bytes. `bytes` may extend beyond the head.
    pub fn open(bytes: Mapped, file_bytes: u64) -> Result<ListHead> {
        Ok(ListHead { head: Head::open(bytes, file_bytes)? })
    }

    /// The metric the lists were built for.
    pub fn metric(&self) -> Metric {
        self.head.header.metric
    }

    /// The number of rows in the index's segment, including NULLs.
    pub fn rows(&self) -> u32 {
        self.head.header.rows
    }

    /// Dimensions of the vectors.
    pub fn dim(&self) -> u16 {
        self.head.header.dim
    }

    /// Whether the file ends with [`ListOwners`].
    pub fn has_owners(&self) -> bool {
        self.head.header.has_owners
    }

    /// The memory that the head takes, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.head.memory_bytes()
    }

    /// Compares a list's bytes with their checksum and checks that its rows exist.
    pub fn check_list(&self, list: u32, bytes: &[u8]) -> Result<()> {
        self.head.check_list(list, bytes)
    }

    /// As [`IvfIndex::search`], with lists and vectors from a source. The search reads one round of each, and repeats both while
    /// it has fewer than `k` rows. Returns `None` if all allowed rows have to be compared, because the lists cannot answer or
    /// would be more work. A source must fail instead of omitting lists, which would silently give a worse result.
    pub fn search(
        &self,
        source: &dyn ListSource,
        query: &[f32],
        k: usize,
        probes: usize,
        allowed: Option<&RowSet>,
    ) -> Result<Option<SearchOutcome>> {
        search::search(&self.head, source, query, k, probes, allowed)
    }

    /// As [`ListHead::search`], through the most promising lists that hold a share of all rows. With `owners`, one round of lists
    /// is enough.
    pub fn search_share(
        &self,
        source: &dyn ListSource,
        query: &[f32],
        k: usize,
        breadth: Breadth,
        allowed: Option<&RowSet>,
        owners: Option<&ListOwners>,
    ) -> Result<Option<SearchOutcome>> {
        search::search_share(&self.head, source, query, k, breadth, allowed, owners)
    }
}

#[cfg(test)]
mod tests;
