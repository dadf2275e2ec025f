//! The schema in which a database has installed the extension `vector`, and the names that this schema qualifies.

use super::oids::STAT_STATEMENTS;
use arrow::array::{ArrayRef, AsArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, UInt32Type};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_base::{Result, SqlType};
use quiver_catalog::{Database, FIRST_USER_OID, PG_CATALOG_SCHEMA, PUBLIC_SCHEMA, Schema};
use quiver_functions::extension_function;
use quiver_parser::folded;
use quiver_types::oids::type_of_oid;
use std::sync::Arc;

/// The schema of the extension. If that was dropped while no schema `public` existed, the next one with this name takes its
/// place.
pub(crate) fn schema(database: &Database) -> Option<&Schema> {
    let own = database.schemas.get(database.extensions.get("vector")?);
    own.or_else(|| database.schema_named("public")).map(|schema| &**schema)
}

/// The oid of the extension in the fixed rows.
pub(crate) const EXTENSION_OID: u32 = STAT_STATEMENTS + 1;

/// Whether a database has dropped the extension.
pub(crate) fn is_dropped(database: &Database) -> bool {
    !database.extensions.contains_key("vector")
}

/// The oid of the schema that the system catalogs show for the extension's objects. They are built in and outlive their schema.
/// Without the extension they are in pg_catalog, so that dumps leave them out.
pub(crate) fn shown(database: &Database) -> u32 {
    schema(database).map_or(PG_CATALOG_SCHEMA, |it| it.id)
}

/// The oid of the schema of any installed extension.
pub(crate) fn of_extension(database: &Database, name: &str) -> Option<u32> {
    let own = *database.extensions.get(name)?;
    Some(if name == "vector" { shown(database) } else { own })
}

/// A column of schema oids from the fixed rows, for a database that has dropped its first schema `public` or the extension.
pub(crate) fn moved(database: &Database, schemas: &ArrayRef) -> Result<ArrayRef> {
    let (oids, home) = (cast(schemas, &DataType::UInt32)?, shown(database));
    let oids = oids.as_primitive::<UInt32Type>();
    let moved = oids.unary::<_, UInt32Type>(|oid| if oid == PUBLIC_SCHEMA { home } else { oid });
    Ok(cast(&moved, schemas.data_type())?)
}

/// The schema of a type that belongs to the extension, or of an array of such a type.
pub(crate) fn of_type(database: &Database, oid: u32) -> Option<&Schema> {
    let ty = match type_of_oid(oid)? {
        SqlType::Array(item) => *item,
        ty => ty,
    };
    schema(database)
        .filter(|_| matches!(ty, SqlType::Vector(_) | SqlType::Halfvec(_) | SqlType::Sparsevec(_)))
}

/// The last part of a name that is a function of the extension, qualified by the extension's schema.
///
/// A database begins with the extension in `public`, where `CREATE EXTENSION vector SCHEMA other` leaves it. As long as it is
/// there, any user's schema therefore qualifies its functions, as it does its types and operators.
pub fn vector_function<'n>(database: &Database, name: &'n ObjectName) -> Option<&'n Ident> {
    let [qualifier, function] = name.0.as_slice() else { return None };
    let (qualifier, function) = (qualifier.as_ident()?, function.as_ident()?);
    let (home, qualifier, name) = (&schema(database)?.name, folded(qualifier), folded(function));
    let is_own = || extension_function(&name).is_some() || matches!(name.as_str(), "avg" | "sum");
    let stands_for_home = |other: &Arc<Schema>| {
        home == "public"
            && other.id >= FIRST_USER_OID
            && database.routines.along(&[other.id], &name).is_empty()
    };
    (is_own() && (*home == qualifier || database.schema_named(&qualifier).is_some_and(stands_for_home)))
        .then_some(function)
}
