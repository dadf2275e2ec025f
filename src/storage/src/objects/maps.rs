//! Tracks which objects are mapped, which are in the cache directory, and which may be evicted. It records only paths and sizes,
//! and does no file I/O.

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use quiver_base::{Error, Result, SqlState};
use quiver_index::Mapped;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The minimum pause between two checks of a suspect file, because each reads the whole file and may try to fetch it.
const CHECK_PAUSE: Duration = Duration::from_secs(10);

/// A mapped object. The cache keeps the file for as long as this value lives.
pub struct ObjectMap {
    path: String,
    mapped: Mapped,
    /// Shared with the object's entry in the table, which outlives the mapping.
    is_suspect: Arc<AtomicBool>,
}

impl ObjectMap {
    /// The object's content as `Bytes`, which keep this map alive.
    pub fn bytes(self: &Arc<Self>) -> Bytes {
        Bytes::from_owner(Owner(self.clone()))
    }

    /// Whether every read of the mapping so far has succeeded.
    pub(crate) fn is_whole(&self) -> bool {
        self.mapped.is_whole()
    }

    /// Records that a read has failed, so that the next reader that opens the file has it checked and replaced.
    pub(crate) fn suspect(&self) {
        self.is_suspect.store(true, Ordering::Relaxed);
    }

    /// False if the next reader has to open the file again.
    pub(crate) fn is_current(&self) -> bool {
        self.is_whole() && !self.is_suspect.load(Ordering::Relaxed)
    }

    /// Passes on the result of a read if the mapping is [intact](Self::intact). Error XX001 makes the file suspect.
    pub(crate) fn check_read<T>(&self, read: Result<T>) -> Result<T> {
        self.intact()?;
        if read.as_ref().is_err_and(|error| error.state() == SqlState::DATA_CORRUPTED) {
            self.suspect();
        }
        read
    }

    /// Fails with XX001 if another program has truncated the file or the disk could not read it. Anything computed from the
    /// mapping so far is then wrong. Call this after reading, before any result of the read is handed on.
    pub(crate) fn intact(&self) -> Result<()> {
        if self.is_whole() {
            return Ok(());
        }
        self.suspect();
        let what = "its file was truncated while in use, or cannot be read correctly";
        Err(Error::corrupt(format!("object \"{}\": {what}", self.path)))
    }

    /// A handle to the mapped bytes. Keep the `ObjectMap` for as long as the handle is used.
    pub fn mapped(&self) -> Mapped {
        self.mapped.clone()
    }
}

impl Deref for ObjectMap {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.mapped
    }
}

struct Owner(Arc<ObjectMap>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for ObjectMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ObjectMap({} bytes)", self.mapped.len())
    }
}

#[derive(Debug, Default)]
struct Entry {
    map: Weak<ObjectMap>,
    /// Whether this process has verified the object against its checksum.
    verified: bool,
    /// Whether a read has failed since the file was last opened.
    is_suspect: Arc<AtomicBool>,
    /// The size of the object's copy, if the cache directory has one.
    cached_bytes: Option<u64>,
    used: u64,
}

#[derive(Debug, Default)]
struct State {
    entries: HashMap<String, Entry>,
    cached_bytes: u64,
    clock: u64,
    /// When suspect files were last checked. This is not part of the entries, because the entry of a damaged file is removed.
    checked_at: HashMap<String, Instant>,
}

#[derive(Debug)]
pub(super) struct MapTable {
    state: Mutex<State>,
    in_flight: Mutex<HashSet<String>>,
    landed: Condvar,
    cached_bytes_max: u64,
}

impl MapTable {
    pub(super) fn new(cached_bytes_max: u64) -> MapTable {
        MapTable {
            state: Mutex::default(),
            in_flight: Mutex::default(),
            landed: Condvar::new(),
            cached_bytes_max,
        }
    }

    /// The size of the cached copies and the cache's limit, in bytes.
    pub(super) fn cache_size(&self) -> (u64, u64) {
        (self.state.lock().cached_bytes, self.cached_bytes_max)
    }

