//! The system catalogs: `pg_catalog` and `information_schema` as tables that any query may join, and the functions that read
//! them. The fixed rows (types, functions, operators) come from PostgreSQL 16 and pgvector. The other rows are generated from the
//! catalog that the statement sees. This crate does not plan statements or speak the wire protocol.

use quiver_catalog::{Column, Table};

pub mod built_in_routines;
mod context;
mod definitions;
mod deparse;
pub mod dependencies;
mod dependency_views;
mod extensions;
mod functions;
mod information_schema;
mod monitoring;
pub mod privileges;
mod table;
mod table_options;

pub use context::vector_schema::vector_function;
pub use context::{CatalogContext, Resolver};
pub use definitions::built_in_triggers;
pub use definitions::partitions::{bound_values_text, partition_key_names};
pub use definitions::schema_objects;
pub use definitions::simple_views;
pub use definitions::text_search::templates;
pub use definitions::user_routines::{routine_signature, variadic_item};
pub use definitions::views::{declared_columns, described_columns};
pub use deparse::key_name;
pub use deparse::qualified::qualify_statement;
pub use extensions::btree_gist::ScalarClass;
pub use extensions::functions as extension_functions;
pub use extensions::members::citext_function;
pub use extensions::{EXTENSIONS, Extension, extension, extension_version, extension_views, is_of_extension};
pub use functions::function;
pub use functions::oid_names::CatalogNames;
pub(crate) use functions::references::{object_name, object_oid};
pub use monitoring::models::{embedded_columns, embedding_of};
pub use table::{is_table_function, sequence_row, table, table_function};
pub use table_options::{
    COMPRESSION, REPLICA_IDENTITY, REPLICA_IDENTITY_KEY, STATISTICS, STORAGE, column_key,
    replica_identity_key, type_storage,
};

/// The columns of a table that have not been dropped, in order. A row of the table consists of exactly these.
pub fn live_columns(table: &Table) -> Vec<&Column> {
    table.columns.iter().filter(|column| !column.dropped).collect()
}
