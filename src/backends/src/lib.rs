//! The registry of the server's sessions, by pid. pg_stat_activity lists them, and a cancel request finds its session here.
//! The module `functions` has the SQL functions that read or signal sessions.

mod counts;
pub mod functions;
mod info;
mod inputs;
mod notifications;
mod remote;
mod roles;
mod snapshots;
mod watchdog;
mod workers;

use counts::DatabaseCounts;
pub use info::{
    Identity, ListedCursor, ListedPlan, ListedStatement, ListsStatements, PlanCounts, Running, SessionInfo,
    Stop, now_us,
};
pub use inputs::StatementInputs;
pub use notifications::{Channels, Mailbox, Notification, NotifyingCommit};
pub use quiver_base::{parse_lsn, show_lsn};
pub use remote::{LocalSessions, Status, is_remote, remote_statuses, statements_of_all_nodes};
pub(crate) use remote::{reset_statements_everywhere, stop_anywhere};
pub use roles::{NO_ROLE, current_role, is_superuser, set_authorization, set_role};
pub use workers::{EmbeddingStatus, SubscriptionStatus, Workers};

use parking_lot::{Mutex, RwLock};
use quiver_base::{DatabaseId, Error, Reservation, Result, SqlState};
use quiver_cluster::Cluster;
use quiver_models::Models;
use quiver_stat_statements::StatStatements;
use quiver_wire::hba::Hba;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// All sessions of the server, and the state that they share.
#[derive(Debug)]
pub struct Backends {
    connections_max: usize,
    /// The rules for host-based authentication. Without rules, the client's address decides how it is authenticated.
    hba: RwLock<Option<Arc<Hba>>>,
    sessions: Mutex<Sessions>,
    /// The statistics of the sessions' statements, for pg_stat_statements.
    pub statements: StatStatements,
    /// The channels on which sessions listen.
    pub channels: Arc<Channels>,
    /// The models that sessions call.
    pub models: Models,
    /// The state of subscriptions and of columns that are embedded in the background.
    pub workers: Workers,
    /// When the server started, in microseconds since 1970.
    pub started_us: i64,
}

#[derive(Debug, Default)]
struct Sessions {
    by_pid: BTreeMap<i32, Arc<SessionInfo>>,
    last_pid: i32,
    /// The counters of each database, including databases that have been dropped.
    counts: HashMap<DatabaseId, Arc<DatabaseCounts>>,
    /// Databases that refuse new sessions because they are being dropped or renamed.
    closed: Vec<DatabaseId>,
}

impl Backends {
    /// Creates an empty registry for at most `connections_max` sessions. `memory` grows with the statistics of their statements.
    pub fn new(
        connections_max: usize,
        hba: Option<Arc<Hba>>,
        memory: Reservation,
        models: Models,
    ) -> Arc<Backends> {
        let (hba, sessions, statements) = (RwLock::new(hba), Mutex::default(), StatStatements::new(memory));
        let backends = Arc::new(Backends {
            connections_max,
            hba,
            sessions,
            statements,
            channels: Arc::default(),
            models,
            workers: Workers::default(),
            started_us: now_us(),
        });
        watchdog::start(&backends);
        backends
    }

    /// The current rules for host-based authentication.
    pub fn hba(&self) -> Option<Arc<Hba>> {
        self.hba.read().clone()
    }

    /// Replaces the rules for host-based authentication.
    pub fn set_hba(&self, hba: Option<Arc<Hba>>) {
        *self.hba.write() = hba;
    }

    /// Registers a session. Fails with 53300 if there are too many sessions.
    pub fn add(
        self: &Arc<Self>,
        identity: Identity,
        own_pid: Option<i32>,
        cluster: &Cluster,
    ) -> Result<Registered> {
        let mut sessions = self.sessions.lock();
        sessions.refuse_too_many(&identity, self.connections_max)?;
        if sessions.closed.contains(&identity.database_id) {
            let message = format!("database \"{}\" does not exist", identity.database);
            return Err(Error::new(SqlState::INVALID_CATALOG_NAME, message)
                .with_detail("It seems to have just been dropped or renamed."));
        }
        let pid = match own_pid.filter(|pid| !sessions.by_pid.contains_key(pid)) {
            Some(pid) => pid,
            None => sessions.new_pid(cluster.membership().own_number()),
        };
        let advisory = cluster.locks().advisory_locks(pid.unsigned_abs().into());
        let counts = sessions.counts.entry(identity.database_id).or_default().clone();
        counts.connected();
        let info = Arc::new(SessionInfo::new(identity, pid, Arc::downgrade(self), advisory, counts));
        sessions.by_pid.insert(pid, info.clone());
        Ok(Registered { info, backends: self.clone() })
    }

    /// Refuses new sessions in a database until the returned guard is dropped.
    pub fn close_database(self: &Arc<Self>, database: DatabaseId) -> ClosedDatabase {
        self.sessions.lock().closed.push(database);
        ClosedDatabase { backends: self.clone(), database }
    }

