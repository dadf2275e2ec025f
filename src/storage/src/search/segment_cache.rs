//! A query node's half of a shared search or scan: the segments and bitmaps that gateways have described to it, and the search
//! over them.

use super::parallel::side_by_side_if_long;
use super::remote::{
    Blob, RemoteAnswer, RemoteQuery, RemoteRanking, ScanSegment, SegmentRequest, Usage, digest_of_meta,
};
use super::{SearchResult, SearchedShard, ShardHit, ShardHits, TextQuery, VectorQuery, WholeSearch};
use crate::objects::ObjectRef;
use crate::segment::is_ranged;
use crate::version::sealed::Sealed;
use crate::visibility::Alive;
use crate::{
    Indexed, Locator, RowBatch, RowFilter, SegmentMeta, ShardWrite, Snapshot, StorageEnv, TableLayout,
    VectorForm, VectorIndexDef,
};
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, IndexId, InterruptFlag, Reservation, Result, interruptible};
use quiver_index::{Effort, RowSet, SparseVector};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The maximum number of entries in each cache. An open segment maps a few files, and a process may map 65,530.
const ENTRIES_MAX: u64 = 8_192;
/// Bitmaps take up to this share of the memory limit.
const BITMAP_SHARE: usize = 8;
/// A query node is not told when a segment has been merged away, so it closes segments that have not been requested for this
/// long. Their files stay in the cache directory until room is needed.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The open segments of a query node, and the bitmaps of rows that searches have been confined to.
#[derive(Debug)]
pub struct SegmentCache {
    env: Arc<StorageEnv>,
    segments: Lru<Sealed>,
    bitmaps: Lru<Arc<(Arc<RowSet>, Reservation)>>,
}

/// The segments of one shard that a query node is asked to search.
#[derive(Debug)]
pub struct RequestedShard {
    /// The shard's position in the gateway's table.
    pub position: u32,
    /// The layout of its table or partition.
    pub layout: Arc<TableLayout>,
    /// The index that is searched.
    pub index: Option<IndexId>,
    /// At least one segment.
    pub segments: Vec<SegmentRequest>,
}

impl SegmentCache {
    /// Keeps segments of up to `bytes_max` open.
    pub fn new(env: Arc<StorageEnv>, bytes_max: u64) -> SegmentCache {
        let bitmaps = Lru::new((env.memory.limit_bytes() / BITMAP_SHARE) as u64);
        SegmentCache { env, segments: Lru::new(bytes_max), bitmaps }
    }

    /// Drops the segments and bitmaps that have not been used for a long time.
    pub fn drop_idle(&self) {
        self.segments.drop_idle();
        self.bitmaps.drop_idle();
    }

