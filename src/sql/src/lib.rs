//! The SQL server: connections, sessions, the plan cache, and DDL, DML and COPY over transactions.
//! This crate does not depend on how shards are stored or replicated.

mod admin;
mod audit;
mod backup;
mod conform;
mod copy;
mod ddl;
mod dml;
mod index_compiler;
mod lock_tables;
mod maintenance;
mod metrics;
mod nested_execute;
mod notifications;
mod outcome;
mod over_params;
mod plan_cache;
mod privileges;
mod publisher;
mod quotas;
mod routines;
mod server;
mod session;
mod statement;
mod system_time;
mod workers;

pub use backup::parse_moment;
pub use index_compiler::stateless_index_compiler;
pub use quiver_analyzer::context::BLOCKING_CALLS_MAX;
pub use quiver_wire::connection::Encryption;
pub use quiver_wire::{HbaSource, TlsFiles};
pub use server::{Gateway, Reload, ServerConfig, SqlServer, Visitor};
