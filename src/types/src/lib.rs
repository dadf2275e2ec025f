//! Values of SQL types: their text and binary forms, casts, oids, times, and the rows of PostgreSQL's catalogs that are the same
//! on every server. The crate also finds the literals in a statement's text. It does not depend on sessions, plans or storage.

pub mod calendar;
mod casts;
pub mod catalog;
pub mod decode;
pub mod encode;
pub mod encoding;
mod errors;
pub mod geometry;
pub mod hstore;
mod json_casts;
mod kinds;
mod mac_address;
mod money;
pub mod nan;
mod network;
mod numeric_casts;
pub mod oids;
pub mod regexp;
mod slices;
pub mod snapshot;
pub mod tokens;
pub mod vector;
mod zoned_time;

pub use casts::{
    CastContext, CastStyle, Clock, OidLookup, can_cast, cast_array, from_text, to_text as to_text_array,
};
pub use decode::jsonpath;
pub use errors::{from_datafusion, out_of_range, to_datafusion};
pub use kinds::{
    holds_numerics, is_float, is_integer, is_number, is_oid, is_text, is_unknown_field, is_vector_like,
    literal_type, only_value, rounds_by_modifier, without_modifier,
};
pub use slices::with_own_items;
