//! Runs a step of a statement so that a cancel, a timeout, a disconnect or a panic stops that step and nothing else.

use futures::FutureExt;
use quiver_backends::{Running, SessionInfo, Stop};
use quiver_base::{Error, Interruptible, Result, SqlState};
use quiver_wire::connection::Input;
use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use tokio::task::unconstrained;
use tokio::time::Instant;

/// The means to stop a statement early. Each statement has its own flag, so that work that outlives it still stops.
pub(crate) type Watch = Running;

/// Runs `step` until it completes, or drops it when it is interrupted. A cancel that arrives between two steps of a statement
/// stops the next step, until `Interrupt::finish` is called.
///
/// A step is moved several times, so frequent callers pin theirs first.
pub(super) async fn guarded<T>(
    input: &mut Input,
    info: &SessionInfo,
    watch: &Watch,
    step: impl Future<Output = Result<T>>,
) -> Result<T> {
    info.interrupt.start(watch.clone());
    let mut caught = pin!(AssertUnwindSafe(step).catch_unwind());
    let mut caught = Interruptible::new(Some(watch.flag.clone()), caught.as_mut());
    let caught_panic = |panic: Box<dyn Any + Send>| Err(panicked(&*panic));
    // Most steps complete on the first poll, so interruptions are checked only once a step waits.
    let result = match futures::poll!(&mut caught) {
        Poll::Ready(result) => result.unwrap_or_else(caught_panic),
        // A busy step uses up the task's cooperative budget, so the interruptions are polled outside that budget.
        Poll::Pending => tokio::select! {
            biased;
            result = &mut caught => result.unwrap_or_else(caught_panic),
            stop = unconstrained(info.interrupt.wanted()) => Err(stopped(stop)),
            () = unconstrained(sleep_until(watch.deadline)) => Err(timed_out()),
            () = unconstrained(input.disconnected()) => {
                Err(Error::new(SqlState::CONNECTION_FAILURE, "connection to client lost"))
            }
        },
    };
    result.map_err(|error| {
        let asked = info.interrupt.asked_for();
        info.interrupt.finish();
        // Also stop the statement's work in other tasks, which may hold the session's locks.
        watch.flag.store(true, Ordering::SeqCst);
        // Code that saw the flag does not know why it was set, so supply the cause here.
        match asked {
            _ if error.state() != SqlState::QUERY_CANCELED => error,
            Some(stop) => stopped(stop),
            None if watch.is_late() => timed_out(),
            None => error,
        }
    })
}

/// Waits for the client during a statement, until a cancel or a timeout.
pub(super) async fn waiting<T>(
    info: &SessionInfo,
    watch: &Watch,
    client: impl Future<Output = Result<T>>,
) -> Result<T> {
    info.interrupt.start(watch.clone());
    let result = tokio::select! {
        biased;
        result = client => result,
        stop = info.interrupt.wanted() => Err(stopped(stop)),
        () = sleep_until(watch.deadline) => Err(timed_out()),
    };
    result.inspect_err(|_| info.interrupt.finish())
}

fn timed_out() -> Error {
    Error::new(SqlState::QUERY_CANCELED, "canceling statement due to statement timeout")
}

pub(super) fn stopped(stop: Stop) -> Error {
    match stop {
        Stop::TransactionTimeout => {
            let message = "terminating connection due to transaction timeout";
            Error::new(SqlState::TRANSACTION_TIMEOUT, message)
        }
        Stop::Cancel => Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"),
        Stop::Terminate => shut_down(),
    }
}

/// The error for a connection that an administrator terminates (57P01).
pub(crate) fn shut_down() -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, "terminating connection due to administrator command")
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

fn panicked(panic: &(dyn Any + Send)) -> Error {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message");
    // Many of Arrow's kernels panic if the values of an array outgrow its 32-bit offsets.
    if text.contains("offset overflow") {
        return Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "values are too long to be processed together")
            .with_detail("The values of a column or an expression exceed 2 GB in one batch of rows.");
    }
    tracing::error!(
        panic = text,
        "query execution: a statement panicked and was aborted; this is a bug, please report it with the log"
    );
    Error::internal(format!("internal error: {text}"))
        .with_hint("This is a bug in Quiver; please report it. The server keeps running.")
}

/// Whether the error ends the session.
pub(super) fn ends_session(error: &Error) -> bool {
    matches!(
        error.state(),
        SqlState::CONNECTION_FAILURE | SqlState::ADMIN_SHUTDOWN | SqlState::TRANSACTION_TIMEOUT
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overflow_of_offsets_is_a_limit_and_no_bug() {
        assert_eq!(panicked(&"byte array offset overflow").state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
        assert_ne!(panicked(&"index out of bounds").state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
    }
}
