//! `ntile`, `lag`, `lead` and `nth_value` with arguments that are evaluated for each row and may be NULL. DataFusion's versions take
//! literals only, and read a NULL as 0.

use crate::relabelled;
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array, new_null_array};
use arrow::compute::{cast, interleave};
use arrow::datatypes::{DataType, Field, FieldRef, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    LimitEffect, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use datafusion::physical_expr::PhysicalExpr;
use quiver_base::{Error, SqlState};
use quiver_types::to_datafusion;
use std::ops::Range;
use std::sync::Arc;

/// The version of a window function that takes any expressions as arguments; `None` if the function has no such version.
pub fn with_row_arguments(name: &str) -> Option<Arc<WindowUDF>> {
    let kind =
        [Kind::Ntile, Kind::Lag, Kind::Lead, Kind::Nth].into_iter().find(|kind| kind.name() == name)?;
    let signature = Signature::variadic_any(Volatility::Immutable);
    Some(Arc::new(WindowUDF::new_from_impl(RowArguments { kind, signature })))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Ntile,
    Lag,
    Lead,
    Nth,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Ntile => "ntile",
            Kind::Lag => "lag",
            Kind::Lead => "lead",
            Kind::Nth => "nth_value",
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct RowArguments {
    kind: Kind,
    signature: Signature,
}

impl WindowUDFImpl for RowArguments {
    fn name(&self) -> &str {
        self.kind.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> DfResult<FieldRef> {
        Ok(Arc::new(match args.input_fields().first().filter(|_| self.kind != Kind::Ntile) {
            Some(value) => value.as_ref().clone().with_name(args.name()).with_nullable(true),
            None => Field::new(args.name(), DataType::Int32, true),
        }))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs<'_>) -> DfResult<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Evaluator { kind: self.kind, has_default: args.input_exprs().len() > 2, row: 0 }))
    }

    fn limit_effect(&self, _: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        LimitEffect::Unknown
    }
}

/// Computes the function over one whole partition.
#[derive(Debug)]
struct Evaluator {
    kind: Kind,
    has_default: bool,
    /// The row whose frame comes next. DataFusion passes the frames in the order of the rows.
    row: usize,
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        self.kind == Kind::Nth
    }

    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> DfResult<ScalarValue> {
        let nth = integers(&values[1].slice(self.row, 1))?.iter().next().flatten();
        self.row += 1;
        let nth = nth.map(|nth| positive(nth, "nth_value", SqlState::INVALID_ARGUMENT_FOR_NTH_VALUE));
        match nth.transpose()?.and_then(|nth| frame.clone().nth(nth - 1)) {
            Some(at) => ScalarValue::try_from_array(&values[0], at),
            None => ScalarValue::try_from(values[0].data_type()),
        }
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> DfResult<ArrayRef> {
        if self.kind == Kind::Ntile {
            return buckets(&integers(&values[0])?);
        }
        let ty = values[0].data_type();
        let null = new_null_array(ty, 1);
        let defaults = if self.has_default { relabelled(values[2].clone(), ty)? } else { null.clone() };
        let offsets = integers(&values[1])?;
        // The arrays that a result is taken from.
        let (of_values, of_defaults, of_null) = (0, 1, 2);
        let source = |(row, offset): (usize, Option<i64>)| {
            let Some(offset) = offset else { return (of_null, 0) };
            let step = if self.kind == Kind::Lag { offset.saturating_neg() } else { offset };
            match isize::try_from(step).ok().and_then(|step| row.checked_add_signed(step)) {
                Some(at) if at < rows => (of_values, at),
                _ if self.has_default => (of_defaults, row),
                _ => (of_null, 0),
            }
        };
        let sources: Vec<(usize, usize)> = offsets.iter().enumerate().map(source).collect();
        Ok(interleave(&[values[0].as_ref(), defaults.as_ref(), null.as_ref()], &sources)?)
    }
}

fn integers(values: &ArrayRef) -> DfResult<Int64Array> {
    Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
}

fn positive(argument: i64, function: &str, state: SqlState) -> DfResult<usize> {
    usize::try_from(argument).ok().filter(|argument| *argument > 0).ok_or_else(|| {
        to_datafusion(Error::new(state, format!("argument of {function} must be greater than zero")))
    })
}

/// `ntile`. As in PostgreSQL, the first argument that is not NULL gives the number of buckets, and the rows before it get NULL.
fn buckets(counts: &Int64Array) -> DfResult<ArrayRef> {
    let rows = counts.len();
    let Some(first) = (0..rows).find(|row| counts.is_valid(*row)) else {
        return Ok(new_null_array(&DataType::Int32, rows));
    };
    let count = positive(counts.value(first), "ntile", SqlState::INVALID_ARGUMENT_FOR_NTILE_FUNCTION)?;
    // The first buckets take one of the remaining rows each.
    let (size, larger) = (rows / count, rows % count);
    let bucket = |at: usize| match at.checked_sub(larger * (size + 1)) {
        None => at / (size + 1),
        Some(behind) => larger + behind / size,
    };
    let number = |row: usize| i32::try_from(bucket(row.checked_sub(first)?) + 1).ok();
    Ok(Arc::new((0..rows).map(number).collect::<Int32Array>()))
}
