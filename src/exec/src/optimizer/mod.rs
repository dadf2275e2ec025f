//! Assembles the optimizer: the ordered tables of rules, the physical planner, and the small rules that belong to no other
//! directory.

pub(crate) mod calls_after_top_k;
pub(crate) mod collected_values;
pub(crate) mod constant_row;
mod distinct_keys;
mod expansions_in_order;
mod float_keys;
pub(crate) mod interruptible;
mod kept_sorts;
pub(crate) mod nested_unions;
mod one_row_joins;
pub(crate) mod operands_once;
pub(crate) mod physical_passes;
pub(crate) mod query_planner;
pub(crate) mod rules;
pub(crate) mod top_k_pushdown;
mod unread_values;
mod vector_groups;
pub(crate) mod volatile_after_sort;
mod window_reach;
