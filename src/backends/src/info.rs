//! The state of a session that SQL functions and other sessions can read, and the means to cancel or terminate the session.

use super::counts::DatabaseCounts;
use super::{Backends, watchdog};
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{
    DatabaseId, DiskSpace, Error, InterruptFlag, Result, Secret, SqlState, SqlType, TableId, TemporaryFiles,
};
use quiver_catalog::{BOOTSTRAP_ROLE, Database};
use quiver_cluster::{AdvisoryLocks, ExportedSnapshot, Locks, Txn, TxnHandle};
use quiver_settings::Settings;
use quiver_types::Clock;
use quiver_wire::connection::Encryption;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicI64, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The shared state of one session: its identity, start time, current activity and last sequence values.
pub struct SessionInfo {
    /// session_user.
    pub user: String,
    /// The oid of the user's role. A loopback client may log in with a name that is not a role, and gets the bootstrap superuser.
    pub role: u32,
    /// current_database().
    pub database: String,
    /// The current database's oid.
    pub database_id: DatabaseId,
    /// pg_backend_pid().
    pub pid: i32,
    /// The secret key that a cancel request must present.
    pub secret: Secret<Vec<u8>>,
    /// inet_client_addr().
    pub client: Option<SocketAddr>,
    /// inet_server_addr().
    pub server: Option<SocketAddr>,
    /// How the connection is encrypted.
    pub encryption: Option<Encryption>,
    /// When the client connected, in microseconds since 1970.
    pub started_us: i64,
    /// All sessions of the server, including this one.
    pub backends: Weak<Backends>,
    /// The total size of the session's temporary files.
    temporary_bytes: Arc<std::sync::atomic::AtomicU64>,
    /// The counters of the session's database.
    pub counts: Arc<DatabaseCounts>,
    /// The session's channels and notifications.
    pub mailbox: Arc<crate::Mailbox>,
    /// Lets other sessions cancel or terminate this one.
    pub interrupt: Interrupt,
    /// The session's advisory locks, as taken by pg_advisory_lock.
    pub advisory: tokio::sync::Mutex<AdvisoryLocks>,
    /// The state of `random()`.
    pub random: crate::functions::RandomNumbers,
    transaction: Mutex<TxnHandle>,
    /// The session's prepared and cached statements. Set at login.
    statements: OnceLock<Arc<dyn ListsStatements>>,
    /// Cursors that were open when the running statement began.
    pub cursors: Mutex<Vec<ListedCursor>>,
    /// For an embedding worker, the table whose vectors it stores. The session skips that table's policies and ordinary triggers.
    pub embedded_table: OnceLock<TableId>,
    /// The vectors that an embedding worker is about to store, keyed by [`quiver_models::Definition::key_of`] of their texts.
    pub ready_vectors: Mutex<HashMap<u128, quiver_models::Embedding>>,
    /// The last failure of a model.
    pub(crate) model_failure: Mutex<Option<crate::functions::ModelFailure>>,
    /// Warnings that functions have raised and that have not been sent to the client yet.
    warnings: Mutex<Vec<String>>,
    activity: Mutex<Activity>,
    /// The running query string, if `activity` has only its beginning.
    long_query: Mutex<Option<String>>,
    transaction_start_us: AtomicI64,
    statement_start_us: AtomicI64,
    /// The snapshots that the open transaction has exported, with their identifiers.
    pub(crate) exported_snapshots: Mutex<Vec<(String, ExportedSnapshot)>>,
    sequences: Mutex<SequenceValues>,
    /// The session's settings. Set at login.
    settings: OnceLock<Settings>,
}

quiver_base::opaque_debug!(SessionInfo);

/// The maximum number of warnings from functions that are kept for one statement.
const WARNINGS_MAX: usize = 1_000;

/// A cursor or portal as pg_cursors shows it.
#[derive(Clone, Debug)]
pub struct ListedCursor {
    /// The name that the client gave.
    pub name: String,
    /// The text of the statement.
    pub statement: String,
    /// Declared WITH HOLD.
    pub is_holdable: bool,
    /// Declared BINARY.
    pub is_binary: bool,
    /// Declared SCROLL.
    pub is_scrollable: bool,
    /// The time of the declaration, in microseconds since 1970.
    pub created_us: i64,
}

