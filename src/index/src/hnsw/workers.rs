//! Runs the independent tasks of a build on its threads, and stops them when the build is cancelled.

use super::BuildControl;
use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState};
use std::sync::atomic::Ordering;
use std::thread;

/// The nodes in one task of a cheap pass over all nodes.
pub(super) const TASK_NODES: usize = 1024;

pub(super) fn check_cancel(control: &BuildControl) -> Result<()> {
    if control.cancel.load(Ordering::Relaxed) {
        return Err(Error::new(SqlState::QUERY_CANCELED, "canceling statement due to user request"));
    }
    Ok(())
}

/// Returns the results in the order of the tasks. The calling thread works too, and the others inherit its priority.
pub(super) fn run_tasks<T, R: Send>(
    control: &BuildControl,
    tasks: impl ExactSizeIterator<Item = T> + Send,
    run: impl Fn(T) -> R + Sync,
) -> Result<Vec<R>> {
    let (threads, results) = (control.threads.min(tasks.len()), Mutex::new(Vec::with_capacity(tasks.len())));
    let tasks = Mutex::new(tasks.enumerate());
    let work = || {
        while !control.cancel.load(Ordering::Relaxed) {
            let Some((number, task)) = tasks.lock().next() else { break };
            let result = run(task);
            results.lock().push((number, result));
        }
    };
    thread::scope(|scope| {
        for number in 1..threads {
            if let Err(error) =
                thread::Builder::new().name(format!("index-build-{number}")).spawn_scoped(scope, work)
            {
                tracing::warn!(
                    %error,
                    "index build: could not start a worker thread; continuing with fewer threads"
                );
                break;
            }
        }
        work();
    });
    check_cancel(control)?;
    let mut results = results.into_inner();
    results.sort_unstable_by_key(|(number, _)| *number);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}
