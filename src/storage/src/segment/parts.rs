//! Opens and builds the parts of a segment other than its rows: vectors, graphs, value indexes and delete bitmaps.

use super::data_file::DataFile;
use super::extend::{Heritage, IndexedRows};
use super::group_graphs::{GroupBuild, index_of_all_rows};
use super::meta::CHECKED;
use super::places::Places;
use super::ranged_indexes::is_outline;
use super::reader::Opened;
use super::source::Source;
use super::vector_spill::VectorSpill;
use super::{DeletesRef, LookupFile, Segment, deletes, is_text_file, stored, unique_path};
use crate::chunk::code_cache::ColumnCodes;
use crate::indexes::lookup::{LookupBuilder, LookupIndex};
use crate::indexes::ordered::{ORDERED, OrderBuilder, OrderIndex};
use crate::objects::{CopyState, ObjectRef, ObjectWriter};
use crate::vectors::sparse_vector;
use crate::{
    Building, ColumnDef, ComputedVectors, Indexed, JobControl, LookupCode, LookupDef, OrderDef, TableLayout,
    VectorForm, VectorIndexDef,
};
use arrow::array::{Array, ArrayRef, AsArray};
use quiver_base::{ColumnId, Error, IndexId, MemoryBudget, Result, ShardId, SqlState, Timestamp};
use quiver_index::{
    BuildControl, Earlier, HnswGraph, SparseBuilder, VectorColumn, VectorIndex, VectorIndexKind,
};
use roaring::RoaringBitmap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The objects of a vector index that was just built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuiltIndex {
    /// The graph or the lists.
    pub graph: ObjectRef,
    /// The index's own vectors, if they are computed.
    pub vectors: Option<ObjectRef>,
}

impl Segment {
    pub(super) fn data(&self) -> Result<Arc<DataFile>> {
        self.parts.data.get_while(
            (),
            |file| file.is_current(),
            || {
                if let Some(cold) = self.open_cold_rows()? {
                    return Ok(Arc::new(DataFile::open(Source::Cold(cold, Arc::default()), &self.meta)?));
                }
                self.check_suspect_data()?;
                match self.map_data() {
                    Err(_) if matches!(self.check_suspect_data()?, CopyState::Replaced) => self.map_data(),
                    opened => opened,
                }
            },
        )
    }

    fn map_data(&self) -> Result<Arc<DataFile>> {
        let map = Arc::new(self.parts.env.objects.map_blocks(&self.meta.data, &self.meta.data_blocks)?);
        DataFile::open(Source::Mapped(map.clone()), &self.meta).map(Arc::new).inspect_err(|_| map.suspect())
    }

    /// The average size of a stored column's values, or `None` if finding it would take a request to a remote store. A file that
    /// cannot be opened also gives `None`, and the error is reported when its rows are read.
    pub(crate) fn value_bytes(&self, id: ColumnId) -> Option<usize> {
        let objects = &self.parts.env.objects;
        if !objects.is_at_hand(&self.meta.data.path) {
            return None;
        }
        // The planner calls this, and must not wait for a repair.
        let open = || match objects.is_suspect(&self.meta.data) {
            true => Err(Error::corrupt("a read of the file has failed")),
            false => self.map_data(),
        };
        let file = self.parts.data.get_while((), DataFile::is_current, open).ok()?;
        Some(file.value_bytes(file.column(id)?) as usize)
    }

    /// The definition of a stored column at the time it was written, for callers whose layout does not include the column.
    pub(crate) fn stored_column(&self, id: ColumnId) -> Result<ColumnDef> {
        let file = self.data()?;
        let place =
            file.column(id).ok_or_else(|| Error::internal(format!("the segment has no column {id}")))?;
        let field = stored::original_field(file.schema().field(place));
        Ok(ColumnDef { id, field: Arc::new(field), missing: None })
    }

    /// The mapped vectors of a `vector(n)` column; `None` if the segment has no such column.
    pub fn vectors(&self, column: ColumnId) -> Result<Option<Arc<Opened<VectorColumn>>>> {
        let Some(object) = self.meta.vector_file(column) else { return Ok(None) };
        let open = || {
            let Some(places) = self.places(column)? else { return self.open_vectors(object) };
            self.parts.env.objects.map_as(object, |map| {
                let part =
                    VectorColumn::within(map.mapped(), places.rows.clone()).map_err(|e| named(object, e))?;
                Ok(Arc::new(Opened::new(part, map)))
            })
        };
        self.parts.vectors.get_while(column, |opened| opened.is_whole(), open).map(Some)
    }

