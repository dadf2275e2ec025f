//! INSERT, UPDATE, DELETE and MERGE. The affected rows are planned as a query, and then written through the session's
//! transaction.

mod arbiters;
mod assignments;
mod change;
mod checks;
mod conflict;
mod constraint_modes;
mod current_of;
mod defaults;
mod embedded;
mod evaluate;
mod exclusions;
mod find;
mod held;
mod insert;
mod merge;
mod partitions;
mod policies;
mod references;
mod returning;
mod row_by_row;
mod store;
mod target;
pub(crate) mod triggers;
mod values;
mod write;

pub(crate) use change::{BoundChange, bind_delete, bind_update, run_change};
pub(crate) use checks::RowChecks;
pub(crate) use constraint_modes::set_constraints;
pub(crate) use defaults::{DefaultValues, Defaults, default_of};
pub(crate) use exclusions::verify_exclusion;
pub(crate) use find::{locked_rows, row_at};
pub(crate) use held::{Held, all_rows};
pub(crate) use insert::{BoundInsert, bind_insert, placeholder_params, run_insert, take_rows};
pub(crate) use merge::{BoundMerge, bind_merge};
pub(crate) use partitions::{PartitionConstraint, Router};
pub(crate) use references::{
    References, holds_for_old_rows, look_up_deferred_keys, settle, settle_transaction, verify,
};
pub(crate) use row_by_row::{has_trigger_that_reads_sequences, is_observed, reads_moving_sequence};
pub(crate) use target::{row_schema, target_columns};
pub(crate) use write::Destination;
pub(crate) use write::piece_size::PieceSize;
