//! A node's RPC endpoint: it accepts connections from other nodes, opens connections to them, and identifies the node.

use crate::hello::{Hello, answer, clock_now, greet, hear};
use crate::log_throttle::LogThrottle;
use crate::renewed::{Renewed, WATCH};
use crate::socket_owner;
use crate::stream::Stream;
use crate::tls::{Tls, TlsConfig};
use parking_lot::RwLock;
use quiver_base::{Error, NodeId, Result, SqlState};
use socket2::{SockRef, TcpKeepalive};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The timeout for establishing a connection.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// The timeout for the handshake. For an incoming connection, it includes the TLS handshake.
const HELLO_MAX: Duration = Duration::from_secs(5);
/// The idle time before a TCP keepalive probe is sent, and the interval between probes.
const KEEPALIVE: Duration = Duration::from_secs(3);
/// A connection fails when sent data has remained unacknowledged for this long.
const UNANSWERED_MAX: Duration = Duration::from_secs(6);
/// How long a starting node waits for its host name to resolve to this machine.
const NAME_MAX: Duration = Duration::from_secs(60);
/// The interval between attempts to resolve the node's own host name.
const NAME_RETRY: Duration = Duration::from_millis(500);
/// The maximum number of concurrent incoming connections. It exceeds the number of sessions that any node accepts.
const CALLERS_MAX: usize = 16_384;

/// The settings of a node's RPC endpoint.
#[derive(Clone, Debug)]
pub struct RpcConfig {
    /// The `host:port` at which other nodes reach this node.
    pub address: String,
    /// The TLS files, which are required for any address other than loopback.
    pub tls: Option<TlsConfig>,
}

/// Decides which callers are admitted, and serves their connections.
pub trait Host: Send + Sync + 'static {
    /// Admits or rejects a caller. 57P03 tells the caller that it may try again later.
    fn admit(&self, hello: &Hello) -> Result<()>;
    /// Serves a connection until it ends.
    fn serve(self: Arc<Self>, hello: Hello, stream: Stream) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// How this node identifies itself in a handshake.
#[derive(Clone, Copy)]
struct Identity {
    node: NodeId,
    /// The cluster's id, or 0 while the node belongs to no cluster.
    cluster: u64,
    incarnation: Option<(u64, u64)>,
}

/// A node's end of all its connections with other nodes.
pub struct Endpoint {
    address: String,
    identity: RwLock<Identity>,
    tls: Option<Renewed<Tls>>,
    said: LogThrottle,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Endpoint").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Endpoint {
    /// Opens the port. Nodes must not trust everyone who can reach them, so an address other than loopback requires certificates.
    pub async fn bind(config: &RpcConfig, node: NodeId) -> Result<(Arc<Endpoint>, TcpListener)> {
        let tls = config.tls.as_ref().map(Tls::renewed).transpose()?;
        let (host, _) = split(&config.address)?;
        let (begun, tries) = (Instant::now(), LogThrottle::default());
        let listener = loop {
            let error = match open(&config.address, tls.is_some()).await {
                Ok(listener) => break listener,
                Err(error) => error,
            };
            // The name of a newly created machine may not resolve yet, or may still resolve to its predecessor.
            let may_change = host.parse::<IpAddr>().is_err() && error.state() == SqlState::CONNECTION_FAILURE;
            if !may_change || begun.elapsed() >= NAME_MAX {
                return Err(error);
            }
            if tries.is_due(error.message()) {
                tracing::warn!(
                    %error,
                    "RPC: cannot listen on the host name in --rpc, which may not resolve to this machine \
                     yet; retrying"
                );
            }
            tokio::time::sleep(NAME_RETRY).await;
        };
        let port = listener.local_addr().map_err(|cause| unreachable(&config.address, &cause))?.port();
        let address = format!("{host}:{port}");
        let identity = RwLock::new(Identity { node, cluster: 0, incarnation: None });
        Ok((Arc::new(Endpoint { address, identity, tls, said: LogThrottle::default() }), listener))
    }

    /// The address at which other nodes reach this node.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Sets the cluster that the node belongs to.
    pub fn set_cluster(&self, cluster: u64) {
        self.identity.write().cluster = cluster;
    }

    /// Sets the number and token of the node's incarnation, which it announces in each handshake.
    pub fn set_incarnation(&self, number: u64, token: u64) {
        self.identity.write().incarnation = Some((number, token));
    }

    /// Resets the node's identity to a new id without a cluster.
    pub fn begin_anew(&self, node: NodeId) {
        *self.identity.write() = Identity { node, cluster: 0, incarnation: None };
    }

    /// The id of the node's cluster, or 0 while it belongs to none.
    pub fn cluster(&self) -> u64 {
        self.identity.read().cluster
    }

