//! Committed rows that no segment holds yet: a short list of chunks in commit order. Neighbours of similar size are
//! merged as rows arrive, so that a million one-row commits stay a short list and each row is copied a few times only.

pub(crate) mod index;

use crate::chunk::{Chunk, KEPT_BYTES};
use crate::columns::few_rows::FEW_ROWS;
use crate::copy_on_write::CopyOnWrite;
use crate::memtable::index::MemtableIndexes;
use crate::visibility::Deletes;
use quiver_base::{MemoryBudget, Result, RowId, Timestamp};
use std::ops::Range;
use std::sync::Arc;

const CHUNK_ROWS_MAX: usize = 32_768;
/// Limits the size of a merged chunk, because the apply thread copies its rows once or twice while their writer waits.
const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Long-lived chunks are merged to this size in the background, because a search has to visit every chunk.
const JOINED_BYTES: usize = 2 * KEPT_BYTES;
/// The higher size limit for a merged chunk that has few rows.
const FEW_ROWS_BYTES_MAX: usize = 4 << 20;
/// Chunks with few rows are merged only when there are this many, because merging two takes longer than searching both.
const FEW_CHUNKS: usize = 4;

/// A chunk and the deletes of its rows.
pub(crate) type MemChunk = CopyOnWrite<ChunkRows>;

/// The contents of a `MemChunk`, which are copied together on a change.
#[derive(Clone, Debug)]
pub(crate) struct ChunkRows {
    /// The rows.
    pub(crate) chunk: Arc<Chunk>,
    /// Their deletes.
    pub(crate) deletes: Deletes,
    /// The sequence number of the first row, counted from the first row that the memtable ever received. A transaction's own rows
    /// have a number above all others.
    pub(crate) first: u64,
}

impl ChunkRows {
    /// Rows of which none is deleted.
    pub(crate) fn alive(chunk: Arc<Chunk>, first: u64) -> MemChunk {
        CopyOnWrite::from(ChunkRows { chunk, deletes: Deletes::default(), first })
    }

    /// The sequence numbers of the chunk's rows.
    pub(crate) fn numbers(&self) -> Range<u64> {
        self.first..self.first.saturating_add(self.chunk.len() as u64)
    }

    /// The number of rows in the chunk whose sequence numbers are below `to`.
    pub(crate) fn searched(&self, to: u64) -> u32 {
        to.saturating_sub(self.first).min(self.chunk.len() as u64) as u32
    }
}

/// Chunks in commit order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memtable {
    chunks: Vec<MemChunk>,
    /// The sequence number of the next row.
    next: u64,
    /// The graph indexes over the oldest of these rows.
    pub(crate) memtable_indexes: Arc<MemtableIndexes>,
}

impl Memtable {
    /// The chunks, oldest first.
    pub(crate) fn chunks(&self) -> &[MemChunk] {
        &self.chunks
    }

    /// Rows, dead ones included.
    pub(crate) fn rows(&self) -> usize {
        self.chunks.iter().map(|entry| entry.chunk.len()).sum()
    }

    /// Bytes of the rows.
    pub(crate) fn bytes(&self) -> usize {
        self.chunks.iter().map(|entry| entry.chunk.bytes()).sum()
    }

    /// The sequence numbers of the memtable's rows.
    pub(crate) fn numbers(&self) -> Range<u64> {
        self.chunks.first().map_or(self.next, |entry| entry.first)..self.next
    }

    /// Adds rows newer than all before them.
    pub(crate) fn append(&mut self, chunk: Chunk, memory: &Arc<MemoryBudget>) {
        if chunk.len() == 0 {
            return;
        }
        // Look beyond the newest chunk, which may be a single row and then has no codes.
        let mut coded = self.chunks.iter().rev().map(|entry| entry.chunk.coded_columns());
        let coded = coded.find(|columns| !columns.is_empty()).unwrap_or_default();
        let first = self.next;
        self.next += chunk.len() as u64;
        self.chunks.push(ChunkRows::alive(Arc::new(chunk), first));
        let from = self.joined_from();
        let joined = &self.chunks[from..];
        let has_few_rows = joined.iter().map(|entry| entry.chunk.len()).sum::<usize>() <= FEW_ROWS;
        // A failed merge is harmless, because the unmerged chunks stay valid.
        if joined.len() >= if has_few_rows { FEW_CHUNKS } else { 2 }
            && let Some(merged) = merge(&self.chunks[from..], memory)
        {
            self.chunks.truncate(from);
            self.chunks.push(merged);
        }
        // If the table is being searched, quantize a small chunk now, so that the next search does not wait for its codes. A
        // large chunk indicates a bulk load.
        if let Some(newest) = self.chunks.last()
            && newest.chunk.bytes() <= CHUNK_BYTES_MAX
        {
            coded.into_iter().for_each(|column| drop(newest.chunk.codes(column)));
        }
    }

    /// The index of the first of the newest chunks to merge.
    fn joined_from(&self) -> usize {
        let Some((newest, older)) = self.chunks.split_last() else { return 0 };
        let merged = merged_with(older, newest.chunk.len(), newest.chunk.bytes());
        older.len() - merged.take_while(|chunk| chunk.has_columns_of(&newest.chunk)).count()
    }

    /// The most bytes of earlier rows that are copied if a chunk of this size is appended.
    pub(crate) fn bytes_merged_with(&self, rows: usize, bytes: usize) -> usize {
        merged_with(&self.chunks, rows, bytes).map(Chunk::bytes).sum()
    }

