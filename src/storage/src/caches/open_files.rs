//! Limits the number of open segment files. Each open file is a memory mapping, and Linux allows a process 65,530 of these by
//! default. Above the limit, the clock algorithm closes files that have not been used recently, and they are reopened on demand.
//! The cache of a remote store advances the same clock to get back within its size limit.

use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::Result;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Opening a file examines at most this many others, so that it takes a bounded time even if all are in use.
const EXAMINED_MAX: usize = 64;

/// For how long a file must have been unused before it is closed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IdleMin {
    pub(crate) large: Duration,
    /// The time for files that a single request can fetch again.
    pub(crate) small: Duration,
}

/// The open files of all segments of a process.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    /// The file that was opened or examined longest ago comes first. Files of segments that are gone leave when their turn comes.
    clock: Mutex<VecDeque<Weak<dyn Close>>>,
    files_max: usize,
}

impl OpenFiles {
    pub(crate) fn new(files_max: usize) -> Arc<OpenFiles> {
        Arc::new(OpenFiles { clock: Mutex::default(), files_max })
    }

    fn add(&self, file: Weak<dyn Close>) {
        self.clock.lock().push_back(file);
        for _ in 0..EXAMINED_MAX {
            let oldest = {
                let mut clock = self.clock.lock();
                if clock.len() > self.files_max { clock.pop_front() } else { None }
            };
            let Some(oldest) = oldest else { return };
            self.examine(oldest, IdleMin::default());
        }
    }

    /// The number of files on the clock.
    pub(crate) fn count(&self) -> usize {
        self.clock.lock().len()
    }

    /// Examines the next `count` files, and closes those that have not been used for `idle_min`. Returns whether it has closed
    /// any.
    pub(crate) fn close_idle(&self, count: usize, idle_min: IdleMin) -> bool {
        let mut has_closed = false;
        for _ in 0..count {
            let Some(oldest) = self.clock.lock().pop_front() else { break };
            has_closed |= self.examine(oldest, idle_min);
        }
        has_closed
    }

    /// Closes a file that was taken off the clock, or puts it back. Returns whether it is closed.
    fn examine(&self, file: Weak<dyn Close>, idle_min: IdleMin) -> bool {
        let is_closed = file.upgrade().is_none_or(|file| file.close_if_unused(idle_min));
        if !is_closed {
            self.clock.lock().push_back(file);
        }
        is_closed
    }
}

trait Close: Debug + Send + Sync {
    /// Closes the file unless it was used since the last call, or within `idle_min`. Returns whether it is closed.
    fn close_if_unused(&self, idle_min: IdleMin) -> bool;
}

#[derive(Debug)]
struct Slot<T> {
    file: Option<Arc<T>>,
    is_whole: fn(&T) -> bool,
    was_used: bool,
    /// When the file was opened, or when the clock last found it used. Readers only set `was_used`, which is cheaper.
    used_at: Instant,
    is_on_clock: bool,
    is_small: bool,
}

impl<T: Debug + Send + Sync> Close for Mutex<Slot<T>> {
    fn close_if_unused(&self, idle_min: IdleMin) -> bool {
        let Some(mut slot) = self.try_lock() else { return false };
        // A file stays open while a reader holds it. A damaged file stays open until it is next requested, because readers detect
        // damage by checking the open files.
        let stays = |file: &Arc<T>| Arc::strong_count(file) > 1 || !(slot.is_whole)(file);
        let is_in_use = slot.was_used || slot.file.as_ref().is_some_and(stays);
        if is_in_use {
            (slot.was_used, slot.used_at) = (false, Instant::now());
        }
        let idle_min = if slot.is_small { idle_min.small } else { idle_min.large };
        let stays = is_in_use || slot.used_at.elapsed() < idle_min;
        if !stays {
            (slot.file, slot.is_on_clock) = (None, false);
        }
        !stays
    }
}

/// One segment's files of one kind. One thread opens each file on first use, while other threads that need it wait. Errors are
/// not cached.
#[derive(Debug)]
pub(crate) struct Files<K, T> {
    slots: Mutex<HashMap<K, Arc<Mutex<Slot<T>>>>>,
    all: Arc<OpenFiles>,
    are_small: bool,
}

