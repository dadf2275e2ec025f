//! Tracks the free space on the disk of a data directory, and keeps a reserve for the operations that free space.
//!
//! Writes are refused while less than the reserve is free. The reserve is for deletes, background maintenance, checkpoints and
//! start-up. Part of it is allocated to a file, `RESERVE`, so that another program that fills the disk cannot take it. The log
//! shrinks that file when it finds the disk full.

use crate::{Error, Result, SqlState};
use fs2::FileExt;
use parking_lot::Mutex;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The default reserve. On a small disk, the default is the disk's size divided by `RESERVE_SHARE` instead.
const RESERVE_BYTES: u64 = 256 << 20;
const RESERVE_SHARE: u64 = 20;
/// The reserve file holds `1 / HELD_SHARE` of the reserve, and releases it in `STEPS` equal steps.
const HELD_SHARE: u64 = 4;
const STEPS: u64 = 8;
/// The maximum age of the free-space measurement on which a write relies. Bytes that were admitted since then are subtracted.
const LOOK: Duration = Duration::from_millis(20);
/// The size of a write that is still accepted when the disk is almost full. A log entry that drops a table has a few hundred
/// bytes, and a segment with few rows has a few thousand.
const SMALL_BYTES: u64 = 64 << 10;
/// How long the log waits for space to be freed. `WAIT` is the pause between attempts.
const WAIT_MAX: Duration = Duration::from_secs(600);
const WAIT: Duration = Duration::from_millis(50);
/// How long a small object waits for space. A merge, a flush and a checkpoint together may briefly use all of it.
const SMALL_WAIT_MAX: Duration = Duration::from_secs(3);

/// The free space on the disks where a node keeps its data.
#[derive(Debug)]
pub struct DiskSpace {
    /// The disk usage of the temporary files of statements.
    pub temporary: TemporaryUsage,
    places: Vec<PathBuf>,
    total: u64,
    reserve: u64,
    free: AtomicU64,
    /// The bytes of the rows that are only in memory and in the log. A flush or a checkpoint will write them again.
    unflushed: AtomicU64,
    /// The bytes of all [claims](SpaceClaim).
    claimed: AtomicU64,
    looked_at: Mutex<Option<Instant>>,
    held: Mutex<Held>,
    closing: AtomicBool,
}

/// The file that keeps a part of the reserve.
#[derive(Debug, Default)]
struct Held {
    file: Option<File>,
    bytes: u64,
    bytes_max: u64,
}

/// Space that the log is about to write to. Objects and further entries cannot use it until the claim is dropped, because a log
/// write cannot be abandoned: on a full disk it would use up the reserve and then block the node.
#[derive(Debug)]
#[must_use]
pub struct SpaceClaim {
    disk: Arc<DiskSpace>,
    bytes: u64,
}

