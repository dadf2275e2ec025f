//! A client that sends raw protocol messages, for testing input that no driver would send.

use super::TestServer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// A connection that sends and receives messages in their wire format.
pub(crate) struct Raw<S> {
    pub(crate) stream: S,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Raw<S> {
    /// Sends a message that has no type byte, such as a startup packet.
    pub(crate) async fn packet(&mut self, body: &[u8]) {
        let length = (body.len() as u32 + 4).to_be_bytes();
        self.stream.write_all(&[&length, body].concat()).await.expect("sent");
        self.stream.flush().await.expect("sent");
    }

    /// Sends an encryption request and returns the server's one-byte response.
    pub(crate) async fn request(&mut self, code: u32) -> u8 {
        self.packet(&code.to_be_bytes()).await;
        self.stream.read_u8().await.expect("an answer")
    }

    /// Sends a startup packet for the role `quiver` and the database `quiver`.
    pub(crate) async fn startup(&mut self, version: u32, options: &[(&str, &str)]) {
        let mut body = version.to_be_bytes().to_vec();
        for (name, value) in [("user", "quiver"), ("database", "quiver")].iter().chain(options) {
            for text in [name, value] {
                body.extend_from_slice(text.as_bytes());
                body.push(0);
            }
        }
        body.push(0);
        self.packet(&body).await;
    }

    /// Reads the next message and returns its type and body.
    pub(crate) async fn message(&mut self) -> (u8, Vec<u8>) {
        let ty = self.stream.read_u8().await.expect("a message");
        let length = self.stream.read_u32().await.expect("a length") as usize;
        let mut body = vec![0; length - 4];
        self.stream.read_exact(&mut body).await.expect("a body");
        (ty, body)
    }

    /// Returns the body of the next message of the given type, and discards the messages before it.
    pub(crate) async fn find(&mut self, wanted: u8) -> Vec<u8> {
        loop {
            let (ty, body) = self.message().await;
            if ty == wanted {
                return body;
            }
        }
    }

    /// Sends a message in a single write. With two writes, the second could fail if the server ended the session in between,
    /// before the test had read the server's error.
    pub(crate) async fn send(&mut self, ty: u8, body: &[u8]) {
        let length = (body.len() as u32 + 4).to_be_bytes();
        self.stream.write_all(&[&[ty], &length[..], body].concat()).await.expect("sent");
        self.stream.flush().await.expect("sent");
    }
}

/// Opens a connection without sending anything.
pub(crate) async fn raw(server: &TestServer) -> Raw<TcpStream> {
    let stream = TcpStream::connect(server.address()).await.expect("connected");
    // With Nagle's algorithm, the second of several messages would wait for the first to be acknowledged.
    stream.set_nodelay(true).expect("set");
    Raw { stream }
}

/// Opens a session and waits until it is ready for a query.
pub(crate) async fn session(server: &TestServer) -> Raw<TcpStream> {
    let mut session = raw(server).await;
    session.startup(3 << 16, &[]).await;
    session.find(b'Z').await;
    session
}
