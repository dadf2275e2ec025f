//! PostgreSQL's wire protocol: encodes and decodes its messages and handles authentication. It does not interpret SQL.
//!
//! Quiver decodes client messages and encodes rows itself, rather than with a crate, to guarantee three things: a message is
//! never read beyond its own length, invalid UTF-8 is rejected rather than repaired, and rows go from Arrow to the socket without
//! an intermediate copy.

pub mod backend;
pub mod client;
pub mod connection;
pub mod frontend;
pub mod hba;
pub mod keepalive;
pub mod notice;
pub mod outgoing;
pub mod recode;
pub mod scram;
pub(crate) mod socket;
pub mod tls;

pub use hba::HbaSource;
pub use tls::TlsFiles;
