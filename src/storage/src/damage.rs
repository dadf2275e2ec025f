//! Turns a panic that a damaged file has caused into an error that reports the damage.

use quiver_base::{Error, Result};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Runs `read`. If it panics and `damage` finds an error, returns that error. Any other panic continues to unwind.
pub(crate) fn surviving<T>(read: impl FnOnce() -> T, damage: impl FnOnce() -> Option<Error>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(read)).or_else(|panic| match damage() {
        Some(error) => Err(error),
        None => resume_unwind(panic),
    })
}
