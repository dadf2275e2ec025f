//! Accesses a remote object store: maps paths to keys, reads objects in parts, deletes them, and manages their cached files.

use super::ObjectsOptions;
use super::abandoned::Abandoned;
use super::local::{RealFs, TempFile, list_files, sweep};
use super::requests::{Patience, RemoteObjects, RequestTarget, Requests, hedged};
use super::upload::Notes;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStoreExt;
use object_store::path::Path as StorePath;
use quiver_base::{Error, Result};
use std::fmt;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Semaphore, SemaphorePermit};

const TEMP_DIR: &str = ".tmp";
/// The number of parts of one object that are read concurrently.
pub(super) const PARTS_IN_FLIGHT: usize = 4;
/// The limits on the concurrent range reads of all searches, by number and by size.
const RANGES_IN_FLIGHT: usize = 128;
const KILOBYTES_IN_FLIGHT: usize = 64 * 1024;
/// The number of downloads that may continue after their statement was cancelled. Together they are no larger than the cache.
const ABANDONED_DOWNLOADS: usize = 4;
/// The limits on range reads that continue after their statement was cancelled, by number and by size. The results stay in memory
/// until another statement takes them over or they are evicted.
const ABANDONED_READS: usize = 64;
const ABANDONED_READ_BYTES: u64 = 128 << 20;
/// The largest read that is hedged. A longer one may be slow because of its size.
const HEDGED_BYTES_MAX: u64 = 4 << 20;
/// The maximum number of objects that S3 deletes in one request.
const DELETES_AT_ONCE: usize = 1_000;

/// An object's path, and byte ranges within the object.
type Ranges = (String, Vec<Range<u64>>);

pub(super) struct RemoteStore {
    pub(super) store: Arc<dyn RemoteObjects>,
    pub(super) prefix: String,
    options: ObjectsOptions,
    gate: Arc<Gate>,
    pub(super) downloads: Abandoned<String, ()>,
    reads: Abandoned<Ranges, Vec<Bytes>>,
    pub(super) requests: Requests,
    pub(super) notes: Arc<Notes>,
    hides_refusals: AtomicBool,
}

impl fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RemoteStore({}/{})", self.store, self.prefix)
    }
}

impl RemoteStore {
    pub(super) fn open(
        store: Arc<dyn RemoteObjects>,
        prefix: &str,
        options: ObjectsOptions,
    ) -> Result<RemoteStore> {
        let temp_dir = options.cache_dir.join(TEMP_DIR);
        fs::create_dir_all(&temp_dir).map_err(|e| Error::io(format!("making {}", temp_dir.display()), e))?;
        sweep(&temp_dir);
        let notes = Notes::open(&options.cache_dir)?;
        let (prefix, gate) = (prefix.to_owned(), Arc::new(Gate::new()));
        let downloads = Abandoned::new(ABANDONED_DOWNLOADS, options.cache_bytes_max);
        let reads = Abandoned::new(ABANDONED_READS, ABANDONED_READ_BYTES);
        let (requests, hides_refusals) = (Requests::new()?, AtomicBool::new(false));
        Ok(RemoteStore { store, prefix, options, gate, downloads, reads, requests, notes, hides_refusals })
    }

    /// Hides the details of denied requests from now on, because errors may now reach clients and not only the operator who
    /// started the server.
    pub(super) fn hide_refusals(&self) {
        self.hides_refusals.store(true, Ordering::Relaxed);
    }

    /// Ends all requests and refuses new ones.
    pub(super) fn close(&self) {
        self.requests.close();
        self.downloads.clear();
        self.reads.clear();
    }

    /// Whether objects exist under a prefix that contains a query. The query is sent to the store only if some key there has one
    /// already.
    pub(super) fn has_objects_under_query(&self) -> Result<bool> {
        let before_secret = self.prefix.split_inclusive('?').next().unwrap_or_default();
        Ok(self.has_key_beginning_with(StorePath::from(before_secret).to_string())? && self.has_objects()?)
    }

    pub(super) fn temp_dir(&self) -> PathBuf {
        self.options.cache_dir.join(TEMP_DIR)
    }

    pub(super) fn create_temp(&self) -> Result<TempFile> {
        TempFile::create(Arc::new(RealFs), &self.temp_dir())
    }

    /// Prepares a request with the short retry period of reads, whose caller can do without the result or try again.
    pub(super) fn asking(&self, doing: &'static str, path: &str) -> RequestTarget {
        RequestTarget {
            store: self.store.clone(),
            at: self.store_path(path),
            doing,
            path: path.to_owned(),
            timeout: self.options.request_timeout,
            patience: self.reading_patience(),
            hides_refusal: self.hides_refusals.load(Ordering::Relaxed),
        }
    }

