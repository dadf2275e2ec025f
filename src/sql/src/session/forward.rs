//! A session on a node that follows. It reads here, and goes on at the leader with whatever needs that one's memory: writes, locks, sequences, DDL.
//!
//! The leader has a session of its own for it. The first message that belongs there goes with all that this session is (`carried`); then bytes
//! pass both ways until the other session waits for a command and holds nothing, and gives everything back. Its client does not notice.

use super::carried::{Carried, CarriedBlock, encode};
use super::guard::{Watch, ends_session, shut_down, stopped};
use super::placement::{Placement, placement};
use super::portal::PortalState;
use super::prepared::Announced;
use super::transaction::Block;
use super::{Flow, Session};
use crate::backends::{SessionInfo, Stop};
use crate::wire::backend;
use crate::wire::client::{Client, Login};
use crate::wire::connection::Connection;
use crate::wire::frontend::{CARRIED, Message, Target};
use crate::wire::keepalive::Limits;
use bytes::{Buf, Bytes, BytesMut};
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_cluster::{Cluster, Served};
use quiver_rpc::Stream;
use quiver_types::Clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio_util::sync::CancellationToken;

/// A message's type and length.
const HEAD_BYTES: usize = 5;
const PIECE_BYTES: usize = 64 << 10;
/// A leader that serves no more tells its sessions so; one that has vanished is not waited for.
const FAREWELL: Duration = Duration::from_secs(1);
/// Between looks whether a session has become idle.
const IDLE_POLL: Duration = Duration::from_millis(20);
const CANCEL_REQUEST: u32 = 80_877_102;

/// What a session has on a node that follows.
#[derive(Debug)]
pub(crate) struct Follower {
    client: Client,
    upstream: Option<Upstream>,
}

/// The session's place on the leader.
#[derive(Debug)]
struct Upstream {
    node: NodeId,
    read: ReadHalf<Stream>,
    write: WriteHalf<Stream>,
    buffer: BytesMut,
    /// Messages of the client that went there.
    sent: u64,
}

impl Follower {
    /// Takes a place on the leader, which counts the session as one of its own. A session that `asks_nobody` can do without until something
    /// belongs there.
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
    /// Whether a message is for the leader.
    pub(super) fn belongs_to_leader(&self, message: &Message) -> bool {
        if self.follower.is_none() || self.transaction.failed {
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
            // A portal that stays open would be in the way of what the transaction writes later.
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
            // One snapshot for a whole transaction is taken where the transaction may write.
            Placement::Reads => {
                in_block && self.settings.with("transaction_isolation", |level| !level.starts_with("read "))
            }
        };
        // This node may lead by now.
        is_leaders && !self.shared.cluster.is_serving()
    }

    /// Whether the leader can answer what this node could not, of which its client has heard nothing.
    pub(super) fn may_forward(&self, conn: &mut Connection, error: &Error, told: (u64, usize)) -> bool {
        let may = self.follower.is_some()
            && matches!(error.state(), SqlState::CANNOT_CONNECT_NOW | SqlState::SNAPSHOT_TOO_OLD)
            && conn.output.flushes == told.0
            && !self.shared.cluster.is_serving();
        if may {
            conn.output.buffer.truncate(told.1);
        }
        may
    }

