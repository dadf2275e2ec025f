//! The input and the casts of `money`, which is a count of cents. Amounts are written as in the locale `C`.

use crate::numeric_casts;
use arrow::array::{ArrayRef, AsArray, Int64Array, StringArray};
use arrow::datatypes::DataType;
use quiver_base::numeric::{Numeric, Numerics, Rounding};
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

/// Reads an amount such as `12.5`, `-$1,200` or `($3.00)`. A third digit after the point rounds the cents.
pub(crate) fn parse(text: &str) -> Result<i64> {
    let is_filler = |it: char| it.is_ascii_whitespace() || it == '$';
    let rest = text.trim_start_matches(is_filler);
    let mut is_negative = rest.starts_with(['-', '(']);
    let rest = rest.strip_prefix(['-', '(', '+']).unwrap_or(rest).trim_start_matches(is_filler);
    let number_end =
        rest.find(|it: char| !it.is_ascii_digit() && it != ',' && it != '.').unwrap_or(rest.len());
    let (number, suffix) = rest.split_at(number_end);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.contains('.') || !suffix.chars().all(|it| is_filler(it) || matches!(it, ')' | '-' | '+')) {
        let message = format!("invalid input syntax for type money: \"{text}\"");
        return Err(Error::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
    }
    is_negative |= suffix.contains('-');
    let digits = |part: &'_ str| {
        part.bytes().filter(u8::is_ascii_digit).map(|it| i128::from(it - b'0')).collect::<Vec<_>>()
    };
    let mut fraction = digits(fraction);
    fraction.resize(3, 0);
    let mut all = digits(whole).into_iter().chain(fraction[..2].iter().copied());
    let cents = all.try_fold(0_i128, |cents, digit| cents.checked_mul(10)?.checked_add(digit));
    let cents = cents.and_then(|it| it.checked_add(i128::from(fraction[2] >= 5)));
    cents.and_then(|it| i64::try_from(if is_negative { -it } else { it }).ok()).ok_or_else(|| {
        Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type money"),
        )
    })
}

/// The cast from an integer or a numeric, which count whole units.
pub(crate) fn from_numbers(numbers: &ArrayRef) -> Result<ArrayRef> {
    let (rows, numbers) =
        (numbers.len(), Numerics::new(&numeric_casts::to_numeric(numbers, &SqlType::Numeric(None))?)?);
    let cents = |number: Numeric| match number {
        Numeric::NaN => Err(Error::unsupported("converting NaN to money")),
        number => parse(&number.rounded(2, Rounding::Nearest).to_string())
            .map_err(|_| crate::out_of_range(&SqlType::Int8)),
    };
    let amounts = (0..rows).map(|row| numbers.get(row).map(cents).transpose());
    Ok(Arc::new(amounts.collect::<Result<Int64Array>>()?))
}

/// The amounts as decimal numbers, for the cast to `numeric`.
pub(crate) fn decimal_texts(amounts: &ArrayRef) -> Result<ArrayRef> {
    let amounts = arrow::compute::cast(amounts, &DataType::Int64)?;
    let text = |cents: i64| quiver_base::money_text(cents).replace(['$', ','], "");
    let amounts: &Int64Array = amounts.as_primitive();
    Ok(Arc::new(amounts.iter().map(|it| it.map(text)).collect::<StringArray>()))
}
