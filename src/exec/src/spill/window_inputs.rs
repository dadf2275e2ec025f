//! Reduces rows to what window functions read of them. Each column keeps its position, so the functions need no change.

use arrow::array::{ArrayRef, Int64Array, NullArray};
use arrow::compute::{concat, partition};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::logical_expr::{WindowFrame, WindowFrameBound, WindowFrameUnits};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use quiver_storage::batch_of;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// Finds where the values of some columns change from one row to the next, over a sequence of batches.
#[derive(Default)]
pub(super) struct Runs {
    /// The last row so far.
    last: Vec<ArrayRef>,
}

impl Runs {
    /// The rows of the next batch that differ from their predecessors. The batch must not be empty.
    pub(super) fn starts(&mut self, columns: &[ArrayRef]) -> Result<Vec<usize>> {
        if columns.is_empty() {
            return Ok(Vec::new());
        }
        let pairs = self.last.iter().zip(columns).map(|(last, next)| concat(&[last, &next.slice(0, 1)]));
        let pairs = pairs.collect::<Result<Vec<_>, _>>()?;
        let continues = !pairs.is_empty() && partition(&pairs)?.len() == 1;
        self.last = columns.iter().map(|column| column.slice(column.len() - 1, 1)).collect();
        Ok(partition(columns)?.ranges().iter().map(|run| run.start).skip(continues.into()).collect())
    }
}

/// What the functions need of a column.
enum Need {
    Nothing,
    Values,
    /// It is a sort key of which only the order matters, so a number that moves by `step` at each change stands in for it.
    Order {
        step: i64,
        number: i64,
        runs: Runs,
    },
}

/// The reduction for one sequence of sorted batches.
pub(super) struct WindowInputs {
    needs: Vec<Need>,
    schema: SchemaRef,
}

impl WindowInputs {
    pub(super) fn new(functions: &[Arc<dyn WindowExpr>], schema: &Schema) -> WindowInputs {
        let mut needs: Vec<Need> = schema.fields().iter().map(|_| Need::Nothing).collect();
        let mut read = Vec::new();
        for function in functions {
            let mut computed = function.expressions();
            for key in function.order_by() {
                let is_long =
                    |column: &&Column| schema.field(column.index()).data_type().primitive_width().is_none();
                match key.expr.downcast_ref::<Column>().filter(is_long) {
                    Some(column) if !has_distances(function.get_window_frame()) => {
                        let step = if key.options.descending { -1 } else { 1 };
                        needs[column.index()] = Need::Order { step, number: 0, runs: Runs::default() };
                    }
                    _ => computed.push(key.expr.clone()),
                }
            }
            read.extend(computed.iter().flat_map(collect_columns).map(|column| column.index()));
            read.extend(filter_columns(function, needs.len()));
        }
        read.into_iter().for_each(|column| needs[column] = Need::Values);
        let field = |(field, need): (&Arc<Field>, &Need)| match need {
            Need::Nothing => Field::new(field.name(), DataType::Null, true),
            Need::Values => field.as_ref().clone(),
            Need::Order { .. } => Field::new(field.name(), DataType::Int64, false),
        };
        let fields: Vec<Field> = schema.fields().iter().zip(&needs).map(field).collect();
        WindowInputs { needs, schema: Arc::new(Schema::new(fields)) }
    }

    /// Reduces the next batch, which must not be empty.
    pub(super) fn of(&mut self, rows: &RecordBatch) -> Result<RecordBatch> {
        let count = rows.num_rows();
        let reduce = |(column, need): (&ArrayRef, &mut Need)| -> Result<ArrayRef> {
            Ok(match need {
                Need::Nothing => Arc::new(NullArray::new(count)),
                Need::Values => column.clone(),
                Need::Order { step, number, runs } => {
                    let mut numbers = Vec::with_capacity(count);
                    for start in runs.starts(std::slice::from_ref(column))? {
                        numbers.resize(start, *number);
                        *number += *step;
                    }
                    numbers.resize(count, *number);
                    Arc::new(Int64Array::from(numbers))
                }
            })
        };
        let columns = rows.columns().iter().zip(&mut self.needs).map(reduce).collect::<Result<_>>()?;
        batch_of(self.schema.clone(), columns, count).map_err(to_datafusion)
    }
}

/// Whether a frame is bounded by a difference between values of the sort key.
fn has_distances(frame: &WindowFrame) -> bool {
    let is_offset =
        |bound: &WindowFrameBound| !bound.is_unbounded() && *bound != WindowFrameBound::CurrentRow;
    frame.units == WindowFrameUnits::Range && (is_offset(&frame.start_bound) || is_offset(&frame.end_bound))
}

/// Whether a function may have a FILTER. DataFusion shows it only in its debug output.
pub(super) fn has_filter(function: &Arc<dyn WindowExpr>) -> bool {
    !function.as_any().is::<StandardWindowExpr>() && !format!("{function:?}").ends_with("filter: None }")
}

/// The columns that the FILTER of a function may read. If the debug output has an unknown form, all columns count.
pub(super) fn filter_columns(function: &Arc<dyn WindowExpr>, columns: usize) -> Vec<usize> {
    if !has_filter(function) {
        return Vec::new();
    }
    let text = format!("{function:?}");
    let shown = |at: &usize| format!("{:?}", Column::new("", *at)).rsplit('"').next().map(str::to_owned);
    let filter = text.split_once("filter: Some(").map(|(_, filter)| filter);
    (0..columns)
        .filter(|at| filter.zip(shown(at)).is_none_or(|(filter, end)| filter.contains(&end)))
        .collect()
}
