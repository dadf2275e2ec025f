//! The operations on arrays that work with several dimensions. Their arguments are of type [`SqlType::MultiArray`] unless stated otherwise.

use crate::{Args, Function, fixed};
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, UInt32Array};
use arrow::compute::{concat, take};
use arrow::datatypes::Int32Type;
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{ArrayPicks, Error, MultiArrays, Result, SqlState, SqlType, check_interrupts};
use std::sync::Arc;

/// The most items that `array_fill` makes for one batch of rows.
const FILLED_ITEMS_MAX: usize = 1 << 24;

/// An operation on arrays of any dimensions.
#[derive(Clone, Copy, Debug)]
pub enum ArrayOperation {
    /// All items of an array of any type as an array of one dimension.
    Flatten,
    /// The item of an array at some subscripts.
    Item,
    /// The part of an array between a lower and an upper bound for each of its first dimensions.
    Slice,
    /// An array with its second argument in place of the item at the subscripts that follow.
    SetItem,
    /// An array with the items of its second argument in place of a slice. A bound beyond the range of `integer` counts as omitted.
    SetSlice,
    /// `array_cat`.
    Concat,
    /// `array_fill`, with an item and an `integer[]`.
    Fill,
}

impl ArrayOperation {
    /// The call of the operation. It does not check the types of its arguments.
    pub fn call(self, args: Vec<Expr>) -> Expr {
        fixed()[self.name()].call(args)
    }

    /// A statement cannot call a function whose name ends with a parenthesis.
    fn name(self) -> &'static str {
        match self {
            ArrayOperation::Flatten => "items(anyarray)",
            ArrayOperation::Item => "item(anyarray)",
            ArrayOperation::Slice => "slice(anyarray)",
            ArrayOperation::SetItem => "set_item(anyarray)",
            ArrayOperation::SetSlice => "set_slice(anyarray)",
            ArrayOperation::Concat => "concat(anyarray)",
            ArrayOperation::Fill => "fill(anyelement)",
        }
    }
}

pub(crate) fn functions() -> Vec<Function> {
    let function = |operation: ArrayOperation,
                    returns: fn(&SqlType) -> SqlType,
                    body: fn(&Args<'_>) -> Result<ArrayRef>| {
        Function::typed(operation.name(), Volatility::Immutable, move |types| Ok(returns(&types[0])), body)
    };
    vec![
        function(
            ArrayOperation::Flatten,
            |ty| SqlType::Array(Box::new(ty.leaf().clone())),
            |args| Ok(Arc::new(arrays(args, 0)?.items().clone())),
        ),
        function(ArrayOperation::Item, |ty| ty.leaf().clone(), item),
        function(ArrayOperation::Slice, SqlType::clone, slice),
        function(ArrayOperation::SetItem, SqlType::clone, set_item),
        function(ArrayOperation::SetSlice, SqlType::clone, set_slice),
        function(ArrayOperation::Concat, SqlType::clone, concatenated),
        function(ArrayOperation::Fill, |ty| SqlType::MultiArray(Box::new(ty.clone())), fill),
    ]
}

fn arrays(args: &Args<'_>, index: usize) -> Result<MultiArrays> {
    MultiArrays::of(args.array(index), args.ty(index))
}