impl<K: Eq + Hash, T: Debug + Send + Sync + 'static> Files<K, T> {
    pub(crate) fn new(all: &Arc<OpenFiles>, are_small: bool) -> Files<K, T> {
        Files { slots: Mutex::default(), all: all.clone(), are_small }
    }

    /// Returns the open file, or opens it. A file for which `is_whole` reports damage is reopened.
    pub(crate) fn get_while(
        &self,
        key: K,
        is_whole: fn(&T) -> bool,
        open: impl FnOnce() -> Result<Arc<T>>,
    ) -> Result<Arc<T>> {
        let closed = || {
            Arc::new(Mutex::new(Slot {
                file: None,
                is_whole,
                was_used: false,
                used_at: Instant::now(),
                is_on_clock: false,
                is_small: self.are_small,
            }))
        };
        let shared = self.slots.lock().entry(key).or_insert_with(closed).clone();
        let mut slot = shared.lock();
        drop(slot.file.take_if(|file| !is_whole(file)));
        if let Some(file) = slot.file.clone() {
            slot.was_used = true;
            return Ok(file);
        }
        let file = slot.file.insert(open()?).clone();
        slot.used_at = Instant::now();
        if !std::mem::replace(&mut slot.is_on_clock, true) {
            drop(slot);
            self.all.add(Arc::<Mutex<Slot<T>>>::downgrade(&shared));
        }
        Ok(file)
    }

    /// The open files, except any that another thread has locked at this moment.
    pub(crate) fn made(&self) -> Vec<Arc<T>> {
        let slots = self.slots.lock();
        slots.values().filter_map(|slot| slot.try_lock()?.file.clone()).collect()
    }

    /// Drops the files whose keys `keep` rejects.
    pub(crate) fn retain(&self, mut keep: impl FnMut(&K) -> bool) {
        self.slots.lock().retain(|key, _| keep(key));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::testing::{KEY, Row, layout, rows};
    use crate::{JobControl, Objects, ScanRequest, Shard, ShardWrite, StorageEnv, StorageOptions};
    use quiver_base::{MemoryBudget, ShardId, Timestamp};

    #[test]
    fn small_files_are_closed_sooner() {
        let all = OpenFiles::new(5);
        let files = [false, true].map(|are_small| Files::new(&all, are_small));
        files.iter().for_each(|files| drop(files.get_while(0, |_| true, || Ok(Arc::new(0)))));
        all.close_idle(2, IdleMin { large: Duration::MAX, small: Duration::ZERO });
        assert_eq!(files.map(|files| files.made().len()), [1, 0]);
    }

    #[test]
    fn files_that_are_used_held_or_damaged_stay_open() {
        let files: Files<u32, u32> = Files::new(&OpenFiles::new(5), false);
        let get = |key| files.get_while(key, |file| *file != 2, || Ok(Arc::new(key))).unwrap();
        let held = get(0);
        get(2);
        for key in 3..100 {
            get(1);
            get(key);
        }
        let mut open: Vec<u32> = files.made().iter().map(|file| **file).collect();
        open.sort_unstable();
        assert_eq!((open.len(), &open[..3]), (5, &[*held, 1, 2][..]));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn more_segments_are_read_than_may_be_mapped_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::local(dir.path(), Arc::new(crate::objects::RealFs)).unwrap();
        let options = StorageOptions { open_files_max: 8, ..StorageOptions::default() };
        let env = StorageEnv::new(objects, MemoryBudget::unlimited(), options);
        let flushed = |id: u64| {
            let shard = Shard::new(ShardId(id), env.clone());
            let write = ShardWrite { inserts: vec![rows(&[Row::new(1, id as i64)])], deletes: Vec::new() };
            shard.commit(Timestamp(1), write, None);
            let job = shard.flush_job().unwrap();
            shard.publish(&shard.run_job(&job, &layout(), Timestamp(1), &JobControl::default()).unwrap());
            shard
        };
        let shards: Vec<_> = (1..=30).map(flushed).collect();
        for shard in shards.iter().chain(&shards) {
            let snapshot = shard.snapshot(Timestamp(1), None);
            let key: arrow::array::ArrayRef =
                Arc::new(arrow::array::Int64Array::from(vec![shard.id().0 as i64]));
            assert!(snapshot.lookup(&layout(), &layout().keys[0], &[key]).unwrap()[0].is_some());
            let request =
                ScanRequest { columns: vec![KEY, crate::testing::VECTOR], filter: None, batch_rows: 9 };
            let parts = snapshot.scan_parts(&layout(), &request).unwrap();
            assert_eq!(snapshot.scan_part(&layout(), &request, &parts[0]).unwrap()[0].batch.num_rows(), 1);
        }
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let mapped = maps.lines().filter(|line| line.contains(dir.path().to_str().unwrap())).count();
        assert!((1..=8).contains(&mapped), "{mapped}");
    }
}