impl Drop for SpaceClaim {
    fn drop(&mut self) {
        self.disk.claimed.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Counters for the temporary files on one disk.
#[derive(Debug, Default)]
pub struct TemporaryUsage {
    /// The number of files that were created.
    pub files: AtomicU64,
    /// The bytes that were written to them.
    pub written_bytes: AtomicU64,
    /// The bytes of the files that still exist.
    pub present_bytes: AtomicU64,
}

impl DiskSpace {
    /// Starts tracking the disk of a data directory, and the disk of its objects if they are in another directory.
    /// `reserve` is in bytes; 0 keeps no reserve, and `None` selects the default.
    pub fn open(data_dir: &Path, objects: Option<&Path>, reserve: Option<u64>) -> Result<Arc<DiskSpace>> {
        let failed = |path: &Path, cause| {
            Error::io(format!("reading the free disk space of {}", path.display()), cause)
        };
        let total = fs2::total_space(data_dir).map_err(|cause| failed(data_dir, cause))?;
        let reserve = reserve.unwrap_or_else(|| RESERVE_BYTES.min(total / RESERVE_SHARE));
        let path = data_dir.join("RESERVE");
        let mut held = Held { bytes_max: reserve / HELD_SHARE, ..Held::default() };
        if reserve > 0 {
            let file = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
            // If the disk is too full to create the file, continue without it. There is then no space to release later.
            held.file = file.ok();
            held.bytes =
                held.file.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |meta| meta.len());
            if held.bytes > held.bytes_max
                && let Some(file) = &held.file
            {
                file.set_len(held.bytes_max).map_err(|cause| failed(&path, cause))?;
                held.bytes = held.bytes_max;
            }
        } else if path.exists() {
            std::fs::remove_file(&path).map_err(|cause| failed(&path, cause))?;
        }
        let disk = DiskSpace {
            temporary: Default::default(),
            places: std::iter::once(data_dir).chain(objects).map(Path::to_owned).collect(),
            total,
            reserve,
            free: AtomicU64::new(u64::MAX),
            unflushed: AtomicU64::new(0),
            claimed: AtomicU64::new(0),
            looked_at: Mutex::default(),
            held: Mutex::new(held),
            closing: AtomicBool::new(false),
        };
        // Start-up writes a little before any statement can run to free space.
        if disk.free() < disk.step() {
            disk.give_back();
        }
        disk.tend();
        Ok(Arc::new(disk))
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.places[0]
    }

    /// The free space in bytes, not counting the space in the reserve file.
    pub fn free(&self) -> u64 {
        if let Some(mut looked_at) = self.looked_at.try_lock()
            && looked_at.is_none_or(|at| at.elapsed() >= LOOK)
        {
            // If a disk does not report its free space, assume that it has room. Writes will fail if it does not.
            let free = self.places.iter().filter_map(|place| fs2::available_space(place).ok()).min();
            self.free.store(free.unwrap_or(u64::MAX), Ordering::Relaxed);
            *looked_at = Some(Instant::now());
        }
        self.free.load(Ordering::Relaxed)
    }

    fn unclaimed(&self) -> u64 {
        self.free().saturating_sub(self.claimed.load(Ordering::Relaxed))
    }

    fn claim(self: &Arc<Self>, bytes: u64) -> SpaceClaim {
        self.claimed.fetch_add(bytes, Ordering::Relaxed);
        SpaceClaim { disk: self.clone(), bytes }
    }

    /// Whether a directory is on one of the disks that are tracked.
    pub fn has(&self, directory: &Path) -> bool {
        let device = |path: &Path| path.metadata().map(|meta| meta.dev()).ok();
        device(directory).is_some_and(|own| self.places.iter().any(|place| device(place) == Some(own)))
    }

    /// The size of the reserve, which ordinary writes may not use, in bytes.
    pub fn reserve(&self) -> u64 {
        self.reserve
    }

    /// The size of the disk.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Records how many bytes of rows wait in memory for a flush.
    pub fn set_unflushed(&self, bytes: u64) {
        self.unflushed.store(bytes, Ordering::Relaxed);
    }

    /// Whether the rows in memory, plus `more` bytes, exceed the space that is kept for them, and also do not fit twice in
    /// the free space beyond the reserve. Writers must then wait for flushes, because a checkpoint could leave no room for
    /// a flush or for the next checkpoint.
    pub fn has_too_many_unflushed(&self, more: u64) -> bool {
        let unflushed = self.unflushed.load(Ordering::Relaxed).saturating_add(more);
        self.reserve > 0
            && unflushed > self.reserve / 2
            && self.free().saturating_sub(self.reserve) / 2 < unflushed
    }

    /// The space that is kept for a checkpoint of the rows in memory. It is bounded, so that many small tables cannot claim
    /// a small disk.
    fn checkpoint_bytes(&self) -> u64 {
        self.unflushed.load(Ordering::Relaxed).min(self.reserve / 2)
    }

    /// Whether free space is so low that writes must be refused.
    pub fn is_short(&self) -> bool {
        self.shortage(0) > 0
    }

    /// Whether the disk would be almost full after another `bytes`, so that only small log entries can be accepted.
    fn is_full_after(&self, bytes: u64) -> bool {
        self.unclaimed() < (self.reserve / 8).saturating_add(bytes)
    }

    /// Subtracts bytes that are about to be written from the free space, until the next measurement replaces it.
    fn count(&self, bytes: u64) {
        let _counted = self
            .free
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |free| Some(free.saturating_sub(bytes)));
    }