/// A prepared statement as pg_prepared_statements shows it.
#[derive(Clone, Debug)]
pub struct ListedStatement {
    /// The name that the client gave.
    pub name: String,
    /// The text of the statement.
    pub statement: String,
    /// The time of preparation, in microseconds since 1970.
    pub prepared_us: i64,
    /// The types of the parameters.
    pub params: Vec<SqlType>,
    /// The types of the result columns, if the statement returns rows.
    pub columns: Option<Vec<SqlType>>,
    /// Created by PREPARE, and not by a Parse message.
    pub from_sql: bool,
    /// How the executions were planned.
    pub plans: PlanCounts,
}

/// How many executions of a statement used the cached plan, and how many were planned separately.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanCounts {
    /// Executions that used the cached plan.
    pub kept: u64,
    /// Executions that were planned separately.
    pub made: u64,
}

/// Lists the statements that a session keeps, for the views that cover all sessions.
pub trait ListsStatements: Send + Sync + std::fmt::Debug {
    /// The prepared statements in order of name, without the unnamed statement.
    fn prepared(&self) -> Vec<ListedStatement>;
    /// The statements that can have a cached plan: prepared statements in order of name, then the others in order of text.
    fn plans(&self) -> Vec<ListedPlan>;
}

/// A statement as quiver.plan_cache shows it.
#[derive(Clone, Debug)]
pub struct ListedPlan {
    /// The name, if this is a prepared statement.
    pub name: Option<String>,
    /// The text of the statement.
    pub statement: String,
    /// How the executions were planned.
    pub counts: PlanCounts,
}

impl SessionInfo {
    /// Returns the source of temporary files for the rows that the session's statements cannot keep in memory.
    pub fn temporary_files(&self, disk: &Arc<DiskSpace>, settings: &Settings) -> TemporaryFiles {
        let limit_kb = settings.with("temp_file_limit", |text| text.parse::<u64>().ok());
        let (disk, session_bytes) = (disk.clone(), self.temporary_bytes.clone());
        TemporaryFiles { disk, session_bytes, limit_bytes: limit_kb.map(|it| it << 10) }
    }

    /// The handle of the session's open transaction.
    pub fn transaction(&self) -> TxnHandle {
        self.transaction.lock().clone()
    }

    /// Sets the transaction in which the session's functions run from now on.
    pub fn set_transaction(&self, txn: &Txn) {
        *self.transaction.lock() = txn.handle();
    }

    /// The id by which the cluster identifies this session as the owner of transactions, locks and uncommitted sequences.
    pub fn owner(&self) -> u64 {
        self.pid.unsigned_abs().into()
    }

    /// The session's prepared statements by name, without the unnamed one.
    pub fn listed_statements(&self) -> Vec<ListedStatement> {
        self.statements.get().map(|statements| statements.prepared()).unwrap_or_default()
    }

    /// The statements that can have a cached plan: prepared statements in order of name, then the others in order of text.
    pub fn listed_plans(&self) -> Vec<ListedPlan> {
        self.statements.get().map(|statements| statements.plans()).unwrap_or_default()
    }

    /// The session's cursors.
    pub fn listed_cursors(&self) -> Vec<ListedCursor> {
        self.cursors.lock().clone()
    }
}

/// A session's activity as pg_stat_activity shows it.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// `active`, `idle`, `idle in transaction`, `idle in transaction (aborted)`.
    pub state: &'static str,
    /// When the state last changed, in microseconds since 1970.
    pub state_change_us: i64,
    /// The last query string.
    pub query: String,
    /// application_name.
    pub application_name: String,
}

#[derive(Debug, Default)]
struct SequenceValues {
    current: HashMap<TableId, i64>,
    last: Option<TableId>,
}

/// The current time, in microseconds since 1970.
pub fn now_us() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .ok()
        .and_then(|since| i64::try_from(since.as_micros()).ok())
        .unwrap_or(0)
}

/// The identity and connection details of a new session.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The role's name.
    pub user: String,
    /// The role's oid.
    pub role: u32,
    /// The database's name.
    pub database: String,
    /// The database's oid.
    pub database_id: DatabaseId,
    /// The client's address.
    pub client: Option<SocketAddr>,
    /// The address to which the client has connected.
    pub server: Option<SocketAddr>,
    /// How the connection is encrypted.
    pub encryption: Option<Encryption>,
    /// The secret key that a cancel request must present.
    pub secret: Secret<Vec<u8>>,
    /// The maximum number of concurrent sessions of this role. A negative value means no limit.
    pub role_limit: i32,
    /// The maximum number of concurrent sessions in this database. A negative value means no limit.
    pub database_limit: i32,
}

