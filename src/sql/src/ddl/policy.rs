//! CREATE POLICY, ALTER POLICY, DROP POLICY, and ALTER TABLE … ROW LEVEL SECURITY.

use super::constraint::skipping;
use super::done;
use super::names::{cut, is_missing, split, table};
use super::tables::alter::drop_comments;
use super::tables::create::put;
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Expr, Ident, ObjectName};
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::TableLock;
use quiver_base::{ColumnId, Error, Result, SqlState};
use quiver_catalog::{PUBLIC_ROLE, Policy, PolicyCommand, PolicyCondition, Table};
use quiver_parser::admin::RoleSpec;
use quiver_parser::ddl::{self, AlterPolicy, CreatePolicy, DropPolicy, Grantee, RowSecurity};
use quiver_parser::{first_parameter, folded, text_of};
use quiver_pg_catalog::dependencies::{Object, Site};
use quiver_wire::notice::Notice;
use std::sync::Arc;

/// The oid of pg_policy.
const PG_POLICY: u32 = 3256;

pub(super) async fn create_policy(ctx: &mut StatementContext<'_>, create: &CreatePolicy) -> Result<Outcome> {
    let command = match create.command {
        ddl::PolicyCommand::All => PolicyCommand::All,
        ddl::PolicyCommand::Select => PolicyCommand::Select,
        ddl::PolicyCommand::Insert => PolicyCommand::Insert,
        ddl::PolicyCommand::Update => PolicyCommand::Update,
        ddl::PolicyCommand::Delete => PolicyCommand::Delete,
    };
    check_clauses(command, &create.using, &create.check, "WITH CHECK cannot be applied to SELECT or DELETE")?;
    let roles = roles_of(ctx, &create.roles)?;
    let found = owned_table(ctx, &create.table).await?;
    let [using, check] = conditions(ctx, &found, [&create.using, &create.check])?;
    let name = free_name(&found, &create.name)?;
    let mut changed = Table::clone(&found);
    let policy =
        Policy { id: ctx.txn.new_oid(), name, command, permissive: create.permissive, roles, using, check };
    changed.row_security.policies.push(policy);
    store(ctx, changed).await?;
    done("CREATE POLICY")
}

pub(super) async fn alter_policy(ctx: &mut StatementContext<'_>, alter: &AlterPolicy) -> Result<Outcome> {
    let roles = alter.roles.as_ref().map(|roles| roles_of(ctx, roles)).transpose()?;
    let found = owned_table(ctx, &alter.table).await?;
    let [using, check] = conditions(ctx, &found, [&alter.using, &alter.check])?;
    let name = alter.new_name.as_ref().map(|name| free_name(&found, name)).transpose()?;
    let mut changed = Table::clone(&found);
    let policy = &mut changed.row_security.policies[position(&found, &alter.name)?];
    check_clauses(
        policy.command,
        &alter.using,
        &alter.check,
        "only USING expression allowed for SELECT, DELETE",
    )?;
    policy.using = using.or(policy.using.take());
    policy.check = check.or(policy.check.take());
    if let Some(roles) = roles {
        policy.roles = roles;
    }
    if let Some(name) = name {
        policy.name = name;
    }
    store(ctx, changed).await?;
    done("ALTER POLICY")
}

pub(super) async fn drop_policy(ctx: &mut StatementContext<'_>, drop: &DropPolicy) -> Result<Outcome> {
    let found = split(ctx, &drop.table).and_then(|name| Ok((table(ctx, &name)?, name)));
    match &found {
        Err(error) if drop.if_exists && is_missing(error) => {
            skipping(ctx, error.state(), format!("{}, skipping", error.message()));
        }
        Ok((found, name)) if drop.if_exists && position(found, &drop.name).is_err() => {
            let message =
                format!("policy \"{}\" for relation \"{name}\" does not exist, skipping", folded(&drop.name));
            skipping(ctx, SqlState::UNDEFINED_OBJECT, message);
        }
        _ => {
            let at = position(&found?.0, &drop.name)?;
            let mut changed = Table::clone(&*owned_table(ctx, &drop.table).await?);
            let policy = changed.row_security.policies.remove(at);
            let mut edits = drop_comments(ctx, policy.id);
            edits.push(put(ctx, changed));
            ctx.txn.edit(edits).await?;
        }
    }
    done("DROP POLICY")
}

/// ENABLE, DISABLE, FORCE and NO FORCE ROW LEVEL SECURITY.
pub(super) fn alter_row_security(
    ctx: &StatementContext<'_>,
    table: &mut Table,
    change: RowSecurity,
) -> Result<()> {
    require_owner(ctx, table)?;
    match change {
        RowSecurity::Enable | RowSecurity::Disable => {
            table.row_security.enabled = change == RowSecurity::Enable
        }
        RowSecurity::Force | RowSecurity::NoForce => table.row_security.forced = change == RowSecurity::Force,
    }
    Ok(())
}

/// The key of a policy's comment.
pub(super) fn comment_key(
    ctx: &StatementContext<'_>,
    name: &Ident,
    of: &ObjectName,
) -> Result<(u32, u32, u32)> {
    let found = table(ctx, &split(ctx, of)?)?;
    let at = position(&found, name)?;
    require_owner(ctx, &found)?;
    Ok((PG_POLICY, found.row_security.policies[at].id, 0))
}

