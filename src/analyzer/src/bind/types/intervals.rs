//! Interval literals and casts that name fields: `INTERVAL '1 2' DAY TO HOUR`, `x::interval year`. The last field is the unit of
//! a number that has none, and all finer fields are dropped.

use super::typing::Typing;
use crate::bind::build::untyped;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{DateTimeField, Interval, IntervalFields};
use quiver_base::{Result, SqlType};
use quiver_types::decode::with_units;

/// The fields that a type of intervals has, in lower case.
#[derive(Clone, Debug)]
pub(in crate::bind) struct Fields {
    first: String,
    last: String,
    /// The number of fractional digits in the seconds.
    precision: Option<u64>,
}

impl Fields {
    /// The fields of a type.
    pub(in crate::bind) fn of_type(fields: &IntervalFields, precision: Option<u64>) -> Fields {
        let text = fields.to_string().to_lowercase();
        let (first, last) = text.split_once(" to ").unwrap_or((&text, &text));
        Fields { first: first.to_owned(), last: last.to_owned(), precision }
    }

    /// The fields that follow a literal; seconds if none do.
    pub(in crate::bind) fn of_literal(interval: &Interval) -> Fields {
        let name = |field: &DateTimeField| field.to_string().to_lowercase();
        let first = interval.leading_field.as_ref().map_or_else(|| "second".to_owned(), name);
        let last = interval.last_field.as_ref().map_or_else(|| first.clone(), name);
        let precision = interval.fractional_seconds_precision.or(interval.leading_precision);
        Fields { precision: precision.filter(|_| last == "second"), first, last }
    }

    /// Reads a text as an interval with these fields.
    pub(in crate::bind) fn literal(&self, text: &str, typing: &Typing<'_>) -> Result<Expr> {
        // A leading minus depends on IntervalStyle, so a stored definition must learn of the constant as it was written.
        let name = || {
            if self.first == self.last {
                format!("interval {}", self.last)
            } else {
                format!("interval {} to {}", self.first, self.last)
            }
        };
        let ty = text.trim_start().starts_with('-').then(|| SqlType::parse(&name())).flatten();
        let noted = ty.map(|ty| typing.binder.note_constant(text.to_owned(), &ty));
        let text = noted.as_deref().unwrap_or(text);
        self.cut(
            untyped(with_units(text, &self.first, &self.last)),
            text.trim().parse::<i64>().is_ok(),
            typing,
        )
    }

    /// Casts a value to an interval with these fields.
    pub(in crate::bind) fn cast(&self, value: Expr, typing: &Typing<'_>) -> Result<Expr> {
        match value {
            Expr::Literal(ScalarValue::Utf8(Some(text)), None) => self.literal(&text, typing),
            value => {
                if matches!(value, Expr::Placeholder(_)) {
                    typing.params.note_difference();
                }
                self.cut(value, false, typing)
            }
        }
    }

    /// Drops the parts finer than the last field. `is_whole` means that the value is a whole number of that field, so there are
    /// none.
    fn cut(&self, value: Expr, is_whole: bool, typing: &Typing<'_>) -> Result<Expr> {
        let digits = self.precision.filter(|_| !is_whole).map(|digits| digits.min(6) as u8);
        let interval = typing.cast(value, &SqlType::Interval(None).with_precision(digits))?;
        match self.last.as_str() {
            "year" | "month" | "day" | "hour" | "minute" if !is_whole => {
                typing.call(&format!("interval_to_{}", self.last), vec![interval])
            }
            _ => Ok(interval),
        }
    }
}
