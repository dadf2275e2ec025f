//! The threads that run connections. A connection stays on its thread, so that a message wakes only one thread and the OS
//! scheduler shares the CPUs among sessions. Tasks that statements spawn run on the server's runtime.

use parking_lot::Mutex;
use quiver_base::{Error, Result};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::runtime::{Builder, Handle, Runtime};

/// Every connection gets its own thread until there are this many threads per CPU.
const THREADS_PER_CPU: usize = 32;
/// The factor by which the limit grows while all threads are busy, so that a cancel request still gets through.
const SPARE_THREADS: usize = 2;

/// A server's connection threads, created on demand.
#[derive(Debug)]
pub(crate) struct ConnectionThreads {
    threads: Mutex<Vec<ConnectionThread>>,
    threads_max: usize,
    server: Handle,
}

/// A runtime with one thread.
#[derive(Debug)]
struct ConnectionThread {
    /// `None` only during drop.
    runtime: Option<Runtime>,
    state: Arc<ThreadState>,
}

#[derive(Debug, Default)]
struct ThreadState {
    connections: AtomicUsize,
    /// Whether a session is computing on the thread.
    busy: AtomicBool,
}

/// A connection's slot on a thread, released on drop.
#[derive(Debug)]
pub(crate) struct ThreadSlot {
    /// Where to start a connection's task.
    pub(crate) thread: Handle,
    server: Handle,
    state: Arc<ThreadState>,
}

impl ConnectionThreads {
    /// Creates an empty pool. Must be called on the server's runtime.
    pub(crate) fn new() -> ConnectionThreads {
        let cpus = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
        let threads_max = cpus * THREADS_PER_CPU;
        ConnectionThreads { threads: Mutex::default(), threads_max, server: Handle::current() }
    }

    /// Takes a slot on the thread with the fewest connections, preferring threads that are not busy.
    pub(crate) fn place(&self) -> Result<ThreadSlot> {
        let mut threads = self.threads.lock();
        let is_room = match threads.iter().all(|thread| thread.is_busy()) {
            true => threads.len() < self.threads_max * SPARE_THREADS,
            false => threads.len() < self.threads_max,
        };
        if is_room && threads.iter().all(|thread| thread.connections() > 0 || thread.is_busy()) {
            threads.push(ConnectionThread::start()?);
        }
        let least = threads.iter().min_by_key(|thread| (thread.is_busy(), thread.connections()));
        let place = least.and_then(|thread| {
            thread.state.connections.fetch_add(1, Ordering::Relaxed);
            Some(ThreadSlot {
                thread: thread.runtime.as_ref()?.handle().clone(),
                server: self.server.clone(),
                state: thread.state.clone(),
            })
        });
        place.ok_or_else(|| Error::internal("no thread is available for the connection"))
    }
}

impl ConnectionThread {
    fn start() -> Result<ConnectionThread> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("quiver-session")
            .thread_stack_size(quiver_base::STACK_BYTES)
            .enable_io()
            .build()
            .map_err(|cause| Error::io("cannot start a thread for connections", cause))?;
        Ok(ConnectionThread { runtime: Some(runtime), state: Arc::default() })
    }

    fn connections(&self) -> usize {
        self.state.connections.load(Ordering::Relaxed)
    }

    fn is_busy(&self) -> bool {
        self.state.busy.load(Ordering::Relaxed)
    }
}

impl Drop for ConnectionThread {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Servers are dropped in async contexts, where blocking on the shutdown is not allowed.
            runtime.shutdown_background();
        }
    }
}

impl ThreadSlot {
    /// A future that runs on the thread and starts tasks and timers on the server's runtime.
    pub(crate) fn within<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        Within { server: self.server.clone(), state: self.state.clone(), future: Box::pin(future) }
    }
}

impl Drop for ThreadSlot {
    fn drop(&mut self) {
        self.state.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Marks a thread as busy until dropped, which also happens if the session panics.
struct Computing<'a>(&'a ThreadState);

impl Computing<'_> {
    fn begin(state: &ThreadState) -> Computing<'_> {
        state.busy.store(true, Ordering::Relaxed);
        Computing(state)
    }
}

impl Drop for Computing<'_> {
    fn drop(&mut self) {
        self.0.busy.store(false, Ordering::Relaxed);
    }
}

struct Within<F> {
    server: Handle,
    state: Arc<ThreadState>,
    future: Pin<Box<F>>,
}

impl<F: Future> Future for Within<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let server = self.server.clone();
        let _entered = server.enter();
        let state = self.state.clone();
        let _computing = Computing::begin(&state);
        // This is not set once for the thread, because `block_in_place` moves the sessions to a thread of the server's pool.
        quiver_base::with_blocking_allowed(|| self.future.as_mut().poll(cx))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn connections_spread_and_their_tasks_go_to_the_server() {
        let threads = ConnectionThreads { threads_max: 2, ..ConnectionThreads::new() };
        let places: Vec<ThreadSlot> = (0..4).map(|_| threads.place().unwrap()).collect();
        assert_eq!(
            threads.threads.lock().iter().map(ConnectionThread::connections).collect::<Vec<_>>(),
            [2, 2]
        );
        let mut seen = HashSet::new();
        for place in &places {
            let here = || (std::thread::current().id(), std::thread::current().name().map(str::to_owned));
            let both =
                place.within(async move { (here(), tokio::spawn(async move { here() }).await.unwrap()) });
            let (thread, task) = place.thread.spawn(both).await.unwrap();
            assert_eq!(thread.1.as_deref(), Some("quiver-session"));
            assert_ne!(task.1.as_deref(), Some("quiver-session"));
            seen.insert(thread.0);
        }
        assert_eq!(seen.len(), 2);
        drop(places);
        assert_eq!(
            threads.threads.lock().iter().map(ConnectionThread::connections).collect::<Vec<_>>(),
            [0, 0]
        );
        threads.place().unwrap();
        assert_eq!(threads.threads.lock().len(), 2, "an empty thread is used again");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nobody_is_put_behind_a_session_that_computes() {
        let threads = ConnectionThreads { threads_max: 1, ..ConnectionThreads::new() };
        let first = threads.place().unwrap();
        let (begun, waits) = std::sync::mpsc::channel();
        let (ends, end) = std::sync::mpsc::channel::<()>();
        let computes = first.within(async move {
            begun.send(()).unwrap();
            end.recv().unwrap();
        });
        let task = first.thread.spawn(computes);
        waits.recv().unwrap();
        let second = threads.place().unwrap();
        assert_eq!(second.thread.spawn(second.within(async { 7 })).await.unwrap(), 7);
        ends.send(()).unwrap();
        task.await.unwrap();
        assert_eq!(threads.threads.lock().len(), 2);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_blocks_may_say_so_on_a_thread() {
        let threads = ConnectionThreads::new();
        let place = threads.place().unwrap();
        let blocked = place.within(async { tokio::task::block_in_place(|| 7) });
        assert_eq!(place.thread.spawn(blocked).await.unwrap(), 7);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_session_may_block_on_the_thread_that_takes_over() {
        let threads = ConnectionThreads::new();
        let place = threads.place().unwrap();
        let (begun, waits) = std::sync::mpsc::channel();
        let (ends, end) = std::sync::mpsc::channel::<()>();
        let blocked = place.thread.spawn(place.within(async move {
            tokio::task::block_in_place(move || {
                begun.send(()).unwrap();
                end.recv().unwrap();
            });
        }));
        waits.recv().unwrap();
        assert!(place.thread.spawn(place.within(async { quiver_base::may_block() })).await.unwrap());
        ends.send(()).unwrap();
        blocked.await.unwrap();
    }
}
