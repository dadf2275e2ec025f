//! The functions of PostgreSQL's contrib extensions.

pub mod fuzzystrmatch;
pub mod hstore_rows;
pub mod pgcrypto;
pub(crate) mod trigram;
pub mod uuid_ossp;
