//! Writes rows as the objects of a segment: the Parquet object, the `.places` files of its vectors, and the files of keys and
//! value indexes. Rows are streamed in one pass, so memory holds only one row group and the entries of those indexes.

use super::block_table::BlockTable;
use super::cold_keys::{KeyRange, key_directory};
use super::data_writer::{DataWriter, WrittenData};
use super::meta::places_id;
use super::places::{self, Places};
use super::row_ids::{Permuted, RowIds, RowIdsBuilder};
use super::stored::{convert, stored_field};
use super::{
    COMMIT_TS_FIELD_ID, COMPANION_FIELD_IDS, NAN_COLUMNS_KEY, POSITION_FIELD_ID, ROW_ID_FIELD_ID,
    object_error, unique_path,
};
use crate::columns::numerics::released_type;
use crate::columns::{column_ids, conform};
use crate::indexes::lookup::LookupBuilder;
use crate::indexes::lookup::key_index::KeyIndexBuilder;
use crate::indexes::ordered::{ORDERED, OrderBuilder};
use crate::objects::ObjectRef;
use crate::{ColumnDef, KeyDef, LookupCode, LookupDef, OrderDef, SegmentMeta, StorageEnv, TableLayout};
use arrow::array::{ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Field, Float32Type, Float64Type, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use parquet::file::metadata::KeyValue;
use quiver_base::key::{KeyEncoder, key_hash};
use quiver_base::{
    ColumnId, Error, FIELD_ID_KEY, Reservation, Result, RowId, SegmentId, ShardId, SqlState, Timestamp,
};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Writes one segment. If the writer is dropped before [`SegmentWriter::finish`], it leaves no object behind.
pub struct SegmentWriter {
    env: Arc<StorageEnv>,
    shard: ShardId,
    segment: SegmentId,
    layout: TableLayout,
    columns: Vec<ColumnDef>,
    schema: SchemaRef,
    parquet: DataWriter,
    keys: Vec<(KeyDef, Vec<usize>, KeyIndexBuilder, KeyRange)>,
    lookups: Vec<(LookupDef, LookupCode, usize, LookupBuilder)>,
    orders: Vec<(OrderDef, Vec<usize>, OrderBuilder)>,
    nan_columns: BTreeSet<ColumnId>,
    row_ids: RowIdsBuilder,
    /// Takes the place of `row_ids` if the ids do not ascend.
    order: Option<(Permuted, Reservation)>,
    rows: u32,
    timestamps: Option<(Timestamp, Timestamp)>,
    /// The memory of the row group that is being filled. It is never refused, because a flush frees more memory than it takes.
    memory: Reservation,
}

impl std::fmt::Debug for SegmentWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SegmentWriter({}/{}, {} rows)", self.shard, self.segment, self.rows)
    }
}

impl SegmentWriter {
    /// Begins a segment with the columns and keys of `layout`. Its indexes and its open row group count against `memory`.
    pub fn new(
        env: &Arc<StorageEnv>,
        memory: &Arc<quiver_base::MemoryBudget>,
        shard: ShardId,
        segment: SegmentId,
        layout: &TableLayout,
    ) -> Result<SegmentWriter> {
        SegmentWriter::in_order(env, memory, shard, segment, layout, std::iter::empty())
    }

