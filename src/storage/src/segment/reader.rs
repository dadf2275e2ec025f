//! An open segment, from which rows are read. Its objects are opened and verified on first use.

use super::blocks::Blocks;
use super::cold::{ColdLists, ColdOwners};
use super::cold_vectors::ColdVectors;
use super::data_file::DataFile;
use super::fields::FieldNumbers;
use super::group_graphs::GroupGraphs;
use super::key_groups::KeyGroups;
use super::places::Places;
use super::read_ahead::ReadAhead;
use super::remote_object::RemoteObject;
use super::statistics::SegmentStatistics;
use super::{SegmentMeta, stored};
use crate::caches::open_files::Files;
use crate::chunk::code_cache::CodeCache;
use crate::chunk::computed_cache::ComputedCache;
use crate::columns::{batch_of, conform, definition, schema_of};
use crate::indexes::lookup::LookupIndex;
use crate::indexes::lookup::key_index::KeyIndex;
use crate::indexes::ordered::OrderIndex;
use crate::indexes::text_index::TextFile;
use crate::lazy::Lazy;
use crate::objects::{ObjectMap, ObjectRef};
use crate::{LookupCode, StorageEnv, TableLayout};
use arrow::array::{ArrayRef, AsArray, FixedSizeListArray, Float32Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, FieldRef, Int64Type};
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Error, IndexId, Result, Timestamp};
use quiver_index::{VectorColumn, VectorIndex};
use roaring::RoaringBitmap;
use std::cell::Cell;
use std::ops::{Deref, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A segment whose Parquet object has at most this size is small: fetching it again takes hardly longer than a round trip.
const SMALL_BYTES_MAX: u64 = 1 << 20;

/// A segment, open for reading. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Segment {
    pub(super) meta: Arc<SegmentMeta>,
    pub(super) parts: Arc<Parts>,
    pub(super) deletes: Arc<Lazy<(), Arc<RoaringBitmap>>>,
    /// The quantized codes of vectors that have no index yet.
    pub(super) codes: Arc<CodeCache>,
    pub(crate) computed: Arc<ComputedCache>,
}

/// The open parts of a segment. They are shared by the versions of the segment that differ only in deletes and indexes.
#[derive(Debug)]
pub(super) struct Parts {
    /// Identifies the segment in the cache of decoded columns.
    pub(super) number: u64,
    pub(super) ahead: ReadAhead,
    pub(super) fields: FieldNumbers,
    pub(super) env: Arc<StorageEnv>,
    pub(super) data: Files<(), DataFile>,
    pub(super) vectors: Files<ColumnId, Opened<VectorColumn>>,
    /// The vector indexes, by object path.
    pub(super) graphs: Files<String, Opened<VectorIndex>>,
    /// The graphs of large groups, by object path.
    pub(super) group_graphs: Files<String, Opened<GroupGraphs>>,
    pub(super) key_groups: Lazy<(), Arc<KeyGroups>>,
    /// The computed vectors of indexes, by object path.
    pub(super) index_vectors: Files<String, Opened<VectorColumn>>,
    /// The objects that are read by range, and the lists and the vectors among them, by object path.
    pub(super) remote: Lazy<String, Arc<RemoteObject>>,
    pub(super) cold: Lazy<String, Arc<ColdLists>>,
    pub(super) cold_vectors: Lazy<String, Arc<ColdVectors>>,
    pub(super) owners: Lazy<String, Option<ColdOwners>>,
    pub(super) places: Lazy<ColumnId, Arc<Places>>,
    pub(super) keys: Files<(IndexId, Vec<ColumnId>), KeyIndex>,
    pub(super) lookups: Files<(IndexId, ColumnId, LookupCode), LookupIndex>,
    pub(super) orders: Files<IndexId, OrderIndex>,
    pub(super) texts: Files<IndexId, TextFile>,
}

impl Drop for Parts {
    fn drop(&mut self) {
        self.env.columns.forget(self.number);
    }
}

