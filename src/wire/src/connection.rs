//! A socket with its two buffers. Reading stops at a bound, so that a client cannot fill the memory by not waiting for answers;
//! writing waits for the client.

use super::backend;
use super::client::{Client, Login};
use super::frontend::{self, Message, violation};
use super::keepalive::{self, Limits};
use super::recode;
use super::socket::{self, Reader, Writer};
use super::tls::Tls;
use bytes::{Buf, Bytes, BytesMut};
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState};
use quiver_rpc::Stream;
use quiver_types::encoding::Encoding;
use socket2::SockRef;
use std::io::Read;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

/// A message's type and length.
const HEAD_BYTES: usize = 5;
/// What is sent once the output has grown to it.
pub const FLUSH_BYTES: usize = 64 * 1024;
/// How far ahead of a running statement input is read.
const READ_AHEAD_BYTES: usize = 64 * 1024;
/// What is taken at once of what has arrived: a query's vector of some hundred dimensions, too.
const PIECE_BYTES: usize = 4 * 1024;
/// The output buffer is given back to the allocator past this.
const KEEP_BYTES_MAX: usize = 1024 * 1024;

/// What a connection's buffers take without being counted against the memory limit: twice this is what 1,000 connections have beside it.
const UNCOUNTED_BYTES: usize = 256 * 1024;
/// A long message is there once as it came and once as what is made of it.
const COPIES: usize = 2;

/// How long an ended connection waits for a client that does not read.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// A client's connection.
#[derive(Debug)]
pub struct Connection {
    /// From the client.
    pub input: Input,
    /// To the client.
    pub output: Output,
    /// The client's address.
    pub peer: SocketAddr,
    /// The address to which the client has connected, which may be that of another node.
    pub server: Option<SocketAddr>,
    /// How it is encrypted.
    pub encryption: Option<Encryption>,
    /// What SCRAM can bind a login to.
    pub end_point: Option<Vec<u8>>,
    /// Another node has passed it on.
    pub is_passed: bool,
    /// That node has let the client in, and serves it as far as it reads.
    pub login: Option<Login>,
    /// The client's own socket; another node has that of one it has passed on.
    pub socket: Option<RawFd>,
    /// The socket that it comes by, of whomever: once it is closed nobody waits for answers.
    pub comes_by: RawFd,
}

/// An encrypted connection's properties, as pg_stat_ssl shows them.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// `TLSv1.3`.
    pub version: String,
    /// The cipher suite.
    pub cipher: String,
}

impl Encryption {
    /// The properties that a completed handshake has agreed on.
    pub fn of(session: &rustls::ServerConnection) -> Encryption {
        let version = session.protocol_version().map(|version| format!("{version:?}").replace('_', "."));
        let suite = session.negotiated_cipher_suite();
        let cipher = suite.map(|suite| format!("{:?}", suite.suite()).replace("TLS13_", "TLS_"));
        Encryption { version: version.unwrap_or_default(), cipher: cipher.unwrap_or_default() }
    }
}

impl Connection {
    /// Takes a socket. Long messages are counted against the limit that `memory` draws from.
    pub fn new(
        stream: TcpStream,
        peer: SocketAddr,
        message_bytes_max: usize,
        memory: &Arc<MemoryBudget>,
    ) -> Connection {
        let client =
            Client { peer, server: stream.local_addr().ok(), encryption: None, end_point: None, login: None };
        let socket = stream.as_raw_fd();
        keepalive::enable(socket);
        let conn = Connection::of(socket::plain(stream), client, socket, message_bytes_max, memory);
        Connection { socket: Some(socket), ..conn }
    }

    /// Takes a client's connection that another node has passed on.
    pub fn passed(
        stream: Stream,
        client: Client,
        message_bytes_max: usize,
        memory: &Arc<MemoryBudget>,
    ) -> Connection {
        let socket = match &stream {
            Stream::Plain(stream) => stream.as_raw_fd(),
            Stream::Tls(stream) => stream.get_ref().0.as_raw_fd(),
        };
        let halves = match stream {
            Stream::Plain(stream) => socket::plain(stream),
            Stream::Tls(stream) => socket::encrypted(*stream),
        };
        Connection { is_passed: true, ..Connection::of(halves, client, socket, message_bytes_max, memory) }
    }

