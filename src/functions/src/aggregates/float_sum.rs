//! Reports an overflow of `sum` and `avg` of doubles in one group, where DataFusion's accumulators return infinity.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::Float64Type;
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::Accumulator;
use quiver_base::{Error, SqlState};
use quiver_types::nan::canonical_float8;
use quiver_types::to_datafusion;

/// The error of a sum of finite floats that is infinite.
pub(crate) fn float_overflow() -> DataFusionError {
    to_datafusion(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"))
}

/// Wraps DataFusion's accumulator, whose additions are vectorised. Its result must be finite if all its inputs were.
#[derive(Debug)]
pub(crate) struct FloatSum {
    inner: Box<dyn Accumulator>,
    are_inputs_finite: bool,
}

impl FloatSum {
    pub(crate) fn new(inner: Box<dyn Accumulator>) -> FloatSum {
        FloatSum { inner, are_inputs_finite: true }
    }

    fn check(&self, value: &ScalarValue) -> DfResult<()> {
        match value {
            ScalarValue::Float64(Some(sum)) if self.are_inputs_finite && !sum.is_finite() => {
                Err(float_overflow())
            }
            _ => Ok(()),
        }
    }
}

/// Whether an array has no infinity and no NaN. The state of a distinct sum is a list, and that of a mean includes counts.
fn is_finite(array: &ArrayRef) -> bool {
    if let Some(lists) = array.as_list_opt::<i32>() {
        return lists.iter().flatten().all(|items| is_finite(&items));
    }
    array.as_primitive_opt::<Float64Type>().is_none_or(|floats| {
        // The first loop has no early exit, so that it is vectorised. It also reads the slots of NULLs.
        floats.values().iter().fold(true, |all, value| all & value.is_finite())
            || (floats.null_count() > 0 && floats.iter().flatten().all(f64::is_finite))
    })
}

impl Accumulator for FloatSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.are_inputs_finite &= values.iter().all(is_finite);
        self.inner.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.are_inputs_finite &= states.iter().all(is_finite);
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let state = self.inner.state()?;
        state.iter().try_for_each(|value| self.check(value))?;
        Ok(state)
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let result = self.inner.evaluate()?;
        self.check(&result)?;
        Ok(match result {
            ScalarValue::Float64(sum) => ScalarValue::Float64(sum.map(canonical_float8)),
            other => other,
        })
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.inner.size()
    }
}
