//! The plan cache. A session caches its analysed statements by text (`statements`). Texts that differ only in constants share one
//! parameterized statement (`constants`). An analysed query caches a generic physical plan, with slots for the parameter values
//! (`kept_plan`).

mod cacheable;
mod caller;
mod constants;
mod kept_plan;
mod kept_query;
mod page;
mod statements;

pub(crate) use cacheable::Reuse;
pub(crate) use caller::Caller;
pub(crate) use constants::{Lifted, Rewritten, Shape, Shapes, Written};
pub(crate) use kept_plan::KeptPlan;
pub(crate) use kept_query::KeptQuery;
pub(crate) use statements::{KnownStatements, TEXT_BYTES_MAX};
