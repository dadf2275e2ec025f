//! Encodes and decodes the `.places` file, which locates the vectors of one column in a segment's Parquet object. In a remote
//! store, the file of the first vector column also holds the object's block table and footer, so that one request opens the
//! object for range reads.

use super::block_table::BlockTable;
use super::vector_pages::VectorPages;
use crate::frame::{Format, put_u64s};
use crate::objects::ObjectRef;
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use quiver_index::{RowPlaces, RowRun};
use std::sync::Arc;

pub(super) const EXTENSION: &str = "places";
const FORMAT: Format = Format { magic: *b"QVPL", version: 1, name: "vector places" };

#[derive(Debug)]
pub(super) struct Places {
    pub(super) rows: Arc<RowPlaces>,
    pub(super) blocks: Option<Arc<BlockTable>>,
    _memory: Reservation,
}

impl Places {
    pub(super) fn encode(data: &ObjectRef, column: &VectorPages, blocks: Option<&BlockTable>) -> Vec<u8> {
        let mut out = FORMAT.start();
        for number in [data.crc32c, column.dim.into(), blocks.is_some().into()] {
            out.extend(u32::to_le_bytes(number));
        }
        put_u64s(&mut out, column.runs.iter().map(|run| u64::from(run.end) << 32 | u64::from(run.first)));
        put_u64s(&mut out, column.runs.iter().map(|run| run.offset));
        if let Some(blocks) = blocks {
            blocks.encode(&mut out);
        }
        FORMAT.finish(out)
    }

    pub(super) fn decode(
        bytes: &[u8],
        data: &ObjectRef,
        rows: u32,
        memory: &Arc<MemoryBudget>,
    ) -> Result<Places> {
        let mut reader = FORMAT.open(bytes)?;
        let (checksum, dim, has_blocks) = (reader.u32()?, reader.u32()?, reader.u32()? != 0);
        let dim = u16::try_from(dim).ok().filter(|_| checksum == data.crc32c);
        let dim =
            dim.ok_or_else(|| Error::corrupt("vector positions: they belong to another Parquet object"))?;
        let run =
            |(rows, offset): (u64, u64)| RowRun { first: rows as u32, end: (rows >> 32) as u32, offset };
        let runs = reader.u64s()?.into_iter().zip(reader.u64s()?).map(run).collect();
        let rows = Arc::new(RowPlaces::new(rows, dim, runs, data.bytes)?);
        let blocks = has_blocks.then(|| BlockTable::decode(&mut reader, data.bytes)).transpose()?;
        reader.end()?;
        // This reservation must not fail. No vector can be read without the places, not even by a merge that would free memory.
        let memory = memory
            .reserve_unchecked(rows.memory_bytes() + blocks.as_ref().map_or(0, BlockTable::memory_bytes));
        Ok(Places { rows, blocks: blocks.map(Arc::new), _memory: memory })
    }
}
