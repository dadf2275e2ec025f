//! A connection to a server, over which statements and COPY run with values in their text form.

use crate::frontend::{Body, violation};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use postgres_protocol::IsNull;
use postgres_protocol::message::frontend;
use quiver_base::{Error, Result, SqlState};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// PostgreSQL's longest message.
const MESSAGE_BYTES_MAX: usize = 1 << 30;
/// The size of one read, and the amount of COPY data that is buffered before it is sent.
const BUFFER_BYTES: usize = 256 << 10;
const TEXT_OID: u32 = 25;

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// The values of a row; `None` is NULL.
pub type Row = Vec<Option<String>>;

/// The results of one or more statements.
#[derive(Debug, Default)]
pub struct Answer {
    /// The rows of all statements.
    pub rows: Vec<Row>,
    /// The number of rows that the last statement wrote or returned.
    pub count: u64,
}

/// The value of a parameter.
#[derive(Debug)]
pub enum Parameter<'a> {
    /// The text form of a value of any type, or NULL.
    Text(Option<&'a [u8]>),
    /// A value of type `text[]`.
    Texts(Vec<Option<&'a [u8]>>),
}

/// A connection to a server. After an error in a COPY or in `receive`, it must not be used any more.
pub struct Outgoing {
    socket: Box<dyn Socket>,
    input: BytesMut,
    pub(super) output: BytesMut,
    /// The server's major version.
    pub version: u32,
}

quiver_base::opaque_debug!(Outgoing);

impl Outgoing {
    pub(super) fn new(socket: Box<dyn Socket>) -> Outgoing {
        Outgoing { socket, input: BytesMut::new(), output: BytesMut::new(), version: 0 }
    }

    /// Wraps a socket whose session needs no authentication, and waits until the server is ready.
    pub async fn logged_in(socket: tokio::net::UnixStream) -> Result<Outgoing> {
        let mut connection = Outgoing::new(Box::new(socket));
        connection.finish().await.map(|_| connection)
    }

    /// Runs statements with the simple protocol.
    pub async fn query(&mut self, sql: &str) -> Result<Answer> {
        frontend::query(sql, &mut self.output).map_err(lost)?;
        self.finish().await
    }

    /// Runs one statement with parameters.
    pub async fn execute(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<Answer> {
        let formats = parameters.iter().map(|it| i16::from(matches!(it, Parameter::Texts(_))));
        let write = |parameter: &Parameter<'_>, out: &mut BytesMut| {
            match parameter {
                Parameter::Text(None) => return Ok(IsNull::Yes),
                Parameter::Text(Some(text)) => out.put_slice(text),
                Parameter::Texts(items) => {
                    [1, 1, TEXT_OID, items.len() as u32, 1].into_iter().for_each(|word| out.put_u32(word));
                    for item in items {
                        out.put_i32(item.map_or(-1, |item| item.len() as i32));
                        out.put_slice(item.unwrap_or_default());
                    }
                }
            }
            Ok(IsNull::No)
        };
        frontend::parse("", sql, [], &mut self.output).map_err(lost)?;
        frontend::bind("", "", formats, parameters, write, [], &mut self.output).map_err(|_| {
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "the parameters of a statement are too large")
        })?;
        frontend::execute("", 0, &mut self.output).map_err(lost)?;
        frontend::sync(&mut self.output);
        self.finish().await
    }

    /// Starts a COPY in either direction, or a replication stream.
    pub async fn start_copy(&mut self, sql: &str) -> Result<()> {
        frontend::query(sql, &mut self.output).map_err(lost)?;
        self.flush().await?;
        match self.receive().await? {
            (b'G' | b'H' | b'W', _) => Ok(()),
            _ => Err(violation("the server did not start a COPY")),
        }
    }

    /// Reads the next data of a COPY or a replication stream; `None` at its end. Dropping the future loses nothing.
    pub async fn copied(&mut self) -> Result<Option<Bytes>> {
        match self.receive().await? {
            (b'd', data) => Ok(Some(data)),
            _ => Ok(None),
        }
    }

    /// Sends data of a COPY or a stream. It may stay in the buffer until [`Outgoing::flush`].
    pub async fn copy(&mut self, data: &[u8]) -> Result<()> {
        frontend::CopyData::new(data).map_err(lost)?.write(&mut self.output);
        if self.output.len() < BUFFER_BYTES {
            return Ok(());
        }
        self.flush().await?;
        // Check for an error early: a server that has rejected a row discards the remaining data, which may be large.
        futures::FutureExt::now_or_never(self.receive()).transpose().map(drop)
    }

    /// Ends a COPY to the server.
    pub async fn end_copy(&mut self) -> Result<Answer> {
        frontend::copy_done(&mut self.output);
        self.finish().await
    }

    /// Sends what is buffered, and reads until the server is ready.
    pub async fn finish(&mut self) -> Result<Answer> {
        self.flush().await?;
        let (mut answer, mut failure) = (Answer::default(), None);
        loop {
            match self.next_message().await {
                Ok((b'Z', _)) => return failure.map_or(Ok(answer), Err),
                Ok((b'E', body)) => failure = failure.or(Some(error_of(body))),
                Ok((b'D', body)) => answer.rows.push(row_of(body).ok_or_else(|| violation("invalid row"))?),
                Ok((b'C', body)) => {
                    answer.count = Body::new(body)
                        .text()?
                        .rsplit(' ')
                        .next()
                        .and_then(|it| it.parse().ok())
                        .unwrap_or(0);
                }
                Ok(_) => {}
                Err(error) => return Err(failure.unwrap_or(error)),
            }
        }
    }

    /// Sends the buffered messages.
    pub async fn flush(&mut self) -> Result<()> {
        self.socket.write_all_buf(&mut self.output).await.map_err(lost)?;
        self.socket.flush().await.map_err(lost)
    }

    /// Reads the type and the body of the next message. An ErrorResponse is returned as an `Err`.
    pub(super) async fn receive(&mut self) -> Result<(u8, Bytes)> {
        match self.next_message().await? {
            (b'E', body) => Err(error_of(body)),
            message => Ok(message),
        }
    }

    /// Reads the next message, skipping asynchronous messages, which may arrive at any time.
    async fn next_message(&mut self) -> Result<(u8, Bytes)> {
        loop {
            let length = self.input.get(1..5).map_or(usize::MAX, |mut word| word.get_u32() as usize);
            if self.input.len() > 4 && !(4..=MESSAGE_BYTES_MAX).contains(&length) {
                return Err(violation("the server does not speak PostgreSQL's protocol"));
            }
            if self.input.len() <= length {
                self.input.reserve(if self.input.capacity() - self.input.len() < 8_192 {
                    BUFFER_BYTES
                } else {
                    0
                });
                if self.socket.read_buf(&mut self.input).await.map_err(lost)? == 0 {
                    return Err(Error::new(SqlState::CONNECTION_FAILURE, "the server closed the connection"));
                }
                continue;
            }
            let message = self.input.split_to(length + 1).freeze();
            match (message[0], message.slice(5..)) {
                (b'S', ref body) if let Some(version) = body.strip_prefix(b"server_version\0") => {
                    let digits = version.iter().take_while(|it| it.is_ascii_digit()).take(4);
                    self.version = digits.fold(0, |number, digit| number * 10 + u32::from(digit - b'0'));
                }
                (b'S' | b'N' | b'A' | b'K', _) => {}
                (kind, _) => return Ok((kind, message.slice(5..))),
            }
        }
    }
}

fn row_of(mut body: Bytes) -> Option<Row> {
    let count = body.try_get_u16().ok()?;
    let mut value = || match usize::try_from(body.try_get_i32().ok()?) {
        Ok(length) if length <= body.len() => String::from_utf8(body.split_to(length).into()).ok().map(Some),
        Ok(_) => None,
        Err(_) => Some(None),
    };
    (0..count).map(|_| value()).collect()
}

fn error_of(body: Bytes) -> Error {
    let field = |code: u8| {
        let found = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[code]));
        found.map(|text| String::from_utf8_lossy(text).into_owned())
    };
    let state = field(b'C').and_then(|code| SqlState::of_code(&code)).unwrap_or(SqlState::CONNECTION_FAILURE);
    let error = Error::new(state, field(b'M').unwrap_or_default());
    let error = field(b'D').into_iter().fold(error, Error::with_detail);
    field(b'H').into_iter().fold(error, Error::with_hint)
}

pub(super) fn lost(cause: std::io::Error) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, cause.to_string())
}
