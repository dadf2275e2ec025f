//! Computes an aggregate over all rows of each partition, such as `sum(x) OVER ()`, while the rows go by. It keeps one result for each
//! partition, and none of the arguments.

use super::window_inputs::has_filter;
use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, WindowExpr};
use std::sync::Arc;

/// One such function in one task.
pub(super) struct Total {
    function: Arc<dyn WindowExpr>,
    /// The state of the current partition, once that has a row.
    current: Option<Box<dyn Accumulator>>,
    /// The results of the partitions that have ended.
    ended: Vec<ArrayRef>,
}

fn as_plain(function: &Arc<dyn WindowExpr>) -> Option<&PlainAggregateWindowExpr> {
    function.as_any().downcast_ref()
}

impl Total {
    /// `None` if the function is of another kind.
    pub(super) fn of(function: &Arc<dyn WindowExpr>) -> Option<Total> {
        let frame = as_plain(function)?.get_window_frame();
        let is_total =
            frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded() && !has_filter(function);
        is_total.then(|| Total { function: function.clone(), current: None, ended: Vec::new() })
    }

    /// Adds the next batch, in which new partitions begin at `starts`.
    pub(super) fn add(&mut self, rows: &RecordBatch, starts: &[usize]) -> Result<()> {
        let (args, mut first) = (self.function.evaluate_args(rows)?, 0);
        for start in starts {
            self.update(&args, first, *start)?;
            self.end_partition()?;
            first = *start;
        }
        self.update(&args, first, rows.num_rows())
    }

    fn update(&mut self, args: &[ArrayRef], start: usize, end: usize) -> Result<()> {
        let Some(plain) = as_plain(&self.function).filter(|_| start < end) else { return Ok(()) };
        let current = match &mut self.current {
            Some(current) => current,
            none => none.insert(plain.get_aggregate_expr().create_accumulator()?),
        };
        current.update_batch(&args.iter().map(|arg| arg.slice(start, end - start)).collect::<Vec<_>>())
    }

    pub(super) fn end_partition(&mut self) -> Result<()> {
        if let Some(mut current) = self.current.take() {
            self.ended.push(current.evaluate()?.to_array()?);
        }
        Ok(())
    }

    /// The memory of the current partition's state.
    pub(super) fn bytes(&self) -> usize {
        self.current.as_ref().map_or(0, |current| current.size())
    }

    /// Takes the results of the partitions that have ended. There must be at least one.
    pub(super) fn take_results(&mut self) -> Result<ArrayRef> {
        let ended = std::mem::take(&mut self.ended);
        Ok(concat(&ended.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
    }
}
