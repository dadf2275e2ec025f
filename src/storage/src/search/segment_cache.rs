//! A query node's half of a shared search or scan: the segments and bitmaps that gateways have described to it, and the search over them.

use super::parallel::side_by_side_if_long;
use super::remote::{Blob, RemoteAnswer, RemoteQuery, ScanSegment, SegmentRequest};
use super::{Hit, RemoteTextQuery, SearchResult, SearchStats, TextQuery, VectorQuery, compare_hits};
use crate::objects::ObjectRef;
use crate::segment::is_ranged;
use crate::version::sealed::Sealed;
use crate::visibility::Alive;
use crate::{
    ColumnDef, ComputedVectors, Indexed, Locator, RowBatch, SegmentMeta, ShardWrite, Snapshot, StorageEnv,
    TableLayout, VectorForm, VectorIndexDef,
};
use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, InterruptFlag, Reservation, Result, interruptible};
use quiver_index::{Effort, Element, RowSet};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::Xxh3;

/// Entries of each cache. An open segment maps a few files, and a process may map 65,530.
const ENTRIES_MAX: u64 = 8_192;
/// Bitmaps take up to this share of the memory limit.
const BITMAP_SHARE: usize = 8;
/// Nobody tells a query node that a segment was merged away, so it closes those that it has not been asked for in this long. Their files stay in
/// the cache folder until room is needed.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The open segments of a query node, and the bitmaps of rows that searches have been confined to.
#[derive(Debug)]
pub struct SegmentCache {
    env: Arc<StorageEnv>,
    segments: Lru<Sealed>,
    bitmaps: Lru<Arc<(Arc<RowSet>, Reservation)>>,
}

/// The rows and columns that an answer has.
struct Wanted<'a> {
    layout: &'a TableLayout,
    k: usize,
    fetched: &'a [ColumnId],
}

impl SegmentCache {
    /// Keeps segments of up to `bytes_max` open.
    pub fn new(env: Arc<StorageEnv>, bytes_max: u64) -> SegmentCache {
        let bitmaps = Lru::new((env.memory.limit_bytes() / BITMAP_SHARE) as u64);
        SegmentCache { env, segments: Lru::new(bytes_max), bitmaps }
    }

    /// Closes what has not been used for a long time.
    pub fn drop_idle(&self) {
        self.segments.drop_idle();
        self.bitmaps.drop_idle();
    }

