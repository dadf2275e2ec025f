//! `information_schema.element_types`, which gives the item type of each array that another view of the standard describes.

use super::{routines, type_names};
use crate::context::CatalogContext;
use crate::context::rows::Rows;
use crate::definitions::schema_objects::collation_name;
use crate::privileges::Visibility;
use quiver_base::SqlType;
use quiver_catalog::{Column, Privileges, Securable};

/// The column, attribute, domain, parameter or result that has an array type.
pub(super) struct Place<'a> {
    pub(super) schema: &'a str,
    pub(super) name: &'a str,
    pub(super) kind: &'a str,
    /// Its `dtd_identifier` in the view that describes it.
    pub(super) position: i64,
    pub(super) collation: Option<&'a str>,
}

impl Place<'_> {
    /// Adds the row for an item type with this `data_type`, schema and name.
    pub(super) fn push(&self, context: &CatalogContext, rows: &mut Rows<'_>, item: [&str; 3]) {
        let database = context.database.name.as_str();
        let (collation_schema, collation) = self.collation.map(|it| collation_name(context, it)).unzip();
        rows.push([
            ("object_catalog", database.into()),
            ("object_schema", self.schema.into()),
            ("object_name", self.name.into()),
            ("object_type", self.kind.into()),
            ("collection_type_identifier", self.position.to_string().into()),
            ("data_type", item[0].into()),
            ("collation_catalog", self.collation.map(|_| database).into()),
            ("collation_schema", collation_schema.into()),
            ("collation_name", collation.into()),
            ("udt_catalog", database.into()),
            ("udt_schema", item[1].into()),
            ("udt_name", item[2].into()),
            ("dtd_identifier", format!("a{}", self.position).into()),
        ]);
    }
}

pub(crate) fn element_types(context: &CatalogContext, rows: &mut Rows<'_>) {
    let mut push = |(schema, name): (u32, &str), kind, position, ty: &SqlType, collation: Option<&str>| {
        if ty.is_array() {
            let (data_type, udt_schema, udt_name) = type_names(context, ty.leaf());
            let place = Place { schema: &context.schema_name(schema), name, kind, position, collation };
            place.push(context, rows, [&data_type, &udt_schema, &udt_name]);
        }
    };
    let (visible, access) = (Visibility::of(context), context.access());
    let mut push_columns = |id, relation: (u32, &str), columns: &[Column]| {
        for it in
            columns.iter().filter(|it| !it.dropped && it.domain.is_none() && visible.shows_column(id, it.id))
        {
            push(relation, "TABLE", it.id.0.into(), &it.ty, it.collation.as_deref());
        }
    };
    for table in context.tables().filter(|it| !it.is_materialized()) {
        push_columns(table.id, (table.schema, &table.name), &table.columns);
    }
    for view in context.database.views.values() {
        push_columns(view.id, (view.schema, &view.name), &crate::described_columns(&context.database, view));
    }
    let may_use = |oid| access.has(Securable::Type(oid), Privileges::USAGE);
    for it in context.database.domains.values().filter(|it| may_use(it.oid)) {
        push((it.schema, &it.name), "DOMAIN", 1, &it.base, it.collation.as_deref());
    }
    for it in context.database.composites.values().filter(|it| may_use(it.oid)) {
        for ((_, ty), position) in it.row.fields.iter().zip(1..) {
            push((it.schema, &it.name), "USER-DEFINED TYPE", position, ty, None);
        }
    }
    routines::element_types(context, rows);
}
