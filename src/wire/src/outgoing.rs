//! The client's side of the protocol, for CLI commands that query a server and for the subscription and embedding workers.
//!
//! | file | job |
//! |---|---|
//! | `parameters.rs` | Reads connection strings as libpq does |
//! | `encryption.rs`, `verifier.rs` | libpq's `sslmode` and its rules for certificates |
//! | `login.rs` | Opens a connection and authenticates |
//! | `connection.rs` | Runs statements and COPY. Unlike tokio-postgres, it can speak the replication protocol. |

mod connection;
mod encryption;
mod login;
mod parameters;
mod verifier;

pub use connection::{Answer, Outgoing, Parameter, Row};
pub use encryption::{Attempt, Encryption};
pub use login::Target;
pub use parameters::Parameters;
