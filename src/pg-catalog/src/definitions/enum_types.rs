//! Enum types as pg_type and pg_enum show them.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::context::type_names::array_name;
use crate::privileges::acl_cell;
use quiver_catalog::Securable;

/// Their part of pg_type.
pub(crate) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    // Functions by their oids: input, output, receive and send.
    const ENUM: [u32; 4] = [3506, 3507, 3532, 3533];
    const ARRAY: [u32; 4] = [750, 751, 2400, 2401];
    const SUBSCRIPT: u32 = 6179;
    const ANALYZE: u32 = 3816;
    for it in rows.selection().types(context) {
        let mut push = |name: &str, is_array: bool| {
            let [input, output, receive, send] = if is_array { ARRAY } else { ENUM };
            let only = |wanted: bool, oid: u32| if is_array == wanted { oid } else { 0 };
            rows.push([
                ("oid", (it.ty.oid + u32::from(is_array)).into()),
                ("typname", name.into()),
                ("typnamespace", it.schema.into()),
                ("typowner", it.owner.into()),
                acl_cell(context, rows, "typacl", Securable::Type(it.ty.oid + u32::from(is_array))),
                ("typlen", if is_array { -1 } else { 4 }.into()),
                ("typbyval", (!is_array).into()),
                ("typtype", if is_array { "b" } else { "e" }.into()),
                ("typcategory", if is_array { "A" } else { "E" }.into()),
                ("typisdefined", true.into()),
                ("typdelim", ",".into()),
                ("typsubscript", only(true, SUBSCRIPT).into()),
                ("typelem", only(true, it.ty.oid).into()),
                ("typarray", only(false, it.ty.oid + 1).into()),
                ("typinput", input.into()),
                ("typoutput", output.into()),
                ("typreceive", receive.into()),
                ("typsend", send.into()),
                ("typanalyze", only(true, ANALYZE).into()),
                ("typalign", "i".into()),
                ("typstorage", if is_array { "x" } else { "p" }.into()),
                ("typtypmod", (-1).into()),
            ]);
        };
        push(&it.name, false);
        push(&array_name(it), true);
    }
}

/// pg_enum. A label's oid is made from the type's and its place, as nothing else refers to it.
pub(crate) fn pg_enum(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in rows.selection().types(context) {
        for label in &it.ty.labels {
            let oid = 0x4000_0000 + (i64::from(it.ty.oid) << 8 ^ label.value >> 20).rem_euclid(0x3fff_ffff);
            rows.push([
                ("oid", oid.into()),
                ("enumtypid", it.ty.oid.into()),
                ("enumsortorder", Cell::Float(label.sort_order().into())),
                ("enumlabel", label.name.as_str().into()),
            ]);
        }
    }
}
