//! Forwards a follower's session to the leader. Reads run locally; writes, locks, sequences and DDL need the leader's in-memory
//! state.
//!
//! The leader runs a corresponding session. The first forwarded message is sent with this session's state (`carried`). Bytes are
//! then relayed both ways (`upstream`) until the leader's session is idle, holds nothing, and returns the state. The client does
//! not notice.

use super::carried::{Carried, CarriedBlock, encode};
use super::guard::{Watch, ends_session, shut_down};
use super::placement::{Placement, first_word, leaves_failed_block, names_volatile_routine, placement};
use super::portal::PortalState;
use super::prepared::Announced;
use super::transaction::Block;
use super::upstream::{HEAD_BYTES, Relayed, Upstream};
use super::{Flow, Session};
use bytes::Bytes;
use quiver_backends::SessionInfo;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{Cluster, Leaderless};
use quiver_types::Clock;
use quiver_wire::backend;
use quiver_wire::client::{Client, Login};
use quiver_wire::connection::Connection;
use quiver_wire::frontend::{CARRIED, Message, Target};
use std::sync::Arc;

/// The additional state of a session on a follower.
#[derive(Debug)]
pub(crate) struct Follower {
    client: Client,
    upstream: Option<Upstream>,
}

impl Follower {
    /// Takes a connection slot on the leader, which counts the session as one of its own. With `asks_nobody`, the session can do
    /// without one until it has something to forward.
    pub(crate) async fn connect(
        cluster: &Cluster,
        info: &SessionInfo,
        client: Client,
        asks_nobody: bool,
    ) -> Result<Follower> {
        let login = Login {
            user: info.user.clone(),
            database: info.database.clone(),
            pid: info.pid,
            secret: info.secret.clone(),
            role: Some(info.role),
        };
        let client = Client { login: Some(login), ..client };
        if asks_nobody {
            return Ok(Follower { client, upstream: None });
        }
        let upstream = Upstream::connect(cluster, &client).await?;
        Ok(Follower { client, upstream })
    }
}

impl Session {
    /// Whether a message must be forwarded to the leader.
    pub(super) fn belongs_to_leader(&self, message: &Message) -> bool {
        let recovers = || matches!(message, Message::Query(text) if leaves_failed_block(text));
        if self.follower.is_none() || self.transaction.failed && !recovers() {
            return false;
        }
        let in_block = self.transaction.block == Block::Explicit;
        let known;
        let text = match message {
            Message::Query(text) | Message::Parse { query: text, .. } => text.as_str(),
            Message::Bind(bind) => {
                known = self.statements.text(&bind.statement);
                known.as_deref().unwrap_or_default()
            }
            Message::Describe(Target::Statement(name)) => {
                known = self.statements.text(name);
                known.as_deref().unwrap_or_default()
            }
            // A portal left open here would block forwarding the transaction's later writes.
            Message::Execute { portal, rows_max: 1.. } if in_block => {
                return self
                    .portals
                    .get(portal)
                    .is_some_and(|portal| portal.bind.is_some() && portal.columns.is_some());
            }
            _ => return false,
        };
        let is_leaders = match placement(text) {
            Placement::Leader => true,
            Placement::Session => false,
            Placement::Reads
                if names_volatile_routine(text, &self.shared.cluster.catalog(), self.info.database_id) =>
            {
                true
            }
            // A transaction-wide snapshot must be taken on the leader, because the transaction may write later.
            Placement::Reads => {
                let level = match self.transaction.block {
                    Block::None => "default_transaction_isolation",
                    Block::Implicit | Block::Explicit => "transaction_isolation",
                };
                self.settings.with(level, |level| !level.starts_with("read "))
            }
        };
        // This node may have become the leader.
        is_leaders && !self.shared.cluster.leadership().is_serving()
    }

    /// Whether a statement on a follower has failed because a merge has replaced what it reads.
    pub(super) fn is_overtaken(&self, error: &Error) -> bool {
        self.follower.is_some()
            && (error.state() == SqlState::SNAPSHOT_TOO_OLD || self.as_overtaken(error).is_some())
    }

    /// The error that replaces one about a missing object, if this node does not lead.
    pub(super) fn as_overtaken(&self, error: &Error) -> Option<Error> {
        quiver_cluster::as_follower_error(error)
            .filter(|_| self.follower.is_some() && !self.shared.cluster.leadership().is_serving())
    }

    /// Whether a message that failed here can be retried on the leader. No output of it may have reached the client.
    pub(super) fn may_forward(&self, conn: &mut Connection, error: &Error, told: (u64, usize)) -> bool {
        let may = self.follower.is_some()
            && (error.state() == SqlState::CANNOT_CONNECT_NOW || self.is_overtaken(error))
            && !Leaderless::has_caused(error)
            && conn.output.flushes == told.0
            && !self.shared.cluster.leadership().is_serving();
        if may {
            conn.output.truncate(told.1);
        }
        may
    }

    /// Forwards a message that has not started here. If this node is elected meanwhile, it handles the message itself.
    pub(super) async fn forward_new(&mut self, conn: &mut Connection) -> Flow {
        let mut message = conn.input.last_message();
        if self.transaction.failed {
            message = with_abort_for_commit(&message).unwrap_or(message);
        }
        let forwarded = self.forward_message(conn, &message).await;
        let forwarded = forwarded.map(|is_forwarded| {
            if !is_forwarded {
                conn.input.repeat_last();
            }
        });
        self.end_forwarded(conn, &message, forwarded).await
    }