/// An open part of a segment, together with the memory mapping from which it reads.
#[derive(Debug)]
pub struct Opened<T> {
    part: T,
    map: Arc<ObjectMap>,
}

impl<T> Opened<T> {
    pub(super) fn new(part: T, map: Arc<ObjectMap>) -> Opened<T> {
        Opened { part, map }
    }

    /// Fails with XX001 if the file is damaged. Call this after reading, before any result of the read is handed on.
    pub(crate) fn intact(&self) -> Result<()> {
        self.map.intact()
    }

    pub(super) fn is_whole(&self) -> bool {
        self.map.is_whole()
    }
}

impl<T> Deref for Opened<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.part
    }
}

/// Which rows to read.
#[derive(Clone)]
pub(super) enum Rows<'a> {
    Range(Range<u32>),
    Positions(&'a [u32]),
}

impl Rows<'_> {
    fn len(&self) -> usize {
        match self {
            Rows::Range(range) => range.len(),
            Rows::Positions(positions) => positions.len(),
        }
    }

    pub(super) fn ranges(&self) -> Vec<Range<u32>> {
        match self {
            Rows::Range(range) => vec![range.clone()],
            Rows::Positions(positions) => positions.iter().map(|row| *row..row + 1).collect(),
        }
    }

    fn iter(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        match self {
            Rows::Range(range) => Box::new(range.clone()),
            Rows::Positions(positions) => Box::new(positions.iter().copied()),
        }
    }
}

impl Segment {
    /// Creates a segment from its manifest entry, without opening any object.
    pub fn new(env: &Arc<StorageEnv>, meta: Arc<SegmentMeta>) -> Segment {
        static OPENED: AtomicU64 = AtomicU64::new(0);
        let is_small = meta.data.bytes <= SMALL_BYTES_MAX;
        let parts = Arc::new(Parts {
            number: OPENED.fetch_add(1, Ordering::Relaxed),
            ahead: ReadAhead::default(),
            fields: FieldNumbers::default(),
            env: env.clone(),
            data: Files::new(&env.open_files, is_small),
            vectors: Files::new(&env.open_files, is_small),
            graphs: Files::new(&env.open_files, is_small),
            group_graphs: Files::new(&env.open_files, is_small),
            key_groups: Lazy::default(),
            index_vectors: Files::new(&env.open_files, is_small),
            remote: Lazy::default(),
            cold: Lazy::default(),
            cold_vectors: Lazy::default(),
            owners: Lazy::default(),
            places: Lazy::default(),
            keys: Files::new(&env.open_files, is_small),
            lookups: Files::new(&env.open_files, is_small),
            orders: Files::new(&env.open_files, is_small),
            texts: Files::new(&env.open_files, is_small),
        });
        Segment { meta, parts, deletes: Arc::default(), codes: Arc::default(), computed: Arc::default() }
    }

    /// Returns this segment as another version of the manifest describes it. The two share the parts that are already open.
    pub fn with_meta(&self, meta: Arc<SegmentMeta>) -> Segment {
        if meta.data != self.meta.data {
            return Segment::new(&self.parts.env, meta);
        }
        let named =
            |objects: &[(IndexId, ObjectRef)], path: &str| objects.iter().any(|(_, o)| o.path == path);
        self.parts.graphs.retain(|path| named(&meta.graphs, path));
        self.parts.group_graphs.retain(|path| named(&meta.graphs, path));
        self.parts.index_vectors.retain(|path| named(&meta.index_vectors, path));
        let is_live = |path: &String| meta.objects().any(|object| object.path == *path);
        self.parts.remote.retain(is_live);
        self.parts.cold.retain(is_live);
        self.parts.owners.retain(is_live);
        self.parts.cold_vectors.retain(is_live);
        // An index that was built in memory is discarded once it has a file.
        let has = |meta: &SegmentMeta, (id, column, code): &(IndexId, ColumnId, LookupCode)| {
            meta.lookup(*id, *column, *code).is_some()
        };
        self.parts.lookups.retain(|key| has(&meta, key) == has(&self.meta, key));
        self.parts.orders.retain(|id| meta.order(*id).is_some() == self.meta.order(*id).is_some());
        self.parts.texts.retain(|id| meta.text_file(*id) == self.meta.text_file(*id));
        let deletes = if meta.deletes == self.meta.deletes { self.deletes.clone() } else { Arc::default() };
        // These caches serve a version that waits for an index, and are freed with the last reader of that version.
        let (codes, computed) = match meta.graphs == self.meta.graphs {
            true => (self.codes.clone(), self.computed.clone()),
            false => Default::default(),
        };
        Segment { meta, parts: self.parts.clone(), deletes, codes, computed }
    }

