//! An immutable view of one shard, which supports scans, key lookups, vector searches and fetching the rows found.

mod candidates;
mod cold_indexes;
mod evaluate;
mod expired;
mod in_order;
mod narrowed;
mod own_deletes;
pub(crate) mod part;
mod point;
mod presence;
mod probe;
mod ranked;
mod scan;
mod widths;

pub use in_order::{IndexPosition, IndexReader};
pub(crate) use point::interleave_batches;
pub use presence::{presence_field, presence_of};
pub use probe::{IndexProbe, Matches};
pub use ranked::BestRanks;
pub use scan::PartRows;
pub(crate) use scan::passing;

use crate::chunk::{Born, Chunk};
use crate::filter::Matched;
use crate::memtable::index::MemtableIndex;
use crate::row_id_set::RowIdSet;
use crate::version::Version;
use crate::version::tombstones::Tombstones;
use crate::visibility::Alive;
use crate::{RowBatch, RowFilter};
use arrow::record_batch::RecordBatch;
use expired::ExpiredRows;
use own_deletes::OwnDeletes;
use part::Part;
use quiver_base::{ColumnId, Error, MemoryBudget, Result, RowId, Timestamp, TxnId};
use std::sync::{Arc, OnceLock};

/// The location of a row in one snapshot. It is not valid in any other snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Locator {
    /// Which part of the snapshot.
    pub part: u32,
    /// The row's position in it.
    pub row: u32,
}

/// The parameters of a scan.
#[derive(Clone, Debug)]
pub struct ScanRequest {
    /// Columns of the answer, in this order.
    pub columns: Vec<ColumnId>,
    /// The filter that returned rows must pass.
    pub filter: Option<Arc<dyn RowFilter>>,
    /// The maximum number of rows in a batch.
    pub batch_rows: usize,
}

/// An independent piece of a scan: a row group of a segment, or a run of memtable rows.
#[derive(Clone, Debug)]
pub struct ScanPart {
    /// Which part of the snapshot.
    pub part: u32,
    /// The piece's position among the pieces of its part, including those that a filter rules out.
    pub piece: u32,
    /// First row.
    pub start: u32,
    /// How many rows, dead ones included.
    pub rows: u32,
    /// The rows of the piece that may pass the filter according to an index. `None` if no index applies, so that all rows may
    /// pass.
    pub candidates: Option<Arc<[u32]>>,
    /// Set if the candidates are known to meet some conditions of the filter.
    pub matched: Option<Matched>,
}

/// Rows of a scan.
#[derive(Clone, Debug)]
pub struct ScanBatch {
    /// The columns asked for, typed and named by the layout.
    pub batch: RecordBatch,
    /// The id of each row.
    pub row_ids: Vec<RowId>,
}

/// Rows that a transaction has not committed, with the indexes that its statements have made of them.
#[derive(Debug)]
pub struct OwnRows {
    /// The rows. The transaction counts their memory.
    pub rows: Arc<RowBatch>,
    chunk: OnceLock<Arc<Chunk>>,
}

impl OwnRows {
    /// Rows that no statement has read yet.
    pub fn new(rows: impl Into<Arc<RowBatch>>) -> Arc<OwnRows> {
        Arc::new(OwnRows { rows: rows.into(), chunk: OnceLock::new() })
    }

    fn part(&self, memory: &Arc<MemoryBudget>) -> Part {
        let chunk = || Arc::new(Chunk::uncounted(self.rows.clone(), Born::All(Timestamp::ZERO), memory));
        Part::own(self.chunk.get_or_init(chunk).clone())
    }
}

impl std::ops::Deref for OwnRows {
    type Target = RowBatch;

    fn deref(&self) -> &RowBatch {
        &self.rows
    }
}

/// An immutable view of one shard. Cheap to clone by `Arc`; holds what it reads alive.
#[derive(Debug)]
pub struct Snapshot {
    read_ts: Timestamp,
    /// Whether merges may have removed rows that were visible at `read_ts`.
    is_outdated: bool,
    /// Whether `alive` alone determines which rows are visible, because they are a subset of those at `read_ts` or because
    /// another node has chosen them.
    is_narrowed: bool,
    parts: Vec<Part>,
    tombstones: Tombstones,
    /// The rows that the reading transaction itself has deleted.
    hidden: OwnDeletes,
    /// Rows that have outlived the table's time to live.
    expired: Option<Box<ExpiredRows>>,
    /// The visible rows of each part, computed on first use: first including the `hidden` rows, then excluding them.
    alive: Vec<[OnceLock<Alive>; 2]>,
    /// Graphs over rows in memory.
    memtable_indexes: Arc<Vec<Arc<MemtableIndex>>>,
}