    /// Takes a connection that this process has opened on behalf of a client, who still has to log in.
    pub fn local(
        stream: UnixStream,
        client: Client,
        message_bytes_max: usize,
        memory: &Arc<MemoryBudget>,
    ) -> Connection {
        let socket = stream.as_raw_fd();
        Connection::of(socket::local(stream), client, socket, message_bytes_max, memory)
    }

    fn of(
        (read, write): (Reader, Writer),
        client: Client,
        comes_by: RawFd,
        message_bytes_max: usize,
        memory: &Arc<MemoryBudget>,
    ) -> Connection {
        let (buffer, refused) = Default::default();
        Connection {
            input: Input {
                half: read,
                buffer,
                message_bytes_max,
                memory: memory.empty(),
                refused,
                encoding: None,
                is_forwarded: client.login.is_some(),
                taken: 0,
                last: None,
                keeps_last: false,
                has_read: false,
            },
            output: Output {
                half: write,
                buffer: Vec::new(),
                memory: memory.empty(),
                encoding: None,
                converted: 0,
                flushes: 0,
            },
            peer: client.peer,
            server: client.server,
            encryption: client.encryption,
            end_point: client.end_point,
            is_passed: false,
            login: client.login,
            socket: None,
            comes_by,
        }
    }

    /// Changes how long the system waits for a client that has vanished. The node that has its socket reads of it in what is reported.
    pub fn limit(&mut self, before: Limits, limits: Limits) {
        if let Some(socket) = self.socket {
            return limits.apply(before, socket);
        }
        for (place, name) in keepalive::NAMES.iter().enumerate() {
            if limits.0[place] != before.0[place] {
                backend::parameter_status(&mut self.output.buffer, name, &limits.0[place].to_string());
            }
        }
    }

    /// Goes on in another encoding, both ways.
    pub fn set_encoding(&mut self, encoding: Option<&'static Encoding>) {
        if let Some(former) = self.output.encoding {
            recode::messages(former, &mut self.output.buffer, self.output.converted);
        }
        self.output.converted = self.output.buffer.len();
        (self.input.encoding, self.output.encoding) = (encoding, encoding);
    }

    /// What another node would have to know.
    pub fn client(&self) -> Client {
        let (encryption, end_point) = (self.encryption.clone(), self.end_point.clone());
        Client { peer: self.peer, server: self.server, encryption, end_point, login: None }
    }

    /// Goes on encrypted. A client that was not told to begin its handshake, but did so by itself, must have asked for this protocol.
    pub async fn encrypt(&mut self, tls: &Tls, is_direct: bool) -> Result<()> {
        let reader = std::mem::replace(&mut self.input.half, Reader::Gone);
        let writer = std::mem::replace(&mut self.output.half, Writer::Gone);
        let plain = socket::reunite(reader, writer).ok_or_else(|| violation("already encrypted"))?;
        let stream = tls.acceptor.accept(plain).await.map_err(|error| {
            Error::new(SqlState::CONNECTION_FAILURE, format!("could not accept SSL connection: {error}"))
        })?;
        let (_, session) = stream.get_ref();
        if is_direct && session.alpn_protocol().is_none() {
            return Err(violation(
                "received direct SSL connection request without ALPN protocol negotiation extension",
            ));
        }
        self.encryption = Some(Encryption::of(session));
        self.end_point.clone_from(&tls.end_point);
        (self.input.half, self.output.half) = socket::encrypted(stream.into());
        Ok(())
    }
}

/// The reading side.
#[derive(Debug)]
pub struct Input {
    /// The reading half of the socket.
    pub half: Reader,
    buffer: BytesMut,
    message_bytes_max: usize,
    /// For the long message that is being read, or that was read last.
    memory: Reservation,
    refused: Option<Refused>,
    /// What the client writes in, if that is not UTF-8.
    encoding: Option<&'static Encoding>,
    /// The other side is a node of the cluster, which may send what no client may.
    pub is_forwarded: bool,
    /// Messages of the client that were taken so far.
    pub taken: u64,
    /// The last one as it came, on a node that may have to pass it on.
    last: Option<Bytes>,
    /// Whether the bytes of the last message are retained.
    pub keeps_last: bool,
    /// Set by each read from the socket. The session clears it when it notes the time of a message.
    pub has_read: bool,
}

