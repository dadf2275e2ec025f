//! Names of relations: qualified or looked up along search_path.

use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Composite, Database, Sequence, Table, View};
use quiver_parser::folded;
use std::sync::Arc;

/// A relation's name, split into its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationName {
    /// The schema, if the name is qualified.
    pub schema: Option<String>,
    /// The name within the schema.
    pub name: String,
}

impl std::fmt::Display for RelationName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.schema {
            Some(schema) => write!(f, "{schema}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Splits an object's name into its parts. Raises 0A000 if it names another database.
pub fn relation_name(name: &ObjectName, database: &str) -> Result<RelationName> {
    let parts: Option<Vec<String>> = name.0.iter().map(|part| part.as_ident().map(folded)).collect();
    let parts = parts.ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, format!("invalid name: {name}")))?;
    match parts.as_slice() {
        [name] => Ok(RelationName { schema: None, name: name.clone() }),
        [schema, name] => Ok(RelationName { schema: Some(schema.clone()), name: name.clone() }),
        [catalog, schema, name] if catalog == database => {
            Ok(RelationName { schema: Some(schema.clone()), name: name.clone() })
        }
        [_, _, _] => Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cross-database references are not implemented: \"{}\"", parts.join(".")),
        )),
        _ => Err(Error::new(
            SqlState::SYNTAX_ERROR,
            format!("improper qualified name (too many dotted names): {}", parts.join(".")),
        )),
    }
}

/// The schema in which a name is looked up: the one that it has, or else the first along the search path with such a table or
/// view.
fn schema_of(database: &Database, path: &[String], name: &RelationName) -> Option<u32> {
    let schemas = if name.schema.is_some() { name.schema.as_slice() } else { path };
    let mut ids = schemas.iter().filter_map(|schema| database.schema_named(schema)).map(|schema| schema.id);
    ids.find(|id| {
        database.table_named(*id, &name.name).is_some() || database.view_named(*id, &name.name).is_some()
    })
}

/// A table of the database by name, unless a view of that name precedes it in the search path.
pub fn find_table<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<Table>> {
    database.table_named(schema_of(database, path, name)?, &name.name)
}

/// A view of the database by name, unless a table of that name precedes it in the search path.
pub fn find_view<'a>(database: &'a Database, path: &[String], name: &RelationName) -> Option<&'a Arc<View>> {
    database.view_named(schema_of(database, path, name)?, &name.name)
}

/// A composite type by the name of its relation, which an enum or a domain earlier in the search path does not hide.
pub fn find_composite<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<Composite>> {
    let schemas = if name.schema.is_some() { name.schema.as_slice() } else { path };
    let mut ids = schemas.iter().filter_map(|schema| database.schema_named(schema)).map(|schema| schema.id);
    database.composite_named(ids.find(|id| database.relation_named(*id, &name.name).is_some())?, &name.name)
}

/// A sequence of the database by name, unless the name also finds a table or a view.
pub(crate) fn find_sequence<'a>(
    database: &'a Database,
    path: &[String],
    name: &RelationName,
) -> Option<&'a Arc<Sequence>> {
    let schemas = if name.schema.is_some() { name.schema.as_slice() } else { path };
    let found = schemas
        .iter()
        .find_map(|schema| database.sequence_named(database.schema_named(schema)?.id, &name.name));
    found.filter(|_| schema_of(database, path, name).is_none())
}

/// The error 42P01, for a relation that does not exist.
pub(crate) fn no_relation(_database: &Database, name: &RelationName) -> Error {
    Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"))
}
