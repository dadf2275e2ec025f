//! Scans that finish faster than a thread can be woken: a few keys, the first rows of a sort, or a few rows that an index finds.

use super::CollectionScanExec;
use super::in_order::Found;
use super::partitions::Leaves;
use super::read::{Flow, Out, Reader, joined};
use crate::context::{BATCH_ROWS, Statement};
use arrow::record_batch::RecordBatch;
use quiver_base::{Result, ShardId};
use quiver_storage::{RowFilter, ScanPart, ScanRequest, Snapshot, TableLayout};
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The most keys that are looked up inline. This requires that no read can wait for the network.
const KEYS_AT_ONCE_MAX: usize = 1_000;

impl CollectionScanExec {
    /// Whether the scan is a lookup of few enough keys to run inline.
    fn finds_few_keys(&self) -> bool {
        self.lookup.as_ref().is_some_and(|lookup| lookup.rows() <= KEYS_AT_ONCE_MAX)
    }

    /// A reader that runs on the current thread and collects its batches.
    fn reader_inline(&self, query: Arc<dyn Statement>, snapshots: Option<Vec<Arc<Snapshot>>>) -> Reader<'_> {
        Reader {
            left: self.limit().unwrap_or(usize::MAX),
            scan: Cow::Borrowed(self),
            partition: 0,
            tasks: 1,
            query,
            snapshots,
            out: Out::Kept(Vec::new()),
            measured: None,
            batch_rows: BATCH_ROWS,
            room: usize::MAX,
            is_full: false,
            has_begun: false,
        }
    }

    /// Runs a lookup that takes less time than setting up a stream, without recording metrics. Returns `None` if it may
    /// take longer.
    fn look_up_inline(&self, query: Arc<dyn Statement>) -> Result<Option<Vec<RecordBatch>>> {
        let Some(snapshots) = at_hand(self, query.as_ref())? else { return Ok(None) };
        self.reader_inline(query, Some(snapshots)).run().map(Some)
    }
}

/// The most bytes that an inline scan returns. Larger results are left to operators that account for their memory.
const INLINE_BYTES_MAX: usize = 4 << 20;

/// An inline run that takes this long counts as slow. Testing a condition can take much longer than reading the row.
const TIME_AT_ONCE_MAX: Duration = Duration::from_millis(10);
/// The score at which a scan counts as slow. It is reached after several slow runs, or after a few very slow ones.
const SLOW: u32 = 8;

/// The most rows found by indexes that are read inline.
pub(crate) const FOUND_AT_ONCE_MAX: usize = 4_096;
/// The number of runs that skip the inline attempt after one run has found too many rows.
const SKIPS_AFTER_MANY: u32 = 16;

/// The most table partitions whose rows are read without a thread of their own.
const PARTITIONS_INLINE_MAX: usize = 8;
/// A scan that can end early tries more, because a table that is partitioned by time has empty partitions for the future.
const PARTITIONS_TRIED_MAX: usize = 32;

/// A snapshot of each shard.
type Shards = Vec<(ShardId, Arc<Snapshot>)>;

impl CollectionScanExec {
    /// The rows that are needed, if they are few and quickly found; `None` otherwise.
    pub(crate) fn rows_inline(&self, query: Arc<dyn Statement>) -> Result<Option<Vec<RecordBatch>>> {
        if self.table.is_partitioned() {
            return self.partitions_inline(&query);
        }
        if self.lookup.is_some() {
            return self.look_up_inline(query);
        }
        let begun = Instant::now();
        let Some(shards) = self.local_shards(query.as_ref())?.filter(|_| !self.is_slow()) else {
            return Ok(None);
        };
        let layout = query.layout(&self.table);
        let filter = self.predicate.as_ref().map(|it| it.prepare(query.as_ref())).transpose()?;
        let rows = match self.find_first(&shards, &layout, filter.as_deref()) {
            Some(found) => {
                self.note_first_rows(query.as_ref(), &shards, &layout, &found);
                self.fetch_inline(query, &shards, &layout, &found, self.limit().unwrap_or(usize::MAX))
            }
            None => {
                self.note_read(query.as_ref());
                self.scan_inline(query, &shards, &layout, filter)
            }
        };
        self.note_time(begun);
        rows
    }