    /// Brings objects into the cache folder, except those of which searches read parts. Blocks.
    pub fn load<'a>(&self, objects: impl IntoIterator<Item = &'a ObjectRef>) -> Result<()> {
        let mut whole = objects.into_iter().filter(|object| object.bytes < self.env.options.cold_bytes_min);
        whole.try_for_each(|object| self.env.objects.map(object).map(drop))
    }

    /// Searches segments of a table with these columns. Returns `None` if a digest came alone that is not known here. Blocks.
    ///
    /// `interrupt` stops the search but not the downloads before it. Otherwise a node whose first answers all come too late would stay cold.
    pub fn search(
        &self,
        columns: Vec<ColumnDef>,
        query: RemoteQuery,
        requests: Vec<SegmentRequest>,
        interrupt: InterruptFlag,
    ) -> Result<Option<RemoteAnswer>> {
        let fetched = query.fetched.clone();
        let (layout, query) = unpack(columns, query);
        let load = |meta: &SegmentMeta| {
            let mut vectors = meta.vector_objects().chain(meta.index_vectors.iter().map(|it| &it.1));
            // A large segment is searched by range until it is hot.
            if vectors.any(|file| is_ranged(&self.env, file)) {
                Ok(())
            } else {
                self.load(meta.vector_search_objects())
            }
        };
        let search =
            |shard: &Snapshot, request: &SegmentRequest| shard.search_within(&layout, &query, request.whole);
        self.answer(
            &requests,
            Wanted { layout: &layout, k: query.k, fetched: &fetched },
            load,
            search,
            interrupt,
        )
    }

    /// As [`SegmentCache::search`], through BM25 indexes.
    pub fn search_text(
        &self,
        columns: Vec<ColumnDef>,
        query: RemoteTextQuery,
        requests: Vec<SegmentRequest>,
        interrupt: InterruptFlag,
    ) -> Result<Option<RemoteAnswer>> {
        let RemoteTextQuery { indexes, scorer, k, fills, fetched } = query;
        let (layout, scorer) = (TableLayout { columns, ..TableLayout::default() }, Arc::new(scorer));
        let load =
            |meta: &SegmentMeta| self.load(meta.text_files().filter(|file| meta.outline(file).is_none()));
        let search = |shard: &Snapshot, request: &SegmentRequest| {
            let index = indexes.get(request.shard as usize).copied();
            let index = index.ok_or_else(|| Error::internal("a BM25 search names no index for a shard"))?;
            shard.search_text(&layout, &TextQuery { index, scorer: scorer.clone(), k, filter: None, fills })
        };
        self.answer(&requests, Wanted { layout: &layout, k, fetched: &fetched }, load, search, interrupt)
    }

    /// Runs `search` on the requested segments of each shard, and fetches the best rows of all. `load` downloads the files of a new segment.
    fn answer(
        &self,
        requests: &[SegmentRequest],
        Wanted { layout, k, fetched }: Wanted<'_>,
        load: impl Fn(&SegmentMeta) -> Result<()>,
        search: impl Fn(&Snapshot, &SegmentRequest) -> Result<SearchResult> + Sync,
        interrupt: InterruptFlag,
    ) -> Result<Option<RemoteAnswer>> {
        let (mut segments, mut cached_segments) = (Vec::with_capacity(requests.len()), 0);
        for request in requests {
            let known = self.segments.get(request.meta_digest);
            cached_segments += u32::from(known.is_some());
            let Some(sealed) = known.map(Ok).or_else(|| self.open(request, &load)).transpose()? else {
                return Ok(None);
            };
            let Some(allowed) = self.allowed(request, sealed.meta().rows)? else { return Ok(None) };
            segments.push((sealed, allowed));
        }
        let mut first = 0;
        let of_shard = |requests: &[SegmentRequest]| {
            first += requests.len();
            (first - requests.len(), Snapshot::of_segments(segments[first - requests.len()..first].to_vec()))
        };
        let shards: Vec<(usize, Snapshot)> =
            requests.chunk_by(|a, b| a.shard == b.shard).map(of_shard).collect();
        let search = |at: usize| search(&shards[at].1, &requests[shards[at].0]);
        let found = interruptible(Some(interrupt), || side_by_side_if_long(shards.len(), search))?;
        let (mut hits, mut stats) = (Vec::<Hit>::new(), SearchStats::default());
        for ((first, _), result) in shards.iter().zip(found) {
            let among_all = |hit: Hit| Hit {
                locator: Locator { part: hit.locator.part + *first as u32, ..hit.locator },
                ..hit
            };
            hits.extend(result.hits.into_iter().map(among_all));
            stats.add(&result.stats);
        }
        hits.sort_unstable_by(compare_hits);
        hits.truncate(k);
        let locators: Vec<Locator> = hits.iter().map(|hit| hit.locator).collect();
        let batch = Snapshot::of_segments(segments).fetch(layout, &locators, fetched)?;
        let rows = Arc::new(RowBatch { batch, row_ids: hits.iter().map(|hit| hit.row_id).collect() });
        Ok(Some(RemoteAnswer {
            hits: hits.iter().map(|hit| (requests[hit.locator.part as usize].shard, hit.distance)).collect(),
            rows: Blob(ShardWrite { inserts: vec![rows], deletes: Vec::new() }.encode()?),
            stats,
            cached_segments,
        }))
    }

    /// Returns a snapshot of the visible rows of some segments of one shard, and how many of the segments were open already. Blocks.
    pub fn snapshot(&self, requested: Vec<ScanSegment>) -> Result<(Arc<Snapshot>, usize)> {
        let (mut segments, mut cached) = (Vec::with_capacity(requested.len()), 0);
        for ScanSegment { meta, visible } in requested {
            // A scan may read any index, and fetches no vectors ahead: its entry is not that of searches.
            let mut digest = Xxh3::with_seed(meta.id.0 ^ 1);
            let read = std::iter::once(&meta.data).chain(meta.index_objects().map(|(_, object)| object));
            read.for_each(|object| digest.update(object.path.as_bytes()));
            let (digest, rows, bytes) = (digest.digest128(), meta.rows, meta.data.bytes);
            let known = self.segments.get(digest);
            cached += usize::from(known.is_some());
            let sealed = known.unwrap_or_else(|| {
                let sealed = Sealed::new(&self.env, meta, Default::default());
                self.segments.put(digest, sealed.clone(), bytes);
                sealed
            });
            let visible = visible.map(|visible| decompressed(&visible, rows)).transpose()?;
            segments.push((sealed, visible.map_or(Alive::All(rows), Alive::Some)));
        }
        Ok((Arc::new(Snapshot::of_segments(segments)), cached))
    }

    /// Opens the segment that a request describes, if it does.
    fn open(
        &self,
        request: &SegmentRequest,
        load: impl Fn(&SegmentMeta) -> Result<()>,
    ) -> Option<Result<Sealed>> {
        let meta = request.meta.as_ref()?;
        Some(load(meta).map(|()| {
            let sealed = Sealed::new(&self.env, meta.clone(), Default::default());
            let rows = if meta.has_vectors_in_data() { 0 } else { meta.data.bytes };
            let bytes = rows + super::SegmentSize::of(meta).vector_bytes;
            self.segments.put(request.meta_digest, sealed.clone(), bytes);
            sealed
        }))
    }

    fn allowed(&self, request: &SegmentRequest, rows: u32) -> Result<Option<Alive>> {
        let Some(digest) = request.allowed_digest else { return Ok(Some(Alive::All(rows))) };
        if let Some(known) = self.bitmaps.get(digest) {
            return Ok(Some(Alive::Some(known.0.clone())));
        }
        let Some(compressed) = &request.allowed else { return Ok(None) };
        let length = (rows as usize).div_ceil(64) * 8;
        let memory = self.env.memory.try_reserve("rows of a search", length)?;
        let set = decompressed(compressed, rows)?;
        self.bitmaps.put(digest, Arc::new((set.clone(), memory)), length as u64);
        Ok(Some(Alive::Some(set)))
    }
}

