//! A connection that one thread reads and writes with blocking calls. That thread wakes as soon as a request arrives, whereas a
//! task has to be woken by the runtime, hand its work to a thread, and be woken again for the response.

use crate::Stream;
use rustls::Connection;
use socket2::SockRef;
use std::io::{self, Read, Write};
use std::mem::MaybeUninit;
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio_rustls::TlsStream;

/// A connection between two nodes whose reads and writes block.
#[derive(Debug)]
pub struct BlockingStream {
    socket: Arc<TcpStream>,
    tls: Option<Box<Connection>>,
}

/// Lets a task watch the socket of a [`BlockingStream`].
#[derive(Debug)]
pub struct SocketWatch(Arc<TcpStream>);

impl Stream {
    /// Detaches the connection from the runtime. A read fails with `WouldBlock` if nothing arrives for `patience`, and can be
    /// retried.
    pub fn into_blocking(self, patience: Duration) -> io::Result<(BlockingStream, SocketWatch)> {
        let (socket, tls) = match self {
            Stream::Plain(socket) => (socket, None),
            Stream::Tls(stream) => match *stream {
                TlsStream::Client(stream) => with_session(stream.into_inner()),
                TlsStream::Server(stream) => with_session(stream.into_inner()),
            },
        };
        let socket = Arc::new(socket.into_std()?);
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(patience))?;
        Ok((BlockingStream { socket: socket.clone(), tls }, SocketWatch(socket)))
    }
}

fn with_session<S>((socket, session): (S, impl Into<Connection>)) -> (S, Option<Box<Connection>>) {
    (socket, Some(Box::new(session.into())))
}

impl SocketWatch {
    /// Waits until bytes have arrived or the connection has ended.
    pub async fn readable(&self) -> io::Result<()> {
        // SAFETY: the descriptor is borrowed, so it stays open for as long as it is registered.
        let registered = unsafe { AsyncFd::register_with_interest(self.0.as_fd(), Interest::READABLE) }?;
        registered.readable().await.map(drop)
    }

    /// Whether the connection has ended, and all its bytes have been read.
    pub fn is_closed(&self) -> bool {
        let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
        match SockRef::from(&*self.0).recv_with_flags(&mut [MaybeUninit::uninit()], flags) {
            Ok(bytes) => bytes == 0,
            Err(error) => !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted),
        }
    }
}

trait Duplex: Read + Write {}

impl<T: Read + Write> Duplex for T {}

impl BlockingStream {
    fn with_plain_text<T>(&mut self, call: impl FnOnce(&mut dyn Duplex) -> T) -> T {
        let socket = &mut &*self.socket;
        match self.tls.as_deref_mut() {
            None => call(socket),
            Some(Connection::Client(session)) => call(&mut rustls::Stream::new(session, socket)),
            Some(Connection::Server(session)) => call(&mut rustls::Stream::new(session, socket)),
        }
    }
}

impl Read for BlockingStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.with_plain_text(|stream| stream.read(bytes))
    }
}

impl Write for BlockingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.with_plain_text(|stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.with_plain_text(|stream| stream.flush())
    }
}
