//! The system relations that all databases share: `pg_database`, `pg_authid` and its views, memberships, stored settings,
//! host-based rules and sessions.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::context::templates::{PG_DEFAULT, TEMPLATES, template};
use crate::privileges::acl_of;
use futures::FutureExt;
use quiver_backends::{Status, is_remote, remote_statuses};
use quiver_base::Result;
use quiver_catalog::{
    Access, Acl, BOOTSTRAP_ROLE, DefaultSetting, ObjectKind, PredefinedRole, Role, Securable,
};
use quiver_parser::string_literals::without_passwords;
use quiver_types::catalog::fixed;
use quiver_wire::hba::{Address, Kind, Method, Name, Rule};
use std::sync::Arc;

/// UTF8's number in pg_encoding.
const UTF8: i64 = 6;
/// The text that is shown in place of a password.
const HIDDEN: &str = "********";

/// Generates the rows of `pg_database`, including PostgreSQL's template databases, which accept no connections here.
pub(crate) fn pg_database(context: &CatalogContext, rows: &mut Rows<'_>) {
    let mut push = |oid: i64, name: &str, owner: u32, flags: [bool; 2], limit: i32, acl: Option<Arc<Acl>>| {
        rows.push([
            ("oid", oid.into()),
            ("datname", name.into()),
            ("datdba", owner.into()),
            ("encoding", UTF8.into()),
            ("datlocprovider", "c".into()),
            ("datistemplate", flags[0].into()),
            ("datallowconn", flags[1].into()),
            ("datconnlimit", limit.into()),
            ("dattablespace", PG_DEFAULT.into()),
            ("datcollate", "C.UTF-8".into()),
            ("datctype", "C.UTF-8".into()),
            ("datacl", acl_of(context, acl.as_deref())),
        ]);
    };
    for (name, oid) in TEMPLATES {
        push(oid, name, BOOTSTRAP_ROLE, [true, false], -1, template().acl);
    }
    for database in context.catalog.databases.values() {
        let flags = [database.is_template, database.allow_connections];
        let acl = database.acl(Securable::Database, ObjectKind::Database, database.owner);
        push(database.id.0.into(), &database.name, database.owner, flags, database.connection_limit, acl);
    }
}

