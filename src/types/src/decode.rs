//! Decodes the text and binary forms of values into Arrow builders, for parameters, COPY and typed literals.

mod array;
mod binary;
mod builder;
mod datetime;
pub(crate) mod hstore;
mod interval;
mod json;
mod json_tree;
pub mod jsonpath;
mod number;
mod precision;
mod range;
mod record;
#[cfg(test)]
mod tests;
mod vector;

pub use array::has_sub_arrays;
pub(crate) use builder::parse_oid;
pub use builder::{ColumnBuilder, DateOrder, InputStyle, utf8, value_from_binary, value_from_text};
pub use datetime::zone_by_name;
pub(crate) use datetime::{at_instant, on_day};
pub use interval::with_units;
pub use json::{canonical_jsonb, check_json, put_string, unescaped_length};
pub use json_tree::Json;
pub use number::{bool_word, parse_float8, parse_int};
pub use precision::{rounded, truncated_interval};
