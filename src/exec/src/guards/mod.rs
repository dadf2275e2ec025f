//! Conditions that guard others. `kind = 'num' AND val::int > 1` must not fail on a row of another kind, nor
//! `CASE WHEN kind = 'num' THEN val::int > 1 ELSE false END`, which DataFusion makes a conjunction of.
//!
//! DataFusion evaluates both sides of AND and OR for all rows of a batch, puts what it takes for cheap first, and pushes each condition of a
//! filter down by itself. So three things are done here, to expressions that can fail alone (`failure.rs`): while filters are pushed
//! down, such a condition takes along what was asked before it (`pushdown.rs`, `turn.rs`); in the finished plan AND and OR are evaluated
//! from left to right, the right side for rows that it decides about (`lower.rs`, `lazy.rs`, `in_order.rs`); and what a projection
//! computes stays above the filters below it (`projection.rs`); a FILTER comes before the arguments of its aggregate (`filtered.rs`). Scans evaluate their conjuncts in order by themselves (`filter.rs`).

mod bounds;
mod coalesce;
mod failure;
mod filtered;
mod in_order;
mod lazy;
mod lower;
mod projection;
mod pushdown;
mod turn;

pub use coalesce::coalesce_once;
pub(crate) use failure::{Columns, Failure, failure, failure_on_row};
pub(crate) use filtered::FiltersBeforeArguments;
pub(crate) use in_order::InOrder;
pub(crate) use lazy::inlined;
pub(crate) use lower::{lowered, lowered_expr};
pub(crate) use projection::ProjectionsAboveFilters;
pub(crate) use pushdown::PushDownInTurn;

#[cfg(test)]
mod tests;
