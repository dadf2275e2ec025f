//! A part of a snapshot: a common interface for reading a memtable chunk or a segment.

use crate::chunk::Chunk;
use crate::columns::{batch_of, schema_of};
use crate::encoded_keys::EncodedKeys;
use crate::indexes::ordered::OrderIndex;
use crate::memtable::{ChunkRows, MemChunk};
use crate::version::sealed::Sealed;
use crate::visibility::{Alive, InMemory};
use crate::{ColumnDef, KeyDef, OrderDef, TableLayout};
use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use quiver_base::key::KeyEncoder;
use quiver_base::{ColumnId, Error, Result, RowId, Timestamp};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

/// If chosen rows are this close on average, listing the ids of their whole range is faster than looking each one up.
const DENSE_GAP_MAX: usize = 8;

/// Rows with their deletes.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    /// A chunk in memory.
    Memory(MemChunk),
    /// A sealed segment.
    Segment(Sealed),
}

impl Part {
    /// The rows of an open transaction.
    pub(crate) fn own(chunk: Arc<Chunk>) -> Part {
        Part::Memory(ChunkRows::alive(chunk, u64::MAX))
    }

    /// Rows, dead ones included.
    pub(crate) fn rows(&self) -> u32 {
        match self {
            Part::Memory(rows) => rows.chunk.len() as u32,
            Part::Segment(sealed) => sealed.meta().rows,
        }
    }

    /// Whether reading its columns may have to wait for a remote store.
    pub(crate) fn has_cold_rows(&self) -> bool {
        matches!(self, Part::Segment(sealed) if sealed.segment.has_cold_rows())
    }

    /// The position of a row, if the part contains it.
    pub(crate) fn position(&self, row: RowId) -> Result<Option<u32>> {
        match self {
            Part::Memory(rows) => Ok(rows.chunk.position(row)),
            Part::Segment(sealed) => sealed.segment.position(row),
        }
    }

    /// The positions of those of the given rows that the part contains.
    pub(crate) fn positions(&self, ids: impl Iterator<Item = RowId>) -> Result<Vec<u32>> {
        match self {
            Part::Memory(rows) => Ok(ids.filter_map(|id| rows.chunk.position(id)).collect()),
            Part::Segment(sealed) => {
                sealed.segment.positions_of_slots(ids.filter_map(|id| sealed.slot(id)).collect())
            }
        }
    }

    /// The id of a row.
    pub(crate) fn row_id(&self, row: u32) -> Result<Option<RowId>> {
        match self {
            Part::Memory(rows) => Ok(rows.chunk.row_ids().get(row as usize).copied()),
            Part::Segment(sealed) => sealed.segment.row_id(row),
        }
    }

    /// The ids of chosen rows.
    pub(crate) fn row_ids(&self, rows: &[u32]) -> Result<Vec<RowId>> {
        match (rows, self) {
            ([first, .., last], Part::Segment(sealed))
                if rows.is_sorted()
                    && (last - first) as usize / DENSE_GAP_MAX < rows.len()
                    && *last < self.rows() =>
            {
                let all = sealed.segment.row_ids(*first..last + 1)?;
                Ok(rows.iter().map(|row| all[(row - first) as usize]).collect())
            }
            (_, Part::Memory(own)) => {
                Ok(rows.iter().filter_map(|row| own.chunk.row_ids().get(*row as usize).copied()).collect())
            }
            (_, Part::Segment(sealed)) => sealed.segment.row_ids_at(rows),
        }
    }

