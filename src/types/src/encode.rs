//! Values in the text and binary forms that PostgreSQL sends: results, COPY, casts to text.

mod binary;
mod column;
mod list;
pub(crate) mod range;
mod record;
pub mod scalar;
mod shortest;
#[cfg(test)]
mod tests;
mod vector;

pub use column::{ColumnEncoder, ObjectNames, OutputStyle};
pub use list::put_sized;
