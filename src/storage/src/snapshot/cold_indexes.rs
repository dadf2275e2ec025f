//! Searches the indexes of cold segments concurrently, so that the cache has the blocks when each segment's turn comes.

use super::candidates::IndexedFilter;
use super::part::Part;
use super::{ScanRequest, Snapshot};
use crate::indexes::lookup::Candidates;
use crate::indexes::ranged::if_memory_allows;
use crate::io_threads::overlapped;
use crate::{IndexScan, OrderDef, RowFilter, Segment, TableLayout};
use quiver_base::{ColumnId, Result};
use std::ops::Range;

/// The rows that an index finds in a segment are prefetched if there are at most this many.
const PREFETCHED_ROWS_MAX: usize = 64;

impl Snapshot {
    /// Fetches the parts of indexes that a scan of these shards needs, and the rows that they find if those are few. Blocks.
    pub fn prefetch_scan<'a>(
        shards: impl IntoIterator<Item = &'a Snapshot>,
        layout: &TableLayout,
        request: &ScanRequest,
    ) -> Result<()> {
        let mut remote = shards.into_iter().filter(|shard| !shard.is_local()).peekable();
        let Some(filter) = request.filter.as_deref().filter(|_| remote.peek().is_some()) else {
            return Ok(());
        };
        prefetch_candidates(remote, layout, &IndexedFilter::new(filter, layout), Some(request))
    }

    /// Fetches the parts of an index at which a scan of these shards in its order begins. Blocks.
    pub fn prefetch_order<'a>(
        shards: impl IntoIterator<Item = &'a Snapshot>,
        scan: &IndexScan<'_>,
    ) -> Result<()> {
        Snapshot::prefetch_key_ranges(shards, scan.layout, scan.order, scan.key_ranges())
    }

    pub(super) fn prefetch_key_ranges<'a>(
        shards: impl IntoIterator<Item = &'a Snapshot>,
        layout: &TableLayout,
        order: &OrderDef,
        ranges: &[Range<Vec<u8>>],
    ) -> Result<()> {
        let is_cold = |segment: &Segment| {
            segment.meta().order(order.file_id).is_some_and(|file| segment.is_remote_only(file))
        };
        Snapshot::in_cold_segments(shards, is_cold, |part, _| part.order(layout, order)?.prefetch(ranges))
    }

    /// Runs `search` on all cold segments concurrently, while their Parquet footers and delete bitmaps are fetched too.
    pub(crate) fn in_cold_segments<'a>(
        shards: impl IntoIterator<Item = &'a Snapshot>,
        is_cold: impl Fn(&Segment) -> bool,
        search: impl Fn(&Part, &Segment) -> Result<()> + Sync,
    ) -> Result<()> {
        let mut cold = Vec::new();
        for shard in shards {
            for (at, part) in shard.parts().iter().enumerate() {
                let Part::Segment(sealed) = part else { continue };
                if sealed.segment.is_local() {
                    return Ok(());
                }
                if !shard.is_known_empty(at) && is_cold(&sealed.segment) {
                    cold.push((shard, at, &*sealed.segment));
                }
            }
        }
        if cold.is_empty() {
            return Ok(());
        }
        let in_segment = |(shard, at, segment): (&Snapshot, usize, &Segment)| {
            overlapped(2, |task| match task {
                0 => search(&shard.parts()[at], segment),
                _ => segment.row_groups().and_then(|_| shard.committed(at)).map(drop),
            })
        };
        if_memory_allows(overlapped(cold.len(), |at| in_segment(cold[at]))).map(drop)
    }
}

/// Fetches the parts of indexes that a filter needs. With a `request`, a few candidate rows are fetched too.
pub(super) fn prefetch_candidates<'a>(
    shards: impl IntoIterator<Item = &'a Snapshot>,
    layout: &TableLayout,
    indexed: &IndexedFilter<'_>,
    request: Option<&ScanRequest>,
) -> Result<()> {
    let filter = indexed.filter;
    let search = |part: &Part, segment: &Segment| {
        let Some((Candidates { rows, is_exact, .. }, request)) =
            candidates(part, layout, filter)?.zip(request)
        else {
            return Ok(());
        };
        // A scan with a small limit asks for small batches, and may stop after the first.
        if rows.is_empty() || rows.len() > PREFETCHED_ROWS_MAX.min(request.batch_rows) {
            return Ok(());
        }
        let rows: Vec<Range<u32>> = rows.into_iter().map(|row| row..row + 1).collect();
        let tested: &[ColumnId] = if is_exact { &[] } else { filter.columns() };
        let columns: Vec<ColumnId> = [tested, &request.columns].concat();
        segment.prefetch_rows(&columns, &rows)
    };
    Snapshot::in_cold_segments(shards, |segment| indexed.is_cold(segment), search)
}

fn candidates(part: &Part, layout: &TableLayout, filter: &dyn RowFilter) -> Result<Option<Candidates>> {
    let indexed = IndexedFilter::new(filter, layout);
    match indexed.matches(part)? {
        Some(rows) => Ok(Some(Candidates { rows, index: None, is_exact: false })),
        None => indexed.candidates(part),
    }
}
