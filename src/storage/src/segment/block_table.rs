//! Divides a Parquet object into the blocks in which it is fetched from a remote store, and holds their checksums.

use super::data_writer::WrittenChunk;
use crate::frame::{Reader, put_block, put_u64s};
use crate::objects::{BlockMap, ObjectWriter};
use bytes::Bytes;
use quiver_base::{Error, Result};
use std::ops::Range;

/// The minimum block sizes for ordinary columns and for vectors. Each is doubled until its kind needs at most about `BLOCKS_MAX`
/// blocks.
const BLOCK_BYTES_MIN: [u64; 2] = [16 << 10, 64 << 10];
const BLOCKS_MAX: u64 = 32_768;

#[derive(Debug)]
pub(super) struct BlockTable {
    /// The start of each block, and then the end of the last one.
    starts: Vec<u64>,
    checksums: Vec<u32>,
    /// The bytes after the last block, which are the page index and the footer. Empty if the blocks cover the whole object.
    pub(super) tail: Bytes,
}

impl BlockTable {
    /// Builds a table of equal-sized blocks from a manifest's checksums. Returns `None` if no block size matches their number.
    pub(super) fn uniform(bytes: u64, checksums: &[u32]) -> Option<BlockTable> {
        let step = BlockMap::block_bytes(bytes, checksums.len())?;
        let starts = (0..bytes).step_by(step as usize).chain([bytes]).collect();
        Some(BlockTable { starts, checksums: checksums.to_vec(), tail: Bytes::new() })
    }

    /// Builds a table in which no block spans two column chunks, so that reading one column fetches nothing of another.
    pub(super) fn of_chunks(object: &mut ObjectWriter, chunks: &[WrittenChunk]) -> Result<BlockTable> {
        let (mut totals, mut start) = ([0; 2], 0);
        for chunk in chunks {
            totals[usize::from(chunk.has_vectors)] += chunk.end - std::mem::replace(&mut start, chunk.end);
        }
        let (mut starts, mut checksums, mut block, mut start) = (vec![0], Vec::new(), Vec::new(), 0);
        for chunk in chunks {
            let kind = usize::from(chunk.has_vectors);
            let step = totals[kind].div_ceil(BLOCKS_MAX).next_power_of_two().max(BLOCK_BYTES_MIN[kind]);
            while start < chunk.end {
                let end = chunk.end.min(start + step);
                object.read_back(start..end, &mut block)?;
                checksums.push(crc32c::crc32c(&block));
                starts.push(end);
                start = end;
            }
        }
        object.read_back(start..object.bytes(), &mut block)?;
        Ok(BlockTable { starts, checksums, tail: block.into() })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let entry = |block: usize| u64::from(self.checksums[block]) << 32 | self.bytes(block);
        put_u64s(out, (0..self.checksums.len()).map(entry));
        put_block(out, &self.tail);
    }

    pub(super) fn decode(reader: &mut Reader<'_>, object_bytes: u64) -> Result<BlockTable> {
        let (mut starts, mut checksums, mut end) = (vec![0], Vec::new(), 0);
        for entry in reader.u64s()? {
            end += u64::from(entry as u32);
            starts.push(end);
            checksums.push((entry >> 32) as u32);
        }
        let tail = Bytes::copy_from_slice(reader.block()?);
        if end + tail.len() as u64 != object_bytes {
            return Err(Error::corrupt("vector positions: the blocks do not cover the Parquet object"));
        }
        Ok(BlockTable { starts, checksums, tail })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.starts[..]) + size_of_val(&self.checksums[..]) + self.tail.len()
    }

    /// The blocks that overlap a range of bytes. A range within the tail gives an empty result that starts after the last block.
    pub(super) fn covering(&self, range: Range<u64>) -> Range<usize> {
        let first = self.starts.partition_point(|start| *start <= range.start) - 1;
        first..self.starts.partition_point(|start| *start < range.end).min(self.checksums.len())
    }

    /// The offset of a block. The number after that of the last block gives the offset of the tail.
    pub(super) fn start(&self, block: usize) -> u64 {
        self.starts[block]
    }

    pub(super) fn range(&self, block: usize) -> Range<u64> {
        self.starts[block]..self.starts[block + 1]
    }

    pub(super) fn bytes(&self, block: usize) -> u64 {
        self.starts[block + 1] - self.starts[block]
    }

    pub(super) fn check(&self, block: usize, bytes: &[u8]) -> Result<()> {
        if crc32c::crc32c(bytes) == self.checksums[block] {
            return Ok(());
        }
        let Range { start, end } = self.range(block);
        Err(Error::corrupt(format!("the checksum of bytes {start} to {end} is wrong")))
    }
}