    /// How many bytes must be freed before another `bytes` can be written without using the reserve. The rows in memory count
    /// twice, because a flush and a checkpoint may write them at the same time.
    pub fn shortage(&self, bytes: u64) -> u64 {
        let needed = bytes.saturating_add(2 * self.checkpoint_bytes());
        match self.reserve {
            0 => 0,
            reserve => reserve.saturating_add(needed).saturating_sub(self.free()),
        }
    }

    /// Admits a write of about `bytes`. Fails with 53100 if the write would use the reserve.
    pub fn admit(&self, bytes: u64) -> Result<()> {
        if self.shortage(bytes) > 0 {
            return Err(self.refusal("the disk is nearly full"));
        }
        self.count(bytes);
        Ok(())
    }

    /// Fails with 53100 if a large log entry would use the space that is left for small entries.
    pub fn admit_entry(&self, bytes: usize) -> Result<()> {
        match bytes as u64 > SMALL_BYTES && self.reserve > 0 && self.is_full_after(bytes as u64) {
            true => Err(self.refusal("the disk is full")),
            false => Ok(()),
        }
    }

    /// Claims space for entries that a follower has received. Without space, the follower ignores them, and the leader
    /// sends them again.
    pub fn claim_for_entries(self: &Arc<Self>, bytes: u64) -> Option<SpaceClaim> {
        let fits_in_reserve = || {
            let held = self.held.lock();
            bytes <= SMALL_BYTES && held.bytes >= held.bytes_max / 2
        };
        let fits = self.reserve == 0 || !self.is_full_after(bytes) || fits_in_reserve();
        fits.then(|| {
            self.count(bytes);
            self.claim(bytes)
        })
    }

    /// Claims space for the entries that the log writes again before it removes their files.
    pub fn claim_for_purge(self: &Arc<Self>, bytes: u64) -> Option<SpaceClaim> {
        self.has_room_for(bytes).then(|| self.claim(bytes))
    }

    /// Whether an object of `written` bytes may grow by `more`. Merges and copies for other nodes leave space for the log, a
    /// checkpoint and small objects, so that a VACUUM of few rows can run concurrently. For a small object, this call may block
    /// for a few seconds.
    pub fn takes_object_bytes(&self, written: u64, more: u64) -> bool {
        let has_room = match written.saturating_add(more) <= SMALL_BYTES {
            true => self.reserve == 0 || self.wait_until_not_full(more),
            false => self.has_room_for(more.saturating_add(self.checkpoint_bytes())),
        };
        if has_room {
            self.count(more);
        }
        has_room
    }

    fn wait_until_not_full(&self, bytes: u64) -> bool {
        let began = Instant::now();
        while self.is_full_after(bytes) {
            if began.elapsed() >= SMALL_WAIT_MAX || self.closing.load(Ordering::Acquire) {
                return false;
            }
            std::thread::sleep(WAIT);
        }
        true
    }

