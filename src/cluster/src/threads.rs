//! Runs blocking storage work for asynchronous callers. A panic becomes an error.

use quiver_base::{Error, Result, yield_to_others};
use tokio::sync::oneshot;

/// Runs work on a dedicated low-priority thread, so that searches get the CPUs first. Threads that the work starts inherit this
/// priority.
pub(crate) async fn yielding<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    on_own_thread(move || {
        yield_to_others();
        work()
    })
    .await
}

/// Runs work on a dedicated thread, which leaves the runtime's blocking threads to statements.
pub(crate) async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (done, result) = oneshot::channel();
    let spawned = std::thread::Builder::new()
        .stack_size(quiver_base::STACK_BYTES)
        .name("quiver-upkeep".to_owned())
        .spawn(move || drop(done.send(work())));
    spawned.map_err(|cause| Error::io("could not start a thread", cause))?;
    result.await.unwrap_or_else(|_| Err(Error::internal("a storage task failed")))
}

/// Runs work on one of the runtime's blocking threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|panic| Err(Error::internal(format!("a storage task failed: {panic}"))))
}
