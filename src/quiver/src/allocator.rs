//! The global allocator of the process, and the background thread that returns unused memory to the operating system.

mod thread_cache;

use libmimalloc_sys::{mi_option_arena_purge_min_size, mi_option_purge_delay};
use mimalloc::MiMalloc;
use quiver_base::{Error, MemoryBudget, Result, resident_bytes};
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};
use thread_cache::block_size;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Requests heap collections. It is zero while the process is within its limit, and otherwise changes at each check of the size.
static COLLECTION: AtomicU64 = AtomicU64::new(0);

/// The budget that is told how much memory the process holds beyond its reservations.
static BUDGET: OnceLock<Arc<MemoryBudget>> = OnceLock::new();

thread_local! {
    /// The value of [`COLLECTION`] at which this thread last collected its heap.
    static COLLECTED: Cell<u64> = const { Cell::new(0) };
}

/// Releases the empty pages of this thread's heap if that has been requested. No other thread can do so, and each heap keeps
/// megabytes for every size of block that it has used.
#[inline]
fn collect_if_requested() {
    let requested = COLLECTION.load(Ordering::Relaxed);
    if requested != 0 {
        collect_once(requested);
    }
}

#[cold]
fn collect_once(requested: u64) {
    if COLLECTED.replace(requested) != requested {
        thread_cache::release();
        // SAFETY: this may be called at any time from any thread, and does not allocate.
        unsafe { libmimalloc_sys::mi_collect(true) }
    }
}

/// mimalloc, behind a cache of small blocks for each thread.
struct Allocator;

