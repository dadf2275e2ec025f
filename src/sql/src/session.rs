//! The state of one connection: its identity, settings, transaction, prepared statements and portals. `serve` runs the message
//! loop, `simple` handles query strings and `extended` handles the extended protocol; both execute statements through `run`.

mod admission;
mod busy_poll;
mod bypass;
mod carried;
mod constraints;
mod control;
mod copy;
mod cursor_batches;
mod cursor_query;
mod described;
mod extended;
mod finished;
mod forward;
mod guard;
mod index_builds;
mod measure;
mod placement;
mod portal;
mod prepare_statement;
mod prepared;
mod procedures;
mod recall;
mod rows;
mod run;
mod serve;
mod simple;
mod statement_memory;
mod transaction;
mod two_phase;
mod upstream;

pub(crate) use busy_poll::Talker;
pub(crate) use forward::Follower;
pub(crate) use guard::shut_down;

use crate::metrics::SqlMetrics;
use crate::quotas::{Accounts, SessionQuotas};
use busy_poll::BusyPoll;
use bytes::Bytes;
use described::Described;
use finished::Logging;
use guard::Watch;
use hashbrown::HashMap;
use measure::Tracking;
use portal::Portal;
use prepared::Statements;
use quiver_analyzer::context::Calls;
use quiver_backends::{Backends, Registered, SessionInfo};
use quiver_base::Cut;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::BOOTSTRAP_ROLE;
use quiver_cluster::{Cluster, Consistency, Reads};
use quiver_settings::{DEFINITIONS, Settings};
use quiver_stat_statements::Run;
use quiver_wire::backend;
use quiver_wire::connection::Connection;
use quiver_wire::notice::{Notice, Severity};
use std::sync::Arc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use transaction::Transaction;

/// The maximum staleness of the catalog that a follower checks privileges against, at any consistency level. A follower that is
/// cut off from the leader for longer stops answering, because it may have missed a REVOKE.
const PRIVILEGES_AGE_MAX: std::time::Duration = std::time::Duration::from_secs(30);

/// What all sessions of a server share.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The node.
    pub cluster: Arc<Cluster>,
    /// The usage of sessions that have quotas, and the engines that all sessions plan and execute with.
    pub accounts: Accounts,
    /// All sessions.
    pub backends: Arc<Backends>,
    /// Counters.
    pub metrics: Arc<SqlMetrics>,
    /// Cancelled at shutdown: each session ends once its current work has finished.
    pub shutdown: CancellationToken,
    /// The number of CPUs that the server may use.
    pub cpus: usize,
    /// The session that most recently received a message.
    pub talker: Talker,
}

/// A connection's state after it has logged in.
#[derive(Debug)]
pub(crate) struct Session {
    shared: Arc<Shared>,
    info: Arc<SessionInfo>,
    /// Keeps the session in the registry.
    _registered: Registered,
    settings: Settings,
    transaction: Transaction,
    statements: Arc<Statements>,
    portals: HashMap<String, Box<Portal>>,
    notices: Vec<Notice>,
    described: Described,
    /// The values of the reported settings as last sent to the client, in the order of those settings.
    told: Vec<String>,
    told_version: u64,
    /// An error happened in the extended protocol: messages are skipped until Sync.
    skip_until_sync: bool,
    busy_poll: BusyPoll,
    /// When the current message arrived, or when its previous statement ended.
    since: std::time::Instant,
    logging: Logging,
    /// The running statement if pg_stat_statements tracks it, and the settings that decide this.
    running: Option<Run>,
    tracking: Tracking,
    /// Set on a follower, until the node becomes the leader.
    follower: Option<Follower>,
    /// On the leader, the node that the client has reached, if that may withhold vectors.
    gateway: Option<Arc<quiver_cluster::GatewayLink>>,
    /// The newest snapshot that the session has read or written. It never reads an older one afterwards.
    seen: Cut,
    /// Makes the statement request a fresh snapshot from the leader, at any consistency level.
    reads_newest: bool,
    /// On a follower, the Bind message of the running portal.
    executing: Option<Bytes>,
    quotas: SessionQuotas,
    /// Statements of the current message that were counted against the quotas.
    counted_statements: usize,
    calls: Calls,
    temporary: Arc<quiver_cluster::TemporarySpace>,
}

impl Session {
    /// A session that has just logged in.
    pub(crate) fn new(
        shared: Arc<Shared>,
        registered: Registered,
        settings: Settings,
        follower: Option<Follower>,
    ) -> Session {
        let since = std::time::Instant::now();
        let busy_poll = BusyPoll::new(shared.cpus, since);
        let statements = Arc::new(Statements::default());
        registered.info.show(&settings, statements.clone());
        Session {
            quotas: shared.accounts.unread(),
            counted_statements: 0,
            temporary: Arc::default(),
            calls: crate::routines::of_session(),
            shared,
            info: registered.info.clone(),
            _registered: registered,
            settings,
            transaction: Transaction::default(),
            statements,
            portals: HashMap::new(),
            notices: Vec::new(),
            described: Described::default(),
            told: Vec::new(),
            told_version: u64::MAX,
            skip_until_sync: false,
            busy_poll,
            since,
            logging: Logging::default(),
            running: None,
            tracking: Tracking::default(),
            follower,
            gateway: None,
            seen: Cut::default(),
            reads_newest: false,
            executing: None,
        }
    }

