//! Clients of a cluster connect to any node, and one node serves all sessions. The node that a client has reached ends its encryption, then
//! passes bytes on as they come. What only it can know goes ahead: the client's address, and what SCRAM binds a login to.

use super::answers::Answers;
use super::listener::Server;
use bytes::Bytes;
use quiver_base::{NodeId, Result};
use quiver_cluster::Served;
use quiver_rpc::Stream;
use quiver_wire::backend;
use quiver_wire::connection::Connection;
use quiver_wire::keepalive::Limits;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

/// A node that leads no more tells its clients so itself; one that has vanished is not waited for.
const FAREWELL: Duration = Duration::from_secs(1);
/// What is copied at once.
const PIECE_BYTES: usize = 64 << 10;
/// Between looks whether a session has become idle.
const IDLE_POLL: Duration = Duration::from_millis(20);

/// A client whose session another node serves.
pub(crate) struct Passed {
    node: NodeId,
    stream: Stream,
    first: Bytes,
}

/// Finds the node that serves sessions; `None` if it is this one. `first` is the client's first packet, without its length.
pub(crate) async fn pass_on(server: &Server, conn: &Connection, first: &Bytes) -> Result<Option<Passed>> {
    match server.shared.cluster.router().route_session(&conn.client().encode()).await? {
        Served::Here => Ok(None),
        Served::There(node, stream) => Ok(Some(Passed { node, stream, first: first.clone() })),
    }
}

impl Passed {
    /// Carries bytes both ways until one side ends, the other node serves no more, or this one stops: then as soon as the session is idle.
    pub(crate) async fn relay(mut self, server: &Server, conn: &mut Connection) {
        let length = (self.first.len() as u32 + 4).to_be_bytes();
        let ahead = [&length[..], &self.first, &conn.input.take_unread()].concat();
        if self.stream.write_all(&ahead).await.is_err() || self.stream.flush().await.is_err() {
            return;
        }
        let is_idle = Arc::new(AtomicBool::new(false));
        let socket = conn.socket;
        let client = tokio::io::join(&mut conn.input.half, &mut conn.output.half);
        let (answers, limits) = Default::default();
        let mut client = Watched { client, is_idle: is_idle.clone(), answers, limits, socket };
        let copied =
            tokio::io::copy_bidirectional_with_sizes(&mut client, &mut self.stream, PIECE_BYTES, PIECE_BYTES);
        let over = async {
            let patience = tokio::select! {
                () = server.shared.cluster.leadership().leader_is_not(self.node) => FAREWELL,
                () = server.shared.shutdown.cancelled() => server.config.shutdown_grace,
            };
            let idle = async {
                while !is_idle.load(Ordering::Acquire) {
                    tokio::time::sleep(IDLE_POLL).await;
                }
            };
            tokio::time::timeout(patience, idle).await.is_ok()
        };
        let ended_idle = tokio::select! {
            ended = copied => {
                if let Err(error) = ended {
                    tracing::debug!(peer = %conn.peer, %error, "a session on another node was cut");
                }
                false
            }
            is_idle = over => is_idle,
        };
        // Between two messages a client can be told why.
        if ended_idle {
            backend::error(&mut conn.output.buffer, &crate::session::shut_down(), true);
            let _ = conn.output.flush().await;
        }
    }
}

/// The client's side of a relay, which follows the answers: whether the server waits for the next command, and what the session says of the
/// client's socket.
struct Watched<S> {
    client: S,
    is_idle: Arc<AtomicBool>,
    answers: Answers,
    limits: Limits,
    socket: Option<RawFd>,
}

impl<S> Watched<S> {
    fn follow(&mut self, bytes: &[u8]) {
        let Watched { answers, limits, socket, .. } = self;
        answers.follow(bytes, |status| {
            let before = *limits;
            if limits.learn(status)
                && let Some(socket) = socket
            {
                limits.apply(before, *socket);
            }
        });
        self.is_idle.store(answers.end_ready(), Ordering::Release);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.client).poll_read(cx, buf);
        if buf.filled().len() > before {
            self.is_idle.store(false, Ordering::Release);
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        let written = Pin::new(&mut self.client).poll_write(cx, bytes);
        if let Poll::Ready(Ok(count)) = written {
            self.follow(&bytes[..count]);
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.client).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.client).poll_shutdown(cx)
    }
}
