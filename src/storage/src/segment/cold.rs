//! Builds and reads inverted lists that stay in a remote store: those of an `ivfflat` index, and the *cold lists* that stand in
//! for a large index until it is downloaded. A search reads the file's head once, and then only the lists and vectors it needs.

use super::cold_vectors::ColdVectors;
use super::parts::named;
use super::remote_object::{Reading, RemoteObject};
use super::{Segment, SegmentMeta, unique_path};
use crate::caches::block_lru::Access;
use crate::io_threads::overlapped;
use crate::objects::ObjectRef;
use crate::{Indexed, JobControl, TableLayout, VectorForm, VectorIndexDef};
use arrow::datatypes::DataType;
use quiver_base::{Error, IndexId, Reservation, Result, ShardId};
use quiver_index::{
    BuildControl, ColdLayout, Element, ListHead, ListOwners, ListSource, RowSet, VectorIndexKind, WantedList,
    WantedVector,
};
use std::ops::Range;
use std::sync::Arc;

/// If a filter leaves at most this many rows, all of them are compared exactly. The limit is low because each row may cost a
/// block read.
const EXACT_ROWS_MAX: usize = 256;
/// Cold lists are optional, so they are built only if that takes at most this share of the memory limit.
const BUILD_MEMORY_SHARE: usize = 3;
/// An `ivfflat` index with a smaller file gets no cold lists, because their smaller codes would save too little.
const IVFFLAT_BYTES_MIN: u64 = 8 << 20;
const EXTENSION: &str = "lists";

/// The id under which the manifest records the cold lists of an index among the graphs. Earlier releases treat such an entry as
/// belonging to a dropped index.
pub(crate) fn cold_lists_id(index: IndexId) -> IndexId {
    IndexId(!index.0)
}

/// The index to which an entry among the graphs of a manifest belongs.
pub(crate) fn index_of_graph((id, object): &(IndexId, ObjectRef)) -> IndexId {
    if object.path.ends_with(EXTENSION) { cold_lists_id(*id) } else { *id }
}

impl SegmentMeta {
    /// The cold lists of an index, if they have been built.
    pub(crate) fn cold_lists(&self, index: IndexId) -> Option<&ObjectRef> {
        self.graph(cold_lists_id(index)).filter(|object| object.path.ends_with(EXTENSION))
    }
}

/// A file of lists whose head has been read.
#[derive(Debug)]
pub(crate) struct ColdLists {
    remote: Arc<RemoteObject>,
    pub(crate) head: ListHead,
    _memory: Reservation,
}

/// The list to which each row belongs, and the memory reservation for that map.
pub(super) type ColdOwners = (ListOwners, Arc<Reservation>);

impl Segment {
    /// Whether the head of a file of lists has been read. With `with_owners`, its map from rows to lists must have been read too.
    pub(crate) fn has_opened(&self, object: &ObjectRef, with_owners: bool) -> bool {
        self.parts.cold.made(&object.path).is_some()
            && (!with_owners || self.parts.owners.made(&object.path).is_some())
    }

    /// Reads the map from rows to lists at the end of a file of cold lists, if the file has one. `open` is called after that
    /// read, so that the map and the head can be fetched concurrently.
    pub(crate) fn list_owners(
        &self,
        object: &ObjectRef,
        open: impl FnOnce() -> Result<Arc<ColdLists>>,
        reading: &Reading,
    ) -> Result<Option<ListOwners>> {
        let owners = self.parts.owners.get(object.path.clone(), || {
            let bytes = ListOwners::bytes_of(self.meta.rows);
            let memory =
                self.parts.env.memory.try_reserve("The row map of cold ivfflat lists", bytes as usize)?;
            let range = object.bytes.saturating_sub(bytes)..object.bytes;
            let read =
                self.remote_object(object)?.read_uncached(std::slice::from_ref(&range), reading)?.remove(0);
            if !open()?.head.has_owners() {
                return Ok(None);
            }
            let owners = ListOwners::open(read, self.meta.rows).map_err(|error| named(object, error))?;
            Ok(Some((owners, Arc::new(memory))))
        })?;
        Ok(owners.map(|(owners, _)| owners))
    }

