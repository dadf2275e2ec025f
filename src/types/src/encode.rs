//! Encodes values in PostgreSQL's text and binary forms, for results, COPY and casts to text.

mod binary;
mod column;
mod float;
mod list;
pub(crate) mod range;
mod record;
pub mod scalar;
mod styles;
#[cfg(test)]
mod tests;
mod vector;

pub use column::{ColumnEncoder, ObjectNames, OutputStyle};
pub use list::put_sized;
pub use styles::{DateStyle, IntervalStyle};