    /// The ids of a range of rows.
    pub(crate) fn row_id_range(&self, rows: Range<u32>) -> Result<Cow<'_, [RowId]>> {
        match self {
            Part::Memory(own) => Ok(own.chunk.row_ids()[rows.start as usize..rows.end as usize].into()),
            Part::Segment(sealed) => sealed.segment.row_ids(rows).map(Cow::Owned),
        }
    }

    /// When each row was committed.
    pub(crate) fn commit_ts(&self) -> Result<Vec<Timestamp>> {
        match self {
            Part::Memory(rows) => Ok((0..rows.chunk.len()).map(|row| rows.chunk.born().at(row)).collect()),
            Part::Segment(sealed) => sealed.segment.commit_ts(0..sealed.meta().rows),
        }
    }

    /// Whether a row was committed by `read_ts` and no published bitmap holds its delete.
    pub(crate) fn is_born(&self, row: u32, read_ts: Timestamp) -> Result<bool> {
        match self {
            Part::Memory(rows) => Ok(rows.chunk.born().at(row as usize) <= read_ts),
            Part::Segment(sealed) => sealed.is_born(row, read_ts),
        }
    }

    /// The rows that were committed by `read_ts` and not deleted by then.
    pub(crate) fn alive(&self, read_ts: Timestamp) -> Result<Alive> {
        match self {
            Part::Memory(rows) => {
                let all = rows.chunk.len() as u32;
                let born = rows.chunk.born().visible(rows.chunk.len(), read_ts) as u32;
                if born == all && rows.deletes.len() == 0 {
                    return Ok(Alive::All(all));
                }
                rows.deletes.alive(all, read_ts, |row| row < born, born == all, &InMemory)
            }
            Part::Segment(sealed) => sealed.alive(read_ts),
        }
    }

    /// The rows that were not deleted by `as_of`, whenever they were committed.
    pub(crate) fn survivors(&self, as_of: Timestamp) -> Result<Alive> {
        match self {
            Part::Memory(rows) => rows.deletes.alive(self.rows(), as_of, |_| true, true, &InMemory),
            Part::Segment(sealed) => sealed.survivors(as_of),
        }
    }

    /// Finds the visible rows whose key is one of `keys`. Returns the key's position in the list and the row's position for each.
    pub(crate) fn with_keys(
        &self,
        layout: &TableLayout,
        key: &KeyDef,
        keys: &EncodedKeys,
        is_visible: impl Fn(u32) -> Result<bool>,
    ) -> Result<Vec<(usize, u32)>> {
        match self {
            Part::Memory(rows) => in_memory(&rows.chunk, layout, key, keys, is_visible),
            Part::Segment(sealed) => {
                let mut found = Vec::new();
                for hit in sealed.segment.find_keys(layout, key, keys)? {
                    if is_visible(hit.position)? {
                        found.push((hit.wanted, hit.position));
                    }
                }
                Ok(found)
            }
        }
    }

    /// The rows in an index's order.
    pub(crate) fn order(&self, layout: &TableLayout, def: &OrderDef) -> Result<Arc<OrderIndex>> {
        match self {
            Part::Memory(rows) => rows.chunk.order(layout, def),
            Part::Segment(sealed) => match sealed.segment.ranged_index(|meta| meta.order(def.file_id))? {
                Some(file) => OrderIndex::ranged(file).map(Arc::new),
                None => sealed.segment.order(layout, def),
            },
        }
    }

    /// The definition that a column had when the rows were written.
    pub(crate) fn stored_column(&self, id: ColumnId) -> Result<ColumnDef> {
        match self {
            Part::Memory(rows) => {
                let field = rows.chunk.fields().find(|(own, _)| *own == id).map(|(_, field)| field.clone());
                let field = field.ok_or_else(|| Error::internal(format!("the rows have no column {id}")))?;
                Ok(ColumnDef { id, field, missing: None })
            }
            Part::Segment(sealed) => sealed.segment.stored_column(id),
        }
    }

    /// Reads columns for a range of rows, in the types that the layout specifies.
    pub(crate) fn read(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        rows: Range<u32>,
    ) -> Result<RecordBatch> {
        match self {
            Part::Memory(own) => {
                let range = rows.start as usize..rows.end as usize;
                let column = |id: &ColumnId| own.chunk.column(layout, *id, range.clone());
                let arrays = columns.iter().map(column).collect::<Result<_>>()?;
                batch_of(schema_of(layout, columns)?, arrays, range.len())
            }
            Part::Segment(sealed) => sealed.segment.read(layout, columns, rows),
        }
    }

    /// Reads one column for a range of rows, in the type that the layout specifies.
    pub(crate) fn column(&self, layout: &TableLayout, id: ColumnId, rows: Range<u32>) -> Result<ArrayRef> {
        match self {
            Part::Memory(own) => own.chunk.column(layout, id, rows.start as usize..rows.end as usize),
            Part::Segment(_) => Ok(self.read(layout, &[id], rows)?.column(0).clone()),
        }
    }

    /// Reads columns for the given rows, in the types that the layout specifies.
    pub(crate) fn take(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        rows: &[u32],
    ) -> Result<RecordBatch> {
        match self {
            Part::Memory(own) => {
                let column = |id: &ColumnId| own.chunk.take(layout, *id, rows);
                let arrays = columns.iter().map(column).collect::<Result<_>>()?;
                batch_of(schema_of(layout, columns)?, arrays, rows.len())
            }
            Part::Segment(sealed) => sealed.segment.take(layout, columns, rows),
        }
    }
}

/// Finds the last visible row with each key in a chunk. The earlier versions of a frequently updated row are not examined.
fn in_memory(
    chunk: &Chunk,
    layout: &TableLayout,
    key: &KeyDef,
    keys: &EncodedKeys,
    is_visible: impl Fn(u32) -> Result<bool>,
) -> Result<Vec<(usize, u32)>> {
    let index = chunk.keys(layout, key)?;
    let (mut found, mut encoder, mut bytes) = (Vec::new(), None, Vec::new());
    for (at, wanted) in keys.wanted() {
        for row in index.positions(wanted.hash) {
            if !is_visible(row)? {
                continue;
            }
            bytes.clear();
            let is_whole = match (&index.columns, &encoder) {
                (Some(_), Some(encoder)) => KeyEncoder::encode(encoder, row as usize, &mut bytes),
                (Some(columns), None) => {
                    encoder.insert(KeyEncoder::new(columns)?).encode(row as usize, &mut bytes)
                }
                (None, _) => {
                    let values = key.columns.iter().map(|id| chunk.take(layout, *id, &[row]));
                    KeyEncoder::new(&values.collect::<Result<Vec<_>>>()?)?.encode(0, &mut bytes)
                }
            };
            // Another key may have the same hash.
            if is_whole && keys.matches(at, &bytes) {
                found.push((at, row));
                break;
            }
        }
    }
    Ok(found)
}
