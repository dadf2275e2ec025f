//! Builds arrays of arrays. As in PostgreSQL, all inner arrays must have the same dimensions.

use crate::Function;
use crate::aggregates::labelled::reversed;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature,
    Volatility,
};
use quiver_base::{Error, MultiArrays, Result, SQL_TYPE_KEY, SqlState, SqlType};
use quiver_types::to_datafusion;
use std::sync::Arc;

/// The length of each dimension of an array. NULL and an empty array have no dimensions.
fn dimensions(lists: &ListArray, row: usize) -> Vec<i32> {
    if lists.is_null(row) || lists.value_length(row) == 0 {
        return Vec::new();
    }
    let mut found = vec![lists.value_length(row)];
    if let Some(inner) = lists.values().as_list_opt::<i32>() {
        let first = usize::try_from(lists.value_offsets()[row]).unwrap_or(0);
        found.extend(dimensions(inner, first));
    }
    found
}

/// The dimensions of the arrays in an array.
fn inner_dimensions(lists: &ListArray, row: usize) -> Vec<Vec<i32>> {
    let items = lists.value(row);
    match items.as_list_opt::<i32>() {
        Some(inner) => (0..inner.len()).map(|item| dimensions(inner, item)).collect(),
        None => Vec::new(),
    }
}

fn wrong(message: &str) -> Error {
    Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

/// Checks the result of `ARRAY[a, b]` over arrays. The result is an empty array if all of them are empty or NULL.
pub fn matching_arrays() -> Function {
    Function::typed(
        "matching_arrays",
        Volatility::Immutable,
        |types| Ok(types[0].clone()),
        |args| {
            let array = args.array(0);
            let Some(lists) = array.as_list_opt::<i32>() else { return Ok(array.clone()) };
            let mut emptied = false;
            let mut lengths = Vec::with_capacity(lists.len());
            for row in 0..lists.len() {
                let found = inner_dimensions(lists, row);
                let nothing = found.iter().all(Vec::is_empty);
                if !nothing && found.windows(2).any(|two| two[0] != two[1]) {
                    let message =
                        "multidimensional arrays must have array expressions with matching dimensions";
                    return Err(wrong(message));
                }
                emptied |= nothing && !found.is_empty();
                lengths.push(if nothing { 0 } else { found.len() });
            }
            if emptied { without_items(lists, lengths) } else { Ok(array.clone()) }
        },
    )
}

/// Rebuilds the lists with the given lengths. Each list keeps either all of its items or none.
fn without_items(lists: &ListArray, lengths: Vec<usize>) -> Result<ArrayRef> {
    let keep = (0..lists.len()).flat_map(|row| {
        let count = usize::try_from(lists.value_length(row)).unwrap_or(0);
        std::iter::repeat_n(Some(lengths[row] > 0), count)
    });
    let keep: BooleanArray = keep.collect();
    let start = usize::try_from(lists.value_offsets()[0]).unwrap_or(0);
    let items = arrow::compute::filter(&lists.values().slice(start, keep.len()), &keep)?;
    let field = match lists.data_type() {
        DataType::List(field) => field.clone(),
        _ => return Err(Error::internal("expected a list array")),
    };
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(Arc::new(ListArray::try_new(field, offsets, items, lists.nulls().cloned())?))
}

/// `array_agg` of arrays of a type.
pub fn array_of_arrays(other: Arc<AggregateUDF>, array: &SqlType) -> Arc<AggregateUDF> {
    let ty = SqlType::Array(Box::new(quiver_types::without_modifier(array)));
    Arc::new(AggregateUDF::new_from_impl(OfArrays { other, ty }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfArrays {
    other: Arc<AggregateUDF>,
    ty: SqlType,
}

impl AggregateUDFImpl for OfArrays {
    fn name(&self) -> &str {
        self.other.name()
    }

    fn signature(&self) -> &Signature {
        self.other.signature()
    }

    fn return_type(&self, args: &[DataType]) -> DfResult<DataType> {
        self.other.return_type(args)
    }

    fn return_field(&self, args: &[FieldRef]) -> DfResult<FieldRef> {
        let field = self.other.return_field(args)?.as_ref().clone();
        let label = [(SQL_TYPE_KEY.to_owned(), self.ty.metadata())];
        Ok(Arc::new(field.with_metadata(label.into())))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        Ok(Box::new(Checked(self.other.accumulator(args)?)))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        self.other.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(CheckedGroups(self.other.create_groups_accumulator(args)?)))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        self.other.state_fields(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.other.order_sensitivity()
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        beneficial_ordering: bool,
    ) -> DfResult<Option<Arc<dyn AggregateUDFImpl>>> {
        let other = self.other.as_ref().clone().with_beneficial_ordering(beneficial_ordering)?;
        let same = |other| OfArrays { other: Arc::new(other), ty: self.ty.clone() };
        Ok(other.map(|other| Arc::new(same(other)) as Arc<dyn AggregateUDFImpl>))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        reversed(&self.other, |other| {
            Arc::new(AggregateUDF::new_from_impl(OfArrays { other, ty: self.ty.clone() }))
        })
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.other.inner().supports_null_handling_clause()
    }
}

/// An accumulator that collects its input and validates it at the end.
#[derive(Debug)]
struct Checked(Box<dyn Accumulator>);

impl Accumulator for Checked {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.update_batch(values)
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let value = self.0.evaluate()?;
        if let ScalarValue::List(lists) = &value
            && lists.len() == 1
            && lists.is_valid(0)
        {
            check(lists).map_err(to_datafusion)?;
        }
        Ok(value)
    }

    fn size(&self) -> usize {
        self.0.size()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.0.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }
}

/// As [`Checked`], for all groups at once.
struct CheckedGroups(Box<dyn GroupsAccumulator>);

impl GroupsAccumulator for CheckedGroups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        self.0.update_batch(values, groups, filter, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        self.0.merge_batch(states, groups, total)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let values = self.0.evaluate(emit_to)?;
        if let Some(lists) = values.as_list_opt::<i32>() {
            let mut groups = (0..lists.len()).filter(|group| lists.is_valid(*group));
            groups.try_for_each(|group| check(&lists.slice(group, 1))).map_err(to_datafusion)?;
        }
        Ok(values)
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        self.0.state(emit_to)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        self.0.convert_to_state(values, filter)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

/// Raises the errors of PostgreSQL's `accumArrayResultArr`, in row order.
fn check(lists: &ListArray) -> Result<()> {
    let items = lists.value(0);
    let multi = SqlType::from_arrow(items.data_type()).filter(|ty| matches!(ty, SqlType::MultiArray(_)));
    let multi = multi.map(|ty| MultiArrays::of(&items, &ty)).transpose()?;
    let mut first: Option<Vec<i32>> = None;
    for row in 0..items.len() {
        if items.is_null(row) {
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays"));
        }
        let found = match (&multi, items.as_list_opt::<i32>()) {
            (Some(arrays), _) => arrays.dimensions(row).to_vec(),
            (None, Some(inner)) => dimensions(inner, row),
            (None, None) => return Ok(()),
        };
        match &first {
            None if found.is_empty() => return Err(wrong("cannot accumulate empty arrays")),
            None => first = Some(found),
            Some(first) if *first != found => {
                return Err(wrong("cannot accumulate arrays of different dimensionality"));
            }
            Some(_) => {}
        }
    }
    Ok(())
}
