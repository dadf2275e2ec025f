//! The manifest entry of one segment. It names the segment's objects but does not open them.

use crate::indexes::ordered::ORDERED;
use crate::objects::ObjectRef;
use crate::segment::{RowIds, index_of_graph, places};
use crate::{KeyDef, LookupCode};
use quiver_base::{ColumnId, IndexId, SegmentId, Timestamp};
use serde::{Deserialize, Serialize};

/// A sealed segment: immutable rows in ascending order of row id, or of their partition key and then their row id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentMeta {
    /// The segment's id in its shard.
    pub id: SegmentId,
    /// The segment's row count, dead rows included.
    pub rows: u32,
    /// The columns that the segment stores. Any other column of the table was added later, or had already been dropped.
    pub columns: Vec<ColumnId>,
    /// The rows, as Parquet.
    pub data: ObjectRef,
    /// The checksums of the blocks of `data`, so that a few rows can be verified without reading the whole object.
    pub data_blocks: Vec<u32>,
    /// For each `vector(n)` column, the file that locates its vectors in `data`, under the bitwise complement of the column id.
    /// Earlier releases ignore such an entry and decode the Parquet column. Segments that they wrote have a flat file here
    /// instead, under the column id itself.
    pub vectors: Vec<(ColumnId, ObjectRef)>,
    /// Vector indexes built so far: graphs and lists.
    pub graphs: Vec<(IndexId, ObjectRef)>,
    /// The flat vector files of those indexes that are built over computed vectors.
    pub index_vectors: Vec<(IndexId, ObjectRef)>,
    /// The key indexes, each with its columns.
    pub keys: Vec<(IndexId, Vec<ColumnId>, ObjectRef)>,
    /// The ids of the segment's rows.
    pub row_ids: RowIds,
    /// The commit timestamp of the oldest row. Meaningless if `commit_override` is set.
    pub min_ts: Timestamp,
    /// The commit timestamp of the newest row. Meaningless if `commit_override` is set.
    pub max_ts: Timestamp,
    /// The commit timestamp of all rows, if it was not yet known when they were written.
    pub commit_override: Option<Timestamp>,
    /// The bitmap of dead rows, if one has been published.
    pub deletes: Option<DeletesRef>,
    /// The files of value indexes and BM25 indexes, and the outlines of index files.
    #[serde(default)]
    pub lookups: Vec<LookupFile>,
    /// The partition key by which the rows are ordered. Earlier releases refuse a manifest that has this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grouped_by: Option<ColumnId>,
}

/// The file of an index over one column: the index id, the column, the encoding of its values, and the object.
pub(crate) type LookupFile = (IndexId, ColumnId, LookupCode, ObjectRef);

/// A published bitmap of dead rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletesRef {
    /// The bitmap of positions.
    pub object: ObjectRef,
    /// The bitmap holds every delete that was committed up to this timestamp.
    pub as_of: Timestamp,
    /// How many rows are dead.
    pub count: u32,
}

/// Marks the file name of a graph whose build has checked its links against the full vectors. The mark is in the name because
/// that is the only part of a manifest that earlier versions preserve without understanding it.
pub(super) const CHECKED: &str = "-checked";

/// Searches are assumed to read only a small part of a Parquet object that is larger than this.
const SEARCHED_DATA_BYTES_MAX: u64 = 64 << 20;

impl SegmentMeta {
    /// Every object that the segment consists of.
    pub fn objects(&self) -> impl Iterator<Item = &ObjectRef> {
        std::iter::once(&self.data)
            .chain(self.vectors.iter().map(|(_, object)| object))
            .chain(self.graphs.iter().map(|(_, object)| object))
            .chain(self.index_vectors.iter().map(|(_, object)| object))
            .chain(self.keys.iter().map(|(_, _, object)| object))
            .chain(self.lookups.iter().map(|(_, _, _, object)| object))
            .chain(self.deletes.iter().map(|deletes| &deletes.object))
    }