fn attributes(role: &Role) -> [(&'static str, Cell); 11] {
    [
        ("oid", role.id.into()),
        ("rolname", role.name.as_str().into()),
        ("rolsuper", role.superuser.into()),
        ("rolinherit", role.inherit.into()),
        ("rolcreaterole", role.create_role.into()),
        ("rolcreatedb", role.create_database.into()),
        ("rolcanlogin", role.login.into()),
        ("rolreplication", role.replication.into()),
        ("rolbypassrls", role.bypass_rls.into()),
        ("rolconnlimit", role.connection_limit.into()),
        ("rolvaliduntil", role.valid_until.into()),
    ]
}

fn with<const N: usize, const M: usize>(
    cells: [(&'static str, Cell); N],
    more: [(&'static str, Cell); M],
) -> Vec<(&'static str, Cell)> {
    cells.into_iter().chain(more).collect()
}

/// Generates the rows of `pg_authid`. Only superusers see password verifiers.
pub(crate) fn pg_authid(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    if let Some(table) = fixed().tables.get("pg_authid") {
        rows.push_fixed(table)?;
    }
    let sees = acts_as_superuser(context);
    for role in context.catalog.roles.values() {
        let password = verifier(role, sees);
        rows.push_all(with(attributes(role), [("rolpassword", password)]));
    }
    Ok(())
}

fn verifier(role: &Role, is_visible: bool) -> Cell {
    role.password.as_ref().filter(|_| is_visible).map(|verifier| verifier.expose().as_str()).into()
}

fn acts_as_superuser(context: &CatalogContext) -> bool {
    context.access().is_superuser()
}

/// Whether the current role may see the statements of the sessions that logged in as `role`. With open access a session also sees
/// those of its login role after SET ROLE, as in the releases without privileges.
pub(crate) fn sees_statements_of(access: &Access, context: &CatalogContext, role: u32) -> bool {
    access.has_privileges_of(role)
        || access.has_privileges_of(PredefinedRole::READ_ALL_STATS)
        || (context.database.open_access && role == context.session.role)
}

/// pg_roles.
pub(crate) fn pg_roles(context: &CatalogContext, rows: &mut Rows<'_>) {
    if let Some(table) = fixed().tables.get("pg_authid") {
        for row in &table.rows {
            let value = |column| table.value(row, column);
            rows.push([
                ("oid", value("oid").and_then(|it| it.parse::<i64>().ok()).into()),
                ("rolname", value("rolname").into()),
                ("rolinherit", true.into()),
                ("rolconnlimit", (-1).into()),
                ("rolpassword", HIDDEN.into()),
            ]);
        }
    }
    for role in context.catalog.roles.values() {
        let config = config(&role.settings, 0);
        rows.push_all(with(attributes(role), [("rolpassword", HIDDEN.into()), ("rolconfig", config)]));
    }
}

/// pg_user, and pg_shadow with the verifiers.
pub(crate) fn pg_user(context: &CatalogContext, rows: &mut Rows<'_>) {
    users(context, rows, |_| HIDDEN.into());
}

/// pg_shadow.
pub(crate) fn pg_shadow(context: &CatalogContext, rows: &mut Rows<'_>) {
    let sees = acts_as_superuser(context);
    users(context, rows, |role| verifier(role, sees));
}

fn users(context: &CatalogContext, rows: &mut Rows<'_>, password: impl Fn(&Role) -> Cell) {
    for role in context.catalog.roles.values().filter(|it| it.login) {
        rows.push([
            ("usename", role.name.as_str().into()),
            ("usesysid", role.id.into()),
            ("usecreatedb", role.create_database.into()),
            ("usesuper", role.superuser.into()),
            ("userepl", role.replication.into()),
            ("usebypassrls", role.bypass_rls.into()),
            ("passwd", password(role)),
            ("valuntil", role.valid_until.into()),
            ("useconfig", config(&role.settings, 0)),
        ]);
    }
}

/// Generates the rows of `pg_group`: the roles that cannot log in, and their members.
pub(crate) fn pg_group(context: &CatalogContext, rows: &mut Rows<'_>) {
    predefined_groups(context, rows);
    for group in context.catalog.roles.values().filter(|it| !it.login) {
        let is_member = |role: &&Arc<Role>| role.member_of.iter().any(|grant| grant.role == group.id);
        let members = context.catalog.roles.values().filter(is_member).map(|role| role.id.into());
        rows.push([
            ("groname", group.name.as_str().into()),
            ("grosysid", group.id.into()),
            ("grolist", Cell::Ints(members.collect())),
        ]);
    }
}

/// PostgreSQL's predefined roles, with the members that they come with and those granted here.
fn predefined_groups(context: &CatalogContext, rows: &mut Rows<'_>) {
    let tables = &fixed().tables;
    let (Some(roles), Some(grants)) = (tables.get("pg_authid"), tables.get("pg_auth_members")) else {
        return;
    };
    for row in &roles.rows {
        let oid = roles.value(row, "oid").and_then(|it| it.parse::<u32>().ok());
        let own = grants.rows.iter().filter(|grant| grants.value(grant, "roleid") == roles.value(row, "oid"));
        let own = own.filter_map(|grant| grants.value(grant, "member")?.parse::<i64>().ok());
        let is_member = |role: &&Arc<Role>| role.member_of.iter().any(|it| Some(it.role) == oid);
        let granted = context.catalog.roles.values().filter(is_member).map(|role| role.id.into());
        rows.push([
            ("groname", roles.value(row, "rolname").into()),
            ("grosysid", oid.into()),
            ("grolist", Cell::Ints(own.chain(granted).collect())),
        ]);
    }
}

/// pg_auth_members.
pub(crate) fn pg_auth_members(context: &CatalogContext, rows: &mut Rows<'_>) -> Result<()> {
    if let Some(table) = fixed().tables.get("pg_auth_members") {
        rows.push_fixed(table)?;
    }
    for member in context.catalog.roles.values() {
        for grant in &member.member_of {
            rows.push([
                ("oid", grant.id.into()),
                ("roleid", grant.role.into()),
                ("member", member.id.into()),
                ("grantor", grant.grantor.into()),
                ("admin_option", grant.admin.into()),
                ("inherit_option", grant.inherit.into()),
                ("set_option", grant.set.into()),
            ]);
        }
    }
    Ok(())
}

/// `{name=value,…}` of the settings for one database, or for all (0).
fn config(settings: &[DefaultSetting], database: u32) -> Cell {
    let of_database = settings.iter().filter(|setting| setting.database == database);
    let texts: Vec<String> =
        of_database.map(|setting| format!("{}={}", setting.name, setting.value)).collect();
    if texts.is_empty() { Cell::Null } else { Cell::Texts(texts) }
}

/// pg_db_role_setting.
pub(crate) fn pg_db_role_setting(context: &CatalogContext, rows: &mut Rows<'_>) {
    let mut push = |database: u32, role: u32, settings: &[DefaultSetting], of: u32| {
        let config = config(settings, of);
        if config != Cell::Null {
            rows.push([("setdatabase", database.into()), ("setrole", role.into()), ("setconfig", config)]);
        }
    };
    for database in context.catalog.databases.values() {
        push(database.id.0, 0, &database.settings, 0);
    }
    for role in context.catalog.roles.values() {
        let mut databases: Vec<u32> = role.settings.iter().map(|setting| setting.database).collect();
        databases.sort_unstable();
        databases.dedup();
        for database in databases {
            push(database, role.id, &role.settings, database);
        }
    }
}

/// pg_hba_file_rules: the rules in force; none without a file.
pub(crate) fn pg_hba_file_rules(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(hba) = context.session.backends.upgrade().and_then(|backends| backends.hba()) else {
        return;
    };
    for (index, rule) in hba.rules.iter().enumerate() {
        let (address, mask) = shown_address(rule);
        rows.push([
            ("rule_number", (index + 1).into()),
            ("file_name", hba.file.as_str().into()),
            ("line_number", rule.line.into()),
            ("type", shown_kind(rule.kind).into()),
            ("database", Cell::Texts(rule.databases.iter().map(shown_name).collect())),
            ("user_name", Cell::Texts(rule.users.iter().map(shown_name).collect())),
            ("address", address.into()),
            ("netmask", mask.into()),
            ("auth_method", shown_method(rule.method).into()),
        ]);
    }
}

fn shown_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Local => "local",
        Kind::Host => "host",
        Kind::HostSsl => "hostssl",
        Kind::HostNoSsl => "hostnossl",
        Kind::HostGss => "hostgssenc",
        Kind::HostNoGss => "hostnogssenc",
    }
}

fn shown_method(method: Method) -> &'static str {
    match method {
        Method::Trust => "trust",
        Method::Reject => "reject",
        Method::Scram => "scram-sha-256",
    }
}

fn shown_name(name: &Name) -> String {
    match name {
        Name::Exactly(name) => name.clone(),
        Name::All => "all".to_owned(),
        Name::SameUser => "sameuser".to_owned(),
        Name::SameRole => "samerole".to_owned(),
        Name::MembersOf(group) => format!("+{group}"),
        Name::Replication => "replication".to_owned(),
    }
}

fn shown_address(rule: &Rule) -> (Option<String>, Option<String>) {
    match rule.address {
        None => (None, None),
        Some(Address::All) => (Some("all".to_owned()), None),
        Some(Address::Network(network, mask)) => (Some(network.to_string()), Some(mask.to_string())),
    }
}

/// pg_stat_activity: every session. See [`sees_statements_of`] for who sees their statements.
pub(crate) fn activity(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(backends) = context.session.backends.upgrade() else { return };
    let access = context.access();
    let (sessions, cluster) = (backends.list(), context.cluster());
    let mut remote = match sessions.iter().any(|session| is_remote(cluster, session.pid)) {
        true => quiver_backends::functions::wait(remote_statuses(cluster).map(Ok)).unwrap_or_default(),
        false => Default::default(),
    };
    for session in sessions {
        let activity = Status::of(&session).or_remote(remote.remove(&session.pid));
        let state = activity.state();
        let sees = sees_statements_of(&access, context, session.role);
        let query = if sees { without_passwords(&activity.query) } else { "<insufficient privilege>".into() };
        let client = session.client.filter(|_| sees || context.database.open_access);
        let in_transaction = state != "idle";
        let wait = match cluster.locks().awaited_lock(session.pid.unsigned_abs().into()) {
            _ if !sees => None,
            Some(lock) => Some(("Lock", lock.kind_name())),
            None => state.starts_with("idle").then_some(("Client", "ClientRead")),
        };
        rows.push([
            ("datid", session.database_id.0.into()),
            ("datname", session.database.as_str().into()),
            ("pid", session.pid.into()),
            ("usesysid", session.role.into()),
            ("usename", session.user.as_str().into()),
            ("application_name", activity.application_name.into()),
            ("leader_pid", Cell::Null),
            ("client_addr", client.map(|client| client.ip().to_string()).into()),
            ("client_port", client.map(|client| i32::from(client.port())).into()),
            ("backend_start", session.started_us.into()),
            ("xact_start", (sees && in_transaction).then_some(activity.transaction_start_us).into()),
            ("query_start", sees.then_some(activity.statement_start_us).into()),
            ("state_change", sees.then_some(activity.state_change_us).into()),
            ("wait_event_type", wait.map(|(class, _)| class).into()),
            ("wait_event", wait.map(|(_, event)| event).into()),
            ("state", sees.then_some(state).into()),
            ("query", query.into_owned().into()),
            ("backend_xid", Cell::Null),
            ("backend_xmin", Cell::Null),
            ("query_id", Cell::Null),
            ("backend_type", "client backend".into()),
        ]);
    }
}

/// pg_stat_ssl: which sessions are encrypted, and how.
pub(crate) fn ssl(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(backends) = context.session.backends.upgrade() else { return };
    for session in backends.list() {
        let encryption = session.encryption.as_ref();
        rows.push([
            ("pid", session.pid.into()),
            ("ssl", encryption.is_some().into()),
            ("version", encryption.map(|it| it.version.clone()).into()),
            ("cipher", encryption.map(|it| it.cipher.clone()).into()),
            ("bits", encryption.map(|it| if it.cipher.contains("128") { 128 } else { 256 }).into()),
        ]);
    }
}

/// pg_stat_gssapi: no session uses GSSAPI.
pub(crate) fn gssapi(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(backends) = context.session.backends.upgrade() else { return };
    for session in backends.list() {
        rows.push([
            ("pid", session.pid.into()),
            ("gss_authenticated", false.into()),
            ("encrypted", false.into()),
        ]);
    }
}
