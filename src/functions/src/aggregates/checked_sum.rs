//! Sums of intervals and doubles that report an overflow. DataFusion's accumulators wrap around or return infinity. The states
//! here have the layout of DataFusion's: a sum, or a count and a sum for a mean.

use arrow::array::{
    Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray,
    UInt64Array,
};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Float64Type, IntervalMonthDayNanoType, UInt64Type};
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use quiver_types::nan::with_canonical_nans;
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The accumulator for the sums of intervals in many groups.
pub(crate) fn interval_sums() -> Box<dyn GroupsAccumulator> {
    Box::new(IntervalSum::default().0)
}

/// The accumulator for the sums of doubles in many groups, or for their means.
pub(crate) fn float_sums(is_mean: bool) -> Box<dyn GroupsAccumulator> {
    Box::new(Sums::<Float64Type>::new(&DataType::Float64, is_mean))
}

/// A type whose values are added.
trait Addend: ArrowPrimitiveType {
    /// The sum of two values; `None` if it overflows.
    fn added(sum: Self::Native, value: Self::Native) -> Option<Self::Native> {
        sum.add_checked(value).ok()
    }
}

impl Addend for IntervalMonthDayNanoType {}

impl Addend for Float64Type {
    fn added(sum: f64, value: f64) -> Option<f64> {
        let total = sum + value;
        (!total.is_infinite() || sum.is_infinite() || value.is_infinite()).then_some(total)
    }
}

#[derive(Debug)]
struct Sums<T: ArrowPrimitiveType> {
    ty: DataType,
    with_counts: bool,
    sums: Vec<T::Native>,
    counts: Vec<u64>,
}

fn overflow(ty: &DataType) -> DataFusionError {
    match ty {
        DataType::Float64 => super::float_sum::float_overflow(),
        _ => to_datafusion(crate::datetime::time::out_of_range()),
    }
}

/// The rows that have a value and pass the aggregate's filter; `None` if all do.
fn counted(values: &dyn Array, filter: Option<&BooleanArray>) -> Option<NullBuffer> {
    let passed =
        filter.and_then(|it| NullBuffer::union(Some(&NullBuffer::new(it.values().clone())), it.nulls()));
    NullBuffer::union(values.nulls(), passed.as_ref())
}

impl<T: Addend> Sums<T> {
    fn new(ty: &DataType, with_counts: bool) -> Self {
        Sums { ty: ty.clone(), with_counts, sums: Vec::new(), counts: Vec::new() }
    }

    /// Adds each value to its group. `count_of` says how many rows the value at a position stands for.
    fn add(
        &mut self,
        values: &ArrayRef,
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
        count_of: impl Fn(usize) -> u64,
    ) -> DfResult<()> {
        self.sums.resize(total, T::Native::ZERO);
        self.counts.resize(total, 0);
        let counted = counted(values, filter);
        for (row, (value, group)) in values.as_primitive::<T>().values().iter().zip(groups).enumerate() {
            if counted.as_ref().is_none_or(|counted| counted.is_valid(row)) {
                self.sums[*group] = T::added(self.sums[*group], *value).ok_or_else(|| overflow(&self.ty))?;
                self.counts[*group] += count_of(row);
            }
        }
        Ok(())
    }

    fn state_of(&self, sums: Vec<T::Native>, counts: Vec<u64>) -> Vec<ArrayRef> {
        let nulls: NullBuffer = counts.iter().map(|count| *count > 0).collect();
        let sums = PrimitiveArray::<T>::new(sums.into(), Some(nulls)).with_data_type(self.ty.clone());
        let counts = self.with_counts.then(|| Arc::new(UInt64Array::from(counts)) as ArrayRef);
        counts.into_iter().chain([Arc::new(sums) as ArrayRef]).collect()
    }
}

impl<T: Addend> GroupsAccumulator for Sums<T> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        self.add(&values[0], groups, filter, total, |_| 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        if !self.with_counts {
            return self.update_batch(states, groups, None, total);
        }
        let counts = states[0].as_primitive::<UInt64Type>();
        self.add(&states[1], groups, None, total, |row| counts.value(row))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let mut state = self.state(emit_to)?;
        let results = match self.with_counts {
            true => {
                arrow::compute::kernels::numeric::div(&state[1], &arrow::compute::cast(&state[0], &self.ty)?)?
            }
            false => state.swap_remove(0),
        };
        Ok(with_canonical_nans(results))
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let (sums, counts) = (emit_to.take_needed(&mut self.sums), emit_to.take_needed(&mut self.counts));
        Ok(self.state_of(sums, counts))
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        let counts = match counted(&values[0], filter) {
            Some(counted) => counted.iter().map(u64::from).collect(),
            None => vec![1; values[0].len()],
        };
        Ok(self.state_of(values[0].as_primitive::<T>().values().to_vec(), counts))
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<T::Native>() + self.counts.capacity() * size_of::<u64>()
    }
}

/// The sum of intervals in one group, or in a window's frame.
#[derive(Debug)]
pub(crate) struct IntervalSum(Sums<IntervalMonthDayNanoType>);

impl Default for IntervalSum {
    fn default() -> IntervalSum {
        IntervalSum(Sums::new(&IntervalMonthDayNanoType::DATA_TYPE, false))
    }
}

impl Accumulator for IntervalSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(values, &vec![0; values[0].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.update_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let Sums { ty, sums, counts, .. } = &mut self.0;
        for value in values[0].as_primitive::<IntervalMonthDayNanoType>().iter().flatten() {
            sums[0] = sums[0].sub_checked(value).map_err(|_| overflow(ty))?;
            counts[0] -= 1;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let has_values = self.0.counts.first().is_some_and(|count| *count > 0);
        Ok(ScalarValue::IntervalMonthDayNano(has_values.then(|| self.0.sums[0])))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size()
    }
}
