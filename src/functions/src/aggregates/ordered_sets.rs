//! Computes `percentile_disc`, `percentile_cont` and `mode` from the sorted array of a group's values.

use crate::datetime::time::{multiplied, out_of_range};
use crate::ordering::comparable;
use crate::{Args, Function};
use arrow::array::*;
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{SortOptions, take};
use arrow::datatypes::{Float64Type, IntervalMonthDayNanoType};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

fn array(item: SqlType) -> SqlType {
    SqlType::Array(Box::new(item))
}

fn item_of(types: &[SqlType]) -> SqlType {
    match types.first() {
        Some(SqlType::Array(item)) => (**item).clone(),
        _ => SqlType::Text,
    }
}

pub(crate) fn functions() -> Vec<Function> {
    // Several fractions give an array of as many values.
    let of_fractions = |types: &[SqlType]| {
        Ok(match types.get(1) {
            Some(SqlType::Array(_)) => array(item_of(types)),
            _ => item_of(types),
        })
    };
    vec![
        Function::typed("mode_of", Volatility::Immutable, |types| Ok(item_of(types)), mode),
        Function::typed("percentile_disc_of", Volatility::Immutable, of_fractions, percentile_disc),
        Function::typed("percentile_cont_of", Volatility::Immutable, of_fractions, percentile_cont),
    ]
}

/// The positions of a row's values among the items of all rows. NULLs are skipped.
fn places(lists: &ListArray, row: usize) -> Vec<usize> {
    if lists.is_null(row) {
        return Vec::new();
    }
    let at = |row: usize| usize::try_from(lists.value_offsets()[row]).unwrap_or(0);
    (at(row)..at(row + 1)).filter(|place| lists.values().is_valid(*place)).collect()
}

fn picked(lists: &ListArray, places: impl Iterator<Item = Option<usize>>) -> Result<ArrayRef> {
    let indices: UInt32Array =
        places.map(|place| place.and_then(|place| u32::try_from(place).ok())).collect();
    Ok(take(lists.values(), &indices, None)?)
}

/// The most frequent value. A tie goes to the value that sorts first.
fn mode(args: &Args<'_>) -> Result<ArrayRef> {
    let lists = args.array(0).as_list::<i32>();
    let keys = comparable(lists.values().clone(), &item_of(args.types))?;
    let compare = make_comparator(&keys, &keys, SortOptions::default())?;
    let mode_of = |row: usize| {
        let mut best: Option<(usize, usize)> = None;
        let places = places(lists, row);
        for run in places.chunk_by(|a, b| compare(*a, *b).is_eq()) {
            if best.is_none_or(|(_, count)| run.len() > count) {
                best = Some((run[0], run.len()));
            }
        }
        best.map(|(place, _)| place)
    };
    picked(lists, (0..args.rows()).map(mode_of))
}

fn checked(fraction: f64) -> Result<f64> {
    if (0.0..=1.0).contains(&fraction) {
        return Ok(fraction);
    }
    let message = format!("percentile value {fraction} is not between 0 and 1");
    Err(Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
}

/// The position of the first value at which the cumulative share of the values reaches `fraction`.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)] // counts of rows
fn discrete(places: &[usize], fraction: f64) -> Option<usize> {
    let number = (fraction * places.len() as f64).ceil() as usize;
    places.get(number.max(1) - 1).copied()
}

fn percentile_disc(args: &Args<'_>) -> Result<ArrayRef> {
    let mut found = Vec::new();
    let shape = each_fraction(args, |places, fraction| {
        found.push(fraction.and_then(|fraction| discrete(places, fraction)));
        Ok(())
    })?;
    shaped(args, picked(args.array(0).as_list::<i32>(), found.into_iter())?, shape)
}

fn percentile_cont(args: &Args<'_>) -> Result<ArrayRef> {
    if !matches!(item_of(args.types), SqlType::Interval(_)) {
        return continuous::<Float64Type>(args, |low, high, share| Ok(low + share * (high - low)));
    }
    continuous::<IntervalMonthDayNanoType>(args, |low, high, share| {
        let step = multiplied(high.checked_sub(low).ok_or_else(out_of_range)?, share)?;
        low.checked_add(step).ok_or_else(out_of_range)
    })
}

/// For each fraction, the point between the two values that it falls between.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)] // counts of rows
fn continuous<T: ArrowPrimitiveType>(
    args: &Args<'_>,
    interpolate: impl Fn(T::Native, T::Native, f64) -> Result<T::Native>,
) -> Result<ArrayRef> {
    let values = args.array(0).as_list::<i32>().values().as_primitive::<T>();
    let mut found = PrimitiveBuilder::<T>::new();
    let shape = each_fraction(args, |places, fraction| {
        let point = |(fraction, last): (f64, usize)| {
            let place = fraction * last as f64;
            let (low, high) = (place.floor(), place.ceil());
            let value = |at: f64| values.value(places[at as usize]);
            if low == high { Ok(value(low)) } else { interpolate(value(low), value(high), place - low) }
        };
        found.append_option(fraction.zip(places.len().checked_sub(1)).map(point).transpose()?);
        Ok(())
    })?;
    shaped(args, Arc::new(found.finish()), shape)
}

/// The offsets of the arrays that the results for arrays of fractions form, and which rows have one.
type Shape = (OffsetBuffer<i32>, NullBuffer);

fn shaped(args: &Args<'_>, items: ArrayRef, shape: Option<Shape>) -> Result<ArrayRef> {
    let Some((offsets, nulls)) = shape else { return Ok(items) };
    let field = Arc::new(item_of(args.types).field("item", true));
    Ok(Arc::new(ListArray::try_new(field, offsets, items, Some(nulls))?))
}

/// Calls `take` for each fraction of each row. Returns the shape of the results if the fractions come in arrays.
fn each_fraction(
    args: &Args<'_>,
    mut take: impl FnMut(&[usize], Option<f64>) -> Result<()>,
) -> Result<Option<Shape>> {
    let lists = args.array(0).as_list::<i32>();
    if !matches!(args.ty(1), SqlType::Array(_)) {
        for (row, fraction) in args.float8(1)?.iter().enumerate() {
            take(&places(lists, row), fraction.map(checked).transpose()?)?;
        }
        return Ok(None);
    }
    let fractions = args.cast(1, &array(SqlType::Float8))?;
    let fractions = fractions.as_list::<i32>();
    let (mut lengths, mut valid) = (Vec::new(), Vec::new());
    for row in 0..args.rows() {
        let places = places(lists, row);
        let known = !places.is_empty() && fractions.is_valid(row);
        valid.push(known);
        if !known {
            lengths.push(0);
            continue;
        }
        let wanted = fractions.value(row);
        let wanted = wanted.as_primitive::<Float64Type>();
        for fraction in wanted {
            take(&places, fraction.map(checked).transpose()?)?;
        }
        lengths.push(wanted.len());
    }
    Ok(Some((OffsetBuffer::from_lengths(lengths), NullBuffer::from(valid))))
}
