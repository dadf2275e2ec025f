//! Searches a MaxSim index that stays in a remote store. Its graph cannot be read by range, so the file's directory has a sketch
//! of the rows instead: centroids of the items, and the nearest centroid of each item. Rows are ranked by the distance of their
//! centroids, as in ColBERT's PLAID, and the items of the best ones are read.
//!
//! ```text
//! version, rows, dimensions, element, centroids (u32 each) | the offset of the first item, u64
//!     | the end of each row's items, u32 | the centroids, f32 | the centroid of each item, u16
//! ```

use super::file::column_offset;
use super::{DEEPER, ItemRanges, JUDGED_ROWS, MaxSim, MaxSimIndex};
use crate::mapped::as_bytes;
use crate::{
    BuildControl, ColumnParts, Effort, Element, Mapped, Metric, RowSet, SearchOutcome, Strategy, TopK,
};
use quiver_base::{Error, Result, check_interrupts};
use std::ops::Range;

const VERSION: u32 = 1;
const HEADER_BYTES: usize = 28;
/// There are this many times the square root of the items, but at most `CENTROIDS_MAX`.
const CENTROIDS_FACTOR: usize = 4;
const CENTROIDS_MAX: usize = 4096;
/// The first round reads this many times k or `ef` rows, whichever is larger.
const FIRST_ROUND_FACTOR: usize = 4;
/// A search that needs more than this share of a file's rows reads the whole file.
const READ_SHARE: usize = 2;
/// The rows that are estimated between two checks for cancellation.
const ROWS_PER_CHECK: usize = 1024;

struct Sketch<'a> {
    dim: u16,
    element: Element,
    first_item: u64,
    ranges: ItemRanges,
    centroids: Vec<f32>,
    labels: &'a [[u8; 2]],
}

impl MaxSimIndex {
    /// The directory of a file, with which [`MaxSimIndex::search_ranges`] searches it.
    pub fn range_directory(file: &Mapped, control: &BuildControl) -> Result<Vec<u8>> {
        let index = MaxSimIndex::open(file)?;
        let items = &index.items;
        let count =
            (CENTROIDS_FACTOR * items.rows().isqrt() as usize).min(CENTROIDS_MAX).min(items.rows() as usize);
        let (centroids, labels) = crate::ivf::labelled(items, count, control)?;
        let within = ColumnParts::new(items.rows(), items.dim(), items.element()).vector(0).start;
        let header =
            [VERSION, index.rows(), items.dim().into(), items.element().to_code().into(), count as u32];
        let mut directory = as_bytes(&header).to_vec();
        directory.extend((column_offset(index.rows() as usize) as u64 + within).to_le_bytes());
        directory.extend(as_bytes(&index.ranges.ends));
        directory.extend(as_bytes(&centroids));
        directory.extend(labels.into_iter().flat_map(|label| (label as u16).to_le_bytes()));
        Ok(directory)
    }

    /// As [`MaxSimIndex::search`]. Each call of `read` is a round trip. Returns `None` if `read` does, or if the whole file is
    /// the better way.
    pub fn search_ranges(
        directory: &[u8],
        read: impl Fn(&[Range<u64>]) -> Result<Option<Vec<Vec<u8>>>>,
        query: &[f32],
        (k, effort): (usize, Option<Effort>),
        allowed: Option<&RowSet>,
    ) -> Result<Option<SearchOutcome>> {
        let Some(sketch) = Sketch::decode(directory)? else { return Ok(None) };
        let query: Vec<&[f32]> = query.chunks_exact(sketch.dim.into()).collect();
        let all_rows = sketch.ranges.ends.len();
        let is_wanted =
            |row: &u32| sketch.ranges.of_row(*row).is_some() && allowed.is_none_or(|it| it.contains(*row));
        let mut rows: Vec<u32> = (0..all_rows as u32).filter(is_wanted).collect();
        let mut depth =
            effort.map_or(usize::MAX, |effort| effort.ef.max(k).saturating_mul(FIRST_ROUND_FACTOR));
        if depth < rows.len() {
            sketch.rank(&mut rows, &query)?;
        }
        let (mut scores, mut visited) = (Vec::<f32>::new(), 0);
        let best = |scores: &[f32], count: usize, name: &dyn Fn(usize) -> u32| {
            let mut top = TopK::new(count);
            scores.iter().enumerate().for_each(|(at, score)| _ = top.push(*score, name(at)));
            top.into_neighbors()
        };
        while scores.len() < rows.len() {
            let next = &rows[scores.len()..depth.min(rows.len())];
            let ranges: Vec<Range<u64>> = next.iter().map(|row| sketch.place(*row)).collect();
            if (scores.len() + next.len()) * READ_SHARE > all_rows {
                return Ok(None);
            }
            let Some(pieces) = read(&ranges)? else { return Ok(None) };
            let (mut distance, mut item) = (MaxSim::new(query.iter().copied()), Vec::new());
            for piece in pieces {
                for bytes in piece.chunks_exact(sketch.element.row_bytes(sketch.dim)) {
                    sketch.element.widen(bytes, sketch.dim, &mut item);
                    distance.add(&item)?;
                    visited += query.len() as u64;
                }
                scores.push(distance.finish_row());
            }
            // As with the graph, the search is deep enough if half of it would have found the same rows.
            if best(&scores, k.max(JUDGED_ROWS), &|at| at as u32)
                .iter()
                .all(|it| (it.row as usize) < depth / 2)
            {
                break;
            }
            depth = depth.saturating_mul(DEEPER);
        }
        let strategy = if scores.len() == rows.len() { Strategy::Exact } else { Strategy::Lists };
        Ok(Some(SearchOutcome {
            neighbors: best(&scores, k, &|at| rows[at]),
            visited,
            strategy,
            expected: None,
        }))
    }
}