impl Snapshot {
    pub(crate) fn new(version: &Version, read_ts: Timestamp, own: Option<TxnId>) -> Arc<Snapshot> {
        let old = version.segments.iter().filter(|sealed| sealed.meta().oldest_ts() <= read_ts);
        let recent = version.memtable.chunks().iter().filter(|entry| entry.chunk.born().at(0) <= read_ts);
        let mut parts = Vec::with_capacity(version.segments.len() + version.memtable.chunks().len());
        parts.extend(old.cloned().map(Part::Segment).chain(recent.cloned().map(Part::Memory)));
        let mut hidden = OwnDeletes::default();
        if let Some(staged) = own.and_then(|txn| version.staged.get(&txn)) {
            parts.extend(staged.segments.iter().cloned().map(Part::Segment));
            parts.extend(staged.chunks.iter().cloned().map(Part::own));
            hidden.staged = staged.deletes.clone();
        }
        let memtable_indexes = version.memtable.memtable_indexes.now();
        Arc::new(Snapshot {
            memtable_indexes,
            is_outdated: read_ts < version.horizon,
            ..Snapshot::of(read_ts, parts, version.tombstones.clone(), hidden)
        })
    }

    fn of(read_ts: Timestamp, parts: Vec<Part>, tombstones: Tombstones, hidden: OwnDeletes) -> Snapshot {
        let alive = parts.iter().map(|_| Default::default()).collect();
        let (is_outdated, is_narrowed, expired, memtable_indexes) = Default::default();
        Snapshot {
            read_ts,
            is_outdated,
            is_narrowed,
            parts,
            tombstones,
            hidden,
            expired,
            alive,
            memtable_indexes,
        }
    }

    /// A view of an empty shard, for a table that the reading transaction has created.
    pub fn empty(read_ts: Timestamp) -> Arc<Snapshot> {
        Arc::new(Snapshot::of(read_ts, Vec::new(), Tombstones::default(), Default::default()))
    }

    /// Whether merges have removed rows that were visible at the read timestamp. The leader keeps such rows for its own readers.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// This snapshot with a transaction's own uncommitted rows added and its own deletes hidden. On a snapshot that already has
    /// an overlay, `deletes` replaces the deletes of that overlay.
    pub fn with_overlay(
        &self,
        inserts: &[Arc<OwnRows>],
        deletes: Arc<RowIdSet>,
        memory: &Arc<MemoryBudget>,
    ) -> Arc<Snapshot> {
        let own = inserts.iter().filter(|rows| !rows.row_ids.is_empty()).map(|rows| rows.part(memory));
        let parts: Vec<Part> = self.parts.iter().cloned().chain(own).collect();
        let hidden = OwnDeletes { staged: self.hidden.staged.clone(), buffered: deletes };
        let memtable_indexes = self.memtable_indexes.clone();
        Arc::new(Snapshot {
            memtable_indexes,
            is_outdated: self.is_outdated,
            expired: self.expired.as_ref().map(|expired| expired.for_parts(parts.len())),
            ..Snapshot::of(self.read_ts, parts, self.tombstones.clone(), hidden)
        })
    }

    /// Whether this is one node's share of a snapshot.
    pub(crate) fn is_narrowed(&self) -> bool {
        self.is_narrowed
    }

    /// The read timestamp.
    pub fn read_ts(&self) -> Timestamp {
        self.read_ts
    }

    /// The exact number of visible rows, computed without reading row data. If a delete bitmap cannot be read, the manifest's
    /// count is used.
    pub fn row_count(&self) -> u64 {
        let rows = |part: usize| match (self.visible_rows(part), &self.parts[part]) {
            (Ok(rows), _) => u64::from(rows),
            (Err(_), Part::Segment(sealed)) => u64::from(sealed.live_rows()),
            (Err(_), Part::Memory(rows)) => rows.chunk.len() as u64,
        };
        (0..self.parts.len()).map(rows).sum()
    }

    /// The number of a part's visible rows. It needs no positions of deleted rows, which a grouped segment would have to read.
    pub(crate) fn visible_rows(&self, part: usize) -> Result<u32> {
        let is_plain = !self.is_narrowed && self.expired.is_none() && self.hidden.is_empty();
        match &self.parts[part] {
            Part::Segment(sealed)
                if is_plain
                    && sealed.meta().deletes.is_none()
                    && sealed.meta().newest_ts() <= self.read_ts =>
            {
                Ok(sealed.meta().rows - sealed.deletes.settled_by(self.read_ts) as u32)
            }
            _ => self.alive(part).map(Alive::len),
        }
    }

    /// About how many rows are visible, in a time that does not grow with the deletes.
    pub fn rows_estimate(&self) -> u64 {
        let rows = |part: &Part| match part {
            Part::Segment(sealed) => u64::from(sealed.live_rows()),
            Part::Memory(rows) => rows.chunk.len().saturating_sub(rows.deletes.len()) as u64,
        };
        let hidden = self.hidden.staged.len().max(self.hidden.buffered.len() as u64);
        self.parts.iter().map(rows).sum::<u64>().saturating_sub(hidden)
    }

