//! Connection startup: encryption requests, cancel requests, the startup packet and the first messages. `login` does the
//! authentication.

use super::listener::Server;
use super::login::{admit, database_of, unknown_name_warning};
use super::passing::{Passed, pass_on};
use crate::audit;
use crate::session::{Follower, Session};
use bytes::Bytes;
use quiver_backends::{Identity, NO_ROLE, set_role};
use quiver_base::{Error, Result, Secret, SqlState};
use quiver_catalog::{BOOTSTRAP_ROLE, Catalog, Database, Role};
use quiver_settings::{Holder, SetScope, Settings};
use quiver_wire::backend;
use quiver_wire::client::Login;
use quiver_wire::connection::Connection;
use quiver_wire::frontend::{Body, violation};
use rand::RngExt;

const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
const VERSION_3: u32 = 3;

/// The newest supported minor version of protocol 3.
const MINOR_MAX: u16 = 2;
/// The first minor version in which a cancel key may be longer than four bytes.
const LONG_SECRETS: u16 = 2;

/// The contents of a startup packet.
#[derive(Debug, Default)]
pub(crate) struct Startup {
    minor: u16,
    pub(crate) user: String,
    pub(crate) database: String,
    /// The settings in the order received, with `options` expanded.
    settings: Vec<(String, String)>,
    /// Protocol extensions (`_pq_.` options), none of which is supported.
    extensions: Vec<String>,
}

/// The request in a client's first packet.
enum First {
    Session(Startup),
    Cancel { pid: i32, secret: Bytes },
}

/// The result of connection startup.
pub(crate) enum Started {
    /// This node serves the session.
    Here(Box<Session>),
    /// The connection is relayed to another node.
    Elsewhere(Box<Passed>),
    /// It was a cancel request, or the client left.
    Over,
}

/// Performs connection startup. An error is fatal, and has not been sent to the client yet.
pub(crate) async fn start(server: &Server, conn: &mut Connection) -> Result<Started> {
    if let Some(login) = conn.login.take() {
        return forwarded(server, conn, login).map(|session| Started::Here(Box::new(session)));
    }
    let Some((first, packet)) = negotiate(server, conn).await? else { return Ok(Started::Over) };
    let follows = !conn.is_passed && serves_here(server, &first).await;
    if !conn.is_passed {
        if !follows && let Some(passed) = pass_on(server, conn, &packet).await? {
            return Ok(Started::Elsewhere(Box::new(passed)));
        }
    } else if !server.shared.cluster.leadership().is_serving() {
        return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "the leader of the cluster has just changed"));
    }
    let startup = match first {
        First::Session(startup) => startup,
        First::Cancel { pid, secret } => {
            server.shared.backends.cancel_by_secret(pid, &secret);
            return Ok(Started::Over);
        }
    };
    if startup.minor > MINOR_MAX || !startup.extensions.is_empty() {
        let minor = startup.minor.min(MINOR_MAX);
        backend::negotiate_version(&mut conn.output.buffer, minor, &startup.extensions);
    }
    let session = log_in(server, conn, &startup, follows).await.inspect_err(|error| {
        report_failed_login(server, conn, &startup, error);
        let settings = Settings::new(&startup.user);
        if server.session_options.read().apply(&settings).is_ok() {
            audit::failed_login(&settings, conn.peer, &startup.user, &startup.database, error);
        }
    })?;
    Ok(Started::Here(session))
}

/// Counts and logs a refused login. A client that hangs up was not refused: psql does so to ask its user for the password.
fn report_failed_login(server: &Server, conn: &Connection, startup: &Startup, error: &Error) {
    if matches!(error.state(), SqlState::CONNECTION_FAILURE | SqlState::CANNOT_CONNECT_NOW) {
        return;
    }
    server.shared.metrics.count_failed_login();
    // An unauthenticated client chooses these texts, so they are truncated and put into fields that the log escapes.
    let [user, database, reason] = [startup.user.as_str(), startup.database.as_str(), error.message()]
        .map(|text| &text[..text.floor_char_boundary(256)]);
    let (client, state) = (conn.peer, error.state());
    tracing::warn!(target: "quiver::login", user, database, %client, state = state.code(), reason, "a login failed");
}

