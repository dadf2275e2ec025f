//! Cuts the input of an operator that computes long values. A series or a list of values comes in full batches, whatever batch size
//! has been chosen for the run.

use super::stand_in::{Batches, Partition, StandInExec};
use crate::plan_nodes::Plan;
use datafusion::error::Result;
use datafusion::physical_plan::coop::CooperativeExec;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::check_interrupts;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The same rows, in batches of at most the size of the run.
pub(super) fn of(input: Plan) -> Plan {
    StandInExec::over(Arc::new(CooperativeExec::new(input)), |partition| Ok(rows(partition)))
}

fn rows(Partition { input, task, .. }: Partition) -> Batches {
    cut(input, task.session_config().batch_size())
}

/// As [`of`], with a further bound on the rows of a batch. It is computed during the execution, when the values of subqueries are known.
pub(super) fn of_at_most(input: Plan, rows: impl Fn() -> usize + Send + Sync + 'static) -> Plan {
    StandInExec::over(Arc::new(CooperativeExec::new(input)), move |partition| {
        Ok(cut(partition.input, rows().clamp(1, partition.task.session_config().batch_size())))
    })
}

/// The same rows, in batches of at most this size.
pub(super) fn cut(input: Batches, size: usize) -> Batches {
    let slices = input.map_ok(move |batch| {
        let starts = (0..batch.num_rows()).step_by(size);
        stream::iter(starts.map(move |at| -> Result<_> {
            check_interrupts().map_err(to_datafusion)?;
            Ok(batch.slice(at, size.min(batch.num_rows() - at)))
        }))
    });
    slices.try_flatten().boxed()
}
