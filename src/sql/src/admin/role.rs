//! CREATE, ALTER and DROP ROLE.

use super::membership::{add, grant};
use super::{Actor, actor, denied, is_bootstrap, limit, name_of, put, role_named, skipping};
use crate::privileges::{access, dependents_of_role};
use datafusion::scalar::ScalarValue;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, Secret, SqlState, SqlType};
use quiver_catalog::{CatalogEdit, PredefinedRole, Role};
use quiver_parser::admin::{GrantOptions, RoleOptions, RoleSpec};
use quiver_types::Clock;
use quiver_types::decode::value_from_text;
use quiver_wire::notice::Notice;
use quiver_wire::scram::Verifier;

/// CREATE ROLE.
pub(super) async fn create(
    ctx: &mut StatementContext<'_>,
    name: &str,
    options: &RoleOptions,
) -> Result<&'static str> {
    let actor = actor(ctx);
    if !actor.create_role {
        return Err(denied("permission denied to create role")
            .with_detail("Only roles with the CREATEROLE attribute may create roles."));
    }
    may_give(&actor, options, "permission denied to create role", "create roles with")?;
    refuse_reserved(name)?;
    if super::role_id(ctx, name).is_ok() {
        return Err(exists(name));
    }
    let mut role = Role::new(ctx.txn.new_oid(), name);
    apply(ctx, &mut role, options)?;
    let id = role.id;
    put(ctx, role).await?;
    let (plain, own) = (GrantOptions::default(), [RoleSpec::Named(name.to_owned())]);
    let groups: Vec<String> = options.in_roles.iter().map(|role| name_of(ctx, role)).collect();
    grant(ctx, &groups, &own, plain, None).await?;
    // As in PostgreSQL 16, a non-superuser who creates a role may grant it and alter it.
    if !actor.superuser {
        let creator = ctx.txn.catalog().role_name(actor.id).unwrap_or_default().to_owned();
        let admin = GrantOptions { admin: Some(true), inherit: Some(false), set: Some(false) };
        add(ctx, id, &creator, admin, quiver_catalog::BOOTSTRAP_ROLE).await?;
    }
    for (members, admin) in [(&options.members, None), (&options.admins, Some(true))] {
        grant(ctx, &[name.to_owned()], members, GrantOptions { admin, ..plain }, None).await?;
    }
    Ok("CREATE ROLE")
}

/// ALTER ROLE name options.
pub(super) async fn alter(
    ctx: &mut StatementContext<'_>,
    spec: &RoleSpec,
    options: &RoleOptions,
) -> Result<&'static str> {
    let name = name_of(ctx, spec);
    if PredefinedRole::named(&name).is_some() {
        refuse_reserved(&name)?;
    }
    let mut role = role_named(ctx, &name)?;
    let actor = actor(ctx);
    let denied_here = "permission denied to alter role";
    let only_password = RoleOptions { password: options.password.clone(), ..RoleOptions::default() };
    let own_password = role.id == actor.id && are_alike(options, &only_password);
    if role.superuser && !actor.superuser {
        return Err(denied(denied_here).with_detail(
            "Only roles with the SUPERUSER attribute may alter roles with the SUPERUSER attribute.",
        ));
    }
    let only_members = RoleOptions { members: options.members.clone(), ..RoleOptions::default() };
    let adds_members =
        !options.members.is_empty() && options.password.is_none() && are_alike(options, &only_members);
    if !own_password && !adds_members && !manages(ctx, &actor, role.id) {
        return Err(denied(denied_here).with_detail(format!(
            "Only roles with the CREATEROLE attribute and the ADMIN option on role \"{name}\" may alter this role."
        )));
    }
    may_give(&actor, options, denied_here, "change")?;
    if options.superuser == Some(false) && is_bootstrap(role.id) {
        return Err(
            denied(denied_here).with_detail("The bootstrap superuser must have the SUPERUSER attribute.")
        );
    }
    apply(ctx, &mut role, options)?;
    put(ctx, role).await?;
    // ALTER GROUP … ADD USER.
    if !options.members.is_empty() {
        grant(ctx, &[name], &options.members, GrantOptions::default(), None).await?;
    }
    Ok("ALTER ROLE")
}

/// ALTER ROLE … RENAME TO.
pub(super) async fn rename(ctx: &mut StatementContext<'_>, name: &str, to: &str) -> Result<&'static str> {
    let role = role_named(ctx, name)?;
    if name == ctx.settings.session_user() {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "session user cannot be renamed"));
    }
    if name == ctx.settings.current_user() {
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "current user cannot be renamed"));
    }
    refuse_reserved(to)?;
    if super::role_id(ctx, to).is_ok() {
        return Err(exists(to));
    }
    let actor = actor(ctx);
    if (role.superuser && !actor.superuser) || !manages(ctx, &actor, role.id) {
        return Err(denied("permission denied to rename role"));
    }
    put(ctx, Role { name: to.to_owned(), ..role }).await?;
    Ok("ALTER ROLE")
}

/// DROP ROLE.
pub(super) async fn drop(
    ctx: &mut StatementContext<'_>,
    roles: &[RoleSpec],
    if_exists: bool,
) -> Result<&'static str> {
    let actor = actor(ctx);
    if !actor.create_role {
        return Err(denied("permission denied to drop role"));
    }
    for spec in roles {
        let RoleSpec::Named(name) = spec else {
            let message = "cannot use special role specifier in DROP ROLE";
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        };
        if PredefinedRole::named(name).is_some() {
            let message = format!("cannot drop role {name} because it is required by the database system");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        match role_named(ctx, name) {
            Ok(role) => drop_one(ctx, &actor, &role).await?,
            Err(error) if if_exists && error.state() == SqlState::UNDEFINED_OBJECT => {
                skipping(ctx, format!("role \"{name}\" does not exist, skipping"));
            }
            Err(error) => return Err(error),
        }
    }
    Ok("DROP ROLE")
}

