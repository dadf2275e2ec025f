//! Resolves calls of functions, aggregates and window functions by the types of their arguments.

pub(super) mod aggregates;
pub(super) mod arrays;
pub(super) mod bm25;
mod call;
mod citext;
pub(super) mod current_time;
pub(super) mod extensions;
pub(super) mod hstore;
pub(super) mod maxsim;
mod models;
pub(super) mod nesting;
pub(super) mod overloads;
mod populate;
pub(super) mod resolve;
mod send;
mod snapshots;
mod support;
pub(super) mod text_search;
pub(super) mod trigram;
mod valid_input;
pub(super) mod vectors;
pub(super) mod windows;
pub(super) mod xid_age;
