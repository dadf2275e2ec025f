//! The handshake that opens a connection: the caller states its identity and purpose, and the other node accepts or rejects it.
//!
//! The request is the magic `QVRP`, protocol u8, length u32, then [`Hello`] as MessagePack with field names, so that later
//! versions can add fields. The response is the magic, protocol u8, status u8 (0 accepted, 1 retry later, 2 refused, 3 removed,
//! 4 outdated, 5 in use, 6 disk full), length u32, then the reason as text. Numbers are little endian.

use quiver_base::{Error, NodeId, Result, SqlState, bounded_field};
use serde::{Deserialize, Serialize};
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const MAGIC: &[u8; 4] = b"QVRP";
/// The protocol version, which must be the same on both sides.
const PROTOCOL: u8 = 1;
const BYTES_MAX: usize = 64 << 10;
const NEVER: u8 = 2;
/// Maps the status codes of rejections to SQLSTATEs. An error with any other SQLSTATE is sent as `NEVER`.
const REFUSALS: [(u8, SqlState); 6] = [
    // The caller should retry later.
    (1, SqlState::CANNOT_CONNECT_NOW),
    (NEVER, SqlState::CONFIG_FILE_ERROR),
    // The caller was removed.
    (3, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE),
    // The caller's data directory is an older copy.
    (4, SqlState::SNAPSHOT_TOO_OLD),
    // Another process is running as the same node.
    (5, SqlState::OBJECT_IN_USE),
    // The receiving node has no disk space to record the caller.
    (6, SqlState::DISK_FULL),
];

/// The handshake request: the caller's identity and the connection's purpose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The id of the caller's cluster, or 0 while it belongs to none.
    pub cluster: u64,
    /// The caller's node id.
    pub node: NodeId,
    /// The address at which the caller accepts connections.
    pub address: String,
    /// The caller's release.
    pub release: String,
    /// The connection's purpose, as a number that the hosts agree on.
    pub purpose: u8,
    /// Initial data, whose meaning depends on the purpose.
    pub head: Vec<u8>,
    /// The number and token of the caller's incarnation. Earlier releases do not send it.
    #[serde(default)]
    pub incarnation: Option<(u64, u64)>,
    /// The caller's time, in milliseconds since 1970. Earlier releases do not send it.
    #[serde(default)]
    pub clock: Option<i64>,
}

/// This machine's time, in the unit of `Hello::clock`.
pub(crate) fn clock_now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or_else(|before| -(before.duration().as_millis() as i64), |since| since.as_millis() as i64)
}

/// Sends the handshake request and waits for it to be accepted.
pub(crate) async fn greet<S: AsyncRead + AsyncWrite + Unpin>(stream: &mut S, hello: &Hello) -> Result<()> {
    let body =
        rmp_serde::to_vec_named(hello).map_err(|cause| Error::internal(format!("a hello: {cause}")))?;
    if body.len() > BYTES_MAX {
        return Err(Error::internal("the RPC handshake message is too long"));
    }
    let mut bytes = [MAGIC.as_slice(), &[PROTOCOL]].concat();
    bytes.extend_from_slice(&(body.len() as u32).to_le_bytes());
    bytes.extend_from_slice(&body);
    stream.write_all(&bytes).await.map_err(lost)?;
    stream.flush().await.map_err(lost)?;
    check_head(stream).await?;
    let status = stream.read_u8().await.map_err(lost)?;
    let reason = read_body(stream).await?;
    let reason = String::from_utf8_lossy(&reason);
    if status == 0 {
        return Ok(());
    }
    let state = REFUSALS.iter().find(|(number, _)| *number == status).map(|(_, state)| *state);
    Err(Error::new(state.unwrap_or(SqlState::CONFIG_FILE_ERROR), reason))
}

