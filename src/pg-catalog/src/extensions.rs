//! The extensions that are built in, and the system relations that list them. `vector` and `plpgsql` come from the fixed rows.

pub(crate) mod btree_gist;
pub mod functions;
pub(crate) mod members;
pub(crate) mod operator_classes;
pub(crate) mod types;

use super::context::CatalogContext;
use crate::context::oids::PG_CLASS;
use crate::context::oids::{FIRST_DUMPED, STAT_STATEMENTS};
use crate::context::rows::Rows;
use crate::context::vector_schema;
use quiver_catalog::{BOOTSTRAP_ROLE, Database, View};
use quiver_types::catalog::{PG_CATALOG, fixed};
use std::sync::Arc;

/// pg_extension's own oid.
pub(super) const PG_EXTENSION: u32 = 3_079;

/// An extension that CREATE EXTENSION installs.
#[derive(Debug)]
pub struct Extension {
    /// The extension's name.
    pub name: &'static str,
    /// The only version that Quiver has.
    pub version: &'static str,
    /// Whether a role needs only CREATE on the database to install it.
    pub is_trusted: bool,
    pub(super) oid: u32,
    pub(super) comment: &'static str,
}

/// The views of pg_stat_statements, over functions of the same names.
const STAT_STATEMENTS_VIEWS: [&str; 2] = ["pg_stat_statements", "pg_stat_statements_info"];

/// The extensions that a new database does not have yet.
pub static EXTENSIONS: [Extension; 12] = [
    Extension {
        name: "pg_stat_statements",
        version: "1.10",
        is_trusted: false,
        oid: STAT_STATEMENTS,
        comment: "track planning and execution statistics of all SQL statements executed",
    },
    Extension {
        name: "btree_gin",
        version: "1.3",
        is_trusted: true,
        oid: FIRST_DUMPED,
        comment: "support for indexing common datatypes in GIN",
    },
    Extension {
        name: "pg_textsearch",
        version: "1.4.0",
        is_trusted: true,
        oid: FIRST_DUMPED + 1,
        comment: "full-text search with BM25 ranking",
    },
    Extension {
        name: "pg_trgm",
        version: "1.6",
        is_trusted: true,
        oid: FIRST_DUMPED + 2,
        comment: "text similarity measurement and index searching based on trigrams",
    },
    Extension {
        name: "unaccent",
        version: "1.1",
        is_trusted: true,
        oid: FIRST_DUMPED + 3,
        comment: "text search dictionary that removes accents",
    },
    Extension {
        name: "pgcrypto",
        version: "1.3",
        is_trusted: true,
        oid: FIRST_DUMPED + 4,
        comment: "cryptographic functions",
    },
    Extension {
        name: "uuid-ossp",
        version: "1.1",
        is_trusted: true,
        oid: FIRST_DUMPED + 5,
        comment: "generate universally unique identifiers (UUIDs)",
    },
    Extension {
        name: "citext",
        version: "1.6",
        is_trusted: true,
        oid: FIRST_DUMPED + 6,
        comment: "data type for case-insensitive character strings",
    },
    Extension {
        name: "pg_prewarm",
        version: "1.2",
        is_trusted: false,
        oid: FIRST_DUMPED + 7,
        comment: "prewarm relation data",
    },
    Extension {
        name: "fuzzystrmatch",
        version: "1.2",
        is_trusted: true,
        oid: FIRST_DUMPED + 8,
        comment: "determine similarities and distance between strings",
    },
    Extension {
        name: btree_gist::NAME,
        version: "1.7",
        is_trusted: true,
        oid: FIRST_DUMPED + 9,
        comment: "support for indexing common datatypes in GiST",
    },
    Extension {
        name: "hstore",
        version: "1.8",
        is_trusted: true,
        oid: FIRST_DUMPED + 10,
        comment: "data type for storing sets of (key, value) pairs",
    },
];

/// One of [`EXTENSIONS`] by its name.
pub fn extension(name: &str) -> Option<&'static Extension> {
    EXTENSIONS.iter().find(|extension| extension.name == name)
}

/// The [`EXTENSIONS`] that a database has installed, with their schemas.
pub(super) fn installed(database: &Database) -> impl Iterator<Item = (&'static Extension, u32)> {
    EXTENSIONS.iter().filter_map(|extension| Some((extension, *database.extensions.get(extension.name)?)))
}

