//! Resolves the names in DDL statements, and generates default names as PostgreSQL does.

pub(super) use crate::privileges::shared_objects::new_owner;

use datafusion::sql::sqlparser::ast::{Expr, ObjectName};
use quiver_analyzer::bind::{Binder, TypeNames};
use quiver_analyzer::bind::{RelationName, find_table, relation_name};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{Database, Schema, Sequence, TEMPORARY_SCHEMA_NAME, Table, View};
use quiver_functions::quote_ident;
use quiver_parser::NAME_BYTES_MAX;
use quiver_parser::admin::RoleSpec;
use quiver_parser::{folded, text_of};
use quiver_pg_catalog::dependencies::Site;
use quiver_types::oids::shows_name;
use std::sync::Arc;

/// Truncates a name to the maximum identifier length.
pub(super) fn cut(name: &str) -> String {
    quiver_parser::cut(name).to_owned()
}

/// Splits a name into schema and object. Fails with 3F000 if the schema does not exist.
pub(super) fn split(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<RelationName> {
    let split = relation_name(name, &ctx.session.database)?;
    if let Some(name) = &split.schema {
        schema(&ctx.txn.database(), name)?;
    }
    Ok(RelationName { schema: split.schema, name: cut(&split.name) })
}

/// A name without its schema, for "does not exist" notices.
pub(super) fn last_part(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

/// Whether the error reports a missing relation or schema.
pub(super) fn is_missing(error: &Error) -> bool {
    matches!(error.state(), SqlState::UNDEFINED_TABLE | SqlState::INVALID_SCHEMA_NAME)
}

/// The name of the role that a statement means.
pub(super) fn role_name(ctx: &StatementContext<'_>, role: &RoleSpec) -> String {
    match role {
        RoleSpec::Named(name) => name.clone(),
        RoleSpec::Current => ctx.settings.current_user(),
        RoleSpec::Session => ctx.settings.session_user(),
    }
}

/// Looks up a schema by name, or fails with 3F000.
pub(super) fn schema(database: &Database, name: &str) -> Result<Arc<Schema>> {
    database
        .schema_named(name)
        .cloned()
        .ok_or_else(|| Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")))
}

/// The schema that a new object goes into.
pub(super) fn creation_schema(ctx: &StatementContext<'_>, name: &RelationName) -> Result<Arc<Schema>> {
    let database = ctx.txn.database();
    let found = match &name.schema {
        Some(name) => schema(&database, name)?,
        None => ctx
            .settings
            .search_path()
            .iter()
            .filter(|name| *name != TEMPORARY_SCHEMA_NAME)
            .find_map(|name| schema(&database, name).ok())
            .ok_or_else(|| {
                Error::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected to create in")
            })?,
    };
    if matches!(found.name.as_str(), "pg_catalog" | "information_schema") {
        return Err(Error::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to create \"{}.{}\"", found.name, name.name),
        )
        .with_detail("System catalog modifications are currently disallowed."));
    }
    Ok(found)
}

/// Looks up a table by name, or fails with 42P01.
pub(super) fn table(ctx: &StatementContext<'_>, name: &RelationName) -> Result<Arc<Table>> {
    let database = ctx.txn.database();
    match find_table(&database, &ctx.settings.search_path(), name) {
        Some(table) => Ok(table.clone()),
        None if sequence(ctx, name).is_some() => {
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", name.name)))
        }
        None if view(ctx, name).is_some() => {
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", name.name)))
        }
        None if index(ctx, name).is_some() => {
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", name.name)))
        }
        None => Err(no_relation(name)),
    }
}

/// Looks up a table, or a materialized view if `is_materialized`. Fails with 42809 for the other kind.
pub(super) fn table_of_kind(
    ctx: &StatementContext<'_>,
    name: &RelationName,
    is_materialized: bool,
) -> Result<Arc<Table>> {
    match table(ctx, name) {
        Ok(found) if found.is_materialized() == is_materialized => Ok(found),
        Err(error) if error.state() != SqlState::WRONG_OBJECT_TYPE => Err(error),
        _ => {
            let kind = if is_materialized { "materialized view" } else { "table" };
            Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a {kind}", name.name)))
        }
    }
}

/// The error `relation "x" does not exist`.
pub(super) fn no_relation(name: &RelationName) -> Error {
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}

/// Schemas that a name may be in, as oids.
fn schemas(ctx: &StatementContext<'_>, name: &RelationName) -> Vec<u32> {
    let database = ctx.txn.database();
    let path = match &name.schema {
        Some(schema) => vec![schema.clone()],
        None => ctx.settings.search_path(),
    };
    path.iter().filter_map(|name| schema(&database, name).ok()).map(|schema| schema.id).collect()
}

/// A resolver for type names under the session's search path.
pub(super) fn type_names(ctx: &StatementContext<'_>) -> TypeNames {
    TypeNames::new(ctx.txn.database(), ctx.settings.search_path())
}

/// Whether the schema has an enum type, composite type or domain of this name.
pub(super) fn is_type(database: &Database, schema: u32, name: &str) -> bool {
    database.types.values().any(|it| it.schema == schema && it.name == name)
        || database.composite_named(schema, name).is_some()
        || database.domains.values().any(|it| it.schema == schema && it.name == name)
}

/// Fails with 42710 if a relation's row type would have the name of another type.
pub(super) fn check_row_type(database: &Database, schema: u32, name: &str) -> Result<()> {
    if !is_type(database, schema, name) {
        return Ok(());
    }
    Err(Error::new(SqlState::DUPLICATE_OBJECT, format!("type \"{name}\" already exists")).with_hint(
        "A relation has an associated type of the same name, so you must use a name that doesn't conflict with any existing type.",
    ))
}

/// A sequence by name.
pub(super) fn sequence(ctx: &StatementContext<'_>, name: &RelationName) -> Option<Arc<Sequence>> {
    let database = ctx.txn.database();
    schemas(ctx, name).into_iter().find_map(|schema| database.sequence_named(schema, &name.name).cloned())
}

/// A view by name.
pub(super) fn view(ctx: &StatementContext<'_>, name: &RelationName) -> Option<Arc<View>> {
    let database = ctx.txn.database();
    schemas(ctx, name).into_iter().find_map(|schema| database.view_named(schema, &name.name).cloned())
}

/// An index by name, with its table.
pub(super) fn index(ctx: &StatementContext<'_>, name: &RelationName) -> Option<(Arc<Table>, usize)> {
    let database = ctx.txn.database();
    schemas(ctx, name).into_iter().find_map(|schema| {
        database.index_named(schema, &name.name).map(|(table, position)| (table.clone(), position))
    })
}

/// Whether a name of the schema is taken by a table, index, sequence or view.
pub(super) fn is_taken(database: &Database, schema: u32, name: &str) -> bool {
    database.relation_named(schema, name).is_some()
}

/// Generates `table_column_suffix`, shortened and numbered until the name is unused.
pub(super) fn choose(first: &str, second: &str, suffix: &str, taken: impl Fn(&str) -> bool) -> String {
    let mut number = 0;
    loop {
        let suffix = if number == 0 { suffix.to_owned() } else { format!("{suffix}{number}") };
        let name = join(first, second, &suffix);
        if !taken(&name) {
            return name;
        }
        number += 1;
    }
}

/// Shortens the longer of the two names until all fit, as makeObjectName does.
fn join(first: &str, second: &str, suffix: &str) -> String {
    let mut overhead = suffix.len() + 1;
    if !second.is_empty() {
        overhead += 1;
    }
    let available = NAME_BYTES_MAX.saturating_sub(overhead);
    let (mut a, mut b) = (first.len(), second.len());
    while a + b > available {
        if a > b { a -= 1 } else { b -= 1 }
    }
    let clip = |text: &str, mut end: usize| {
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text[..end].to_owned()
    };
    let (first, second) = (clip(first, a), clip(second, b));
    if second.is_empty() { format!("{first}_{suffix}") } else { format!("{first}_{second}_{suffix}") }
}

/// An expression as the catalog stores it.
pub(super) fn stored_text(ctx: &StatementContext<'_>, site: &Site, expr: &Expr) -> Result<String> {
    Ok(Binder::new(ctx, &[]).define(site, &text_of(expr))?.sql)
}

/// The site of an expression over a row of a table.
pub(super) fn row_site(table: &Table) -> Site {
    Site::Row(Arc::new(table.clone()), None)
}

/// The type in which the constants of a default or a generation expression are read, if it has rows with object names. The
/// stored constants then follow renames, even if they were written without a cast.
pub(super) fn type_with_names(assigned: &SqlType) -> Option<SqlType> {
    (matches!(assigned.leaf(), SqlType::Record(_)) && shows_name(assigned)).then(|| assigned.clone())
}

/// The name of a table with its schema, as SQL.
pub(crate) fn qualified_name(database: &Database, table: &Table) -> String {
    let schema = database.schemas.get(&table.schema).map_or("", |schema| &schema.name);
    format!("{}.{}", quote_ident(schema), quote_ident(&table.name))
}
