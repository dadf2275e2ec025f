//! Finds the first rows in an index's order. Entries are read in order until enough of their rows are visible and pass the
//! filter.

use super::{Locator, Snapshot};
use crate::indexes::ordered::cursor::{Cursor, Rank, Rest, Run};
use crate::{IndexScan, RowFilter};
use arrow::array::Array;
use quiver_base::{Error, Result, RowId, check_interrupts};

/// The maximum number of entries whose rows are filtered in one batch.
const BATCH_ENTRIES_MAX: usize = 1_024;
/// This many entries are read before a full scan is considered instead.
const ENTRIES_MIN: usize = 1_024;
/// After this many entries, it is worth counting the rows that another index finds for the filter.
const ENTRIES_BEFORE_COUNT: usize = 32;
/// Following an entry to its row takes as long as scanning and sorting this many rows.
const ROWS_PER_ENTRY: usize = 8;
/// Seeking the next group, or starting to evaluate a filter, takes as long as following this many entries.
const ENTRIES_PER_SEEK: usize = 8;
/// A larger result is left to a full scan, which need not list its rows in memory.
const FOUND_MAX: usize = 1 << 18;

type Rows = Vec<(RowId, Locator)>;

/// One index of a snapshot, open for any number of scans.
#[derive(Debug)]
pub struct IndexReader<'a> {
    snapshot: &'a Snapshot,
    runs: Vec<Run<'a>>,
}

/// How far a snapshot has been read in an index's order. The default is its beginning.
#[derive(Debug, Default)]
pub struct IndexPosition(Option<Vec<Rest>>);

impl Snapshot {
    /// Opens the index of a scan. Parts that have no file for it are sorted in memory, once. Fails with 53200 if memory is short.
    pub fn index_reader(&self, scan: &IndexScan<'_>) -> Result<IndexReader<'_>> {
        Snapshot::prefetch_order([self], scan)?;
        let mut runs = Vec::with_capacity(self.parts().len());
        for (at, part) in self.parts().iter().enumerate() {
            let alive = self.committed(at)?;
            if alive.len() > 0 {
                runs.push(Run { part: at as u32, index: part.order(scan.layout, scan.order)?, alive });
            }
        }
        Ok(IndexReader { snapshot: self, runs })
    }

    /// Returns the next `count` visible rows in the index's order, or fewer at its end, and moves `position` past them. The scan
    /// must have no filter, and its keys must have a fixed width, because other keys may be truncated.
    pub fn next_in_order(
        &self,
        scan: &IndexScan<'_>,
        position: &mut IndexPosition,
        count: usize,
    ) -> Result<Vec<(RowId, Locator)>> {
        let reopen = |(part, index, _): &Rest| {
            Ok(Run { part: *part, index: index.clone(), alive: self.committed(*part as usize)? })
        };
        let runs = match &position.0 {
            None => self.index_reader(scan)?.runs,
            Some(rests) => rests.iter().map(reopen).collect::<Result<_>>()?,
        };
        let mut cursor = match &position.0 {
            None => Cursor::new(scan, &runs),
            Some(rests) => Cursor::resume(scan, &runs, rests),
        };
        let mut rows = Vec::new();
        while rows.len() < count
            && let Some((_, row)) = cursor.next_if(|_| true)
        {
            let id = self.part(row.part)?.row_id(row.row)?;
            rows.extend(id.filter(|id| !self.hidden.contains(*id)).map(|id| (id, row)));
        }
        runs.iter().try_for_each(|run| run.index.intact())?;
        if cursor.is_lost {
            return Err(Error::internal("an index key is too long to be read in order"));
        }
        position.0 = Some(cursor.rests());
        Ok(rows)
    }
}

impl IndexReader<'_> {
    /// The wanted rows in the index's order, including all rows that tie in the index with the last row of a group. Returns
    /// `None` if the index cannot determine the order, or if another method is faster.
    pub fn first_rows(&self, scan: &IndexScan<'_>) -> Result<Option<Rows>> {
        Ok(self.rows_after(scan, 0)?.map(|(_, rows)| rows))
    }

    /// The [first rows](Self::first_rows) without up to `offset` of them, and the number that are left out. Fewer are left out if
    /// they tie in the index with the row after the offset.
    pub fn rows_after(&self, scan: &IndexScan<'_>, offset: usize) -> Result<Option<(usize, Rows)>> {
        let cursor = Cursor::new(scan, &self.runs);
        let (snapshot, filter) = (self.snapshot, scan.residual());
        let mut read = Read {
            snapshot,
            scan,
            filter,
            cursor,
            found: Vec::new(),
            offset,
            skipped: 0,
            work: 0,
            named: None,
        };
        let is_done = read.groups();
        self.runs.iter().try_for_each(|run| run.index.intact())?;
        Ok(is_done?.then_some((read.skipped, read.found)))
    }
}

