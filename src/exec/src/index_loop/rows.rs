//! The outer rows of a slice, the inner rows that belong to them, and the limits within which an index loop keeps both in memory.

use crate::context::Statement;
use crate::plan_nodes::Plan;
use crate::recursion::rows_in_task;
use arrow::array::{Array, ArrayRef, UInt32Array, new_null_array};
use arrow::compute::{concat_batches, take, take_arrays};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow::row::{RowConverter, SortField};
use datafusion::common::utils::normalize_float_zero;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use quiver_base::batch_bytes;
use quiver_types::to_datafusion;
use std::fmt::Debug;
use std::sync::Arc;

/// Larger results are left to operators that count their memory.
const BYTES_MAX: usize = 8 << 20;

/// An operator that works for many outer rows at once.
pub(super) trait Operator: Debug + Send + Sync {
    /// Returns the inner rows of all these outer rows.
    fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows>;
}

/// A part of the subquery's plan.
#[derive(Debug)]
pub(super) enum Node {
    /// A plan that has the same rows for every outer row.
    Fixed(Plan),
    Correlated(Box<dyn Operator>),
}

impl Node {
    pub(super) fn of(operator: impl Operator + 'static) -> Node {
        Node::Correlated(Box::new(operator))
    }

    pub(super) fn rows(&self, outer: &Outer, run: &Run<'_>) -> Result<Rows> {
        run.statement.check_cancel().map_err(to_datafusion)?;
        let rows = match self {
            Node::Correlated(operator) => operator.rows(outer, run)?,
            Node::Fixed(plan) => {
                let rows = run.fixed(plan)?;
                let count = rows.num_rows();
                run.check(count * outer.rows, batch_bytes(&rows) * outer.rows)?;
                let of = (0..outer.rows as u32).flat_map(|row| std::iter::repeat_n(row, count)).collect();
                let places: Vec<u32> = (0..outer.rows).flat_map(|_| 0..count as u32).collect();
                Rows::new(of, rows.schema(), run.taken(rows.columns(), &places)?)?
            }
        };
        run.check(rows.of.len(), batch_bytes(&rows.batch))?;
        Ok(rows)
    }
}

/// One run of the loop.
pub(super) struct Run<'a> {
    pub(super) statement: Arc<dyn Statement>,
    pub(super) task: &'a Arc<TaskContext>,
    /// The most rows that one operator may read or return.
    pub(super) rows_max: usize,
}

/// The error with which the loop gives up. No client sees it.
pub(super) fn too_much() -> DataFusionError {
    DataFusionError::ResourcesExhausted("an index loop has too much work".to_owned())
}

impl Run<'_> {
    pub(super) fn check(&self, rows: usize, bytes: usize) -> Result<()> {
        if rows > self.rows_max || bytes > BYTES_MAX { Err(too_much()) } else { Ok(()) }
    }

    /// The rows of a plan that reads no outer value.
    pub(super) fn fixed(&self, plan: &Plan) -> Result<RecordBatch> {
        let batches = rows_in_task(plan, self.task, None)?.ok_or_else(too_much)?;
        Ok(concat_batches(&plan.schema(), &batches)?)
    }

    /// The values at some positions, which may repeat.
    pub(super) fn taken(&self, columns: &[ArrayRef], places: &[u32]) -> Result<Vec<ArrayRef>> {
        columns.iter().try_for_each(|values| self.check_copies(values, places))?;
        Ok(take_arrays(columns, &UInt32Array::from(places.to_vec()), None)?)
    }

    /// Gives up before the copies of long values exceed the limit.
    pub(super) fn check_copies(&self, values: &ArrayRef, places: &[u32]) -> Result<()> {
        if values.data_type().is_primitive() {
            return Ok(());
        }
        let mut copies = vec![0_usize; values.len()];
        places.iter().for_each(|at| copies[*at as usize] += 1);
        let column = RecordBatch::try_from_iter([("", values.clone())])?;
        // Measuring each value is slow, and mostly the bound of the whole column is enough.
        if batch_bytes(&column).saturating_mul(copies.iter().copied().max().unwrap_or(0)) <= BYTES_MAX {
            return Ok(());
        }
        let copied = copies.iter().enumerate().filter(|(_, count)| **count > 0);
        self.check(0, copied.map(|(at, count)| batch_bytes(&column.slice(at, 1)) * count).sum())
    }
}

/// The values of some outer rows.
#[derive(Clone)]
pub(super) struct Outer {
    pub(super) columns: Vec<ArrayRef>,
    pub(super) rows: usize,
}

/// The inner rows of some outer rows.
pub(super) struct Rows {
    /// The outer row of each, in ascending order.
    pub(super) of: Vec<u32>,
    pub(super) batch: RecordBatch,
}

impl Rows {
    pub(super) fn new(of: Vec<u32>, schema: SchemaRef, columns: Vec<ArrayRef>) -> Result<Rows> {
        Ok(Rows { batch: batch_of(schema, columns, of.len())?, of })
    }

    /// Puts rows in the order of their outer rows, and keeps their order otherwise.
    pub(super) fn grouped(of: Vec<u32>, batch: RecordBatch) -> Result<Rows> {
        let mut order: Vec<u32> = (0..of.len() as u32).collect();
        order.sort_by_key(|at| of[*at as usize]);
        Rows { of, batch }.picked(order)
    }

    /// The rows at some positions, none of which repeats.
    pub(super) fn picked(self, places: Vec<u32>) -> Result<Rows> {
        if places.len() == self.of.len() && places.is_sorted() {
            return Ok(self);
        }
        let (of, places) = (picked(&self.of, &places), UInt32Array::from(places));
        let columns = self.batch.columns().iter().map(|column| Ok(take(column, &places, None)?));
        Rows::new(of, self.batch.schema(), columns.collect::<Result<_>>()?)
    }
}

pub(super) fn picked<T: Copy>(items: &[T], places: &[u32]) -> Vec<T> {
    places.iter().map(|at| items[*at as usize]).collect()
}

/// The values at some positions, and NULL where the position is NULL.
pub(super) fn or_nulls(values: &ArrayRef, places: &UInt32Array) -> Result<ArrayRef> {
    match values.is_empty() {
        true => Ok(new_null_array(values.data_type(), places.len())),
        false => Ok(take(values, places, None)?),
    }
}

pub(super) fn batch_of(schema: SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}

/// Encodes values as bytes that are equal if the values are identical.
pub(super) fn encoded(keys: &[ArrayRef]) -> Result<arrow::row::Rows> {
    let fields = keys.iter().map(|key| SortField::new(key.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?.convert_columns(keys)?)
}

/// Encodes the keys of groups and joins, which are equal only within one outer row. The two zeros of floats are one such key.
pub(super) fn encoded_within(of: &[u32], keys: &[ArrayRef]) -> Result<arrow::row::Rows> {
    let of: ArrayRef = Arc::new(UInt32Array::from(of.to_vec()));
    encoded(&std::iter::once(of).chain(keys.iter().map(normalize_float_zero)).collect::<Vec<_>>())
}
