//! Schemas, extensions and comments.

use super::context::CatalogContext;
use super::privileges::acl_cell;
use super::relations::PG_CLASS;
use super::rows::Rows;
use quiver_cluster::{Database, Securable, View};
use quiver_types::catalog::fixed;
use std::sync::Arc;

/// pg_namespace.
pub(super) fn pg_namespace(context: &CatalogContext, rows: &mut Rows<'_>) {
    for schema in rows.selection().schemas(context) {
        rows.push([
            ("oid", schema.id.into()),
            ("nspname", schema.name.as_str().into()),
            ("nspowner", context.database.schema_owner(schema).into()),
            acl_cell(context, rows, "nspacl", Securable::Schema(schema.id)),
        ]);
    }
}

/// The oid of the extension pg_stat_statements, below those of what is in the packed catalog.
pub(super) const STAT_STATEMENTS: i64 = 14_999;
/// The views of pg_stat_statements, over functions of the same names.
const STAT_STATEMENTS_VIEWS: [&str; 2] = ["pg_stat_statements", "pg_stat_statements_info"];
/// The name, version and comment of pg_stat_statements in PostgreSQL 16.
pub(super) const STAT_STATEMENTS_TEXTS: [&str; 3] =
    ["pg_stat_statements", "1.10", "track planning and execution statistics of all SQL statements executed"];

/// Names of the views that an extension brings.
pub fn extension_views(extension: &str) -> &'static [&'static str] {
    if extension == STAT_STATEMENTS_TEXTS[0] { &STAT_STATEMENTS_VIEWS } else { &[] }
}

/// Whether a view is one of them.
pub fn is_of_extension(database: &Database, view: &View, extension: &str) -> bool {
    database.extensions.get(extension) == Some(&view.schema)
        && extension_views(extension).contains(&view.name.as_str())
}

/// What pg_depend says of such views: dumps leave them out.
pub(super) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    let is_own = |view: &&Arc<View>| is_of_extension(&context.database, view, STAT_STATEMENTS_TEXTS[0]);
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

/// pg_extension's own oid.
const PG_EXTENSION: u32 = 3_079;

/// pg_extension.
pub(super) fn pg_extension(context: &CatalogContext, rows: &mut Rows<'_>) {
    let [name, version, _] = STAT_STATEMENTS_TEXTS;
    if let Some(schema) = context.database.extensions.get(name) {
        rows.push([
            ("oid", STAT_STATEMENTS.into()),
            ("extname", name.into()),
            ("extowner", 10.into()),
            ("extnamespace", (*schema).into()),
            ("extrelocatable", true.into()),
            ("extversion", version.into()),
        ]);
    }
    let Some(known) = fixed().tables.get("pg_extension") else { return };
    for (name, schema) in &context.database.extensions {
        let Some(row) = known.rows.iter().find(|row| known.value(row, "extname") == Some(name)) else {
            continue;
        };
        rows.push([
            ("oid", known.value(row, "oid").and_then(|it| it.parse::<i64>().ok()).into()),
            ("extname", name.as_str().into()),
            ("extowner", 10.into()),
            ("extnamespace", (*schema).into()),
            ("extversion", known.value(row, "extversion").into()),
        ]);
    }
}

/// pg_available_extensions.
pub(super) fn pg_available_extensions(context: &CatalogContext, rows: &mut Rows<'_>) {
    let [name, version, comment] = STAT_STATEMENTS_TEXTS;
    let installed = context.database.extensions.contains_key(name).then_some(version);
    rows.push([
        ("name", name.into()),
        ("default_version", version.into()),
        ("installed_version", installed.into()),
        ("comment", comment.into()),
    ]);
    let Some(known) = fixed().tables.get("pg_available_extensions") else { return };
    for row in &known.rows {
        let name = known.value(row, "name").unwrap_or_default();
        let version = known.value(row, "default_version");
        rows.push([
            ("name", name.into()),
            ("default_version", version.into()),
            ("installed_version", version.filter(|_| context.database.extensions.contains_key(name)).into()),
            ("comment", known.value(row, "comment").into()),
        ]);
    }
}

/// pg_description.
pub(super) fn pg_description(context: &CatalogContext, rows: &mut Rows<'_>) {
    let [name, _, comment] = STAT_STATEMENTS_TEXTS;
    if context.database.extensions.contains_key(name) {
        rows.push([
            ("objoid", STAT_STATEMENTS.into()),
            ("classoid", PG_EXTENSION.into()),
            ("description", comment.into()),
        ]);
    }
    for ((class, object, column), text) in rows.selection().comments(context) {
        rows.push([
            ("objoid", (*object).into()),
            ("classoid", (*class).into()),
            ("objsubid", (*column).into()),
            ("description", text.as_str().into()),
        ]);
    }
}
