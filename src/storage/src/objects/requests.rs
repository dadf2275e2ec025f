//! Runs requests to a remote store. Each attempt has a deadline, and transient failures are retried with exponential backoff
//! while the caller still waits. Requests run on a small runtime of their own, so that a blocked worker of another runtime cannot
//! stop them.

use super::answers::{explain, for_clients};
use futures::future::{Either, select};
use object_store::ObjectStore;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::path::Path as StorePath;
use quiver_base::{Error, Result, SqlState};
use std::cell::RefCell;
use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

/// The approximate length of the first pause. Each further pause is twice as long, up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A warning is logged once a request has been failing for this long.
const QUIET: Duration = Duration::from_secs(2);
/// How often a waiting thread checks for cancellation.
const LOOK: Duration = Duration::from_millis(50);
/// A small read that has not ended after this time is sent a second time.
const HEDGE_AFTER: Duration = Duration::from_secs(1);
/// Limits the hedged requests of the process, so that they add little load to a store that is slow as a whole.
static HEDGES: Semaphore = Semaphore::const_new(8);

/// A remote store that supports multipart uploads, so that a single part can be retried, and paginated listings.
pub trait RemoteObjects: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> RemoteObjects for T {}

/// How long a request is retried. It is given up only when both limits have been reached.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// The minimum number of attempts, however long they take. With an unresponsive server, one attempt can use up all of `time`.
    pub(super) tries_min: u32,
    /// How long retries continue after the start of the first attempt.
    pub(super) time: Duration,
}

thread_local! {
    static CANCEL: RefCell<Option<Arc<AtomicBool>>> = const { RefCell::new(None) };
}

/// Runs `work` so that the requests of this thread fail with 57014 soon after `cancel` is set. Without cancellation, requests to
/// a failing server are retried for minutes.
pub fn until_cancelled<T>(cancel: Option<Arc<AtomicBool>>, work: impl FnOnce() -> T) -> T {
    struct Restore(Option<Arc<AtomicBool>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            CANCEL.set(self.0.take());
        }
    }
    let _restore = Restore(CANCEL.replace(cancel));
    work()
}

/// Whether the job or the statement that this thread works for has been cancelled.
pub fn is_cancelled() -> bool {
    cancel().is_some_and(|cancel| cancel.load(Ordering::Acquire))
}

/// The cancellation flag of this thread's requests, which can be passed to helper threads. It belongs to the current job, or else
/// to the current statement.
pub(super) fn cancel() -> Option<Arc<AtomicBool>> {
    CANCEL.with_borrow(Clone::clone).or_else(quiver_base::interrupt_flag)
}

/// A request in progress. Dropping it stops the request.
pub(super) struct Running<T> {
    task: AbortHandle,
    answer: Receiver<Result<T>>,
}

impl<T> Running<T> {
    pub(super) fn has_ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The runtime on which requests run, and the flag that shuts them down.
pub(super) struct Requests {
    /// `Drop` takes the runtime out and shuts it down in the background, because a worker of another runtime must not drop it in
    /// the usual way.
    runtime: Option<Runtime>,
    closed: AtomicBool,
}

impl Drop for Requests {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Requests {
    pub(super) fn new() -> Result<Requests> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name("objects")
            .enable_all()
            .build()
            .map_err(|e| Error::io("starting the threads of the object store", e))?;
        Ok(Requests { runtime: Some(runtime), closed: AtomicBool::new(false) })
    }

    /// Makes all requests that callers are waiting for fail. Later requests fail immediately.
    pub(super) fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    /// The error to return if the store has been closed or the caller has been cancelled.
    fn stopped(&self, cancel: Option<&Arc<AtomicBool>>) -> Option<Error> {
        if self.closed.load(Ordering::Acquire) {
            return Some(Error::new(SqlState::ADMIN_SHUTDOWN, "the object store is closed"));
        }
        let is_cancelled = cancel.is_some_and(|cancel| cancel.load(Ordering::Acquire));
        is_cancelled.then(|| Error::new(SqlState::QUERY_CANCELED, "background job was cancelled"))
    }

    /// Runs a request, and blocks until it finishes, the caller is cancelled, or the store is closed.
    pub(super) fn wait<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.wait_for(&self.start(request)?)
    }

    /// Starts a request, unless the caller is cancelled already.
    pub(super) fn start<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<Running<T>> {
        if let Some(error) = self.stopped(cancel().as_ref()) {
            return Err(error);
        }
        let (sender, answer) = sync_channel(1);
        let task = self.runtime()?.spawn(async move {
            let _ = sender.send(request.await);
        });
        Ok(Running { task: task.abort_handle(), answer })
    }

    /// Blocks until a request has ended or the caller is cancelled. In the second case the request goes on.
    pub(super) fn wait_for<T>(&self, request: &Running<T>) -> Result<T> {
        let cancel = cancel();
        loop {
            match request.answer.recv_timeout(LOOK) {
                Ok(answer) => return answer,
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::internal("a request to the object store panicked"));
                }
                Err(RecvTimeoutError::Timeout) => {}
            }
            if let Some(error) = self.stopped(cancel.as_ref()) {
                return Err(error);
            }
        }
    }

    /// Runs a task in the background, without waiting for its result.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        drop(self.runtime()?.spawn(work));
        Ok(())
    }

    fn runtime(&self) -> Result<&Runtime> {
        self.runtime.as_ref().ok_or_else(|| Error::internal("the object store is closed"))
    }
}

