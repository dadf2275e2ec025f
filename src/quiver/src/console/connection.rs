//! A PostgreSQL connection of the console, which translates the server's messages into lines of JSON as they arrive.
//!
//! A line that is an array is a row, with each value as text or null. Any other line is an object with one key: `columns`,
//! `complete`, `notice`, `error`, or finally `ready` with the transaction status. Without `ready`, the connection has ended.

use super::report::Report;
use bytes::{Bytes, BytesMut};
use postgres_protocol::IsNull;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::backend::{Header, Message};
use postgres_protocol::message::frontend;
use quiver_base::{Secret, SqlState};
use quiver_sql::{Gateway, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::borrow::Cow;
use std::fmt::Write;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio_postgres::fallible_iterator::FallibleIterator;

/// How much is read from the server at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The longest row. The console's copies of a row do not count against the memory limit.
const ROW_BYTES_MAX: i32 = 16 << 20;
/// How long a statement waits for a browser that has stopped reading its result.
const STALL_MAX: Duration = Duration::from_secs(300);

/// The contents of the login form.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Credentials {
    pub(super) user: String,
    database: String,
    #[serde(default)]
    password: Secret<String>,
}

/// The process id and the secret with which a connection's statement is cancelled.
pub(super) type CancelKey = Secret<(i32, i32)>;

/// A connection that has logged in. Dropping it ends its statement and rolls its transaction back.
pub(super) struct Connection {
    stream: UnixStream,
    input: BytesMut,
    pub(super) cancel_key: CancelKey,
    /// Whether the server's rules have asked for the password.
    pub(super) has_proven_password: bool,
}

impl Connection {
    /// Connects and logs in. The server limits how long this takes.
    pub(super) async fn open(
        gateway: &Gateway,
        visitor: &Visitor,
        credentials: &Credentials,
        application_name: &str,
    ) -> Result<Connection, Report> {
        let mut output = BytesMut::new();
        let parameters = [
            ("user", credentials.user.as_str()),
            ("database", credentials.database.as_str()),
            ("application_name", application_name),
            ("client_encoding", "UTF8"),
        ];
        frontend::startup_message(parameters, &mut output).map_err(invalid_text)?;
        let mut connection = Connection {
            stream: gateway.connect(visitor).await?,
            input: BytesMut::new(),
            cancel_key: CancelKey::default(),
            has_proven_password: false,
        };
        let mut scram =
            ScramSha256::new(credentials.password.expose().as_bytes(), ChannelBinding::unsupported());
        loop {
            connection.stream.write_all_buf(&mut output).await?;
            match connection.buffered_message()? {
                None => connection.read().await?,
                Some(Message::AuthenticationSasl(_)) => {
                    frontend::sasl_initial_response(SCRAM_SHA_256, scram.message(), &mut output)?;
                }
                Some(Message::AuthenticationSaslContinue(body)) => {
                    // Hashing a password is slow on purpose.
                    let hashed =
                        tokio::task::spawn_blocking(move || scram.update(body.data()).map(|()| scram));
                    scram = hashed.await.map_err(io::Error::other)??;
                    frontend::sasl_response(scram.message(), &mut output)?;
                }
                Some(Message::AuthenticationSaslFinal(body)) => {
                    scram.finish(body.data())?;
                    connection.has_proven_password = true;
                }
                Some(Message::BackendKeyData(key)) => {
                    connection.cancel_key = Secret::new((key.process_id(), key.secret_key()));
                }
                Some(Message::ErrorResponse(body)) => return Err(Report::read(body.fields())?),
                Some(Message::ReadyForQuery(_)) => return Ok(connection),
                Some(_) => {}
            }
        }
    }

    /// Sends a query, and passes the answers on until the server is ready again. Returns whether the connection can be used
    /// again.
    pub(super) async fn run(&mut self, query: &Query, browser: &mpsc::Sender<Bytes>) -> bool {
        // If the server has closed the connection, its last message says why, and is read next.
        let _ = self.stream.write_all(&query.messages).await;
        loop {
            let mut lines = Vec::new();
            let translated = self.translate(query, &mut lines).await;
            if let Err(error) = &translated {
                write_line(&mut lines, &json!({ "error": error }));
            }
            if !lines.is_empty() && browser.send_timeout(lines.into(), STALL_MAX).await.is_err() {
                return false;
            }
            match translated {
                Ok(false) => {}
                Ok(true) => return true,
                Err(_) => return false,
            }
        }
    }

