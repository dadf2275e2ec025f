//! The system catalogs: pg_catalog and information_schema as tables that any query may join, and the functions that read
//! them. Fixed rows (types, functions, operators) are PostgreSQL 16's and pgvector's own; the rest is made from the
//! catalog that the statement sees. Knows no plans and no protocol.

use quiver_cluster::{Column, Table};

pub mod built_in_routines;
pub mod built_in_triggers;
mod checks;
mod citext;
mod constraints;
mod context;
mod deparse;
mod dependencies;
mod describe;
mod domains;
mod enum_types;
mod extension_members;
mod extensions;
mod fixed_rows;
mod functions;
mod index_properties;
mod index_text;
mod indexed;
mod information_schema;
mod information_schema_functions;
mod keywords;
mod metric_views;
mod models;
mod names;
mod nodes;
mod objects;
mod oid_names;
mod operator_classes;
mod partitions;
mod plans;
mod policies;
pub mod privileges;
mod qualified;
mod references;
mod relations;
mod routines;
mod row_types;
mod rows;
mod selection;
mod sessions;
mod settings;
mod shared;
pub mod simple_views;
mod sizes;
mod stat_statements;
mod statistics;
mod storage_views;
mod subscriptions;
mod table;
mod table_options;
mod table_views;
mod text_search;
mod triggers;
mod user_routines;
mod vector_schema;
mod views;
mod visible;

pub use context::CatalogContext;
pub use extensions::{EXTENSIONS, Extension, extension, extension_version, extension_views, is_of_extension};
pub use functions::function;
pub use models::{embedded_columns, embedding_of};
pub use oid_names::CatalogNames;
pub use partitions::{bound_values_text, partition_key_names};
pub use qualified::qualify_statement;
pub(crate) use references::{object_name, object_oid};
pub use table::{is_table_function, sequence_row, table, table_function};
pub use table_options::{COMPRESSION, REPLICA_IDENTITY, STATISTICS, STORAGE, column_key, type_storage};
pub use text_search::templates;
pub use user_routines::{routine_signature, variadic_item};
pub use vector_schema::vector_function;
pub use views::declared_columns;

/// Columns that exist, in order: what rows of the table consist of.
pub fn live_columns(table: &Table) -> Vec<&Column> {
    table.columns.iter().filter(|column| !column.dropped).collect()
}
