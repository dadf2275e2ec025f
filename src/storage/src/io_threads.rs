//! Threads that wait for a remote store or a disk. They use little CPU, so their number does not depend on the idle CPUs.

use parking_lot::Mutex;
use quiver_base::{Result, STACK_BYTES, interrupt_flag, interruptible};
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::Builder;
use tokio::sync::Semaphore;

/// The limits on helper threads: for all calls of [`overlapped`] together, and for a single call.
static HELPERS: Semaphore = Semaphore::const_new(64);
const HELPERS_PER_CALL: usize = 15;
/// The jobs that may wait in a [`BackgroundQueue`].
const WAITING_MAX: usize = 1024;

/// Runs pieces of work concurrently, so that they wait for their round trips together. The results are in the order of the
/// pieces.
pub(crate) fn overlapped<T: Send>(pieces: usize, work: impl Fn(usize) -> Result<T> + Sync) -> Result<Vec<T>> {
    let (next, flag) = (AtomicUsize::new(0), interrupt_flag());
    let take = &|| -> Result<Vec<(usize, T)>> {
        let taken =
            std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|at| *at < pieces);
        interruptible(flag.clone(), || taken.map(|at| Ok((at, work(at)?))).collect())
    };
    std::thread::scope(|scope| {
        let spawn = |_| {
            let permit = HELPERS.try_acquire().ok()?;
            let thread = Builder::new().name("quiver-fetch".to_owned()).stack_size(STACK_BYTES);
            Some((thread.spawn_scoped(scope, take).ok()?, permit))
        };
        let helpers: Vec<_> = (1..pieces).take(HELPERS_PER_CALL).map_while(spawn).collect();
        let mut done = take()?;
        for (helper, _permit) in helpers {
            done.extend(helper.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        }
        done.sort_unstable_by_key(|(at, _)| *at);
        Ok(done.into_iter().map(|(_, result)| result).collect())
    })
}

/// Optional jobs that run one after another, on a thread that exists only while there are any.
#[derive(Default)]
pub(crate) struct BackgroundQueue(Arc<Mutex<Waiting>>);

quiver_base::opaque_debug!(BackgroundQueue);

#[derive(Default)]
struct Waiting {
    jobs: VecDeque<Box<dyn FnOnce() + Send>>,
    has_thread: bool,
}

impl BackgroundQueue {
    /// Adds a job, or drops it if the queue is full.
    pub(crate) fn push(&self, job: impl FnOnce() + Send + 'static) {
        let mut waiting = self.0.lock();
        if waiting.jobs.len() < WAITING_MAX {
            waiting.jobs.push_back(Box::new(job));
        }
        if !waiting.has_thread {
            let queue = BackgroundQueue(self.0.clone());
            waiting.has_thread =
                Builder::new().name("quiver-cache".to_owned()).spawn(move || queue.drain()).is_ok();
        }
    }

    fn drain(&self) {
        let next = || {
            let mut waiting = self.0.lock();
            waiting.has_thread = !waiting.jobs.is_empty();
            waiting.jobs.pop_front()
        };
        while let Some(job) = next() {
            // The panic hook has logged it, and the later jobs still have to run.
            drop(catch_unwind(AssertUnwindSafe(job)));
        }
    }
}
