//! Short-circuit evaluation. `kind = 'num' AND val::int > 1` must not fail on a row of another kind.
//!
//! DataFusion evaluates both sides of AND and OR for all rows of a batch, reorders conditions by their cost, and pushes each
//! condition of a filter down separately. This directory restores the written order for expressions that can fail (`failure.rs`).
//! Scans evaluate their conditions in order by themselves.
//!
//! | files | job |
//! |---|---|
//! | `pushdown.rs`, `order_mark.rs` | A condition that is pushed down stays behind the conditions that precede it. |
//! | `lower.rs`, `lazy.rs`, `in_order.rs` | In the finished plan, AND and OR evaluate their right side only for undecided rows. |
//! | `long_values.rs` | A lazy function also computes long intermediate values for a few rows at a time. |
//! | `barrier.rs`, `leakproof.rs` | A condition that could reveal a row does not see the rows that a policy hides. |
//! | `projection.rs` | A computed column stays above the filters below it. |
//! | `aggregate_filters.rs` | The FILTER of an aggregate is evaluated before its arguments. |

mod aggregate_filters;
mod barrier;
mod failure;
mod in_order;
mod lazy;
mod leakproof;
mod long_values;
mod lower;
mod order_mark;
mod projection;
mod pushdown;

pub(crate) use aggregate_filters::FiltersBeforeArguments;
pub(crate) use barrier::{BelowFences, fence_function, has_fence, is_barrier, is_policy_mark, with_fences};
pub use barrier::{behind_barrier, with_policy};
pub use failure::can_fail;
pub(crate) use failure::{
    Columns, Failure, failure, failure_on_row, may_fail_on_ordinary_values, of_part, reads_rows,
};
pub(crate) use in_order::{InOrder, in_order};
pub(crate) use lazy::{all_inlined, inlined, with_plain_logic};
pub use long_values::makes_long_value;
pub(crate) use lower::{lowered, lowered_expr};
pub(crate) use order_mark::is_mark;
pub(crate) use projection::{ProjectionsAboveFilters, footprint};
pub(crate) use pushdown::PushDownFiltersInOrder;

#[cfg(test)]
mod tests;