    /// Where a column's vectors lie in the Parquet object; `None` if it has a flat file or no vectors.
    pub(super) fn places(&self, column: ColumnId) -> Result<Option<Arc<Places>>> {
        let Some(object) = self.meta.places_file(column) else { return Ok(None) };
        let open = || {
            self.parts.env.objects.map_as(object, |map| {
                let places = Places::decode(&map, &self.meta.data, self.meta.rows, &self.parts.env.memory);
                places.map(Arc::new).map_err(|e| named(object, e))
            })
        };
        self.parts.places.get(column, open).map(Some)
    }

    /// The vectors of an index that computes them; `None` if it has not been built.
    pub fn index_vectors(&self, index: IndexId) -> Result<Option<Arc<Opened<VectorColumn>>>> {
        let Some(object) = self.meta.index_vector_file(index) else { return Ok(None) };
        let opened = self.parts.index_vectors.get_while(
            object.path.clone(),
            |opened| opened.is_whole(),
            || self.open_vectors(object),
        )?;
        Ok(Some(opened))
    }

    fn open_vectors(&self, object: &ObjectRef) -> Result<Arc<Opened<VectorColumn>>> {
        self.parts.env.objects.map_as(object, |map| {
            let part = VectorColumn::open(map.mapped()).map_err(|e| named(object, e))?;
            self.check_rows(object, part.rows())?;
            Ok(Arc::new(Opened::new(part, map)))
        })
    }

    /// The memory budget that the segment's caches count against.
    pub(crate) fn budget(&self) -> &Arc<MemoryBudget> {
        &self.parts.env.memory
    }

    /// The quantized codes of a column's vectors, if they can be built. Searches use them while the segment waits for an index.
    pub(crate) fn codes(&self, column: ColumnId, vectors: &VectorColumn) -> Option<Arc<ColumnCodes>> {
        let make = || ColumnCodes::of_segment(vectors, &self.parts.env.memory);
        self.codes.get(column, || make().filter(|_| vectors.is_whole()))
    }

    /// The graph or the lists of a vector index; `None` if it has not been built.
    pub fn graph(&self, index: IndexId) -> Result<Option<Arc<Opened<VectorIndex>>>> {
        let Some(object) = self.meta.graph(index) else { return Ok(None) };
        let opened = self.parts.graphs.get_while(
            object.path.clone(),
            |opened| opened.is_whole(),
            || {
                self.parts.env.objects.map_as(object, |map| {
                    let part = index_of_all_rows(map.mapped())
                        .and_then(VectorIndex::open)
                        .map_err(|e| named(object, e))?;
                    self.check_rows(object, part.rows())?;
                    Ok(Arc::new(Opened::new(part, map)))
                })
            },
        )?;
        Ok(Some(opened))
    }

    pub(super) fn check_rows(&self, object: &ObjectRef, rows: u32) -> Result<()> {
        if rows == self.meta.rows {
            return Ok(());
        }
        Err(named(object, Error::corrupt(format!("it has {rows} rows, not {}", self.meta.rows))))
    }

    /// The positions of the rows that the published bitmap marks as dead.
    pub fn deletes(&self) -> Result<Option<Arc<RoaringBitmap>>> {
        let Some(deletes) = &self.meta.deletes else { return Ok(None) };
        let dead = self
            .deletes
            .get((), || Ok(Arc::new(deletes::read(&self.parts.env.objects, &self.meta, deletes)?)))?;
        Ok(Some(dead))
    }

    /// The codes of an index's column. A segment that has no file for the index builds it in memory on first use.
    pub(crate) fn lookup_index(
        &self,
        layout: &TableLayout,
        def: LookupDef,
        code: LookupCode,
    ) -> Result<Arc<LookupIndex>> {
        self.parts.lookups.get_while(
            (def.id, def.column, code),
            |index| index.is_whole(),
            || {
                let Some(object) = self.meta.lookup(def.id, def.column, code) else {
                    let builder = LookupBuilder::new(&self.parts.env.memory, code);
                    return Ok(Arc::new(self.lookup_codes(layout, def, builder)?.build(self.meta.rows)?));
                };
                self.open_lookup(object, code).map(Arc::new)
            },
        )
    }

    fn open_lookup(&self, object: &ObjectRef, code: LookupCode) -> Result<LookupIndex> {
        let env = &self.parts.env;
        let index =
            env.objects.map_as(object, |map| LookupIndex::open(&map, code, self.meta.rows, &env.memory));
        index.map_err(|e| named(object, e))
    }

