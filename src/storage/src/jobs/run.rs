//! Runs a job: reads one version of the shard, writes durable objects, and describes them in a publish.

mod inputs;
mod outlines;
mod texts;

pub(crate) use texts::wanted_texts;

use super::job::{Job, JobControl, JobInput, JobKind};
use super::lineage::Parents;
use super::merge::{unknown_columns, write_rows};
use super::publish::{Change, Publish, bitmap_age};
use super::segment_size::Sizing;
use crate::indexes::ordered::ORDERED;
use crate::memtable::index::LeftLinks;
use crate::segment::{cold_lists_id, index_of_graph};
use crate::snapshot::part::Part;
use crate::snapshot::passing;
use crate::version::Version;
use crate::version::sealed::Sealed;
use crate::{
    BuiltIndex, Indexed, IndexedRows, LookupCode, LookupDef, OrderDef, Segment, SegmentMeta, StorageEnv,
    TableLayout, VectorForm, VectorIndexDef,
};
use quiver_base::{ColumnId, Error, IndexId, Result, SegmentId, ShardId, SqlState, Timestamp, TxnId};
use quiver_index::{Earlier, RowSet};
use roaring::RoaringBitmap;
use std::collections::BTreeMap;
use std::sync::Arc;
use texts::Reuse;

/// The source of a new segment's rows.
#[derive(Clone, Copy)]
enum Origin<'a> {
    Segments(&'a [&'a Sealed]),
    Memory,
}

/// The context of a running job.
pub(crate) struct Run<'a> {
    pub(crate) env: &'a Arc<StorageEnv>,
    pub(crate) shard: ShardId,
    pub(crate) version: &'a Version,
    pub(crate) layout: &'a TableLayout,
    /// Every reader sees the deletes up to this timestamp.
    pub(crate) as_of: Timestamp,
    pub(crate) control: &'a JobControl,
    /// Rows from different parents are written to different segments.
    pub(crate) parents: Parents,
    pub(crate) sizing: Sizing,
}

