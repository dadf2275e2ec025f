//! The connection of a follower's session to its counterpart on the leader: relays messages both ways until the session comes back.
//!
//! Messages that arrive together are sent in one write, because each write costs a system call here and a wake-up on the other
//! node.

use super::Shared;
use super::bypass::{Note, Withholder};
use super::carried::Carried;
use super::guard::{Watch, shut_down, stopped};
use super::prepared::Statements;
use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use quiver_backends::{SessionInfo, Stop};
use quiver_base::{Error, NodeId, Result, SqlState};
use quiver_cluster::{Cluster, ParcelKeeper, Served};
use quiver_rpc::Stream;
use quiver_wire::backend;
use quiver_wire::client::Client;
use quiver_wire::connection::{Connection, FLUSH_BYTES, Output};
use quiver_wire::frontend::{BYPASS, CARRIED};
use quiver_wire::keepalive::Limits;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

/// A message's type and length.
pub(super) const HEAD_BYTES: usize = 5;
const PIECE_BYTES: usize = 64 << 10;
/// How long a former leader has to tell its sessions that it stopped serving. A vanished leader is not awaited longer.
const FAREWELL: Duration = Duration::from_secs(1);
/// The interval between checks for an idle session.
const IDLE_POLL: Duration = Duration::from_millis(20);
const CANCEL_REQUEST: u32 = 80_877_102;

/// The connection to the corresponding session on the leader.
#[derive(Debug)]
pub(super) struct Upstream {
    node: NodeId,
    read: ReadHalf<Stream>,
    write: WriteHalf<Stream>,
    buffer: BytesMut,
    /// The number of client messages sent to the leader.
    sent: u64,
    /// Set if this node may withhold vectors from that leader.
    keeper: Option<ParcelKeeper>,
}

/// The parts of a session that a relay needs.
pub(super) struct Relayed<'a> {
    pub(super) shared: &'a Shared,
    pub(super) info: &'a SessionInfo,
    pub(super) statements: &'a Statements,
    pub(super) client: &'a Client,
}

impl Upstream {
    /// Opens a session on the leader. Returns `None` if this node is the leader.
    pub(super) async fn connect(cluster: &Cluster, client: &Client) -> Result<Option<Upstream>> {
        let Served::There(node, stream) = cluster.router().route_session(&client.encode()).await? else {
            return Ok(None);
        };
        let (read, write) = tokio::io::split(stream);
        let mut upstream = Upstream { node, read, write, buffer: BytesMut::new(), sent: 0, keeper: None };
        // The leader responds with ReadyForQuery or an error.
        loop {
            let Some(ty) = upstream.message_type().await? else { return Err(lost()) };
            let whole = upstream.whole_message().await?;
            match ty {
                b'Z' => return Ok(Some(upstream)),
                BYPASS if Note::decode(&whole[HEAD_BYTES..]).is_ok_and(|note| note.is_own_greeting()) => {
                    upstream.announce(cluster).await?;
                }
                b'E' => return Err(backend::read_error(&whole[HEAD_BYTES..])),
                _ => {}
            }
        }
    }

    /// Tells the leader that this node withholds vectors, if it does.
    async fn announce(&mut self, cluster: &Cluster) -> Result<()> {
        self.keeper = cluster.bypass().parcel_keeper();
        let Some(keeper) = &self.keeper else { return Ok(()) };
        let mut message = Vec::new();
        Note::Gateway { node: keeper.node }.write(&mut message);
        self.sent += 1;
        send(&mut self.write, &message).await
    }

