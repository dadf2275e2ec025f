//! An immutable run of memtable rows with their commit timestamps. Deletes are kept elsewhere: [`crate::visibility`] decides
//! which rows a reader sees.

pub(crate) mod code_cache;
pub(crate) mod computed_cache;
pub(crate) mod inherited;
pub(crate) mod key_cache;
mod lookups;
mod texts;

use crate::caches::filter_cache::FilterCache;
use crate::chunk::code_cache::{CodeCache, ColumnCodes};
use crate::chunk::computed_cache::ComputedCache;
use crate::chunk::lookups::ChunkLookups;
use crate::chunk::texts::ChunkTexts;
use crate::columns::take::joined;
use crate::columns::{ColumnIds, column_ids, conform, definition};
use crate::expiry::ExpiryCache;
use crate::rows::RowBatch;
use crate::{KeyDef, TableLayout};
use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{FieldRef, SchemaRef};
use inherited::InheritedColumn;
use key_cache::{HashedKeys, KeyCache};
use quiver_base::{ColumnId, MemoryBudget, Reservation, Result, RowId, Timestamp, batch_bytes};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A chunk of at least this many bytes is no longer merged with its neighbours.
pub(crate) const KEPT_BYTES: usize = if cfg!(test) { 2 << 10 } else { 4 << 20 };
/// A chunk of at least this many bytes caches the results of filters. Such a chunk is not merged before as many rows have arrived
/// again, and may stay until the flush.
const FILTER_CACHE_BYTES: usize = KEPT_BYTES / if cfg!(test) { 1 } else { 16 };

/// The commit timestamps of a chunk's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Born {
    /// All rows have the same timestamp. Zero marks a transaction's own rows, which it sees at any read timestamp.
    All(Timestamp),
    /// One timestamp for each row, in non-descending order.
    Each(Vec<Timestamp>),
}

impl Born {
    /// When a row was committed.
    pub(crate) fn at(&self, row: usize) -> Timestamp {
        match self {
            Born::All(ts) => *ts,
            Born::Each(list) => list[row],
        }
    }

    /// How many of the first rows had been committed by `read_ts`.
    pub(crate) fn visible(&self, rows: usize, read_ts: Timestamp) -> usize {
        match self {
            Born::All(ts) if *ts <= read_ts => rows,
            Born::All(_) => 0,
            Born::Each(list) => list.partition_point(|ts| *ts <= read_ts),
        }
    }
}

/// A run of memtable rows in commit order.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The columns of `inherited` have the type `Null` here.
    rows: Arc<RowBatch>,
    schema: SchemaRef,
    inherited: Vec<InheritedColumn>,
    born: Born,
    columns: ColumnIds,
    ids: Range<u64>,
    /// The positions sorted by row id, or `None` if the rows are already in that order.
    order: OnceLock<Option<Vec<u32>>>,
    keys: KeyCache,
    /// The lookup indexes that filters use to find rows, once they have been built.
    lookups: ChunkLookups,
    codes: CodeCache,
    pub(crate) computed: ComputedCache,
    texts: ChunkTexts,
    filters: OnceLock<Arc<FilterCache>>,
    expiry: ExpiryCache,
    bytes: usize,
    memory: Reservation,
}

impl Chunk {
    /// A chunk of rows that have already been accepted. Their memory is counted even if it exceeds the limit.
    pub(crate) fn new(rows: Arc<RowBatch>, born: Born, memory: &Arc<MemoryBudget>) -> Chunk {
        let mut chunk = Chunk::uncounted(rows, born, memory);
        chunk.memory.grow_unchecked(chunk.bytes);
        chunk
    }

    /// Rows whose values lie in a [mapped file](crate::MappedRows), so that only their ids are counted.
    pub(crate) fn mapped(rows: Arc<RowBatch>, born: Born, memory: &Arc<MemoryBudget>) -> Chunk {
        let mut chunk = Chunk::uncounted(rows, born, memory);
        chunk.memory.grow_unchecked(size_of_val(chunk.row_ids()));
        chunk
    }