/// Reads the caller's handshake request.
pub(crate) async fn hear<S: AsyncRead + AsyncWrite + Unpin>(stream: &mut S) -> Result<Hello> {
    if let Err(error) = check_head(stream).await {
        answer(stream, &Err(error.clone())).await?;
        return Err(error);
    }
    let body = read_body(stream).await?;
    rmp_serde::from_slice(&body).map_err(|cause| strange(format!("invalid RPC handshake message: {cause}")))
}

/// Sends the handshake response, which accepts the caller or gives the reason for rejecting it.
pub(crate) async fn answer<S: AsyncWrite + Unpin>(stream: &mut S, verdict: &Result<()>) -> Result<()> {
    let (status, reason) = match verdict {
        Ok(()) => (0, "".into()),
        Err(error) => {
            let known = REFUSALS.iter().find(|(_, state)| *state == error.state());
            (known.map_or(NEVER, |(status, _)| *status), bounded_field(error.message()))
        }
    };
    let mut bytes = [MAGIC.as_slice(), &[PROTOCOL, status]].concat();
    bytes.extend_from_slice(&(reason.len() as u32).to_le_bytes());
    bytes.extend_from_slice(reason.as_bytes());
    stream.write_all(&bytes).await.map_err(lost)?;
    stream.flush().await.map_err(lost)
}

async fn check_head<S: AsyncRead + Unpin>(stream: &mut S) -> Result<()> {
    let mut head = [0; 5];
    stream.read_exact(&mut head).await.map_err(lost)?;
    if &head[..4] != MAGIC {
        return Err(strange("the peer is not a Quiver node, or only one of the two nodes uses TLS"));
    }
    if head[4] != PROTOCOL {
        return Err(strange(format!(
            "RPC protocol version mismatch: the peer uses version {}, and this node uses version {PROTOCOL}",
            head[4]
        )));
    }
    Ok(())
}

async fn read_body<S: AsyncRead + Unpin>(stream: &mut S) -> Result<Vec<u8>> {
    let length = stream.read_u32_le().await.map_err(lost)? as usize;
    if length > BYTES_MAX {
        return Err(strange("the first RPC message is too long"));
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await.map_err(lost)?;
    Ok(body)
}

fn strange(what: impl Into<String>) -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, what.into())
}

fn lost(cause: std::io::Error) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("the connection to another node was lost: {cause}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    async fn meet(verdict: Result<()>) -> Result<()> {
        let (mut caller, mut host) = tokio::io::duplex(256);
        let hello = Hello { cluster: 7, node: NodeId(3), head: vec![1, 2], ..Hello::default() };
        let heard = async {
            let heard = hear(&mut host).await.unwrap();
            answer(&mut host, &verdict).await.unwrap();
            heard
        };
        let (greeted, heard) = tokio::join!(greet(&mut caller, &hello), heard);
        assert_eq!(heard, hello);
        greeted
    }

    #[tokio::test]
    async fn a_caller_is_let_in_or_told_why_not() {
        assert!(meet(Ok(())).await.is_ok());
        let states = [SqlState::CANNOT_CONNECT_NOW, SqlState::CONFIG_FILE_ERROR];
        let others = [SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, SqlState::SNAPSHOT_TOO_OLD];
        let own = [SqlState::OBJECT_IN_USE, SqlState::DISK_FULL];
        for state in states.into_iter().chain(others).chain(own) {
            let refused = meet(Err(Error::new(state, "no"))).await.unwrap_err();
            assert_eq!((refused.state(), refused.message()), (state, "no"));
        }
    }

    #[tokio::test]
    async fn another_version_is_refused_by_name() {
        let (mut caller, mut host) = tokio::io::duplex(256);
        caller.write_all(b"QVRP\x09\0\0\0\0").await.unwrap();
        let error = hear(&mut host).await.unwrap_err();
        assert!(error.message().contains("version 9"), "{error}");
        let mut answer = Vec::new();
        drop(host);
        caller.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer[5], 2);
        assert!(String::from_utf8_lossy(&answer).contains("version 9"));
    }
}
