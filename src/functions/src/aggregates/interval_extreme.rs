//! `min` and `max` of intervals, which compare their lengths.

use super::group_extremes::best_of_each_group;
use crate::ordering::length;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
};
use std::sync::Arc;

/// `max` of intervals, or `min`.
pub fn interval_extreme_aggregate(greatest: bool) -> Arc<AggregateUDF> {
    let signature = Signature::any(1, Volatility::Immutable);
    Arc::new(AggregateUDF::new_from_impl(Extreme { greatest, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    greatest: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        // The optimizer's rules for `min` and `max` would sort intervals in Arrow's order.
        if self.greatest { "max_interval" } else { "min_interval" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Ok(DataType::Interval(IntervalUnit::MonthDayNano))
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(Best { greatest: self.greatest, value: None }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        let greatest = self.greatest;
        let choose = move |best, value| better(greatest, best, value);
        Ok(best_of_each_group::<IntervalMonthDayNanoType>(args.return_type(), choose))
    }
}

/// The longer or the shorter of two intervals. Of equal ones, PostgreSQL returns the later.
fn better(
    greatest: bool,
    best: Option<IntervalMonthDayNano>,
    value: IntervalMonthDayNano,
) -> IntervalMonthDayNano {
    let stays = |best: &IntervalMonthDayNano| match greatest {
        true => length(*best) > length(value),
        false => length(*best) < length(value),
    };
    best.filter(stays).unwrap_or(value)
}

#[derive(Debug)]
struct Best {
    greatest: bool,
    value: Option<IntervalMonthDayNano>,
}

impl Accumulator for Best {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        for value in values[0].as_primitive::<IntervalMonthDayNanoType>().iter().flatten() {
            self.value = Some(better(self.greatest, self.value, value));
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(ScalarValue::IntervalMonthDayNano(self.value))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}