    /// Opens a file of lists. This takes a single request if the file has at most `lists` lists.
    pub(crate) fn open_lists(
        &self,
        object: &ObjectRef,
        lists: u32,
        dim: u16,
        reading: &Reading,
    ) -> Result<Arc<ColdLists>> {
        const WHAT: &str = "The metadata of an ivfflat file";
        self.parts.cold.get(object.path.clone(), || {
            let remote = self.remote_object(object)?;
            let read = |end: u64| {
                let range = 0..end.min(object.bytes);
                remote.read_uncached(std::slice::from_ref(&range), reading).map(|mut read| read.remove(0))
            };
            let guess = ListHead::bytes_guess(lists.min(self.meta.rows), dim);
            let mut memory = self.parts.env.memory.try_reserve(WHAT, guess as usize)?;
            let mut head = read(guess)?;
            let bytes = ListHead::bytes_of(&head).map_err(|error| named(object, error))?;
            if bytes > head.len() as u64 {
                memory.try_grow(WHAT, bytes as usize)?;
                head = read(bytes)?;
            }
            let head = ListHead::open(head, object.bytes).map_err(|error| named(object, error))?;
            memory.try_grow(WHAT, head.memory_bytes().saturating_sub(memory.bytes()))?;
            self.check_rows(object, head.rows())?;
            if head.dim() != dim {
                return Err(named(
                    object,
                    Error::corrupt("ivfflat lists: the file does not match the vector column"),
                ));
            }
            Ok(Arc::new(ColdLists { remote, head, _memory: memory }))
        })
    }

    /// Whether this segment has an index file that should get cold lists but has none yet.
    pub(crate) fn lacks_cold_lists(&self, layout: &TableLayout, index: &VectorIndexDef) -> bool {
        let needs_lists = |file: &ObjectRef| {
            matches!(index.kind, VectorIndexKind::Hnsw(_)) || file.bytes >= IVFFLAT_BYTES_MIN
        };
        if !self.meta.graph(index.id).is_some_and(needs_lists)
            || self.meta.graph(cold_lists_id(index.id)).is_some()
        {
            return false;
        }
        let (vectors, dim) = match &index.of {
            Indexed::Column { column, .. } => match layout.column(*column).map(|it| it.field.data_type()) {
                Some(DataType::FixedSizeList(_, dim)) => (self.meta.vector_file(*column), *dim as u16),
                _ => return false,
            },
            // Codes of bits would be larger than the vectors.
            Indexed::Computed(of) if of.form() == VectorForm::Dense && of.element() != Element::Bit => {
                (self.meta.index_vector_file(index.id), of.dim() as u16)
            }
            _ => return false,
        };
        let cold = ColdLayout::new(self.meta.rows, dim);
        vectors.is_some_and(|vectors| self.is_ranged(vectors))
            && cold.serves(index.metric)
            && cold.build_bytes() <= self.parts.env.memory.limit_bytes() / BUILD_MEMORY_SHARE
    }

    /// Builds the cold lists of an index and makes them durable. They are not in the manifest until they are published.
    pub(crate) fn write_cold_lists(
        &self,
        shard: ShardId,
        index: &VectorIndexDef,
        only: Option<&RowSet>,
        job: &JobControl,
    ) -> Result<ObjectRef> {
        let vectors = match &index.of {
            Indexed::Column { column, .. } => self.vectors(*column)?,
            _ => self.index_vectors(index.id)?,
        };
        let vectors = vectors.ok_or_else(|| Error::internal(format!("index {} has no vectors", index.id)))?;
        let env = &self.parts.env;
        let (cancel, memory) = (job.cancel.clone(), env.memory.clone());
        let control = BuildControl { cancel, done_rows: Arc::default(), threads: job.threads, memory };
        let mut object =
            env.objects.create(&unique_path(shard, self.meta.id, &index.id.to_string(), EXTENSION))?;
        ColdLayout::new(vectors.rows(), vectors.dim()).build(
            &vectors,
            index.metric,
            only,
            &control,
            &mut object,
        )?;
        vectors.intact()?;
        object.finish()
    }
}

