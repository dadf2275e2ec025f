//! The server's side of connections: the listener, the threads that they live on, how one starts and logs in. Then a session serves it.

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
