//! The audit log: one line in the server's log for each login, refusal and change of the catalog, if `quiver.audit_log` is on.
//! All client-supplied text goes into fields, which the log quotes and escapes, so that a client cannot forge a line.

use crate::outcome::Outcome;
use quiver_analyzer::context::StatementContext;
use quiver_backends::SessionInfo;
use quiver_base::{Error, SqlState};
use quiver_parser::string_literals::without_passwords;
use quiver_parser::{Parsed, Statement};
use quiver_settings::Settings;
use std::net::SocketAddr;

/// The tracing target of audit lines, which are shown at any log level.
const TARGET: &str = "quiver::audit";
/// A field is cut off after this many bytes.
const FIELD_BYTES_MAX: usize = 16 << 10;

fn is_on(settings: &Settings) -> bool {
    settings.is_on("quiver.audit_log")
}

fn bounded(text: &str) -> &str {
    &text[..text.floor_char_boundary(FIELD_BYTES_MAX)]
}

/// Records a successful login.
pub(crate) fn login(settings: &Settings, session: &SessionInfo) {
    record("login", settings, session, None, None);
}

/// Records a login that was refused. `settings` are those of the server, because there is no session.
pub(crate) fn failed_login(
    settings: &Settings,
    client: SocketAddr,
    user: &str,
    database: &str,
    error: &Error,
) {
    if is_on(settings) {
        let (user, database, state, reason) =
            (bounded(user), bounded(database), error.state(), error.to_string());
        tracing::info!(target: TARGET, user, database, %client, state = state.code(), reason = bounded(&reason), "failed login");
    }
}

/// Records an error of the session's current statement if it is a lack of privileges or a violation of a policy.
pub(crate) fn refusal(settings: &Settings, session: &SessionInfo, error: &Error) {
    if error.state() == SqlState::INSUFFICIENT_PRIVILEGE && is_on(settings) {
        record("refusal", settings, session, Some(&session.activity().query), Some(&error.to_string()));
    }
}

/// Records a statement that has changed the catalog, or one about backups. Its transaction may still roll back.
pub(crate) fn change(ctx: &StatementContext<'_>, statement: &Parsed, outcome: &Outcome) {
    const OF_PRIVILEGES: [&str; 6] = ["GRANT", "REVOKE", "ROLE", "POLICY", "PRIVILEGES", "OWNED"];
    let event = match (&statement.statement, outcome) {
        (Statement::Backup(_), _) => "backup",
        (_, Outcome::Done(tag)) if tag.split(' ').any(|word| OF_PRIVILEGES.contains(&word)) => "privileges",
        _ => "ddl",
    };
    record(event, ctx.settings, ctx.session, Some(&statement.sql), None);
}

fn record(
    event: &str,
    settings: &Settings,
    session: &SessionInfo,
    statement: Option<&str>,
    reason: Option<&str>,
) {
    if !is_on(settings) {
        return;
    }
    let statement = statement.map(without_passwords);
    tracing::info!(
        target: TARGET,
        user = bounded(&session.user),
        role = bounded(&settings.current_user()),
        database = session.database,
        client = session.client.map(tracing::field::display),
        pid = session.pid,
        reason = reason.map(bounded),
        statement = statement.as_deref().map(bounded),
        "{event}"
    );
}
