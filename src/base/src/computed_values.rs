//! Lets the crates below the analyser evaluate an expression of a definition.

use crate::{ColumnId, Result};
use arrow::array::{ArrayRef, RecordBatch};
use std::any::Any;
use std::fmt::Debug;

/// Values that an index has as its key and no column does.
pub trait ComputedValues: Any + Send + Sync + Debug {
    /// The columns that [`ComputedValues::evaluate`] wants, in the order it wants them.
    fn columns(&self) -> &[ColumnId];
    /// A value a row. NULL for rows that are not in the index, and for those (dead or not yet visible ones may be among them) that the
    /// expression fails on. The batch has exactly the columns asked for.
    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef>;
}