/// A message that there is no memory for. It is read to its end, so that the next one can be.
#[derive(Debug)]
struct Refused {
    ty: u8,
    /// Bytes of it that are still to come.
    left: usize,
    error: Error,
}

impl Input {
    /// The next message; `None` at the end of the connection. Dropping the future loses nothing. An `Err` is fatal: where the next
    /// message begins is not known.
    pub async fn message(&mut self) -> Result<Option<Message>> {
        self.forget_last();
        if self.refused.is_none() {
            if !self.fill(HEAD_BYTES).await? {
                return Ok(None);
            }
            let bytes = self.message_bytes()?;
            match self.fill(bytes).await {
                Ok(true) => return Ok(Some(self.take_message(bytes))),
                Ok(false) => return Ok(None),
                Err(error) if error.state() == SqlState::OUT_OF_MEMORY => {
                    self.refused = Some(Refused { ty: self.buffer[0], left: bytes, error });
                }
                Err(error) => return Err(error),
            }
        }
        self.skip_refused().await
    }

    /// [`Self::message`] if it has been read already: those of a pipeline arrive together.
    pub fn message_at_hand(&mut self) -> Result<Option<Message>> {
        self.forget_last();
        if self.buffer.len() < HEAD_BYTES || self.refused.is_some() {
            return Ok(None);
        }
        let bytes = self.message_bytes()?;
        Ok((self.buffer.len() >= bytes).then(|| self.take_message(bytes)))
    }

    /// The last message has been handled when the next is asked for: its memory is free, but for what has been read of the next.
    fn forget_last(&mut self) {
        if self.memory.bytes() > 0 {
            let needed = match self.buffer.capacity() {
                bytes if bytes > UNCOUNTED_BYTES => bytes * COPIES,
                _ => 0,
            };
            self.memory.shrink(self.memory.bytes().saturating_sub(needed));
        }
    }

    /// Reads past a message that was refused, and gives the error in its place.
    async fn skip_refused(&mut self) -> Result<Option<Message>> {
        while let Some(refused) = &mut self.refused {
            let here = refused.left.min(self.buffer.len());
            refused.left -= here;
            if refused.left > 0 {
                self.buffer = BytesMut::with_capacity(FLUSH_BYTES);
                self.memory.shrink(usize::MAX);
                if self.half.read_buf(&mut self.buffer).await.map_err(lost)? == 0 {
                    return Ok(None);
                }
                continue;
            }
            self.buffer.advance(here);
            if let Some(Refused { ty, error, .. }) = self.refused.take() {
                return Ok(Some(Message::Malformed { ty, error }));
            }
        }
        Ok(None)
    }

    /// How long the message is that begins here, its head included.
    fn message_bytes(&self) -> Result<usize> {
        let ty = self.buffer[0];
        if !(frontend::is_known(ty)
            || self.is_forwarded && matches!(ty, frontend::CARRIED | frontend::BYPASS))
        {
            return Err(violation(format!("invalid frontend message type {ty}")));
        }
        let limit =
            if frontend::may_be_long(ty) { self.message_bytes_max } else { frontend::SHORT_BYTES_MAX };
        Ok(1 + self.length_at(1, limit)?)
    }

    fn take_message(&mut self, bytes: usize) -> Message {
        let ty = self.buffer[0];
        let mut body = self.buffer.split_to(bytes).freeze();
        self.taken += u64::from(ty != frontend::CARRIED);
        self.last = self.keeps_last.then(|| body.clone());
        if bytes > UNCOUNTED_BYTES {
            // The rest would keep the memory of the whole.
            self.buffer = BytesMut::from(self.buffer.as_ref());
        }
        body.advance(HEAD_BYTES);
        frontend::decode(ty, body, self.encoding).unwrap_or_else(|error| Message::Malformed { ty, error })
    }

    /// The last message, as it came.
    pub fn last_message(&self) -> Bytes {
        self.last.clone().unwrap_or_default()
    }

