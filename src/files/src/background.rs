//! Runs blocking file work for asynchronous callers, under the interrupt flag of their statement.

use crate::errors::catching;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use quiver_base::{Error, Result, interrupt_flag, interruptible};

/// Runs `work` on a blocking thread.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let flag = interrupt_flag();
    let done = tokio::task::spawn_blocking(move || interruptible(flag, work)).await;
    done.unwrap_or_else(|panic| Err(Error::internal(format!("a file task failed: {panic}"))))
}

/// Calls `next` on a thread of its own until it returns no item or fails, or until the stream is dropped. At most `ahead` items
/// wait.
pub fn read_ahead<T: Send + 'static>(
    ahead: usize,
    mut next: impl FnMut() -> Result<Option<T>> + Send + 'static,
) -> BoxStream<'static, Result<T>> {
    let (sender, mut receiver) = tokio::sync::mpsc::channel(ahead);
    let flag = interrupt_flag();
    // The runtime's blocking threads are limited, and this one may wait for a slow client.
    let thread =
        std::thread::Builder::new().name("quiver-file".to_owned()).stack_size(quiver_base::STACK_BYTES);
    let spawned = thread.spawn(move || {
        // An uncaught panic would look like the end of the file.
        while let Some(item) = interruptible(flag.clone(), || catching(&mut next)).transpose() {
            let is_last = item.is_err();
            if sender.blocking_send(item).is_err() || is_last {
                return;
            }
        }
    });
    match spawned {
        Ok(_) => stream::poll_fn(move |context| receiver.poll_recv(context)).boxed(),
        Err(cause) => stream::iter([Err(Error::io("could not start a thread", cause))]).boxed(),
    }
}
