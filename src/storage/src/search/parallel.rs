//! Runs the pieces of a long search on helper threads. A search uses only as many helpers as there are idle CPUs, so that
//! concurrent searches do not compete for them.

use parking_lot::Mutex;
use quiver_base::Result;
use rayon::{ThreadPool, ThreadPoolBuilder};
use std::cell::Cell;
use std::num::NonZero;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The number of threads that are searching now.
static SEARCHING: AtomicUsize = AtomicUsize::new(0);

static CPUS: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get));

/// The pool of helper threads. Waking one takes a few microseconds, whereas starting one takes tens. It has more threads than
/// CPUs, so that a search never waits for another search's piece, and idle threads cost nothing. `None` if no threads can be
/// created.
static THREADS: LazyLock<Option<ThreadPool>> = LazyLock::new(|| {
    let builder = ThreadPoolBuilder::new().stack_size(quiver_base::STACK_BYTES).num_threads(2 * *CPUS);
    builder.thread_name(|number| format!("quiver-search-{number}")).build().ok()
});

/// A guard that counts its thread as searching until it is dropped.
#[derive(Debug)]
pub(super) struct Searching(());

impl Searching {
    pub(super) fn begin() -> Searching {
        SEARCHING.fetch_add(1, Ordering::Relaxed);
        Searching(())
    }
}

impl Drop for Searching {
    fn drop(&mut self) {
        SEARCHING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Whether the current thread is a helper, which is already counted as searching.
pub(super) fn is_helper() -> bool {
    rayon::current_thread_index().is_some()
}

thread_local!(static HAS_HELPERS: Cell<bool> = const { Cell::new(true) });

/// Makes this thread do all the work of its searches itself, so that its priority and its CPU time cover them.
pub fn search_without_helpers() {
    HAS_HELPERS.set(false);
}

/// The number of CPUs that no search uses and that may help this thread.
pub(super) fn idle() -> usize {
    if !HAS_HELPERS.get() {
        return 0;
    }
    CPUS.saturating_sub(SEARCHING.load(Ordering::Relaxed))
}

/// Runs pieces of work in parallel, on this thread and on one helper for each idle CPU. The results are in the order of the
/// pieces.
pub fn side_by_side<T: Send>(pieces: usize, work: impl Fn(usize) -> Result<T> + Sync) -> Result<Vec<T>> {
    on_threads(idle().min(pieces.saturating_sub(1)), pieces, work)
}

/// As [`side_by_side`], but other threads help only if the first piece shows that the rest takes long. A helper spins for some
/// hundred microseconds before it sleeps again.
pub(super) fn side_by_side_if_long<T: Send>(
    pieces: usize,
    work: impl Fn(usize) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    const LONG: Duration = Duration::from_millis(1);
    let Some(rest) = pieces.checked_sub(1) else { return Ok(Vec::new()) };
    let (begun, mut done) = (Instant::now(), Vec::with_capacity(pieces));
    done.push(work(0)?);
    let is_long = begun.elapsed().mul_f64(rest as f64) >= LONG;
    let helpers = if is_long { idle().min(rest.saturating_sub(1)) } else { 0 };
    done.extend(on_threads(helpers, rest, |piece| work(piece + 1))?);
    Ok(done)
}

fn on_threads<T: Send>(
    helpers: usize,
    pieces: usize,
    work: impl Fn(usize) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    if helpers == 0 {
        return (0..pieces).map(work).collect();
    }
    // A helper runs the pieces itself, because it would pick up another search's piece while it waited in the pool.
    let Some(threads) = THREADS.as_ref().filter(|_| !is_helper()) else {
        return (0..pieces).map(work).collect();
    };
    let next = AtomicUsize::new(0);
    let take = || -> Result<Vec<(usize, T)>> {
        let mut done = Vec::new();
        loop {
            let piece = next.fetch_add(1, Ordering::Relaxed);
            if piece >= pieces {
                return Ok(done);
            }
            done.push((piece, work(piece)?));
        }
    };
    let helped = Mutex::new(Vec::with_capacity(helpers));
    let own = threads.in_place_scope(|scope| {
        for _ in 0..helpers {
            let searching = Searching::begin();
            scope.spawn(|_| {
                let _searching = searching;
                let found = take();
                helped.lock().push(found);
            });
        }
        take()
    });
    let mut done = own?;
    for found in helped.into_inner() {
        done.extend(found?);
    }
    done.sort_unstable_by_key(|(piece, _)| *piece);
    Ok(done.into_iter().map(|(_, result)| result).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use quiver_base::Error;

    #[test]
    fn results_come_in_order_and_errors_come_out() {
        for helpers in 0..4 {
            let squares = on_threads(helpers, 100, |piece| Ok(piece * piece)).unwrap();
            assert_eq!(squares, (0..100).map(|piece| piece * piece).collect::<Vec<_>>());
            let failed = on_threads(helpers, 10, |piece| match piece {
                7 => Err(Error::internal("seven")),
                other => Ok(other),
            });
            assert_eq!(failed.unwrap_err().message(), "seven");
            assert!(on_threads::<usize>(helpers, 0, Ok).unwrap().is_empty());
        }
    }

    #[test]
    fn a_panic_of_a_helper_is_one_of_the_search() {
        let panicked = std::panic::catch_unwind(|| {
            on_threads(2, 8, |piece| {
                std::thread::sleep(Duration::from_millis(1));
                assert_ne!(piece, 5, "five");
                Ok(piece)
            })
        });
        assert!(panicked.is_err());
    }
}
