//! The operator classes that PostgreSQL with pgvector lacks, and that are therefore missing from the fixed rows of `pg_opclass`.

use super::context::CatalogContext;
use super::extensions::{PG_EXTENSION, VECTOR, extension};
use super::fixed_rows::rows_with;
use super::relations::{GIN, GIST, HNSW, IVFFLAT};
use super::rows::Rows;
use quiver_base::SqlType;
use quiver_cluster::BOOTSTRAP_ROLE;
use quiver_types::catalog::{PG_CATALOG, fixed};
use quiver_types::oids::type_oid;

const FIRST_OID: u32 = 15_950;
/// The name, access method and extension of each class, in the order of their oids.
const CLASSES: [(&str, u32, &str); 6] = [
    ("gin_trgm_ops", GIN, "pg_trgm"),
    ("gist_trgm_ops", GIST, "pg_trgm"),
    ("vector_maxsim_ops", HNSW, "vector"),
    ("vector_maxsim_ops", IVFFLAT, "vector"),
    ("halfvec_maxsim_ops", HNSW, "vector"),
    ("halfvec_maxsim_ops", IVFFLAT, "vector"),
];

pub(super) fn oid_of(name: &str, method: u32) -> Option<u32> {
    (FIRST_OID..).zip(CLASSES).find(|(_, class)| (class.0, class.1) == (name, method)).map(|(oid, _)| oid)
}

/// The schema of an operator class that belongs to an extension.
pub(super) fn extension_schema(context: &CatalogContext, name: &str) -> Option<u32> {
    let listed = CLASSES.iter().find(|class| class.0 == name).map(|class| class.2);
    let extension = listed.or_else(|| {
        let row = rows_with("pg_opclass", "opcname", name).next()?;
        let schema = fixed().tables.get("pg_opclass")?.value(row, "opcnamespace")?;
        (schema.parse() != Ok(PG_CATALOG)).then_some("vector")
    });
    context.database.extensions.get(extension?).copied()
}

/// The classes are members of extensions, so that dumps leave them out.
pub(super) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_OPCLASS: u32 = 2616;
    for (oid, (_, _, name)) in (FIRST_OID..).zip(CLASSES) {
        if context.database.extensions.contains_key(name) {
            rows.push([
                ("classid", PG_OPCLASS.into()),
                ("objid", oid.into()),
                ("refclassid", PG_EXTENSION.into()),
                ("refobjid", extension(name).map_or(VECTOR, |it| it.oid).into()),
                ("deptype", "e".into()),
            ]);
        }
    }
}

pub(super) fn pg_opclass(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (oid, (name, method, extension)) in (FIRST_OID..).zip(CLASSES) {
        let Some(schema) = context.database.extensions.get(extension) else { continue };
        let ty = match name {
            "vector_maxsim_ops" => SqlType::Array(Box::new(SqlType::Vector(None))),
            "halfvec_maxsim_ops" => SqlType::Array(Box::new(SqlType::Halfvec(None))),
            _ => SqlType::Text,
        };
        rows.push([
            ("oid", oid.into()),
            ("opcmethod", method.into()),
            ("opcname", name.into()),
            ("opcnamespace", (*schema).into()),
            ("opcowner", BOOTSTRAP_ROLE.into()),
            ("opcintype", type_oid(&ty).into()),
        ]);
    }
}
