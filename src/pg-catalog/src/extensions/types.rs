//! The rows of pg_type and pg_depend for the types of `citext` and `hstore`, which exist in a database that has installed their
//! extension.

use super::{PG_EXTENSION, extension};
use crate::context::CatalogContext;
use crate::context::rows::Rows;
use quiver_catalog::BOOTSTRAP_ROLE;
use quiver_types::catalog::Collation;
use quiver_types::oids::{CITEXT, EXTENSION_TYPES};

/// The oid, extension and schema of each installed type, and then those of the type of its arrays.
fn installed(context: &CatalogContext) -> impl Iterator<Item = (u32, &'static str, u32)> {
    let with_schema =
        |(oid, name): (u32, &'static str)| Some((oid, name, *context.database.extensions.get(name)?));
    EXTENSION_TYPES.into_iter().flat_map(|(oid, name)| [(oid, name), (oid + 1, name)]).filter_map(with_schema)
}

pub(crate) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    // Functions by their oids: input, output, receive, send and subscript.
    const FUNCTIONS: [[u32; 5]; 2] = [[46, 47, 2414, 2415, 0], [750, 751, 2400, 2401, 6179]];
    for (oid, extension, schema) in installed(context) {
        let [input, output, receive, send, subscript] = FUNCTIONS[oid as usize % 2];
        let (name, category, item, array) = match oid % 2 {
            0 => (extension.to_owned(), if oid == CITEXT { "S" } else { "U" }, 0, oid + 1),
            _ => (format!("_{extension}"), "A", oid - 1, 0),
        };
        rows.push([
            ("oid", oid.into()),
            ("typname", name.as_str().into()),
            ("typnamespace", schema.into()),
            ("typowner", BOOTSTRAP_ROLE.into()),
            ("typlen", (-1).into()),
            ("typtype", "b".into()),
            ("typcategory", category.into()),
            ("typisdefined", true.into()),
            ("typdelim", ",".into()),
            ("typsubscript", subscript.into()),
            ("typelem", item.into()),
            ("typarray", array.into()),
            ("typinput", input.into()),
            ("typoutput", output.into()),
            ("typreceive", receive.into()),
            ("typsend", send.into()),
            ("typalign", "i".into()),
            ("typstorage", "x".into()),
            ("typtypmod", (-1).into()),
            ("typcollation", if oid & !1 == CITEXT { Collation::oid_of(None) } else { 0 }.into()),
        ]);
    }
}

/// The types are members of the extension, so that dumps leave them out.
pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_TYPE: u32 = 1247;
    for (oid, extension) in installed(context).filter_map(|(oid, name, _)| Some((oid, extension(name)?))) {
        rows.push([
            ("classid", PG_TYPE.into()),
            ("objid", oid.into()),
            ("refclassid", PG_EXTENSION.into()),
            ("refobjid", extension.oid.into()),
            ("deptype", "e".into()),
        ]);
    }
}