    /// Creates the cancellation flag and deadline for a statement that starts now.
    fn watch(&self) -> Watch {
        Watch { deadline: self.deadline(), ..Watch::default() }
    }

    /// The freshness that the session's transactions require on a follower.
    fn reads(&self) -> Reads {
        if self.follower.is_none() {
            return Reads::STRONG;
        }
        let consistency = self.settings.with("quiver.consistency", |level| match level {
            "session" => Consistency::Session,
            "bounded" => {
                Consistency::Bounded(self.settings.timeout("quiver.max_staleness").unwrap_or_default())
            }
            "eventual" => Consistency::Eventual,
            _ => Consistency::Strong,
        });
        if self.reads_newest {
            return Reads { seen: self.seen, ..Reads::STRONG };
        }
        let consistency = match consistency {
            Consistency::Strong => Consistency::Strong,
            // Nothing can be revoked from the bootstrap superuser.
            _ if self.info.role == BOOTSTRAP_ROLE && self.settings.is_on("is_superuser") => consistency,
            Consistency::Bounded(bound) => Consistency::Bounded(bound.min(PRIVILEGES_AGE_MAX)),
            Consistency::Session | Consistency::Eventual => Consistency::Bounded(PRIVILEGES_AGE_MAX),
        };
        let told = self.settings.with("quiver.session_token", Cut::of_token).unwrap_or_default();
        Reads { consistency, seen: self.seen.max(told), since: Some(self.since) }
    }

    /// The `statement_timeout` deadline for a statement that starts or resumes now.
    fn deadline(&self) -> Option<Instant> {
        let timeout = self.settings.timeout("statement_timeout")?;
        Instant::now().checked_add(timeout)
    }

    /// Writes notices that the client wants to see, and settings that have changed.
    fn tell(&mut self, conn: &mut Connection) {
        let warnings = self.info.take_warnings();
        self.notices.extend(warnings.into_iter().map(|text| Notice::warning(SqlState::WARNING, text)));
        if !self.notices.is_empty() {
            let least = self.settings.with("client_min_messages", |least| match least {
                "error" => Severity::Info,
                "warning" => Severity::Warning,
                "notice" | "info" => Severity::Notice,
                "log" => Severity::Log,
                _ => Severity::Debug,
            });
            for notice in self.notices.drain(..).filter(|notice| notice.severity >= least) {
                backend::notice(&mut conn.output.buffer, &notice);
            }
        }
        self.tell_settings(conn);
    }

    /// Sends ParameterStatus for every reported setting that has changed.
    fn tell_settings(&mut self, conn: &mut Connection) {
        let version = self.settings.version();
        if version == self.told_version {
            return;
        }
        self.refresh_superuser();
        let (before, limits) = self.settings.limits();
        if limits != before {
            conn.limit(before, limits);
            self.settings.set_limits(limits);
        }
        let encoding = self.settings.client_encoding().filter(|encoding| encoding.is_foreign());
        if encoding.map(|it| it.number) != conn.output.encoding.map(|it| it.number) {
            conn.set_encoding(encoding);
            self.described = Described::new(encoding);
        }
        self.logging = Logging::of(&self.settings);
        self.limit_transaction();
        self.told_version = self.settings.version();
        let names =
            DEFINITIONS.iter().filter(|definition| definition.reported).map(|definition| definition.name);
        for (place, name) in names.chain(["is_superuser", "session_authorization"]).enumerate() {
            let value = self.settings.show(name).unwrap_or_default();
            if self.told.get(place) == Some(&value) {
                continue;
            }
            if name == "application_name" {
                self.info.set_application_name(&value);
            }
            // With `in_hot_standby` on, libpq would treat a follower as read-only. Without the parameter, it queries the server
            // for the property it needs.
            if name != "in_hot_standby" || value == "off" {
                backend::parameter_status(&mut conn.output.buffer, name, &value);
            }
            match self.told.get_mut(place) {
                Some(told) => *told = value,
                None => self.told.push(value),
            }
        }
    }

    /// Counts an error in the metrics and writes it to the client.
    fn tell_error(&mut self, conn: &mut Connection, error: &Error, fatal: bool) {
        let overtaken = self.as_overtaken(error);
        let error = overtaken.as_ref().unwrap_or(error);
        self.shared.metrics.count_error(error.state());
        crate::audit::refusal(&self.settings, &self.info, error);
        tracing::debug!(pid = self.info.pid, state = error.state().code(), %error, "statement failed");
        self.tell(conn);
        backend::error(&mut conn.output.buffer, error, fatal);
    }
}

/// Converts an error's position within a statement to a position within the whole query string.
fn in_query(error: Error, query: &str, offset: usize) -> Error {
    match (error.position(), query.get(..offset)) {
        (Some(position), Some(before)) => {
            let before = before.chars().count() as u32;
            error.with_position(position.saturating_add(before))
        }
        _ => error,
    }
}

/// The result of handling a message. An error has not been reported to the client yet, and may end the session.
type Flow = Result<()>;
