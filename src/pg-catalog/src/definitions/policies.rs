//! Row-level security in the system catalogs: pg_policy, pg_policies and `row_security_active()`.

use crate::context::CatalogContext;
use crate::context::call::{Arguments, Value, oid, text, user_table};
use crate::context::rows::{Cell, Rows};
use crate::deparse::index_text::policy_text;
use crate::object_oid;
use quiver_backends::current_role;
use quiver_base::{Result, SqlType};
use quiver_catalog::{Access, PUBLIC_ROLE, PolicyCommand, PolicyCondition, Table};

/// The letter of a command in pg_policy, and its word in pg_policies.
fn command_names(command: PolicyCommand) -> (&'static str, &'static str) {
    match command {
        PolicyCommand::All => ("*", "ALL"),
        PolicyCommand::Select => ("r", "SELECT"),
        PolicyCommand::Insert => ("a", "INSERT"),
        PolicyCommand::Update => ("w", "UPDATE"),
        PolicyCommand::Delete => ("d", "DELETE"),
    }
}

fn condition_text(context: &CatalogContext, table: &Table, condition: Option<&PolicyCondition>) -> Cell {
    condition
        .map(|it| {
            crate::deparse::qualified::text_or(context, Some(table), &it.sql, |sql| {
                policy_text(context, table, sql)
            })
        })
        .into()
}

pub(crate) fn pg_policy(context: &CatalogContext, rows: &mut Rows<'_>) {
    for table in rows.selection().tables(context) {
        for policy in &table.row_security.policies {
            rows.push([
                ("oid", policy.id.into()),
                ("polname", policy.name.as_str().into()),
                ("polrelid", table.id.0.into()),
                ("polcmd", command_names(policy.command).0.into()),
                ("polpermissive", policy.permissive.into()),
                ("polroles", Cell::Ints(policy.roles.iter().copied().map(i64::from).collect())),
                ("polqual", condition_text(context, table, policy.using.as_ref())),
                ("polwithcheck", condition_text(context, table, policy.check.as_ref())),
            ]);
        }
    }
}

pub(crate) fn pg_policies(context: &CatalogContext, rows: &mut Rows<'_>) {
    let role_name =
        |role: &u32| if *role == PUBLIC_ROLE { "public".to_owned() } else { context.role_name(*role) };
    for table in rows.selection().tables(context) {
        for policy in &table.row_security.policies {
            let mut roles: Vec<String> = policy.roles.iter().map(role_name).collect();
            roles.sort();
            rows.push([
                ("schemaname", context.schema_name(table.schema).into()),
                ("tablename", table.name.as_str().into()),
                ("policyname", policy.name.as_str().into()),
                ("permissive", if policy.permissive { "PERMISSIVE" } else { "RESTRICTIVE" }.into()),
                ("roles", roles.into()),
                ("cmd", command_names(policy.command).1.into()),
                ("qual", condition_text(context, table, policy.using.as_ref())),
                ("with_check", condition_text(context, table, policy.check.as_ref())),
            ]);
        }
    }
}

/// `row_security_active(table)`, by name or by oid.
pub(crate) fn row_security_active(context: &CatalogContext, args: Arguments<'_>) -> Result<Value> {
    let table = match text(args, 0) {
        Some(name) => u32::try_from(object_oid(context, &SqlType::Regclass, name)?).ok(),
        None => oid(args, 0),
    };
    let Some(table) = table else { return Ok(Value::Null) };
    let role = current_role(&context.catalog, &context.settings);
    let access = Access::new(context.catalog.clone(), context.database.clone(), role);
    Ok(Value::Bool(user_table(context, table).is_some_and(|table| access.is_restricted_on(table))))
}