    /// Forwards the last message, which failed here, to the leader.
    pub(super) async fn forward(&mut self, conn: &mut Connection) -> Flow {
        self.uncount_statements();
        self.notices.clear();
        let message = conn.input.last_message();
        let forwarded = self.forward_message(conn, &message).await;
        let forwarded = forwarded.and_then(|is_forwarded| is_forwarded.then_some(()).ok_or_else(shut_down));
        self.end_forwarded(conn, &message, forwarded).await
    }

    async fn end_forwarded(&mut self, conn: &mut Connection, message: &Bytes, forwarded: Flow) -> Flow {
        match forwarded {
            Err(error) if !ends_session(&error) && message.first() == Some(&b'Q') => {
                self.fail().await;
                self.tell_error(conn, &error, false);
                self.ready(conn).await
            }
            forwarded => {
                self.skip_until_sync |= forwarded.is_err();
                forwarded
            }
        }
    }

    /// Forwards `message` and waits until the session returns. Returns false without forwarding if this node has become the
    /// leader.
    async fn forward_message(&mut self, conn: &mut Connection, message: &Bytes) -> Result<bool> {
        conn.output.flush().await?;
        let Some(mut follower) = self.follower.take() else { return Ok(false) };
        self.info.interrupt.start(Watch::default());
        let is_open = match &mut follower.upstream {
            Some(upstream) => upstream.is_open(&self.shared.cluster).await,
            None => false,
        };
        let mut upstream = match follower.upstream.take().filter(|_| is_open) {
            Some(upstream) => upstream,
            None => {
                self.statements.tell_anew();
                self.settings.tell_anew();
                match Box::pin(Upstream::connect(&self.shared.cluster, &follower.client)).await {
                    Ok(Some(upstream)) => upstream,
                    other => {
                        self.follower = Some(follower);
                        return other.map(|_| false);
                    }
                }
            }
        };
        let (binds, statements): (Vec<_>, Vec<_>) = self.binds().into_iter().unzip();
        let carried = self.carried(statements).await;
        let mut ahead = Vec::new();
        if !carried.is_empty() {
            let body = encode(&carried).unwrap_or_default();
            backend::message(&mut ahead, CARRIED, |out| out.extend_from_slice(&body));
        }
        binds.iter().for_each(|message| ahead.extend_from_slice(message));
        let session = Relayed {
            shared: &self.shared,
            info: &self.info,
            statements: &self.statements,
            client: &follower.client,
        };
        let back = upstream.relay(session, conn, ahead, binds.len() as u64, message.clone()).await?;
        follower.upstream = Some(upstream);
        self.follower = Some(follower);
        self.info.interrupt.finish();
        self.info.set_state("idle");
        self.seen = self.seen.max(back.seen());
        self.adopt(conn, back.settings);
        Ok(true)
    }

    /// The Bind messages of portals that have not run, each with its statement if that was closed or replaced since.
    fn binds(&mut self) -> Vec<(Bytes, Option<Announced>)> {
        // The portal that has just failed to run here has left `portals`.
        let failed = self.executing.take().map(|bind| (bind, None));
        let ready = self.portals.values().filter_map(|portal| {
            let PortalState::Ready { prepared, .. } = &portal.state else { return None };
            let is_named =
                self.statements.text(&portal.statement).is_some_and(|it| Arc::ptr_eq(&it, &prepared.query));
            Some((portal.bind.clone()?, (!is_named).then(|| Announced::of(prepared))))
        });
        ready.chain(failed).collect()
    }

    /// Captures the session state for the leader, and ends the local transaction.
    async fn carried(&mut self, binds: Vec<Option<Announced>>) -> Carried {
        let block = (self.transaction.block != Block::None).then(|| CarriedBlock {
            is_explicit: self.transaction.block == Block::Explicit,
            savepoints: self.transaction.savepoint_names(),
            queried: self.transaction.queried,
            begun_us: self.info.transaction_start_us(),
        });
        if let Some(txn) = std::mem::take(&mut self.transaction).txn {
            self.seen = self.seen.max(txn.last_cut());
            Box::pin(txn.rollback()).await;
        }
        self.portals.clear();
        let settings = self.settings.carried();
        Carried { settings, block, prepared: self.statements.changes(), binds, ..Carried::default() }
    }
}

/// A Query message with ABORT in place of its leading COMMIT or END, if it has one. A failed transaction reaches the leader as a sound one,
/// because leaders of earlier releases know no other. Both kinds roll back alike.
fn with_abort_for_commit(message: &[u8]) -> Option<Bytes> {
    let body = message.get(HEAD_BYTES..)?;
    // The text is in the client's encoding. One character for each byte keeps the offsets.
    let text: String =
        body.iter().map(|byte| if byte.is_ascii() { char::from(*byte) } else { '_' }).collect();
    let word =
        first_word(&text).filter(|it| it.eq_ignore_ascii_case("commit") || it.eq_ignore_ascii_case("end"))?;
    let start = word.as_ptr().addr() - text.as_ptr().addr();
    let abort = format!("{:width$}", "ABORT", width = word.len());
    let body = [&body[..start], abort.as_bytes(), &body[start + word.len()..]].concat();
    let mut changed = Vec::new();
    backend::message(&mut changed, b'Q', |out| out.extend_from_slice(&body));
    Some(changed.into())
}