/// The names of the views that an extension creates.
pub fn extension_views(extension: &str) -> &'static [&'static str] {
    if extension == "pg_stat_statements" { &STAT_STATEMENTS_VIEWS } else { &[] }
}

/// Whether a view belongs to an extension.
pub fn is_of_extension(database: &Database, view: &View, extension: &str) -> bool {
    database.extensions.get(extension) == Some(&view.schema)
        && extension_views(extension).contains(&view.name.as_str())
}

/// Generates the rows of `pg_depend` for the views of extensions, so that dumps leave them out.
pub(super) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    let is_own = |view: &&Arc<View>| is_of_extension(&context.database, view, "pg_stat_statements");
    for view in rows.selection().views(context).into_iter().filter(is_own) {
        rows.push([
            ("classid", PG_CLASS.into()),
            ("objid", view.id.0.into()),
            ("refclassid", PG_EXTENSION.into()),
            ("refobjid", STAT_STATEMENTS.into()),
            ("deptype", "e".into()),
        ]);
    }
}

/// The row of pg_am for `bm25`. A database lists it once it has the extension pg_textsearch or an index that uses the method.
pub(super) fn pg_am(context: &CatalogContext, rows: &mut Rows<'_>) {
    let database = &context.database;
    let mut indexes = database.tables.values().flat_map(|table| &table.indexes);
    if database.extensions.contains_key("pg_textsearch") || indexes.any(|index| index.text_index().is_some())
    {
        rows.push([
            ("oid", crate::context::oids::BM25.into()),
            ("amname", "bm25".into()),
            ("amtype", "i".into()),
        ]);
    }
}

/// pg_extension.
pub(super) fn pg_extension(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (extension, schema) in installed(&context.database) {
        rows.push([
            ("oid", extension.oid.into()),
            ("extname", extension.name.into()),
            ("extowner", BOOTSTRAP_ROLE.into()),
            ("extnamespace", schema.into()),
            ("extrelocatable", true.into()),
            ("extversion", extension.version.into()),
        ]);
    }
    let Some(known) = fixed().tables.get("pg_extension") else { return };
    for row in &known.rows {
        let name = known.value(row, "extname").unwrap_or_default();
        let schema = match name {
            "plpgsql" => PG_CATALOG,
            _ if context.database.extensions.contains_key(name) => vector_schema::shown(&context.database),
            _ => continue,
        };
        rows.push([
            ("oid", known.value(row, "oid").and_then(|it| it.parse::<i64>().ok()).into()),
            ("extname", name.into()),
            ("extowner", BOOTSTRAP_ROLE.into()),
            ("extnamespace", schema.into()),
            ("extversion", known.value(row, "extversion").into()),
        ]);
    }
}

/// The name, version and comment of every extension that can be installed.
fn available() -> impl Iterator<Item = [&'static str; 3]> {
    let known = fixed().tables.get("pg_available_extensions").into_iter().flat_map(|table| {
        let columns = ["name", "default_version", "comment"];
        table.rows.iter().map(move |row| columns.map(|column| table.value(row, column).unwrap_or_default()))
    });
    EXTENSIONS.iter().map(|it| [it.name, it.version, it.comment]).chain(known)
}

/// The only version that Quiver has of an extension.
pub fn extension_version(name: &str) -> Option<&'static str> {
    let plpgsql = (name == "plpgsql").then_some("1.0");
    available().find(|[known, ..]| *known == name).map(|[_, version, _]| version).or(plpgsql)
}

/// pg_available_extensions.
pub(super) fn pg_available_extensions(context: &CatalogContext, rows: &mut Rows<'_>) {
    for [name, version, comment] in available() {
        rows.push([
            ("name", name.into()),
            ("default_version", version.into()),
            ("installed_version", context.database.extensions.contains_key(name).then_some(version).into()),
            ("comment", comment.into()),
        ]);
    }
}

/// pg_available_extension_versions: the one version of each.
pub(super) fn extension_versions(context: &CatalogContext, rows: &mut Rows<'_>) {
    for [name, version, comment] in available() {
        rows.push([
            ("name", name.into()),
            ("version", version.into()),
            ("installed", context.database.extensions.contains_key(name).into()),
            ("superuser", extension(name).is_some().into()),
            ("trusted", extension(name).is_none_or(|it| it.is_trusted).into()),
            ("relocatable", true.into()),
            ("comment", comment.into()),
        ]);
    }
}
