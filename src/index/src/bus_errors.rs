//! A mapped file that something else has made shorter, or of which the disk cannot read a page: the system sends SIGBUS to whoever touches the page,
//! which would end the process. Here zeros take the place of what is missing, and the mapping remembers it: whoever has read asks afterwards.

use parking_lot::Mutex;
use std::ffi::{c_int, c_void};
use std::mem::{MaybeUninit, transmute};
use std::ptr;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering::SeqCst};

type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

/// Where a mapping lies. Never freed, as the signal handler may look at any time, but used again.
#[derive(Debug, Default)]
struct Slot {
    /// 0: it is free.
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
/// What was done about the signal before.
static PREVIOUS: AtomicPtr<libc::sigaction> = AtomicPtr::new(ptr::null_mut());

/// A mapping of a file whose pages may fail to come. Drop it before the mapping.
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

    /// Whether a page of it could not be read.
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
        // SAFETY: asks for a number.
        let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        PAGE_BYTES.store(usize::try_from(page_bytes).unwrap_or(4096), SeqCst);
        let previous = Box::leak(Box::new(MaybeUninit::<libc::sigaction>::zeroed())).as_mut_ptr();
        // SAFETY: zeros are a valid action: no flags, an empty mask.
        let mut action: libc::sigaction = unsafe { MaybeUninit::zeroed().assume_init() };
        action.sa_sigaction = on_bus_error as *const () as usize;
        // On the stack that each thread has for signals, as it may be a stack that has no room.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        // SAFETY: `previous` lives for ever, and is there for the handler before it is called.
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

/// Only what a signal handler may do: atomics and system calls.
extern "C" fn on_bus_error(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    HANDLING.fetch_add(1, SeqCst);
    // SAFETY: the system hands over a valid description.
    let is_ours = put_zeros(unsafe { (*info).si_addr() } as usize);
    HANDLING.fetch_sub(1, SeqCst);
    if !is_ours {
        pass_on(signal, info, context);
    }
}

/// From the page at `address` to the end of its mapping, if it is one that is watched.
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
            // SAFETY: takes the place of pages of a mapping that lives, since a thread is reading it, and is only read.
            let zeros = unsafe { libc::mmap(page as *mut c_void, end - page, libc::PROT_READ, flags, -1, 0) };
            return zeros != libc::MAP_FAILED;
        }
        next = slot.next.load(SeqCst);
    }
    false
}

/// To who was there before; by default the process ends when the same address is touched again.
fn pass_on(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: set once, before this handler was.
    let previous = unsafe { &*PREVIOUS.load(SeqCst) };
    match previous.sa_sigaction {
        libc::SIG_DFL | libc::SIG_IGN => {
            // SAFETY: sets what the system does.
            unsafe { libc::signal(signal, libc::SIG_DFL) };
        }
        handler if previous.sa_flags & libc::SA_SIGINFO != 0 => {
            // SAFETY: a handler with this flag takes these arguments.
            let handler = unsafe { transmute::<usize, Handler>(handler) };
            handler(signal, info, context);
        }
        handler => {
            // SAFETY: a handler without it takes the number only.
            let handler = unsafe { transmute::<usize, extern "C" fn(c_int)>(handler) };
            handler(signal);
        }
    }
}
