//! Functions, aggregates and window functions: which one a call means, given the types of its arguments.

pub(super) mod aggregates;
mod call;
pub(super) mod nesting;
pub(super) mod resolve;
pub(super) mod vectors;
pub(super) mod windows;