fn decompressed(bitmap: &Blob, rows: u32) -> Result<Arc<RowSet>> {
    let bytes = zstd::bulk::decompress(&bitmap.0, (rows as usize).div_ceil(64) * 8)
        .map_err(|cause| Error::corrupt(format!("a bitmap of rows from a gateway: {cause}")))?;
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    Ok(Arc::new(RowSet::from_words(rows, words.collect())))
}

/// Makes the layout and the query that a local search takes.
fn unpack(columns: Vec<ColumnDef>, query: RemoteQuery) -> (TableLayout, VectorQuery) {
    let RemoteQuery { column, index, metric, vector, k, ef, probes, exact, .. } = query;
    let defs = index.map(|index| {
        let of = match index.own_vectors {
            Some((dim, element)) => Indexed::Computed(Arc::new(StoredVectors { dim, element })),
            None => Indexed::Column { column, rows: None },
        };
        VectorIndexDef { id: index.id, of, metric, kind: index.kind }
    });
    let layout =
        TableLayout { columns, vector_indexes: defs.into_iter().collect(), ..TableLayout::default() };
    let (index, effort) = (index.map(|index| index.id), Effort::new(ef, probes));
    (
        layout,
        VectorQuery {
            column,
            index,
            metric,
            query: vector,
            sparse: None,
            k,
            effort,
            exact,
            filter: None,
            fetched: Vec::new(),
        },
    )
}

/// The vectors of an index over an expression, as a query node sees them: it is only asked for segments that have them in a file.
#[derive(Debug)]
struct StoredVectors {
    dim: u32,
    element: Element,
}

impl ComputedVectors for StoredVectors {
    fn columns(&self) -> &[ColumnId] {
        &[]
    }

    fn dim(&self) -> u32 {
        self.dim
    }

    fn element(&self) -> Element {
        self.element
    }

    fn form(&self) -> VectorForm {
        VectorForm::Dense
    }

    fn evaluate(&self, _batch: &RecordBatch) -> Result<ArrayRef> {
        Err(Error::internal("a query node cannot compute the vectors of an index"))
    }
}

/// Values by digest, bounded in weight and number. The least recently used ones leave first.
#[derive(Debug)]
struct Lru<V> {
    /// The entries, and the sum of their weights.
    state: Mutex<(HashMap<u128, Entry<V>>, u64)>,
    weight_max: u64,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    weight: u64,
    used: Instant,
}

impl<V: Clone> Lru<V> {
    fn new(weight_max: u64) -> Lru<V> {
        Lru { state: Mutex::new((HashMap::new(), 0)), weight_max }
    }

    fn get(&self, digest: u128) -> Option<V> {
        let mut state = self.state.lock();
        let entry = state.0.get_mut(&digest)?;
        entry.used = Instant::now();
        Some(entry.value.clone())
    }

    fn put(&self, digest: u128, value: V, weight: u64) {
        let weight = weight.max(self.weight_max / ENTRIES_MAX);
        let (entries, total) = &mut *self.state.lock();
        *total += weight;
        *total -=
            entries.insert(digest, Entry { value, weight, used: Instant::now() }).map_or(0, |old| old.weight);
        if *total <= self.weight_max {
            return;
        }
        let mut by_age: Vec<(Instant, u128)> =
            entries.iter().map(|(digest, entry)| (entry.used, *digest)).collect();
        by_age.sort_unstable();
        // Some more than necessary leave, so that not every new entry sorts all others.
        for (_, oldest) in by_age.into_iter().filter(|(_, other)| *other != digest) {
            if *total <= self.weight_max - self.weight_max / 32 {
                break;
            }
            *total -= entries.remove(&oldest).map_or(0, |old| old.weight);
        }
    }

    fn drop_idle(&self) {
        let (entries, total) = &mut *self.state.lock();
        entries.retain(|_, entry| entry.used.elapsed() < IDLE_MAX);
        *total = entries.values().map(|entry| entry.weight).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::Lru;

    #[test]
    fn the_least_recently_used_entry_leaves_first() {
        let lru = Lru::new(100);
        for digest in 1..=3 {
            lru.put(digest, digest, 30);
        }
        assert_eq!(lru.get(1), Some(1));
        lru.put(4, 4, 30);
        assert_eq!([1, 2, 3, 4].map(|digest| lru.get(digest)), [Some(1), None, Some(3), Some(4)]);
        lru.put(5, 5, 500);
        assert_eq!([4, 5].map(|digest| lru.get(digest)), [None, Some(5)], "the newest stays, however large");
    }
}