    /// Whether the session on the leader is still open.
    pub(super) async fn is_open(&mut self, cluster: &Cluster) -> bool {
        let arrived = futures::poll!(std::pin::pin!(self.read.read_buf(&mut self.buffer)));
        // The leader sends nothing unprompted, except to end the session.
        arrived.is_pending() && cluster.leadership().is_led_by(self.node)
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

    /// Carries messages both ways until the session comes back. `batch` has so many `messages` of the client, and goes before `first`.
    pub(super) async fn relay(
        &mut self,
        session: Relayed<'_>,
        conn: &mut Connection,
        mut batch: Vec<u8>,
        messages: u64,
        first: Bytes,
    ) -> Result<Carried> {
        let Upstream { node, read, write, buffer, sent, keeper } = self;
        let Relayed { shared: Shared { cluster, shutdown, .. }, info, statements, client } = session;
        let (socket, input, output) = (conn.socket, &mut conn.input, &mut conn.output);
        let counted = AtomicU64::new(*sent + messages);
        let is_idle = AtomicBool::new(false);
        // Set for an error that no ReadyForQuery follows, which means that the leader's session has ended.
        let is_told = AtomicBool::new(false);
        let offered = Mutex::new(None);
        let up = async {
            let mut withholder = keeper.as_ref().map(|keeper| Withholder::new(keeper, &offered));
            let mut next = Some(first);
            while let Some(message) = next {
                // Update these before sending, so that the other direction does not consider the session idle.
                counted.fetch_add(1, Ordering::SeqCst);
                is_idle.store(false, Ordering::SeqCst);
                if let Some(withholder) = &mut withholder
                    && withholder.takes(&message)
                {
                    send(write, &batch).await?;
                    Box::pin(send_withheld(write, withholder, &counted)).await?;
                } else {
                    let is_long = message.len() > FLUSH_BYTES;
                    if is_long {
                        send(write, &batch).await?;
                    } else {
                        batch.extend_from_slice(&message);
                        counted.fetch_add(input.append_raw_messages(&mut batch), Ordering::SeqCst);
                    }
                    let messages: &[u8] = if is_long { &message } else { &batch };
                    if let Some(withholder) = &mut withholder {
                        withholder.note_forwarded(messages, counted.load(Ordering::SeqCst));
                    }
                    send(write, messages).await?;
                }
                batch.clear();
                drop(message);
                next = input.raw_message().await?;
            }
            Err::<Carried, _>(Error::new(SqlState::CONNECTION_FAILURE, "the client has disconnected"))
        };
        let down = async {
            let (mut limits, mut back, mut settings) = (Limits::default(), None::<Carried>, None);
            let mut answers = Answers { read, buffer, output, unsent: Vec::new() };
            loop {
                answers.fill(HEAD_BYTES).await?;
                let (ty, bytes) = (answers.buffer[0], message_bytes(answers.buffer));
                if ty == b'E' || ty == b'Z' {
                    is_told.store(ty == b'E', Ordering::SeqCst);
                }
                if ty == BYPASS {
                    answers.fill(bytes).await?;
                    if let Note::Copy(copy) = Note::decode(&answers.buffer[HEAD_BYTES..bytes])? {
                        *offered.lock() = Some(copy);
                    }
                    answers.buffer.advance(bytes);
                    continue;
                }
                if matches!(ty, CARRIED | b'S') {
                    answers.fill(bytes).await?;
                    let body = &answers.buffer[HEAD_BYTES..bytes];
                    let before = limits;
                    if ty == CARRIED {
                        let mut carried = Carried::decode(body)?;
                        // The leader reports each change once, even if the session then stays there for more messages.
                        statements.take_over(std::mem::take(&mut carried.prepared));
                        settings = carried.settings.take().or(settings);
                        back = Some(carried);
                        answers.buffer.advance(bytes);
                        continue;
                    }
                    if limits.learn(body)
                        && let Some(socket) = socket
                    {
                        limits.apply(before, socket);
                        answers.buffer.advance(bytes);
                        continue;
                    }
                }
                answers.pass(bytes).await?;
                if ty == b'Z' {
                    answers.flush().await?;
                    is_idle.store(true, Ordering::SeqCst);
                    // The session returns only after the leader has handled every message that the client sent meanwhile.
                    if let Some(back) = back.take().filter(|it| it.handled == counted.load(Ordering::SeqCst))
                    {
                        return Ok(Carried { settings, ..back });
                    }
                }
            }
        };
        let stops = async {
            loop {
                match info.interrupt.wanted().await {
                    Stop::Cancel => {
                        Box::pin(cancel(cluster, client)).await;
                        info.interrupt.finish();
                        info.interrupt.start(Watch::default());
                    }
                    stop => return Err(stopped(stop)),
                }
            }
        };
        let over = async {
            tokio::select! {
                () = cluster.leadership().leader_is_not(*node) => {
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

/// Relays the leader's responses to the client.
struct Answers<'a> {
    read: &'a mut ReadHalf<Stream>,
    buffer: &'a mut BytesMut,
    output: &'a mut Output,
    /// Output that is flushed before waiting for the leader.
    unsent: Vec<u8>,
}

impl Answers<'_> {
    /// Waits until the buffer holds `bytes` bytes.
    async fn fill(&mut self, bytes: usize) -> Result<()> {
        if self.buffer.len() >= bytes {
            return Ok(());
        }
        self.flush().await?;
        if fill(self.read, self.buffer, bytes).await? { Ok(()) } else { Err(lost()) }
    }

    /// Relays `bytes` bytes as they arrive, without buffering them all.
    async fn pass(&mut self, mut bytes: usize) -> Result<()> {
        while bytes > 0 {
            self.fill(1).await?;
            let here = bytes.min(self.buffer.len());
            self.unsent.extend_from_slice(&self.buffer[..here]);
            self.buffer.advance(here);
            bytes -= here;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<()> {
        if !self.unsent.is_empty() {
            self.output.pass(&self.unsent).await?;
            self.unsent.clear();
        }
        Ok(())
    }
}

/// Sends what becomes of the message that `withholder` has taken. `counted` includes that message, and ends up with those sent for it.
async fn send_withheld(
    write: &mut WriteHalf<Stream>,
    withholder: &mut Withholder<'_>,
    counted: &AtomicU64,
) -> Result<()> {
    loop {
        let outgoing = withholder.next().await;
        let count = counted.load(Ordering::SeqCst) + outgoing.count - u64::from(!outgoing.has_more);
        counted.store(count, Ordering::SeqCst);
        withholder.note_forwarded(&outgoing.bytes, count);
        send(write, &outgoing.bytes).await?;
        if !outgoing.has_more {
            return Ok(());
        }
    }
}

async fn send(write: &mut WriteHalf<Stream>, bytes: &[u8]) -> Result<()> {
    write.write_all(bytes).await.map_err(|_| lost())?;
    write.flush().await.map_err(|_| lost())
}

/// Asks the leader to cancel the client's running statement.
async fn cancel(cluster: &Cluster, client: &Client) {
    let Some(login) = &client.login else { return };
    let asker = Client { login: None, ..client.clone() };
    let Ok(Served::There(_, mut stream)) = cluster.router().route_session(&asker.encode()).await else {
        return;
    };
    let mut request = Vec::with_capacity(16 + login.secret.expose().len());
    request.extend_from_slice(&(12 + login.secret.expose().len() as u32).to_be_bytes());
    request.extend_from_slice(&CANCEL_REQUEST.to_be_bytes());
    request.extend_from_slice(&login.pid.to_be_bytes());
    request.extend_from_slice(login.secret.expose());
    // As with any cancel request, there is no response that says whether it took effect.
    let _ = stream.write_all(&request).await;
    let _ = stream.flush().await;
    let _ = stream.read_u8().await;
}

/// The length of the message at the start of `buffer`, including its header.
fn message_bytes(buffer: &[u8]) -> usize {
    1 + buffer[1..HEAD_BYTES].iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Reads until `buffer` holds `bytes` bytes. Returns false if the connection closes first.
async fn fill(read: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut, bytes: usize) -> Result<bool> {
    while buffer.len() < bytes {
        if buffer.capacity() - buffer.len() < PIECE_BYTES / 2 {
            buffer.reserve(PIECE_BYTES);
        }
        if read.read_buf(buffer).await.map_err(|_| lost())? == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The error for a lost connection to the leader (57P01), which ends the work that ran there.
fn lost() -> Error {
    Error::new(
        SqlState::ADMIN_SHUTDOWN,
        "terminating connection because the connection to the cluster's leader was lost",
    )
}
