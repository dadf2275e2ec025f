//! The indexes over scalar values and texts, and how an index file is read by range.

pub(crate) mod lookup;
pub(crate) mod ordered;
pub(crate) mod ranged;
mod scratch;
mod sorted_runs;
pub(crate) mod text_index;
