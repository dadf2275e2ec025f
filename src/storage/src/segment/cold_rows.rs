//! Reads a Parquet object that stays in a remote store. The Parquet reader requests one page at a time, so the pages that a
//! statement needs are first fetched into the block cache together.

use super::Segment;
use super::block_table::BlockTable;
use super::data_file::DataFile;
use super::remote_object::{Reading, RemoteObject};
use crate::caches::block_lru::Access;
use crate::caches::column_cache::BlockKey;
use bytes::Bytes;
use quiver_base::{ColumnId, Error, Result};
use quiver_index::Mapped;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The footer and the page index are expected within the last `FOOTER_BYTES.start` bytes plus the file's size divided by
/// `FOOTER_SHARE`. That guess is capped at `FOOTER_BYTES.end`.
const FOOTER_BYTES: Range<u64> = 64 << 10..1 << 20;
const FOOTER_SHARE: u64 = 256;
/// A read of at least this many adjacent rows is treated as part of a scan.
const SCAN_ROWS_MIN: usize = 1024;
/// The rows that the first miss of a scan reads ahead. Each further miss reads four times as many, up to `AHEAD_BYTES_MAX`.
const AHEAD_ROWS: u32 = 8192;
const AHEAD_BYTES_MAX: u64 = 8 << 20;
/// A lookup by key prefetches at most about this many bytes of the rows that it finds, including their other columns.
const KEYED_BYTES_MAX: u64 = 1 << 20;

/// Reading more rows than this for their values counts as a scan.
pub(super) const POINT_ROWS_MAX: usize = 256;

/// An object that is read in checksummed blocks.
#[derive(Debug)]
pub(super) struct ColdRows {
    remote: Arc<RemoteObject>,
    blocks: Arc<BlockTable>,
    /// An object with vectors is promoted only by reads of its vectors, because the other columns are a small part of it.
    has_vectors: bool,
    ahead_rows: AtomicU32,
}

impl ColdRows {
    pub(super) fn len(&self) -> u64 {
        self.remote.object.bytes
    }

    /// Whether the whole object has been downloaded into the cache since it was opened.
    pub(super) fn is_promoted(&self) -> bool {
        self.remote.env.objects.is_at_hand(&self.remote.object.path)
    }

    pub(super) fn read(&self, range: Range<u64>) -> Result<Bytes> {
        if range.start > range.end || range.end > self.len() {
            return Err(Error::corrupt(format!(
                "object \"{}\": read past the end of the object",
                self.remote.object.path
            )));
        }
        let (blocks, mut bytes) = (self.blocks.covering(range.clone()), Vec::new());
        let first = self.blocks.start(blocks.start);
        for block in self.fetch(blocks, Access::Scan)? {
            bytes.extend_from_slice(&block);
        }
        let (start, end) = ((range.start - first) as usize, (range.end - first) as usize);
        bytes.extend_from_slice(&self.blocks.tail[..end.saturating_sub(bytes.len())]);
        Ok(Bytes::from(bytes).slice(start..end))
    }

    /// Fetches pages that are about to be decoded, up to the byte limit of one round trip.
    pub(super) fn prefetch(&self, pages: Vec<Range<u64>>) -> Result<()> {
        let blocks: BTreeSet<usize> = pages.into_iter().flat_map(|page| self.blocks.covering(page)).collect();
        let mut bytes = 0;
        let fits = |block: &usize| {
            bytes += self.blocks.bytes(*block);
            bytes <= self.remote.env.round_bytes()
        };
        self.fetch(blocks.into_iter().take_while(fits), Access::Scan).map(drop)
    }

    fn fetch(&self, blocks: impl IntoIterator<Item = usize>, access: Access) -> Result<Vec<Mapped>> {
        let blocks: Vec<usize> = blocks.into_iter().collect();
        let ranges: Vec<Range<u64>> = blocks.iter().map(|block| self.blocks.range(*block)).collect();
        let check = |at: usize, bytes: &[u8]| self.blocks.check(blocks[at], bytes);
        let reading = Reading::default();
        let read = self.remote.read(&ranges, check, access, &reading)?;
        // Cached blocks serve as well as a whole copy, so only misses make the object hot.
        if reading.total().requests > 0 && !self.has_vectors {
            self.remote.note_use(access);
        }
        Ok(read)
    }
}

impl Segment {
    /// Whether reading the segment's columns may have to wait for a remote store.
    pub(crate) fn has_cold_rows(&self) -> bool {
        !self.parts.env.objects.is_at_hand(&self.meta.data.path)
    }

    /// Fetches the footer of the Parquet object, if the object is to be read by range.
    pub(super) fn open_cold_rows(&self) -> Result<Option<Arc<ColdRows>>> {
        if self.meta.data_blocks.len() <= 1 || !self.has_cold_rows() {
            return Ok(None);
        }
        let Some(blocks) = self.data_blocks()? else { return Ok(None) };
        let (remote, has_vectors) = (self.remote_object(&self.meta.data)?, self.meta.has_vectors_in_data());
        let cold = ColdRows { remote, blocks, has_vectors, ahead_rows: AHEAD_ROWS.into() };
        if cold.blocks.tail.is_empty() {
            let footer = (FOOTER_BYTES.start + cold.len() / FOOTER_SHARE).min(FOOTER_BYTES.end);
            cold.fetch(cold.blocks.covering(cold.len().saturating_sub(footer)..cold.len()), Access::Point)?;
        }
        Ok(Some(Arc::new(cold)))
    }