impl SessionInfo {
    /// Describes a session that starts now.
    pub fn new(
        identity: Identity,
        pid: i32,
        backends: Weak<Backends>,
        advisory: AdvisoryLocks,
        counts: Arc<DatabaseCounts>,
    ) -> SessionInfo {
        let now = now_us();
        SessionInfo {
            user: identity.user,
            role: identity.role,
            database: identity.database,
            database_id: identity.database_id,
            pid,
            secret: identity.secret,
            client: identity.client,
            server: identity.server,
            encryption: identity.encryption,
            started_us: now,
            backends,
            temporary_bytes: Arc::default(),
            counts,
            mailbox: crate::Mailbox::new(pid, identity.database_id),
            interrupt: Interrupt::default(),
            advisory: tokio::sync::Mutex::new(advisory),
            transaction: Mutex::default(),
            statements: OnceLock::new(),
            cursors: Mutex::default(),
            embedded_table: OnceLock::new(),
            ready_vectors: Mutex::default(),
            model_failure: Mutex::default(),
            warnings: Mutex::default(),
            long_query: Mutex::default(),
            activity: Mutex::new(Activity { state: "idle", state_change_us: now, ..Activity::default() }),
            transaction_start_us: AtomicI64::new(now),
            statement_start_us: AtomicI64::new(now),
            exported_snapshots: Mutex::default(),
            sequences: Mutex::default(),
            random: Default::default(),
            settings: OnceLock::new(),
        }
    }

    /// Describes an internal session without a client, for work that the server does on its own.
    pub fn of_server(database: &Database) -> SessionInfo {
        let identity = Identity {
            user: "postgres".to_owned(),
            role: BOOTSTRAP_ROLE,
            database: database.name.clone(),
            database_id: database.id,
            client: None,
            server: None,
            encryption: None,
            secret: Secret::default(),
            role_limit: -1,
            database_limit: -1,
        };
        SessionInfo::new(identity, 0, Weak::new(), Arc::<Locks>::default().advisory_locks(0), Arc::default())
    }

    /// Publishes the session's settings and statements once it has logged in.
    pub fn show(&self, settings: &Settings, statements: Arc<dyn ListsStatements>) {
        // A session logs in only once, so neither value has been set yet.
        let _ = self.settings.set(settings.clone());
        let _ = self.statements.set(statements);
    }

    /// Records the start time of a statement.
    pub fn begin_statement(&self) {
        self.statement_start_us.store(now_us(), Ordering::Relaxed);
    }

    /// Records the start of a transaction. Its start time is that of the current statement.
    pub fn begin_transaction(&self) {
        self.transaction_start_us.store(self.statement_start_us(), Ordering::Relaxed);
    }

    /// Records that a transaction has started in the middle of a statement, after a COMMIT or a ROLLBACK in a procedure.
    pub fn restart_transaction(&self) {
        self.transaction_start_us.store(now_us(), Ordering::Relaxed);
    }

    /// Records the start time of a transaction that began on another node.
    pub fn resume_transaction(&self, begun_us: i64) {
        self.transaction_start_us.store(begun_us, Ordering::Relaxed);
    }

    /// Queues a WARNING from a function for the client.
    pub fn warn(&self, message: String) {
        let mut warnings = self.warnings.lock();
        // A function may be called for a million rows.
        if warnings.len() < WARNINGS_MAX {
            warnings.push(message);
        }
    }