    /// Connects to another node. Fails with 57P03 if that node asks for a retry later, and with F0000 if it refuses permanently.
    pub async fn call(&self, address: &str, purpose: u8, head: Vec<u8>) -> Result<Stream> {
        let Identity { node, cluster, incarnation } = *self.identity.read();
        let hello = Hello {
            cluster,
            node,
            incarnation,
            address: self.address.clone(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            purpose,
            head,
            clock: None,
        };
        let mut stream = in_time(address, CONNECT_MAX, self.connect(address)).await?;
        let hello = Hello { clock: Some(clock_now()), ..hello };
        let greeted = in_time(address, HELLO_MAX, greet(&mut stream, &hello)).await;
        greeted.map_err(|error| error.context(address))?;
        Ok(stream)
    }

    async fn connect(&self, address: &str) -> Result<Stream> {
        let resolved = resolve(address).await?;
        let failed = |cause| unreachable(address, &cause);
        if self.tls.is_none() && !is_local(&resolved) {
            return Err(Error::new(
                SqlState::CONFIG_FILE_ERROR,
                format!("refusing to connect to node {address} without certificates"),
            )
            .with_hint("Set --rpc-cert, --rpc-key and --rpc-ca."));
        }
        let stream = TcpStream::connect(resolved).await.map_err(failed)?;
        tune(&stream).map_err(failed)?;
        match &self.tls {
            None => {
                // Any user can listen on the port of a node that is down, and would be sent the log. The error is
                // retryable, because the node may still come back.
                let user = socket_owner::of_callee(&stream).await?;
                socket_owner::require_own_user(user).map_err(|error| unreachable(address, &error))?;
                Ok(Stream::Plain(stream))
            }
            Some(tls) => Ok(Stream::Tls(Box::new(tls.get().connect(split(address)?.0, stream).await?))),
        }
    }

    /// Accepts connections until the future is dropped.
    pub async fn listen(self: Arc<Self>, listener: TcpListener, host: Arc<dyn Host>) {
        let places = Arc::new(Semaphore::new(CALLERS_MAX));
        loop {
            let Ok(place) = places.clone().acquire_owned().await else { return };
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = tokio::time::sleep(WATCH), if self.tls.is_some() => {
                    self.tls.as_ref().map(Renewed::get);
                    continue;
                }
            };
            match accepted {
                Ok((stream, peer)) => {
                    let (endpoint, host) = (self.clone(), host.clone());
                    tokio::spawn(async move {
                        let _place = place;
                        match endpoint.take_call(stream, host).await {
                            // The caller will retry.
                            Err(error) if error.state() == SqlState::CANNOT_CONNECT_NOW => {
                                tracing::debug!(%peer, %error, "a call of another node was put off");
                            }
                            Err(error) if endpoint.said.is_due(&format!("{} {error}", peer.ip())) => {
                                tracing::warn!(
                                    %peer, %error,
                                    "RPC: an incoming connection from another node was rejected or \
                                     failed; if this persists, check that node's --join, --rpc and \
                                     certificates"
                                );
                            }
                            Err(_) => {}
                            Ok(()) => {}
                        }
                    });
                }
                Err(error) => {
                    // Out of file descriptors, most likely: wait for some to be closed.
                    tracing::warn!(
                        %error,
                        "RPC: could not accept a connection from another node; retrying (check the limit \
                         on open files)"
                    );
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    async fn take_call(&self, stream: TcpStream, host: Arc<dyn Host>) -> Result<()> {
        tune(&stream).map_err(|cause| unreachable("a caller", &cause))?;
        let greeted = async {
            let (mut stream, hello, authenticated) = match self.tls.as_ref().map(Renewed::get) {
                None => {
                    let mut stream = stream;
                    let hello = hear(&mut stream).await?;
                    let user = socket_owner::of_caller(&stream).await?;
                    (Stream::Plain(stream), hello, socket_owner::require_own_user(user))
                }
                Some(tls) => {
                    let mut stream = Box::new(tls.accept(stream).await?);
                    let hello = hear(&mut stream).await?;
                    let is_node = split(&hello.address).and_then(|(name, _)| tls.require_node(&stream, name));
                    (Stream::Tls(stream), hello, is_node)
                }
            };
            let verdict = authenticated.and_then(|()| host.admit(&hello));
            answer(&mut stream, &verdict).await?;
            verdict.map(|()| (hello, stream))
        };
        let (hello, stream) = in_time("a caller", HELLO_MAX, greeted).await?;
        host.serve(hello, stream).await;
        Ok(())
    }
}

async fn in_time<T>(whom: &str, limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(unreachable(whom, &"timed out")))
}

fn unreachable(whom: &str, cause: &dyn std::fmt::Display) -> Error {
    Error::new(SqlState::CONNECTION_FAILURE, format!("could not reach {whom}: {cause}"))
}

/// Splits an address into host and port. A host in brackets is an IPv6 address.
fn split(address: &str) -> Result<(&str, u16)> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.filter(|(host, _)| !host.is_empty()).ok_or_else(|| {
        Error::new(SqlState::CONFIG_FILE_ERROR, format!("\"{address}\" is not a valid address"))
            .with_hint("Write it as host:port.")
    })?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    Ok((host, port))
}

/// Listens on an address, which must be one that other nodes can connect to.
async fn open(address: &str, has_certificates: bool) -> Result<TcpListener> {
    let resolved = resolve(address).await?;
    if resolved.ip().is_unspecified() {
        return Err(Error::new(
            SqlState::CONFIG_FILE_ERROR,
            format!("other nodes cannot connect to the wildcard address {address}"),
        )
        .with_hint("Set --rpc to a host name or address at which the other nodes can reach this node."));
    }
    if !has_certificates && !is_local(&resolved) {
        return Err(Error::new(
            SqlState::CONFIG_FILE_ERROR,
            format!("refusing to listen for other nodes on {address} without certificates"),
        )
        .with_hint("Set --rpc-cert, --rpc-key and --rpc-ca, or use a loopback address."));
    }
    TcpListener::bind(resolved).await.map_err(|cause| match cause.kind() {
        std::io::ErrorKind::AddrNotAvailable => unreachable(address, &cause),
        _ => Error::io(format!("could not listen for other nodes on {address}"), cause),
    })
}

async fn resolve(address: &str) -> Result<SocketAddr> {
    let (host, port) = split(address)?;
    let found = tokio::net::lookup_host((host, port)).await.map_err(|cause| unreachable(address, &cause))?;
    let mut found: Vec<SocketAddr> = found.collect();
    // Prefer IPv4, so that all nodes choose the same address family whatever the resolver's order.
    found.sort_by_key(SocketAddr::is_ipv6);
    found
        .first()
        .copied()
        .ok_or_else(|| unreachable(address, &"the host name does not resolve to an address"))
}

fn is_local(address: &SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

impl Stream {
    /// Lets the peer stop reading for any length of time, as a client may. Keepalives still detect a peer that has vanished.
    pub fn wait_for_reader(&self) {
        let stream = match self {
            Stream::Plain(stream) => stream,
            Stream::Tls(stream) => stream.get_ref().0,
        };
        if let Err(error) = set_unanswered_max(stream, Duration::ZERO) {
            tracing::debug!(%error, "a connection keeps its limit");
        }
    }
}

/// Sets the socket options that send small messages immediately and detect a vanished peer within seconds.
fn tune(stream: &TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    set_unanswered_max(stream, UNANSWERED_MAX)
}

/// Sets how long sent data may remain unacknowledged or unread before the connection fails. Zero selects the system's default.
fn set_unanswered_max(stream: &TcpStream, limit: Duration) -> std::io::Result<()> {
    let limit = limit.as_millis() as libc::c_uint;
    // SAFETY: the descriptor is open, and the option's value is read from a number that outlives the call.
    let set = unsafe {
        libc::setsockopt(
            stream.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_USER_TIMEOUT,
            (&raw const limit).cast(),
            size_of_val(&limit) as libc::socklen_t,
        )
    };
    if set == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    struct Echo;

    impl Host for Echo {
        fn admit(&self, hello: &Hello) -> Result<()> {
            match hello.purpose {
                1 => Ok(()),
                _ => Err(Error::new(SqlState::CONFIG_FILE_ERROR, "nothing of that kind")),
            }
        }

        fn serve(
            self: Arc<Self>,
            hello: Hello,
            mut stream: Stream,
        ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            Box::pin(async move {
                stream.write_all(&hello.head).await.unwrap();
                stream.shutdown().await.unwrap();
            })
        }
    }

    fn at(address: &str) -> RpcConfig {
        RpcConfig { address: address.to_owned(), tls: None }
    }

    #[tokio::test]
    async fn one_node_calls_another() {
        let (host, listener) = Endpoint::bind(&at("localhost:0"), NodeId(1)).await.unwrap();
        let address = host.address().to_owned();
        assert!(address.starts_with("localhost:") && address != "localhost:0", "{address}");
        tokio::spawn(host.listen(listener, Arc::new(Echo)));
        let (caller, _) = Endpoint::bind(&at("127.0.0.1:0"), NodeId(2)).await.unwrap();
        let mut stream = caller.call(&address, 1, b"head".to_vec()).await.unwrap();
        let mut heard = Vec::new();
        stream.read_to_end(&mut heard).await.unwrap();
        assert_eq!(heard, b"head");
        let refused = caller.call(&address, 2, Vec::new()).await.unwrap_err();
        assert_eq!(refused.message(), format!("{address}: nothing of that kind"));
    }

    #[tokio::test]
    async fn addresses_that_others_cannot_call_or_trust_are_refused() {
        for address in ["0.0.0.0:0", "192.0.2.1:1", "nowhere", ":1", "127.0.0.1:x"] {
            let error = Endpoint::bind(&at(address), NodeId(1)).await.unwrap_err();
            assert_eq!(error.state(), SqlState::CONFIG_FILE_ERROR, "{address}: {error}");
        }
        assert_eq!(split("[::1]:5").unwrap(), ("::1", 5));
    }
}