    /// The part of [`Chunk::bytes`] that counts against the memory limit.
    pub(crate) fn resident_bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// A chunk whose memory is counted elsewhere, as for the rows that a transaction still holds.
    pub(crate) fn uncounted(rows: Arc<RowBatch>, born: Born, memory: &Arc<MemoryBudget>) -> Chunk {
        let first = rows.row_ids.iter().map(|id| id.0).min().unwrap_or(0);
        let end = rows.row_ids.iter().map(|id| id.0 + 1).max().unwrap_or(0);
        Chunk {
            columns: column_ids(rows.batch.schema_ref()),
            schema: rows.batch.schema(),
            inherited: Vec::new(),
            bytes: batch_bytes(&rows.batch) + rows.row_ids.len() * 8,
            ids: first..end,
            order: OnceLock::new(),
            keys: KeyCache::default(),
            lookups: ChunkLookups::default(),
            codes: CodeCache::default(),
            computed: ComputedCache::default(),
            texts: ChunkTexts::default(),
            filters: OnceLock::new(),
            expiry: ExpiryCache::default(),
            rows,
            born,
            memory: memory.empty(),
        }
    }

    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows.row_ids.len()
    }

    /// Bytes of the rows.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Row ids by position.
    pub(crate) fn row_ids(&self) -> &[RowId] {
        &self.rows.row_ids
    }

    /// Commit timestamps by position.
    pub(crate) fn born(&self) -> &Born {
        &self.born
    }

    /// The position of the row with this id.
    pub(crate) fn position(&self, id: RowId) -> Option<u32> {
        if !self.ids.contains(&id.0) {
            return None;
        }
        let ids = self.row_ids();
        match self.order.get_or_init(|| order_of(ids)) {
            None => ids.binary_search(&id).ok().map(|at| at as u32),
            Some(order) => order.binary_search_by_key(&id, |at| ids[*at as usize]).ok().map(|at| order[at]),
        }
    }

    /// Whether the row ids ascend.
    pub(crate) fn is_in_id_order(&self) -> bool {
        self.order.get_or_init(|| order_of(self.row_ids())).is_none()
    }

    /// The position of a stored column in the schema.
    fn place(&self, id: ColumnId) -> Option<usize> {
        self.columns.iter().find(|(column, _)| *column == id).map(|(_, place)| *place)
    }

    /// The average bytes of a stored column's values.
    pub(crate) fn value_bytes(&self, id: ColumnId) -> Option<usize> {
        quiver_base::array_bytes(self.rows.batch.columns().get(self.place(id)?)?).checked_div(self.len())
    }

    /// The chunk's columns.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (ColumnId, &FieldRef)> + '_ {
        let fields = self.schema.fields();
        self.columns.iter().map(|(id, at)| (*id, &fields[*at]))
    }

    /// The values of a column for a range of rows, in the type that the layout specifies.
    pub(crate) fn column(&self, layout: &TableLayout, id: ColumnId, rows: Range<usize>) -> Result<ArrayRef> {
        if let Some(computed) = layout.computed(id) {
            let inputs = computed.of.columns().iter().map(|id| self.column(layout, *id, rows.clone()));
            return computed.evaluate(layout, inputs.collect::<Result<_>>()?, rows.len());
        }
        let stored = self.stored(id)?.map(|array| array.slice(rows.start, rows.len()));
        conform(definition(layout, id)?, stored, rows.len())
    }

    /// The values of a column for the given rows, in the type that the layout specifies.
    pub(crate) fn take(&self, layout: &TableLayout, id: ColumnId, rows: &[u32]) -> Result<ArrayRef> {
        // Slice a single row: the chunk is in memory anyway, and copying the value takes longer. Lists are copied, because a
        // slice of a list array still holds the items of all rows.
        if let [row] = rows
            && self.stored(id)?.is_some_and(|array| !array.data_type().is_nested())
        {
            return self.column(layout, id, *row as usize..*row as usize + 1);
        }
        if let Some(computed) = layout.computed(id) {
            let inputs = computed.of.columns().iter().map(|id| self.take(layout, *id, rows));
            return computed.evaluate(layout, inputs.collect::<Result<_>>()?, rows.len());
        }
        let indices = arrow::array::UInt32Array::from(rows.to_vec());
        let stored = self.stored(id)?.map(|array| crate::take_values(array, &indices)).transpose()?;
        conform(definition(layout, id)?, stored, rows.len())
    }

    /// The hash index of a key.
    pub(crate) fn keys(&self, layout: &TableLayout, key: &KeyDef) -> Result<&HashedKeys> {
        let are_stored = key.columns.iter().all(|id| layout.computed(*id).is_none());
        self.keys.get(key, are_stored, self.budget(), || {
            key.columns.iter().map(|id| self.column(layout, *id, 0..self.len())).collect()
        })
    }

    /// The cache of which rows have expired.
    pub(crate) fn expiry(&self) -> &ExpiryCache {
        &self.expiry
    }

    /// The memory budget that the chunk's indexes count against.
    pub(crate) fn budget(&self) -> &Arc<MemoryBudget> {
        self.memory.budget()
    }

    /// The quantized codes of a column's vectors, by position. Returns `None` if they cannot be built.
    pub(crate) fn codes(&self, column: ColumnId) -> Option<Arc<ColumnCodes>> {
        let memory = self.budget();
        self.codes.get(column, || ColumnCodes::of_column(self.stored_in_memory(column)?, memory))
    }

    /// The codes of a column's vectors, if they have already been made.
    pub(crate) fn made_codes(&self, column: ColumnId) -> Option<Arc<ColumnCodes>> {
        self.codes.made(column)
    }

    /// The cache of filter results. A small chunk has none, because it will soon be merged.
    pub(crate) fn filters(&self) -> Option<&FilterCache> {
        (self.bytes >= FILTER_CACHE_BYTES)
            .then(|| &**self.filters.get_or_init(|| FilterCache::new(self.budget())))
    }

    /// The columns that have quantized codes.
    pub(crate) fn coded_columns(&self) -> Vec<ColumnId> {
        self.codes.columns()
    }

    /// Whether both chunks have the same columns, so that they can be merged.
    pub(crate) fn has_columns_of(&self, other: &Chunk) -> bool {
        Arc::ptr_eq(&self.schema, &other.schema) || self.schema == other.schema
    }

    /// The rows from position `from` on. They are copied to new memory if possible, and otherwise share the chunk's buffers.
    pub(crate) fn tail(chunk: &Chunk, from: usize, memory: &Arc<MemoryBudget>) -> Chunk {
        let range = from..chunk.len();
        Chunk::concat(&[(chunk, range.clone())], memory).unwrap_or_else(|_| {
            let (unfetched, rows) = (chunk.unfetched(), chunk.rows().slice(range.clone()));
            let born = compact_born(range.map(|row| chunk.born.at(row)).collect());
            Chunk::new(Arc::new(rows), born, memory).inheriting(unfetched)
        })
    }

    /// Copies the given row ranges, in order, into a new chunk. All chunks must have the same columns.
    pub(crate) fn concat(parts: &[(&Chunk, Range<usize>)], memory: &Arc<MemoryBudget>) -> Result<Chunk> {
        let unfetched = parts.iter().flat_map(|(chunk, _)| chunk.unfetched()).collect();
        let (rows, born) = gather(parts)?;
        let mut chunk = Chunk::new(Arc::new(rows), born, memory).inheriting(unfetched);
        chunk.codes = CodeCache::of_parts(parts, memory);
        chunk.texts = ChunkTexts::of_parts(parts);
        Ok(chunk)
    }
}