    /// Removes and returns the warnings that functions have raised.
    pub fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut *self.warnings.lock())
    }

    /// The session's current activity.
    pub fn activity(&self) -> Activity {
        self.activity.lock().clone()
    }

    /// Sets the state that pg_stat_activity shows.
    pub fn set_state(&self, state: &'static str) {
        if state != "active" {
            self.long_query.lock().take();
        }
        let mut activity = self.activity.lock();
        activity.state = state;
        activity.state_change_us = now_us();
    }

    /// Returns the state that all sessions share. Fails with 57P01 once the server has stopped.
    pub fn server(&self) -> Result<Arc<Backends>> {
        self.backends.upgrade().ok_or_else(|| Error::new(SqlState::ADMIN_SHUTDOWN, "the server is stopping"))
    }

    /// Marks the session as active and records the start of `query`, with credentials removed.
    pub fn set_query(&self, query: &str) {
        /// The default of PostgreSQL's track_activity_query_size.
        const QUERY_BYTES_MAX: usize = 1_024;
        let end = (0..=QUERY_BYTES_MAX.min(query.len())).rev().find(|end| query.is_char_boundary(*end));
        *self.long_query.lock() = (query.len() > QUERY_BYTES_MAX).then(|| query.to_owned());
        let query = quiver_base::redact_store_urls(&query[..end.unwrap_or(0)]);
        let mut activity = self.activity.lock();
        activity.query.clear();
        activity.query.push_str(&query);
        activity.state = "active";
        activity.state_change_us = self.statement_start_us();
    }

    /// The whole query string that is running, with credentials removed.
    pub(crate) fn current_query(&self) -> String {
        let long =
            self.long_query.lock().as_deref().map(|query| quiver_base::redact_store_urls(query).to_string());
        long.unwrap_or_else(|| self.activity.lock().query.clone())
    }

    /// Sets the application name that pg_stat_activity shows.
    pub fn set_application_name(&self, name: &str) {
        self.activity.lock().application_name = name.to_owned();
    }

    /// Records the value that setval has set. This does not change which sequence lastval() reads.
    pub(crate) fn put_current_value(&self, sequence: TableId, value: i64) {
        self.sequences.lock().current.insert(sequence, value);
    }

    /// Records the value that nextval has returned.
    pub fn set_current_value(&self, sequence: TableId, value: i64) {
        let mut values = self.sequences.lock();
        values.current.insert(sequence, value);
        values.last = Some(sequence);
    }

    /// The value of currval(), or `None` if this session has no value for the sequence yet.
    pub(crate) fn current_value(&self, sequence: TableId) -> Option<i64> {
        self.sequences.lock().current.get(&sequence).copied()
    }

    /// The sequence that nextval was last called for.
    pub(crate) fn last_sequence(&self) -> Option<TableId> {
        self.sequences.lock().last
    }

    /// DISCARD SEQUENCES.
    pub fn forget_sequences(&self) {
        *self.sequences.lock() = SequenceValues::default();
    }
}

/// Why a session is asked to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Cancel the running statement with 57014.
    Cancel,
    /// End the session with 25P04, because its transaction has lasted too long.
    TransactionTimeout,
    /// End the session with 57P01.
    Terminate,
}

/// Delivers requests to cancel a session's statement or to end the session.
#[derive(Debug, Default)]
pub struct Interrupt {
    /// The pending request: 0 for none, 1 for a cancel, 2 for a transaction timeout, 3 for termination.
    wanted: AtomicU8,
    wake: Notify,
    /// The running statement. It stays set between two steps of the statement.
    running: Mutex<Option<Running>>,
    /// The client's socket.
    socket: Mutex<Option<RawFd>>,
    /// The flag of the statement that runs or ran last.
    latest: Mutex<InterruptFlag>,
}

/// The interrupt flag and the deadline of a running statement.
#[derive(Clone, Debug, Default)]
pub struct Running {
    /// Tells all threads and tasks that work for the statement to stop.
    pub flag: InterruptFlag,
    /// When the statement times out.
    pub deadline: Option<Instant>,
}

impl Running {
    /// Whether the deadline has passed.
    pub fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }
}

impl Interrupt {
    /// Asks the session to stop. A cancel is ignored if the session is waiting for its client's next command.
    pub fn request(&self, stop: Stop) {
        let running = self.running.lock();
        match (stop, &*running) {
            (Stop::Cancel, None) => return,
            (Stop::Cancel, Some(_)) => self.wanted.fetch_max(1, Ordering::SeqCst),
            (Stop::TransactionTimeout, _) => self.wanted.fetch_max(2, Ordering::SeqCst),
            (Stop::Terminate, _) => self.wanted.fetch_max(3, Ordering::SeqCst),
        };
        if let Some(running) = &*running {
            running.flag.store(true, Ordering::SeqCst);
        }
        self.wake.notify_one();
    }