    /// Has the leader go on with the last message, until the session can be here again.
    pub(super) async fn forward(&mut self, conn: &mut Connection) -> Flow {
        self.uncount_statements();
        let message = conn.input.last_message();
        let forwarded = self.forward_message(conn, &message).await;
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

    async fn forward_message(&mut self, conn: &mut Connection, message: &Bytes) -> Flow {
        conn.output.flush().await?;
        let (binds, statements): (Vec<_>, Vec<_>) = self.binds().into_iter().unzip();
        let Some(mut follower) = self.follower.take() else { return Ok(()) };
        self.info.interrupt.start(Watch::default());
        let is_open = match &mut follower.upstream {
            Some(upstream) => upstream.is_open(&self.shared.cluster).await,
            None => false,
        };
        let mut upstream = match follower.upstream.take().filter(|_| is_open) {
            Some(upstream) => upstream,
            None => {
                self.statements.tell_anew();
                match Upstream::connect(&self.shared.cluster, &follower.client).await {
                    Ok(Some(upstream)) => upstream,
                    // This node leads by now.
                    Ok(None) => return Err(shut_down()),
                    Err(error) => {
                        self.follower = Some(follower);
                        return Err(error);
                    }
                }
            }
        };
        let carried = self.carried(statements).await;
        let mut ahead = Vec::new();
        backend::message(&mut ahead, CARRIED, |out| {
            out.extend_from_slice(&encode(&carried).unwrap_or_default())
        });
        binds.iter().chain([message]).for_each(|message| ahead.extend_from_slice(message));
        upstream.sent += binds.len() as u64 + 1;
        let stop = &self.shared.shutdown;
        let back =
            upstream.relay(&self.shared.cluster, &self.info, &follower.client, conn, &ahead, stop).await?;
        follower.upstream = Some(upstream);
        self.follower = Some(follower);
        self.info.interrupt.finish();
        self.info.set_state("idle");
        self.seen = self.seen.max(back.seen());
        self.statements.take_over(back.prepared);
        self.adopt(conn, back.settings);
        Ok(())
    }

    /// The Bind messages of portals that have not run, each with its statement if the name in the message has lost that meaning.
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

    /// The session as the leader goes on with it. Here its transaction is over.
    async fn carried(&mut self, binds: Vec<Option<Announced>>) -> Carried {
        let block = (self.transaction.block == Block::Explicit).then(|| CarriedBlock {
            savepoints: self.transaction.savepoint_names(),
            queried: self.transaction.queried,
            begun_us: self.info.transaction_start_us(),
        });
        let is_open = block.is_some();
        let settings = self.settings.carried();
        if let Some(txn) = std::mem::take(&mut self.transaction).txn {
            self.seen = self.seen.max(txn.last_cut());
            txn.rollback().await;
        }
        self.portals.clear();
        if !is_open {
            self.settings.end(true);
        }
        let settings = if is_open { settings } else { self.settings.carried() };
        Carried { settings, block, prepared: self.statements.changes(), binds, ..Carried::default() }
    }
}

impl Upstream {
    /// `None` if this node leads.
    async fn connect(cluster: &Cluster, client: &Client) -> Result<Option<Upstream>> {
        let Served::There(node, stream) = cluster.place_session(&client.encode()).await? else {
            return Ok(None);
        };
        let (read, write) = tokio::io::split(stream);
        let mut upstream = Upstream { node, read, write, buffer: BytesMut::new(), sent: 0 };
        // It answers that it is ready, or why not.
        loop {
            let Some(ty) = upstream.message_type().await? else { return Err(lost()) };
            let whole = upstream.whole_message().await?;
            match ty {
                b'Z' => return Ok(Some(upstream)),
                b'E' => return Err(backend::read_error(&whole[HEAD_BYTES..])),
                _ => {}
            }
        }
    }

    /// Whether that session still waits for this one.
    async fn is_open(&mut self, cluster: &Cluster) -> bool {
        let arrived = futures::poll!(std::pin::pin!(self.read.read_buf(&mut self.buffer)));
        // Nothing is said there without a question but a farewell.
        arrived.is_pending() && cluster.is_led_by(self.node)
    }

    async fn message_type(&mut self) -> Result<Option<u8>> {
        fill(&mut self.read, &mut self.buffer, HEAD_BYTES).await.map(|filled| filled.then(|| self.buffer[0]))
    }

    async fn whole_message(&mut self) -> Result<Bytes> {
        let bytes = message_bytes(&self.buffer);
        match fill(&mut self.read, &mut self.buffer, bytes).await? {
            true => Ok(self.buffer.split_to(bytes).freeze()),
            false => Err(lost()),
        }
    }