    /// Writes the file of an index's codes and makes it durable. It is not in the manifest until it is published.
    pub(crate) fn write_lookup(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        def: LookupDef,
        code: LookupCode,
    ) -> Result<ObjectRef> {
        let env = &self.parts.env;
        let codes =
            self.lookup_codes(layout, def, LookupBuilder::for_file(&env.memory, code, &env.objects))?;
        let path = unique_path(shard, self.meta.id, &def.id.to_string(), "lookup");
        let mut object = self.parts.env.objects.create(&path)?;
        codes.write(self.meta.rows, &mut object)?;
        object.finish()
    }

    fn lookup_codes(
        &self,
        layout: &TableLayout,
        def: LookupDef,
        mut builder: LookupBuilder,
    ) -> Result<LookupBuilder> {
        for rows in self.index_batches(layout, &[def.column]) {
            builder.add(self.read(layout, &[def.column], rows.clone())?.column(0), rows.start)?;
        }
        Ok(builder)
    }

    /// The rows in an index's order. A segment that has no file for the index builds it in memory on first use.
    pub(crate) fn order(&self, layout: &TableLayout, def: &OrderDef) -> Result<Arc<OrderIndex>> {
        self.parts.orders.get_while(
            def.file_id,
            |index| index.is_whole(),
            || {
                let Some(object) = self.meta.order(def.file_id) else {
                    let builder = OrderBuilder::new(&self.parts.env.memory);
                    return Ok(Arc::new(self.order_codes(layout, def, builder)?.build()?));
                };
                self.parts.env.objects.map_as(object, |map| {
                    OrderIndex::open(&map, self.meta.rows).map(Arc::new).map_err(|e| named(object, e))
                })
            },
        )
    }

    /// Writes the file of an index's order and makes it durable. It is not in the manifest until it is published.
    pub(crate) fn write_order(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        def: &OrderDef,
    ) -> Result<ObjectRef> {
        let env = &self.parts.env;
        let codes = self.order_codes(layout, def, OrderBuilder::for_file(&env.memory, &env.objects))?;
        let path = unique_path(shard, self.meta.id, &def.id.to_string(), "order");
        let mut object = self.parts.env.objects.create(&path)?;
        codes.write(&mut object)?;
        object.finish()
    }

    fn order_codes(
        &self,
        layout: &TableLayout,
        def: &OrderDef,
        mut builder: OrderBuilder,
    ) -> Result<OrderBuilder> {
        let columns: Vec<ColumnId> = def.columns().collect();
        for rows in self.index_batches(layout, &columns) {
            builder.add(def, self.read(layout, &columns, rows)?.columns())?;
        }
        Ok(builder)
    }

    /// Builds a vector index over some rows and makes it durable. It is not in the manifest until it is published.
    pub fn build_index(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        index: &VectorIndexDef,
        rows: IndexedRows<'_>,
        control: &JobControl,
    ) -> Result<BuiltIndex> {
        control.total_rows.store(u64::from(self.meta.rows), Ordering::Relaxed);
        match &index.of {
            Indexed::Column { column, .. } => {
                let vectors = self
                    .vectors(*column)?
                    .ok_or_else(|| Error::internal(format!("column {column} has no vectors")))?;
                let graph = self.build_graph(shard, layout, index, &vectors, rows, control)?;
                Ok(BuiltIndex { graph, vectors: None })
            }
            Indexed::Computed(computed) if computed.form() == VectorForm::Several => {
                let graph = self.build_maxsim(shard, layout, index, computed.as_ref(), control)?;
                Ok(BuiltIndex { graph, vectors: None })
            }
            Indexed::Computed(computed) if computed.form() == VectorForm::Sparse => {
                let graph = self.build_sparse(shard, layout, index, computed.as_ref(), control)?;
                Ok(BuiltIndex { graph, vectors: None })
            }
            Indexed::Computed(computed) => {
                let path = unique_path(shard, self.meta.id, &index.id.to_string(), "vectors");
                let object = self.compute(layout, computed.as_ref(), &path, control)?;
                let built = self
                    .open_vectors(&object)
                    .and_then(|vectors| self.build_graph(shard, layout, index, &vectors, rows, control));
                match built {
                    Ok(graph) => Ok(BuiltIndex { graph, vectors: Some(object) }),
                    Err(error) => {
                        // If the object cannot be deleted now, garbage collection removes it later.
                        drop(self.parts.env.objects.delete(&object.path));
                        Err(error)
                    }
                }
            }
            Indexed::Unknown => Err(Error::internal("the indexed expression of an index is unknown")),
        }
    }

