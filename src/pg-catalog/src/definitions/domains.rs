//! Domains as pg_type and pg_constraint show them.

use crate::context::CatalogContext;
use crate::context::fixed_rows::rows_with;
use crate::context::rows::Rows;
use crate::deparse::index_text::{condition_of_value, default_text};
use crate::deparse::qualified;
use crate::privileges::acl_cell;
use quiver_base::SqlType;
use quiver_catalog::{Domain, DomainCheck, Securable, enum_within, row_within};
use quiver_types::catalog::fixed;
use quiver_types::oids::type_oid;

/// Generates the rows of `pg_type` for domains. Columns that do not describe the domain itself come from the base type.
pub(crate) fn pg_type(context: &CatalogContext, rows: &mut Rows<'_>) {
    const INPUT: u32 = 2597;
    const RECEIVE: u32 = 2598;
    const ANYARRAY: u32 = 2277;
    const ANYENUM: u32 = 3500;
    let Some(types) = fixed().tables.get("pg_type") else { return };
    for it in rows.selection().domains(context) {
        // A type without a fixed row is described by one that is stored alike.
        let (base, category) = match &it.base {
            SqlType::Citext => (type_oid(&SqlType::Text), None),
            SqlType::Enum(_) => (ANYENUM, Some("E")),
            SqlType::Record(_) => (type_oid(&it.base), Some("C")),
            SqlType::Array(item) if enum_within(item).or(row_within(item)).is_some() => (ANYARRAY, Some("A")),
            range if range.defined_range().is_some() => {
                (super::class_types::class_type_oid(range), Some("R"))
            }
            other => (type_oid(other), None),
        };
        let base = base.to_string();
        let row = rows_with("pg_type", "oid", &base).next();
        let of_base = |column| row.and_then(|row| types.value(row, column)).unwrap_or_default();
        let number = |column| of_base(column).parse::<i64>().unwrap_or(-1);
        let default = it.default.as_deref().map(|sql| qualified::text_or(context, None, sql, default_text));
        let collation =
            it.collation.as_deref().map(|name| quiver_types::catalog::Collation::oid_of(Some(name)));
        let collation = collation.map_or_else(|| number("typcollation"), i64::from);
        rows.push([
            ("oid", it.oid.into()),
            ("typname", it.name.as_str().into()),
            ("typnamespace", it.schema.into()),
            ("typowner", it.owner.into()),
            acl_cell(context, rows, "typacl", Securable::Type(it.oid)),
            ("typlen", number("typlen").into()),
            ("typbyval", (of_base("typbyval") == "t").into()),
            ("typtype", "d".into()),
            ("typcategory", category.unwrap_or(of_base("typcategory")).into()),
            ("typisdefined", true.into()),
            ("typdelim", ",".into()),
            ("typinput", INPUT.into()),
            ("typoutput", number("typoutput").into()),
            ("typreceive", RECEIVE.into()),
            ("typsend", number("typsend").into()),
            ("typalign", of_base("typalign").into()),
            ("typstorage", of_base("typstorage").into()),
            ("typcollation", collation.into()),
            ("typarray", (it.oid + 1).into()),
            ("typnotnull", it.not_null.into()),
            ("typbasetype", it.parent.unwrap_or_else(|| quiver_types::oids::told_oid(&it.base)).into()),
            (
                "typtypmod",
                it.parent
                    .map_or_else(|| quiver_types::oids::declared_modifier(&it.base).into(), |_| -1_i64)
                    .into(),
            ),
            ("typdefaultbin", default.clone().into()),
            ("typdefault", default.into()),
        ]);
        super::enum_types::push_array(
            rows,
            [it.oid, it.schema, it.owner],
            &it.name,
            of_base("typalign"),
            collation,
        );
    }
}

/// Generates the rows of `pg_constraint` for domains.
pub(crate) fn pg_constraint(context: &CatalogContext, rows: &mut Rows<'_>) {
    for it in rows.selection().domains(context) {
        for check in &it.checks {
            rows.push([
                ("oid", check.id.into()),
                ("conname", check.name.as_str().into()),
                ("connamespace", it.schema.into()),
                ("contype", "c".into()),
                ("convalidated", (!check.is_unvalidated).into()),
                ("contypid", it.oid.into()),
                ("confupdtype", " ".into()),
                ("confdeltype", " ".into()),
                ("confmatchtype", " ".into()),
                ("conislocal", true.into()),
                ("conbin", condition(context, it, check, false).into()),
            ]);
        }
    }
}

/// `pg_get_constraintdef(oid, pretty)` of a domain's condition.
pub(crate) fn constraint_definition(context: &CatalogContext, oid: u32, pretty: bool) -> Option<String> {
    let mut domains = context.database.domains.values();
    domains.find_map(|it| {
        it.checks.iter().find(|check| check.id == oid).map(|check| {
            let validity = if check.is_unvalidated { " NOT VALID" } else { "" };
            format!("CHECK ({}){validity}", condition(context, it, check, pretty))
        })
    })
}

fn condition(context: &CatalogContext, domain: &Domain, check: &DomainCheck, pretty: bool) -> String {
    let usual = || {
        condition_of_value(&crate::deparse::visible::expression(context, &check.sql), &domain.base, pretty)
    };
    let qualified = qualified::is_wanted(context)
        .then(|| qualified::expression_over(context, None, Some(&domain.base), &check.sql));
    qualified.flatten().unwrap_or_else(usual)
}