/// Authenticates a client and creates its session. `follows` is true if this node serves it as a follower.
async fn log_in(
    server: &Server,
    conn: &mut Connection,
    startup: &Startup,
    follows: bool,
) -> Result<Box<Session>> {
    let role = admit(server, conn, startup).await?;
    let catalog = server.shared.cluster.catalog();
    let database = database_of(&server.shared.cluster, &startup.database)?;
    super::login::require_connect(&catalog, &database, role.as_ref())?;
    let settings = settings_of(server, startup, role.as_ref(), &database)?;
    if follows {
        settings.set_fixed("in_hot_standby", "on");
    }
    let warning = role.is_none().then(|| unknown_name_warning(&catalog, &startup.user)).flatten();
    let is_superuser = role.as_ref().is_none_or(|role| role.superuser);
    let identity = Identity {
        role: role.as_ref().map_or(BOOTSTRAP_ROLE, |role| role.id),
        user: startup.user.clone(),
        database: database.name.clone(),
        database_id: database.id,
        client: Some(conn.peer),
        server: conn.server,
        encryption: conn.encryption.clone(),
        secret: secret(startup.minor),
        role_limit: role.filter(|_| !is_superuser).map_or(-1, |role| role.connection_limit),
        database_limit: if is_superuser { -1 } else { database.connection_limit },
    };
    let registered = server.shared.backends.add(identity, None, &server.shared.cluster)?;
    let asks_nobody = settings.with("quiver.consistency", asks_nobody);
    // The session is registered before this check, so either it sees the loss of leadership or the task that ends all sessions
    // sees it.
    if !follows && !server.shared.cluster.leadership().is_serving() {
        return Err(Error::new(
            SqlState::CANNOT_CONNECT_NOW,
            "this node is no longer the leader of the cluster",
        ));
    }
    // DROP DATABASE checks for sessions before it drops, so either it sees this session or this check sees the drop.
    still_there(&server.shared.cluster.catalog(), &catalog, &database)?;
    let follower = match follows {
        true => Some(
            Follower::connect(&server.shared.cluster, &registered.info, conn.client(), asks_nobody).await?,
        ),
        false => None,
    };
    backend::authentication_ok(&mut conn.output.buffer);
    backend::backend_key(&mut conn.output.buffer, registered.info.pid, registered.info.secret.expose());
    if let Some(warning) = warning {
        backend::notice(&mut conn.output.buffer, &warning);
    }
    conn.input.keeps_last = follower.is_some();
    audit::login(&settings, &registered.info);
    Ok(Box::new(Session::new(server.shared.clone(), registered, settings, follower)))
}

/// Whether this consistency level works without a leader.
fn asks_nobody(level: &str) -> bool {
    ["bounded", "eventual"].contains(&level)
}

/// Whether this node, as a follower, serves the client's reads itself.
async fn serves_here(server: &Server, first: &First) -> bool {
    let cluster = &server.shared.cluster;
    if cluster.leadership().is_serving() {
        return false;
    }
    match first {
        First::Cancel { pid, .. } => server.shared.backends.find(*pid).is_some(),
        First::Session(startup) => {
            let is_asked = |(name, value): &(String, String)| {
                name.eq_ignore_ascii_case("quiver.consistency") && asks_nobody(&value.to_ascii_lowercase())
            };
            cluster.read_snapshots().catch_up_for_login(startup.settings.iter().any(is_asked)).await
        }
    }
}