impl Run<'_> {
    /// Runs a job and returns its publish.
    pub(crate) fn run(&self, job: &Job) -> Result<Publish> {
        let mut change = match (&job.kind, &job.input) {
            (JobKind::Flush, JobInput::Memtable) => self.flush(false)?,
            (JobKind::FlushIndexed, JobInput::Memtable) => self.flush(true)?,
            (JobKind::Spill, JobInput::Txn(txn)) => self.spill(*txn)?,
            (JobKind::Compact | JobKind::Rewrite, JobInput::Segments(segments)) => self
                .with_verified_inputs(segments, |inputs| {
                    self.compact(inputs, job.kind == JobKind::Rewrite)
                })?,
            (JobKind::BuildIndex, JobInput::Segments(segments)) => {
                self.with_verified_inputs(&[self.only(segments)?], |inputs| self.build_indexes(inputs[0]))?
            }
            (JobKind::WriteDeletes, JobInput::Segments(segments)) => {
                self.write_deletes(self.only(segments)?)?
            }
            _ => return Err(Error::internal("the input of a background job is of the wrong kind")),
        };
        self.add_outlines(&mut change)?;
        Ok(Publish { shard: self.shard, change })
    }

    fn flush(&self, with_graphs: bool) -> Result<Change> {
        let memtable = &self.version.memtable;
        memtable.memtable_indexes.seal(memtable.numbers().end);
        let mut add =
            self.write(memtable.chunks().iter().cloned().map(Part::Memory).collect(), Reuse::Indexes)?;
        if with_graphs {
            match add.iter_mut().try_for_each(|meta| self.add_graphs(meta, Origin::Memory)) {
                // If memory is short, the flush is all the more urgent, so it continues without the graph.
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => {
                    tracing::debug!(%error, "a segment gets its graph later");
                }
                other => other?,
            }
        }
        let (from, to) = (self.version.flushed_ts, self.version.newest_ts);
        Ok(Change::Flush { from, to, as_of: self.as_of, add })
    }

    fn spill(&self, txn: TxnId) -> Result<Change> {
        let staged = self.version.staged.get(&txn).ok_or_else(gone)?;
        let add = self.write(staged.chunks.iter().cloned().map(Part::own).collect(), Reuse::Indexes)?;
        let from = staged.spilled_batches;
        Ok(Change::Spill { txn, from, to: from + staged.chunks.len() as u64, add })
    }

    /// Writes the rows as a small number of segments. Rows that are newer than the layout get segments of their own, because a
    /// column that only they have may have a missing value that the layout lacks.
    fn write(&self, parts: Vec<Part>, reuse: Reuse) -> Result<Vec<SegmentMeta>> {
        let mut groups: BTreeMap<Vec<ColumnId>, Vec<Part>> = BTreeMap::new();
        for part in parts {
            groups.entry(unknown_columns(self.layout, &part)).or_default().push(part);
        }
        let mut written = Vec::new();
        for parts in groups.values() {
            let is_merge = reuse == Reuse::Indexes && matches!(parts[..], [Part::Segment(_), _, ..]);
            for mut meta in write_rows(self, parts, is_merge)? {
                self.add_text_indexes(&mut meta, if reuse == Reuse::Indexes { parts } else { &[] })?;
                written.push(meta);
            }
        }
        Ok(written)
    }

    /// Merges segments. If any input has graphs, the new segment gets its graphs before it replaces the inputs, because an exact
    /// search over all its rows would be slow.
    fn compact(&self, inputs: &[&Sealed], anew: bool) -> Result<Change> {
        // A merge reads everything, which takes fewer requests in whole objects.
        for meta in inputs.iter().map(|sealed| sealed.meta()) {
            let mut read = meta.vectors.iter().map(|(_, object)| object).chain([&meta.data]);
            read.try_for_each(|object| self.env.objects.prefetch(object))?;
        }
        // Only the rewrite of a whole shard can have more rows than a job can sort in one pass.
        let rows_max = if anew { Sizing::of(self.env).sorted_rows_max() } else { usize::MAX };
        let (mut add, mut parts, mut rows) = (Vec::new(), Vec::new(), 0);
        let reuse = if anew { Reuse::Nothing } else { Reuse::Indexes };
        for sealed in inputs {
            if rows + sealed.meta().rows as usize > rows_max {
                add.extend(self.write(std::mem::take(&mut parts), reuse)?);
                rows = 0;
            }
            rows += sealed.meta().rows as usize;
            parts.push(Part::Segment((*sealed).clone()));
        }
        add.extend(self.write(parts, reuse)?);
        if inputs.iter().any(|sealed| !sealed.meta().graphs.is_empty()) {
            let origin = Origin::Segments(if anew { &[] } else { inputs });
            add.iter_mut().try_for_each(|meta| self.add_graphs(meta, origin))?;
        }
        let remove = inputs.iter().map(|sealed| (sealed.meta().id, bitmap_age(sealed))).collect();
        Ok(Change::Merge { as_of: self.as_of, remove, add })
    }

    /// Builds the graphs of a new segment. The earlier graphs of its rows are reused, and the largest of them is kept as it is.
    fn add_graphs(&self, meta: &mut SegmentMeta, origin: Origin<'_>) -> Result<()> {
        let sealed = Sealed::new(self.env, meta.clone(), Default::default());
        // A piece that received most of the long rows has to be split again before it is indexed.
        if self.sizing.needs_split(self.env, self.layout, &sealed) {
            return Ok(());
        }
        for index in wanted_graphs(self.env, self.layout, &sealed) {
            let built = match origin {
                Origin::Segments(inputs) => {
                    let indexed = inputs.iter().filter(|input| input.meta().graph(index.id).is_some());
                    let mut indexed: Vec<&Sealed> = indexed.copied().collect();
                    indexed.sort_by_key(|input| std::cmp::Reverse(input.live_rows()));
                    self.build_index(&sealed, index, &indexed, &[])?
                }
                Origin::Memory => {
                    let memtable_index =
                        self.version.memtable.memtable_index(index, &sealed.segment, self.env)?;
                    let earlier: Vec<Earlier<'_>> = memtable_index.iter().map(LeftLinks::earlier).collect();
                    self.build_index(&sealed, index, &[], &earlier)?
                }
            };
            meta.graphs.push((index.id, built.graph));
            meta.index_vectors.extend(built.vectors.map(|vectors| (index.id, vectors)));
        }
        meta.graphs.sort_unstable_by_key(|(id, _)| *id);
        meta.index_vectors.sort_unstable_by_key(|(id, _)| *id);
        Ok(())
    }

    fn build_indexes(&self, sealed: &Sealed) -> Result<Change> {
        let (mut add, mut vectors) = (Vec::new(), Vec::new());
        for index in wanted_graphs(self.env, self.layout, sealed) {
            let built = self.build_index(sealed, index, &[], &[])?;
            add.push((index.id, built.graph));
            vectors.extend(built.vectors.map(|object| (index.id, object)));
        }
        let mut lookups = Vec::new();
        for (def, code) in wanted_lookups(self.env, self.layout, sealed) {
            let object = sealed.segment.write_lookup(self.shard, self.layout, def, code)?;
            lookups.push((def.id, def.column, code, object));
        }
        for def in wanted_orders(self.env, self.layout, sealed) {
            let object = sealed.segment.write_order(self.shard, self.layout, def)?;
            lookups.push((def.file_id, ORDERED.0, ORDERED.1, object));
        }
        for def in wanted_texts(self.layout, &sealed.segment) {
            lookups.push(self.build_text_index(&sealed.segment, def, &[])?);
        }
        let remove = undeclared(self.layout, sealed);
        // Cold lists and the replacements of graphs get a job of their own, so that they do not delay any missing index.
        if add.is_empty() && lookups.is_empty() && remove.is_empty() {
            for index in wanted_cold_lists(self.layout, sealed) {
                let only = self.indexed_rows(sealed, index)?;
                let lists =
                    sealed.segment.write_cold_lists(self.shard, index, only.as_ref(), self.control)?;
                add.push((cold_lists_id(index.id), lists));
            }
            for index in outdated_graphs(self.env, self.layout, sealed) {
                let built = self.build_index(sealed, index, &[], &[])?;
                add.push((index.id, built.graph));
                vectors.extend(built.vectors.map(|object| (index.id, object)));
            }
        }
        Ok(Change::Graphs { segment: sealed.meta().id, add, vectors, remove, lookups })
    }

    /// Builds a segment's vector index. The segments in `earlier`, largest first, have graphs for the index over some of this
    /// segment's rows.
    fn build_index(
        &self,
        sealed: &Sealed,
        index: &VectorIndexDef,
        earlier: &[&Sealed],
        memtable_index: &[Earlier<'_>],
    ) -> Result<BuiltIndex> {
        let only = self.indexed_rows(sealed, index)?;
        let earlier: Vec<&Segment> = earlier.iter().map(|earlier| &*earlier.segment).collect();
        let rows = IndexedRows { only: only.as_ref(), earlier: &earlier, memtable_index };
        sealed.segment.build_index(self.shard, self.layout, index, rows, self.control)
    }

    /// The rows of a partial index over a column.
    fn indexed_rows(&self, sealed: &Sealed, index: &VectorIndexDef) -> Result<Option<RowSet>> {
        let Indexed::Column { rows: Some(filter), .. } = &index.of else { return Ok(None) };
        let part = Part::Segment(sealed.clone());
        Ok(Some(passing(&part, self.layout, filter.as_ref(), None)?.0))
    }

    fn write_deletes(&self, segment: SegmentId) -> Result<Change> {
        let sealed = self.segment(segment)?;
        let alive = sealed.survivors(self.as_of)?;
        let mut dead = RowSet::full(sealed.meta().rows);
        dead.and_not(&alive.to_set());
        let dead: RoaringBitmap = dead.iter().collect();
        let deletes = sealed.segment.write_deletes(self.shard, self.as_of, &dead)?;
        Ok(Change::Deletes { segment, previous: bitmap_age(sealed), deletes })
    }

    fn only(&self, segments: &[SegmentId]) -> Result<SegmentId> {
        segments.first().copied().ok_or_else(|| Error::internal("a job without a segment"))
    }

    fn segment(&self, id: SegmentId) -> Result<&Sealed> {
        self.version.segment(id).ok_or_else(gone)
    }
}

