//! `sum`, `avg`, the variances and the standard deviations of numerics and integers. They are exact until the final division.
//!
//! The state is a count, a sum and, for the statistics, a sum of squares. With DISTINCT it is a list of the different values.

use super::NUMERIC;
use super::TOTAL;
use super::operators::{digits_of, with_digits};
use super::powers::root;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, UInt64Array};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field, FieldRef, UInt64Type};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::Result as DfResult;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF, Signature,
    Volatility,
};
use quiver_base::numeric::{Numeric, NumericBuilder, Numerics, Rounding};
use quiver_base::{Result, SqlType};
use quiver_types::to_datafusion;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The digits of the largest number of rows, which a sum can have beyond those of its values.
const COUNT_DIGITS: u16 = 19;

/// The aggregate of that name over numerics or integers, if its result is a numeric.
pub fn numeric_aggregate(name: &str) -> Option<Arc<AggregateUDF>> {
    let spread = |is_sample, is_root| Figure::Spread { is_sample, is_root };
    let (name, figure) = match name {
        "sum" => (TOTAL, Figure::Sum),
        "avg" => ("avg", Figure::Mean),
        "var_pop" => ("var_pop", spread(false, false)),
        "var_samp" | "variance" => ("var_samp", spread(true, false)),
        "stddev_pop" => ("stddev_pop", spread(false, true)),
        "stddev_samp" | "stddev" => ("stddev_samp", spread(true, true)),
        _ => return None,
    };
    let signature = Signature::any(1, Volatility::Immutable);
    Some(Arc::new(AggregateUDF::new_from_impl(NumericAggregate { name, figure, signature })))
}

/// The statistic that an aggregate computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Figure {
    Sum,
    Mean,
    Spread { is_sample: bool, is_root: bool },
}

