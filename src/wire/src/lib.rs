//! PostgreSQL's protocol: bytes to messages and back, authentication. Knows no SQL.
//!
//! The codec is written here and not taken from a crate: what must hold is that a message is read inside its own length and nowhere
//! else, that text which is not UTF-8 is refused and not repaired, and that rows go from Arrow to the socket without a copy
//! between.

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
