//! The schema in which a database has installed the extension `vector`, and the names that this schema qualifies.

use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_base::SqlType;
use quiver_cluster::{Database, Schema};
use quiver_functions::extension_function;
use quiver_parser::folded;
use quiver_types::oids::type_of_oid;

/// The schema of the extension.
pub(crate) fn schema(database: &Database) -> Option<&Schema> {
    database.schemas.get(database.extensions.get("vector")?).map(|schema| &**schema)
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
pub fn vector_function<'n>(database: &Database, name: &'n ObjectName) -> Option<&'n Ident> {
    let [qualifier, function] = name.0.as_slice() else { return None };
    let (qualifier, function) = (qualifier.as_ident()?, function.as_ident()?);
    let is_own = |name: String| extension_function(&name).is_some() || matches!(name.as_str(), "avg" | "sum");
    (schema(database)?.name == folded(qualifier) && is_own(folded(function))).then_some(function)
}
