//! Authenticates clients: checks the access rules, the role, its password and the database.

use super::listener::Server;
use super::startup::Startup;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Access, Catalog, Database, Privileges, Role, Securable};
use quiver_cluster::Cluster;
use quiver_wire::connection::Connection;
use quiver_wire::frontend::{Body, Message, violation};
use quiver_wire::hba::{Candidate, Method};
use quiver_wire::notice::Notice;
use quiver_wire::scram::{Binding, Exchange, Verifier};
use quiver_wire::{backend, scram};
use std::sync::Arc;

/// Authenticates a client and returns its role. `None` stands for a user name without a role, which is allowed on loopback while
/// there are no rules.
pub(crate) async fn admit(server: &Server, conn: &mut Connection, startup: &Startup) -> Result<Option<Role>> {
    let catalog = server.shared.cluster.catalog();
    let role = catalog.role(&startup.user).cloned();
    let address = conn.peer.ip().to_canonical();
    let hba = server.shared.backends.hba();
    let method = match &hba {
        Some(hba) => {
            let (user, database) = (startup.user.as_str(), startup.database.as_str());
            let candidate = Candidate { address, encrypted: conn.encryption.is_some(), user, database };
            hba.method(candidate, &catalog)?
        }
        None if address.is_loopback() => Method::Trust,
        None => Method::Scram,
    };
    if method == Method::Scram {
        authenticate(server, conn, &startup.user, role.as_ref()).await?;
    }
    match role {
        Some(role) if !role.login => {
            Err(no_login(&format!("role \"{}\" is not permitted to log in", role.name)))
        }
        None if hba.is_some() => Err(no_login(&format!("role \"{}\" does not exist", startup.user))),
        // Such a name is meant to be a restricted role, and must not become a superuser.
        None if catalog.resembles_role(&startup.user) => {
            Err(no_login(&format!("role \"{}\" does not exist", startup.user))
                .with_hint("The role has been dropped or renamed, or its name has another letter case."))
        }
        role => Ok(role),
    }
}

/// The warning for a name that is no role, and therefore bypasses the policies of the server.
pub(crate) fn unknown_name_warning(catalog: &Catalog, user: &str) -> Option<Notice> {
    let mut tables = catalog.databases.values().flat_map(|database| database.tables.values());
    tables.any(|table| table.row_security.enabled).then(|| {
        let message = format!(
            "role \"{user}\" does not exist, so this session is a superuser and bypasses row-level security"
        );
        let hint = "Connect as an existing role, and start the server with --hba to refuse other names.";
        Notice { hint: Some(hint.to_owned()), ..Notice::warning(SqlState::WARNING, message) }
    })
}

/// Looks up a database and checks that it accepts connections.
pub(crate) fn database_of(cluster: &Cluster, name: &str) -> Result<Arc<Database>> {
    let database = cluster.database(name)?;
    if !database.allow_connections {
        let message = format!("database \"{name}\" is not currently accepting connections");
        return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Ok(database)
}

/// Raises 42501 unless the role has CONNECT on the database. A name that is no role acts as a superuser.
pub(crate) fn require_connect(
    catalog: &Arc<Catalog>,
    database: &Arc<Database>,
    role: Option<&Role>,
) -> Result<()> {
    let access = role.map(|role| Access::new(catalog.clone(), database.clone(), role.id));
    if access.is_none_or(|access| access.has(Securable::Database, Privileges::CONNECT)) {
        return Ok(());
    }
    let message = format!("permission denied for database \"{}\"", database.name);
    Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("User does not have CONNECT privilege."))
}

fn no_login(message: &str) -> Error {
    Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
}

/// Runs SCRAM-SHA-256 with the role's verifier. A superuser without one uses the server's password.
async fn authenticate(server: &Server, conn: &mut Connection, user: &str, role: Option<&Role>) -> Result<()> {
    let own = role.and_then(|role| Verifier::parse(role.password.as_ref()?.expose()));
    let bootstrap = || role.filter(|role| role.superuser).and(server.bootstrap_verifier.clone());
    let verifier = own.or_else(bootstrap).unwrap_or_else(Verifier::of_nobody);
    let end_point = conn.end_point.clone();
    let end_point = end_point.as_deref();
    let mechanisms: &[&str] = match end_point {
        Some(_) => &[scram::MECHANISM_PLUS, scram::MECHANISM],
        None => &[scram::MECHANISM],
    };
    backend::authentication_sasl(&mut conn.output.buffer, mechanisms);
    conn.output.flush().await?;
    let mut initial = Body::new(password_message(conn).await?);
    let binding = match (initial.text()?.as_str(), end_point) {
        (scram::MECHANISM, None) => Binding::Impossible,
        (scram::MECHANISM, Some(_)) => Binding::Declined,
        (scram::MECHANISM_PLUS, Some(end_point)) => Binding::EndPoint(end_point),
        _ => return Err(violation("client selected an invalid SASL authentication mechanism")),
    };
    // A length word, then the client's first message.
    initial.u32()?;
    let client_first = quiver_types::decode::utf8(&initial.bytes)?.to_owned();
    let (exchange, server_first) = Exchange::begin(verifier, &client_first, binding)?;
    backend::authentication_continue(&mut conn.output.buffer, &server_first);
    conn.output.flush().await?;
    let client_final = password_message(conn).await?;
    let proven = exchange.finish(quiver_types::decode::utf8(&client_final)?)?;
    // A password that has expired looks like a wrong one, as in PostgreSQL.
    match proven.filter(|_| role.is_some_and(|role| !is_expired(role))) {
        Some(server_final) => {
            backend::authentication_final(&mut conn.output.buffer, &server_final);
            Ok(())
        }
        None => Err(Error::new(
            SqlState::INVALID_PASSWORD,
            format!("password authentication failed for user \"{user}\""),
        )),
    }
}

fn is_expired(role: &Role) -> bool {
    role.valid_until.is_some_and(|until| until < quiver_backends::now_us())
}

async fn password_message(conn: &mut Connection) -> Result<bytes::Bytes> {
    match conn.input.message().await? {
        Some(Message::Password(bytes)) => Ok(bytes.expose().clone()),
        Some(Message::Malformed { error, .. }) => Err(error),
        Some(_) => Err(violation("expected SASL response")),
        None => Err(Error::new(SqlState::CONNECTION_FAILURE, "client left during authentication")),
    }
}