/// A scan that is under way.
struct Read<'a> {
    snapshot: &'a Snapshot,
    scan: &'a IndexScan<'a>,
    filter: Option<&'a dyn RowFilter>,
    cursor: Cursor<'a>,
    found: Rows,
    /// The most leading rows that may be left out of `found`, and the number that have been.
    offset: usize,
    skipped: usize,
    /// The work so far, in entries. Skipped rows do not count, because any other method would fetch and sort them.
    work: usize,
    /// The number of rows that another index finds, or `usize::MAX` if none applies. It is computed once the scan turns out to be
    /// long.
    named: Option<usize>,
}

impl<'a> Read<'a> {
    /// Reads the wanted groups. False if it gives up.
    fn groups(&mut self) -> Result<bool> {
        let mut left = self.scan.wanted.groups;
        while let Some(Rank { group, .. }) = self.cursor.peek().filter(|_| left > 0) {
            let before = self.found.len();
            if !self.rows(group)? {
                return Ok(false);
            }
            if group.is_none() {
                break;
            }
            left -= usize::from(self.found.len() > before);
            self.cursor.skip_group(group);
            self.work += ENTRIES_PER_SEEK;
        }
        Ok(!self.cursor.is_lost)
    }

    /// Reads the wanted rows of a group. False if it gives up.
    fn rows(&mut self, group: Option<&[u8]>) -> Result<bool> {
        let (mut left, is_sorted) = (self.scan.wanted.rows, self.scan.is_sorted());
        let mut batch_entries = left.clamp(1, BATCH_ENTRIES_MAX);
        // The rank of the last wanted row.
        let mut last = None;
        while left > 0 || !is_sorted {
            let is_wanted = |rank: &Rank<'a>| rank.group == group && (left > 0 || Some(*rank) == last);
            let entries = std::iter::from_fn(|| self.cursor.next_if(is_wanted));
            let mut entries: Vec<_> = entries.take(batch_entries).collect();
            if entries.is_empty() {
                break;
            }
            if self.cursor.is_lost || !self.is_worth_going_on()? {
                return Ok(false);
            }
            self.work += entries.len();
            self.keep_passing(&mut entries)?;
            for (rank, row) in entries {
                if left == 0 && (is_sorted || Some(rank) != last) {
                    break;
                }
                if (is_sorted || Some(rank) != last) && self.skipped + self.found.len() <= self.offset {
                    (self.skipped, self.work) =
                        (self.skipped + self.found.len(), self.work - self.found.len());
                    self.found.clear();
                }
                self.found.extend(self.snapshot.part(row.part)?.row_id(row.row)?.map(|id| (id, row)));
                (left, last) = (left.saturating_sub(1), Some(rank));
            }
            batch_entries = (batch_entries * 4).min(BATCH_ENTRIES_MAX);
        }
        Ok(true)
    }

    /// Keeps the entries whose rows are visible and pass the filter.
    fn keep_passing(&mut self, entries: &mut Vec<(Rank<'a>, Locator)>) -> Result<()> {
        *entries = self.snapshot.without_hidden(std::mem::take(entries), |(_, row)| *row)?;
        let Some(filter) = self.filter.filter(|_| !entries.is_empty()) else { return Ok(()) };
        self.work += ENTRIES_PER_SEEK;
        let rows: Vec<Locator> = entries.iter().map(|(_, row)| *row).collect();
        let passes = filter.evaluate(&self.snapshot.fetch(self.scan.layout, &rows, filter.columns())?)?;
        let mut places = 0..passes.len();
        entries.retain(|_| places.next().is_some_and(|at| passes.is_valid(at) && passes.value(at)));
        Ok(())
    }

    /// Whether the work so far is less than that of a full scan, and less than that of reading the rows that another index finds.
    fn is_worth_going_on(&mut self) -> Result<bool> {
        check_interrupts()?;
        if self.work < ENTRIES_BEFORE_COUNT {
            return Ok(true);
        }
        if self.named.is_none() {
            let named = self.filter.map(|filter| self.snapshot.passing_rows(self.scan.layout, filter));
            self.named = Some(named.transpose()?.flatten().map_or(usize::MAX, |named| named as usize));
        }
        if self.named < Some(self.work - ENTRIES_BEFORE_COUNT) {
            return Ok(false);
        }
        let Some(work) = self.work.checked_sub(ENTRIES_MIN) else { return Ok(true) };
        let scan = self.snapshot.rows_estimate() as usize / ROWS_PER_ENTRY;
        // Where every group is wanted, the first ones show whether they are large enough to be skipped.
        let skips_enough = self.scan.wanted.groups < usize::MAX || work <= self.cursor.skipped;
        Ok(skips_enough && work <= scan && self.found.len() < FOUND_MAX)
    }
}
