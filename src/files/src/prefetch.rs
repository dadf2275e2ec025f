//! Reads an object in a bucket with several requests at once, ahead of its reader.
//!
//! The reader announces the ranges that it will read. They are cut into pieces, which are requested in the order in which the
//! reader is expected to need them. Any other range is fetched on demand.

use crate::errors::truncated;
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{MemoryBudget, Reservation, Result};
use quiver_storage::objects::{ExternalBucket, ExternalObject, ExternalRead};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The bounds of a piece. The smallest one also holds the header or the footer of most files.
const PIECE_BYTES_MIN: u64 = 64 << 10;
const PIECE_BYTES_MAX: u64 = 2 << 20;
/// The bounds of the window: the bytes that are requested ahead, and also those that are kept after they were read.
const WINDOW_BYTES_MIN: u64 = 4 << 20;
const WINDOW_BYTES_MAX: u64 = 64 << 20;
/// The reader is at most this far ahead before it has read anything, so that a query with a LIMIT fetches little.
const FIRST_AHEAD_BYTES: u64 = 16 << 20;
const PIECES_AHEAD_MAX: usize = 32;

/// An object, and the pieces of it that are in memory or on their way.
pub(crate) struct Prefetcher {
    bucket: Arc<ExternalBucket>,
    object: ExternalObject,
    memory: Arc<MemoryBudget>,
    window_bytes: u64,
    state: Mutex<State>,
}

quiver_base::opaque_debug!(Prefetcher);

#[derive(Default)]
struct State {
    /// By their start. They do not overlap.
    pieces: BTreeMap<u64, Piece>,
    /// The starts of the pieces that are to be requested, in order.
    upcoming: VecDeque<u64>,
    /// The pieces that were requested and not yet read.
    ahead: Vec<Range<u64>>,
    /// The pieces that were read and are still in memory, the least recently used first.
    recent: VecDeque<Range<u64>>,
    received_bytes: u64,
}

struct Piece {
    end: u64,
    content: Content,
}

enum Content {
    Absent,
    Requested(ExternalRead, Reservation),
    Present { bytes: Bytes, _memory: Reservation },
}

fn total<'a>(ranges: impl IntoIterator<Item = &'a Range<u64>>) -> u64 {
    ranges.into_iter().map(|range| range.end - range.start).sum()
}

