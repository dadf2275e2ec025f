//! Accepts client connections, assigns them to threads, and handles startup and login before a session takes over.

mod answers;
mod connection_threads;
mod gateway;
mod listener;
mod login;
mod passing;
mod reload;
mod startup;

pub use gateway::{Gateway, Visitor};
pub use listener::{ServerConfig, SqlServer};
pub use reload::Reload;
