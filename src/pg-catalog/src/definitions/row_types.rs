//! The row types of tables, views and composite types, and the array types of these.

use super::enum_types;
use crate::context::CatalogContext;
use crate::context::oids::PG_CLASS;
use crate::context::rows::Rows;
use crate::context::type_names::{named_arrays, relations};
use crate::privileges::acl_cell;
use quiver_catalog::Securable;
use quiver_types::oids::{row_array_type, row_type};

/// The generated rows of pg_type: enums, domains, and the types of relations.
pub(crate) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    // The oids of the input, output, receive and send functions of records and of arrays.
    const RECORD: [u32; 4] = [2290, 2291, 2402, 2403];
    const ARRAY: [u32; 4] = [750, 751, 2400, 2401];
    const SUBSCRIPT: u32 = 6179;
    const ANALYZE: u32 = 3816;
    enum_types::pg_type(context, rows);
    super::domains::pg_type(context, rows);
    crate::extensions::types::pg_type(context, rows);
    for (relation, array) in named_arrays(context, rows.selection()) {
        let mut push = |name: &str, is_array: bool| {
            let (of_rows, of_arrays) = (row_type(relation.oid), row_array_type(relation.oid));
            let [input, output, receive, send] = if is_array { ARRAY } else { RECORD };
            let only = |wanted: bool, oid: u32| if is_array == wanted { oid } else { 0 };
            rows.push([
                ("oid", if is_array { of_arrays } else { of_rows }.into()),
                ("typname", name.into()),
                ("typnamespace", relation.schema.into()),
                ("typowner", relation.owner.into()),
                acl_cell(context, rows, "typacl", Securable::Type(of_rows + u32::from(is_array))),
                ("typlen", (-1).into()),
                ("typtype", if is_array { "b" } else { "c" }.into()),
                ("typcategory", if is_array { "A" } else { "C" }.into()),
                ("typisdefined", true.into()),
                ("typdelim", ",".into()),
                ("typrelid", only(false, relation.oid).into()),
                ("typsubscript", only(true, SUBSCRIPT).into()),
                ("typelem", only(true, of_rows).into()),
                ("typarray", only(false, of_arrays).into()),
                ("typinput", input.into()),
                ("typoutput", output.into()),
                ("typreceive", receive.into()),
                ("typsend", send.into()),
                ("typanalyze", only(true, ANALYZE).into()),
                ("typalign", "d".into()),
                ("typstorage", "x".into()),
                ("typtypmod", (-1).into()),
            ]);
        };
        push(relation.name, false);
        push(&array, true);
    }
}

/// Generates the rows of `pg_depend` in which a row type depends on its relation, and an array type on its row type.
pub(crate) fn pg_depend(context: &CatalogContext, rows: &mut Rows<'_>) {
    const PG_TYPE: u32 = 1247;
    for relation in relations(context, rows.selection()) {
        let (of_rows, of_arrays) = (row_type(relation.oid), row_array_type(relation.oid));
        let mut of_relation = [(PG_TYPE, of_rows), (PG_CLASS, relation.oid)];
        // The relation of a composite type belongs to the type.
        if context.database.composites.contains_key(&of_rows) {
            of_relation.reverse();
        }
        for [(own_class, object), (class, on)] in [of_relation, [(PG_TYPE, of_arrays), (PG_TYPE, of_rows)]] {
            rows.push([
                ("classid", own_class.into()),
                ("objid", object.into()),
                ("refclassid", class.into()),
                ("refobjid", on.into()),
                ("deptype", "i".into()),
            ]);
        }
    }
}
