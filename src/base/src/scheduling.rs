//! Gives the operating system's scheduler hints about which threads should run first when there is more work than CPUs.
//! If the system does not support or allow a hint, the thread keeps its current scheduling.

use std::cell::Cell;

/// The address space for the stack of a thread that may evaluate a statement's expressions, which are walked recursively.
/// The parser refuses a statement that needs more. Only the part that is used takes memory.
pub const STACK_BYTES: usize = 64 << 20;

/// The length of a thread's time slice: how long it may keep running while other threads that have woken up are waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turns {
    /// The system's default time slice.
    Usual,
    /// A long time slice. In return, threads with the default slice may preempt this thread as soon as they wake up. This is for
    /// writes that run concurrently with searches, because a write's fraction of a millisecond is longer than a whole search.
    /// The thread's share of CPU time does not change. Threads that it starts get the default slice.
    Long,
}

thread_local! {
    /// This thread's current time slice.
    static TURNS: Cell<Turns> = const { Cell::new(Turns::Usual) };
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, which may block this thread for a short time although it is async code, because the thread serves only a few
/// sessions.
pub fn with_blocking_allowed<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            MAY_BLOCK.set(self.0);
        }
    }
    let _restore = Restore(MAY_BLOCK.replace(true));
    work()
}

/// Whether this thread may block for a short time.
pub fn may_block() -> bool {
    MAY_BLOCK.get()
}

/// Lowers the priority of this thread and of the threads that it starts. This is for work that no client is waiting for.
pub fn yield_to_others() {
    system::set_nice();
}

/// Sets this thread's time slice. The call makes no system call if the thread already has that slice.
pub fn take_turns(turns: Turns) {
    if TURNS.replace(turns) != turns {
        system::set_turns(turns);
    }
}

#[cfg(target_os = "linux")]
mod system {
    use super::Turns;
    use std::mem;

    /// The long time slice, in nanoseconds. The scheduler's default is about 3 ms. Only EEVDF in Linux 6.12 and later supports a
    /// slice for an individual thread.
    pub(super) const LONG: u64 = 20_000_000;
    const USUAL: u64 = 0;
    /// The nice value of a low-priority thread, which gets a tenth of the CPU time of a competing thread at nice 0.
    const YIELDING: libc::c_int = 10;

    pub(super) fn set_nice() {
        // SAFETY: the call takes only three integers. The id 0 means this thread.
        unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, YIELDING) };
    }

    pub(super) fn set_turns(turns: Turns) {
        if let Some(mut attributes) = attributes() {
            attributes.sched_runtime = if turns == Turns::Long { LONG } else { USUAL };
            attributes.sched_flags |= libc::SCHED_FLAG_RESET_ON_FORK as u64;
            // SAFETY: the kernel reads only the structure, whose `size` field gives its length. The id 0 means this thread.
            unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
        }
    }

    /// This thread's scheduling attributes, if it has a time-sharing policy and not a real-time one.
    pub(super) fn attributes() -> Option<libc::sched_attr> {
        let size = size_of::<libc::sched_attr>() as u32;
        // SAFETY: the structure contains only integers, for which zero is a valid value.
        let mut attributes: libc::sched_attr = unsafe { mem::zeroed() };
        // SAFETY: the kernel writes at most `size` bytes, which is the size of the structure. The id 0 means this thread.
        let failed = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0) };
        let usual =
            [libc::SCHED_OTHER, libc::SCHED_BATCH].contains(&(attributes.sched_policy as libc::c_int));
        (failed == 0 && usual).then_some(attributes)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    pub(super) fn set_nice() {}

    pub(super) fn set_turns(_turns: super::Turns) {}
}

#[cfg(all(test, target_os = "linux"))]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    fn turns() -> u64 {
        system::attributes().unwrap().sched_runtime
    }

    #[test]
    fn long_turns_are_a_threads_own() {
        std::thread::spawn(|| {
            let usual = turns();
            take_turns(Turns::Long);
            // The value is zero on systems that have no time slices for individual threads.
            let long = turns();
            assert!(long == system::LONG || long == usual, "{long}");
            assert_eq!(std::thread::spawn(turns).join().unwrap(), usual);
            take_turns(Turns::Usual);
            assert_eq!(turns(), usual);
        })
        .join()
        .unwrap();
    }

    #[test]
    fn a_thread_that_yields_passes_it_on() {
        let nice = || system::attributes().unwrap().sched_nice;
        let passed_on = move || {
            yield_to_others();
            std::thread::spawn(nice).join().unwrap()
        };
        assert!(std::thread::spawn(passed_on).join().unwrap() >= 10);
    }
}