    /// Has the last message read once more.
    pub fn repeat_last(&mut self) {
        let mut buffer = BytesMut::from(self.last_message().as_ref());
        buffer.extend_from_slice(&self.buffer);
        self.buffer = buffer;
    }

    /// The next message as it comes, for another node; `None` when the client leaves. Dropping the future loses nothing.
    pub async fn raw_message(&mut self) -> Result<Option<Bytes>> {
        self.forget_last();
        if !self.fill(HEAD_BYTES).await? {
            return Ok(None);
        }
        let bytes = self.message_bytes()?;
        let is_whole = self.fill(bytes).await?;
        Ok((is_whole && self.buffer[0] != b'X').then(|| self.buffer.split_to(bytes).freeze()))
    }

    /// Moves the messages that have arrived whole behind `batch`, for another node, while it is short. Returns how many.
    pub fn append_raw_messages(&mut self, batch: &mut Vec<u8>) -> u64 {
        let mut count = 0;
        // Terminate and malformed messages are left to `raw_message`.
        while self.buffer.len() >= HEAD_BYTES
            && self.buffer[0] != b'X'
            && let Ok(bytes) = self.message_bytes()
            && bytes <= self.buffer.len()
            && batch.len() + bytes <= FLUSH_BYTES
        {
            batch.extend_from_slice(&self.buffer[..bytes]);
            self.buffer.advance(bytes);
            count += 1;
        }
        count
    }

    /// The body of a startup packet, which has no type.
    pub async fn startup_packet(&mut self) -> Result<Option<Bytes>> {
        if !self.fill(4).await? {
            return Ok(None);
        }
        let length = self.length_at(0, frontend::SHORT_BYTES_MAX)?;
        if length < 8 {
            return Err(violation("invalid length of startup packet"));
        }
        if !self.fill(length).await? {
            return Ok(None);
        }
        Ok(Some(self.buffer.split_to(length).freeze().slice(4..)))
    }

    /// Whether the first thing that the client sends is a TLS handshake, before any packet.
    pub async fn begins_with_handshake(&mut self) -> Result<bool> {
        const HANDSHAKE: u8 = 0x16;
        let Reader::Plain(half) = &mut self.half else { return Ok(false) };
        let mut first = [0];
        Ok(self.buffer.is_empty() && half.peek(&mut first).await.map_err(lost)? == 1 && first[0] == HANDSHAKE)
    }