    fn partitions_inline(&self, query: &Arc<dyn Statement>) -> Result<Option<Vec<RecordBatch>>> {
        let (leaves, mut found, mut left) = (Leaves::of(self, query.as_ref())?, Vec::new(), self.limit());
        if left.is_none() && leaves.always_read() > PARTITIONS_INLINE_MAX {
            return Ok(None);
        }
        let (mut progress, mut tried, mut with_rows) = (leaves.progress(), 0, 0);
        for number in 0..leaves.count() {
            if left == Some(0) {
                break;
            }
            if !progress.needs(number) {
                continue;
            }
            if tried == PARTITIONS_TRIED_MAX {
                return Ok(None);
            }
            let scan = leaves.scan(number)?.with_limit(left);
            let Some(batches) = scan.rows_inline(query.clone())? else { return Ok(None) };
            let rows: usize = batches.iter().map(RecordBatch::num_rows).sum();
            (tried, with_rows) = (tried + 1, with_rows + usize::from(rows > 0));
            if with_rows > PARTITIONS_INLINE_MAX {
                return Ok(None);
            }
            progress.add(number, rows);
            left = left.map(|left| left - rows);
            found.extend(batches);
        }
        Ok(Some(found))
    }

    /// The snapshots that the scan reads, or `None` if a read could wait for the network.
    pub(super) fn local_shards(&self, query: &dyn Statement) -> Result<Option<Shards>> {
        let snapshots = self.snapshots(query)?;
        let is_local = snapshots.iter().all(|snapshot| snapshot.is_local());
        Ok(is_local.then(|| self.table.shards.iter().copied().zip(snapshots).collect()))
    }

    /// Fetches up to `left` of the rows that an index has found. Returns `None` if they are too large.
    pub(super) fn fetch_inline(
        &self,
        query: Arc<dyn Statement>,
        shards: &Shards,
        layout: &TableLayout,
        found: &Found,
        left: usize,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let mut reader = Reader { room: INLINE_BYTES_MAX, left, ..self.reader_inline(query, None) };
        reader.send_first(shards, layout, found)?;
        Ok((!reader.is_full).then(|| reader.found()))
    }

    /// Scans inline if the table is small, or if indexes find few rows for the filter.
    fn scan_inline(
        &self,
        query: Arc<dyn Statement>,
        shards: &Shards,
        layout: &TableLayout,
        filter: Option<Arc<dyn RowFilter>>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        // If the scan always finds many rows, every attempt would be wasted time.
        let skips = self.skips.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        if skips.is_ok() {
            return Ok(None);
        }
        let has_many = || {
            self.skips.store(SKIPS_AFTER_MANY, Ordering::Relaxed);
            Ok(None)
        };
        let mut reader = Reader { room: INLINE_BYTES_MAX, ..self.reader_inline(query, None) };
        let limit = if filter.is_none() { reader.left } else { usize::MAX };
        let request =
            ScanRequest { columns: reader.stored_columns(), filter, batch_rows: BATCH_ROWS.min(reader.left) };
        let (mut found, mut rows) = (Vec::new(), 0);
        for (_, snapshot) in shards {
            let (parts, index) = snapshot.scan_parts_by(layout, &request)?;
            // Recently written rows have no index yet.
            let count = |part: &ScanPart| part.candidates.as_ref().map_or(part.rows as usize, |it| it.len());
            rows += parts.iter().map(count).sum::<usize>();
            if rows.min(limit) > FOUND_AT_ONCE_MAX {
                return has_many();
            }
            found.push((joined(parts), index));
        }
        reader.query.count_scan(&self.table, found.first().and_then(|(_, index)| *index));
        'shards: for ((parts, _), (shard, snapshot)) in found.into_iter().zip(shards) {
            for part in parts {
                if reader.read_part(layout, &request, *shard, snapshot, &part)? == Flow::Stop {
                    break 'shards;
                }
            }
        }
        if reader.is_full { has_many() } else { Ok(Some(reader.found())) }
    }

    /// Records the duration of an inline run. Such a run blocks the thread's other sessions and cannot be cancelled, so a scan
    /// that is repeatedly slow stops running inline. One slow run is not enough, because it may have met a cold cache.
    fn note_time(&self, begun: Instant) {
        let steps = begun.elapsed().as_millis() / TIME_AT_ONCE_MAX.as_millis();
        match u32::try_from(steps).unwrap_or(u32::MAX) {
            0 => self.slowness.store(0, Ordering::Relaxed),
            steps => drop(self.slowness.fetch_add(steps.min(SLOW) / 4 + 1, Ordering::Relaxed)),
        }
    }

    fn is_slow(&self) -> bool {
        self.slowness.load(Ordering::Relaxed) >= SLOW
    }
}

/// The snapshots for a lookup of a few keys. Returns `None` for other scans, or if a read could wait for the network.
pub(super) fn at_hand(
    scan: &CollectionScanExec,
    query: &dyn Statement,
) -> Result<Option<Vec<Arc<Snapshot>>>> {
    if !scan.finds_few_keys() || scan.table.is_partitioned() {
        return Ok(None);
    }
    let snapshots = scan.snapshots(query)?;
    Ok(snapshots.iter().all(|snapshot| snapshot.is_local()).then_some(snapshots))
}
