//! What the names in a statement stand for: relations, columns, types, views, oids.

pub(super) mod columns;
pub(super) mod errors;
pub(super) mod relations;
pub(super) mod scope;
mod system_columns;
pub(super) mod types;
mod views;