    /// Lets one thread at a time fetch or check an object.
    pub(super) fn enter(&self, path: &str) -> Flight<'_> {
        let mut in_flight = self.in_flight.lock();
        while !in_flight.insert(path.to_owned()) {
            self.landed.wait(&mut in_flight);
        }
        Flight { table: self, path: path.to_owned() }
    }

    /// The object's mapping, if one is in use. A damaged mapping is left to its current holders and is not returned. The file may
    /// have been repaired since, so it will be verified again.
    pub(super) fn live(&self, path: &str) -> Option<Arc<ObjectMap>> {
        let mut state = self.state.lock();
        let clock = state.tick();
        let entry = state.entries.get_mut(path)?;
        entry.used = clock;
        let map = entry.map.upgrade()?;
        if !map.is_whole() {
            (entry.map, entry.verified) = (Weak::new(), false);
            return None;
        }
        Some(map)
    }

    pub(super) fn add_live(&self, path: &str, mapped: Mapped) -> Arc<ObjectMap> {
        let mut state = self.state.lock();
        let clock = state.tick();
        let entry = state.entries.entry(path.to_owned()).or_default();
        let map = Arc::new(ObjectMap { path: path.to_owned(), mapped, is_suspect: entry.is_suspect.clone() });
        (entry.map, entry.used) = (Arc::downgrade(&map), clock);
        map
    }

    pub(super) fn is_suspect(&self, path: &str) -> bool {
        self.state.lock().entries.get(path).is_some_and(|entry| entry.is_suspect.load(Ordering::Relaxed))
    }

    /// Whether a file is suspect and has not been checked recently. The suspicion ends either way, until another read fails.
    pub(super) fn take_suspicion(&self, path: &str) -> bool {
        let state = self.state.lock();
        state.entries.get(path).is_some_and(|entry| entry.is_suspect.swap(false, Ordering::Relaxed))
            && state.checked_at.get(path).is_none_or(|at| at.elapsed() >= CHECK_PAUSE)
    }

    /// Starts the pause before the next check of a suspect file.
    pub(super) fn pause_checks(&self, path: &str) {
        let mut state = self.state.lock();
        state.checked_at.retain(|_, at| at.elapsed() < CHECK_PAUSE);
        state.checked_at.insert(path.to_owned(), Instant::now());
    }

    pub(super) fn is_verified(&self, path: &str) -> bool {
        self.state.lock().entries.get(path).is_some_and(|entry| entry.verified)
    }

    pub(super) fn set_verified(&self, path: &str) {
        self.state.lock().entries.entry(path.to_owned()).or_default().verified = true;
    }

    pub(super) fn is_cached(&self, path: &str) -> bool {
        self.state.lock().entries.get(path).is_some_and(|entry| entry.cached_bytes.is_some())
    }

    pub(super) fn add_cached(&self, path: &str, bytes: u64) {
        let mut state = self.state.lock();
        let clock = state.tick();
        let entry = state.entries.entry(path.to_owned()).or_default();
        entry.used = clock;
        let before = entry.cached_bytes.replace(bytes).unwrap_or(0);
        state.cached_bytes = state.cached_bytes - before + bytes;
    }

    /// Whether `bytes` more would stay within the cache's limit.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.state.lock().cached_bytes.saturating_add(bytes) <= self.cached_bytes_max
    }

    pub(super) fn bytes_max(&self) -> u64 {
        self.cached_bytes_max
    }

    pub(super) fn spare_bytes(&self) -> u64 {
        self.cached_bytes_max.saturating_sub(self.state.lock().cached_bytes)
    }

    pub(super) fn forget(&self, path: &str) {
        let mut state = self.state.lock();
        let bytes = state.entries.remove(path).and_then(|entry| entry.cached_bytes).unwrap_or(0);
        state.cached_bytes -= bytes;
    }

    /// Chooses the copies to evict so that `bytes` more fit and the disk regains `short` bytes. It takes the least recently used
    /// copies that are neither mapped nor about to be. Also returns whether they are enough.
    pub(super) fn make_room(&self, bytes: u64, short: u64) -> (Vec<String>, bool) {
        let state = self.state.lock();
        let over = (state.cached_bytes.saturating_add(bytes)).saturating_sub(self.cached_bytes_max);
        let mut over = over.max(short);
        if over == 0 {
            return (Vec::new(), true);
        }
        let in_flight = self.in_flight.lock().clone();
        let mut idle: Vec<_> = state
            .entries
            .iter()
            .filter(|(_, entry)| entry.cached_bytes.is_some() && entry.map.strong_count() == 0)
            .filter(|(path, _)| !in_flight.contains(*path))
            .collect();
        idle.sort_by_key(|(_, entry)| entry.used);
        let mut chosen = Vec::new();
        for (path, entry) in idle {
            if over == 0 {
                break;
            }
            over = over.saturating_sub(entry.cached_bytes.unwrap_or(0));
            chosen.push(path.clone());
        }
        (chosen, over == 0)
    }

    #[cfg(test)]
    pub(super) fn cached_bytes(&self) -> u64 {
        self.state.lock().cached_bytes
    }
}

impl State {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }
}

/// The exclusive right to fetch or verify one object. Dropping it releases the right.
pub(super) struct Flight<'a> {
    table: &'a MapTable,
    path: String,
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        self.table.in_flight.lock().remove(&self.path);
        self.table.landed.notify_all();
    }
}
