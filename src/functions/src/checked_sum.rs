//! Sums of numerics, intervals and doubles that report an overflow. DataFusion's accumulators wrap around or return infinity. The states
//! here have the layout of DataFusion's: a sum, a count and a sum for a mean, or a list of the different values.

use arrow::array::{
    Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray,
    UInt64Array,
};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Float64Type, IntervalMonthDayNanoType, UInt64Type,
};
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use quiver_base::{Error, SqlState};
use quiver_types::nan::with_canonical_nans;
use quiver_types::to_datafusion;
use std::fmt::Debug;
use std::sync::Arc;

/// The checked sums of any number of groups.
pub(super) trait CheckedSums: GroupsAccumulator + Debug + Sync {
    /// Subtracts values that have left a window's frame from the first group.
    fn retract(&mut self, values: &ArrayRef) -> DfResult<()>;
    /// The state of the first group, which stays as it is. The sum comes last.
    fn first_state(&self) -> DfResult<Vec<ScalarValue>>;
}

/// The accumulator for sums of a type; `None` if the type is neither a decimal nor an interval. `with_counts` adds counts to the state.
pub(super) fn checked_sums(ty: &DataType, with_counts: bool) -> Option<Box<dyn CheckedSums>> {
    Some(match ty {
        DataType::Decimal128(..) => Box::new(Sums::<Decimal128Type>::new(ty, with_counts)),
        DataType::Decimal256(..) => Box::new(Sums::<Decimal256Type>::new(ty, with_counts)),
        DataType::Interval(_) => Box::new(Sums::<IntervalMonthDayNanoType>::new(ty, with_counts)),
        _ => return None,
    })
}

/// The accumulator for the sums of doubles in many groups, or for their means.
pub(super) fn float_sums(is_mean: bool) -> Box<dyn GroupsAccumulator> {
    Box::new(Sums::<Float64Type>::new(&DataType::Float64, is_mean))
}

/// A type whose values are added.
trait Addend: ArrowPrimitiveType {
    /// The sum of two values; `None` if it overflows.
    fn added(sum: Self::Native, value: Self::Native) -> Option<Self::Native> {
        sum.add_checked(value).ok()
    }

    /// The result for a mean. Exact types return their sums, which the caller divides.
    fn of_mean(sums: &ArrayRef, _counts: &ArrayRef) -> DfResult<ArrayRef> {
        Ok(sums.clone())
    }
}

impl Addend for Decimal128Type {}

impl Addend for Decimal256Type {}

impl Addend for IntervalMonthDayNanoType {}

impl Addend for Float64Type {
    fn added(sum: f64, value: f64) -> Option<f64> {
        let total = sum + value;
        (!total.is_infinite() || sum.is_infinite() || value.is_infinite()).then_some(total)
    }

    fn of_mean(sums: &ArrayRef, counts: &ArrayRef) -> DfResult<ArrayRef> {
        Ok(arrow::compute::kernels::numeric::div(sums, &arrow::compute::cast(counts, &DataType::Float64)?)?)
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
    to_datafusion(match ty {
        DataType::Float64 => return super::float_sum::float_overflow(),
        DataType::Interval(_) => super::time::out_of_range(),
        _ => Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format"),
    })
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
        let results = if self.with_counts { T::of_mean(&state[1], &state[0])? } else { state.swap_remove(0) };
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

impl<T: Addend + Debug> CheckedSums for Sums<T> {
    fn retract(&mut self, values: &ArrayRef) -> DfResult<()> {
        for value in values.as_primitive::<T>().iter().flatten() {
            self.sums[0] = self.sums[0].sub_checked(value).map_err(|_| overflow(&self.ty))?;
            self.counts[0] -= 1;
        }
        Ok(())
    }

    fn first_state(&self) -> DfResult<Vec<ScalarValue>> {
        let sum = self.sums.first().copied().unwrap_or_default();
        let state = self.state_of(vec![sum], vec![self.counts.first().copied().unwrap_or(0)]);
        state.iter().map(|array| ScalarValue::try_from_array(array, 0)).collect()
    }
}

/// The checked sum of one group, or of a window's frame.
#[derive(Debug)]
pub(super) struct CheckedSum(pub(super) Box<dyn CheckedSums>);

impl Accumulator for CheckedSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(values, &vec![0; values[0].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.retract(&values[0])
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.first_state()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        Ok(self.0.first_state()?.pop().unwrap_or(ScalarValue::Null))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size()
    }
}

/// `sum(DISTINCT …)`: DataFusion's accumulator finds the different values, and their sum is checked.
#[derive(Debug)]
pub(super) struct CheckedDistinctSum {
    pub(super) different: Box<dyn Accumulator>,
    pub(super) ty: DataType,
}

impl Accumulator for CheckedDistinctSum {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.different.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.different.merge_batch(states)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.different.state()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let state = self.different.state()?;
        let (Some(sums), [ScalarValue::List(values)]) = (checked_sums(&self.ty, false), state.as_slice())
        else {
            return datafusion::common::internal_err!(
                "the state of a distinct sum is not a list of decimals"
            );
        };
        let mut sum = CheckedSum(sums);
        sum.update_batch(&[values.value(0)])?;
        sum.evaluate()
    }

    fn size(&self) -> usize {
        self.different.size()
    }
}
