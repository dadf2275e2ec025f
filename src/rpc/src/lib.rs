//! Connections between the nodes of a cluster. Each node has one port for all of this traffic.
//!
//! A connection starts with a handshake in which the caller states its cluster, its node id and the connection's purpose. The
//! other node accepts it or gives a reason for rejecting it. From then on, the connection is a byte stream for that one purpose.
//! Both sides prove with a certificate that they are nodes (`tls`). Without certificates, they must use loopback addresses and
//! run as the same user (`socket_owner`). A connection whose peer has vanished silently fails within seconds.
//!
//! This crate is independent of Raft, SQL and storage. The [`Host`] decides which callers to admit and serves their streams.

mod blocking;
mod endpoint;
mod hello;
mod log_throttle;
pub mod pem;
mod renewed;
mod socket_owner;
mod stream;
mod tls;

pub use blocking::{BlockingStream, SocketWatch};
pub use endpoint::{Endpoint, Host, RpcConfig};
pub use hello::Hello;
pub use log_throttle::LogThrottle;
pub use renewed::{Renewed, WATCH};
pub use stream::Stream;
pub use tls::TlsConfig;
