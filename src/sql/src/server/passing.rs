//! Relays a client's connection to the node that serves its session. The node that the client reached terminates TLS and then
//! copies bytes as they arrive. It first sends the facts that only it has: the client's address and the SCRAM channel binding.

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

/// How long a former leader has to tell its clients that it stopped serving. A vanished leader is not awaited longer.
const FAREWELL: Duration = Duration::from_secs(1);
/// The size of the copy buffer.
const PIECE_BYTES: usize = 64 << 10;
/// The interval between checks for an idle session.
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
    /// Relays bytes both ways until either side closes. If the other node stops leading or this node shuts down, the relay ends
    /// once the session is idle, and at the latest after `FAREWELL` or the shutdown grace period respectively.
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
        // An idle client is between messages, so it can be sent the reason.
        if ended_idle {
            backend::error(&mut conn.output.buffer, &crate::session::shut_down(), true);
            let _ = conn.output.flush().await;
        }
    }
}

/// The client's side of a relay. It inspects the responses to learn whether the server is idle and which settings the session
/// reports for the client's socket.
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
