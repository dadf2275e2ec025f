//! Adapts aggregates that support only one group to many groups. The time for a batch depends on its rows, not on the number of
//! groups, and a single group's state is freed as soon as its result is built.

use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array};
use arrow::compute::take_arrays;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{ScalarValue, internal_datafusion_err};
use datafusion::error::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use quiver_base::check_interrupts;
use quiver_types::to_datafusion;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Wraps an aggregate of a plan that is about to run, so that it may have many groups or collect much data.
pub fn for_each_group(
    call: &Arc<AggregateFunctionExpr>,
    schema: &arrow::datatypes::SchemaRef,
) -> Result<Arc<AggregateFunctionExpr>> {
    let function = AggregateUDF::new_from_impl(EachGroup {
        call: call.clone(),
        signature: Signature::variadic_any(Volatility::Immutable),
    });
    let same = AggregateExprBuilder::new(Arc::new(function), call.expressions())
        .schema(schema.clone())
        .alias(call.name())
        .order_by(call.order_bys().to_vec())
        .with_distinct(call.is_distinct())
        .with_ignore_nulls(call.ignore_nulls())
        .with_reversed(call.is_reversed());
    let same = match call.human_display() {
        Some(display) => same.human_display(display),
        None => same,
    };
    Ok(Arc::new(same.build()?))
}

/// Undoes [`for_each_group`].
pub fn for_one_group(call: &AggregateFunctionExpr) -> &AggregateFunctionExpr {
    call.fun().inner().downcast_ref::<EachGroup>().map_or(call, |each| &each.call)
}

/// Wraps an aggregate call so that it supports many groups. The wrapped call creates the accumulators.
#[derive(Debug)]
struct EachGroup {
    call: Arc<AggregateFunctionExpr>,
    signature: Signature,
}

impl PartialEq for EachGroup {
    fn eq(&self, other: &Self) -> bool {
        self.call == other.call
    }
}

impl Eq for EachGroup {}

impl Hash for EachGroup {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.call.name().hash(state);
    }
}

impl AggregateUDFImpl for EachGroup {
    fn name(&self) -> &str {
        self.call.fun().name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.call.field().data_type().clone())
    }

    fn return_field(&self, _: &[FieldRef]) -> Result<FieldRef> {
        Ok(self.call.field())
    }

    fn is_nullable(&self) -> bool {
        self.call.is_nullable()
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        self.call.default_value(ty)
    }

    fn state_fields(&self, _: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.call.state_fields()
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Once(Some(self.call.create_accumulator()?))))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        if self.call.groups_accumulator_supported() {
            return self.call.create_groups_accumulator();
        }
        Ok(Box::new(Groups::new(self.call.clone())))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.call.order_sensitivity()
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        is_in_order: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let call = self.call.clone().with_beneficial_ordering(is_in_order)?;
        let same = |call| EachGroup { call: Arc::new(call), signature: self.signature.clone() };
        Ok(call.map(|call| Arc::new(same(call)) as Arc<dyn AggregateUDFImpl>))
    }
}

/// An accumulator that is evaluated once and then frees its memory.
#[derive(Debug)]
struct Once(Option<Box<dyn Accumulator>>);

impl Once {
    fn inner(&mut self) -> Result<&mut Box<dyn Accumulator>> {
        self.0.as_mut().ok_or_else(|| internal_datafusion_err!("an aggregate goes on after its end"))
    }
}

impl Accumulator for Once {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        check_interrupts().map_err(to_datafusion)?;
        self.inner()?.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        check_interrupts().map_err(to_datafusion)?;
        self.inner()?.merge_batch(states)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let result = self.inner()?.evaluate();
        self.0 = None;
        result
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let state = self.inner()?.state();
        self.0 = None;
        state
    }

    fn size(&self) -> usize {
        self.0.as_ref().map_or(0, |inner| inner.size())
    }
}

/// An accumulator for each group.
struct Groups {
    call: Arc<AggregateFunctionExpr>,
    accumulators: Vec<Box<dyn Accumulator>>,
    bytes: usize,
}

fn bytes(accumulator: &dyn Accumulator) -> usize {
    size_of::<Box<dyn Accumulator>>() + accumulator.size()
}

impl Groups {
    fn new(call: Arc<AggregateFunctionExpr>) -> Groups {
        Groups { call, accumulators: Vec::new(), bytes: 0 }
    }

    /// Passes each group's rows to its accumulator.
    fn each(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
        take_in: fn(&mut dyn Accumulator, &[ArrayRef]) -> Result<()>,
    ) -> Result<()> {
        while self.accumulators.len() < total {
            let accumulator = self.call.create_accumulator()?;
            self.bytes += bytes(accumulator.as_ref());
            self.accumulators.push(accumulator);
        }
        let passes = |row: usize| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
        let mut rows: Vec<(usize, u32)> = groups
            .iter()
            .enumerate()
            .filter(|(row, _)| passes(*row))
            .map(|(row, group)| (*group, row as u32))
            .collect();
        rows.sort_unstable();
        let places = UInt32Array::from_iter_values(rows.iter().map(|(_, row)| *row));
        let values = take_arrays(values, &places, None)?;
        let mut start = 0;
        for own in rows.chunk_by(|(one, _), (other, _)| one == other) {
            check_interrupts().map_err(to_datafusion)?;
            let values: Vec<ArrayRef> = values.iter().map(|column| column.slice(start, own.len())).collect();
            start += own.len();
            let accumulator = self.accumulators[own[0].0].as_mut();
            let before = bytes(accumulator);
            take_in(accumulator, &values)?;
            self.bytes = (self.bytes + bytes(accumulator)).saturating_sub(before);
        }
        Ok(())
    }

    /// Removes the emitted groups, and returns the result of `give` for each.
    fn emit<T>(&mut self, emitted: EmitTo, give: fn(&mut dyn Accumulator) -> Result<T>) -> Result<Vec<T>> {
        let mut given = Vec::new();
        for mut accumulator in emitted.take_needed(&mut self.accumulators) {
            check_interrupts().map_err(to_datafusion)?;
            self.bytes = self.bytes.saturating_sub(bytes(accumulator.as_ref()));
            given.push(give(accumulator.as_mut())?);
        }
        Ok(given)
    }
}

impl GroupsAccumulator for Groups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.each(values, groups, filter, total, |accumulator, values| accumulator.update_batch(values))
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.each(states, groups, None, total, |accumulator, states| accumulator.merge_batch(states))
    }

    fn evaluate(&mut self, emitted: EmitTo) -> Result<ArrayRef> {
        ScalarValue::iter_to_array(self.emit(emitted, |accumulator| accumulator.evaluate())?)
    }

    fn state(&mut self, emitted: EmitTo) -> Result<Vec<ArrayRef>> {
        let mut columns: Vec<Vec<ScalarValue>> = Vec::new();
        for state in self.emit(emitted, |accumulator| accumulator.state())? {
            columns.resize_with(state.len(), Vec::new);
            columns.iter_mut().zip(state).for_each(|(column, value)| column.push(value));
        }
        columns.into_iter().map(ScalarValue::iter_to_array).collect()
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut each = Groups::new(self.call.clone());
        let rows: Vec<usize> = (0..values[0].len()).collect();
        each.update_batch(values, &rows, filter, rows.len())?;
        each.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.bytes
    }
}