    /// Whether the segment's objects are files on this machine.
    pub fn is_local(&self) -> bool {
        self.parts.env.objects.is_local()
    }

    pub(crate) fn env(&self) -> &Arc<StorageEnv> {
        &self.parts.env
    }

    /// The segment's manifest entry.
    pub fn meta(&self) -> &Arc<SegmentMeta> {
        &self.meta
    }

    /// The number of rows, including dead rows.
    pub fn rows(&self) -> u32 {
        self.meta.rows
    }

    /// The rows of each row group, in order.
    pub fn row_groups(&self) -> Result<Vec<Range<u32>>> {
        Ok(self.data()?.row_groups())
    }

    /// The minimum, maximum and NULL count of each row group, with the types of `layout`.
    pub fn statistics(&self, layout: &TableLayout) -> Result<SegmentStatistics> {
        Ok(SegmentStatistics::new(self.data()?, layout))
    }

    /// Reads the rows at a range of positions, with the types and names of `layout`.
    pub fn read(&self, layout: &TableLayout, columns: &[ColumnId], rows: Range<u32>) -> Result<RecordBatch> {
        let count = rows.len();
        let arrays = self.read_arrays(layout, columns, rows)?;
        batch_of(schema_of(layout, columns)?, arrays, count)
    }

    /// The column arrays, without names, of the rows at a range of positions.
    pub(super) fn read_arrays(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        rows: Range<u32>,
    ) -> Result<Vec<ArrayRef>> {
        if rows.start > rows.end || rows.end > self.meta.rows {
            return Err(Error::internal("rows beyond the end of a segment"));
        }
        self.arrays(layout, columns, &Rows::Range(rows))
    }

    /// Reads the rows at arbitrary positions, in the given order.
    pub fn take(&self, layout: &TableLayout, columns: &[ColumnId], positions: &[u32]) -> Result<RecordBatch> {
        let arrays = self.take_arrays(layout, columns, positions)?;
        batch_of(schema_of(layout, columns)?, arrays, positions.len())
    }

    /// The column arrays, without names, of the rows at arbitrary positions, in the given order.
    pub(super) fn take_arrays(
        &self,
        layout: &TableLayout,
        columns: &[ColumnId],
        positions: &[u32],
    ) -> Result<Vec<ArrayRef>> {
        if positions.iter().any(|position| *position >= self.meta.rows) {
            return Err(Error::internal("rows beyond the end of a segment"));
        }
        self.arrays(layout, columns, &Rows::Positions(positions))
    }

    fn arrays(&self, layout: &TableLayout, columns: &[ColumnId], rows: &Rows<'_>) -> Result<Vec<ArrayRef>> {
        if self.has_cold_rows() {
            self.prefetch_rows(columns, &rows.ranges())?;
        }
        let mut arrays = Vec::with_capacity(columns.len());
        for id in columns {
            if let Some(computed) = layout.computed(*id) {
                let inputs = self.arrays(layout, computed.of.columns(), rows)?;
                arrays.push(computed.evaluate(layout, inputs, rows.len())?);
                continue;
            }
            let column = definition(layout, *id)?;
            let data_type = column.field.data_type();
            arrays.push(match (data_type, self.meta.columns.contains(id)) {
                (_, false) => conform(column, None, rows.len())?,
                (DataType::FixedSizeList(item, width), true) if self.meta.vector_file(*id).is_some() => {
                    self.read_vectors(*id, item, *width, rows)?
                }
                (_, true) => stored::convert(&self.read_stored(*id, rows)?, data_type)?,
            });
        }
        Ok(arrays)
    }