    /// The running statement's flag. It is also valid between two steps, when a query may continue in a task of its own.
    pub fn flag(&self) -> InterruptFlag {
        self.latest.lock().clone()
    }

    /// Whether a stop request is pending.
    pub fn asked(&self) -> bool {
        self.wanted.load(Ordering::SeqCst) != 0
    }

    /// The pending stop request, if there is one.
    pub fn asked_for(&self) -> Option<Stop> {
        match self.wanted.load(Ordering::SeqCst) {
            0 => None,
            1 => Some(Stop::Cancel),
            2 => Some(Stop::TransactionTimeout),
            _ => Some(Stop::Terminate),
        }
    }

    /// Starts a step of a statement, or resumes a portal. A stop that was requested since the previous step applies to this step.
    pub fn start(&self, step: Running) {
        self.latest.lock().clone_from(&step.flag);
        let mut running = self.running.lock();
        if self.asked() {
            step.flag.store(true, Ordering::SeqCst);
        }
        *running = Some(step);
    }

    /// Interrupts the running statement if its deadline has passed or its client has disconnected. The watchdog calls this.
    pub(super) fn look(&self) {
        let running = self.running.lock();
        let Some(running) = &*running else { return };
        let is_lost = || self.socket.lock().is_some_and(watchdog::is_closed);
        if running.is_late() || is_lost() {
            running.flag.store(true, Ordering::SeqCst);
        }
    }

    /// Registers the client's socket for the watchdog. Pass `None` before the socket is closed.
    pub fn set_socket(&self, socket: Option<RawFd>) {
        *self.socket.lock() = socket;
    }

    /// Records that the session is waiting for a command or has handled the stop. A cancel that arrives after this is ignored.
    pub fn finish(&self) {
        let mut running = self.running.lock();
        let _ = self.wanted.compare_exchange(1, 0, Ordering::SeqCst, Ordering::SeqCst);
        // A cursor keeps using its flag, which may have been set while a slow client was reading its rows.
        if let Some(running) = running.take().filter(|_| !self.asked()) {
            running.flag.store(false, Ordering::SeqCst);
        }
    }

    /// Waits until the session is asked to stop.
    pub async fn wanted(&self) -> Stop {
        loop {
            match self.asked_for() {
                Some(stop) => return stop,
                None => self.wake.notified().await,
            }
        }
    }

    /// Waits until the session is asked to end. A cancel does not end the wait.
    pub async fn terminated(&self) -> Stop {
        loop {
            match self.asked_for() {
                None | Some(Stop::Cancel) => self.wake.notified().await,
                Some(stop) => return stop,
            }
        }
    }

    /// Withdraws a pending transaction timeout, because the transaction has ended in the meantime.
    pub fn forget_transaction(&self) {
        let _ = self.wanted.compare_exchange(2, 0, Ordering::SeqCst, Ordering::SeqCst);
    }
}

impl Clock for SessionInfo {
    fn transaction_start_us(&self) -> i64 {
        self.transaction_start_us.load(Ordering::Relaxed)
    }

    fn statement_start_us(&self) -> i64 {
        self.statement_start_us.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancel_between_two_steps_of_a_statement_is_for_it() {
        let (interrupt, flag) = (Interrupt::default(), InterruptFlag::default());
        interrupt.request(Stop::Cancel);
        assert!(!interrupt.asked(), "nothing runs yet");
        // Two steps, of which the second begins after the cancel, with a flag of its own.
        let step = |flag: &InterruptFlag| Running { flag: flag.clone(), deadline: None };
        interrupt.start(step(&flag));
        interrupt.request(Stop::Cancel);
        let second = InterruptFlag::default();
        interrupt.start(step(&second));
        assert!(interrupt.asked() && flag.load(Ordering::SeqCst) && second.load(Ordering::SeqCst));
        interrupt.finish();
        assert!(!interrupt.asked(), "not for the next statement");
        assert!(!second.load(Ordering::SeqCst), "a cursor that was not stopped goes on");
        interrupt.request(Stop::Cancel);
        assert!(!interrupt.asked(), "too late");
        interrupt.request(Stop::Terminate);
        interrupt.finish();
        assert!(interrupt.asked(), "the session is to end whatever it does");
    }
}