    /// Carries messages both ways, `ahead` first, until the session comes back.
    async fn relay(
        &mut self,
        cluster: &Arc<Cluster>,
        info: &SessionInfo,
        client: &Client,
        conn: &mut Connection,
        ahead: &[u8],
        shutdown: &CancellationToken,
    ) -> Result<Carried> {
        let Upstream { node, read, write, buffer, sent } = self;
        let (socket, input, output) = (conn.socket, &mut conn.input, &mut conn.output);
        let counted = AtomicU64::new(*sent);
        let is_idle = AtomicBool::new(false);
        // An error without a ReadyForQuery after it: the last one of a session that has ended there.
        let is_told = AtomicBool::new(false);
        let up = async {
            write.write_all(ahead).await.map_err(|_| lost())?;
            write.flush().await.map_err(|_| lost())?;
            while let Some(message) = input.raw_message().await? {
                // First: the other direction must not take the session for one that waits.
                counted.fetch_add(1, Ordering::SeqCst);
                is_idle.store(false, Ordering::SeqCst);
                write.write_all(&message).await.map_err(|_| lost())?;
                write.flush().await.map_err(|_| lost())?;
            }
            Err::<Carried, _>(Error::new(SqlState::CONNECTION_FAILURE, "the client has left"))
        };
        let down = async {
            let (mut limits, mut back) = (Limits::default(), None::<Carried>);
            loop {
                if !fill(read, buffer, HEAD_BYTES).await? {
                    return Err(lost());
                }
                let (ty, bytes) = (buffer[0], message_bytes(buffer));
                if ty == b'E' || ty == b'Z' {
                    is_told.store(ty == b'E', Ordering::SeqCst);
                }
                if !is_whole(ty) {
                    pass_rows(read, buffer, output, bytes).await?;
                    continue;
                }
                if !fill(read, buffer, bytes).await? {
                    return Err(lost());
                }
                let message = buffer.split_to(bytes).freeze();
                if ty == CARRIED {
                    back = serde_json::from_slice(&message[HEAD_BYTES..]).ok();
                    continue;
                }
                if ty == b'S' {
                    let before = limits;
                    if limits.learn(&message[HEAD_BYTES..])
                        && let Some(socket) = socket
                    {
                        limits.apply(before, socket);
                        continue;
                    }
                }
                output.pass(&message).await?;
                if ty == b'Z' {
                    is_idle.store(true, Ordering::SeqCst);
                    // What the client has sent meanwhile is answered there, too.
                    if let Some(back) = back.take().filter(|it| it.handled == counted.load(Ordering::SeqCst))
                    {
                        return Ok(back);
                    }
                }
            }
        };
        let stops = async {
            loop {
                match info.interrupt.wanted().await {
                    Stop::Cancel => {
                        cancel(cluster, client).await;
                        info.interrupt.finish();
                        info.interrupt.start(Watch::default());
                    }
                    stop => return Err(stopped(stop)),
                }
            }
        };
        let over = async {
            tokio::select! {
                () = cluster.leader_is_not(*node) => {
                    tokio::time::sleep(FAREWELL).await;
                }
                () = shutdown.cancelled() => {
                    while !is_idle.load(Ordering::SeqCst) {
                        tokio::time::sleep(IDLE_POLL).await;
                    }
                }
            }
            Err(shut_down())
        };
        let back = tokio::select! {
            biased;
            back = down => back,
            ended = up => ended,
            stopped = stops => stopped,
            over = over => over,
        };
        *sent = counted.load(Ordering::SeqCst);
        match back {
            Err(error) if error.state() == SqlState::ADMIN_SHUTDOWN && is_told.load(Ordering::SeqCst) => {
                Err(Error::new(SqlState::CONNECTION_FAILURE, "the session has ended on the leader"))
            }
            back => back,
        }
    }
}

/// Asks the leader to cancel what it runs for a client.
async fn cancel(cluster: &Cluster, client: &Client) {
    let Some(login) = &client.login else { return };
    let asker = Client { login: None, ..client.clone() };
    let Ok(Served::There(_, mut stream)) = cluster.place_session(&asker.encode()).await else { return };
    let mut request = Vec::with_capacity(16 + login.secret.len());
    request.extend_from_slice(&(12 + login.secret.len() as u32).to_be_bytes());
    request.extend_from_slice(&CANCEL_REQUEST.to_be_bytes());
    request.extend_from_slice(&login.pid.to_be_bytes());
    request.extend_from_slice(&login.secret);
    // As with any cancel request, nobody hears whether it came in time.
    let _ = stream.write_all(&request).await;
    let _ = stream.flush().await;
    let _ = stream.read_u8().await;
}

/// The length of the message that begins here, its head included.
fn message_bytes(buffer: &[u8]) -> usize {
    1 + buffer[1..HEAD_BYTES].iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Reads until so many bytes are there; false at the end of the connection.
async fn fill(read: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut, bytes: usize) -> Result<bool> {
    while buffer.len() < bytes {
        buffer.reserve(PIECE_BYTES);
        if read.read_buf(buffer).await.map_err(|_| lost())? == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a message is read as a whole before it goes on.
fn is_whole(ty: u8) -> bool {
    matches!(ty, CARRIED | b'Z' | b'S')
}

/// Passes a message on as it comes, however long it is.
async fn pass_rows(
    read: &mut (impl AsyncRead + Unpin),
    buffer: &mut BytesMut,
    output: &mut crate::wire::connection::Output,
    bytes: usize,
) -> Result<()> {
    let mut left = bytes;
    // All messages of this kind that are here already go together.
    while let Some(next) =
        buffer.get(left..left + HEAD_BYTES).filter(|next| !is_whole(next[0]) && next[0] != b'E')
    {
        left += message_bytes(next);
    }
    while left > 0 {
        if buffer.is_empty() && !fill(read, buffer, 1).await? {
            return Err(lost());
        }
        let here = left.min(buffer.len());
        output.pass(&buffer[..here]).await?;
        buffer.advance(here);
        left -= here;
    }
    Ok(())
}

/// 57P01: what ran on the leader has ended with it.
fn lost() -> Error {
    Error::new(SqlState::ADMIN_SHUTDOWN, "terminating connection: the leader of the cluster has gone")
}
