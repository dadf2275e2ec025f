//! Lets the crates below the analyser evaluate an expression of a definition.

use crate::{ColumnId, Result};
use arrow::array::{ArrayRef, RecordBatch};
use std::any::Any;
use std::fmt::Debug;

/// Computes the key values of an index whose key is not simply a column of the table.
pub trait ComputedValues: Any + Send + Sync + Debug {
    /// The columns that [`ComputedValues::evaluate`] needs, in the order in which it expects them.
    fn columns(&self) -> &[ColumnId];
    /// Returns one value for each row of `batch`, which has exactly the requested columns. The value is NULL for rows that
    /// are not in the index, and for rows on which the expression fails, which may include dead or not yet visible rows.
    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef>;
}
