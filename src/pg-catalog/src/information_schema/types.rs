//! The views of `information_schema` about domains and composite types.

use super::{type_cells, type_names};
use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::deparse::index_text::{condition_of_value, default_text};
use crate::live_columns;
use crate::privileges::Visibility;
use quiver_base::{SqlType, TableId};
use quiver_catalog::{Column, Domain, Privileges, Securable};

type Cells<const N: usize> = [(&'static str, Cell); N];

fn may_use(context: &CatalogContext, ty: u32) -> bool {
    context.access().require(Securable::Type(ty), Privileges::USAGE).is_ok()
}

fn owned_domains(context: &CatalogContext) -> impl Iterator<Item = &Domain> {
    let access = context.access();
    context.database.domains.values().map(AsRef::as_ref).filter(move |it| access.has_privileges_of(it.owner))
}

fn domain_cells(context: &CatalogContext, domain: &Domain) -> Cells<3> {
    [
        ("domain_catalog", context.database.name.as_str().into()),
        ("domain_schema", context.schema_name(domain.schema).into()),
        ("domain_name", domain.name.as_str().into()),
    ]
}

fn udt_cells(context: &CatalogContext, ty: &SqlType) -> Cells<3> {
    let (_, schema, name) = type_names(context, ty);
    [
        ("udt_catalog", context.database.name.as_str().into()),
        ("udt_schema", schema.into()),
        ("udt_name", name.into()),
    ]
}

/// The columns of all tables and views, each with its relation and the cells that name it.
fn columns(context: &CatalogContext) -> impl Iterator<Item = (TableId, Column, Cells<4>)> {
    let tables = context.tables().filter(|it| !it.is_materialized());
    let tables =
        tables.map(|it| (it.id, it.schema, &it.name, live_columns(it).into_iter().cloned().collect()));
    let views = context.database.views.values().filter(|it| !context.database.tables.contains_key(&it.id));
    let views = views.map(|it| (it.id, it.schema, &it.name, crate::described_columns(&context.database, it)));
    tables.chain(views).flat_map(move |(id, schema, relation, columns): (_, _, _, Vec<Column>)| {
        columns.into_iter().map(move |column| {
            let cells = [
                ("table_catalog", context.database.name.as_str().into()),
                ("table_schema", context.schema_name(schema).into()),
                ("table_name", relation.as_str().into()),
                ("column_name", column.name.as_str().into()),
            ];
            (id, column, cells)
        })
    })
}

pub(crate) fn domains(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in context.database.domains.values().filter(|it| may_use(context, it.oid)) {
        let default =
            it.default.as_ref().map(|sql| default_text(&crate::deparse::visible::expression(context, sql)));
        let own = [("domain_default", default.into()), ("dtd_identifier", "1".into())];
        let named = domain_cells(context, it).into_iter().chain(udt_cells(context, &it.base));
        rows.push_all(named.chain(type_cells(context, &it.base, it.collation.as_deref())).chain(own));
    }
}

pub(crate) fn domain_constraints(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in context.database.domains.values().filter(|it| may_use(context, it.oid)) {
        for check in &it.checks {
            rows.push_all(domain_cells(context, it).into_iter().chain([
                ("constraint_catalog", context.database.name.as_str().into()),
                ("constraint_schema", context.schema_name(it.schema).into()),
                ("constraint_name", check.name.as_str().into()),
                ("is_deferrable", "NO".into()),
                ("initially_deferred", "NO".into()),
            ]));
        }
    }
}

/// The rows that domains have in `check_constraints`.
pub(super) fn domain_checks(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in owned_domains(context) {
        for check in &it.checks {
            let sql = crate::deparse::visible::expression(context, &check.sql);
            let condition = condition_of_value(&sql, &it.base, false);
            let validity = if check.is_unvalidated { " NOT VALID" } else { "" };
            rows.push([
                ("constraint_catalog", context.database.name.as_str().into()),
                ("constraint_schema", context.schema_name(it.schema).into()),
                ("constraint_name", check.name.as_str().into()),
                ("check_clause", format!("({condition}){validity}").into()),
            ]);
        }
    }
}

pub(crate) fn domain_udt_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in owned_domains(context) {
        rows.push_all(domain_cells(context, it).into_iter().chain(udt_cells(context, &it.base)));
    }
}

pub(crate) fn column_domain_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let access = context.access();
    for (_, column, named) in columns(context) {
        let domain = column.domain.and_then(|oid| context.database.domains.get(&oid));
        if let Some(domain) = domain.filter(|it| access.has_privileges_of(it.owner)) {
            rows.push_all(domain_cells(context, domain).into_iter().chain(named));
        }
    }
}

pub(crate) fn column_udt_usage(context: &CatalogContext, rows: &mut Rows<'_>) {
    let visible = Visibility::of(context);
    for (_, column, named) in columns(context).filter(|(relation, ..)| visible.owns(*relation)) {
        rows.push_all(udt_cells(context, &column.ty).into_iter().chain(named));
    }
}

pub(crate) fn user_defined_types(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in context.database.composites.values().filter(|it| may_use(context, it.oid)) {
        rows.push([
            ("user_defined_type_catalog", context.database.name.as_str().into()),
            ("user_defined_type_schema", context.schema_name(it.schema).into()),
            ("user_defined_type_name", it.name.as_str().into()),
            ("user_defined_type_category", "STRUCTURED".into()),
            ("is_instantiable", "YES".into()),
        ]);
    }
}

pub(crate) fn attributes(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in context.database.composites.values().filter(|it| may_use(context, it.oid)) {
        for ((name, ty), position) in it.row.fields.iter().zip(1_i64..) {
            let (_, udt_schema, udt_name) = type_names(context, ty);
            let own = [
                ("attribute_name", name.as_str().into()),
                ("ordinal_position", position.into()),
                ("is_nullable", "YES".into()),
                ("attribute_udt_catalog", context.database.name.as_str().into()),
                ("attribute_udt_schema", udt_schema.into()),
                ("attribute_udt_name", udt_name.into()),
                ("dtd_identifier", position.to_string().into()),
                ("is_derived_reference_attribute", "NO".into()),
            ];
            let described =
                udt_cells(context, &it.sql_type()).into_iter().chain(type_cells(context, ty, None));
            rows.push_all(described.chain(own));
        }
    }
}