    /// Whether there is enough space for work that writes `bytes` to continue.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        self.reserve == 0 || self.unclaimed() >= (self.reserve / 4).saturating_add(bytes)
    }

    /// Whether there is space for a merge, which needs `bytes` until the old segments can be deleted. The merge must leave enough
    /// space for checkpoints and flushes.
    pub fn has_room_for_merge(&self, bytes: u64) -> bool {
        self.reserve == 0 || self.free() >= (self.reserve / 2 + self.checkpoint_bytes()).saturating_add(bytes)
    }

    /// The error 53100, with the free and the reserved space in its detail.
    pub fn refusal(&self, why: &str) -> Error {
        let megabytes = |bytes: u64| bytes.div_ceil(1 << 20);
        Error::new(SqlState::DISK_FULL, format!("could not write: {why}"))
            .with_detail(format!(
                "{} MB are free, and {} MB are reserved for operations that free space (--disk-reserve).",
                megabytes(self.free()),
                megabytes(self.reserve)
            ))
            .with_hint(
                "Free some disk space. DELETE, TRUNCATE, DROP and VACUUM still work, and writes resume as \
                 soon as there is space.",
            )
    }

    /// Runs a file operation that the log depends on. If the disk is full, this releases the reserve file step by step, and then
    /// waits for space to be freed. It retries because a log that has failed once accepts no more writes.
    pub fn insist<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let began = Instant::now();
        loop {
            match act() {
                Err(error) if says_full(&error) && self.give_back() => {}
                Err(error)
                    if says_full(&error)
                        && began.elapsed() < WAIT_MAX
                        && !self.closing.load(Ordering::Acquire) =>
                {
                    std::thread::sleep(WAIT);
                }
                done => return done,
            }
        }
    }

    /// Ends all waits for space, because the node is stopping.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    fn step(&self) -> u64 {
        self.reserve / HELD_SHARE / STEPS
    }

    /// Shrinks the reserve file by one step. Returns false if no space could be released.
    fn give_back(&self) -> bool {
        let mut held = self.held.lock();
        let Some(file) = held.file.as_ref().filter(|_| held.bytes > 0) else { return false };
        let left = held.bytes.saturating_sub(self.step().max(1));
        if file.set_len(left).is_err() {
            return false;
        }
        held.bytes = left;
        tracing::warn!(
            left,
            "disk: the disk is full, so the Raft log is using its reserved space; free some disk space now"
        );
        true
    }

    /// Grows the reserve file back to its full size if there is room. Call this periodically.
    pub fn tend(&self) {
        let mut held = self.held.lock();
        let lacks = held.bytes_max.saturating_sub(held.bytes);
        if lacks == 0 || self.free() < self.reserve.saturating_add(lacks) {
            return;
        }
        if let Some(file) = &held.file
            && file.allocate(held.bytes_max).is_ok()
        {
            held.bytes = held.bytes_max;
        }
    }
}

