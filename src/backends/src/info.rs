//! What functions and other sessions may know about a session, and how they reach into it: cancel, terminate.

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

/// Who is connected, since when, what it does, and what nextval gave it.
pub struct SessionInfo {
    /// session_user.
    pub user: String,
    /// The user's role; the bootstrap superuser's for names that are no role, which loopback lets in.
    pub role: u32,
    /// current_database().
    pub database: String,
    /// The current database's oid.
    pub database_id: DatabaseId,
    /// pg_backend_pid().
    pub pid: i32,
    /// What a cancel request must know.
    pub secret: Secret<Vec<u8>>,
    /// inet_client_addr().
    pub client: Option<SocketAddr>,
    /// inet_server_addr().
    pub server: Option<SocketAddr>,
    /// How the connection is encrypted.
    pub encryption: Option<Encryption>,
    /// When it connected, in microseconds since 1970.
    pub started_us: i64,
    /// All sessions, this one among them.
    pub backends: Weak<Backends>,
    /// The bytes of its temporary files.
    temporary_bytes: Arc<std::sync::atomic::AtomicU64>,
    /// What sessions have done in its database.
    pub counts: Arc<DatabaseCounts>,
    /// Its channels and notifications.
    pub mailbox: Arc<crate::Mailbox>,
    /// How others stop it.
    pub interrupt: Interrupt,
    /// What it has locked by pg_advisory_lock.
    pub advisory: tokio::sync::Mutex<AdvisoryLocks>,
    /// The state of `random()`.
    pub random: crate::functions::RandomNumbers,
    transaction: Mutex<TxnHandle>,
    /// What it has prepared and remembers, once it has logged in.
    statements: OnceLock<Arc<dyn ListsStatements>>,
    /// Cursors that were open when the running statement began.
    pub cursors: Mutex<Vec<ListedCursor>>,
    /// The table whose vectors the session stores, if it is a worker's. It skips that table's policies and ordinary triggers.
    pub embedded_table: OnceLock<TableId>,
    /// The vectors that such a worker is about to store, by [`quiver_models::Definition::key_of`] their texts.
    pub ready_vectors: Mutex<HashMap<u128, quiver_models::Embedding>>,
    /// The last failure of a model.
    pub(crate) model_failure: Mutex<Option<crate::functions::ModelFailure>>,
    /// Warnings of functions, for the client.
    warnings: Mutex<Vec<String>>,
    activity: Mutex<Activity>,
    /// The running query string, if `activity` has only its beginning.
    long_query: Mutex<Option<String>>,
    transaction_start_us: AtomicI64,
    statement_start_us: AtomicI64,
    /// The snapshots that the open transaction has exported, with their identifiers.
    pub(crate) exported_snapshots: Mutex<Vec<(String, ExportedSnapshot)>>,
    sequences: Mutex<SequenceValues>,
    /// Once it has logged in.
    settings: OnceLock<Settings>,
}

quiver_base::opaque_debug!(SessionInfo);

/// Warnings of functions kept for one statement.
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

/// Runs with the kept plan, and with one made for the run.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanCounts {
    /// Executions that used the cached plan.
    pub kept: u64,
    /// Executions that were planned separately.
    pub made: u64,
}

/// The statements that a session keeps, for views over all sessions.
pub trait ListsStatements: Send + Sync + std::fmt::Debug {
    /// Prepared ones, the unnamed one left out, by name.
    fn prepared(&self) -> Vec<ListedStatement>;
    /// Statements that may keep a plan: prepared ones by name, then the others by text.
    fn plans(&self) -> Vec<ListedPlan>;
}

/// A statement as quiver.plan_cache shows it.
#[derive(Clone, Debug)]
pub struct ListedPlan {
    /// Of a prepared one.
    pub name: Option<String>,
    /// The text of the statement.
    pub statement: String,
    /// How the executions were planned.
    pub counts: PlanCounts,
}

