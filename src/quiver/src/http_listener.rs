//! Accepts connections on a replica's HTTP port. The port speaks both HTTP and HTTPS, so that probes and Prometheus need no
//! certificate while the console uses one. Each request carries its `Visitor` as an extension.

use axum::Router;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use quiver_sql::{Encryption, Gateway, Visitor};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::either::Either;

/// The maximum number of open connections. Further connections wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 4096;
/// How long a client may take to send its first byte, and then to complete the TLS handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(30);
/// How long a connection may wait for its next request. This is longer than the usual intervals between scrapes.
const IDLE_MAX: Duration = Duration::from_secs(150);
/// The first byte of a TLS handshake, with which no HTTP method begins.
const TLS_HANDSHAKE: u8 = 0x16;

/// Serves until the future is dropped, which closes all connections.
pub(crate) async fn serve(listener: TcpListener, router: Router, gateway: Gateway) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(ended) = connections.join_next() => {
                if let Ok(Err(error)) = ended {
                    tracing::debug!(%error, "an HTTP connection failed");
                }
            }
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, peer)) => {
                    connections.spawn(connection(stream, peer, router.clone(), gateway.clone()));
                }
                Err(error) => {
                    // The process is probably out of file descriptors, so it waits for some to be closed.
                    tracing::warn!(
                        %error,
                        "HTTP listener: could not accept a connection; retrying (check the limit on open \
                         files)"
                    );
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            },
        }
    }
}

async fn connection(stream: TcpStream, peer: SocketAddr, router: Router, gateway: Gateway) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut first = [0];
    timeout(HANDSHAKE_MAX, stream.peek(&mut first)).await??;
    let (encryption, stream) = match gateway.tls() {
        Some(tls) if first == [TLS_HANDSHAKE] => {
            let stream = timeout(HANDSHAKE_MAX, tls.https.accept(stream)).await??;
            (Some(Encryption::of(stream.get_ref().1)), Either::Left(Box::new(stream)))
        }
        _ => (None, Either::Right(stream)),
    };
    let visitor = Visitor { peer, encryption };
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(visitor.clone());
        router.call(request)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_MAX);
    http.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}
