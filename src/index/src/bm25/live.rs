//! The exact statistics of the rows that a snapshot sees in a file, without a scan of postings for each query.
//!
//! The file counts dead rows, too. An index therefore remembers the last set of visible rows that it was asked about, the counts
//! for that set, and a log of the rows in which consecutive sets differed. A term's count is brought up to date by looking up
//! only the rows in the log.

use super::dictionary::Entry;
use super::file::Bm25Index;
use super::postings::{BLOCK, Block, Postings};
use super::score::{QueryTerms, Statistics};
use crate::RowSet;
use crate::rowset::positions;
use hashbrown::HashMap;
use quiver_base::{Result, check_interrupts};
use std::sync::Arc;

/// The most changes and the most terms that are remembered. Together they take less than a megabyte.
const REMEMBERED_MAX: usize = if cfg!(test) { 64 } else { 8_192 };
/// Looking up one row takes about as long as counting this many postings.
const POSTINGS_PER_LOOKUP: usize = 32;

/// A row that became visible (+1) or invisible (-1).
type Change = (u32, i64);

/// The counts of a file for one set of visible rows.
#[derive(Debug, Default)]
pub(super) struct LiveCounts {
    /// `None` stands for all rows.
    visible: Option<Arc<RowSet>>,
    /// By how much the set's documents and their total length differ from the file's.
    documents: i64,
    total_length: i64,
    log: Vec<Change>,
    /// The position of the log's first change, counted over all changes so far.
    log_start: u64,
    /// By the offset of a term's postings: the visible rows that contained it at a position of the log.
    terms: HashMap<u64, (i64, u64)>,
}

impl LiveCounts {
    fn log_end(&self) -> u64 {
        self.log_start + self.log.len() as u64
    }

    /// Updates the counts for another set of visible rows.
    fn switch_to(&mut self, index: &Bm25Index, visible: &Arc<RowSet>) {
        let before =
            self.visible.replace(visible.clone()).unwrap_or_else(|| Arc::new(RowSet::full(index.rows())));
        if Arc::ptr_eq(&before, visible) {
            return;
        }
        let lengths = index.lengths();
        for row in positions(before.words().iter().zip(visible.words()).map(|(old, new)| old ^ new)) {
            let Some(length) = lengths.get(row) else { continue };
            let sign = if visible.contains(row) { 1 } else { -1 };
            self.documents += sign;
            self.total_length += sign * i64::from(length);
            if self.log.len() == REMEMBERED_MAX {
                self.log_start = self.log_end();
                self.log.clear();
            }
            self.log.push((row, sign));
        }
    }

    /// An earlier count of a term and the changes since then, if looking these up is quicker than counting again.
    fn known(&self, entry: &Entry<'_>) -> Option<(i64, Vec<Change>)> {
        let (count, position) = self.terms.get(&entry.offset?)?;
        let changes = self.log.get(position.checked_sub(self.log_start)? as usize..)?;
        (changes.len() * POSTINGS_PER_LOOKUP <= entry.count as usize).then(|| (*count, changes.to_vec()))
    }

    fn remember(&mut self, offset: u64, count: i64, position: u64) {
        if self.terms.len() == REMEMBERED_MAX {
            self.terms.clear();
        }
        self.terms.insert(offset, (count, position));
    }
}

impl Bm25Index {
    /// The statistics of a query's terms among the visible rows. `None` stands for all rows.
    pub fn statistics(&self, terms: &QueryTerms, visible: Option<&Arc<RowSet>>) -> Result<Statistics> {
        let entries = terms.iter().map(|term| self.entry(term)).collect::<Result<Vec<_>>>()?;
        let mut statistics = Statistics {
            documents: self.footer.documents.into(),
            total_length: self.footer.total_length,
            frequencies: entries.iter().map(|entry| entry.map_or(0, |entry| entry.count.into())).collect(),
        };
        let Some(visible) = visible.filter(|visible| visible.len() < self.rows()) else {
            return Ok(statistics);
        };
        let mut live = self.live.lock();
        live.switch_to(self, visible);
        statistics.documents = statistics.documents.saturating_add_signed(live.documents);
        statistics.total_length = statistics.total_length.saturating_add_signed(live.total_length);
        let known: Vec<_> = entries.iter().map(|entry| live.known(entry.as_ref()?)).collect();
        let position = live.log_end();
        // Other queries do not wait while postings are read.
        drop(live);
        for ((entry, known), frequency) in entries.into_iter().zip(known).zip(&mut statistics.frequencies) {
            let Some(entry) = entry else { continue };
            check_interrupts()?;
            let is_current = known.as_ref().is_some_and(|(_, changes)| changes.is_empty());
            let count = match known {
                Some((count, changes)) => count + net_change(&entry.postings()?, changes)?,
                None => count_visible(&entry.postings()?, visible)?,
            };
            *frequency = count.max(0) as u64;
            // A count from a damaged file is not cached.
            let is_worth_keeping = !is_current && entry.count as usize >= BLOCK && self.is_whole();
            if let Some(offset) = entry.offset.filter(|_| is_worth_keeping) {
                self.live.lock().remember(offset, count, position);
            }
        }
        Ok(statistics)
    }
}

fn count_visible(postings: &Postings<'_>, visible: &RowSet) -> Result<i64> {
    let (mut block, mut count) = (Block::new(), 0);
    for number in 0..postings.blocks() {
        block.load(postings, number)?;
        count += block.rows().iter().filter(|row| visible.contains(**row)).count() as i64;
    }
    Ok(count)
}

/// The sum of the changes of rows that contain the term.
fn net_change(postings: &Postings<'_>, mut changes: Vec<Change>) -> Result<i64> {
    changes.sort_unstable();
    let (mut block, mut sum) = (Block::new(), 0);
    for (row, sign) in changes {
        let Some(number) = postings.block_of(row) else { break };
        block.load(postings, number)?;
        sum += block.find(row).map_or(0, |_| sign);
    }
    Ok(sum)
}
