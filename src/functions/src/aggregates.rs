//! Aggregate functions, except those of `numeric` and of vectors.

pub(crate) mod bit_aggregate;
pub(crate) mod checked_sum;
pub(crate) mod collect;
pub(crate) mod distinct;
pub(crate) mod each_group;
pub(crate) mod extreme_items;
pub(crate) mod float_extreme;
pub(crate) mod float_sum;
mod group_extremes;
pub(crate) mod group_value;
pub(crate) mod hypothetical;
pub(crate) mod interval_extreme;
pub(crate) mod interval_mean;
pub(crate) mod item_labels;
pub(crate) mod labelled;
pub(crate) mod ordered_sets;
pub(crate) mod real_sum;
pub(crate) mod regression;
pub(crate) mod sums;
