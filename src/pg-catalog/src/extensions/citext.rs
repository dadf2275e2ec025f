//! The rows of pg_type and pg_depend for `citext`, which exist in a database that has installed the extension.

use super::{PG_EXTENSION, extension};
use crate::context::CatalogContext;
use crate::context::rows::Rows;
use quiver_catalog::BOOTSTRAP_ROLE;
use quiver_types::catalog::Collation;
use quiver_types::oids::CITEXT;

/// The oids and names of the type and of its arrays.
const TYPES: [(u32, &str); 2] = [(CITEXT, "citext"), (CITEXT + 1, "_citext")];

/// The schema of the extension.
fn schema(context: &CatalogContext) -> Option<u32> {
    context.database.extensions.get("citext").copied()
}

pub(crate) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    // Functions by their oids: input, output, receive, send and subscript.
    const FUNCTIONS: [[u32; 5]; 2] = [[46, 47, 2414, 2415, 0], [750, 751, 2400, 2401, 6179]];
    let Some(schema) = schema(context) else { return };
    for ((oid, name), [input, output, receive, send, subscript]) in TYPES.into_iter().zip(FUNCTIONS) {
        let (category, item, array) = if oid == CITEXT { ("S", 0, CITEXT + 1) } else { ("A", CITEXT, 0) };
        rows.push([
            ("oid", oid.into()),
            ("typname", name.into()),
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
            ("typcollation", Collation::oid_of(None).into()),
        ]);
    }
}

/// The types are members of the extension, so that dumps leave them out.
pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_TYPE: u32 = 1247;
    let Some(extension) = schema(context).and(extension("citext")) else { return };
    for (oid, _) in TYPES {
        rows.push([
            ("classid", PG_TYPE.into()),
            ("objid", oid.into()),
            ("refclassid", PG_EXTENSION.into()),
            ("refobjid", extension.oid.into()),
            ("deptype", "e".into()),
        ]);
    }
}