fn invalid(message: &str) -> Error {
    Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

/// The integer arguments from a position on.
struct Subscripts(Vec<Int64Array>);

impl Subscripts {
    fn from(args: &Args<'_>, first: usize) -> Result<Subscripts> {
        (first..args.count()).map(|index| args.int8(index)).collect::<Result<_>>().map(Subscripts)
    }

    /// Those of a row, unless one is NULL.
    fn at(&self, row: usize) -> Option<Vec<i64>> {
        self.0.iter().map(|values| values.is_valid(row).then(|| values.value(row))).collect()
    }
}

/// The position of an item among those of its array, if there is one subscript for each dimension and all are in range.
fn offset(dimensions: &[i32], subscripts: &[i64]) -> Option<usize> {
    let step = |offset: i64, (length, subscript): (&i32, &i64)| {
        (1..=i64::from(*length)).contains(subscript).then(|| offset * i64::from(*length) + subscript - 1)
    };
    let offset = dimensions.iter().zip(subscripts).try_fold(0, step)?;
    usize::try_from(offset).ok().filter(|_| dimensions.len() == subscripts.len())
}

fn item(args: &Args<'_>) -> Result<ArrayRef> {
    let (arrays, subscripts) = (arrays(args, 0)?, Subscripts::from(args, 1)?);
    let place =
        |row| Some((arrays.places(row).start + offset(arrays.dimensions(row), &subscripts.at(row)?)?) as u32);
    Ok(take(arrays.values(), &(0..args.rows()).map(place).collect::<UInt32Array>(), None)?)
}

fn slice(args: &Args<'_>) -> Result<ArrayRef> {
    let (arrays, bounds) = (arrays(args, 0)?, Subscripts::from(args, 1)?);
    let part = |row: usize| {
        let (bounds, dimensions) = (bounds.at(row).filter(|_| arrays.is_valid(row))?, arrays.dimensions(row));
        if bounds.len() > 2 * dimensions.len() {
            return Some(ArrayPicks::default());
        }
        let (mut offsets, mut lengths) = (vec![0], Vec::new());
        for (at, length) in dimensions.iter().map(|length| i64::from(*length)).enumerate() {
            let first = bounds.get(2 * at).map_or(1, |lower| (*lower).clamp(1, length + 1));
            let last = bounds.get(2 * at + 1).map_or(length, |upper| (*upper).clamp(0, length));
            offsets = offsets
                .into_iter()
                .flat_map(|outer: i64| (first..=last).map(move |it| outer * length + it - 1))
                .collect();
            lengths.push((last - first + 1) as i32);
        }
        let start = arrays.places(row).start;
        Some(ArrayPicks {
            dimensions: lengths,
            places: offsets.into_iter().map(|it| start + it as usize).collect(),
        })
    };
    MultiArrays::gather(arrays.values(), (0..args.rows()).map(part).map(Ok))?.into_array(args.ty(0).leaf())
}

fn set_item(args: &Args<'_>) -> Result<ArrayRef> {
    let (arrays, subscripts) = (arrays(args, 0)?, Subscripts::from(args, 2)?);
    let changed = |row: usize| {
        let subscripts = subscripts.at(row).ok_or_else(|| super::assign::null_subscript("array"))?;
        let (dimensions, new) = (arrays.dimensions(row).to_vec(), arrays.values().len() + row);
        if dimensions.is_empty() {
            if subscripts.iter().any(|subscript| *subscript != 1) {
                return Err(Error::unsupported("an array whose first subscript is not 1"));
            }
            return Ok(Some(ArrayPicks { dimensions: vec![1; subscripts.len()], places: vec![new] }));
        }
        if dimensions.len() != subscripts.len() {
            return Err(invalid("wrong number of array subscripts"));
        }
        let mut places: Vec<usize> = arrays.places(row).collect();
        places[offset(&dimensions, &subscripts).ok_or_else(|| invalid("array subscript out of range"))?] =
            new;
        Ok(Some(ArrayPicks { dimensions, places }))
    };
    let values = concat(&[arrays.values().as_ref(), args.array(1).as_ref()])?;
    MultiArrays::gather(&values, (0..args.rows()).map(changed))?.into_array(args.ty(0).leaf())
}

fn set_slice(args: &Args<'_>) -> Result<ArrayRef> {
    let (old, source, bounds) = (arrays(args, 0)?, arrays(args, 1)?, Subscripts::from(args, 2)?);
    let changed = |row: usize| {
        let bounds = bounds.at(row).ok_or_else(|| super::assign::null_subscript("array"))?;
        let bound = |at: usize| bounds.get(at).and_then(|it| i32::try_from(*it).ok());
        let mut picks =
            ArrayPicks { dimensions: old.dimensions(row).to_vec(), places: old.places(row).collect() };
        let mut new = source.places(row).map(|place| old.values().len() + place);
        let mut next = || new.next().ok_or_else(|| invalid("source array too small"));
        if !source.is_valid(row) {
            return Ok(Some(picks));
        }
        if picks.dimensions.is_empty() {
            for at in (0..bounds.len()).step_by(2) {
                picks.dimensions.push(match bound(at).zip(bound(at + 1)) {
                    Some((1, last)) => last.max(0),
                    Some(_) => return Err(Error::unsupported("an array whose first subscript is not 1")),
                    None => return Err(invalid("array slice subscript must provide both boundaries")),
                });
            }
            let count = picks.dimensions.iter().fold(1_i32, |count, length| count.saturating_mul(*length));
            picks.places = (0..count).map(|_| next()).collect::<Result<_>>()?;
            return Ok(Some(picks));
        }
        if bounds.len() > 2 * picks.dimensions.len() {
            return Err(invalid("wrong number of array subscripts"));
        }
        let mut offsets = vec![0];
        for (at, &length) in picks.dimensions.iter().enumerate() {
            let (first, last) = (bound(2 * at).unwrap_or(1), bound(2 * at + 1).unwrap_or(length));
            if first > last {
                return Err(invalid("upper bound cannot be less than lower bound"));
            }
            if first < 1 || last > length {
                return Err(invalid("array subscript out of range"));
            }
            offsets = offsets
                .into_iter()
                .flat_map(|outer: i32| (first..=last).map(move |it| outer * length + it - 1))
                .collect();
        }
        for offset in offsets {
            picks.places[offset as usize] = next()?;
        }
        Ok(Some(picks))
    };
    let values = concat(&[old.values().as_ref(), source.values().as_ref()])?;
    MultiArrays::gather(&values, (0..args.rows()).map(changed))?.into_array(args.ty(0).leaf())
}

/// An operand with one dimension less than the other becomes its first or last sub-array.
fn concatenated(args: &Args<'_>) -> Result<ArrayRef> {
    let (left, right) = (arrays(args, 0)?, arrays(args, 1)?);
    let both = |row: usize| {
        let dimensions = match (left.dimensions(row), right.dimensions(row)) {
            _ if !left.is_valid(row) && !right.is_valid(row) => return Ok(None),
            ([], only) | (only, []) => only.to_vec(),
            ([a, inner @ ..], [b, other @ ..]) if inner == other => [&[a + b], inner].concat(),
            ([outer, inner @ ..], other) | (other, [outer, inner @ ..]) if inner == other => {
                [&[outer + 1], inner].concat()
            }
            _ => return Err(invalid("cannot concatenate incompatible arrays")),
        };
        let later = right.places(row).map(|place| left.values().len() + place);
        Ok(Some(ArrayPicks { dimensions, places: left.places(row).chain(later).collect() }))
    };
    let values = concat(&[left.values().as_ref(), right.values().as_ref()])?;
    MultiArrays::gather(&values, (0..args.rows()).map(both))?.into_array(args.ty(0).leaf())
}

fn fill(args: &Args<'_>) -> Result<ArrayRef> {
    let (shapes, mut room) = (args.array(1).as_list::<i32>(), FILLED_ITEMS_MAX);
    let filled = |row: usize| {
        check_interrupts()?;
        let shape = shapes.value(row);
        if shapes.is_null(row) || shape.null_count() > 0 {
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "dimension values cannot be null"));
        }
        let dimensions = shape.as_primitive::<Int32Type>().values().to_vec();
        let count =
            dimensions.iter().try_fold(1_usize, |count, it| count.checked_mul(usize::try_from(*it).ok()?));
        let count = count.filter(|count| *count <= room).ok_or_else(|| {
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array size exceeds the maximum allowed")
        })?;
        room -= count;
        Ok(Some(ArrayPicks { dimensions, places: vec![row; count] }))
    };
    MultiArrays::gather(args.array(0), (0..args.rows()).map(filled))?.into_array(args.ty(0))
}
