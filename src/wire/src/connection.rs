//! A client's socket with its input and output buffers. Read-ahead is bounded, so a client cannot exhaust memory by sending
//! requests without waiting for responses. Writes wait until the client reads.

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

/// The size of a message's header: its type and length.
const HEAD_BYTES: usize = 5;
/// The size at which buffered output is sent.
pub const FLUSH_BYTES: usize = 64 * 1024;
/// How far ahead of a running statement input is read.
const READ_AHEAD_BYTES: usize = 64 * 1024;
/// The size of one non-blocking read. It is large enough for a query with a vector of a few hundred dimensions.
const PIECE_BYTES: usize = 4 * 1024;
/// An output buffer larger than this is freed after it has been sent.
const KEEP_BYTES_MAX: usize = 1024 * 1024;

/// The input buffer size up to which no memory is counted against the limit. Each connection may use twice this uncounted.
const UNCOUNTED_BYTES: usize = 256 * 1024;
/// A long message is in memory twice: as it was received and in decoded form.
const COPIES: usize = 2;

/// How long closing a connection waits for a client that does not read.
const CLOSE_WAIT: Duration = Duration::from_secs(1);

/// A client's connection.
#[derive(Debug)]
pub struct Connection {
    /// The reading side.
    pub input: Input,
    /// The writing side.
    pub output: Output,
    /// The client's address.
    pub peer: SocketAddr,
    /// The address to which the client has connected, which may be that of another node.
    pub server: Option<SocketAddr>,
    /// The TLS parameters, if the connection is encrypted.
    pub encryption: Option<Encryption>,
    /// The hash of the server's certificate, for SCRAM channel binding.
    pub end_point: Option<Vec<u8>>,
    /// Whether another node has forwarded the connection.
    pub is_passed: bool,
    /// The client's login, if the forwarding node has authenticated the client and serves its reads itself.
    pub login: Option<Login>,
    /// The client's own TCP socket. `None` if the connection is forwarded or local.
    pub socket: Option<RawFd>,
    /// The socket on which messages arrive, from the client or from another node. Once it is closed, no one awaits responses.
    pub comes_by: RawFd,
}

/// An encrypted connection's properties, as pg_stat_ssl shows them.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// The protocol version, such as `TLSv1.3`.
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
    /// Wraps a client's socket. Long messages are counted against the limit that `memory` draws from.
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

    /// Wraps a client's connection that another node has forwarded.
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

    /// Wraps a connection that this process has opened on behalf of a client that still has to log in.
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

    /// Changes the TCP keepalive and timeout settings. If another node has the client's socket, the changes are reported in
    /// ParameterStatus messages, which that node applies.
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

    /// Switches to another client encoding, in both directions.
    pub fn set_encoding(&mut self, encoding: Option<&'static Encoding>) {
        if let Some(former) = self.output.encoding {
            recode::messages(former, &mut self.output.buffer, self.output.converted);
        }
        self.output.converted = self.output.buffer.len();
        (self.input.encoding, self.output.encoding) = (encoding, encoding);
    }

    /// The information that another node needs to take over this connection.
    pub fn client(&self) -> Client {
        let (encryption, end_point) = (self.encryption.clone(), self.end_point.clone());
        Client { peer: self.peer, server: self.server, encryption, end_point, login: None }
    }

    /// Performs the TLS handshake. A client that starts it directly, without an SSLRequest, must select the protocol by ALPN.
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
    /// The memory for the long message that is being read, or that was read last.
    memory: Reservation,
    refused: Option<Refused>,
    /// The client's encoding, if it is not UTF-8.
    encoding: Option<&'static Encoding>,
    /// Whether the peer is a node of the cluster, which may send message types that clients may not.
    pub is_forwarded: bool,
    /// The number of the client's messages that have been decoded so far.
    pub taken: u64,
    /// The raw bytes of the last message, on a node that may have to forward it.
    last: Option<Bytes>,
    /// Whether the bytes of the last message are retained.
    pub keeps_last: bool,
    /// Set by each read from the socket. The session clears it when it notes the time of a message.
    pub has_read: bool,
}

/// A message that was refused for lack of memory. It is skipped to its end, so that the next message can be read.
#[derive(Debug)]
struct Refused {
    ty: u8,
    /// The number of bytes that remain to be skipped.
    left: usize,
    error: Error,
}

impl Input {
    /// Reads the next message; `None` at the end of the connection. Dropping the future loses nothing. An `Err` is fatal, because
    /// the start of the next message is then unknown.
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

    /// Like [`Self::message`], but only returns a message that is already buffered, as those of a pipeline usually are.
    pub fn message_at_hand(&mut self) -> Result<Option<Message>> {
        self.forget_last();
        if self.buffer.len() < HEAD_BYTES || self.refused.is_some() {
            return Ok(None);
        }
        let bytes = self.message_bytes()?;
        Ok((self.buffer.len() >= bytes).then(|| self.take_message(bytes)))
    }

