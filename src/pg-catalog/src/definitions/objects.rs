//! Schemas and comments in the system catalogs: `pg_namespace` and `pg_description`.

use super::text_search;
use crate::context::CatalogContext;
use crate::context::rows::Rows;
use crate::extensions::{EXTENSIONS, PG_EXTENSION, installed};
use crate::privileges::acl_cell;
use quiver_catalog::Securable;

/// pg_namespace.
pub(crate) fn pg_namespace(context: &CatalogContext, rows: &mut Rows<'_>) {
    for schema in rows.selection().schemas(context) {
        rows.push([
            ("oid", schema.id.into()),
            ("nspname", schema.name.as_str().into()),
            ("nspowner", context.database.schema_owner(schema).into()),
            acl_cell(context, rows, "nspacl", Securable::Schema(schema.id)),
        ]);
    }
}

/// The system catalog and the comment of a built-in object that the fixed rows of pg_description lack.
pub(crate) fn builtin_comment(context: &CatalogContext, oid: u32) -> Option<(u32, String)> {
    let extension = installed(&context.database).find(|(extension, _)| extension.oid == oid);
    let of_extension = extension.map(|(extension, _)| (PG_EXTENSION, extension.comment.to_owned()));
    of_extension.or_else(|| text_search::builtin_comment(oid))
}

/// pg_description.
pub(crate) fn pg_description(context: &CatalogContext, rows: &mut Rows<'_>) {
    let selected = rows.selection().objects;
    let builtin = EXTENSIONS.iter().map(|extension| extension.oid).chain(text_search::builtin_oids());
    for oid in builtin.filter(|oid| selected.is_none_or(|selected| selected.contains(oid))) {
        if let Some((class, text)) = builtin_comment(context, oid) {
            rows.push([("objoid", oid.into()), ("classoid", class.into()), ("description", text.into())]);
        }
    }
    for ((class, object, column), text) in rows.selection().comments(context) {
        rows.push([
            ("objoid", (*object).into()),
            ("classoid", (*class).into()),
            ("objsubid", (*column).into()),
            ("description", text.as_str().into()),
        ]);
    }
}