    /// Reads once, and translates the messages that are then complete. Returns whether the server is ready for another query.
    async fn translate(&mut self, query: &Query, lines: &mut Vec<u8>) -> Result<bool, Report> {
        self.read().await?;
        while let Some(message) = self.buffered_message()? {
            let event = match message {
                Message::DataRow(row) => {
                    let values = row.ranges().map(|range| Ok(range.map(|range| text(&row.buffer()[range]))));
                    write_line(lines, &values.collect::<Vec<_>>()?);
                    continue;
                }
                Message::RowDescription(body) => {
                    let columns =
                        body.fields().map(|it| Ok(json!({ "name": it.name(), "type": it.type_oid() })));
                    json!({ "columns": columns.collect::<Vec<_>>()? })
                }
                Message::CopyOutResponse(_) => json!({ "columns": [{ "name": "COPY", "type": 0 }] }),
                Message::CopyData(body) => {
                    let line = text(body.data());
                    json!([line.strip_suffix('\n').unwrap_or(&line)])
                }
                Message::CopyInResponse(_) => {
                    let mut output = BytesMut::new();
                    frontend::copy_fail("the console cannot send data; use psql's \\copy", &mut output)?;
                    // The server has ignored the first Sync, which arrived during COPY.
                    if query.is_extended {
                        frontend::sync(&mut output);
                    }
                    self.stream.write_all(&output).await?;
                    continue;
                }
                Message::CommandComplete(body) => json!({ "complete": body.tag()? }),
                Message::NoticeResponse(body) => json!({ "notice": Report::read(body.fields())? }),
                Message::NotificationResponse(body) => {
                    let message = format!("{}: {}", body.channel()?, body.message()?);
                    json!({ "notice": { "severity": "NOTIFY", "message": message } })
                }
                Message::ErrorResponse(body) => match Report::read(body.fields())? {
                    error if error.is_fatal() => return Err(error),
                    error => json!({ "error": error }),
                },
                Message::ParameterStatus(body)
                    if body.name()? == "client_encoding" && body.value()? != "UTF8" =>
                {
                    return Err(Report::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "the console needs client_encoding UTF8",
                    ));
                }
                Message::ReadyForQuery(body) => {
                    write_line(lines, &json!({ "ready": char::from(body.status()) }));
                    return Ok(true);
                }
                _ => continue,
            };
            write_line(lines, &event);
        }
        Ok(false)
    }

    fn buffered_message(&mut self) -> Result<Option<Message>, Report> {
        if Header::parse(&self.input)?.is_some_and(|header| header.len() > ROW_BYTES_MAX) {
            let message = format!("the console cannot show a row of more than {} MB", ROW_BYTES_MAX >> 20);
            return Err(Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Message::parse(&mut self.input)?)
    }

    async fn read(&mut self) -> io::Result<()> {
        if self.input.is_empty() {
            // This frees the space of a long row.
            self.input = BytesMut::new();
        }
        self.input.reserve(CHUNK_BYTES);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        }
    }
}

/// The messages that run a query.
pub(super) struct Query {
    messages: BytesMut,
    is_extended: bool,
}

impl Query {
    /// Without a list of parameters the text may hold several statements. With one, even an empty one, it holds a single
    /// statement.
    pub(super) fn new(sql: &str, parameters: Option<&[Option<String>]>) -> Result<Query, Report> {
        let mut messages = BytesMut::new();
        let Some(parameters) = parameters else {
            frontend::query(sql, &mut messages).map_err(invalid_text)?;
            return Ok(Query { messages, is_extended: false });
        };
        frontend::parse("", sql, [], &mut messages).map_err(invalid_text)?;
        let write = |value: &Option<String>, buffer: &mut BytesMut| {
            buffer.extend_from_slice(value.as_deref().unwrap_or_default().as_bytes());
            Ok(if value.is_some() { IsNull::No } else { IsNull::Yes })
        };
        frontend::bind("", "", [], parameters, write, [], &mut messages)
            .map_err(|_| Report::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "too many parameters"))?;
        frontend::describe(b'P', "", &mut messages)?;
        frontend::execute("", 0, &mut messages)?;
        frontend::sync(&mut messages);
        Ok(Query { messages, is_extended: true })
    }
}

/// Sends a cancel request, and waits until the server has handled it.
pub(super) async fn cancel(gateway: &Gateway, visitor: &Visitor, key: &CancelKey) -> Result<(), Report> {
    let (pid, secret) = *key.expose();
    let mut request = BytesMut::new();
    frontend::cancel_request(pid, secret, &mut request);
    let mut stream = gateway.connect(visitor).await?;
    stream.write_all(&request).await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}

/// A value as text. Binary cursors and binary COPY give bytes, which are written as those of a `bytea`.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes)
        && !bytes.contains(&0)
    {
        return text.into();
    }
    let mut hex = String::from("\\x");
    for byte in bytes {
        let _infallible = write!(hex, "{byte:02x}");
    }
    hex.into()
}

fn write_line(lines: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(&mut *lines, value).expect("texts and JSON values can be written to memory");
    lines.push(b'\n');
}

fn invalid_text(cause: io::Error) -> Report {
    Report::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, cause.to_string())
}