    /// Like [`SegmentWriter::new`], but announces the row ids in the order in which the rows will arrive. They need not ascend.
    pub(crate) fn in_order(
        env: &Arc<StorageEnv>,
        memory: &Arc<quiver_base::MemoryBudget>,
        shard: ShardId,
        segment: SegmentId,
        layout: &TableLayout,
        ids: impl Iterator<Item = RowId> + Clone,
    ) -> Result<SegmentWriter> {
        let order = (!ids.clone().is_sorted()).then(|| Permuted::new(ids.collect())).transpose()?;
        let order = order.map(|order| {
            let bytes = size_of_val(order.ids.as_slice()) + size_of_val(order.positions.as_slice());
            (order, memory.reserve_unchecked(bytes))
        });
        let columns = layout.columns.clone();
        let schema = stored_schema(&columns, order.is_some());
        let object = env.objects.create(&unique_path(shard, segment, "data", "parquet"))?;
        let path = object.path().to_owned();
        let parquet = DataWriter::new(object, &schema, env.options.row_group_rows, env.memory.limit_bytes())
            .map_err(|e| object_error(&path, e))?;
        // Computed columns come after the stored columns.
        let place = |id: ColumnId| match layout.computed.iter().position(|it| it.def.id == id) {
            Some(at) => Ok(columns.len() + at),
            None => place(&columns, id),
        };
        let mut keys = Vec::new();
        for key in &layout.keys {
            let places = key.columns.iter().map(|id| place(*id)).collect::<Result<_>>()?;
            keys.push((key.clone(), places, KeyIndexBuilder::new(memory), KeyRange::EMPTY));
        }
        let mut lookups = Vec::new();
        for def in &layout.lookups {
            let at = place(def.column)?;
            let column = crate::columns::definition(layout, def.column)?;
            for code in LookupCode::of(def.kind, column.field.data_type()) {
                lookups.push((*def, *code, at, LookupBuilder::for_file(memory, *code, &env.objects)));
            }
        }
        let mut orders = Vec::new();
        for def in &layout.orders {
            let places = def.columns().map(place).collect::<Result<_>>()?;
            orders.push((def.clone(), places, OrderBuilder::for_file(memory, &env.objects)));
        }
        Ok(SegmentWriter {
            env: env.clone(),
            shard,
            segment,
            layout: layout.clone(),
            columns,
            schema,
            parquet,
            keys,
            lookups,
            orders,
            nan_columns: BTreeSet::new(),
            row_ids: RowIdsBuilder::default(),
            order,
            rows: 0,
            timestamps: None,
            memory: memory.empty(),
        })
    }

    /// Adds rows. Columns are found by [`quiver_base::FIELD_ID_KEY`]: those that the layout lacks are left out, those that the
    /// batch lacks get the layout's missing value. Row ids must ascend over all calls, unless their order was announced. If the
    /// layout has a partition key, the encodings of that key must ascend.
    pub fn append(&mut self, batch: &RecordBatch, row_ids: &[RowId], commit_ts: &[Timestamp]) -> Result<()> {
        let rows = batch.num_rows();
        if row_ids.len() != rows || commit_ts.len() != rows {
            return Err(Error::internal("rows, row ids and commit timestamps differ in number"));
        }
        if rows > (u32::MAX - self.rows) as usize {
            return Err(Error::internal("too many rows for one segment"));
        }
        if let Some((order, _)) = &self.order {
            if !order.ids[self.rows as usize..].starts_with(row_ids) {
                return Err(Error::internal("row ids of a segment are not in the announced order"));
            }
        } else if !row_ids.iter().all(|id| self.row_ids.push(*id)) {
            return Err(Error::internal("row ids of a segment do not ascend"));
        }
        for ts in commit_ts {
            let (min, max) = self.timestamps.unwrap_or((*ts, *ts));
            self.timestamps = Some((min.min(*ts), max.max(*ts)));
        }
        let mut arrays = self.columns_of(batch)?;
        for computed in &self.layout.computed {
            let input = |id: &ColumnId| Ok(arrays[place(&self.columns, *id)?].clone());
            let inputs = computed.of.columns().iter().map(input).collect::<Result<_>>()?;
            arrays.push(computed.evaluate(&self.layout, inputs, rows)?);
        }
        self.append_keys(&arrays, rows)?;
        self.append_lookups(&arrays)?;
        arrays.truncate(self.columns.len());
        for (column, array) in self.columns.iter().zip(&arrays) {
            if has_nan(array) {
                self.nan_columns.insert(column.id);
            }
        }
        self.append_parquet(arrays, row_ids, commit_ts)?;
        self.rows += rows as u32;
        Ok(())
    }

    /// Extracts the columns of the layout from a batch.
    fn columns_of(&self, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let places: HashMap<ColumnId, usize> = column_ids(batch.schema_ref()).iter().copied().collect();
        self.columns
            .iter()
            .map(|column| match places.get(&column.id) {
                Some(at) => convert(batch.column(*at), column.field.data_type()),
                None => conform(column, None, batch.num_rows()),
            })
            .collect()
    }

