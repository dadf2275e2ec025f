//! Plans that are used again. A session remembers the statements that it has analysed, by their text (`statements`); texts that differ in
//! constants alone are one statement with parameters (`constants`); and an analysed query keeps the physical plan of its last run, with
//! slots for the values of parameters (`kept_plan`).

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
