//! The functions that draw random values: `random`, `random_normal`, `setseed`, `array_sample` and `array_shuffle`.

use super::FunctionContext;
use crate::SessionInfo;
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, ListArray, StringArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::take;
use datafusion::logical_expr::Volatility::Volatile;
use parking_lot::Mutex;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{Args, Function};
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use rand_xoshiro::Xoroshiro128StarStar;
use std::f64::consts::TAU;
use std::sync::Arc;

/// The bits of a random fraction, and of a seed.
const FRACTION_BITS: u32 = 52;

/// A session's source of `random()`. After `setseed` it gives the numbers that PostgreSQL gives for that seed.
#[derive(Debug, Default)]
pub struct RandomNumbers(Mutex<Source>);

#[derive(Debug, Default)]
struct Source {
    seeded: Option<Xoroshiro128StarStar>,
    /// Numbers that were drawn but not used. The last one is the next to be drawn again.
    returned: Vec<f64>,
}

impl Source {
    fn next(&mut self) -> f64 {
        self.returned.pop().unwrap_or_else(|| {
            let bits = self.seeded.as_mut().map_or_else(rand::random, Rng::next_u64);
            (bits >> (64 - FRACTION_BITS)) as f64 / (1_u64 << FRACTION_BITS) as f64
        })
    }
}

impl RandomNumbers {
    /// Whether the session has set a seed.
    pub fn is_seeded(&self) -> bool {
        self.0.lock().seeded.is_some()
    }

    /// Runs SET seed.
    pub fn set_seed(&self, value: &str) -> Result<()> {
        let seed = value.trim().parse::<f64>().ok().filter(|seed| (-1.0..=1.0).contains(seed));
        self.seed(seed.ok_or_else(|| {
            let message = format!("invalid value for parameter \"seed\": \"{value}\"");
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("Give a number between -1 and 1.")
        })?)
    }

    fn seed(&self, seed: f64) -> Result<()> {
        if !(-1.0..=1.0).contains(&seed) {
            let message = format!("setseed parameter {seed} is out of allowed range [-1,1]");
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let scaled = (((1_u64 << FRACTION_BITS) - 1) as f64 * seed) as i64;
        let seeded = Some(Xoroshiro128StarStar::seed_from_u64(scaled.cast_unsigned()));
        *self.0.lock() = Source { seeded, returned: Vec::new() };
        Ok(())
    }

    /// Draws a number that is at least 0 and less than 1.
    pub fn fraction(&self) -> f64 {
        self.0.lock().next()
    }

    /// Takes back numbers that were drawn in this order, so that the next draws repeat them.
    pub fn put_back(&self, fractions: &[f64]) {
        self.0.lock().returned.extend(fractions.iter().rev());
    }

    fn fractions(&self, count: usize) -> Vec<f64> {
        let mut source = self.0.lock();
        (0..count).map(|_| source.next()).collect()
    }
}

pub(super) fn functions(context: &Arc<FunctionContext>) -> Vec<Function> {
    let of_session = |name, returns, body: fn(&SessionInfo, &Args<'_>) -> Result<ArrayRef>| {
        let session = context.session.clone();
        Function::new(name, Volatile, returns, move |args| body(&session, args))
    };
    let of_array = |name| {
        Function::typed(name, Volatile, |types| Ok(types.first().cloned().unwrap_or(SqlType::Text)), sample)
    };
    vec![
        of_session("random", SqlType::Float8, |session, args| {
            Ok(Arc::new(Float64Array::from(session.random.fractions(args.rows()))))
        }),
        of_session("random_normal", SqlType::Float8, normal),
        of_session("setseed", SqlType::Void, |session, args| {
            args.float8(0)?.iter().flatten().try_for_each(|seed| session.random.seed(seed))?;
            Ok(Arc::new(StringArray::from(vec![""; args.rows()])))
        }),
        of_array("array_sample"),
        of_array("array_shuffle"),
    ]
}

/// `random_normal(mean, stddev)`, by the Box-Muller transform.
fn normal(session: &SessionInfo, args: &Args<'_>) -> Result<ArrayRef> {
    let argument = |at, default| match at < args.count() {
        true => args.float8(at),
        false => Ok(Float64Array::from_value(default, args.rows())),
    };
    let (means, deviations) = (argument(0, 0.0)?, argument(1, 1.0)?);
    let parameters = || means.iter().zip(&deviations).map(|(mean, deviation)| mean.zip(deviation));
    let fractions = session.random.fractions(2 * parameters().flatten().count());
    let mut pairs = fractions.as_chunks().0.iter();
    let draw = |parameters: Option<(f64, f64)>| {
        let ((mean, deviation), [radius, angle]) = (parameters?, pairs.next()?);
        Some(deviation * ((-2.0 * (1.0 - radius).ln()).sqrt() * (TAU * (1.0 - angle)).sin()) + mean)
    };
    Ok(Arc::new(parameters().map(draw).collect::<Float64Array>()))
}

/// Some items of each array in a random order, or all of them if the call names no number. As in PostgreSQL, `setseed` does not apply.
fn sample(args: &Args<'_>) -> Result<ArrayRef> {
    let Some(arrays) = args.array(0).as_list_opt::<i32>() else { return Ok(args.array(0).clone()) };
    let sizes = (args.count() > 1).then(|| args.int8(1)).transpose()?;
    let (mut chosen, mut lengths, mut generator) = (Vec::new(), Vec::new(), rand::rng());
    for (row, ends) in arrays.value_offsets().windows(2).enumerate() {
        let mut items: Vec<u32> = (ends[0].cast_unsigned()..ends[1].cast_unsigned()).collect();
        let size = match &sizes {
            _ if arrays.is_null(row) => Some(0),
            Some(sizes) if sizes.is_null(row) => Some(0),
            Some(sizes) => usize::try_from(sizes.value(row)).ok().filter(|size| *size <= items.len()),
            None => Some(items.len()),
        };
        let size = size.ok_or_else(|| {
            let message = format!("sample size must be between 0 and {}", items.len());
            Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?;
        chosen.extend_from_slice(items.partial_shuffle(&mut generator, size).0);
        lengths.push(size);
    }
    let items = take(arrays.values(), &UInt32Array::from(chosen), None)?;
    let (field, _, _, nulls) = arrays.clone().into_parts();
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), items, nulls)?))
}
