//! The errors of damaged files, and the context that says where the damage is.

use quiver_base::{Error, Result, SqlState};
use std::fmt::Display;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// 22P04, for content that does not follow its format.
pub(crate) fn malformed(cause: impl Display) -> Error {
    Error::new(SqlState::BAD_COPY_FILE_FORMAT, cause.to_string())
}

/// An error that came through `std::io::Read`: one of our own, or that of a decompressor.
pub(crate) fn unreadable(cause: std::io::Error) -> Error {
    match cause.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(own) => own.clone(),
        None if cause.kind() == ErrorKind::UnexpectedEof => truncated(),
        None => malformed(format!("the compressed data is damaged: {cause}")),
    }
}

pub(crate) fn truncated() -> Error {
    malformed("the file is truncated")
}

/// PostgreSQL's error for a file that cannot be opened.
pub(crate) fn cannot_open(name: impl Display, cause: std::io::Error) -> Error {
    let message = format!("could not open file \"{name}\"");
    match cause.kind() {
        ErrorKind::NotFound => Error::new(SqlState::UNDEFINED_FILE, format!("{message}: {cause}")),
        ErrorKind::PermissionDenied => {
            Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("{message}: {cause}"))
        }
        _ => Error::io(message, cause),
    }
}

/// Prepends a wider context, such as the file, to the context that an error already has.
pub fn within(error: Error, place: impl Display) -> Error {
    let whole = error.whereabouts().map_or_else(|| place.to_string(), |inner| format!("{place}, {inner}"));
    error.with_whereabouts(whole)
}

pub(crate) fn at_line(error: Error, line: u64) -> Error {
    within(error, format_args!("line {line}"))
}

/// Turns a panic into an error. The Parquet and Arrow libraries panic on some kinds of damage.
pub(crate) fn catching<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let cause =
            panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        Err(malformed(format!("the data cannot be decoded: {}", cause.unwrap_or("it is damaged"))))
    })
}
