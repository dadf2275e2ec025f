//! The reading and writing halves of a client's socket, which may be plain TCP, TLS or local.

use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, WriteHalf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpStream, UnixStream, unix};
use tokio_rustls::TlsStream;

/// The half that reads from the client.
#[derive(Debug)]
pub enum Reader {
    /// Without encryption.
    Plain(OwnedReadHalf),
    /// Encrypted with TLS.
    Tls(ReadHalf<TlsStream<TcpStream>>),
    /// From another part of this process.
    Local(unix::OwnedReadHalf),
    /// The socket was handed to a TLS handshake that did not complete.
    Gone,
}

/// The half that writes to the client.
#[derive(Debug)]
pub enum Writer {
    /// Without encryption.
    Plain(OwnedWriteHalf),
    /// Encrypted with TLS.
    Tls(WriteHalf<TlsStream<TcpStream>>),
    /// To another part of this process.
    Local(unix::OwnedWriteHalf),
    /// The socket was handed to a TLS handshake that did not complete.
    Gone,
}

/// Splits a plain socket into its halves.
pub(crate) fn plain(stream: TcpStream) -> (Reader, Writer) {
    let (read, write) = stream.into_split();
    (Reader::Plain(read), Writer::Plain(write))
}

/// Splits an encrypted socket into its halves.
pub(crate) fn encrypted(stream: TlsStream<TcpStream>) -> (Reader, Writer) {
    let (read, write) = tokio::io::split(stream);
    (Reader::Tls(read), Writer::Tls(write))
}

/// Splits one end of a socket pair into its halves.
pub(crate) fn local(stream: UnixStream) -> (Reader, Writer) {
    let (read, write) = stream.into_split();
    (Reader::Local(read), Writer::Local(write))
}

/// Rejoins the halves of a plain TCP socket. Returns `None` for any other kind.
pub(crate) fn reunite(reader: Reader, writer: Writer) -> Option<TcpStream> {
    match (reader, writer) {
        (Reader::Plain(read), Writer::Plain(write)) => read.reunite(write).ok(),
        _ => None,
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Reader::Plain(half) => Pin::new(half).poll_read(cx, buf),
            Reader::Tls(half) => Pin::new(half).poll_read(cx, buf),
            Reader::Local(half) => Pin::new(half).poll_read(cx, buf),
            // Report the end of the stream.
            Reader::Gone => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Writer {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        match self.get_mut() {
            Writer::Plain(half) => Pin::new(half).poll_write(cx, buf),
            Writer::Tls(half) => Pin::new(half).poll_write(cx, buf),
            Writer::Local(half) => Pin::new(half).poll_write(cx, buf),
            Writer::Gone => Poll::Ready(Err(std::io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Writer::Plain(half) => Pin::new(half).poll_flush(cx),
            Writer::Tls(half) => Pin::new(half).poll_flush(cx),
            Writer::Local(half) => Pin::new(half).poll_flush(cx),
            Writer::Gone => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Writer::Plain(half) => Pin::new(half).poll_shutdown(cx),
            Writer::Tls(half) => Pin::new(half).poll_shutdown(cx),
            Writer::Local(half) => Pin::new(half).poll_shutdown(cx),
            Writer::Gone => Poll::Ready(Ok(())),
        }
    }
}
