//! Enum types and range types as pg_type, pg_enum and pg_range show them.

use super::class_types::class_type_oid;
use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::rows::{Cell, Rows};
use crate::context::type_names::array_name;
use crate::privileges::acl_cell;
use quiver_base::ranges::DefinedRange;
use quiver_catalog::Securable;
use quiver_types::catalog::{Collation, fixed};
use quiver_types::is_text;
use quiver_types::oids::{type_len, type_oid};

/// Generates the rows of `pg_type` for enum types.
pub(crate) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    // Functions by their oids: input, output, receive, send and analyze.
    const ENUM: [u32; 5] = [3506, 3507, 3532, 3533, 0];
    const RANGE: [u32; 5] = [3834, 3835, 3836, 3837, 3916];
    const MULTIRANGE: [u32; 5] = [4231, 4232, 4233, 4234, 4242];
    for it in rows.selection().types(context) {
        let (oid, is_enum) = (it.ty.oid, it.range.is_none());
        let (kind, [input, output, receive, send, analyze]) = match DefinedRange::pair(oid) {
            None => ("e", ENUM),
            Some([range, _]) if range == oid => ("r", RANGE),
            Some(_) => ("m", MULTIRANGE),
        };
        let alignment = if !is_enum && type_len(&DefinedRange::subtype(oid)) == 8 { "d" } else { "i" };
        rows.push([
            ("oid", oid.into()),
            ("typname", it.name.as_str().into()),
            ("typnamespace", it.schema.into()),
            ("typowner", it.owner.into()),
            acl_cell(context, rows, "typacl", Securable::Type(oid)),
            ("typlen", if is_enum { 4 } else { -1 }.into()),
            ("typbyval", is_enum.into()),
            ("typtype", kind.into()),
            ("typcategory", if is_enum { "E" } else { "R" }.into()),
            ("typisdefined", true.into()),
            ("typdelim", ",".into()),
            ("typarray", (oid + 1).into()),
            ("typinput", input.into()),
            ("typoutput", output.into()),
            ("typreceive", receive.into()),
            ("typsend", send.into()),
            ("typanalyze", analyze.into()),
            ("typalign", alignment.into()),
            ("typstorage", if is_enum { "p" } else { "x" }.into()),
            ("typtypmod", (-1).into()),
        ]);
        push_array(rows, [oid, it.schema, it.owner], &it.name, alignment, 0);
    }
}

/// The row of pg_type for the arrays of such a type or of a domain, which the arguments describe.
pub(super) fn push_array(
    rows: &mut Rows<'_>,
    [oid, schema, owner]: [u32; 3],
    name: &str,
    alignment: &str,
    collation: i64,
) {
    const FUNCTIONS: [(&str, u32); 6] = [
        ("typinput", 750),
        ("typoutput", 751),
        ("typreceive", 2400),
        ("typsend", 2401),
        ("typsubscript", 6179),
        ("typanalyze", 3816),
    ];
    rows.push_all(FUNCTIONS.into_iter().map(|(column, oid)| (column, Cell::from(oid))).chain([
        ("oid", (oid + 1).into()),
        ("typname", array_name(name).into()),
        ("typnamespace", schema.into()),
        ("typowner", owner.into()),
        ("typlen", (-1).into()),
        ("typtype", "b".into()),
        ("typcategory", "A".into()),
        ("typisdefined", true.into()),
        ("typdelim", ",".into()),
        ("typelem", oid.into()),
        ("typalign", if alignment == "d" { "d" } else { "i" }.into()),
        ("typstorage", "x".into()),
        ("typtypmod", (-1).into()),
        ("typcollation", collation.into()),
    ]));
}

/// The user-defined part of pg_range.
pub(crate) fn pg_range(context: &CatalogContext, rows: &mut Rows<'_>) {
    const BTREE: &str = "403";
    let Some(classes) = fixed().tables.get("pg_opclass") else { return };
    for it in context.database.types.values() {
        let pair = DefinedRange::pair(it.ty.oid).filter(|[range, _]| *range == it.ty.oid);
        let (Some([range, multirange]), Some(options)) = (pair, &it.range) else { continue };
        let subtype = DefinedRange::subtype(range);
        let class = rows_with("pg_opclass", "opcintype", &class_type_oid(&subtype).to_string())
            .find(|row| {
                ["opcmethod", "opcdefault"].map(|it| classes.value(row, it)) == [Some(BTREE), Some("t")]
            })
            .and_then(|row| classes.value(row, "oid")?.parse::<u32>().ok());
        let collation = if is_text(&subtype) { Collation::oid_of(options.collation.as_deref()) } else { 0 };
        rows.push([
            ("rngtypid", range.into()),
            ("rngsubtype", type_oid(&subtype).into()),
            ("rngmultitypid", multirange.into()),
            ("rngcollation", collation.into()),
            ("rngsubopc", class.unwrap_or(0).into()),
            ("rngsubdiff", options.difference.unwrap_or(0).into()),
        ]);
    }
}

/// Generates the rows of `pg_enum`. A label's oid is derived from the type's oid and the label's position, since nothing refers
/// to it.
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