impl Figure {
    /// Computes the result from the count, the sum and the sum of squares. `None` is NULL.
    fn of(self, count: u64, sum: &Numeric, squares: &Numeric) -> Result<Option<Numeric>> {
        let n = Numeric::Small(count.into(), 0);
        Ok(Some(match self {
            _ if count == 0 => return Ok(None),
            Figure::Sum => sum.clone(),
            Figure::Mean => sum.divided(&n)?,
            Figure::Spread { is_sample: true, .. } if count == 1 => return Ok(None),
            Figure::Spread { is_sample, is_root } => {
                let dividend = n.times(squares).minus(&sum.times(sum));
                if dividend.is_zero() {
                    return Ok(Some(Numeric::ZERO));
                }
                let variance = dividend.divided(&n.times(&n.minus(&i64::from(is_sample).into())))?;
                if is_root { root(&variance, variance.scale().unwrap_or_default()) } else { variance }
            }
        }))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct NumericAggregate {
    name: &'static str,
    figure: Figure,
    signature: Signature,
}

impl NumericAggregate {
    fn sums(&self, input: &DataType) -> Sums {
        let digits = SqlType::from_arrow(input).as_ref().and_then(digits_of);
        let ty = digits.map_or(NUMERIC, |(precision, scale)| with_digits(precision + COUNT_DIGITS, scale));
        Sums::new(self.figure, ty)
    }
}

impl AggregateUDFImpl for NumericAggregate {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> DfResult<DataType> {
        Ok(self.sums(&types[0]).result_type().arrow_type())
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> DfResult<Vec<FieldRef>> {
        let types = match args.is_distinct {
            true => vec![DataType::new_list(NUMERIC.arrow_type(), true)],
            false => {
                let state = self.sums(args.input_fields[0].data_type()).state(EmitTo::All)?;
                state.iter().map(|column| column.data_type().clone()).collect()
            }
        };
        let field = |(at, ty)| Arc::new(Field::new(format!("{}[{at}]", args.name), ty, true));
        Ok(types.into_iter().enumerate().map(field).collect())
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        let sums = self.sums(args.expr_fields[0].data_type());
        Ok(match args.is_distinct {
            true => Box::new(Different { values: BTreeSet::new(), heap_bytes: 0, empty: sums }),
            false => Box::new(OneGroup(sums)),
        })
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn Accumulator>> {
        if args.is_distinct {
            return self.accumulator(args);
        }
        let mut sums = self.sums(args.expr_fields[0].data_type());
        sums.resize(1);
        Ok(Box::new(Moving { sums, scales: BTreeMap::new(), specials: BTreeMap::new() }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> DfResult<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.sums(args.expr_fields[0].data_type())))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

fn read(values: &ArrayRef) -> DfResult<Numerics> {
    Numerics::new(values).map_err(to_datafusion)
}

/// The sums of any number of groups.
#[derive(Clone, Debug)]
struct Sums {
    figure: Figure,
    /// The type of a sum.
    ty: SqlType,
    counts: Vec<u64>,
    sums: Vec<Numeric>,
    /// The sums of squares. Empty unless the statistic needs them.
    squares: Vec<Numeric>,
    /// The memory of sums with more than 38 digits.
    heap_bytes: usize,
}

impl Sums {
    fn new(figure: Figure, ty: SqlType) -> Sums {
        Sums { figure, ty, counts: Vec::new(), sums: Vec::new(), squares: Vec::new(), heap_bytes: 0 }
    }

    fn has_squares(&self) -> bool {
        matches!(self.figure, Figure::Spread { .. })
    }

    fn result_type(&self) -> SqlType {
        if self.figure == Figure::Sum { self.ty.clone() } else { NUMERIC }
    }

    fn resize(&mut self, groups: usize) {
        // A sum that starts with the scale of its values never changes it.
        let zero = Numeric::Small(0, self.ty.fixed().map_or(0, |fixed| fixed.scale.into()));
        self.counts.resize(groups, 0);
        self.sums.resize(groups, zero);
        self.squares.resize(if self.has_squares() { groups } else { 0 }, Numeric::ZERO);
    }

    /// Adds the count, the sum and the sum of squares of some values to a group.
    #[inline(always)]
    fn add(&mut self, group: usize, count: u64, sum: &Numeric, squares: impl FnOnce() -> Numeric) {
        let mut add = |total: &mut Numeric, value: &Numeric| {
            let before = total.heap_bytes();
            total.add(value);
            self.heap_bytes = (self.heap_bytes + total.heap_bytes()).saturating_sub(before);
        };
        self.counts[group] += count;
        add(&mut self.sums[group], sum);
        if let Some(total) = self.squares.get_mut(group) {
            add(total, &squares());
        }
    }

    fn add_value(&mut self, group: usize, value: &Numeric) {
        self.add(group, 1, value, || value.times(value));
    }

    /// Adds a small value to a group, if that takes only an addition.
    #[inline(always)]
    fn add_small(&mut self, group: usize, (digits, scale): (i128, u32)) -> bool {
        let is_added = !self.has_squares() && self.sums[group].add_small(digits, scale);
        self.counts[group] += u64::from(is_added);
        is_added
    }

    #[inline(always)]
    fn add_row(&mut self, group: usize, numerics: &Numerics, row: usize) {
        if !numerics.get_short(row).is_some_and(|value| self.add_small(group, value))
            && let Some(value) = numerics.get(row)
        {
            self.add_value(group, &value);
        }
    }

    /// Removes the first groups, and returns them.
    fn take(&mut self, emit_to: EmitTo) -> Sums {
        let squares = if self.has_squares() { emit_to.take_needed(&mut self.squares) } else { Vec::new() };
        let (counts, sums) = (emit_to.take_needed(&mut self.counts), emit_to.take_needed(&mut self.sums));
        let freed = sums.iter().chain(&squares).map(Numeric::heap_bytes).sum();
        self.heap_bytes = self.heap_bytes.saturating_sub(freed);
        Sums { counts, sums, squares, ..Sums::new(self.figure, self.ty.clone()) }
    }

    fn results(&self) -> DfResult<ArrayRef> {
        let result = |group: usize| {
            self.figure.of(
                self.counts[group],
                &self.sums[group],
                self.squares.get(group).unwrap_or(&Numeric::ZERO),
            )
        };
        NumericBuilder::collect(&self.result_type(), self.counts.len(), result).map_err(to_datafusion)
    }

    fn states(&self) -> DfResult<Vec<ArrayRef>> {
        let column = |ty: &SqlType, values: &[Numeric]| {
            NumericBuilder::collect(ty, values.len(), |at| Ok(Some(values[at].clone())))
                .map_err(to_datafusion)
        };
        let mut columns =
            vec![Arc::new(UInt64Array::from(self.counts.clone())), column(&self.ty, &self.sums)?];
        if self.has_squares() {
            columns.push(column(&NUMERIC, &self.squares)?);
        }
        Ok(columns)
    }
}

impl GroupsAccumulator for Sums {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> DfResult<()> {
        self.resize(total);
        let numerics = read(&values[0])?;
        let are_all_counted = filter.is_none() && values[0].logical_null_count() == 0;
        if let Some((digits, scale)) = are_all_counted.then(|| numerics.digits()).flatten() {
            for (digits, group) in digits.iter().zip(groups) {
                if !self.add_small(*group, (*digits, scale)) {
                    self.add_value(*group, &Numeric::Small(*digits, scale));
                }
            }
            return Ok(());
        }
        for (row, group) in groups.iter().enumerate() {
            if filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row)) {
                self.add_row(*group, &numerics, row);
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> DfResult<()> {
        self.resize(total);
        let (counts, sums) = (states[0].as_primitive::<UInt64Type>(), read(&states[1])?);
        let squares = states.get(2).map(read).transpose()?;
        for (row, group) in groups.iter().enumerate() {
            let Some(sum) = sums.get(row) else { continue };
            let squares = || squares.as_ref().and_then(|squares| squares.get(row)).unwrap_or_default();
            self.add(*group, counts.value(row), &sum, squares);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        self.take(emit_to).results()
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        self.take(emit_to).states()
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> DfResult<Vec<ArrayRef>> {
        let (mut each, rows) = (Sums::new(self.figure, self.ty.clone()), values[0].len());
        each.update_batch(values, &(0..rows).collect::<Vec<_>>(), filter, rows)?;
        each.states()
    }

    fn size(&self) -> usize {
        let numerics = self.sums.capacity() + self.squares.capacity();
        self.counts.capacity() * size_of::<u64>() + numerics * size_of::<Numeric>() + self.heap_bytes
    }
}

/// The sums of all rows, or of a frame that only grows.
#[derive(Debug)]
struct OneGroup(Sums);

/// The sum of a column's digits with their scale, if it takes no more than additions of 128 bits.
fn small_sum(values: &ArrayRef, numerics: &Numerics) -> Option<Numeric> {
    let (digits, scale) = numerics.digits()?;
    let sum = match values.logical_nulls() {
        None => digits.iter().try_fold(0_i128, |sum, digits| sum.checked_add(*digits)),
        Some(nulls) => nulls.valid_indices().try_fold(0_i128, |sum, row| sum.checked_add(digits[row])),
    };
    Some(Numeric::Small(sum?, scale))
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let (sums, values) = (&mut self.0, &values[0]);
        sums.resize(1);
        let numerics = read(values)?;
        match (!sums.has_squares()).then(|| small_sum(values, &numerics)).flatten() {
            Some(sum) => {
                sums.add(0, (values.len() - values.logical_null_count()) as u64, &sum, Numeric::default)
            }
            None => (0..values.len()).for_each(|row| sums.add_row(0, &numerics, row)),
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        self.0.resize(1);
        self.0.states()?.iter().map(|column| ScalarValue::try_from_array(column, 0)).collect()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        self.0.resize(1);
        ScalarValue::try_from_array(&self.0.results()?, 0)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size()
    }
}

/// The sums of a moving frame. A subtraction undoes neither a special value nor a larger scale, so these are counted apart.
#[derive(Debug)]
struct Moving {
    /// One group, with the count of all values and the sums of the finite ones.
    sums: Sums,
    scales: BTreeMap<u32, i64>,
    specials: BTreeMap<Numeric, i64>,
}

impl Moving {
    /// Adds values to the frame if `step` is 1, and removes them if it is -1.
    fn shift(&mut self, values: &ArrayRef, step: i64) -> DfResult<()> {
        let numerics = read(values)?;
        for value in (0..values.len()).filter_map(|row| numerics.get(row)) {
            self.sums.counts[0] = self.sums.counts[0].saturating_add_signed(step);
            let Some(scale) = value.scale() else {
                *self.specials.entry(value).or_default() += step;
                continue;
            };
            *self.scales.entry(scale).or_default() += step;
            let signed = value.times(&step.into());
            self.sums.add(0, 0, &signed, || signed.times(&value));
        }
        self.scales.retain(|_, count| *count > 0);
        self.specials.retain(|_, count| *count > 0);
        Ok(())
    }
}

impl Accumulator for Moving {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.shift(&values[0], 1)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.shift(&values[0], -1)
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let scale = self.scales.keys().next_back().map_or(0, |scale| scale.cast_signed());
        let mut frame = self.sums.clone();
        frame.sums[0] = frame.sums[0].rounded(scale, Rounding::Nearest);
        frame.squares.iter_mut().for_each(|squares| *squares = squares.rounded(2 * scale, Rounding::Nearest));
        self.specials.keys().for_each(|special| frame.add(0, 0, special, || special.times(special)));
        ScalarValue::try_from_array(&frame.results()?, 0)
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> DfResult<()> {
        internal_err!("a window's frame has no partial state")
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        internal_err!("a window's frame has no partial state")
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.sums.size() + self.scales.len() * size_of::<(u32, i64)>()
    }
}

/// The distinct values of one group. Among equal values, the first determines the scale.
#[derive(Debug)]
struct Different {
    values: BTreeSet<Numeric>,
    heap_bytes: usize,
    empty: Sums,
}

impl Accumulator for Different {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        let numerics = read(&values[0])?;
        for value in (0..values[0].len()).filter_map(|row| numerics.get(row)) {
            let bytes = value.heap_bytes();
            self.heap_bytes += if self.values.insert(value) { bytes } else { 0 };
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        states[0].as_list::<i32>().iter().flatten().try_for_each(|values| self.update_batch(&[values]))
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let (mut values, count) = (self.values.iter(), self.values.len());
        let items = NumericBuilder::collect(&NUMERIC, count, |_| Ok(values.next().cloned()))
            .map_err(to_datafusion)?;
        let item = Arc::new(Field::new_list_field(NUMERIC.arrow_type(), true));
        let list = ListArray::try_new(item, OffsetBuffer::from_lengths([count]), items, None)?;
        Ok(vec![ScalarValue::List(Arc::new(list))])
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        let mut sums = self.empty.clone();
        sums.resize(1);
        self.values.iter().for_each(|value| sums.add_value(0, value));
        ScalarValue::try_from_array(&sums.results()?, 0)
    }

    fn size(&self) -> usize {
        // The nodes of the tree are at least half full.
        size_of::<Self>() + 2 * self.values.len() * size_of::<Numeric>() + self.heap_bytes
    }
}