fn says_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn writes_leave_the_reserve_alone() {
        let dir = tempfile::tempdir().unwrap();
        let free = fs2::available_space(dir.path()).unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(1 << 20)).unwrap();
        assert_eq!(std::fs::metadata(dir.path().join("RESERVE")).unwrap().len(), 1 << 18);
        disk.admit(1000).unwrap();
        assert_eq!(disk.admit(free * 2).unwrap_err().state(), SqlState::DISK_FULL);
        drop(disk);
        let greedy = DiskSpace::open(dir.path(), None, Some(free * 2)).unwrap();
        assert!(greedy.is_short() && greedy.admit(1).is_err());
        let none = DiskSpace::open(dir.path(), None, Some(0)).unwrap();
        none.admit(free * 2).unwrap();
        assert!(none.claim_for_entries(free * 2).is_some() && none.has_room_for(free * 2));
        assert!(!dir.path().join("RESERVE").exists());
    }

    #[test]
    fn a_large_entry_leaves_the_reserve_to_small_ones() {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(1 << 20)).unwrap();
        assert!(disk.claim_for_entries(1 << 20).is_some() && disk.admit_entry(1 << 20).is_ok());
        // Other processes can free space between two measurements.
        let refuses_all_that_is_free = |_| {
            let free = disk.free();
            disk.claim_for_entries(free).is_none()
                && disk.admit_entry(free as usize).is_err()
                && !disk.has_room_for(free)
        };
        assert!((0..100).any(refuses_all_that_is_free) && disk.claim_for_entries(100).is_some());
    }

    #[test]
    fn claimed_space_is_given_to_nobody_else() {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(16 << 20)).unwrap();
        *disk.looked_at.lock() = Some(Instant::now() + Duration::from_secs(600));
        // The disk reports the same free space until the claimed bytes are written.
        let look = || disk.free.store(20 << 20, Ordering::Relaxed);
        for claim in [DiskSpace::claim_for_entries, DiskSpace::claim_for_purge] {
            look();
            let claimed = claim(&disk, 15 << 20).unwrap();
            look();
            assert!(disk.claim_for_entries(4 << 20).is_none() && !disk.takes_object_bytes(0, 2 << 20));
            drop(claimed);
            assert!(disk.claim_for_entries(4 << 20).is_some() && disk.takes_object_bytes(0, 2 << 20));
        }
    }

    #[test]
    fn a_large_object_leaves_room_to_small_ones() {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(16 << 20)).unwrap();
        *disk.looked_at.lock() = Some(Instant::now() + Duration::from_secs(600));
        disk.free.store(6 << 20, Ordering::Relaxed);
        let written = (0..).take_while(|written| disk.takes_object_bytes(written << 20, 1 << 20)).count();
        assert_eq!((written, disk.free()), (2, 4 << 20));
        assert!(disk.takes_object_bytes(0, 1000) && !disk.takes_object_bytes(SMALL_BYTES, 1000));
        assert_eq!(disk.free(), (4 << 20) - 1000);
    }

    #[test]
    fn rows_in_memory_keep_room_for_their_checkpoint() {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(16 << 20)).unwrap();
        *disk.looked_at.lock() = Some(Instant::now() + Duration::from_secs(600));
        disk.free.store(20 << 20, Ordering::Relaxed);
        assert!(!disk.is_short());
        disk.set_unflushed(6 << 20);
        assert_eq!(disk.shortage(0), 8 << 20);
        let written = (0..).take_while(|written| disk.takes_object_bytes(written << 20, 1 << 20)).count();
        assert_eq!((written, disk.free()), (10, 10 << 20));
        disk.set_unflushed(u64::MAX);
        assert_eq!(disk.shortage(0), 22 << 20);
        disk.set_unflushed(8 << 20);
        assert!(!disk.has_too_many_unflushed(0) && disk.has_too_many_unflushed(1));
        disk.free.store(56 << 20, Ordering::Relaxed);
        assert!(!disk.has_too_many_unflushed(12 << 20) && disk.has_too_many_unflushed(13 << 20));
    }

    #[test]
    fn a_small_object_waits_for_room_that_comes_back() {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(16 << 20)).unwrap();
        *disk.looked_at.lock() = Some(Instant::now() + Duration::from_secs(600));
        disk.free.store(1 << 20, Ordering::Relaxed);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(WAIT);
                disk.free.store(3 << 20, Ordering::Relaxed);
            });
            assert!(disk.takes_object_bytes(0, 1000));
        });
        disk.free.store(1 << 20, Ordering::Relaxed);
        disk.close();
        assert!(!disk.takes_object_bytes(0, 1000));
    }

    #[test]
    fn the_log_gets_what_was_held_for_it() {
        let dir = tempfile::tempdir().unwrap();
        let disk = DiskSpace::open(dir.path(), None, Some(1 << 20)).unwrap();
        let held = || std::fs::metadata(dir.path().join("RESERVE")).unwrap().len();
        let before = held();
        let fits = || if held() > before / 2 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) };
        disk.insist(fits).unwrap();
        disk.tend();
        assert_eq!(held(), before, "there is room again");
        disk.close();
        let never = || -> io::Result<()> { Err(io::ErrorKind::StorageFull.into()) };
        assert!(disk.insist(never).is_err());
        assert_eq!(held(), 0);
    }
}