    /// The files that vector searches or BM25 searches read.
    pub(crate) fn searched_objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.vector_search_objects().chain(self.text_files())
    }

    /// The files that vector searches read: the vectors, the vector indexes, and the Parquet object unless it is so large that a
    /// search reads little of it.
    pub(crate) fn vector_search_objects(&self) -> impl Iterator<Item = &ObjectRef> {
        let rows = self.searched_rows();
        let indexes = self.graphs.iter().chain(&self.index_vectors).map(|(_, object)| object);
        rows.into_iter().chain(self.vector_objects()).chain(indexes)
    }

    /// The Parquet object, unless it is among the [`Self::vector_objects`] or so large that searches read little of it.
    pub(crate) fn searched_rows(&self) -> Option<&ObjectRef> {
        (self.data.bytes <= SEARCHED_DATA_BYTES_MAX && !self.has_vectors_in_data()).then_some(&self.data)
    }

    /// The total size of the segment's objects in bytes.
    pub fn object_bytes(&self) -> u64 {
        self.objects().map(|object| object.bytes).sum()
    }

    /// The segment's objects that belong to an index, each with the index's id.
    pub fn index_objects(&self) -> impl Iterator<Item = (IndexId, &ObjectRef)> {
        let graphs =
            self.graphs.iter().chain(&self.index_vectors).map(|file| (index_of_graph(file), &file.1));
        let keys = self.keys.iter().map(|(id, _, object)| (*id, object));
        graphs.chain(keys).chain(self.lookups.iter().map(|(id, _, _, object)| (*id, object)))
    }

    /// The number of rows that the published bitmap does not mark as dead.
    pub fn live_rows(&self) -> u32 {
        self.rows - self.deletes.as_ref().map_or(0, |deletes| deletes.count.min(self.rows))
    }

    /// The oldest commit timestamp of any row, taking `commit_override` into account.
    pub fn oldest_ts(&self) -> Timestamp {
        self.commit_override.unwrap_or(self.min_ts)
    }

    /// The newest commit timestamp of any row, taking `commit_override` into account. At or after it, every row is committed.
    pub fn newest_ts(&self) -> Timestamp {
        self.commit_override.unwrap_or(self.max_ts)
    }

    /// The graph of a vector index, if it has been built.
    pub fn graph(&self, index: IndexId) -> Option<&ObjectRef> {
        self.graphs.iter().find(|(id, _)| *id == index).map(|(_, object)| object)
    }

    /// Whether the graph of an index comes from a version before 0.3.0, whose links may be poor among near-duplicates or under
    /// the inner product.
    pub(crate) fn has_unchecked_graph(&self, index: IndexId) -> bool {
        self.graph(index).is_some_and(|graph| graph.path.ends_with(".hnsw") && !graph.path.contains(CHECKED))
    }

    /// The flat file of an index over computed vectors, if it has been built.
    pub fn index_vector_file(&self, index: IndexId) -> Option<&ObjectRef> {
        self.index_vectors.iter().find(|(id, _)| *id == index).map(|(_, object)| object)
    }

    /// The file of a key. A segment that was written before the key existed has none.
    pub(crate) fn key_file(&self, key: &KeyDef) -> Option<&ObjectRef> {
        self.keys
            .iter()
            .find(|(id, columns, _)| *id == key.id && *columns == key.columns)
            .map(|(.., object)| object)
    }

    /// The file with the codes of an index over one column, if it has been written.
    pub fn lookup(&self, index: IndexId, column: ColumnId, code: LookupCode) -> Option<&ObjectRef> {
        let wanted = |(id, own, coded, _): &&LookupFile| (*id, *own, *coded) == (index, column, code);
        self.lookups.iter().find(wanted).map(|(.., object)| object)
    }

    /// The file that lists the rows in an index's order, if it has been written.
    pub(crate) fn order(&self, index: IndexId) -> Option<&ObjectRef> {
        self.lookup(index, ORDERED.0, ORDERED.1)
    }

    /// The object from which the vectors of a column are read in place: the Parquet object, or a flat file.
    pub fn vector_file(&self, column: ColumnId) -> Option<&ObjectRef> {
        let flat = || self.vectors.iter().find(|(id, _)| *id == column).map(|(_, object)| object);
        self.places_file(column).map(|_| &self.data).or_else(flat)
    }

    /// The objects that are needed to read all vector columns.
    pub(crate) fn vector_objects(&self) -> impl Iterator<Item = &ObjectRef> {
        self.vectors.iter().map(|(_, object)| object).chain(self.has_vectors_in_data().then_some(&self.data))
    }

    /// Whether vectors are read in place from the Parquet object.
    pub(crate) fn has_vectors_in_data(&self) -> bool {
        self.places_files().next().is_some()
    }

    pub(super) fn places_file(&self, column: ColumnId) -> Option<&ObjectRef> {
        self.places_files().find(|(id, _)| *id == column).map(|(_, object)| object)
    }

    pub(super) fn places_files(&self) -> impl Iterator<Item = (ColumnId, &ObjectRef)> {
        let files = self.vectors.iter().filter(|(_, object)| object.path.ends_with(places::EXTENSION));
        files.map(|(id, object)| (places_id(*id), object))
    }
}

/// Converts between a column id and the id under which the manifest lists the column's `.places` file, in either direction.
pub(super) fn places_id(column: ColumnId) -> ColumnId {
    ColumnId(!column.0)
}