    fn build_sparse(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        index: &VectorIndexDef,
        computed: &dyn ComputedVectors,
        control: &JobControl,
    ) -> Result<ObjectRef> {
        let mut builder = SparseBuilder::new(&self.parts.env.memory);
        for vectors in self.computed_batches(layout, computed) {
            let vectors = vectors?;
            let vectors = vectors.as_binary_opt::<i32>();
            let vectors =
                vectors.ok_or_else(|| Error::internal("sparse vectors are not stored as binary values"))?;
            for vector in vectors {
                match vector.map(sparse_vector).transpose()? {
                    Some(vector) => builder.push(Some((&vector.places, &vector.values)))?,
                    None => builder.push(None)?,
                }
            }
            control.advance(vectors.len())?;
        }
        let path = unique_path(shard, self.meta.id, &index.id.to_string(), "sparse");
        let mut object = self.parts.env.objects.create(&path)?;
        builder.write(&mut object).map_err(|e| e.context(format!("object \"{path}\"")))?;
        object.finish()
    }

    /// Computes the vectors of all rows into a file.
    fn compute(
        &self,
        layout: &TableLayout,
        computed: &dyn ComputedVectors,
        path: &str,
        control: &JobControl,
    ) -> Result<ObjectRef> {
        let objects = &self.parts.env.objects;
        let mut spill = VectorSpill::of_computed(objects, computed)?;
        for vectors in self.computed_batches(layout, computed) {
            spill.append(&vectors?)?;
            control.advance(0)?;
        }
        spill.finish(objects, path)
    }

    /// Computes the vectors of all rows, a few rows at a time.
    pub(super) fn computed_batches(
        &self,
        layout: &TableLayout,
        computed: &dyn ComputedVectors,
    ) -> impl Iterator<Item = Result<ArrayRef>> {
        let step = computed.batch_rows().min(self.index_batch_rows(layout, computed.columns()));
        (0..self.meta.rows).step_by(step as usize).map(move |start| {
            let end = self.meta.rows.min(start.saturating_add(step));
            computed.evaluate(&self.read(layout, computed.columns(), start..end)?)
        })
    }

    /// Registers a build over `total_rows` vectors in the progress report of its job, and returns the build's control.
    pub(super) fn begin_build(
        &self,
        index: &VectorIndexDef,
        total_rows: u64,
        job: &JobControl,
    ) -> BuildControl {
        let done_rows = Arc::<AtomicU64>::default();
        let building =
            Building { index: index.id, kind: index.kind, done_rows: done_rows.clone(), total_rows };
        *job.building.lock() = Some(building);
        let memory = self.parts.env.memory.clone();
        BuildControl { cancel: job.cancel.clone(), done_rows, threads: job.threads, memory }
    }

    fn build_graph(
        &self,
        shard: ShardId,
        layout: &TableLayout,
        index: &VectorIndexDef,
        vectors: &Opened<VectorColumn>,
        IndexedRows { only, earlier, memtable_index }: IndexedRows<'_>,
        control: &JobControl,
    ) -> Result<ObjectRef> {
        let is_checked = |earlier: &&Segment| !earlier.meta.has_unchecked_graph(index.id);
        let earlier = &earlier.iter().copied().filter(is_checked).collect::<Vec<_>>()[..];
        let heritage = self.heritage(earlier, index, vectors);
        let groups = self.groups_to_index(layout, index, only)?;
        let linked = |vectors: &VectorColumn| {
            u64::from(only.map_or(vectors.present(), |only| only.len().min(vectors.present())))
        };
        let total_rows =
            linked(vectors) + groups.iter().map(|group| linked(&vectors.window(group.clone()))).sum::<u64>();
        let watched = control;
        let control = self.begin_build(index, total_rows, watched);
        let path = match index.kind {
            VectorIndexKind::Hnsw(_) => {
                unique_path(shard, self.meta.id, &format!("{}{CHECKED}", index.id), "hnsw")
            }
            VectorIndexKind::IvfFlat(_) => unique_path(shard, self.meta.id, &index.id.to_string(), "ivf"),
        };
        let mut object = self.parts.env.objects.create(&path)?;
        let mut inherited = Ok(());
        let write_all_rows = |object: &mut ObjectWriter| {
            let earlier = heritage.iter().filter_map(Heritage::earlier).chain(memtable_index.iter().copied());
            let earlier: Vec<Earlier<'_>> = earlier.collect();
            let extended =
                (!earlier.is_empty()).then(|| HnswGraph::extend(&earlier, vectors, only, &control, object));
            inherited = heritage.iter().try_for_each(Heritage::intact);
            drop(heritage);
            let built = match extended {
                // Extending a graph takes more memory than building one, and reserves all of it before it writes anything.
                Some(Err(error)) if error.state() == SqlState::OUT_OF_MEMORY => None,
                other => other,
            };
            let build = || VectorIndex::build(index.kind, vectors, index.metric, only, &control, object);
            built.unwrap_or_else(build).map(drop)
        };
        let built = if groups.is_empty() {
            write_all_rows(&mut object)
        } else {
            let build = GroupBuild { index, vectors, only, earlier, control: &control };
            self.write_group_graphs(&groups, &build, &mut object, write_all_rows)
        };
        *watched.building.lock() = None;
        built.map_err(|e| {
            // A cancellation has nothing to do with the object, so that error does not name it.
            if e.state() == SqlState::QUERY_CANCELED { e } else { e.context(format!("object \"{path}\"")) }
        })?;
        inherited.and_then(|()| vectors.intact())?;
        object.finish()
    }

