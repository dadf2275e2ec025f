//! The accumulator of `min` and `max` for many groups of fixed-width values that PostgreSQL orders differently from Arrow.

use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, PrimitiveArray};
use arrow::compute::cast;
use arrow::datatypes::DataType;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};

/// Accumulates values of type `ty` as values of `T`. `choose` takes a group's best value so far and its next value, and returns the
/// better one.
pub(super) fn best_of_each_group<T: ArrowPrimitiveType>(
    ty: &DataType,
    choose: impl Fn(Option<T::Native>, T::Native) -> T::Native + Send + Sync + 'static,
) -> Box<dyn GroupsAccumulator> {
    Box::new(Groups::<T, _> { choose, ty: ty.clone(), best: Vec::new() })
}

struct Groups<T: ArrowPrimitiveType, F> {
    choose: F,
    ty: DataType,
    best: Vec<Option<T::Native>>,
}

fn counts(filter: Option<&BooleanArray>, row: usize) -> bool {
    filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row))
}

impl<T, F> GroupsAccumulator for Groups<T, F>
where
    T: ArrowPrimitiveType,
    F: Fn(Option<T::Native>, T::Native) -> T::Native + Send + Sync + 'static,
{
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        self.best.resize(total, None);
        let values = cast(&values[0], &T::DATA_TYPE)?;
        for (row, (value, group)) in values.as_primitive::<T>().iter().zip(groups).enumerate() {
            let Some(value) = value.filter(|_| counts(filter, row)) else { continue };
            let best = &mut self.best[*group];
            *best = Some((self.choose)(*best, value));
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        self.update_batch(states, groups, None, total)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        Ok(cast(&PrimitiveArray::<T>::from_iter(emit_to.take_needed(&mut self.best)), &self.ty)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        if filter.is_none() {
            return Ok(vec![values[0].clone()]);
        }
        let left_out: BooleanArray = (0..values[0].len()).map(|row| Some(!counts(filter, row))).collect();
        Ok(vec![arrow::compute::nullif(&values[0], &left_out)?])
    }

    fn size(&self) -> usize {
        self.best.capacity() * size_of::<Option<T::Native>>()
    }
}