/// The declared vector indexes that a segment lacks and is large enough for.
pub(crate) fn wanted_graphs<'a>(
    env: &StorageEnv,
    layout: &'a TableLayout,
    sealed: &Sealed,
) -> Vec<&'a VectorIndexDef> {
    let meta = sealed.meta();
    let rows_min = env.options.index_rows_min;
    let is_large = meta.rows as usize >= rows_min;
    let possible = |index: &VectorIndexDef| match &index.of {
        Indexed::Column { column, .. } => is_large && meta.vector_file(*column).is_some(),
        // A row holds a list of vectors, so even a few rows can have enough vectors for an index.
        Indexed::Computed(lists) if lists.form() == VectorForm::Several => {
            is_large || meta.data.bytes / (u64::from(lists.dim()) * 4) >= rows_min as u64
        }
        Indexed::Computed(_) => is_large,
        Indexed::Unknown => false,
    };
    let lacks = |index: &&VectorIndexDef| possible(index) && meta.graph(index.id).is_none();
    layout.vector_indexes.iter().filter(lacks).collect()
}

/// The indexes whose graph in a segment is to be built again by this version. A graph that is only in a remote store is left
/// alone, because no search uses it there.
pub(crate) fn outdated_graphs<'a>(
    env: &StorageEnv,
    layout: &'a TableLayout,
    sealed: &Sealed,
) -> Vec<&'a VectorIndexDef> {
    let meta = sealed.meta();
    let is_outdated = |index: &&VectorIndexDef| {
        !matches!(index.of, Indexed::Unknown)
            && meta.has_unchecked_graph(index.id)
            && meta.graph(index.id).is_some_and(|graph| env.objects.is_at_hand(&graph.path))
    };
    layout.vector_indexes.iter().filter(is_outdated).collect()
}

