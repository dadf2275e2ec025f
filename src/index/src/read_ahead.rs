//! Reads scattered vectors of a mapped file that is not all in the page cache.
//!
//! A page fault waits for the disk, and the kernel reads hundreds of kilobytes around it, which push the indexes out of the page
//! cache. If the pages are requested beforehand, they arrive concurrently and nothing else is read. A request costs a system
//! call, so a file gets requests only for a while after a read of it has waited for the disk.

use crate::VectorColumn;
use std::cell::Cell;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

/// A smaller file is soon cached whole by the reads around its page faults.
const FILE_BYTES_MIN: usize = 16 << 20;
/// Reads that take less than this have not waited for a disk.
const DISK_LATENCY_MIN: Duration = Duration::from_micros(60);
/// The requests end after this many consecutive batches have found their pages in the cache.
const CACHED_BATCHES: u8 = 64;

thread_local! {
    /// The last result of [`disk_reads`] on this thread.
    static KNOWN_DISK_READS: Cell<i64> = const { Cell::new(0) };
}

/// The number of further batches whose pages are requested from a file.
#[derive(Default)]
pub(crate) struct RecentMisses(AtomicU8);

impl RecentMisses {
    fn any(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    fn note(&self, has_missed: bool) {
        let next = |left: u8| if has_missed { Some(CACHED_BATCHES) } else { left.checked_sub(1) };
        // The update is refused at zero, so the searches of a cached file do not write to shared memory.
        let _ = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}

/// One batch of reads, which ends when this is dropped.
pub(crate) struct ReadAhead<'a> {
    vectors: &'a VectorColumn,
    /// The file's state and the start of the batch, if the vectors are in a large file.
    watched: Option<(&'a RecentMisses, Instant)>,
    disk_reads: i64,
}

impl<'a> ReadAhead<'a> {
    pub(crate) fn new(vectors: &'a VectorColumn) -> ReadAhead<'a> {
        let misses = vectors.mapped().recent_misses().filter(|_| vectors.mapped().len() >= FILE_BYTES_MIN);
        ReadAhead {
            vectors,
            watched: misses.map(|it| (it, Instant::now())),
            disk_reads: KNOWN_DISK_READS.get(),
        }
    }

    /// Announces rows that are about to be read.
    pub(crate) fn request(&self, rows: impl Iterator<Item = u32>) {
        if self.watched.is_some_and(|(misses, _)| misses.any()) {
            rows.for_each(|row| self.vectors.mapped().will_need(self.vectors.row_bytes(row)));
        }
    }
}

impl Drop for ReadAhead<'_> {
    fn drop(&mut self) {
        if let Some((misses, begun)) = self.watched {
            misses.note(begun.elapsed() >= DISK_LATENCY_MIN && disk_reads() != self.disk_reads);
        }
    }
}

/// Returns a number that grows whenever this thread reads from a disk. Outside Linux, it counts the whole process.
fn disk_reads() -> i64 {
    #[cfg(target_os = "linux")]
    let scope = libc::RUSAGE_THREAD;
    #[cfg(not(target_os = "linux"))]
    let scope = libc::RUSAGE_SELF;
    // SAFETY: the structure consists of integers, and the call writes nothing else.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(scope, &raw mut usage);
        usage
    };
    KNOWN_DISK_READS.set(usage.ru_inblock + usage.ru_majflt);
    KNOWN_DISK_READS.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_begin_at_a_miss_and_end_once_the_file_is_cached() {
        let misses = RecentMisses::default();
        misses.note(false);
        assert!(!misses.any());
        misses.note(true);
        (1..CACHED_BATCHES).for_each(|_| misses.note(false));
        assert!(misses.any());
        misses.note(false);
        assert!(!misses.any());
    }
}
