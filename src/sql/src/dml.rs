//! INSERT, UPDATE, DELETE and SELECT … FOR UPDATE: what they change is planned as a query, then written through the
//! session's transaction.

mod arbiters;
mod change;
mod checks;
mod conflict;
mod defaults;
mod evaluate;
mod held;
mod insert;
mod lock;
mod partitions;
mod policies;
mod references;
mod returning;
mod store;
mod target;
pub(crate) mod triggers;
mod values;
mod write;

pub(crate) use change::{
    ATTEMPTS_MAX, BoundChange, bind_delete, bind_update, outrun, run_change, target_factor,
};
pub(crate) use checks::{RowChecks, row_condition};
pub(crate) use defaults::{DefaultValues, Defaults, default_of};
pub(crate) use held::{Held, all_rows};
pub(crate) use insert::{BoundInsert, bind_insert, run_insert};
pub(crate) use lock::{BoundLocking, bind_locking};
pub(crate) use partitions::{PartitionConstraint, Router};
pub(crate) use references::{References, settle, settle_transaction, verify};
pub(crate) use target::row_schema;
pub(crate) use target::target as target_of;
pub(crate) use target::target_columns;
pub(crate) use write::Destination;
