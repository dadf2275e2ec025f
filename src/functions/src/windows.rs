//! Window functions, and aggregates over the frames of windows.

mod booleans;
pub(crate) mod collecting;
pub(crate) mod framed;
pub(crate) mod row_arguments;
pub(crate) mod sliding;