    /// Downloads objects into the cache directory, except large ones that searches read by range. Blocks.
    pub fn load<'a>(&self, objects: impl IntoIterator<Item = &'a ObjectRef>) -> Result<()> {
        let mut whole = objects.into_iter().filter(|object| object.bytes < self.env.options.cold_bytes_min);
        whole.try_for_each(|object| self.env.objects.map(object).map(drop))
    }

    /// Searches the requested segments. The shards must be in the order of their positions. Returns `None` if a request has only
    /// the digest of something that is not cached here. Blocks.
    ///
    /// `interrupt` stops the search but not the downloads before it. Otherwise a node whose first answers all come too late would
    /// stay cold.
    pub fn search(
        &self,
        RemoteQuery { ranking, k, fetched }: RemoteQuery,
        filter: Option<Arc<dyn RowFilter>>,
        shards: &[RequestedShard],
        interrupt: InterruptFlag,
    ) -> Result<Option<RemoteAnswer>> {
        match ranking {
            RemoteRanking::Vector { column, metric, values, sparse, ef, probes, exact } => {
                let values = values.0.as_chunks().0.iter().map(|value| f32::from_le_bytes(*value)).collect();
                let (query, sparse) = match sparse {
                    Some((dim, places)) => (Vec::new(), Some(SparseVector { dim, places, values })),
                    None => (values, None),
                };
                let (effort, ahead) = (Effort::new(ef, probes), filter.as_ref().map(|_| fetched.clone()));
                let query = VectorQuery {
                    column,
                    index: None,
                    metric,
                    query,
                    sparse,
                    k,
                    effort,
                    exact,
                    filter,
                    fetched: ahead.unwrap_or_default(),
                    traversals: None,
                };
                let search = |shard: SearchedShard<'_>, whole| shard.nearest_rows(&query, whole);
                self.answer(
                    shards,
                    (k, &fetched),
                    |meta, shard| self.load_vectors(meta, shard),
                    search,
                    interrupt,
                )
            }
            RemoteRanking::Text { scorer, fills } => {
                let scorer = Arc::new(scorer);
                let load = |meta: &SegmentMeta, _: &RequestedShard| {
                    self.load(meta.text_files().filter(|file| meta.outline(file).is_none()))
                };
                let search = |shard: SearchedShard<'_>, _| {
                    let index = shard.index.ok_or_else(|| Error::internal("a BM25 search names no index"))?;
                    shard.best_texts(&TextQuery {
                        index,
                        scorer: scorer.clone(),
                        k,
                        filter: filter.clone(),
                        fills,
                    })
                };
                self.answer(shards, (k, &fetched), load, search, interrupt)
            }
        }
    }

    /// Downloads the files of a vector search. Large ones are read by range until they are hot.
    fn load_vectors(&self, meta: &SegmentMeta, shard: &RequestedShard) -> Result<()> {
        let index = shard.index.and_then(|index| shard.layout.vector_index(index));
        if let Some(VectorIndexDef { id, of: Indexed::Computed(vectors), .. }) = index
            && vectors.form() != VectorForm::Dense
        {
            return self.load(meta.graph(*id).filter(|file| meta.outline(file).is_none()));
        }
        let mut vectors = meta.vector_objects().chain(meta.index_vectors.iter().map(|it| &it.1));
        if vectors.any(|file| is_ranged(&self.env, file)) {
            return Ok(());
        }
        self.load(meta.vector_search_objects().filter(|file| meta.outline(file).is_none()))
    }

    /// Runs `search` on the requested segments of each shard, and fetches some columns of the k best rows of all. `load`
    /// downloads the files of a new segment.
    fn answer(
        &self,
        shards: &[RequestedShard],
        (k, fetched): (usize, &[ColumnId]),
        load: impl Fn(&SegmentMeta, &RequestedShard) -> Result<()>,
        search: impl Fn(SearchedShard<'_>, WholeSearch) -> Result<SearchResult> + Sync,
        interrupt: InterruptFlag,
    ) -> Result<Option<RemoteAnswer>> {
        let layout = &shards.first().ok_or_else(|| Error::internal("a search of no shard"))?.layout;
        let (mut segments, mut snapshots, mut cached_segments) = (vec![], vec![], 0);
        for shard in shards {
            let first = segments.len();
            for request in &shard.segments {
                let known = self.segments.get(request.meta_digest);
                cached_segments += u32::from(known.is_some());
                let Some(sealed) =
                    known.map(Ok).or_else(|| self.open(request, |meta| load(meta, shard))).transpose()?
                else {
                    return Ok(None);
                };
                let Some(allowed) = self.allowed(request, sealed.meta().rows)? else { return Ok(None) };
                segments.push((sealed, allowed));
            }
            snapshots.push((first as u32, Snapshot::of_segments(segments[first..].to_vec())));
        }
        let search = |at: usize| {
            let RequestedShard { layout, index, segments, .. } = &shards[at];
            search(SearchedShard { snapshot: &snapshots[at].1, layout, index: *index }, segments[0].whole)
        };
        // The shards do not share a bound, so that the answer does not depend on which node has which shard.
        let found = interruptible(Some(interrupt), || side_by_side_if_long(shards.len(), search))?;
        let ShardHits { hits, stats } = ShardHits::merged(found, k);
        let among_all = |ShardHit { shard, hit }: &ShardHit| Locator {
            part: hit.locator.part + snapshots[*shard].0,
            ..hit.locator
        };
        let locators: Vec<Locator> = hits.iter().map(among_all).collect();
        let batch = Snapshot::of_segments(segments).fetch(layout, &locators, fetched)?;
        let rows = Arc::new(RowBatch { batch, row_ids: hits.iter().map(|it| it.hit.row_id).collect() });
        Ok(Some(RemoteAnswer {
            hits: hits.iter().map(|it| (shards[it.shard].position, it.hit.distance)).collect(),
            rows: Blob(ShardWrite { inserts: vec![rows], deletes: Vec::new() }.encode()?),
            stats,
            cached_segments,
        }))
    }

    /// Returns a snapshot of the visible rows of some segments of one shard, and how many of the segments were open already.
    /// Blocks.
    pub fn snapshot(
        &self,
        table_digest: u128,
        requested: Vec<ScanSegment>,
    ) -> Result<(Arc<Snapshot>, usize)> {
        let (mut segments, mut cached) = (Vec::with_capacity(requested.len()), 0);
        for ScanSegment { meta, visible } in requested {
            let (digest, rows, bytes) =
                (digest_of_meta(&meta, table_digest, Usage::Scan), meta.rows, meta.data.bytes);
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

    /// Opens the segment that a request describes. Returns `None` if the request has only its digest.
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

/// Values by digest, bounded in weight and number. The least recently used ones are evicted first.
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
        // Evict somewhat more than necessary, so that not every insertion has to sort all entries.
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
