//! Transfers a session's state between the node that the client is connected to and the leader, so that the session can continue
//! on either.
//!
//! `CARRIED` messages hold the state as JSON. One is sent to the leader before the first forwarded message, and the leader sends
//! one before each ReadyForQuery at which the session may return. They contain only changes, and none is sent to the leader if
//! nothing has changed.

use super::Session;
use super::transaction::Block;
use crate::session::prepared::Announced;
use quiver_base::Cut;
use quiver_base::{Error, Result, Timestamp};
use quiver_cluster::Txn;
use quiver_parser::session_command::{TransactionModes, isolation_named};
use quiver_settings::CarriedSettings;
use quiver_wire::connection::Connection;
use quiver_wire::frontend::Message;
use serde::{Deserialize, Serialize};

/// The temporary name for preparing a statement that only a portal still refers to. No client can send this name.
const NAMELESS: &str = "\0";

/// The transferred state of a session.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Carried {
    /// The settings, if the other node has different ones.
    pub(super) settings: Option<CarriedSettings>,
    /// The transaction that is open.
    pub(super) block: Option<CarriedBlock>,
    /// Prepared statements that are new to the other node, and (with `None`) names that were deallocated.
    pub(super) prepared: Vec<(String, Option<Announced>)>,
    /// One entry for each following Bind message, which the client already has a response to. It holds the statement if that was
    /// closed or replaced since.
    pub(super) binds: Vec<Option<Announced>>,
    /// The number of messages that the leader had handled.
    pub(super) handled: u64,
    /// The newest catalog version and timestamp that the session has seen.
    pub(super) seen: (u64, u64),
}

/// A transaction that has written nothing.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct CarriedBlock {
    /// Whether BEGIN opened the transaction. Otherwise it ends with its pipeline.
    pub(super) is_explicit: bool,
    pub(super) savepoints: Vec<String>,
    pub(super) queried: bool,
    /// The transaction's start time, which `now()` returns.
    pub(super) begun_us: i64,
}

impl Session {
    /// On the leader, resumes a session that another node has forwarded.
    pub(super) async fn take_over(&mut self, conn: &mut Connection, carried: &[u8]) -> Result<()> {
        let carried = Carried::decode(carried)?;
        self.info.begin_statement();
        self.statements.take_over(carried.prepared);
        let block = carried.block.map(|block| (block, carried.settings.clone()));
        self.adopt(conn, carried.settings);
        if let Some((block, settings)) = block {
            let modes = TransactionModes {
                isolation: Some(self.settings.with("transaction_isolation", isolation_named)?),
                read_only: Some(self.settings.is_on("transaction_read_only")),
                deferrable: None,
            };
            self.open(if block.is_explicit { Block::Explicit } else { Block::Implicit }, modes)?;
            for name in block.savepoints {
                self.savepoint(name).await?;
            }
            self.transaction.queried = block.queried;
            self.info.resume_transaction(block.begun_us);
            settings.into_iter().for_each(|settings| self.settings.take_over(settings));
        }
        for statement in carried.binds {
            let Some(Message::Bind(mut bind)) = conn.input.message().await? else { break };
            let answered = conn.output.buffer.len();
            match statement {
                Some(Announced { query, types, .. }) => {
                    bind.statement = NAMELESS.to_owned();
                    self.parse(conn, NAMELESS.to_owned(), query, &types).await?;
                }
                None => self.prepare_announced(conn, &bind.statement).await?,
            }
            self.bind(conn, bind)?;
            self.statements.remove(NAMELESS);
            conn.output.buffer.truncate(answered);
        }
        Ok(())
    }

    /// On the leader, encodes the session for its return, or returns `None` if it holds state that cannot be transferred.
    pub(super) fn give_back(&mut self, conn: &Connection) -> Result<Option<Vec<u8>>> {
        let holds = self.transaction.block != Block::None
            || self.skip_until_sync
            || self.portals.values().any(|portal| portal.is_held())
            || self.info.mailbox.is_listening()
            || self.statements.has_from_sql()
            || !self.temporary.is_empty()
            || self.info.random.is_seeded()
            || self.info.advisory.try_lock().map_or(true, |locks| locks.holds_any());
        if holds {
            return Ok(None);
        }
        let seen = self.shared.cluster.read_snapshots().seen_now(self.info.database_id);
        let carried = Carried {
            settings: self.settings.carried(),
            prepared: self.statements.changes(),
            handled: conn.input.taken,
            seen: (seen.catalog, seen.ts.0),
            ..Carried::default()
        };
        encode(&carried).map(Some)
    }

    /// The token that another session must set to see everything that this session has seen.
    pub(super) fn token(&self) -> String {
        let in_transaction = self.transaction.txn.as_deref().map(Txn::last_cut).unwrap_or_default();
        let seen = match self.follower {
            Some(_) => self.reads().seen.max(in_transaction),
            None => self.shared.cluster.read_snapshots().seen_now(self.info.database_id),
        };
        seen.to_token()
    }

    /// Applies transferred settings without reporting them, because the client already has them.
    pub(super) fn adopt(&mut self, conn: &mut Connection, settings: Option<CarriedSettings>) {
        let Some(settings) = settings else { return };
        self.settings.take_over(settings);
        let told = conn.output.buffer.len();
        self.tell_settings(conn);
        conn.output.buffer.truncate(told);
    }

    /// Prepares a statement that was prepared on the other node, on its first use here.
    pub(super) async fn prepare_announced(&mut self, conn: &mut Connection, name: &str) -> Result<()> {
        let Some(announced) = self.statements.take_announced(name) else { return Ok(()) };
        let answered = conn.output.buffer.len();
        let parsed = self.parse(conn, name.to_owned(), announced.query.clone(), &announced.types).await;
        conn.output.buffer.truncate(answered);
        self.statements.end_announced(name, announced);
        parsed
    }
}

impl Carried {
    /// Decodes the state from a message body.
    pub(super) fn decode(body: &[u8]) -> Result<Carried> {
        serde_json::from_slice(body).map_err(|cause| {
            Error::internal("could not decode the session state forwarded by another node").with_source(cause)
        })
    }

    /// Whether the leader's session can continue without an update.
    pub(super) fn is_empty(&self) -> bool {
        self.settings.is_none() && self.block.is_none() && self.prepared.is_empty() && self.binds.is_empty()
    }

    pub(super) fn seen(&self) -> Cut {
        Cut { catalog: self.seen.0, ts: Timestamp(self.seen.1) }
    }
}

/// Encodes the state as a message body.
pub(super) fn encode(carried: &Carried) -> Result<Vec<u8>> {
    serde_json::to_vec(carried).map_err(|cause| {
        Error::internal("could not encode the session state for another node").with_source(cause)
    })
}