async fn drop_one(ctx: &mut StatementContext<'_>, actor: &Actor, role: &Role) -> Result<()> {
    let in_use = |what: &str| Err(Error::new(SqlState::OBJECT_IN_USE, format!("{what} cannot be dropped")));
    if role.id == actor.id {
        return in_use("current user");
    }
    if role.name == ctx.settings.session_user() {
        return in_use("session user");
    }
    if (role.superuser && !actor.superuser) || !manages(ctx, actor, role.id) {
        return Err(denied("permission denied to drop role"));
    }
    let cannot = |why: &str| {
        Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop role {} because {why}", role.name),
        )
    };
    if is_bootstrap(role.id) {
        return Err(cannot("it is required by the database system"));
    }
    let owned = dependents_of_role(&access(ctx), role.id);
    if !owned.is_empty() {
        let message = format!("role \"{}\" cannot be dropped because some objects depend on it", role.name);
        return Err(
            Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(owned.join("\n"))
        );
    }
    let catalog = ctx.txn.catalog();
    for member in catalog.roles.values() {
        if member.member_of.iter().any(|grant| grant.role == role.id) {
            let mut changed = Role::clone(member);
            changed.member_of.retain(|grant| grant.role != role.id);
            put(ctx, changed).await?;
        }
    }
    ctx.txn.edit(vec![CatalogEdit::DropRole(role.id)]).await
}

/// Whether `actor` may alter `role`.
fn manages(ctx: &StatementContext<'_>, actor: &Actor, role: u32) -> bool {
    actor.superuser || (actor.create_role && ctx.txn.catalog().is_admin_of(actor.id, role))
}

/// Checks that `actor` has the attributes that it is giving to a role.
fn may_give(actor: &Actor, options: &RoleOptions, message: &str, verb: &str) -> Result<()> {
    let attributes = [
        (options.superuser, actor.superuser, "SUPERUSER"),
        (options.replication, actor.replication, "REPLICATION"),
        (options.bypass_rls, actor.bypass_rls, "BYPASSRLS"),
        (options.create_database, actor.create_database, "CREATEDB"),
    ];
    for (given, may, attribute) in attributes {
        let asks = if verb == "change" { given.is_some() } else { given == Some(true) };
        if asks && !may {
            return Err(denied(message).with_detail(format!(
                "Only roles with the {attribute} attribute may {verb} the {attribute} attribute."
            )));
        }
    }
    Ok(())
}

fn refuse_reserved(name: &str) -> Result<()> {
    if matches!(name, "public" | "none") {
        return Err(Error::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved")));
    }
    if name.starts_with("pg_") {
        return Err(Error::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved"))
            .with_detail("Role names starting with \"pg_\" are reserved."));
    }
    Ok(())
}

fn exists(name: &str) -> Error {
    Error::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))
}

fn apply(ctx: &mut StatementContext<'_>, role: &mut Role, options: &RoleOptions) -> Result<()> {
    let flags = [
        (&mut role.superuser, options.superuser),
        (&mut role.inherit, options.inherit),
        (&mut role.create_role, options.create_role),
        (&mut role.create_database, options.create_database),
        (&mut role.login, options.login),
        (&mut role.replication, options.replication),
        (&mut role.bypass_rls, options.bypass_rls),
    ];
    for (flag, given) in flags {
        *flag = given.unwrap_or(*flag);
    }
    if let Some(given) = options.connection_limit {
        role.connection_limit = limit(given)?;
    }
    if let Some(password) = &options.password {
        role.password = verifier(ctx, password.as_ref())?;
    }
    if let Some(text) = &options.valid_until {
        role.valid_until = Some(timestamp(ctx, text)?);
    }
    Ok(())
}

/// Returns the SCRAM verifier to store, computing it unless the password already is a verifier.
fn verifier(
    ctx: &mut StatementContext<'_>,
    password: Option<&Secret<String>>,
) -> Result<Option<Secret<String>>> {
    let Some(password) = password.map(Secret::expose) else { return Ok(None) };
    let given = Verifier::parse(password);
    if password.is_empty() || given.as_ref().is_some_and(Verifier::is_of_empty_password) {
        let message = "empty string is not a valid password, clearing password";
        ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
        return Ok(None);
    }
    let digest = password.strip_prefix("md5").filter(|digest| digest.len() == 32);
    if digest.is_some_and(|digest| digest.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        return Err(Error::unsupported("a password as an MD5 hash")
            .with_hint("Give the password itself, or a SCRAM-SHA-256 verifier."));
    }
    if given.is_some() {
        return Ok(Some(Secret::new(password.clone())));
    }
    Ok(Some(Verifier::of_password(password).stored()))
}

fn timestamp(ctx: &StatementContext<'_>, text: &str) -> Result<i64> {
    let style = ctx.settings.input_style(ctx.session.transaction_start_us());
    match value_from_text(&SqlType::Timestamptz(None), text, &style)? {
        ScalarValue::TimestampMicrosecond(Some(value), _) => Ok(value),
        _ => Err(Error::internal("the value is not a timestamp")),
    }
}

/// Whether both specify the same options, ignoring the password.
fn are_alike(one: &RoleOptions, other: &RoleOptions) -> bool {
    let said = |options: &RoleOptions| {
        let flags = [
            options.superuser,
            options.inherit,
            options.create_role,
            options.create_database,
            options.login,
            options.replication,
            options.bypass_rls,
        ];
        (flags, options.connection_limit, options.valid_until.clone(), options.members.clone())
    };
    said(one) == said(other)
}