// SAFETY: every block of mimalloc is aligned to a word, and `mi_free` and its reallocation take a block of any size and
// alignment.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if let Some(block) = thread_cache::take(layout) {
            return block;
        }
        collect_if_requested();
        // SAFETY: the caller's guarantees are passed on to mimalloc, here and in the methods below.
        unsafe {
            match layout.align() <= size_of::<usize>() {
                true => libmimalloc_sys::mi_malloc(block_size(layout.size())).cast(),
                false => MiMalloc.alloc(layout),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see `alloc`.
        unsafe { libmimalloc_sys::mi_zalloc_aligned(block_size(layout.size()), layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: see `alloc`.
        unsafe {
            if !thread_cache::keep(block, layout) {
                libmimalloc_sys::mi_free(block.cast());
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: see `alloc`.
        unsafe { MiMalloc.realloc(block, layout, block_size(size)) }
    }
}

/// Freed memory is kept for one millisecond per this many bytes of the memory limit, so that it stays a small part of the limit.
const LIMIT_BYTES_PER_MS: usize = 400_000;
const TRIM_EVERY_MS_MAX: usize = 10_000;

/// How often the resident size is compared with the limit. That happens more often while the size is rising near the limit.
const WATCH_EVERY: Duration = Duration::from_millis(100);
const WATCH_CLOSELY_EVERY: Duration = Duration::from_millis(10);
/// The bytes by which a process can grow between two usual checks.
const GROWTH_BYTES: u64 = 128 << 20;
/// The time constant with which the estimate of unreserved memory decays: after this long, a share of 1/e remains.
const UNRESERVED_FADES: Duration = Duration::from_secs(5);
/// Under a lower limit, the partly used huge pages of all threads would be a large share of it, and so would the pages that
/// their cached blocks keep in use.
const HUGE_PAGES_LIMIT_MIN: usize = 1 << 30;
/// The smallest piece of memory that goes back to the system without huge pages.
const PURGE_KILOBYTES_MIN: libc::c_long = 64;

/// Starts a thread that returns freed memory to the operating system for as long as the process lives.
///
/// mimalloc does so only at a later allocation, so an idle server would keep the memory that a load or an index build had used.
/// mimalloc's own purge is delayed, because the system would have to clear the same memory again and again while rows arrive.
/// Once the process outgrows its limit, memory is returned as soon as it is freed.
pub(crate) fn trim_in_background(memory_limit_bytes: usize) -> Result<()> {
    if memory_limit_bytes < HUGE_PAGES_LIMIT_MIN {
        avoid_huge_pages();
    } else {
        thread_cache::enable();
    }
    let every =
        Duration::from_millis((memory_limit_bytes / LIMIT_BYTES_PER_MS).min(TRIM_EVERY_MS_MAX) as u64);
    // SAFETY: these functions set and read a number. The environment takes precedence over the default.
    let usual_delay = unsafe {
        libmimalloc_sys::mi_option_set_default(mi_option_purge_delay, 2 * every.as_millis() as libc::c_long);
        libmimalloc_sys::mi_option_get(mi_option_purge_delay)
    };
    let mut pressure = Pressure::new(memory_limit_bytes as u64, resident_bytes().unwrap_or(0));
    let trim = move || {
        let (mut trimmed, mut pause, mut before) = (Instant::now(), WATCH_EVERY, 0);
        for check in 1..u64::MAX {
            thread::sleep(pause);
            let resident = resident_bytes().unwrap_or(0);
            let is_high = pressure.is_high_at(resident);
            // SAFETY: both functions may be called at any time from any thread.
            unsafe {
                if is_high || trimmed.elapsed() >= every {
                    // With a delay of zero, the allocator assumes that nothing is waiting to be purged, and skips the purge.
                    libmimalloc_sys::mi_option_set(mi_option_purge_delay, usual_delay);
                    libmimalloc_sys::mi_collect(true);
                    trimmed = Instant::now();
                }
                libmimalloc_sys::mi_option_set(mi_option_purge_delay, if is_high { 0 } else { usual_delay });
            }
            COLLECTION.store(if is_high { check } else { 0 }, Ordering::Relaxed);
            if let Some(budget) = BUDGET.get() {
                let purged = is_high.then(resident_bytes).flatten();
                budget
                    .set_unreserved(pressure.unreserved(purged, budget.used_bytes() as u64, pause) as usize);
            }
            let is_near = resident > before && resident + GROWTH_BYTES > pressure.high_bytes;
            pause = if is_near { WATCH_CLOSELY_EVERY } else { WATCH_EVERY.min(2 * pause) };
            before = resident;
        }
    };
    let thread = thread::Builder::new().name("quiver-trim".to_owned()).spawn(trim);
    thread.map(drop).map_err(|cause| Error::io("cannot start the thread that trims memory", cause))
}

/// Registers the budget whose caches and operators must release memory whenever the process outgrows its limit.
pub(crate) fn report_to(budget: &Arc<MemoryBudget>) {
    BUDGET.get_or_init(|| budget.clone());
}

fn avoid_huge_pages() {
    // mimalloc does not notice the flag below, and would only give back whole huge pages.
    // SAFETY: this sets a number.
    unsafe { libmimalloc_sys::mi_option_set_default(mi_option_arena_purge_min_size, PURGE_KILOBYTES_MIN) };
    // SAFETY: this sets a flag of the process. A kernel that refuses it leaves everything as it was.
    #[cfg(target_os = "linux")]
    unsafe {
        libc::prctl(
            libc::PR_SET_THP_DISABLE,
            1 as libc::c_ulong,
            0 as libc::c_ulong,
            0 as libc::c_ulong,
            0 as libc::c_ulong,
        );
    }
}

/// Decides whether the process has outgrown its limit. Two thresholds keep a size near the limit from changing the answer
/// every time.
struct Pressure {
    low_bytes: u64,
    high_bytes: u64,
    is_high: bool,
    empty_bytes: u64,
    unreserved_bytes: u64,
}

impl Pressure {
    fn new(limit_bytes: u64, empty_bytes: u64) -> Pressure {
        let low_bytes = limit_bytes.saturating_add(empty_bytes);
        let high_bytes = low_bytes.saturating_add(limit_bytes / 16);
        Pressure { low_bytes, high_bytes, is_high: false, empty_bytes, unreserved_bytes: 0 }
    }

    /// The memory to allow for besides the reservations. It is only measured just after a purge, because the resident size
    /// includes freed memory at other times.
    fn unreserved(&mut self, purged_bytes: Option<u64>, reserved_bytes: u64, elapsed: Duration) -> u64 {
        let measured = purged_bytes.unwrap_or(0).saturating_sub(self.empty_bytes + reserved_bytes);
        let faded = self.unreserved_bytes as f64 * (-elapsed.div_duration_f64(UNRESERVED_FADES)).exp();
        self.unreserved_bytes = measured.max(faded as u64);
        self.unreserved_bytes
    }

    fn is_high_at(&mut self, resident_bytes: u64) -> bool {
        self.is_high = resident_bytes > if self.is_high { self.low_bytes } else { self.high_bytes };
        self.is_high
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreserved_memory_is_measured_after_a_purge_and_then_fades() {
        let mut pressure = Pressure::new(1_000, 50);
        assert_eq!(pressure.unreserved(None, 900, WATCH_EVERY), 0);
        assert_eq!(pressure.unreserved(Some(1_250), 900, WATCH_EVERY), 300);
        assert_eq!(pressure.unreserved(None, 0, UNRESERVED_FADES), 110);
        assert_eq!(pressure.unreserved(None, 0, 10 * UNRESERVED_FADES), 0);
    }

    #[test]
    fn blocks_of_any_size_have_the_alignment_that_is_asked_for() {
        for (size, align) in (1..200).flat_map(|size| [1, 8, 16, 64].map(|align| (size, align))) {
            let layout = Layout::from_size_align(size, align).expect("a power of two");
            // SAFETY: the size is not zero, and each block is freed with its layout.
            unsafe {
                let blocks = [(); 3].map(|()| Allocator.alloc(layout));
                assert!(blocks.iter().all(|block| block.addr() % align == 0), "{layout:?}");
                blocks.into_iter().for_each(|block| Allocator.dealloc(block, layout));
            }
        }
    }

    #[test]
    fn pressure_begins_above_the_limit_and_ends_within_it() {
        let mut pressure = Pressure::new(1_600, 50);
        let answers = [1_700, 1_751, 1_700, 1_650, 1_700].map(|bytes| pressure.is_high_at(bytes));
        assert_eq!(answers, [false, true, true, false, false]);
    }
}