/// Adapts the policies of a table that RESTORE TABLE has copied from a backup. If one of them cannot be kept, none is, because the others
/// alone might show more rows than all together.
pub(super) fn adopt_restored(ctx: &mut StatementContext<'_>, table: &mut Table) {
    let mut policies = std::mem::take(&mut table.row_security.policies);
    let (binder, copy, catalog) = (Binder::new(ctx, &[]), Arc::new(table.clone()), ctx.txn.catalog());
    let mut are_valid = true;
    for policy in &mut policies {
        policy.id = ctx.txn.new_oid();
        are_valid &=
            policy.roles.iter().all(|role| *role == PUBLIC_ROLE || catalog.role_name(*role).is_some());
        for condition in policy.using.iter_mut().chain(&mut policy.check) {
            // A condition without a subquery reads only its own table.
            are_valid &= condition.reads.iter().all(|(_, column)| column.0 != 0);
            condition.reads.iter_mut().for_each(|(relation, _)| *relation = table.id);
            are_valid &= binder.resolve(&Site::Policy(copy.clone()), &condition.sql).is_ok();
        }
    }
    if are_valid {
        table.row_security.policies = policies;
    } else {
        let message = format!(
            "the policies of table \"{}\" were not restored, because they refer to other objects",
            table.name
        );
        ctx.notices.push(Notice::warning(SqlState::WARNING, message));
    }
}

fn check_clauses(
    command: PolicyCommand,
    using: &Option<Expr>,
    check: &Option<Expr>,
    without_check: &str,
) -> Result<()> {
    let message = match command {
        PolicyCommand::Select | PolicyCommand::Delete if check.is_some() => without_check,
        PolicyCommand::Insert if using.is_some() => "only WITH CHECK expression allowed for INSERT",
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::SYNTAX_ERROR, message))
}

fn roles_of(ctx: &mut StatementContext<'_>, named: &[Grantee]) -> Result<Vec<u32>> {
    let mut roles = Vec::new();
    for grantee in named {
        let name = match grantee {
            Grantee::Role(RoleSpec::Named(name)) => name.clone(),
            Grantee::Role(RoleSpec::Current) => ctx.settings.current_user(),
            Grantee::Role(RoleSpec::Session) => ctx.settings.session_user(),
            Grantee::Public => {
                if named.len() > 1 {
                    let warning = Notice::warning(
                        SqlState::INVALID_PARAMETER_VALUE,
                        "ignoring specified roles other than PUBLIC",
                    );
                    ctx.notices.push(Notice {
                        hint: Some("All roles are members of the PUBLIC role.".to_owned()),
                        ..warning
                    });
                }
                return Ok(vec![PUBLIC_ROLE]);
            }
        };
        let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"));
        roles.push(ctx.txn.catalog().role_id(&name).ok_or_else(missing)?);
    }
    Ok(roles)
}

/// A table of the current role, locked.
async fn owned_table(ctx: &mut StatementContext<'_>, name: &ObjectName) -> Result<Arc<Table>> {
    let found = super::names::table_of_kind(ctx, &split(ctx, name)?, false)?;
    require_owner(ctx, &found)?;
    ctx.txn.lock_table(found.id, TableLock::AccessExclusive).await?;
    Ok(found)
}

/// Only the owner may change row security, even in a database with open access.
fn require_owner(ctx: &StatementContext<'_>, table: &Table) -> Result<()> {
    if ctx.txn.access(ctx.current_role()).has_privileges_of(table.owner) {
        return Ok(());
    }
    Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of table {}", table.name)))
}

fn conditions(
    ctx: &StatementContext<'_>,
    table: &Arc<Table>,
    written: [&Option<Expr>; 2],
) -> Result<[Option<PolicyCondition>; 2]> {
    let binder = Binder::new(ctx, &[]);
    let [using, check] =
        written.map(|written| written.as_ref().map(|it| condition(&binder, table, it)).transpose());
    Ok([using?, check?])
}

/// Checks a condition, and returns it as the catalog stores it.
fn condition(binder: &Binder, table: &Arc<Table>, written: &Expr) -> Result<PolicyCondition> {
    let (site, sql) = (Site::Policy(table.clone()), text_of(written));
    if let Some(id) = first_parameter(&sql, 0) {
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {id}")));
    }
    binder.check_definition(&site, written)?;
    let defined = binder.define(&site, &sql)?;
    let relations = defined.relations(&binder.database);
    let columns = defined.needs().into_iter().filter_map(|object| match object {
        Object::Column(id, column) if id == table.id || relations.contains(&id) => Some((id, column)),
        _ => None,
    });
    let reads = columns.chain(relations.iter().map(|id| (*id, ColumnId(0)))).collect();
    Ok(PolicyCondition { sql: defined.sql, reads })
}

/// Returns the name to store, or fails with 42710 if the table has a policy of this name.
fn free_name(table: &Table, name: &Ident) -> Result<String> {
    let own = cut(&folded(name));
    if position(table, name).is_err() {
        return Ok(own);
    }
    let message = format!("policy \"{own}\" for table \"{}\" already exists", table.name);
    Err(Error::new(SqlState::DUPLICATE_OBJECT, message))
}

/// Returns a policy's position in its table, or fails with 42704.
fn position(table: &Table, name: &Ident) -> Result<usize> {
    let name = cut(&folded(name));
    table.row_security.policies.iter().position(|policy| policy.name == name).ok_or_else(|| {
        let message = format!("policy \"{name}\" for table \"{}\" does not exist", table.name);
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

async fn store(ctx: &mut StatementContext<'_>, mut table: Table) -> Result<()> {
    table.row_security.policies.sort_by(|one, other| one.name.cmp(&other.name));
    let edit = put(ctx, table);
    ctx.txn.edit(vec![edit]).await
}