    /// Prepares a write request. It is retried for longer, because minutes or hours of work may depend on it.
    pub(super) fn writing(&self, path: &str) -> RequestTarget {
        let patience = Patience { time: self.options.write_patience, ..self.reading_patience() };
        RequestTarget { patience, ..self.asking("writing", path) }
    }

    pub(super) fn reading_patience(&self) -> Patience {
        Patience { tries_min: self.options.tries_min, time: self.options.read_patience }
    }

    pub(super) fn ask<T, F>(
        &self,
        asked: RequestTarget,
        request: impl Fn(Arc<dyn RemoteObjects>, StorePath) -> F + Send + 'static,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        self.requests.wait(asked.answer(request))
    }

    pub(super) fn size(&self, path: &str) -> Result<u64> {
        let head =
            self.ask(self.asking("reading", path), |store, at| async move { store.head(&at).await })?;
        Ok(head.size)
    }

    pub(super) fn get(&self, path: &str) -> Result<Bytes> {
        self.get_range(path, 0..self.size(path)?)
    }

    pub(super) fn get_range(&self, path: &str, range: Range<u64>) -> Result<Bytes> {
        let (parts, bytes) = (self.parts(range.clone()), range.end.saturating_sub(range.start));
        if parts.len() == 1 {
            return self.get_part_among(path, range, bytes);
        }
        let asked = self.asking("reading", path).with_timeouts(parts.len().min(PARTS_IN_FLIGHT) as u32);
        let parts = futures::stream::iter(parts).map(move |part| part_of(asked.clone(), part));
        let append = |mut all: Vec<u8>, part: Bytes| async move {
            all.extend_from_slice(&part);
            Ok(all)
        };
        let whole = parts.buffered(PARTS_IN_FLIGHT).try_fold(Vec::with_capacity(bytes as usize), append);
        self.requests.wait(whole).map(Bytes::from)
    }

    /// Reads a range with one request, whose deadline allows for `shared_bytes` that are in flight together with it.
    pub(super) fn get_part_among(&self, path: &str, range: Range<u64>, shared_bytes: u64) -> Result<Bytes> {
        self.requests
            .wait(part_of(self.asking("reading", path).with_timeouts(self.timeouts(shared_bytes)), range))
    }

    /// The factor by which the usual deadline is multiplied for a transfer of `bytes`.
    pub(super) fn timeouts(&self, bytes: u64) -> u32 {
        bytes.div_ceil(self.part_bytes()).clamp(1, u64::from(u16::MAX)) as u32
    }

    /// Reads ranges of an object concurrently, within the limits that all range reads share.
    pub(super) fn get_ranges(&self, path: &str, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let parts = ranges.iter().flat_map(|range| self.parts(range.clone()));
        let requests = parts.map(|part| {
            let (asked, gate) = (self.asking("reading", path), self.gate.clone());
            async move {
                let _room = gate.enter(part.end - part.start).await?;
                part_of(asked, part).await
            }
        });
        let (key, bytes) =
            ((path.to_owned(), ranges.to_vec()), ranges.iter().map(|it| it.end - it.start).sum());
        let wait = |read| self.reads.wait(&self.requests, key.clone(), bytes, read);
        let read = match self.reads.take(&key).map(wait) {
            Some(Ok(read)) => read,
            // An abandoned read may have failed long ago. If the caller has been cancelled, no new one starts.
            _ => wait(self.requests.start(futures::future::try_join_all(requests.collect::<Vec<_>>()))?)?,
        };
        let mut read = read.into_iter();
        let join = |range: &Range<u64>| {
            let mut parts: Vec<Bytes> = read.by_ref().take(self.parts(range.clone()).len()).collect();
            if parts.len() == 1 { parts.remove(0) } else { Bytes::from(parts.concat()) }
        };
        Ok(ranges.iter().map(join).collect())
    }

    pub(super) fn part_bytes(&self) -> u64 {
        self.options.part_bytes as u64
    }

    pub(super) fn parts(&self, range: Range<u64>) -> Vec<Range<u64>> {
        in_steps(range, self.part_bytes())
    }

    pub(super) fn delete_all(&self, paths: &[String]) -> Result<()> {
        for batch in paths.chunks(DELETES_AT_ONCE) {
            let keys: Vec<StorePath> = batch.iter().map(|path| self.store_path(path)).collect();
            self.ask(self.asking("deleting", &batch[0]), move |store, _| {
                let mut answers = store.delete_stream(futures::stream::iter(keys.clone()).map(Ok).boxed());
                async move {
                    while let Some(answer) = answers.next().await {
                        match answer {
                            Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                            Err(error) => return Err(error),
                        }
                    }
                    Ok(())
                }
            })?;
        }
        Ok(())
    }

