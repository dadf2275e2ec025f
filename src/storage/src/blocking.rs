//! Lets a long wait hand its thread's other tasks to another thread. Short reads run inline on threads that sessions may share.

/// Runs blocking work without holding up the runtime's other tasks. The hand-over wakes another thread, so this is not for
/// waits that an ordinary read may meet.
pub fn off_the_runtime<T>(work: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::try_current().map(|handle| handle.runtime_flavor()) {
        Ok(tokio::runtime::RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
