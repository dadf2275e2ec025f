//! The plan cache. A session caches its analysed statements by text (`statements`). Texts that differ only in constants share one
//! parameterized statement (`constants`). An analysed query caches generic physical plans, with slots for the parameter values
//! (`cached_plan`).

mod bare_text;
mod cacheable;
mod cached_plan;
mod cached_query;
mod caller;
mod chosen_order;
mod constants;
mod page;
mod param_count;
mod param_lists;
mod sizes;
mod statements;

pub(crate) use bare_text::bare_range;
pub(crate) use cacheable::Reuse;
pub(crate) use cached_plan::CachedPlan;
pub(crate) use cached_query::CachedQuery;
pub(crate) use caller::Caller;
pub(crate) use constants::{Lifted, Rewritten, Shape, Shapes, Written};
pub(crate) use sizes::statement_bytes;
pub(crate) use statements::{KnownStatements, TEXT_BYTES_MAX, Usage};