/// The indexes whose graph in a segment still needs cold lists.
pub(crate) fn wanted_cold_lists<'a>(layout: &'a TableLayout, sealed: &Sealed) -> Vec<&'a VectorIndexDef> {
    layout.vector_indexes.iter().filter(|index| sealed.segment.lacks_cold_lists(layout, index)).collect()
}

/// The files of declared value indexes that a segment lacks and is large enough for.
pub(crate) fn wanted_lookups(
    env: &StorageEnv,
    layout: &TableLayout,
    sealed: &Sealed,
) -> Vec<(LookupDef, LookupCode)> {
    let meta = sealed.meta();
    if (meta.rows as usize) < env.options.index_rows_min {
        return Vec::new();
    }
    declared_lookups(layout).filter(|(def, code)| lacks_files(layout, meta, def.id, *code)).collect()
}

fn declared_lookups(layout: &TableLayout) -> impl Iterator<Item = (LookupDef, LookupCode)> + '_ {
    layout.lookups.iter().flat_map(|def| {
        let column = layout.column(def.column);
        let codes = column.map_or(&[][..], |column| LookupCode::of(def.kind, column.field.data_type()));
        codes.iter().map(move |code| (*def, *code))
    })
}

/// Whether a segment lacks any of an index's files with this code. A publish replaces all such files, so they are built together.
/// A gin index has one for each column, and the ordered index of a btree has the same code as the order of its first column.
fn lacks_files(layout: &TableLayout, meta: &SegmentMeta, id: IndexId, code: LookupCode) -> bool {
    let has_order = code == ORDERED.1 && layout.orders.iter().any(|def| def.file_id == id);
    has_order && meta.order(id).is_none()
        || declared_lookups(layout)
            .any(|(def, own)| (def.id, own) == (id, code) && meta.lookup(id, def.column, code).is_none())
}

/// The declared ordered indexes that a segment has no file for and is large enough for.
pub(crate) fn wanted_orders<'a>(
    env: &StorageEnv,
    layout: &'a TableLayout,
    sealed: &Sealed,
) -> Vec<&'a OrderDef> {
    let meta = sealed.meta();
    let is_large = meta.rows as usize >= env.options.index_rows_min;
    let lacks = |def: &&OrderDef| is_large && lacks_files(layout, meta, def.file_id, ORDERED.1);
    layout.orders.iter().filter(lacks).collect()
}

/// The indexes that a segment has but the layout no longer declares.
pub(crate) fn undeclared(layout: &TableLayout, sealed: &Sealed) -> Vec<IndexId> {
    let graphs = sealed.meta().graphs.iter();
    let gone = graphs.filter(|file| layout.vector_index(index_of_graph(file)).is_none()).map(|(id, _)| *id);
    let declares = |id: &IndexId| {
        layout.lookups.iter().any(|def| def.id == *id)
            || layout.orders.iter().any(|def| def.file_id == *id)
            || layout.text_index(*id).is_some()
            || layout.vector_index(*id).is_some()
    };
    let lookups = sealed.meta().lookups.iter().map(|(id, ..)| *id);
    gone.chain(lookups.filter(|id| !declares(id))).collect()
}

/// The error for a job whose input has disappeared. It indicates no fault: another job finished first.
pub(crate) fn gone() -> Error {
    Error::internal("the input of the background job no longer exists")
}