impl Sketch<'_> {
    /// Returns `None` for the directory of a later version.
    fn decode(directory: &[u8]) -> Result<Option<Sketch<'_>>> {
        let numbers =
            |bytes: &[u8]| bytes.as_chunks().0.iter().map(|it| u32::from_le_bytes(*it)).collect::<Vec<_>>();
        let decode = || {
            let (header, rest) = directory.split_at_checked(HEADER_BYTES)?;
            let [_, rows, dim, element, count, low, high] = numbers(header).try_into().ok()?;
            let (ends, rest) = rest.split_at_checked(rows as usize * 4)?;
            let (centroids, labels) = rest.split_at_checked(count as usize * dim as usize * 4)?;
            let sketch = Sketch {
                dim: u16::try_from(dim).ok().filter(|dim| *dim > 0)?,
                element: Element::from_code(u8::try_from(element).ok()?)?,
                first_item: u64::from(high) << 32 | u64::from(low),
                ranges: ItemRanges { ends: numbers(ends) },
                centroids: numbers(centroids).into_iter().map(f32::from_bits).collect(),
                labels: labels.as_chunks().0,
            };
            let is_label = |label: &[u8; 2]| u32::from(u16::from_le_bytes(*label)) < count;
            (sketch.labels.len() == sketch.ranges.items() as usize && sketch.labels.iter().all(is_label))
                .then_some(sketch)
        };
        if directory.first_chunk().is_some_and(|version| u32::from_le_bytes(*version) > VERSION) {
            return Ok(None);
        }
        decode().map(Some).ok_or_else(|| Error::corrupt("MaxSim index: the outline is invalid"))
    }

    /// Sorts rows by the distance that they would have if each item were its centroid.
    fn rank(&self, rows: &mut [u32], query: &[&[f32]]) -> Result<()> {
        let mut scores = Vec::with_capacity(self.centroids.len() / usize::from(self.dim) * query.len());
        for centroid in self.centroids.chunks_exact(self.dim.into()) {
            check_interrupts()?;
            scores.extend(query.iter().map(|vector| Metric::InnerProduct.score(vector, centroid)));
        }
        let (mut estimates, mut least) = (Vec::with_capacity(rows.len()), vec![0.0; query.len()]);
        for some in rows.chunks(ROWS_PER_CHECK) {
            check_interrupts()?;
            for row in some {
                least.fill(f32::INFINITY);
                for item in self.ranges.of_row(*row).unwrap_or_default() {
                    let own =
                        &scores[usize::from(u16::from_le_bytes(self.labels[item as usize])) * query.len()..];
                    least.iter_mut().zip(own).for_each(|(least, score)| *least = least.min(*score));
                }
                estimates.push((least.iter().sum::<f32>(), *row));
            }
        }
        estimates.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        rows.iter_mut().zip(estimates).for_each(|(row, (_, ranked))| *row = ranked);
        Ok(())
    }

    /// The bytes of a row's items in the file.
    fn place(&self, row: u32) -> Range<u64> {
        let items = self.ranges.of_row(row).unwrap_or_default();
        let offset = |item: u32| self.first_item + u64::from(item) * self.element.row_bytes(self.dim) as u64;
        offset(items.start)..offset(items.end)
    }
}
