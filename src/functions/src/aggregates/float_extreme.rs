//! `min` and `max` for which NaN is greater than every other float. DataFusion's versions start each group at the extreme finite
//! number, let NaN and other values replace each other, and treat a NaN with its sign bit set as the smallest value.

use super::group_extremes::best_of_each_group;
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Float64Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, SetMonotonicity, Signature,
    StatisticsArgs,
};
use quiver_types::nan::{canonical_float8, with_canonical_nans};
use std::cmp::Ordering;
use std::sync::Arc;

/// DataFusion's `min` or `max` with PostgreSQL's order of floats.
pub(crate) fn ordering_floats(engine: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(Extreme(engine)))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme(Arc<AggregateUDF>);

fn is_float(ty: &DataType) -> bool {
    matches!(ty, DataType::Float32 | DataType::Float64)
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        self.0.return_type(types)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let of_floats = is_float(args.return_type());
        let engine = self.0.accumulator(args)?;
        Ok(if of_floats { Box::new(OneNan(engine)) } else { engine })
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let of_floats = is_float(args.return_type());
        let engine = self.0.create_sliding_accumulator(args)?;
        Ok(if of_floats { Box::new(OneNan(engine)) } else { engine })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.0.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        if !is_float(args.return_type()) {
            return self.0.create_groups_accumulator(args);
        }
        let better = if self.is_descending() == Some(true) { Ordering::Greater } else { Ordering::Less };
        let choose = move |best: Option<f64>, value| {
            let value = canonical_float8(value);
            best.filter(|best| value.total_cmp(best) != better).unwrap_or(value)
        };
        // A double holds every real.
        Ok(best_of_each_group::<Float64Type>(args.return_type(), choose))
    }

    fn is_descending(&self) -> Option<bool> {
        self.0.is_descending()
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.0.order_sensitivity()
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn value_from_stats(&self, statistics: &StatisticsArgs<'_>) -> Option<ScalarValue> {
        self.0.value_from_stats(statistics)
    }

    fn set_monotonicity(&self, ty: &DataType) -> SetMonotonicity {
        self.0.inner().set_monotonicity(ty)
    }
}

/// DataFusion's accumulator of one group, which compares floats by their bits.
#[derive(Debug)]
struct OneNan(Box<dyn Accumulator>);

impl Accumulator for OneNan {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(&[with_canonical_nans(values[0].clone())])
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.retract_batch(&[with_canonical_nans(values[0].clone())])
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.state()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.0.evaluate()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
