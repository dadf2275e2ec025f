//! Lets tokio-postgres make its TLS handshakes with rustls.

use futures::future::BoxFuture;
use quiver_base::Result;
use quiver_wire::outgoing::{Attempt, Encryption};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};

/// The driver's `SslMode` for a connection attempt.
pub(super) fn ssl_mode(attempt: Attempt) -> SslMode {
    match attempt {
        Attempt::Plain => SslMode::Disable,
        Attempt::TlsIfOffered => SslMode::Prefer,
        Attempt::Tls => SslMode::Require,
    }
}

/// Makes the handshake once the server has agreed to TLS.
#[derive(Clone)]
pub(super) struct Connector {
    config: Result<Arc<ClientConfig>>,
    host: String,
    is_used: Arc<AtomicBool>,
}

impl Connector {
    /// A connector for one attempt.
    pub(super) fn new(encryption: &Encryption) -> Connector {
        Connector { config: encryption.config.clone(), host: String::new(), is_used: Arc::default() }
    }

    /// Whether the attempt got as far as a handshake.
    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }
}

impl MakeTlsConnect<Socket> for Connector {
    type Stream = Encrypted;
    type TlsConnect = Connector;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<Connector> {
        Ok(Connector { host: host.to_owned(), ..self.clone() })
    }
}

impl TlsConnect<Socket> for Connector {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Encrypted>>;

    fn connect(self, socket: Socket) -> Self::Future {
        self.is_used.store(true, Ordering::Relaxed);
        Box::pin(async move {
            let config = self.config.map_err(|error| io::Error::other(error.message().to_owned()))?;
            let name = ServerName::try_from(self.host).map_err(io::Error::other)?;
            tokio_rustls::TlsConnector::from(config).connect(name, socket).await.map(Encrypted)
        })
    }
}

/// A connection whose TLS handshake is complete.
pub(super) struct Encrypted(tokio_rustls::client::TlsStream<Socket>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        let certificate = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let hash = certificate.and_then(|certificate| quiver_wire::tls::end_point(certificate));
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
