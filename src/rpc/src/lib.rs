//! Connections between the nodes of a cluster: one port for everything that they send each other.
//!
//! A caller says hello: which cluster, which node, and what for. It is let in, or told why not; from then on the connection is a stream of
//! bytes for that one purpose. Both sides prove by a certificate that they are nodes (`tls`). Without certificates they must be on loopback
//! and run as the same user (`socket_owner`). A connection whose other end has vanished without a word fails within seconds.
//!
//! Knows no Raft, no SQL and no storage: who may come in and what becomes of a stream is its [`Host`]'s business.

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