    /// Releases the memory of the last message, which has been handled once the next is requested. Buffered input stays counted.
    fn forget_last(&mut self) {
        if self.memory.bytes() > 0 {
            let needed = match self.buffer.capacity() {
                bytes if bytes > UNCOUNTED_BYTES => bytes * COPIES,
                _ => 0,
            };
            self.memory.shrink(self.memory.bytes().saturating_sub(needed));
        }
    }

    /// Skips the rest of a refused message, and returns its error as a malformed message.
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

    /// The length of the first message in the buffer, including its header.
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
            // Copy the remaining input, which would otherwise keep the whole allocation alive.
            self.buffer = BytesMut::from(self.buffer.as_ref());
        }
        body.advance(HEAD_BYTES);
        frontend::decode(ty, body, self.encoding).unwrap_or_else(|error| Message::Malformed { ty, error })
    }

    /// The raw bytes of the last message.
    pub fn last_message(&self) -> Bytes {
        self.last.clone().unwrap_or_default()
    }

    /// Puts the last message back, so that it is read again.
    pub fn repeat_last(&mut self) {
        let mut buffer = BytesMut::from(self.last_message().as_ref());
        buffer.extend_from_slice(&self.buffer);
        self.buffer = buffer;
    }

    /// Reads the next message undecoded, for forwarding; `None` when the client leaves. Dropping the future loses nothing.
    pub async fn raw_message(&mut self) -> Result<Option<Bytes>> {
        self.forget_last();
        if !self.fill(HEAD_BYTES).await? {
            return Ok(None);
        }
        let bytes = self.message_bytes()?;
        let is_whole = self.fill(bytes).await?;
        Ok((is_whole && self.buffer[0] != b'X').then(|| self.buffer.split_to(bytes).freeze()))
    }

    /// Moves complete buffered messages to the end of `batch` for forwarding, up to a size limit. Returns their number.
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

    /// Whether unread input is buffered. Unencrypted data after an SSLRequest comes from a faulty client or from an attacker.
    pub fn has_unread(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Removes and returns the input that was read beyond the last packet.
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

    /// Reads until the buffer holds at least `bytes` bytes. Returns false if the connection ends first.
    async fn fill(&mut self, bytes: usize) -> Result<bool> {
        while self.buffer.len() < bytes {
            // The buffer grows with the data that has arrived, not with the length that the client claims.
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

    /// Reads the available input of an unencrypted socket without waiting, up to the read-ahead limit. Returns whether there was
    /// any. The end of the connection or an error is reported by the next wait for a message.
    pub fn take_arrived(&mut self) -> bool {
        let Reader::Plain(half) = &self.half else { return false };
        // Bypass the runtime: it reads only sockets that it knows to be ready, and it polls for that when the thread sleeps.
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

    /// Returns when the client has disconnected. Meanwhile it reads ahead, up to the limit.
    pub async fn disconnected(&mut self) {
        loop {
            if self.buffer.len() >= READ_AHEAD_BYTES {
                // Nothing more is read until the statement ends, so only a write can detect the end of the connection.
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
    /// The memory reserved for a large buffer.
    memory: Reservation,
    /// The client's encoding, if it is not UTF-8. Rows are written in it; other messages are converted when they are sent.
    pub encoding: Option<&'static Encoding>,
    /// The number of bytes at the start of the buffer that need no further conversion.
    converted: usize,
    /// The number of times that the buffer has been sent.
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

    /// Counts a large buffer against the memory limit. Fails with 53200 if there is not enough memory.
    pub fn count(&mut self) -> Result<()> {
        let (needed, held) = (self.buffer.capacity(), self.memory.bytes());
        if needed > KEEP_BYTES_MAX && needed > held {
            self.memory.try_grow("a row for a client", needed - held)?;
        }
        Ok(())
    }

    /// Sends bytes from another node unchanged.
    pub async fn pass(&mut self, bytes: &[u8]) -> Result<()> {
        self.half.write_all(bytes).await.map_err(lost)?;
        self.half.flush().await.map_err(lost)
    }

    /// Sends the buffer if it has reached `FLUSH_BYTES`.
    pub async fn flush_if_full(&mut self) -> Result<()> {
        if self.buffer.len() >= FLUSH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Sends TLS's close notification, so that the client can tell a clean end from a broken connection. Errors are ignored.
    pub async fn close(&mut self) {
        if matches!(self.half, Writer::Tls(_)) {
            let _ = tokio::time::timeout(CLOSE_WAIT, self.half.shutdown()).await;
        }
    }

    /// Sends a single byte without a message header, as the response to SSLRequest requires.
    pub async fn byte(&mut self, byte: u8) -> Result<()> {
        self.buffer.push(byte);
        self.flush().await
    }
}

/// The 08006 error for a lost connection, which can no longer be reported to the client.
fn lost(error: std::io::Error) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("connection to client lost: {error}"))
}