    /// Adjacent chunks that are worth merging in the background, though not while their writer waits.
    pub(crate) fn to_join(&self) -> Option<&[MemChunk]> {
        let (mut from, mut bytes) = (0, 0);
        for (at, entry) in self.chunks.iter().enumerate() {
            let own = entry.chunk.bytes();
            if own >= KEPT_BYTES {
                (from, bytes) = (at + 1, 0);
                continue;
            }
            if at > from && !self.chunks[from].chunk.has_columns_of(&entry.chunk) {
                (from, bytes) = (at, 0);
            }
            bytes += own;
            if bytes >= JOINED_BYTES {
                return Some(&self.chunks[from..=at]);
            }
        }
        None
    }

    /// Replaces `parts` with the merged chunk. Returns false if any of them is no longer in the memtable.
    pub(crate) fn join(&mut self, parts: &[MemChunk], joined: &Arc<Chunk>) -> bool {
        let is_first = |entry: &MemChunk| parts.first().is_some_and(|part| part.first == entry.first);
        let Some(from) = self.chunks.iter().position(is_first) else { return false };
        let own = self.chunks.get(from..from + parts.len()).unwrap_or_default();
        let is_same = |(a, b): (&MemChunk, &MemChunk)| Arc::ptr_eq(&a.chunk, &b.chunk);
        if own.len() != parts.len() || !own.iter().zip(parts).all(is_same) {
            return false;
        }
        let one = joined_deletes(own, joined.clone());
        self.chunks.splice(from..from + parts.len(), [one]);
        true
    }

    /// Replaces a chunk with one that has the same rows.
    pub(crate) fn replace(&mut self, at: usize, chunk: Arc<Chunk>) {
        if !Arc::ptr_eq(&self.chunks[at].chunk, &chunk) {
            self.chunks[at].chunk = chunk;
        }
    }

    /// Finds a row, and returns the index of its chunk and its position in that chunk.
    pub(crate) fn position(&self, row: RowId) -> Option<(usize, u32)> {
        let found = |(at, entry): (usize, &MemChunk)| Some((at, entry.chunk.position(row)?));
        self.chunks.iter().enumerate().rev().find_map(found)
    }

    /// Records a delete; false if the row is not here.
    pub(crate) fn delete(&mut self, row: RowId, ts: Timestamp) -> bool {
        let Some((chunk, position)) = self.position(row) else { return false };
        self.chunks[chunk].deletes.push(position, ts);
        true
    }

    /// Removes the rows committed at or before `to`. Returns the chunks that held them, with their deletes.
    pub(crate) fn cut(&mut self, to: Timestamp, memory: &Arc<MemoryBudget>) -> Vec<MemChunk> {
        let mut taken = Vec::new();
        let mut kept = Vec::new();
        for entry in std::mem::take(&mut self.chunks) {
            let old = entry.chunk.born().visible(entry.chunk.len(), to);
            if old > 0 && old < entry.chunk.len() {
                kept.push(tail(&entry, old, memory));
            } else if old == 0 {
                kept.push(entry);
                continue;
            }
            taken.push(entry);
        }
        self.chunks = kept;
        self.memtable_indexes.forget(self.numbers().start);
        taken
    }
}

/// The last of `chunks` that are small enough to be merged with a new chunk, newest first. A chunk is included if it has no more
/// rows than all newer ones together.
fn merged_with(chunks: &[MemChunk], mut rows: usize, mut bytes: usize) -> impl Iterator<Item = &Chunk> {
    chunks.iter().rev().map(|entry| &*entry.chunk).take_while(move |older| {
        let is_smaller = older.len() <= rows;
        (rows, bytes) = (rows + older.len(), bytes + older.bytes());
        let bytes_max = if rows <= FEW_ROWS { FEW_ROWS_BYTES_MAX } else { CHUNK_BYTES_MAX };
        is_smaller && rows <= CHUNK_ROWS_MAX && bytes <= bytes_max
    })
}

/// Merges chunks in one step, so that each row is copied only once.
fn merge(chunks: &[MemChunk], memory: &Arc<MemoryBudget>) -> Option<MemChunk> {
    Some(joined_deletes(chunks, Arc::new(concat(chunks, memory).ok()?)))
}

/// Copies the rows of adjacent chunks into one chunk.
pub(crate) fn concat(chunks: &[MemChunk], memory: &Arc<MemoryBudget>) -> Result<Chunk> {
    let parts: Vec<(&Chunk, Range<usize>)> =
        chunks.iter().map(|entry| (&*entry.chunk, 0..entry.chunk.len())).collect();
    Chunk::concat(&parts, memory)
}

/// Combines the merged `chunk` with the deletes of the `chunks` that it was made from.
fn joined_deletes(chunks: &[MemChunk], chunk: Arc<Chunk>) -> MemChunk {
    let (mut deleted, mut shift) = (Vec::new(), 0);
    for entry in chunks {
        deleted.extend(entry.deletes.iter().map(|(row, ts)| (row + shift, ts)));
        shift += entry.chunk.len() as u32;
    }
    let first = chunks.first().map_or(0, |entry| entry.first);
    CopyOnWrite::from(ChunkRows { chunk, deletes: Deletes::from_unordered(deleted), first })
}

fn tail(entry: &MemChunk, from: usize, memory: &Arc<MemoryBudget>) -> MemChunk {
    let chunk = Chunk::tail(&entry.chunk, from, memory);
    let moved = entry.deletes.iter().filter(|(row, _)| *row as usize >= from);
    let deletes = Deletes::from_unordered(moved.map(|(row, ts)| (row - from as u32, ts)).collect());
    CopyOnWrite::from(ChunkRows { chunk: Arc::new(chunk), deletes, first: entry.first + from as u64 })
}
