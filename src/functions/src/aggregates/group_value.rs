//! The first value of each group. Rows whose equal values differ in their bytes, such as 1.0 and 1.00, are grouped by a key, and
//! this aggregate keeps the value to show. DataFusion's `first_value` would need an accumulator for each group.

use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array, new_null_array};
use arrow::compute::{interleave, take};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::scalar::ScalarValue;
use quiver_base::array_bytes;
use std::sync::Arc;

/// The aggregate. It takes no FILTER.
pub fn group_value() -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::new_from_impl(GroupValue(Signature::any(1, Volatility::Immutable))))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct GroupValue(Signature);

impl AggregateUDFImpl for GroupValue {
    fn name(&self) -> &str {
        "group_value"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        Ok(Arc::new(args[0].as_ref().clone().with_name(self.name()).with_nullable(true)))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(args.return_field.as_ref().clone().with_name(format!("{}[value]", args.name)))])
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(OneGroup(FirstValues::new(args.return_type()))))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(FirstValues::new(args.return_type())))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

/// The place of a group that has no row yet, which holds NULL.
const NO_ROW: (usize, usize) = (0, 0);

#[derive(Debug)]
struct FirstValues {
    /// A NULL, and then the values that each batch has added.
    chunks: Vec<ArrayRef>,
    /// The chunk and the row of each group's value.
    places: Vec<(usize, usize)>,
    bytes: usize,
}

impl FirstValues {
    fn new(ty: &DataType) -> FirstValues {
        FirstValues { chunks: vec![new_null_array(ty, 1)], places: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, chunk: ArrayRef) -> Result<()> {
        // The items of a list may have other labels than the plan says.
        let chunk = crate::relabelled(chunk, self.chunks[0].data_type())?;
        self.bytes += array_bytes(&chunk);
        self.chunks.push(chunk);
        Ok(())
    }
}

impl GroupsAccumulator for FirstValues {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.places.resize(total, NO_ROW);
        let mut firsts = Vec::new();
        for (row, group) in groups.iter().enumerate() {
            // DataFusion makes the group of an empty grouping set from a row that its filter rejects.
            let is_wanted = || filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
            if self.places[*group] == NO_ROW && is_wanted() {
                self.places[*group] = (self.chunks.len(), firsts.len());
                firsts.push(row as u32);
            }
        }
        if firsts.is_empty() {
            Ok(())
        } else {
            self.push(take(&values[0], &UInt32Array::from(firsts), None)?)
        }
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.update_batch(values, groups, None, total)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let chunks: Vec<&dyn Array> = self.chunks.iter().map(AsRef::as_ref).collect();
        let emitted = interleave(&chunks, &emit_to.take_needed(&mut self.places))?;
        // Groups are numbered as they appear, so the remaining ones are in the last chunks.
        let first_kept = self.places.iter().map(|(chunk, _)| *chunk).filter(|chunk| *chunk > 0).min();
        let unused = first_kept.unwrap_or(self.chunks.len()) - 1;
        self.bytes -= self.chunks.drain(1..=unused).map(|chunk| array_bytes(&chunk)).sum::<usize>();
        self.places.iter_mut().for_each(|(chunk, _)| *chunk = chunk.saturating_sub(unused));
        Ok(emitted)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(emit_to)?])
    }

    fn convert_to_state(&self, values: &[ArrayRef], _: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(vec![crate::relabelled(values[0].clone(), self.chunks[0].data_type())?])
    }

    fn size(&self) -> usize {
        self.bytes + self.places.capacity() * size_of::<(usize, usize)>()
    }
}

#[derive(Debug)]
struct OneGroup(FirstValues);

impl Accumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(values, &[0][..values[0].len().min(1)], 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        quiver_types::only_value(&self.0.chunks[self.0.chunks.len() - 1])
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size()
    }
}
