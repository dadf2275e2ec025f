//! Keeps the small blocks that a thread has just freed, and hands out the most recent one first.
//!
//! mimalloc reuses a freed block only after all other free blocks of its page. A short statement would thus write to other
//! cache lines at each execution, and to lines that a search has evicted in the meantime.

use std::alloc::Layout;
use std::cell::Cell;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, Ordering};

/// The sizes of cached blocks are multiples of this.
const STEP_BYTES: usize = 16;
const CLASSES: usize = 32;
/// The maximum number of cached blocks of one size. A thread keeps at most 132 kB.
const BLOCKS_MAX: u8 = 16;

static IS_ENABLED: AtomicBool = AtomicBool::new(false);

struct Cache {
    /// The first word of each block points to the next one of its size.
    heads: [Cell<*mut u8>; CLASSES],
    /// The number of blocks that each list can still take. It is zero before the cache is opened and after it is closed.
    room: [Cell<u8>; CLASSES],
    was_opened: Cell<bool>,
}

/// Closes the cache when its thread ends. The cache itself has no destructor, so that other destructors can still consult it.
struct Closer;

impl Drop for Closer {
    fn drop(&mut self) {
        release();
        CACHE.with(|cache| cache.room.iter().for_each(|room| room.set(0)));
    }
}

thread_local! {
    static CACHE: Cache = const {
        Cache {
            heads: [const { Cell::new(null_mut()) }; CLASSES],
            room: [const { Cell::new(0) }; CLASSES],
            was_opened: Cell::new(false),
        }
    };
    static CLOSER: Closer = const { Closer };
}

/// Lets all threads cache blocks from now on.
pub(super) fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

/// The size to allocate, so that the block can later serve any request of its class.
#[inline(always)]
pub(super) fn block_size(size: usize) -> usize {
    (size + STEP_BYTES - 1) & !(STEP_BYTES - 1)
}

#[inline(always)]
fn class_of(layout: Layout) -> Option<usize> {
    let class = layout.size().wrapping_sub(1) / STEP_BYTES;
    (class < CLASSES && layout.align() <= size_of::<usize>()).then_some(class)
}

/// Takes the most recently freed block that fits a layout.
#[inline(always)]
pub(super) fn take(layout: Layout) -> Option<*mut u8> {
    let class = class_of(layout)?;
    CACHE.with(|cache| cache.pop(class))
}

/// Keeps a freed block, or returns false.
///
/// # Safety
/// The block must come from mimalloc, have the [`block_size`] of its layout, and not be used again by the caller if it is kept.
#[inline(always)]
pub(super) unsafe fn keep(block: *mut u8, layout: Layout) -> bool {
    let Some(class) = class_of(layout) else { return false };
    CACHE.with(|cache| {
        let Some(room) = cache.room[class].get().checked_sub(1) else {
            if !cache.was_opened.get() && IS_ENABLED.load(Ordering::Relaxed) {
                cache.open();
            }
            return false;
        };
        cache.room[class].set(room);
        // SAFETY: the block is ours now, and every block of mimalloc is aligned to a word.
        unsafe { block.cast::<*mut u8>().write(cache.heads[class].replace(block)) };
        true
    })
}

/// Returns this thread's blocks to mimalloc.
pub(super) fn release() {
    for class in 0..CLASSES {
        while let Some(block) = CACHE.with(|cache| cache.pop(class)) {
            // SAFETY: `keep` accepts only unused blocks of mimalloc.
            unsafe { libmimalloc_sys::mi_free(block.cast()) };
        }
    }
}

impl Cache {
    #[inline(always)]
    fn pop(&self, class: usize) -> Option<*mut u8> {
        let block = Some(self.heads[class].get()).filter(|block| !block.is_null())?;
        // SAFETY: `keep` has written the link.
        self.heads[class].set(unsafe { block.cast::<*mut u8>().read() });
        self.room[class].set(self.room[class].get() + 1);
        Some(block)
    }

    #[cold]
    fn open(&self) {
        self.was_opened.set(true);
        if CLOSER.try_with(|_| ()).is_ok() {
            self.room.iter().for_each(|room| room.set(BLOCKS_MAX));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hint::black_box;

    #[test]
    fn a_freed_block_serves_the_largest_size_of_its_class() {
        enable();
        drop(black_box(Box::new(0_u8)));
        for size in 1..=CLASSES * STEP_BYTES {
            let mut grown = black_box(Vec::<u8>::with_capacity(1));
            grown.reserve_exact(size);
            for freed in [vec![1; size], vec![0; size], grown] {
                release();
                let address = freed.as_ptr().addr();
                drop(black_box(freed));
                let reused = black_box(Vec::<u8>::with_capacity(block_size(size)));
                assert_eq!(reused.as_ptr().addr(), address);
                // SAFETY: mimalloc has allocated the block, and it is still in use.
                assert!(
                    unsafe { libmimalloc_sys::mi_usable_size(reused.as_ptr().cast()) } >= reused.capacity()
                );
            }
        }
    }
}
