//! The arithmetic of `money`. Division by an integer truncates, and a product or a quotient with a float is rounded to even cents.

use super::values::binary;
use crate::Function;
use quiver_base::SqlType::{Float4, Float8, Int2, Int4, Int8, Money};
use quiver_base::{Error, Result, SqlState};

fn in_range(cents: Option<i64>) -> Result<i64> {
    cents.ok_or_else(|| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range"))
}

fn rounded(cents: f64) -> Result<i64> {
    let cents = cents.round_ties_even();
    in_range((i64::MIN as f64..-(i64::MIN as f64)).contains(&cents).then_some(cents as i64))
}

fn divisor<T: Default + PartialEq + Copy>(value: &T) -> Result<T> {
    if *value == T::default() {
        Err(Error::new(SqlState::DIVISION_BY_ZERO, "division by zero"))
    } else {
        Ok(*value)
    }
}

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        binary("+", [&Money; 3], |a: &i64, b: &i64| in_range(a.checked_add(*b))),
        binary("-", [&Money; 3], |a: &i64, b: &i64| in_range(a.checked_sub(*b))),
        binary("/", [&Money, &Money, &Float8], |a: &i64, b: &i64| Ok(*a as f64 / divisor(b)? as f64)),
        binary("cashlarger", [&Money; 3], |a: &i64, b: &i64| Ok(*a.max(b))),
        binary("cashsmaller", [&Money; 3], |a: &i64, b: &i64| Ok(*a.min(b))),
    ];
    for ty in &[Int2, Int4, Int8] {
        let product = |a: &i64, b: &i64| in_range(a.checked_mul(*b));
        all.extend([binary("*", [&Money, ty, &Money], product), binary("*", [ty, &Money, &Money], product)]);
        all.push(binary("/", [&Money, ty, &Money], |a: &i64, b: &i64| in_range(a.checked_div(divisor(b)?))));
    }
    for ty in &[Float4, Float8] {
        all.push(binary("*", [&Money, ty, &Money], |a: &i64, b: &f64| rounded(*a as f64 * b)));
        all.push(binary("*", [ty, &Money, &Money], |a: &f64, b: &i64| rounded(a * *b as f64)));
        all.push(binary("/", [&Money, ty, &Money], |a: &i64, b: &f64| rounded(*a as f64 / divisor(b)?)));
    }
    all
}
