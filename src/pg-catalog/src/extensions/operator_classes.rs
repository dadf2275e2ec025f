//! The operator classes that PostgreSQL with pgvector lacks, and that are therefore missing from the fixed rows of `pg_opclass`.

use super::btree_gist::{self, ScalarClass};
use super::{PG_EXTENSION, extension};
use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::oids::{GIN, GIST, HNSW, IVFFLAT};
use crate::context::rows::Rows;
use crate::context::vector_schema::of_extension;
use quiver_base::SqlType;
use quiver_catalog::BOOTSTRAP_ROLE;
use quiver_types::catalog::{PG_CATALOG, fixed};
use quiver_types::oids::type_oid;

const FIRST_OID: u32 = 15_950;
/// The name, access method and extension of each class, in the order of their oids.
const CLASSES: [(&str, u32, Option<&str>); 6] = [
    ("gin_trgm_ops", GIN, Some("pg_trgm")),
    ("gist_trgm_ops", GIST, Some("pg_trgm")),
    ("vector_maxsim_ops", HNSW, None),
    ("vector_maxsim_ops", IVFFLAT, None),
    ("halfvec_maxsim_ops", HNSW, None),
    ("halfvec_maxsim_ops", IVFFLAT, None),
];

pub(crate) fn oid_of(name: &str, method: u32) -> Option<u32> {
    (FIRST_OID..).zip(CLASSES).find(|(_, class)| (class.0, class.1) == (name, method)).map(|(oid, _)| oid)
}

/// The schema of an operator class that belongs to an extension.
pub(crate) fn extension_schema(context: &CatalogContext, name: &str) -> Option<u32> {
    let listed = CLASSES.iter().find(|class| class.0 == name).and_then(|class| class.2);
    let extension = listed.or(name.ends_with("_hstore_ops").then_some("hstore")).or_else(|| {
        let row = rows_with("pg_opclass", "opcname", name).next()?;
        let schema = fixed().tables.get("pg_opclass")?.value(row, "opcnamespace")?;
        (schema.parse() != Ok(PG_CATALOG)).then_some("vector")
    });
    of_extension(&context.database, extension?)
}

/// Dumps leave out the classes that are members of extensions.
pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_OPCLASS: u32 = 2616;
    let listed = (FIRST_OID..).zip(CLASSES).map(|(oid, (_, _, extension))| (oid, extension));
    for (oid, name) in listed.chain(ScalarClass::all().map(|class| (class.oid, Some(btree_gist::NAME)))) {
        if let Some(owner) =
            name.and_then(extension).filter(|it| context.database.extensions.contains_key(it.name))
        {
            rows.push([
                ("classid", PG_OPCLASS.into()),
                ("objid", oid.into()),
                ("refclassid", PG_EXTENSION.into()),
                ("refobjid", owner.oid.into()),
                ("deptype", "e".into()),
            ]);
        }
    }
}

pub(crate) fn is_listed(oid: u32) -> bool {
    (FIRST_OID..).take(CLASSES.len()).any(|own| own == oid)
        || ScalarClass::all().any(|class| class.oid == oid)
}

/// Like the access method `bm25`, a class of Quiver's own appears once an index uses it.
pub(crate) fn pg_opclass(context: &CatalogContext, rows: &mut Rows<'_>) {
    for (oid, (name, method, extension)) in (FIRST_OID..).zip(CLASSES) {
        let mut keys = context.tables().flat_map(|table| &table.indexes).flat_map(|index| &index.columns);
        let schema = match extension {
            Some(extension) => of_extension(&context.database, extension),
            None => keys.any(|key| key.class.as_deref() == Some(name)).then_some(PG_CATALOG),
        };
        let Some(schema) = schema else { continue };
        let ty = match name {
            "vector_maxsim_ops" => SqlType::Array(Box::new(SqlType::Vector(None))),
            "halfvec_maxsim_ops" => SqlType::Array(Box::new(SqlType::Halfvec(None))),
            _ => SqlType::Text,
        };
        rows.push([
            ("oid", oid.into()),
            ("opcmethod", method.into()),
            ("opcname", name.into()),
            ("opcnamespace", schema.into()),
            ("opcowner", BOOTSTRAP_ROLE.into()),
            ("opcintype", type_oid(&ty).into()),
        ]);
    }
    let Some(schema) = context.database.extensions.get(btree_gist::NAME) else { return };
    for class in ScalarClass::all() {
        rows.push([
            ("oid", class.oid.into()),
            ("opcmethod", GIST.into()),
            ("opcname", class.name.into()),
            ("opcnamespace", (*schema).into()),
            ("opcowner", BOOTSTRAP_ROLE.into()),
            ("opcintype", class.ty.into()),
            ("opcdefault", true.into()),
        ]);
    }
}
