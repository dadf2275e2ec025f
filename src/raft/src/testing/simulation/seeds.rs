//! Runs one simulation with many seeds on all CPUs, and prints how to repeat a seed that fails.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use parking_lot::Mutex;
use quiver_base::yield_to_others;

/// A long run has this many times the usual number of seeds.
const LONG_FACTOR: u64 = 3;
/// The usual number of seeds is divided by this for a run that has to fit into the time of CI.
const SHORT_DIVISOR: u64 = 3;

/// Runs `usual` seeds, the seeds in `QUIVER_SEEDS` (`500` or `500..900`), or only the seed `QUIVER_SEED`. Panics if a run panics.
/// A long run (`QUIVER_LONG=1`) begins at `QUIVER_SEED` instead, and CI (`QUIVER_SKIP_SLOW=1`) runs a share of the usual seeds.
pub fn run_seeds(usual: u64, run: impl Fn(u64) + Sync) {
    let number = |text: &str| text.parse::<u64>().unwrap();
    let seeds = match (std::env::var("QUIVER_SEED"), std::env::var("QUIVER_SEEDS")) {
        (Ok(first), _) if std::env::var("QUIVER_LONG").is_ok_and(|it| it == "1") => {
            number(&first)..number(&first) + usual * LONG_FACTOR
        }
        (Ok(one), _) => number(&one)..number(&one) + 1,
        (_, Ok(many)) => match many.split_once("..") {
            Some((from, to)) => number(from)..number(to),
            None => 0..number(&many),
        },
        _ if std::env::var("QUIVER_SKIP_SLOW").is_ok_and(|it| it == "1") => 0..usual.div_ceil(SHORT_DIVISOR),
        _ => 0..usual,
    };
    if let Some((seed, panic)) = first_failure(seeds, run) {
        let package = std::env::var("CARGO_PKG_NAME").unwrap_or_default();
        let thread = thread::current();
        let test = thread.name().unwrap_or_default();
        eprintln!("seed {seed} fails. Once more: QUIVER_SEED={seed} cargo test -p {package} {test}");
        resume_unwind(panic);
    }
}

/// The lowest seed for which `run` panics.
pub fn find_failure(seeds: std::ops::Range<u64>, run: impl Fn(u64) + Sync) -> Option<u64> {
    first_failure(seeds, run).map(|(seed, _)| seed)
}

type Panic = Box<dyn std::any::Any + Send>;

fn first_failure(seeds: std::ops::Range<u64>, run: impl Fn(u64) + Sync) -> Option<(u64, Panic)> {
    let next = AtomicU64::new(seeds.start);
    let failed: Mutex<Option<(u64, Panic)>> = Mutex::new(None);
    let work = || {
        // Other tests measure real time.
        yield_to_others();
        // Seeds are handed out in order, so no seed below a failing one is skipped.
        while failed.lock().is_none() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(seed))) {
                let mut failed = failed.lock();
                if failed.as_ref().is_none_or(|(lowest, _)| seed < *lowest) {
                    *failed = Some((seed, panic));
                }
            }
        }
    };
    let threads = thread::available_parallelism().map_or(1, |threads| threads.get());
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    failed.into_inner()
}
