//! Handles SIGBUS in mapped files, so that a truncated file or an unreadable page does not end the process.
//!
//! The handler maps zeros over the missing pages and marks the mapping as damaged. Readers check that mark after reading.

use parking_lot::Mutex;
use std::ffi::{c_int, c_void};
use std::mem::{MaybeUninit, transmute};
use std::ptr;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering::SeqCst};

type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

/// The address range of a mapping. Slots are reused but never freed, because the signal handler may read them at any time.
#[derive(Debug, Default)]
struct Slot {
    /// The start address, or 0 if the slot is free.
    start: AtomicUsize,
    end: AtomicUsize,
    is_damaged: AtomicBool,
    next: AtomicPtr<Slot>,
}

static SLOTS: AtomicPtr<Slot> = AtomicPtr::new(ptr::null_mut());
static FREE: Mutex<Vec<&'static Slot>> = Mutex::new(Vec::new());
/// Threads that are in the signal handler.
static HANDLING: AtomicUsize = AtomicUsize::new(0);
static PAGE_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The action for SIGBUS before this handler was installed.
static PREVIOUS: AtomicPtr<libc::sigaction> = AtomicPtr::new(ptr::null_mut());

/// Registers a file mapping with the handler. It must be dropped before the mapping.
#[derive(Debug)]
pub(crate) struct Watched(&'static Slot);

impl Watched {
    /// Begins to watch `len` bytes at `start`.
    pub(crate) fn new(start: usize, len: usize) -> Watched {
        install();
        let slot = FREE.lock().pop().unwrap_or_else(|| {
            let slot: &'static Slot = Box::leak(Box::default());
            let mut first = SLOTS.load(SeqCst);
            loop {
                slot.next.store(first, SeqCst);
                let new = ptr::from_ref(slot).cast_mut();
                match SLOTS.compare_exchange(first, new, SeqCst, SeqCst) {
                    Ok(_) => return slot,
                    Err(other) => first = other,
                }
            }
        });
        slot.is_damaged.store(false, SeqCst);
        slot.end.store(start + len, SeqCst);
        slot.start.store(start, SeqCst);
        Watched(slot)
    }

    /// Whether a page of the mapping could not be read.
    pub(crate) fn is_damaged(&self) -> bool {
        self.0.is_damaged.load(SeqCst)
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.0.start.store(0, SeqCst);
        // A handler that has seen the old start must not see the end of the next mapping.
        while HANDLING.load(SeqCst) > 0 {
            std::thread::yield_now();
        }
        FREE.lock().push(self.0);
    }
}

fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        // SAFETY: the call only returns a number.
        let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        PAGE_BYTES.store(usize::try_from(page_bytes).unwrap_or(4096), SeqCst);
        let previous = Box::leak(Box::new(MaybeUninit::<libc::sigaction>::zeroed())).as_mut_ptr();
        // SAFETY: zeros are a valid action: no flags, an empty mask.
        let mut action: libc::sigaction = unsafe { MaybeUninit::zeroed().assume_init() };
        action.sa_sigaction = on_bus_error as *const () as usize;
        // The handler runs on the thread's alternate signal stack, because the fault may be a stack overflow.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        // SAFETY: `previous` is never freed, and is published before the handler is installed.
        let is_set = unsafe {
            libc::sigaction(libc::SIGBUS, ptr::null(), previous);
            PREVIOUS.store(previous, SeqCst);
            libc::sigaction(libc::SIGBUS, &raw const action, ptr::null_mut()) == 0
        };
        if !is_set {
            tracing::warn!(
                "storage: could not install the SIGBUS handler; the server will crash if a memory-mapped \
                 file is truncated or becomes unreadable"
            );
        }
    });
}

/// The signal handler. It uses only atomics and system calls, which are async-signal-safe.
extern "C" fn on_bus_error(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    HANDLING.fetch_add(1, SeqCst);
    // SAFETY: the kernel passes a valid `siginfo_t`.
    let is_ours = put_zeros(unsafe { (*info).si_addr() } as usize);
    HANDLING.fetch_sub(1, SeqCst);
    if !is_ours {
        pass_on(signal, info, context);
    }
}

/// Maps zeros from the page at `address` to the end of its mapping. Returns false if the mapping is not watched, or on failure.
fn put_zeros(address: usize) -> bool {
    let page_bytes = PAGE_BYTES.load(SeqCst);
    let mut next = SLOTS.load(SeqCst);
    // SAFETY: slots are never freed.
    while let Some(slot) = unsafe { next.as_ref() } {
        let (start, end) = (slot.start.load(SeqCst), slot.end.load(SeqCst));
        if start != 0 && (start..end.next_multiple_of(page_bytes)).contains(&address) {
            slot.is_damaged.store(true, SeqCst);
            let page = address / page_bytes * page_bytes;
            let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED | libc::MAP_NORESERVE;
            // SAFETY: this replaces pages of a read-only mapping, which is still alive because a thread is reading it.
            let zeros = unsafe { libc::mmap(page as *mut c_void, end - page, libc::PROT_READ, flags, -1, 0) };
            return zeros != libc::MAP_FAILED;
        }
        next = slot.next.load(SeqCst);
    }
    false
}

/// Forwards the signal to the previous handler. Without one, the process ends when the faulting access is retried.
fn pass_on(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: `PREVIOUS` is set once, before this handler is installed.
    let previous = unsafe { &*PREVIOUS.load(SeqCst) };
    match previous.sa_sigaction {
        libc::SIG_DFL | libc::SIG_IGN => {
            // SAFETY: this only restores the default action.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        handler if previous.sa_flags & libc::SA_SIGINFO != 0 => {
            // SAFETY: a handler with this flag takes these arguments.
            let handler = unsafe { transmute::<usize, Handler>(handler) };
            handler(signal, info, context);
        }
        handler => {
            // SAFETY: a handler without `SA_SIGINFO` takes only the signal number.
            let handler = unsafe { transmute::<usize, extern "C" fn(c_int)>(handler) };
            handler(signal);
        }
    }
}
