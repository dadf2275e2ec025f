//! `row_number()` for the inner rows of a batch of outer rows. DataFusion's windows keep a state for each partition, which costs
//! more than the few rows of one outer row.

use arrow::array::{ArrayRef, AsArray, UInt64Array};
use arrow::compute::{SortColumn, SortOptions, lexsort_to_indices};
use arrow::datatypes::{DataType, Field, FieldRef, UInt32Type};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Expr, PartitionEvaluator, Signature, SortExpr, Volatility, WindowUDF, WindowUDFImpl,
};
use std::sync::Arc;

/// A window over all rows that numbers the rows with the same `outer_row`, by `order` or else in input order.
pub(super) fn row_number_within(outer_row: Expr, order: Vec<SortExpr>) -> Expr {
    let options = |key: &SortExpr| SortOptions { descending: !key.asc, nulls_first: key.nulls_first };
    let function = RowNumberWithin {
        order: order.iter().map(options).collect(),
        signature: Signature::variadic_any(Volatility::Immutable),
    };
    let args = std::iter::once(outer_row).chain(order.into_iter().map(|key| key.expr)).collect();
    WindowFunction::new(Arc::new(WindowUDF::from(function)), args).into()
}

/// The window function that numbers rows within each outer row. The arguments are the outer row's number, then the sort keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct RowNumberWithin {
    order: Vec<SortOptions>,
    signature: Signature,
}

impl WindowUDFImpl for RowNumberWithin {
    fn name(&self) -> &str {
        "row_number_within"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn partition_evaluator(&self, _: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(self.clone()))
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(args.name(), DataType::UInt64, false)))
    }
}

impl PartitionEvaluator for RowNumberWithin {
    fn evaluate_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let outer_rows = args[0].as_primitive::<UInt32Type>().values();
        let key = |(values, options): (&ArrayRef, &SortOptions)| SortColumn {
            values: values.clone(),
            options: Some(*options),
        };
        let keys: Vec<SortColumn> = args[1..].iter().zip(&self.order).map(key).collect();
        let order = match keys.is_empty() {
            true => (0..rows as u32).collect(),
            false => lexsort_to_indices(&keys, None)?.values().clone(),
        };
        let mut counts = vec![0; outer_rows.iter().max().map_or(0, |last| *last as usize + 1)];
        let mut numbers = vec![0; rows];
        for at in order.iter().map(|at| *at as usize) {
            let count = &mut counts[outer_rows[at] as usize];
            *count += 1;
            numbers[at] = *count;
        }
        Ok(Arc::new(UInt64Array::from(numbers)))
    }
}
