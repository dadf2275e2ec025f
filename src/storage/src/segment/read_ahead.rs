//! Columns of which rows are read here and there. A reader for each block of them takes longer than to decode, so that the rest of such a column is decoded
//! after a few blocks, a row group at a time, if there is room for it. So are the columns of a large segment that has just been written: it may have
//! taken the place of segments that were read all the time.

use super::Segment;
use super::blocks::Blocks;
use parking_lot::Mutex;
use quiver_base::yield_to_others;
use std::cell::Cell;
use std::collections::{HashMap, VecDeque};

/// Blocks that are decoded one by one first.
const BLOCKS_MIN: u32 = 4;

/// The blocks of a smaller segment are soon decoded by those who want them.
const NEW_ROWS_MIN: u32 = 65_536;

/// Columns that wait: a thread reads one after the other, and ends when there are none.
static WAITING: Mutex<Waiting> = Mutex::new(Waiting { columns: VecDeque::new(), is_read: false });

/// More than these are left to whoever wants their rows.
const WAITING_MAX: usize = 64;

struct Waiting {
    columns: VecDeque<Ahead>,
    /// There is a thread that reads them.
    is_read: bool,
}

/// A column that is to be decoded.
struct Ahead {
    segment: Segment,
    /// The column's position in the file.
    column: usize,
    /// Nobody has read it yet: it leaves half of the cache to others.
    is_unread: bool,
}

/// How many blocks of each column were decoded one by one.
#[derive(Debug, Default)]
pub(super) struct ReadAhead(Mutex<HashMap<usize, u32>>);

impl ReadAhead {
    /// Whether it is time to read on in a column: once.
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
    /// Blocks of a column had to be decoded for a few rows.
    pub(super) fn note_decoded(&self, column: usize, blocks: u32) {
        if blocks == 0 || !self.is_local() || !self.parts.ahead.is_due(column, blocks) {
            return;
        }
        Ahead { segment: self.clone(), column, is_unread: false }.enqueue();
    }

    /// Has the columns of a segment decoded that was written just now. Blocks.
    pub(crate) fn read_ahead(&self) {
        let Some(Ok(file)) = (self.meta.rows >= NEW_ROWS_MIN && self.is_local()).then(|| self.data()) else {
            return;
        };
        let scalars = self.meta.columns.iter().filter(|id| self.meta.vector_file(**id).is_none());
        for column in scalars.filter_map(|id| file.column(*id)) {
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
        let left_free = if is_unread { segment.parts.env.options.column_cache_bytes as u64 / 2 } else { 0 };
        // A row group of long values is too much to decode at once.
        if !file.has_short_values(column) || !cache.has_room(file.column_bytes(column) + left_free) {
            return;
        }
        let blocks =
            Blocks { file: &file, cache, segment: segment.parts.number, column, decoded: Cell::new(0) };
        for group in file.row_groups() {
            // Whoever wants a block that cannot be read is told so.
            if blocks.load(group).is_err() {
                return;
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