    /// Whether bytes are waiting: after a refused SSLRequest they would have been sent without encryption on purpose or by an attacker.
    pub fn has_unread(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// What was read beyond the last packet.
    pub fn take_unread(&mut self) -> Bytes {
        self.buffer.split().freeze()
    }

    fn length_at(&self, at: usize, limit: usize) -> Result<usize> {
        let length = self.buffer[at..at + 4].try_into().map(u32::from_be_bytes).unwrap_or(0) as usize;
        if length < 4 {
            return Err(violation("invalid message length"));
        }
        if length > limit {
            return Err(violation("invalid message length").with_detail(format!(
                "A message of {length} bytes is longer than the {limit} bytes that are accepted."
            )));
        }
        Ok(length)
    }

    /// Reads until so many bytes are there; false if the connection ends before.
    async fn fill(&mut self, bytes: usize) -> Result<bool> {
        while self.buffer.len() < bytes {
            // Room grows with what has arrived, not with what a length word promises.
            let room = (bytes - self.buffer.len()).clamp(8 * 1024, self.buffer.len().max(FLUSH_BYTES));
            let needed = (self.buffer.len() + room) * COPIES;
            if needed > UNCOUNTED_BYTES * COPIES && needed > self.memory.bytes() {
                self.memory.try_grow("a message from a client", needed - self.memory.bytes())?;
            }
            self.buffer.reserve(room);
            self.has_read = true;
            if self.half.read_buf(&mut self.buffer).await.map_err(lost)? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Takes what has arrived without waiting, as far as the bound, where the socket is not encrypted. Whether there was anything; an end or an
    /// error shows when the next message is waited for.
    pub fn take_arrived(&mut self) -> bool {
        let Reader::Plain(half) = &self.half else { return false };
        // Asked directly: the runtime asks only sockets that it was told of, which it hears when the thread sleeps.
        let socket = SockRef::from(half.as_ref());
        let before = self.buffer.len();
        let mut piece = [0; PIECE_BYTES];
        while self.buffer.len() < READ_AHEAD_BYTES {
            let Ok(bytes @ 1..) = (&*socket).read(&mut piece) else { break };
            if self.buffer.len() == before {
                self.buffer.reserve(2 * PIECE_BYTES);
            }
            self.buffer.extend_from_slice(&piece[..bytes]);
            self.has_read = true;
            if bytes < PIECE_BYTES {
                break;
            }
        }
        self.buffer.len() > before
    }

    /// Returns when the client has gone. Meanwhile reads ahead as far as the bound.
    pub async fn disconnected(&mut self) {
        loop {
            if self.buffer.len() >= READ_AHEAD_BYTES {
                // Nothing more is read until the statement ends, so the end of the connection shows when something is sent.
                std::future::pending::<()>().await;
            }
            self.buffer.reserve(8 * 1024);
            match self.half.read_buf(&mut self.buffer).await {
                Ok(0) | Err(_) => return,
                Ok(_) => self.has_read = true,
            }
        }
    }
}

/// The writing side.
#[derive(Debug)]
pub struct Output {
    /// The writing half of the socket.
    pub half: Writer,
    /// Messages that are to be sent.
    pub buffer: Vec<u8>,
    /// For a long one.
    memory: Reservation,
    /// What the client reads, if that is not UTF-8. Rows are written in it; what goes with them is converted as it leaves.
    pub encoding: Option<&'static Encoding>,
    /// So many bytes of the buffer are as they are to be sent.
    converted: usize,
    /// How often something was sent.
    pub flushes: u64,
}

impl Output {
    /// Discards what was written after the buffer had this length.
    pub fn truncate(&mut self, length: usize) {
        self.buffer.truncate(length);
        self.converted = self.converted.min(length);
    }

    /// Sends what has been written.
    pub async fn flush(&mut self) -> Result<()> {
        if !self.buffer.is_empty() {
            self.flushes += 1;
            if let Some(encoding) = self.encoding {
                recode::messages(encoding, &mut self.buffer, self.converted);
            }
            self.converted = 0;
            let sent = match self.half.write_all(&self.buffer).await {
                // Encrypted records may wait in a buffer of their own.
                Ok(()) => self.half.flush().await.map_err(lost),
                Err(error) => Err(lost(error)),
            };
            self.buffer.clear();
            if self.buffer.capacity() > KEEP_BYTES_MAX {
                self.buffer = Vec::new();
            }
            self.memory.shrink(usize::MAX);
            sent?;
        }
        Ok(())
    }

    /// Counts what has been written against the memory limit, once it is much: 53200 if there is none for it.
    pub fn count(&mut self) -> Result<()> {
        let (needed, held) = (self.buffer.capacity(), self.memory.bytes());
        if needed > KEEP_BYTES_MAX && needed > held {
            self.memory.try_grow("a row for a client", needed - held)?;
        }
        Ok(())
    }

    /// Sends bytes as another node has written them.
    pub async fn pass(&mut self, bytes: &[u8]) -> Result<()> {
        self.half.write_all(bytes).await.map_err(lost)?;
        self.half.flush().await.map_err(lost)
    }

    /// Sends what has been written once it is enough to be worth it.
    pub async fn flush_if_full(&mut self) -> Result<()> {
        if self.buffer.len() >= FLUSH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Says goodbye, as TLS wants it, so that the client can tell an end from a cut. It may be gone already.
    pub async fn close(&mut self) {
        if matches!(self.half, Writer::Tls(_)) {
            let _ = tokio::time::timeout(CLOSE_WAIT, self.half.shutdown()).await;
        }
    }

    /// One byte that is no message: the answer to SSLRequest.
    pub async fn byte(&mut self, byte: u8) -> Result<()> {
        self.buffer.push(byte);
        self.flush().await
    }
}

/// 08006: nobody is left to tell.
fn lost(error: std::io::Error) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("connection to client lost: {error}"))
}
