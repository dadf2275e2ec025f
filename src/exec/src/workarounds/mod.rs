//! Protection against defects of DataFusion. Each file describes the defect that it avoids, and `docs/internals/optimizer.md`
//! lists them by rule.
//!
//! Each file needs a case in `src/exec/src/tests/datafusion_defects.txt`, which is a query that DataFusion alone gets wrong. When an
//! upgrade corrects the defect, the test `datafusion_defects` fails and names the workaround that can be removed.

pub(crate) mod distinct_aggregates;
pub(crate) mod effects_at_offsets;
pub(crate) mod empty_unions;
pub(crate) mod filter_pushdown;
pub(crate) mod functional_dependencies;
pub(crate) mod item_labels;
pub(crate) mod join_conditions;
pub(crate) mod join_input_order;
pub(crate) mod join_key_labels;
pub(crate) mod limits_above_groups;
pub(crate) mod merged_bounds;
pub(crate) mod one_group_aggregates;
pub(crate) mod padded_constants;
pub(crate) mod sorts_at_offsets;
pub(crate) mod volatile_coalesce;
pub(crate) mod volatile_constants;
pub(crate) mod window_keys;