/// The place on the leader of a session that another node serves, or the session of a worker, whose pid is 0.
fn forwarded(server: &Server, conn: &Connection, login: Login) -> Result<Session> {
    let cluster = &server.shared.cluster;
    if !cluster.leadership().is_serving() {
        return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "the leader of the cluster has just changed"));
    }
    let catalog = cluster.catalog();
    let database = database_of(cluster, &login.database)?;
    // The role may have been renamed or dropped since the login. A name without a role is only let in while there are no rules.
    let without_role = if server.shared.backends.hba().is_some() { NO_ROLE } else { BOOTSTRAP_ROLE };
    let role_id = login.role.or_else(|| Some(catalog.role(&login.user)?.id)).unwrap_or(without_role);
    let role = catalog.roles.get(&role_id);
    let is_superuser = role.is_some_and(|role| role.superuser);
    let identity = Identity {
        role: role_id,
        user: login.user.clone(),
        database: database.name.clone(),
        database_id: database.id,
        client: Some(conn.peer),
        server: conn.server,
        encryption: conn.encryption.clone(),
        secret: login.secret,
        role_limit: role.filter(|_| !is_superuser).map_or(-1, |role| role.connection_limit),
        database_limit: if is_superuser { -1 } else { database.connection_limit },
    };
    let registered =
        server.shared.backends.add(identity, Some(login.pid).filter(|pid| *pid != 0), cluster)?;
    still_there(&cluster.catalog(), &catalog, &database)?;
    let settings = Settings::of_login(&login.user, role_id);
    // A follower sends the settings of its session, but a worker has only these.
    if login.pid == 0 && is_superuser {
        settings.set_fixed("is_superuser", "on");
    }
    Ok(Session::new(server.shared.clone(), registered, settings, None))
}

fn still_there(now: &Catalog, before: &Catalog, database: &Database) -> Result<()> {
    if now.version == before.version || now.databases.contains_key(&database.id) {
        return Ok(());
    }
    let message = format!("database \"{}\" does not exist", database.name);
    Err(Error::new(SqlState::INVALID_CATALOG_NAME, message))
}

/// Generates the secret key that a cancel request must present.
fn secret(minor: u16) -> Secret<Vec<u8>> {
    let mut secret = vec![0; if minor >= LONG_SECRETS { 32 } else { 4 }];
    rand::rng().fill(&mut secret[..]);
    Secret::new(secret)
}

/// Answers encryption requests and reads the next packet. Returns it both parsed and raw.
async fn negotiate(server: &Server, conn: &mut Connection) -> Result<Option<(First, Bytes)>> {
    if conn.input.begins_with_handshake().await? {
        let Some(tls) = &server.tls else { return Ok(None) };
        conn.encrypt(&tls.get(), true).await?;
    }
    // A client may ask for each kind of encryption once.
    for _ in 0..3 {
        let Some(packet) = conn.input.startup_packet().await? else { return Ok(None) };
        let mut body = Body::new(packet.clone());
        match body.u32()? {
            request @ (SSL_REQUEST | GSS_REQUEST) => {
                let tls = server.tls.as_ref().filter(|_| request == SSL_REQUEST && conn.encryption.is_none());
                if conn.input.has_unread() {
                    return Err(violation("received unencrypted data after SSL request")
                        .with_detail("This could be either a client-software bug or evidence of an attempted man-in-the-middle attack."));
                }
                conn.output.byte(if tls.is_some() { b'S' } else { b'N' }).await?;
                if let Some(tls) = tls {
                    conn.encrypt(&tls.get(), false).await?;
                }
            }
            CANCEL_REQUEST => {
                let pid = body.u32()? as i32;
                return Ok(Some((First::Cancel { pid, secret: body.bytes }, packet)));
            }
            version if version >> 16 == VERSION_3 => {
                let startup = read_startup(body, version as u16)?;
                return Ok(Some((First::Session(startup), packet)));
            }
            version => {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!(
                        "unsupported frontend protocol {}.{}: server supports 3.0 to 3.{MINOR_MAX}",
                        version >> 16,
                        version & 0xffff
                    ),
                ));
            }
        }
    }
    Err(violation("invalid startup packet"))
}

fn read_startup(mut body: Body, minor: u16) -> Result<Startup> {
    let mut startup = Startup { minor, ..Startup::default() };
    loop {
        let name = body.text()?;
        if name.is_empty() {
            break;
        }
        let value = body.text()?;
        match name.as_str() {
            "user" => startup.user = value,
            "database" => startup.database = value,
            "options" => startup.settings.extend(read_options(&value)?),
            "replication" if matches!(value.as_str(), "false" | "off" | "no" | "0") => {}
            "replication" => return Err(Error::unsupported("replication")),
            _ if name.starts_with("_pq_.") => startup.extensions.push(name),
            _ => startup.settings.push((name, value)),
        }
    }
    if startup.user.is_empty() {
        return Err(Error::new(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        ));
    }
    if startup.database.is_empty() {
        startup.database.clone_from(&startup.user);
    }
    Ok(startup)
}