    /// The first damage that is found among the segment's open files, if any.
    pub(crate) fn damage(&self) -> Option<Error> {
        let parts = &self.parts;
        let data = parts.data.made().iter().find_map(|file| file.damage());
        let columns = || parts.vectors.made().into_iter().chain(parts.index_vectors.made());
        data.or_else(|| columns().find_map(|opened| opened.intact().err()))
            .or_else(|| parts.graphs.made().iter().find_map(|opened| opened.intact().err()))
            .or_else(|| parts.group_graphs.made().iter().find_map(|opened| opened.intact().err()))
            .or_else(|| parts.keys.made().iter().find_map(|index| index.intact().err()))
            .or_else(|| parts.lookups.made().iter().find_map(|index| index.intact().err()))
            .or_else(|| parts.texts.made().iter().find_map(|file| file.intact().err()))
            .or_else(|| parts.orders.made().iter().find_map(|index| index.intact().err()))
    }

    /// Writes a bitmap of dead positions and makes it durable. It is not in the manifest until it is published.
    pub fn write_deletes(
        &self,
        shard: ShardId,
        as_of: Timestamp,
        dead: &RoaringBitmap,
    ) -> Result<DeletesRef> {
        let path = unique_path(shard, self.meta.id, &format!("deletes-{as_of}"), "bitmap");
        deletes::write(&self.parts.env.objects, &path, self.meta.rows, as_of, dead)
    }

    /// Reads and verifies every object, both in the store and against its internal checksums. An error names the damaged object.
    pub fn verify(&self) -> Result<()> {
        for object in self.meta.objects() {
            self.parts.env.objects.verify(object)?;
        }
        self.data()?;
        self.deletes()?;
        for column in &self.meta.columns {
            let Some((vectors, object)) = self.vectors(*column)?.zip(self.meta.vector_file(*column)) else {
                continue;
            };
            vectors.verify().map_err(|e| named(object, e))?;
        }
        for (index, object) in &self.meta.graphs {
            let Some(graph) = self.graph(*index)? else { continue };
            graph.verify().map_err(|e| named(object, e))?;
            let Some(groups) = self.group_graphs(*index)? else { continue };
            groups.verify().map_err(|e| named(object, e))?;
        }
        for (index, object) in &self.meta.index_vectors {
            let Some(vectors) = self.index_vectors(*index)? else { continue };
            vectors.verify().map_err(|e| named(object, e))?;
        }
        for object in self.meta.text_files() {
            self.open_text_file(object)?.verify().map_err(|e| named(object, e))?;
        }
        let is_order = |file: &&LookupFile| (file.1, file.2) == ORDERED;
        for (.., object) in self.meta.lookups.iter().filter(is_order) {
            let map = self.parts.env.objects.map(object)?;
            OrderIndex::open(&map, self.meta.rows).map_err(|e| named(object, e))?;
        }
        for (_, _, code, object) in self
            .meta
            .lookups
            .iter()
            .filter(|file| !is_order(file) && !is_text_file(file) && !is_outline(file))
        {
            self.open_lookup(object, *code)?;
        }
        for (.., object) in &self.meta.keys {
            self.open_key_index(object).map_err(|e| named(object, e))?;
        }
        Ok(())
    }
}

/// Adds the object's path to an error.
pub(super) fn named(object: &ObjectRef, error: Error) -> Error {
    error.context(format!("object \"{}\"", object.path))
}