    /// Asks all sessions of a database except `own` to terminate.
    pub async fn end_others_in(&self, cluster: &Cluster, database: DatabaseId, own: i32) {
        let others: Vec<_> = self.sessions.lock().others_in(database, own).cloned().collect();
        futures::future::join_all(others.iter().map(|info| stop_anywhere(cluster, info, Stop::Terminate)))
            .await;
    }

    /// Waits for the sessions of a database, apart from `own`, to end. Returns how many are left after five seconds, which
    /// is as long as PostgreSQL waits.
    pub async fn wait_for_others_in(&self, database: DatabaseId, own: i32) -> usize {
        let others = || self.sessions.lock().others_in(database, own).count();
        for _ in 0..500 {
            if others() == 0 {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        others()
    }

    /// Returns all sessions.
    pub fn list(&self) -> Vec<Arc<SessionInfo>> {
        self.sessions.lock().by_pid.values().cloned().collect()
    }

    /// Returns the counters of a database.
    pub fn counts(&self, database: DatabaseId) -> Arc<DatabaseCounts> {
        self.sessions.lock().counts.get(&database).cloned().unwrap_or_default()
    }

    /// Handles a cancel request of the wire protocol. A request with the wrong secret is silently ignored.
    pub fn cancel_by_secret(&self, pid: i32, secret: &[u8]) {
        if let Some(info) = self.find(pid)
            && equal(info.secret.expose(), secret)
        {
            info.interrupt.request(Stop::Cancel);
        }
    }

    /// Looks up a session by its pid.
    pub fn find(&self, pid: i32) -> Option<Arc<SessionInfo>> {
        self.sessions.lock().by_pid.get(&pid).cloned()
    }
}

/// The size of each node's range of pids. The ranges repeat after `NUMBERED_NODES` nodes.
const PIDS: i32 = 1 << 20;
const NUMBERED_NODES: u64 = 2_047;

fn first_pid(node: u64) -> i32 {
    i32::try_from(node % NUMBERED_NODES).unwrap_or(0) * PIDS
}

impl Sessions {
    /// Returns a pid that no session of the cluster has.
    fn new_pid(&mut self, node: u64) -> i32 {
        let first = first_pid(node);
        loop {
            self.last_pid = self.last_pid % (PIDS - 1) + 1;
            if !self.by_pid.contains_key(&(first + self.last_pid)) {
                return first + self.last_pid;
            }
        }
    }

    fn others_in(&self, database: DatabaseId, own: i32) -> impl Iterator<Item = &Arc<SessionInfo>> {
        self.by_pid.values().filter(move |info| info.database_id == database && info.pid != own)
    }

    fn refuse_too_many(&self, identity: &Identity, connections_max: usize) -> Result<()> {
        let too_many = |message: String| Err(Error::new(SqlState::TOO_MANY_CONNECTIONS, message));
        if self.by_pid.len() >= connections_max {
            return too_many("sorry, too many clients already".to_owned());
        }
        let reaches = |limit: i32, count: usize| usize::try_from(limit).is_ok_and(|limit| count >= limit);
        if reaches(
            identity.role_limit,
            self.by_pid.values().filter(|info| info.role == identity.role).count(),
        ) {
            return too_many(format!("too many connections for role \"{}\"", identity.user));
        }
        if reaches(identity.database_limit, self.others_in(identity.database_id, 0).count()) {
            return too_many(format!("too many connections for database \"{}\"", identity.database));
        }
        Ok(())
    }
}

/// Compares in constant time, so that the timing does not reveal where the bytes differ.
fn equal(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).fold(0, |difference, (one, other)| difference | (one ^ other)) == 0
}

/// A guard that makes a database refuse new sessions until it is dropped.
#[derive(Debug)]
pub struct ClosedDatabase {
    backends: Arc<Backends>,
    database: DatabaseId,
}

impl Drop for ClosedDatabase {
    fn drop(&mut self) {
        let closed = &mut self.backends.sessions.lock().closed;
        if let Some(at) = closed.iter().position(|id| *id == self.database) {
            closed.swap_remove(at);
        }
    }
}

/// A guard that keeps a session registered until it is dropped.
#[derive(Debug)]
pub struct Registered {
    /// The session.
    pub info: Arc<SessionInfo>,
    backends: Arc<Backends>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.info.interrupt.set_socket(None);
        // Other sessions may hold a reference to this one for a moment longer. Release its locks now, so that none waits for
        // them.
        if let Ok(mut advisory) = self.info.advisory.try_lock() {
            advisory.back_to(0);
            advisory.unlock_all();
        }
        self.backends.channels.unlisten(&self.info.mailbox, None);
        self.backends.sessions.lock().by_pid.remove(&self.info.pid);
    }
}
