//! The operator classes that PostgreSQL with pgvector lacks, and that are therefore missing from the fixed rows of `pg_opclass`.

use super::context::CatalogContext;
use super::relations::{GIN, GIST, HNSW, IVFFLAT};
use super::rows::Rows;
use quiver_base::SqlType;
use quiver_cluster::BOOTSTRAP_ROLE;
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