/// See [`Chunk::concat`]. The bytes of the result depend on the rows alone, not on how they were divided.
pub(crate) fn gather(parts: &[(&Chunk, Range<usize>)]) -> Result<(RowBatch, Born)> {
    let schema = parts[0].0.schema.clone();
    let batches: Vec<Arc<RowBatch>> = parts.iter().map(|(chunk, _)| chunk.rows()).collect();
    let total = parts.iter().map(|(_, range)| range.len()).sum();
    let runs: Vec<_> = parts.iter().map(|(_, range)| range.clone()).enumerate().collect();
    let column = |at| joined(&batches.iter().map(|rows| &**rows.batch.column(at)).collect::<Vec<_>>(), &runs);
    let columns = (0..schema.fields().len()).map(column).collect::<Result<Vec<_>>>()?;
    let row_ids = parts.iter().flat_map(|(chunk, range)| chunk.row_ids()[range.clone()].iter().copied());
    let row_ids: Vec<RowId> = row_ids.collect();
    let born = parts.iter().flat_map(|(chunk, range)| range.clone().map(|row| chunk.born.at(row)));
    let batch = crate::columns::batch_of(schema, columns, total)?;
    Ok((RowBatch { batch, row_ids }, compact_born(born.collect())))
}

fn compact_born(list: Vec<Timestamp>) -> Born {
    match list.first() {
        Some(first) if list.last() == Some(first) => Born::All(*first),
        _ => Born::Each(list),
    }
}

fn order_of(ids: &[RowId]) -> Option<Vec<u32>> {
    if ids.is_sorted() {
        return None;
    }
    let mut order: Vec<u32> = (0..ids.len() as u32).collect();
    order.sort_unstable_by_key(|at| ids[*at as usize]);
    Some(order)
}