    /// The smallest blocks of the Parquet object that have checksums.
    pub(super) fn data_blocks(&self) -> Result<Option<Arc<BlockTable>>> {
        let places = self.meta.places_files().next().map_or(Ok(None), |(column, _)| self.places(column))?;
        let in_manifest = || BlockTable::uniform(self.meta.data.bytes, &self.meta.data_blocks).map(Arc::new);
        Ok(places.and_then(|places| places.blocks.clone()).or_else(in_manifest))
    }

    /// Fetches the pages of some columns for ranges of rows in one round trip.
    pub(crate) fn prefetch_rows(&self, columns: &[ColumnId], rows: &[Range<u32>]) -> Result<()> {
        self.prefetch_pages(columns, rows, self.parts.env.round_bytes())
    }

    /// Fetches a key's columns for some rows, and with them the other columns, which the statement is likely to read next.
    pub(super) fn prefetch_keyed_rows(&self, key: &[ColumnId], rows: &[Range<u32>]) -> Result<()> {
        self.prefetch_pages(&[key, &self.meta.columns].concat(), rows, KEYED_BYTES_MAX)
    }

    /// Like [`Self::prefetch_rows`], but fetches only as many of the leading ranges as fit in about `bytes_max`.
    pub(crate) fn prefetch_pages(
        &self,
        columns: &[ColumnId],
        rows: &[Range<u32>],
        bytes_max: u64,
    ) -> Result<()> {
        let is_in_parquet =
            |id: &&ColumnId| self.meta.columns.contains(id) && self.meta.vector_file(**id).is_none();
        let mut columns = columns.iter().filter(is_in_parquet).peekable();
        if columns.peek().is_none() && !self.reads_row_ids() {
            return Ok(());
        }
        let file = self.data()?;
        // Most callers read the ids of these rows next.
        let ids = file.row_ids().filter(|_| self.reads_row_ids());
        let places: Vec<usize> = columns.filter_map(|id| file.column(*id)).chain(ids).collect();
        self.prefetch_places(&file, &places, rows, bytes_max)
    }

    /// Like [`Self::prefetch_pages`], but the columns are given by their positions in the file.
    pub(super) fn prefetch_places(
        &self,
        file: &DataFile,
        places: &[usize],
        rows: &[Range<u32>],
        bytes_max: u64,
    ) -> Result<()> {
        let Some(cold) = file.cold() else { return Ok(()) };
        let mut blocks = self.undecoded_blocks(file, cold, places, rows, bytes_max);
        if let [scanned] = rows
            && scanned.len() >= SCAN_ROWS_MIN
            && !blocks.iter().all(|block| cold.remote.is_in_memory(&cold.blocks.range(*block)))
        {
            let count = cold.ahead_rows.load(Ordering::Relaxed);
            cold.ahead_rows.store(count.saturating_mul(4), Ordering::Relaxed);
            let ahead = scanned.end..self.meta.rows.min(scanned.end.saturating_add(count));
            let room = bytes_max
                .min(AHEAD_BYTES_MAX)
                .saturating_sub(blocks.iter().map(|block| cold.blocks.bytes(*block)).sum());
            blocks.extend(self.undecoded_blocks(file, cold, places, std::slice::from_ref(&ahead), room));
        }
        let is_point = rows.iter().map(Range::len).sum::<usize>() <= POINT_ROWS_MAX;
        cold.fetch(blocks, if is_point { Access::Point } else { Access::Scan }).map(drop)
    }

    /// The object's blocks that are needed to decode the rows that are missing from the column cache, up to about `bytes_max`.
    fn undecoded_blocks(
        &self,
        file: &DataFile,
        cold: &ColdRows,
        places: &[usize],
        rows: &[Range<u32>],
        bytes_max: u64,
    ) -> BTreeSet<usize> {
        let (mut blocks, mut bytes, mut previous) = (BTreeSet::new(), 0, vec![None; places.len()]);
        for rows in rows.iter().filter(|rows| !rows.is_empty()) {
            for group in file.group_of(rows.start)..=file.group_of(rows.end - 1) {
                let bounds = file.group(group);
                let (start, end) =
                    (rows.start.saturating_sub(bounds.start), rows.end.min(bounds.end) - bounds.start);
                for (&place, previous) in places.iter().zip(&mut previous) {
                    let step = file.block_rows(place);
                    for block in start / step..end.div_ceil(step) {
                        if bytes >= bytes_max {
                            return blocks;
                        }
                        let key = BlockKey {
                            segment: self.parts.number,
                            column: place as u32,
                            row_group: group as u32,
                            block,
                        };
                        if previous.replace(key) != Some(key) && !self.parts.env.columns.contains(&key) {
                            let pages = file.pages(place, group, block * step..(block + 1) * step);
                            let added = pages
                                .into_iter()
                                .flat_map(|page| cold.blocks.covering(page))
                                .filter(|block| blocks.insert(*block));
                            bytes += added.map(|block| cold.blocks.bytes(block)).sum::<u64>();
                        }
                    }
                }
            }
        }
        blocks
    }
}
