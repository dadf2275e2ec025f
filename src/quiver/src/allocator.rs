//! The allocator of the process, and giving back to the system what is no longer used. Knows nothing of who allocates.

use mimalloc::MiMalloc;
use quiver_base::{Error, Result};
use std::alloc::{GlobalAlloc, Layout};
use std::thread;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// mimalloc, entered by its shortest path where the alignment is that of a word. Its crate always asks for an alignment.
struct Allocator;

// SAFETY: every block of mimalloc is aligned to a word, and any of its functions takes a block that another has given out.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on, here and below.
        unsafe {
            match layout.align() <= size_of::<usize>() {
                true => libmimalloc_sys::mi_malloc(layout.size()).cast(),
                false => MiMalloc.alloc(layout),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see `alloc`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: see `alloc`.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: see `alloc`.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

/// Freed memory is kept for a millisecond for each of these bytes of the memory limit, so that it stays a small part of the limit.
const LIMIT_BYTES_PER_MS: usize = 400_000;
const TRIM_EVERY_MS_MAX: usize = 10_000;

/// mimalloc's `mi_option_purge_delay`, in milliseconds, for which its crate has no name.
const PURGE_DELAY: libmimalloc_sys::mi_option_t = 15;

/// Gives freed memory back at intervals, for as long as the process lives. The allocator does so only where memory is asked for
/// again: an idle server would keep what its start, a load or an index build had used. The allocator's own purge is put off:
/// while rows arrive, it would give back memory that the system then has to clear anew.
pub(crate) fn trim_in_background(memory_limit_bytes: usize) -> Result<()> {
    let every =
        Duration::from_millis((memory_limit_bytes / LIMIT_BYTES_PER_MS).min(TRIM_EVERY_MS_MAX) as u64);
    // SAFETY: sets a number, unless the environment has.
    unsafe { libmimalloc_sys::mi_option_set_default(PURGE_DELAY, 2 * every.as_millis() as libc::c_long) };
    let trim = move || {
        loop {
            thread::sleep(every);
            // SAFETY: may be called at any time from any thread.
            unsafe { libmimalloc_sys::mi_collect(true) };
        }
    };
    let thread = thread::Builder::new().name("quiver-trim".to_owned()).spawn(trim);
    thread.map(drop).map_err(|cause| Error::io("cannot start the thread that trims memory", cause))
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn the_number_of_the_option_is_that_of_the_purge_delay() {
        // SAFETY: reads and sets numbers. The neighbours have other values, the delay is the only one of a second.
        unsafe {
            assert_eq!(libmimalloc_sys::mi_option_get(PURGE_DELAY), 1_000);
        }
    }
}