    /// The visible rows among some runs of adjacent rows that are spread over the snapshot, for estimates.
    pub fn sample_runs(&self, runs: usize, run_rows: usize) -> Result<Vec<Locator>> {
        let stride =
            self.parts.iter().map(|part| part.rows() as usize).sum::<usize>().div_ceil(runs).max(run_rows);
        // The runs begin at irregular places, because values often repeat with a regular period.
        let start = |run: usize| {
            run * stride
                + ((run as f64 * std::f64::consts::SQRT_2).fract() * (stride - run_rows) as f64) as usize
        };
        let (mut places, mut rows, mut first) =
            ((0..runs).flat_map(|run| (start(run)..).take(run_rows)).peekable(), Vec::new(), 0);
        for (part, container) in (0..).zip(&self.parts) {
            let end = first + container.rows() as usize;
            while let Some(place) = places.next_if(|place| *place < end) {
                let at = Locator { part, row: (place - first) as u32 };
                if let Some(id) = container.row_id(at.row)?
                    && self.is_visible(id, at)?
                {
                    rows.push(at);
                }
            }
            first = end;
        }
        Ok(rows)
    }

    /// Whether all data is in memory or in local files, so that no read waits for another machine.
    pub fn is_local(&self) -> bool {
        self.parts.iter().all(|part| match part {
            Part::Memory(_) => true,
            Part::Segment(sealed) => sealed.segment.is_local(),
        })
    }

    /// The graphs over memtable rows, in row order.
    pub(crate) fn memtable_indexes(&self) -> &[Arc<MemtableIndex>] {
        &self.memtable_indexes
    }

    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// The first damage that has been found in an open file.
    pub(crate) fn damage(&self) -> Option<Error> {
        self.parts.iter().find_map(|part| match part {
            Part::Memory(_) => None,
            Part::Segment(sealed) => sealed.segment.damage(),
        })
    }

    /// The rows of a part that are visible or that the reading transaction has [deleted](Self::is_hidden). It suits callers that
    /// examine only a few rows.
    fn committed(&self, part: usize) -> Result<&Alive> {
        let [known, _] = &self.alive[part];
        if let Some(alive) = known.get() {
            return Ok(alive);
        }
        let alive = self.unexpired(part, self.parts[part].alive(self.read_ts)?)?;
        Ok(known.get_or_init(|| alive))
    }

    /// Whether the reading transaction has deleted a row.
    fn is_hidden(&self, at: Locator) -> Result<bool> {
        if self.hidden.is_empty() {
            return Ok(false);
        }
        Ok(self.part(at.part)?.row_id(at.row)?.is_some_and(|id| self.hidden.contains(id)))
    }

    /// Keeps the items whose rows the reading transaction has not deleted.
    fn without_hidden<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        row: impl Fn(&T) -> Locator,
    ) -> Result<Vec<T>> {
        let items = items.into_iter();
        let mut shown = Vec::with_capacity(items.size_hint().0);
        for item in items {
            if !self.is_hidden(row(&item))? {
                shown.push(item);
            }
        }
        Ok(shown)
    }

    /// The visible rows of a part.
    pub(crate) fn alive(&self, part: usize) -> Result<&Alive> {
        let (committed, container) = (self.committed(part)?, &self.parts[part]);
        if self.hidden.is_empty() {
            return Ok(committed);
        }
        if let Some(alive) = self.alive[part][1].get() {
            return Ok(alive);
        }
        let rows: Vec<u32> = match self.hidden.len() > u64::from(container.rows()) {
            true => {
                let ids = container.row_id_range(0..container.rows())?;
                (0..)
                    .zip(ids.iter())
                    .filter(|(_, id)| self.hidden.contains(**id))
                    .map(|(row, _)| row)
                    .collect()
            }
            false => container.positions(self.hidden.iter())?,
        };
        Ok(self.alive[part][1].get_or_init(|| {
            if rows.is_empty() {
                return committed.clone();
            }
            let mut set = committed.to_set();
            for row in rows {
                set.remove(row);
            }
            Alive::Some(Arc::new(set))
        }))
    }

    /// Whether one row is visible, without looking at its neighbours.
    pub(crate) fn is_visible(&self, row: RowId, at: Locator) -> Result<bool> {
        if self.is_narrowed {
            return Ok(self.alive(at.part as usize)?.contains(at.row));
        }
        if self.hidden.contains(row) {
            return Ok(false);
        }
        if self.tombstones.get(row).is_some_and(|ts| ts <= self.read_ts) {
            return Ok(false);
        }
        Ok(self.part(at.part)?.is_born(at.row, self.read_ts)? && !self.is_expired(at)?)
    }

    pub(crate) fn part(&self, part: u32) -> Result<&Part> {
        self.parts
            .get(part as usize)
            .ok_or_else(|| Error::internal(format!("part {part} is not of this snapshot")))
    }
}