impl SessionInfo {
    /// Where its statements put the rows that do not fit in memory.
    pub fn temporary_files(&self, disk: &Arc<DiskSpace>, settings: &Settings) -> TemporaryFiles {
        let limit_kb = settings.with("temp_file_limit", |text| text.parse::<u64>().ok());
        let (disk, session_bytes) = (disk.clone(), self.temporary_bytes.clone());
        TemporaryFiles { disk, session_bytes, limit_bytes: limit_kb.map(|it| it << 10) }
    }

    /// The handle of its open transaction.
    pub fn transaction(&self) -> TxnHandle {
        self.transaction.lock().clone()
    }

    /// Names the transaction that the session's functions act for from now on.
    pub fn set_transaction(&self, txn: &Txn) {
        *self.transaction.lock() = txn.handle();
    }

    /// As the cluster knows it: whose transactions, locks and uncommitted sequences are its own.
    pub fn owner(&self) -> u64 {
        self.pid.unsigned_abs().into()
    }

    /// The session's prepared statements by name, without the unnamed one.
    pub fn listed_statements(&self) -> Vec<ListedStatement> {
        self.statements.get().map(|statements| statements.prepared()).unwrap_or_default()
    }

    /// Statements that may keep a plan: prepared ones by name, then the others by text.
    pub fn listed_plans(&self) -> Vec<ListedPlan> {
        self.statements.get().map(|statements| statements.plans()).unwrap_or_default()
    }

    /// The session's cursors.
    pub fn listed_cursors(&self) -> Vec<ListedCursor> {
        self.cursors.lock().clone()
    }
}

/// What pg_stat_activity tells about a session.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// `active`, `idle`, `idle in transaction`, `idle in transaction (aborted)`.
    pub state: &'static str,
    /// Since when, in microseconds since 1970.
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

/// Microseconds since 1970.
pub fn now_us() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .ok()
        .and_then(|since| i64::try_from(since.as_micros()).ok())
        .unwrap_or(0)
}

/// Who a new session is.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The role's name and oid.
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
    /// What a cancel request must know.
    pub secret: Secret<Vec<u8>>,
    /// Sessions at once of this role; negative: any number.
    pub role_limit: i32,
    /// Sessions at once in this database; negative: any number.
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

    /// Of nobody: for what the server does by itself.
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

    /// What it has set and prepared, from when it has logged in.
    pub fn show(&self, settings: &Settings, statements: Arc<dyn ListsStatements>) {
        // Nobody logs in twice.
        let _ = self.settings.set(settings.clone());
        let _ = self.statements.set(statements);
    }

    /// Records the start time of a statement.
    pub fn begin_statement(&self) {
        self.statement_start_us.store(now_us(), Ordering::Relaxed);
    }

    /// A transaction begins with the statement that needs it.
    pub fn begin_transaction(&self) {
        self.transaction_start_us.store(self.statement_start_us(), Ordering::Relaxed);
    }

    /// The open transaction has begun in the middle of its statement, after a COMMIT or a ROLLBACK in a procedure.
    pub fn restart_transaction(&self) {
        self.transaction_start_us.store(now_us(), Ordering::Relaxed);
    }

    /// The transaction has begun at that time, on another node.
    pub fn resume_transaction(&self, begun_us: i64) {
        self.transaction_start_us.store(begun_us, Ordering::Relaxed);
    }

    /// A WARNING for the client, from a function.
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

    /// What it does now.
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

    /// What all sessions share; 57P01 once the server has stopped.
    pub fn server(&self) -> Result<Arc<Backends>> {
        self.backends.upgrade().ok_or_else(|| Error::new(SqlState::ADMIN_SHUTDOWN, "the server is stopping"))
    }

    /// Marks the session as active and records the start of `query`, with credentials removed.
    pub fn set_query(&self, query: &str) {
        /// As track_activity_query_size.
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

    /// Remembers what setval gave. It does not change which sequence lastval() reads.
    pub(crate) fn put_current_value(&self, sequence: TableId, value: i64) {
        self.sequences.lock().current.insert(sequence, value);
    }

    /// Remembers what nextval gave.
    pub fn set_current_value(&self, sequence: TableId, value: i64) {
        let mut values = self.sequences.lock();
        values.current.insert(sequence, value);
        values.last = Some(sequence);
    }

    /// currval(): `None` if nextval was not called here yet.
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
    /// The running statement: 57014.
    Cancel,
    /// The session, whose transaction has lasted too long: 25P04.
    TransactionTimeout,
    /// The session: 57P01.
    Terminate,
}

