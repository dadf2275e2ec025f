//! Speaks PostgreSQL: protocol, sessions, parsing, binding, DDL and DML over transactions, system catalogs.
//! Knows nothing of shards on disk or of Raft.

mod admin;
mod backends;
mod backup;
mod bind;
mod catalog;
mod conform;
mod constraints;
mod context;
mod copy;
mod ddl;
mod dml;
mod functions;
mod index_compiler;
mod maintenance;
mod metrics;
mod notice;
mod outcome;
mod parser;
mod plan_cache;
mod quotas;
mod server;
mod session;
mod settings;
mod stat_statements;
mod statement;
mod string_literals;
mod wire;

pub use backup::parse_moment;
pub use metrics::SqlMetrics;
pub use server::{Reload, STACK_BYTES, ServerConfig, SqlServer};
pub use wire::tls::end_point as tls_end_point;
pub use wire::{HbaSource, TlsFiles};