    /// Adds rows to the value indexes. An index that runs out of memory is left out, because the rows must reach the disk in any
    /// case and can be searched without it.
    fn append_lookups(&mut self, arrays: &[ArrayRef]) -> Result<()> {
        let mut failed = Ok(());
        let mut is_kept = |added: Result<()>| match added {
            Err(error) if error.state() == SqlState::OUT_OF_MEMORY => false,
            Err(error) => {
                failed = Err(error);
                true
            }
            Ok(()) => true,
        };
        let first = self.rows;
        self.lookups.retain_mut(|(_, _, at, index)| is_kept(index.add(&arrays[*at], first)));
        self.orders.retain_mut(|(def, places, index)| {
            let columns: Vec<ArrayRef> = places.iter().map(|at| arrays[*at].clone()).collect();
            is_kept(index.add(def, &columns))
        });
        failed
    }

    fn append_keys(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()> {
        let mut bytes = Vec::new();
        for (_, places, index, range) in &mut self.keys {
            let values: Vec<ArrayRef> = places.iter().map(|at| arrays[*at].clone()).collect();
            let encoder = KeyEncoder::new(&values)?;
            index.reserve(rows)?;
            for row in 0..rows {
                bytes.clear();
                if encoder.encode(row, &mut bytes) {
                    index.add(key_hash(&bytes), self.rows + row as u32);
                    range.add(&bytes);
                }
            }
        }
        Ok(())
    }

    fn append_parquet(
        &mut self,
        arrays: Vec<ArrayRef>,
        row_ids: &[RowId],
        commit_ts: &[Timestamp],
    ) -> Result<()> {
        let fields = self.schema.fields();
        let companions = arrays.iter().filter(|array| released_type(array.data_type()).is_some());
        let mut stored: Vec<ArrayRef> = arrays
            .iter()
            .chain(companions)
            .zip(fields)
            .map(|(array, field)| convert(array, field.data_type()))
            .collect::<Result<_>>()?;
        if let Some((order, _)) = &self.order {
            let positions = &order.positions[self.rows as usize..][..row_ids.len()];
            stored.push(Arc::new(Int32Array::from_iter_values(positions.iter().map(|at| *at as i32))));
        }
        // Row ids and timestamps stay far below 2^63.
        stored.push(Arc::new(Int64Array::from_iter_values(row_ids.iter().map(|id| id.0 as i64))));
        stored.push(Arc::new(Int64Array::from_iter_values(commit_ts.iter().map(|ts| ts.0 as i64))));
        let batch = RecordBatch::try_new(self.schema.clone(), stored)?;
        let written = self.parquet.write(&batch);
        self.memory.resize_unchecked(self.parquet.memory_size());
        written.map_err(|e| object_error(self.parquet.path(), e))
    }

    /// Makes all objects durable. The returned manifest entry has no graphs, no deletes and no commit override.
    pub fn finish(self) -> Result<SegmentMeta> {
        let objects = self.env.objects.clone();
        let mut made = Vec::new();
        self.write_objects(&mut made).inspect_err(|_| {
            // Nothing references these objects. If one cannot be deleted now, garbage collection removes it later.
            made.iter().for_each(|object| drop(objects.delete(&object.path)));
        })
    }

    fn write_objects(mut self, made: &mut Vec<ObjectRef>) -> Result<SegmentMeta> {
        let (objects, shard, segment) = (self.env.objects.clone(), self.shard, self.segment);
        let mut keep = |object: ObjectRef| {
            made.push(object.clone());
            object
        };
        let mut keys = Vec::new();
        for (key, _, mut index, range) in self.keys {
            let content = index.frame(self.rows);
            let file = keep(objects.put(&unique_path(shard, segment, &key.id.to_string(), "key"), &content)?);
            let directory = if objects.is_local() { None } else { key_directory(&file, &content) };
            for property in range.property(&file).into_iter().chain(directory) {
                self.parquet.append_key_value_metadata(property);
            }
            keys.push((key.id, key.columns, file));
        }
        let nans: Vec<String> = self.nan_columns.iter().map(ToString::to_string).collect();
        self.parquet.append_key_value_metadata(KeyValue::new(NAN_COLUMNS_KEY.to_owned(), nans.join(",")));
        let path = self.parquet.path().to_owned();
        let WrittenData { mut object, vectors: pages, chunks } =
            self.parquet.finish().map_err(|e| object_error(&path, e))?;
        // With vectors, the object has too many small blocks for the manifest.
        let has_table = !pages.is_empty() && object.is_read_by_range();
        let mut blocks = has_table.then(|| BlockTable::of_chunks(&mut object, &chunks)).transpose()?;
        let (data, data_blocks) =
            if has_table { object.finish_with_blocks()? } else { object.finish_for_range_reads()? };
        let data = keep(data);
        let mut vectors = Vec::new();
        for (at, pages) in pages {
            let id = self.columns[at].id;
            let path = unique_path(shard, segment, &id.to_string(), places::EXTENSION);
            let content = Places::encode(&data, &pages, blocks.take().as_ref());
            vectors.push((places_id(id), keep(objects.put(&path, &content)?)));
        }
        let mut lookups = Vec::new();
        for (def, code, _, index) in self.lookups {
            let mut object = objects.create(&unique_path(shard, segment, &def.id.to_string(), "lookup"))?;
            index.write(self.rows, &mut object)?;
            lookups.push((def.id, def.column, code, keep(object.finish()?)));
        }
        for (def, _, index) in self.orders {
            let mut object = objects.create(&unique_path(shard, segment, &def.id.to_string(), "order"))?;
            index.write(&mut object)?;
            lookups.push((def.file_id, ORDERED.0, ORDERED.1, keep(object.finish()?)));
        }
        let row_ids = match self.order {
            Some((order, _)) if order.ids.len() != self.rows as usize => {
                return Err(Error::internal("a segment has fewer rows than were announced"));
            }
            Some((order, _)) => RowIds::of_grouped(order, self.env.has_mixed_releases()),
            None => self.row_ids.finish().ok_or_else(|| Error::internal("too many rows for one segment"))?,
        };
        let (min_ts, max_ts) = self.timestamps.unwrap_or_default();
        Ok(SegmentMeta {
            id: segment,
            rows: self.rows,
            columns: self.columns.iter().map(|column| column.id).collect(),
            data,
            data_blocks,
            vectors,
            graphs: Vec::new(),
            index_vectors: Vec::new(),
            keys,
            row_ids,
            min_ts,
            max_ts,
            commit_override: None,
            deletes: None,
            lookups,
            grouped_by: self.layout.partition_key,
        })
    }
}

fn stored_schema(columns: &[ColumnDef], has_positions: bool) -> SchemaRef {
    let mut fields: Vec<Field> = columns
        .iter()
        .map(|column| {
            let field = stored_field(&column.field);
            let mut metadata = field.metadata().clone();
            metadata.insert(FIELD_ID_KEY.to_owned(), column.id.to_string());
            let ty = released_type(field.data_type()).unwrap_or_else(|| field.data_type().clone());
            field.with_data_type(ty).with_metadata(metadata)
        })
        .collect();
    let companions =
        columns.iter().filter(|it| released_type(it.field.data_type()).is_some()).map(|column| {
            let field = Field::new(format!("__exact_{}", column.id), column.field.data_type().clone(), true);
            (field, COMPANION_FIELD_IDS + i32::from(column.id.0))
        });
    let system = [("__row_id", ROW_ID_FIELD_ID), ("__commit_ts", COMMIT_TS_FIELD_ID)];
    let system = system.map(|(name, id)| (Field::new(name, DataType::Int64, false), id));
    let positions =
        has_positions.then(|| (Field::new("__position", DataType::Int32, false), POSITION_FIELD_ID));
    for (field, id) in companions.chain(positions).chain(system) {
        let mut name = field.name().clone();
        // A user's column may have the same name. Ids distinguish columns, but statistics are looked up by name.
        while fields.iter().any(|field| *field.name() == name) {
            name.push('_');
        }
        let metadata = HashMap::from([(FIELD_ID_KEY.to_owned(), id.to_string())]);
        fields.push(field.with_name(name).with_metadata(metadata));
    }
    Arc::new(Schema::new(fields))
}

fn place(columns: &[ColumnDef], id: ColumnId) -> Result<usize> {
    columns
        .iter()
        .position(|column| column.id == id)
        .ok_or_else(|| Error::internal(format!("a key has column {id}, which the layout lacks")))
}

fn has_nan(array: &ArrayRef) -> bool {
    match array.data_type() {
        DataType::Float32 => array.as_primitive::<Float32Type>().iter().flatten().any(f32::is_nan),
        DataType::Float64 => array.as_primitive::<Float64Type>().iter().flatten().any(f64::is_nan),
        _ => false,
    }
}