/// How other sessions stop one.
#[derive(Debug, Default)]
pub struct Interrupt {
    /// 0 nothing, 1 cancel, 2 end because of the transaction, 3 terminate.
    wanted: AtomicU8,
    wake: Notify,
    /// What runs. Also there between two of the statement's steps.
    running: Mutex<Option<Running>>,
    /// The client's socket.
    socket: Mutex<Option<RawFd>>,
    /// The flag of the statement that runs or ran last.
    latest: Mutex<InterruptFlag>,
}

/// A statement that runs.
#[derive(Clone, Debug, Default)]
pub struct Running {
    /// Tells all that works for it to stop.
    pub flag: InterruptFlag,
    /// When it is to end.
    pub deadline: Option<Instant>,
}

impl Running {
    /// Whether its time is up.
    pub fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= Instant::now())
    }
}

impl Interrupt {
    /// Asks the session to stop. A cancel while it waits for its client's next command is forgotten.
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

    /// The flag of the statement that runs, also between two of its steps, when a query may go on in a task of its own.
    pub fn flag(&self) -> InterruptFlag {
        self.latest.lock().clone()
    }

    /// Whether somebody has asked for a stop that was not answered yet.
    pub fn asked(&self) -> bool {
        self.wanted.load(Ordering::SeqCst) != 0
    }

    /// What was asked for.
    pub fn asked_for(&self) -> Option<Stop> {
        match self.wanted.load(Ordering::SeqCst) {
            0 => None,
            1 => Some(Stop::Cancel),
            2 => Some(Stop::TransactionTimeout),
            _ => Some(Stop::Terminate),
        }
    }

    /// A step of a statement begins, or a portal goes on. A stop that was asked for since the last one is for it.
    pub fn start(&self, step: Running) {
        self.latest.lock().clone_from(&step.flag);
        let mut running = self.running.lock();
        if self.asked() {
            step.flag.store(true, Ordering::SeqCst);
        }
        *running = Some(step);
    }

    /// Stops what runs if its time is up or nobody waits for it: for those who look on while it computes.
    pub(super) fn look(&self) {
        let running = self.running.lock();
        let Some(running) = &*running else { return };
        let is_lost = || self.socket.lock().is_some_and(watchdog::is_closed);
        if running.is_late() || is_lost() {
            running.flag.store(true, Ordering::SeqCst);
        }
    }

    /// The client's socket, or that it may be closed from now on.
    pub fn set_socket(&self, socket: Option<RawFd>) {
        *self.socket.lock() = socket;
    }

    /// The session waits for a command, or has answered the stop: a cancel that comes now is too late.
    pub fn finish(&self) {
        let mut running = self.running.lock();
        let _ = self.wanted.compare_exchange(1, 0, Ordering::SeqCst, Ordering::SeqCst);
        // A cursor goes on with its flag, which may have been set while a slow client took its rows.
        if let Some(running) = running.take().filter(|_| !self.asked()) {
            running.flag.store(false, Ordering::SeqCst);
        }
    }

    /// Returns when the session is asked to stop.
    pub async fn wanted(&self) -> Stop {
        loop {
            match self.asked_for() {
                Some(stop) => return stop,
                None => self.wake.notified().await,
            }
        }
    }

    /// Returns when the session is to end.
    pub async fn terminated(&self) -> Stop {
        loop {
            match self.asked_for() {
                None | Some(Stop::Cancel) => self.wake.notified().await,
                Some(stop) => return stop,
            }
        }
    }

    /// The transaction has ended after all.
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
