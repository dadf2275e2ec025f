//! The hypothetical-set aggregates: `rank(x) WITHIN GROUP (ORDER BY key)` is the rank that a row with the key `x` would have in its group.
//! Each function takes four arguments for each sort key: the array of the group's keys, the hypothetical key, whether the order is
//! descending, and whether NULLs come first.

use crate::ordering::comparable;
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, DynComparator, Float64Array, Int64Array, make_comparator};
use arrow::compute::SortOptions;
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlType};
use quiver_types::{CastContext, CastStyle, cast_array, without_modifier};
use std::cmp::Ordering;
use std::sync::Arc;

const ARGUMENTS_PER_KEY: usize = 4;

pub(crate) fn functions() -> Vec<Function> {
    #[allow(clippy::cast_precision_loss)] // counts of rows
    let share = |part: usize, all: usize| if all == 0 { 0.0 } else { part as f64 / all as f64 };
    vec![
        rank("rank_of", |group| group.rows_where(Ordering::is_lt).len()),
        rank("dense_rank_of", Group::different_before),
        fraction("percent_rank_of", move |group| share(group.rows_where(Ordering::is_lt).len(), group.rows)),
        fraction("cume_dist_of", move |group| {
            share(group.rows_where(Ordering::is_le).len() + 1, group.rows + 1)
        }),
    ]
}

/// A function that returns one more than a count of the rows before the hypothetical one.
fn rank(name: &str, before: fn(&Group) -> usize) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Int8, move |args| {
        let ranks = (0..args.rows()).map(|row| Ok(i64::try_from(before(&Group::of(args, row)?) + 1).ok()));
        Ok(Arc::new(ranks.collect::<Result<Int64Array>>()?))
    })
}

fn fraction(name: &str, of: impl Fn(&Group) -> f64 + Send + Sync + 'static) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Float8, move |args| {
        let fractions = (0..args.rows()).map(|row| Ok(Some(of(&Group::of(args, row)?))));
        Ok(Arc::new(fractions.collect::<Result<Float64Array>>()?))
    })
}

/// The rows of one group, with a comparator for each sort key.
struct Group {
    rows: usize,
    /// Compares a row with the hypothetical one, whose position is 0.
    with_hypothetical: Vec<DynComparator>,
    with_each_other: Vec<DynComparator>,
}

impl Group {
    fn of(args: &Args<'_>, row: usize) -> Result<Group> {
        let mut group = Group { rows: 0, with_hypothetical: Vec::new(), with_each_other: Vec::new() };
        for at in (0..args.count()).step_by(ARGUMENTS_PER_KEY) {
            let (SqlType::Array(item), true) = (args.ty(at), at + ARGUMENTS_PER_KEY <= args.count()) else {
                return Err(Error::unsupported("a hypothetical-set aggregate over these arguments"));
            };
            let lists = args.array(at).as_list::<i32>();
            if lists.is_null(row) {
                break;
            }
            let ty = without_modifier(item);
            let key = |values: ArrayRef, from: &SqlType| {
                comparable(cast_array(&values, from, &ty, CastContext::Explicit, &CastStyle::utc())?, &ty)
            };
            let keys = key(lists.value(row), item)?;
            let hypothetical = key(args.array(at + 1).slice(row, 1), args.ty(at + 1))?;
            let (descending, nulls_first) = (args.bool(at + 2)?.value(row), args.bool(at + 3)?.value(row));
            let options = SortOptions { descending, nulls_first };
            group.rows = keys.len();
            group.with_hypothetical.push(make_comparator(&keys, &hypothetical, options)?);
            group.with_each_other.push(make_comparator(&keys, &keys, options)?);
        }
        Ok(group)
    }

    /// The rows whose order relative to the hypothetical row passes a test.
    fn rows_where(&self, test: fn(Ordering) -> bool) -> Vec<usize> {
        (0..self.rows).filter(|row| test(compare(&self.with_hypothetical, *row, 0))).collect()
    }

    /// How many different keys come before the hypothetical one.
    fn different_before(&self) -> usize {
        let mut before = self.rows_where(Ordering::is_lt);
        before.sort_unstable_by(|a, b| compare(&self.with_each_other, *a, *b));
        before.dedup_by(|a, b| compare(&self.with_each_other, *a, *b).is_eq());
        before.len()
    }
}

fn compare(keys: &[DynComparator], left: usize, right: usize) -> Ordering {
    keys.iter().map(|key| key(left, right)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
