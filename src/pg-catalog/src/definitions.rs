//! The rows of the system relations that describe defined objects, with one module for each kind of object.

pub mod built_in_triggers;
mod class_types;
pub(crate) mod constraints;
pub(crate) mod domains;
pub(crate) mod enum_types;
pub(crate) mod objects;
pub(crate) mod partitions;
pub(crate) mod policies;
pub(crate) mod relations;
pub(crate) mod row_types;
pub mod schema_objects;
pub(crate) mod shared;
pub mod simple_views;
pub(crate) mod sizes;
pub(crate) mod table_views;
pub(crate) mod text_search;
pub(crate) mod triggers;
pub(crate) mod user_routines;
pub(crate) mod views;
