//! Expressions that the engine adds to DataFusion, and functions that inspect or rewrite expressions. This directory is
//! independent of storage.

pub(crate) mod columns;
pub(crate) mod distances;
pub(crate) mod effects;
pub(crate) mod float_order;
pub(crate) mod has_items;
pub(crate) mod implication;
pub(crate) mod large_constant;
pub(crate) mod lists;
pub(crate) mod params;
pub(crate) mod presence;
pub(crate) mod resolve;
pub(crate) mod subqueries;