impl Prefetcher {
    /// Requests both ends of the object, where formats keep their metadata. Does not block.
    pub(crate) fn new(
        bucket: &Arc<ExternalBucket>,
        object: &ExternalObject,
        memory: &Arc<MemoryBudget>,
    ) -> Arc<Prefetcher> {
        let prefetcher = Arc::new(Prefetcher {
            bucket: bucket.clone(),
            object: object.clone(),
            memory: memory.clone(),
            window_bytes: (memory.least_limit_bytes() as u64 / 32).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX),
            state: Mutex::default(),
        });
        let (bytes, end) = (object.bytes, PIECE_BYTES_MIN.min(object.bytes));
        prefetcher.plan(&[vec![0..end, bytes - end..bytes]]);
        prefetcher
    }

    /// Announces what will be read: the stages one after another, and the ranges of one stage side by side. Does not block.
    pub(crate) fn plan(&self, stages: &[Vec<Range<u64>>]) {
        let mut state = self.state.lock();
        state.upcoming.clear();
        for stage in stages {
            // The current piece of every range has to stay in the window.
            let piece_bytes =
                (self.window_bytes / (2 * stage.len().max(1) as u64)).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
            let mut order = Vec::new();
            for range in stage {
                let (mut at, end) = (range.start, range.end.min(self.object.bytes));
                while at < end {
                    let piece = state.extend_or_add(at..end, piece_bytes);
                    // Ranges are read in proportion to their lengths.
                    order.push(((at - range.start) as f64 / (end - range.start) as f64, piece.start));
                    at = piece.end;
                }
            }
            order.sort_by(|one, other| one.0.total_cmp(&other.0));
            state.upcoming.extend(order.into_iter().map(|(_, start)| start));
        }
        self.request_ahead(&mut state);
    }

    /// Announces that all of a small object will be read, before its reader is open.
    pub(crate) fn plan_if_small(&self) {
        if self.object.bytes <= self.window_bytes / 8 {
            self.plan(&[vec![0..self.object.bytes; 1]]);
        }
    }

    /// Whether nearly all of the object has been read.
    pub(crate) fn was_read_whole(&self) -> bool {
        self.state.lock().received_bytes >= self.object.bytes / 10 * 9
    }

    /// The end of the piece that holds a position. Reading ahead past it might fetch bytes that nobody needs.
    pub(crate) fn piece_end(&self, at: u64) -> u64 {
        self.state.lock().piece_at(at).map_or(at + PIECE_BYTES_MIN, |piece| piece.end)
    }

    /// Copies the bytes from `start` on. The caller has checked that the object has them. Blocks.
    pub(crate) fn fill(&self, mut out: &mut [u8], mut start: u64) -> Result<()> {
        let mut state = self.state.lock();
        while !out.is_empty() {
            let wanted = start..self.object.bytes.min(start + PIECE_BYTES_MIN.max(out.len() as u64));
            let range = state.piece_at(start).unwrap_or_else(|| state.add(wanted, PIECE_BYTES_MAX));
            let piece = self.receive(&mut state, &range)?;
            let part = piece.get((start - range.start) as usize..).filter(|it| !it.is_empty());
            let part = part.ok_or_else(truncated)?;
            let length = part.len().min(out.len());
            out[..length].copy_from_slice(&part[..length]);
            out = &mut out[length..];
            start += length as u64;
        }
        Ok(())
    }

    fn receive(&self, state: &mut State, range: &Range<u64>) -> Result<Bytes> {
        state.recent.retain(|other| other != range);
        state.ahead.retain(|other| other != range);
        let (bytes, memory) = match state.replace(range, Content::Absent) {
            Content::Present { bytes, _memory: memory } => (bytes, memory),
            waiting => {
                let (read, memory) = match waiting {
                    Content::Requested(read, memory) => (read, memory),
                    _ => self.request(range)?,
                };
                state.upcoming.retain(|start| *start != range.start);
                state.received_bytes += range.end - range.start;
                self.request_ahead(state);
                (self.bucket.finish_read(&read)?, memory)
            }
        };
        while total(state.recent.iter().chain([range])) > self.window_bytes
            && let Some(oldest) = state.recent.pop_front()
        {
            state.replace(&oldest, Content::Absent);
        }
        state.recent.push_back(range.clone());
        state.replace(range, Content::Present { bytes: bytes.clone(), _memory: memory });
        Ok(bytes)
    }

    fn request(&self, range: &Range<u64>) -> Result<(ExternalRead, Reservation)> {
        let memory = self.memory.try_reserve("a part of a file", (range.end - range.start) as usize)?;
        Ok((self.bucket.start_read(&self.object, range.clone())?, memory))
    }

    fn request_ahead(&self, state: &mut State) {
        let bytes_max = self.window_bytes.min(FIRST_AHEAD_BYTES + state.received_bytes);
        while state.ahead.len() < PIECES_AHEAD_MAX
            && total(&state.ahead) < bytes_max
            && let Some(&start) = state.upcoming.front()
        {
            if let Some(&Piece { end, content: Content::Absent }) = state.pieces.get(&start) {
                // If the cause lasts, the reader gets the error when it needs the piece.
                let Ok((read, memory)) = self.request(&(start..end)) else { return };
                state.replace(&(start..end), Content::Requested(read, memory));
                state.ahead.push(start..end);
            }
            state.upcoming.pop_front();
        }
    }
}

impl State {
    fn piece_at(&self, at: u64) -> Option<Range<u64>> {
        let (start, piece) = self.pieces.range(..=at).next_back()?;
        Some(*start..piece.end).filter(|piece| piece.contains(&at))
    }

    /// Adds a piece at the start of `range`, which no piece holds yet.
    fn add(&mut self, range: Range<u64>, bytes_max: u64) -> Range<u64> {
        let next = self.pieces.range(range.start..).next().map_or(u64::MAX, |(start, _)| *start);
        let end = range.end.min(next).min(range.start + bytes_max);
        self.pieces.insert(range.start, Piece { end, content: Content::Absent });
        range.start..end
    }

    /// The piece that holds the start of `range`. Small neighbouring ranges share a piece, and therefore a request.
    fn extend_or_add(&mut self, range: Range<u64>, bytes_max: u64) -> Range<u64> {
        if let Some(piece) = self.piece_at(range.start) {
            return piece;
        }
        let added = self.add(range, bytes_max);
        match self.pieces.range_mut(..added.start).next_back() {
            Some((&start, before @ Piece { content: Content::Absent, .. }))
                if before.end == added.start && added.end - start <= bytes_max =>
            {
                before.end = added.end;
                self.pieces.remove(&added.start);
                start..added.end
            }
            _ => added,
        }
    }

    fn replace(&mut self, range: &Range<u64>, content: Content) -> Content {
        let old = self.pieces.insert(range.start, Piece { end: range.end, content });
        old.map_or(Content::Absent, |old| old.content)
    }
}