/// Parses `-c name=value --name=value`. A backslash escapes a space within a value.
pub(super) fn read_options(options: &str) -> Result<Vec<(String, String)>> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut characters = options.chars();
    while let Some(c) = characters.next() {
        match c {
            '\\' => word.extend(characters.next()),
            c if c.is_whitespace() => words.push(std::mem::take(&mut word)),
            c => word.push(c),
        }
    }
    words.push(word);
    let mut settings = Vec::new();
    let mut words = words.into_iter().filter(|word| !word.is_empty());
    while let Some(word) = words.next() {
        let assignment = match word.strip_prefix("-c").or_else(|| word.strip_prefix("--")) {
            Some("") => words.next().unwrap_or_default(),
            Some(rest) => rest.to_owned(),
            None => word.clone(),
        };
        let Some((name, value)) = assignment.split_once('=') else {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                format!("invalid command-line argument for server process: {word}"),
            ));
        };
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

/// Builds a session's initial settings. Later sources override earlier ones: the server's options, the database's settings, the
/// role's, the role's in this database, and the client's.
fn settings_of(
    server: &Server,
    startup: &Startup,
    role: Option<&Role>,
    database: &Database,
) -> Result<Settings> {
    let settings = Settings::of_login(&startup.user, role.map_or(BOOTSTRAP_ROLE, |role| role.id));
    let superuser = role.is_none_or(|role| role.superuser);
    settings.set_fixed("is_superuser", if superuser { "on" } else { "off" });
    settings.set_fixed("session_authorization", &startup.user);
    settings.set_fixed("max_connections", &server.config.max_connections.to_string());
    settings.set_fixed("ssl", if server.tls.is_some() { "on" } else { "off" });
    server.session_options.read().apply(&settings)?;
    let set_initial = |name: &str, value: &str| -> Result<()> {
        if !name.eq_ignore_ascii_case("role") {
            return settings.set_initial(name, value);
        }
        let catalog = server.shared.cluster.catalog();
        settings.see_catalog(&catalog, database.id);
        set_role(&catalog, &settings, Some(value), SetScope::Session)?;
        settings.set_fixed("role", value);
        Ok(())
    };
    let of_role = |database: u32| {
        let all = role.into_iter().flat_map(|role| &role.settings);
        all.filter(move |setting| setting.database == database)
    };
    let stored = database.settings.iter().chain(of_role(0)).chain(of_role(database.id.0));
    // The session reads its quotas from the catalog itself.
    for setting in stored.filter(|setting| Holder::of_setting(&setting.name).is_none()) {
        if let Err(error) = set_initial(&setting.name, &setting.value) {
            tracing::warn!(
                %error, user = startup.user,
                "login: ignored an invalid stored setting; correct it with ALTER ROLE or ALTER DATABASE"
            );
        }
    }
    for (name, value) in &startup.settings {
        // The session already has this user. Another name is refused, because PostgreSQL would not switch to it either.
        if name.eq_ignore_ascii_case("session_authorization") && *value == startup.user {
            continue;
        }
        settings.refuse_unprivileged(name)?;
        set_initial(name, value)?;
    }
    Ok(settings)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn a_startup_packet_is_read() {
        let packet = b"user\0alice\0options\0-c work_mem=8MB --search-path=a,\\ b -cjit=off\0TimeZone\0UTC\0_pq_.x\0y\0\0";
        let startup = read_startup(Body::new(Bytes::from_static(packet)), 2).unwrap();
        assert_eq!((startup.user.as_str(), startup.database.as_str()), ("alice", "alice"));
        let settings: Vec<_> =
            startup.settings.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(
            settings,
            [("work_mem", "8MB"), ("search_path", "a, b"), ("jit", "off"), ("TimeZone", "UTC")]
        );
        assert_eq!(startup.extensions, ["_pq_.x"]);
        assert!(read_startup(Body::new(Bytes::from_static(b"database\0x\0\0")), 0).is_err());
        assert!(read_startup(Body::new(Bytes::from_static(b"user\0x")), 0).is_err());
    }
}
