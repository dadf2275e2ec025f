//! Cuts the input of a projection that makes its rows much wider. A series or a list of values comes in full batches, whatever batch size
//! has been chosen for the run.

use super::stand_in::{Batches, Partition, StandInExec};
use super::widths::subquery_bytes;
use crate::plan_nodes::Plan;
use datafusion::error::Result;
use datafusion::physical_plan::coop::CooperativeExec;
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// The same rows, in batches of at most the size of the run.
pub(super) fn of(input: Plan) -> Plan {
    StandInExec::over(Arc::new(CooperativeExec::new(input)), |partition| Ok(rows(partition)))
}

fn rows(Partition { input, task, .. }: Partition) -> Batches {
    cut(input, task.session_config().batch_size())
}

/// The input of a projection that copies the values of subqueries, in batches for which the copies take at most `bytes_max`. Only the
/// execution knows the length of these values.
pub(super) fn for_subquery_values(input: Plan, projection: Plan, bytes_max: usize) -> Plan {
    StandInExec::over(Arc::new(CooperativeExec::new(input)), move |partition| {
        let size = bytes_max / subquery_bytes(&projection).max(1);
        Ok(cut(partition.input, size.clamp(1, partition.task.session_config().batch_size())))
    })
}

/// The same rows, in batches of at most this size.
pub(super) fn cut(input: Batches, size: usize) -> Batches {
    let slices = input.map_ok(move |batch| {
        let starts = (0..batch.num_rows()).step_by(size);
        stream::iter(
            starts.map(move |at| -> Result<_> { Ok(batch.slice(at, size.min(batch.num_rows() - at))) }),
        )
    });
    slices.try_flatten().boxed()
}
