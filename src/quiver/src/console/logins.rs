//! The visitors that have logged in, by token, and their connections.
//!
//! A login keeps its credentials in memory, so that it can connect again after a change of leader. Every new connection is
//! authenticated anew.

use super::connection::{self, CancelKey, Connection, Credentials, Query};
use super::report::Report;
use bytes::Bytes;
use parking_lot::Mutex;
use quiver_base::{Error, SqlState};
use quiver_sql::{Gateway, Visitor};
use serde::Deserialize;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A login ends when it has not been used for this long.
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// The interval between sweeps that remove idle logins.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of logins. Further logins are refused.
const LOGINS_MAX: usize = 4096;
/// The maximum number of logins of one role. The role's next login replaces its least recently used login, so that one role
/// cannot lock the others out.
const LOGINS_OF_ROLE_MAX: usize = 64;
/// How long a query waits for the previous one on its connection.
const TURN_WAIT_MAX: Duration = Duration::from_secs(30);

/// Which of a login's two connections runs a query. The pages thus stay live while the editor is busy or in a transaction.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Purpose {
    Pages,
    Editor,
}

/// A visitor who has logged in.
pub(super) struct Login {
    gateway: Gateway,
    visitor: Visitor,
    credentials: Credentials,
    is_proxied: bool,
    last_used: Mutex<Instant>,
    connections: Mutex<Connections>,
}

#[derive(Default)]
struct Connections {
    /// One connection for each `Purpose`. A slot is empty until it is first needed, and after its connection has ended.
    slots: [Arc<tokio::sync::Mutex<Option<Connection>>>; 2],
    editor_key: Option<CancelKey>,
    closed: CancellationToken,
}

impl Login {
    /// Checks the credentials by opening the first connection. `is_proxied` says that the visitor's address is that of a proxy.
    pub(super) async fn open(
        gateway: Gateway,
        visitor: Visitor,
        credentials: Credentials,
        is_proxied: bool,
    ) -> Result<Login, Report> {
        let (last_used, connections) = (Mutex::new(Instant::now()), Mutex::default());
        let login = Login { gateway, visitor, credentials, is_proxied, last_used, connections };
        let first = login.connect(Purpose::Pages).await?;
        login.connections.lock().slots[Purpose::Pages as usize] = Arc::new(Some(first).into());
        Ok(login)
    }

    async fn connect(&self, purpose: Purpose) -> Result<Connection, Report> {
        let name = match purpose {
            Purpose::Pages => "Quiver console",
            Purpose::Editor => "Quiver console editor",
        };
        let connection = Connection::open(&self.gateway, &self.visitor, &self.credentials, name).await?;
        // A rule that trusts the proxy's address was not meant for everyone who can reach the proxy.
        if self.is_proxied && !connection.has_proven_password {
            let message = "a login through a proxy must be authenticated by a password";
            let error = Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message);
            return Err(error.with_hint("Require scram-sha-256 for the proxy's address with --hba.").into());
        }
        if matches!(purpose, Purpose::Editor) {
            self.connections.lock().editor_key = Some(connection.cancel_key.clone());
        }
        Ok(connection)
    }

    /// Starts a query, and returns the chunks of its answer. Dropping the receiver before the end closes the connection.
    pub(super) async fn run(
        self: Arc<Self>,
        purpose: Purpose,
        query: Query,
        in_transaction: bool,
    ) -> Result<mpsc::Receiver<Bytes>, Report> {
        let (slot, closed) = {
            let connections = self.connections.lock();
            (connections.slots[purpose as usize].clone(), connections.closed.clone())
        };
        let busy =
            |_| Report::new(SqlState::OBJECT_IN_USE, "another statement of this login is still running");
        let mut slot = tokio::time::timeout(TURN_WAIT_MAX, slot.lock_owned()).await.map_err(busy)?;
        let mut connection = match slot.take() {
            Some(connection) => connection,
            // In a new session, the rest of the transaction would be committed without its beginning.
            None if in_transaction => {
                let message = "the session of this transaction has ended, so the statement was not run";
                return Err(Report::new(SqlState::CONNECTION_FAILURE, message));
            }
            None => self.connect(purpose).await?,
        };
        let (browser, chunks) = mpsc::channel(1);
        tokio::spawn(async move {
            let is_usable = tokio::select! {
                biased;
                () = closed.cancelled() => false,
                () = browser.closed() => false,
                is_usable = connection.run(&query, &browser) => is_usable,
            };
            *slot = is_usable.then_some(connection);
            *self.last_used.lock() = Instant::now();
        });
        Ok(chunks)
    }

    /// Cancels the editor's statement, if it has one.
    pub(super) async fn cancel(&self) -> Result<(), Report> {
        let key = self.connections.lock().editor_key.clone();
        match key {
            Some(key) => connection::cancel(&self.gateway, &self.visitor, &key).await,
            None => Ok(()),
        }
    }

    /// Closes both connections. The next query opens a new one.
    pub(super) fn disconnect(&self) {
        std::mem::take(&mut *self.connections.lock()).closed.cancel();
    }

    fn is_in_use(&self) -> bool {
        let idle = self.last_used.lock().elapsed();
        idle < IDLE_MAX || self.connections.lock().slots.iter().any(|slot| slot.try_lock().is_err())
    }
}

/// All logins of this node.
#[derive(Default)]
pub(super) struct Logins(Mutex<HashMap<String, Arc<Login>>>);

impl Logins {
    /// Creates an empty list, and starts the task that removes idle logins from it.
    pub(super) fn start() -> Arc<Logins> {
        let logins = Arc::new(Logins::default());
        let weak = Arc::downgrade(&logins);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(SWEEP_INTERVAL).await;
                let Some(logins) = weak.upgrade() else { return };
                logins.0.lock().retain(|_, login| login.is_in_use());
            }
        });
        logins
    }

    /// Registers a login and returns its token.
    pub(super) fn add(&self, login: Login) -> Result<String, Report> {
        let mut logins = self.0.lock();
        let of_role = logins.iter().filter(|(_, other)| other.credentials.user == login.credentials.user);
        if of_role.clone().count() >= LOGINS_OF_ROLE_MAX {
            let oldest =
                of_role.min_by_key(|(_, other)| *other.last_used.lock()).map(|(token, _)| token.clone());
            if let Some(replaced) = oldest.and_then(|token| logins.remove(&token)) {
                replaced.disconnect();
            }
        }
        if logins.len() >= LOGINS_MAX {
            return Err(Report::new(SqlState::TOO_MANY_CONNECTIONS, "the console has too many logins"));
        }
        let token = format!("{:032x}", rand::random::<u128>());
        logins.insert(token.clone(), Arc::new(login));
        Ok(token)
    }

    /// Finds a login. A token is valid only from the address for which the host-based rules were checked.
    pub(super) fn find(&self, token: &str, visitor: &Visitor) -> Result<Arc<Login>, Report> {
        let login = self.0.lock().get(token).filter(|it| it.visitor.peer.ip() == visitor.peer.ip()).cloned();
        let login = login.ok_or_else(|| {
            Report::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, "your login has ended; log in again")
        })?;
        *login.last_used.lock() = Instant::now();
        Ok(login)
    }

    /// Makes a token invalid.
    pub(super) fn remove(&self, token: &str) {
        self.0.lock().remove(token);
    }
}
