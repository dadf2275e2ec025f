//! Resolves the names in a statement to relations, columns, types, views and oids.

pub(super) mod columns;
pub(super) mod errors;
pub(super) mod relations;
pub(super) mod scope;
mod system_columns;
pub(super) mod types;
mod views;