    /// The key of an object in the store. The store escapes some characters, and allows no empty directory names.
    pub(super) fn store_path(&self, path: &str) -> StorePath {
        StorePath::from(format!("{}/{path}", self.prefix))
    }

    /// The path of the object with a given key, which is the inverse of [`RemoteStore::store_path`]. Returns `None` if the key
    /// cannot belong to one of this store's objects.
    pub(super) fn own_path(&self, at: &StorePath) -> Option<String> {
        let inside: StorePath = at.prefix_match(&StorePath::from(self.prefix.as_str()))?.collect();
        let path = StorePath::from_url_path(inside.as_ref()).ok()?.to_string();
        (!path.is_empty() && self.store_path(&path) == *at).then_some(path)
    }

    // The cache directory.

    pub(super) fn cache_path(&self, path: &str) -> PathBuf {
        self.options.cache_dir.join(path)
    }

    /// Moves a finished file into the cache. Returns false if that failed, in which case the object is downloaded when needed.
    pub(super) fn adopt(&self, path: &str, temp: &Path) -> bool {
        let moved = move_file(temp, &self.cache_path(path));
        if let Err(error) = &moved {
            tracing::warn!(
                object = path, %error,
                "object cache: could not store an object in the cache directory; it will be downloaded \
                 when needed"
            );
        }
        moved.is_ok()
    }

    pub(super) fn remove_cached(&self, path: &str) {
        drop(self.downloads.take(&path.to_owned()));
        // The file may be gone already. A file that cannot be removed is found again at the next start.
        let _ = fs::remove_file(self.cache_path(path));
    }

    /// The files that an earlier process left in the cache directory, oldest first.
    pub(super) fn cached_files(&self) -> Result<Vec<(String, u64)>> {
        let dir = &self.options.cache_dir;
        let mut found = Vec::new();
        list_files(dir, "", &mut found).map_err(|e| Error::io(format!("reading {}", dir.display()), e))?;
        found.sort_by_key(|file| fs::metadata(dir.join(&file.path)).and_then(|meta| meta.modified()).ok());
        Ok(found.into_iter().map(|file| (file.path, file.bytes)).collect())
    }
}

/// The key under which a store keeps a prefix. Some characters, such as `~` and those outside ASCII, are percent-encoded.
pub fn stored_key(prefix: &str) -> String {
    StorePath::from(prefix).into()
}

pub(super) fn move_file(from: &Path, to: &Path) -> std::io::Result<()> {
    to.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::rename(from, to))
}

/// Splits a range into parts of `step` bytes.
pub(super) fn in_steps(range: Range<u64>, step: u64) -> Vec<Range<u64>> {
    let starts = (range.start..range.end).step_by(step as usize);
    starts.map(|at| at..range.end.min(at + step)).collect()
}

/// Runs a request for `bytes` bytes, and hedges it if it is small.
pub(super) async fn hedged_if_small<F: Future>(bytes: u64, first: F, second: F) -> F::Output {
    if bytes <= HEDGED_BYTES_MAX { hedged(first, second).await } else { first.await }
}

/// Reads one part of an object. A short response is an error.
async fn part_of(asked: RequestTarget, range: Range<u64>) -> Result<Bytes> {
    let (wanted, short) = (range.end - range.start, asked.clone());
    let bytes = asked
        .answer(move |store, at| {
            let read = || {
                let (store, at, range) = (store.clone(), at.clone(), range.clone());
                async move { store.get_range(&at, range).await }
            };
            hedged_if_small(wanted, read(), read())
        })
        .await?;
    if bytes.len() as u64 != wanted {
        return Err(short.failed(&format_args!("got {} of {wanted} bytes", bytes.len())));
    }
    Ok(bytes)
}

/// Limits the range reads in flight, across all searches.
struct Gate {
    requests: Semaphore,
    kilobytes: Semaphore,
}

impl Gate {
    fn new() -> Gate {
        Gate { requests: Semaphore::new(RANGES_IN_FLIGHT), kilobytes: Semaphore::new(KILOBYTES_IN_FLIGHT) }
    }

    /// Waits until a request fits within the limits. A request that exceeds the whole byte limit takes all of it.
    async fn enter(&self, bytes: u64) -> Result<(SemaphorePermit<'_>, SemaphorePermit<'_>)> {
        let closed = |_| Error::internal("the object store is closed");
        let kilobytes = bytes.div_ceil(1024).min(KILOBYTES_IN_FLIGHT as u64) as u32;
        let request = self.requests.acquire().await.map_err(closed)?;
        Ok((request, self.kilobytes.acquire_many(kilobytes).await.map_err(closed)?))
    }
}
