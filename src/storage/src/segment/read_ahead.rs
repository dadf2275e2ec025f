//! Decodes the rest of a column in the background once a few of its blocks have been read singly, if the cache has room for it. A
//! single block costs several times as much as one in a sequence. The short columns of a large new segment are decoded too,
//! because it may replace segments that were read all the time.

use super::Segment;
use super::blocks::Blocks;
use parking_lot::Mutex;
use quiver_base::yield_to_others;
use std::cell::Cell;
use std::collections::{HashMap, VecDeque};

/// Read-ahead starts after this many blocks of a column have been decoded one at a time.
const BLOCKS_MIN: u32 = 4;

/// The number of blocks that are decoded in one step. They take a few megabytes outside the memory limit.
const STEP_BLOCKS: u32 = 64;

/// A new segment with fewer rows is not read ahead, because statements soon decode all its blocks themselves.
const NEW_ROWS_MIN: u32 = 65_536;

/// The queue of columns to decode. One thread works through it, and exits when it is empty.
static WAITING: Mutex<Waiting> = Mutex::new(Waiting { columns: VecDeque::new(), is_read: false });

/// The maximum length of the queue. Further columns are decoded only when a statement reads them.
const WAITING_MAX: usize = 64;

struct Waiting {
    columns: VecDeque<Ahead>,
    /// Whether a thread is working through the queue.
    is_read: bool,
}

/// A column that is to be decoded.
struct Ahead {
    segment: Segment,
    /// The column's position in the file.
    column: usize,
    /// Whether no statement has read the column yet. Such a column is decoded only if half of the cache stays free.
    is_unread: bool,
}

/// How many blocks of each column were decoded one by one.
#[derive(Debug, Default)]
pub(super) struct ReadAhead(Mutex<HashMap<usize, u32>>);

impl ReadAhead {
    /// Counts decoded blocks, and returns whether read-ahead should now start for the column. It returns true at most once.
    fn is_due(&self, column: usize, decoded: u32) -> bool {
        let mut columns = self.0.lock();
        let before = columns.entry(column).or_default();
        let is_done = *before >= BLOCKS_MIN;
        *before = before.saturating_add(decoded);
        !is_done && *before >= BLOCKS_MIN
    }
}

fn read_waiting() {
    yield_to_others();
    loop {
        let next = {
            let mut waiting = WAITING.lock();
            let next = waiting.columns.pop_front();
            waiting.is_read = next.is_some();
            next
        };
        let Some(ahead) = next else { return };
        ahead.read();
    }
}

impl Segment {
    /// Records that blocks of a column had to be decoded for a few rows, and starts read-ahead if that has happened often enough.
    pub(super) fn note_decoded(&self, column: usize, blocks: u32) {
        if blocks == 0 || self.has_cold_rows() || !self.parts.ahead.is_due(column, blocks) {
            return;
        }
        Ahead { segment: self.clone(), column, is_unread: false }.enqueue();
    }

    /// Queues the short columns of a newly written segment for decoding. The call blocks while it opens the Parquet object.
    pub(crate) fn read_ahead(&self) {
        let Some(Ok(file)) = (self.meta.rows >= NEW_ROWS_MIN && self.is_local()).then(|| self.data()) else {
            return;
        };
        let scalars = self.meta.columns.iter().filter(|id| self.meta.vector_file(**id).is_none());
        for column in scalars.filter_map(|id| file.column(*id)).filter(|it| file.has_short_values(*it)) {
            Ahead { segment: self.clone(), column, is_unread: true }.enqueue();
        }
    }
}

impl Ahead {
    fn enqueue(self) {
        let mut waiting = WAITING.lock();
        if self.is_unread {
            waiting.columns.push_back(self);
        } else {
            waiting.columns.push_front(self);
        }
        waiting.columns.truncate(WAITING_MAX);
        if !waiting.is_read {
            let thread = std::thread::Builder::new()
                .stack_size(quiver_base::STACK_BYTES)
                .name("quiver-read-ahead".to_owned());
            waiting.is_read = thread.spawn(read_waiting).is_ok();
        }
    }

    fn read(self) {
        let Ahead { segment, column, is_unread } = self;
        let Ok(file) = segment.data() else { return };
        let cache = &segment.parts.env.columns;
        // Long values would soon fill the cache, where key columns and filter columns matter more.
        let yields = is_unread || !file.has_short_values(column);
        let left_free = if yields { segment.parts.env.options.column_cache_bytes as u64 / 2 } else { 0 };
        if !cache.has_room(file.column_bytes(column) + left_free) {
            return;
        }
        let blocks =
            Blocks { file: &file, cache, segment: segment.parts.number, column, decoded: Cell::new(0) };
        let step = STEP_BLOCKS * file.block_rows(column);
        for group in file.row_groups() {
            for start in group.clone().step_by(step as usize) {
                // A statement that needs a damaged block gets the error.
                if cache.is_nearly_full() || blocks.load(start..group.end.min(start + step)).is_err() {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_read_on_once_after_some_blocks() {
        let ahead = ReadAhead::default();
        assert!(!ahead.is_due(1, BLOCKS_MIN - 1));
        assert!(!ahead.is_due(2, 1), "each column by itself");
        assert!(ahead.is_due(1, 1));
        assert!(!ahead.is_due(1, 100));
    }
}