/// Fetches other columns of some rows into the block cache.
pub(crate) type Prefetch<'a> = &'a (dyn Fn(&[Range<u32>]) -> Result<()> + Sync);

/// Supplies the lists and the vectors for one search from the remote store.
pub(crate) struct ColdSource<'a> {
    pub(crate) lists: &'a ColdLists,
    pub(crate) vectors: &'a ColdVectors,
    pub(crate) reading: &'a Reading,
    /// Called with every full vector.
    pub(crate) seen: &'a dyn Fn(u32, &[f32]),
    /// Runs for the candidates while their vectors are being fetched.
    pub(crate) prefetch: Option<Prefetch<'a>>,
}

impl ListSource for ColdSource<'_> {
    fn lists(&self, lists: &[WantedList], each: &mut dyn FnMut(usize, &[u8])) -> Result<()> {
        let (remote, mut first) = (&self.lists.remote, 0);
        while first < lists.len() {
            let mut bytes = 0;
            let fits = |place: &Range<u64>| {
                let has_room = bytes < remote.env.round_bytes();
                bytes += place.end - place.start;
                has_room
            };
            let places: Vec<_> =
                lists[first..].iter().map(|wanted| wanted.place.clone()).take_while(fits).collect();
            let check = |at: usize, bytes: &[u8]| self.lists.head.check_list(lists[first + at].list, bytes);
            let read = remote.read(&places, check, Access::Point, self.reading)?;
            read.iter().enumerate().for_each(|(at, list)| each(first + at, list));
            first += places.len();
        }
        Ok(())
    }

    fn vectors(&self, rows: &[WantedVector], each: &mut dyn FnMut(usize, &[f32])) -> Result<()> {
        let ColdVectors { remote, element, dim, .. } = self.vectors;
        let places: Option<Vec<Range<u64>>> =
            rows.iter().map(|wanted| self.vectors.place(wanted.row)).collect();
        let places = places.ok_or_else(|| {
            named(&self.lists.remote.object, Error::corrupt("ivfflat lists: a row without a vector"))
        })?;
        let check = |at: usize, bytes: &[u8]| {
            if crc32c::crc32c(bytes) == rows[at].crc32c {
                return Ok(());
            }
            Err(Error::corrupt(format!("vector column: checksum mismatch in row {}", rows[at].row)))
        };
        let (reading, prefetch) =
            (self.reading, self.prefetch.filter(|_| !places.iter().all(|place| remote.is_in_memory(place))));
        let read =
            overlapped(1 + usize::from(prefetch.is_some()), |piece| match prefetch.filter(|_| piece > 0) {
                Some(prefetch) => prefetch(&rows.iter().map(|it| it.row..it.row + 1).collect::<Vec<_>>())
                    .map(|()| Vec::new()),
                None => remote.read(&places, check, Access::Point, reading),
            })?;
        let mut wide = Vec::new();
        for (at, vector) in read[0].iter().enumerate() {
            element.widen(vector, *dim, &mut wide);
            (self.seen)(rows[at].row, &wide);
            each(at, &wide);
        }
        Ok(())
    }

    fn vectors_at_once(&self) -> usize {
        let ColdVectors { remote, element, dim, .. } = self.vectors;
        remote.env.round_bytes() as usize / element.row_bytes(*dim).max(1)
    }

    fn exact_max(&self, _probed: usize) -> usize {
        EXACT_ROWS_MAX
    }
}
