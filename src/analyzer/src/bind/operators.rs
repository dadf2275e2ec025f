//! Operators, conditions, CASE and rows, given the types of their operands.

pub(super) mod between;
pub(super) mod binary;
pub(super) mod choices;
pub(super) mod comparison;
pub(super) mod conditions;
mod date_bounds;
mod hooks;
mod images;
mod numbers;
pub(super) mod numeric_comparison;
pub(super) mod pairwise;
mod patterns;
pub(super) mod quantified;
pub(super) mod records;
pub(super) mod subscripts;
pub(super) mod unary;