/// The target of a request, with its deadline and retry policy.
#[derive(Clone)]
pub(super) struct RequestTarget {
    pub(super) store: Arc<dyn RemoteObjects>,
    pub(super) at: StorePath,
    /// The operation as error messages name it, such as "reading".
    pub(super) doing: &'static str,
    /// The object's path as the caller knows it, for error messages.
    pub(super) path: String,
    /// The deadline of one attempt.
    pub(super) timeout: Duration,
    pub(super) patience: Patience,
    /// Whether a refusal is reported without its details, because any client may get the error.
    pub(super) hides_refusal: bool,
}

impl RequestTarget {
    /// Multiplies the deadline by `count`.
    pub(super) fn with_timeouts(self, count: u32) -> RequestTarget {
        RequestTarget { timeout: self.timeout * count, ..self }
    }

    /// Runs the request with retries, until it succeeds, fails permanently, or runs out of time.
    pub(super) async fn answer<T, F>(
        self,
        request: impl Fn(Arc<dyn RemoteObjects>, StorePath) -> F + Send,
    ) -> Result<T>
    where
        F: Future<Output = object_store::Result<T>> + Send,
    {
        let mut pauses = Pauses::new(self.patience);
        loop {
            let attempt = request(self.store.clone(), self.at.clone());
            let error = match crate::counters::counted(tokio::time::timeout(self.timeout, attempt).await) {
                Ok(Ok(done)) => return Ok(done),
                Ok(Err(error)) => {
                    let failed = explain(self.doing, &self.path, error);
                    if !failed.passes {
                        return Err(if self.hides_refusal {
                            for_clients(failed.error)
                        } else {
                            failed.error
                        });
                    }
                    failed.error
                }
                Err(_) => self.failed(&format_args!("no response within {} s", self.timeout.as_secs_f32())),
            };
            let Some(pause) = pauses.next() else { return Err(error) };
            if pauses.is_worth_telling() {
                tracing::warn!(%error, "object store: a request failed; retrying");
            } else {
                tracing::debug!(%error, "trying again");
            }
            tokio::time::sleep(pause).await;
        }
    }

    pub(super) fn failed(&self, why: &dyn fmt::Display) -> Error {
        Error::new(SqlState::IO_ERROR, format!("{} object \"{}\": {why}", self.doing, self.path))
    }
}

/// Runs a hedged request and returns the first response. The second request is sent only if the first is slow.
pub(super) async fn hedged<F: Future>(first: F, second: F) -> F::Output {
    let second = async {
        tokio::time::sleep(HEDGE_AFTER).await;
        let _turn = HEDGES.acquire().await;
        second.await
    };
    match select(pin!(first), pin!(second)).await {
        Either::Left((answer, _)) | Either::Right((answer, _)) => answer,
    }
}

/// The backoff between the attempts of a request.
struct Pauses {
    patience: Patience,
    began: Instant,
    tries: u32,
    next: Duration,
    told: bool,
}

impl Pauses {
    fn new(patience: Patience) -> Pauses {
        Pauses { patience, began: Instant::now(), tries: 0, next: PAUSE_MIN, told: false }
    }

    /// The next pause, or `None` if the request should be given up. The pause is a random 50 to 100 % of its nominal length, so
    /// that requests which failed together are not retried together.
    fn next(&mut self) -> Option<Duration> {
        self.tries += 1;
        if self.tries >= self.patience.tries_min && self.began.elapsed() >= self.patience.time {
            return None;
        }
        let pause = self.next.mul_f64(rand::random_range(0.5..=1.0));
        self.next = (self.next * 2).min(PAUSE_MAX);
        Some(pause)
    }

    /// Whether to log a warning now. Returns true at most once for a request.
    fn is_worth_telling(&mut self) -> bool {
        !self.told && self.began.elapsed() >= QUIET && {
            self.told = true;
            true
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_a_bound_and_end() {
        let mut pauses = Pauses::new(Patience { tries_min: 3, time: Duration::from_secs(60) });
        let all: Vec<Duration> = (0..12).map(|_| pauses.next().unwrap()).collect();
        assert!(all[0] >= PAUSE_MIN / 2 && all[0] <= PAUSE_MIN, "{all:?}");
        assert!(all[3] >= PAUSE_MIN * 4 && all[11] >= PAUSE_MAX / 2 && all[11] <= PAUSE_MAX, "{all:?}");
        let mut pauses = Pauses::new(Patience { tries_min: 3, time: Duration::ZERO });
        assert!(pauses.next().is_some() && pauses.next().is_some() && pauses.next().is_none());
    }

    #[test]
    fn whoever_waits_can_stop() {
        let requests = Arc::new(Requests::new().unwrap());
        let cancel = Arc::new(AtomicBool::new(false));
        let waiting = std::thread::spawn({
            let (requests, cancel) = (requests.clone(), cancel.clone());
            move || until_cancelled(Some(cancel), || requests.wait::<()>(std::future::pending()))
        });
        let other = std::thread::spawn({
            let requests = requests.clone();
            move || requests.wait::<()>(std::future::pending())
        });
        cancel.store(true, Ordering::Release);
        assert_eq!(waiting.join().unwrap().unwrap_err().state(), SqlState::QUERY_CANCELED);
        assert!(requests.wait(async { Ok(1) }).is_ok(), "it was for that thread");
        assert!(!other.is_finished());
        requests.close();
        assert_eq!(other.join().unwrap().unwrap_err().state(), SqlState::ADMIN_SHUTDOWN);
        assert!(requests.wait(async { Ok(1) }).is_err());
    }
}
