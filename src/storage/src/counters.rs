//! Counts how the caches and remote stores are used, for metrics. The counters cover the process, so they include the requests to
//! backup destinations.

use crate::StorageEnv;
use std::sync::atomic::{AtomicU64, Ordering};

/// Look-ups in the memory cache of parts of remote objects.
pub(crate) static RANGE_LOOKUPS: Outcomes = Outcomes::new();
/// Look-ups in the disk cache of remote objects.
pub(crate) static OBJECT_LOOKUPS: Outcomes = Outcomes::new();
static REQUESTS: Outcomes = Outcomes::new();
static DAMAGED_COPIES: AtomicU64 = AtomicU64::new(0);

/// How often something has succeeded and failed.
pub(crate) struct Outcomes {
    successes: AtomicU64,
    failures: AtomicU64,
}

impl Outcomes {
    const fn new() -> Outcomes {
        Outcomes { successes: AtomicU64::new(0), failures: AtomicU64::new(0) }
    }

    /// Counts an outcome and returns it.
    pub(crate) fn count(&self, is_success: bool) -> bool {
        let counter = if is_success { &self.successes } else { &self.failures };
        counter.fetch_add(1, Ordering::Relaxed);
        is_success
    }

    fn get(&self) -> (u64, u64) {
        (self.successes.load(Ordering::Relaxed), self.failures.load(Ordering::Relaxed))
    }
}

/// Counts one attempt of a request to a remote store, and returns its result. The outer error is a timeout.
pub(crate) fn counted<T, E>(
    attempt: Result<object_store::Result<T>, E>,
) -> Result<object_store::Result<T>, E> {
    use object_store::Error::{AlreadyExists, NotFound, Precondition};
    REQUESTS.count(match &attempt {
        // Callers ask for these answers on purpose.
        Ok(Ok(_) | Err(AlreadyExists { .. } | Precondition { .. })) => true,
        Ok(Err(error @ NotFound { .. })) => !error.to_string().contains("NoSuchBucket"),
        Ok(Err(_)) | Err(_) => false,
    });
    attempt
}

/// The numbers of successful and of failed attempts to send a request to a remote store.
pub fn request_counts() -> (u64, u64) {
    REQUESTS.get()
}

pub(crate) fn count_damaged_copy() {
    DAMAGED_COPIES.fetch_add(1, Ordering::Relaxed);
}

/// How often a file or an object did not match its checksum.
pub fn damaged_copies() -> u64 {
    DAMAGED_COPIES.load(Ordering::Relaxed)
}

/// The size and the use of a cache.
#[derive(Clone, Copy, Debug)]
pub struct CacheStats {
    /// `columns`, `ranges` or `objects`.
    pub name: &'static str,
    /// The bytes that it holds.
    pub bytes: u64,
    /// The bytes that it may hold.
    pub limit_bytes: u64,
    /// Look-ups that found their entry.
    pub hits: u64,
    /// Look-ups that did not.
    pub misses: u64,
}

impl StorageEnv {
    /// The caches of this node. A local store needs no cache of objects.
    pub fn cache_stats(&self) -> Vec<CacheStats> {
        let stats = |name, (bytes, limit_bytes), (hits, misses)| CacheStats {
            name,
            bytes,
            limit_bytes,
            hits,
            misses,
        };
        let mut caches = vec![
            stats("columns", self.columns.size(), self.columns.counts()),
            stats("ranges", self.ranges.size(), RANGE_LOOKUPS.get()),
        ];
        if !self.objects.is_local() {
            caches.push(stats("objects", self.objects.cache_size(), OBJECT_LOOKUPS.get()));
        }
        caches
    }
}