    fn read_stored(&self, id: ColumnId, rows: &Rows<'_>) -> Result<ArrayRef> {
        let file = self.data()?;
        let place =
            file.column(id).ok_or_else(|| Error::internal(format!("the segment has no column {id}")))?;
        self.read_place(&file, place, rows)
    }

    pub(super) fn read_place(&self, file: &DataFile, column: usize, rows: &Rows<'_>) -> Result<ArrayRef> {
        let (cache, segment, decoded) = (&self.parts.env.columns, self.parts.number, Cell::new(0));
        let blocks = Blocks { file, cache, segment, column, decoded };
        match rows {
            Rows::Range(range) => blocks.read(range.clone()),
            Rows::Positions(positions) => {
                let found = blocks.take(positions)?;
                self.note_decoded(column, blocks.decoded.get());
                Ok(found)
            }
        }
    }

    fn read_vectors(&self, id: ColumnId, item: &FieldRef, width: i32, rows: &Rows<'_>) -> Result<ArrayRef> {
        let (values, nulls) = match self.cold_vector_file(id) {
            Some(file) => {
                self.cold_vectors(file, Some(id), width as u16)?.values(&rows.iter().collect::<Vec<_>>())?
            }
            None => self.mapped_vectors(id, width, rows)?,
        };
        let nulls = (nulls.null_count() > 0).then_some(nulls);
        let values = Arc::new(Float32Array::from(values));
        Ok(Arc::new(FixedSizeListArray::try_new(item.clone(), width, values, nulls)?))
    }

    /// The object with a column's vectors, if it has to be read from a remote store by range.
    pub(super) fn cold_vector_file(&self, id: ColumnId) -> Option<&ObjectRef> {
        let file = self.meta.vector_file(id)?;
        (self.is_ranged(file) && !self.parts.env.objects.is_at_hand(&file.path)).then_some(file)
    }

    fn mapped_vectors(&self, id: ColumnId, width: i32, rows: &Rows<'_>) -> Result<(Vec<f32>, NullBuffer)> {
        let opened =
            self.vectors(id)?.ok_or_else(|| Error::internal(format!("column {id} has no vectors")))?;
        if i32::from(opened.dim()) != width {
            return Err(Error::internal(format!("expected {width} dimensions, not {}", opened.dim())));
        }
        let mut values = Vec::with_capacity(rows.len() * width as usize);
        let mut buffer = Vec::new();
        rows.iter().for_each(|row| values.extend_from_slice(opened.widened(row, &mut buffer)));
        let nulls = NullBuffer::from_iter(rows.iter().map(|row| opened.is_present(row)));
        opened.intact().map(|()| (values, nulls))
    }

    /// The commit timestamps of the rows at a range of positions, taking `commit_override` into account.
    pub fn commit_ts(&self, rows: Range<u32>) -> Result<Vec<Timestamp>> {
        if rows.start > rows.end || rows.end > self.meta.rows {
            return Err(Error::internal("rows beyond the end of a segment"));
        }
        if self.meta.oldest_ts() == self.meta.newest_ts() {
            return Ok(vec![self.meta.oldest_ts(); rows.len()]);
        }
        let file = self.data()?;
        let stored = self.read_place(&file, file.commit_ts(), &Rows::Range(rows))?;
        Ok(stored.as_primitive::<Int64Type>().values().iter().map(|ts| Timestamp(*ts as u64)).collect())
    }
}
