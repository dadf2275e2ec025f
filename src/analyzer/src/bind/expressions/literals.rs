//! Literals and parameters. A number has the narrowest type that holds it; strings, NULL and parameters have none yet.

use crate::bind::analyzer::Analyzer;
use crate::bind::build::{null, untyped};
use crate::bind::types::intervals::Fields;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, i256};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, lit};
use datafusion::sql::sqlparser::ast::{self, DataType, UnaryOperator, Value, visit_expressions};
use quiver_base::{Error, Result, SqlState, SqlType, Subject};
use quiver_parser::at_span;
use std::ops::ControlFlow;

/// Precedes the `$n` of a parameter that the server has added to a statement. Unlike a written one, it never means a variable of a routine.
pub const COMPUTED_PARAMETER: &str = "computed ";

impl Analyzer<'_> {
    pub(super) fn literal(&self, value: &Value) -> Result<Expr> {
        let bits =
            |kind: char, digits| self.typing().cast(untyped(format!("{kind}{digits}")), &SqlType::Bit(None));
        match value {
            Value::Number(text, _) => self.number(&text.replace('_', "")),
            Value::Boolean(value) => Ok(lit(*value)),
            Value::Null => Ok(null()),
            Value::Placeholder(id) => self.parameter(id),
            Value::SingleQuotedByteStringLiteral(digits) => bits('b', digits),
            Value::HexStringLiteral(digits) => bits('x', digits),
            Value::NationalStringLiteral(text) => self.typing().cast(untyped(text), &SqlType::Bpchar(None)),
            other => match string(other) {
                Some(text) => Ok(untyped(text)),
                None => Err(Error::unsupported(format!("the literal {other}"))),
            },
        }
    }

    fn parameter(&self, written: &str) -> Result<Expr> {
        let computed = written.strip_prefix(COMPUTED_PARAMETER);
        let id = computed.unwrap_or(written);
        if crate::bind::types::params::index(id).is_none() {
            return Err(match id {
                "$0" => Error::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $0"),
                _ => Error::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{id}\"")),
            });
        }
        if computed.is_none() && self.variables().is_some_and(|it| !it.is_dynamic) {
            let missing = || Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {id}"));
            return self.variable(&[id.to_owned()])?.ok_or_else(missing);
        }
        self.binder.params.seen(id);
        Ok(self.typing().settle(Expr::Placeholder(Placeholder::new_with_field(id.to_owned(), None))))
    }

    /// A number with its sign, and without underscores.
    pub(super) fn number(&self, text: &str) -> Result<Expr> {
        if let Ok(integer) = text.parse::<i64>() {
            return Ok(i32::try_from(integer).map_or_else(|_| lit(integer), lit));
        }
        match decimal(text) {
            Some(value) => Ok(Expr::Literal(value, None)),
            None => self.typing().cast(untyped(text), &SqlType::Numeric(None)),
        }
    }

    /// Analyses a typed literal such as `date '2024-01-01'`.
    pub(super) fn typed_literal(&self, typed: &ast::TypedString) -> Result<Expr> {
        let text =
            string(&typed.value.value).ok_or_else(|| Error::unsupported(format!("the literal {typed}")))?;
        // Without a length, these types take the length of the literal, whereas a cast would truncate it to one.
        let ty = match &typed.data_type {
            DataType::Bit(None) => SqlType::Bit(None),
            DataType::Char(None) | DataType::Character(None) => SqlType::Bpchar(None),
            other => self.binder.type_names().sql_type(other)?,
        };
        self.typing().cast(untyped(text), &ty)
    }

    /// `INTERVAL '5' month` is the text '5 month' read as an interval.
    pub(super) fn interval_literal(&self, interval: &ast::Interval) -> Result<Expr> {
        let text = match &*interval.value {
            ast::Expr::Value(value) if let Some(text) = string(&value.value) => text.to_owned(),
            other => number_text(other).ok_or_else(|| Error::unsupported("INTERVAL of an expression"))?,
        };
        Fields::of_literal(interval).literal(&text, &self.typing())
    }
}

/// The text of a string literal of any form.
pub(in crate::bind) fn string(value: &Value) -> Option<&str> {
    match value {
        Value::SingleQuotedString(text)
        | Value::EscapedStringLiteral(text)
        | Value::UnicodeStringLiteral(text) => Some(text),
        Value::DollarQuotedString(text) => Some(&text.value),
        _ => None,
    }
}

/// The text of a number literal, including a leading minus sign.
pub(in crate::bind) fn number_text(expr: &ast::Expr) -> Option<String> {
    match expr {
        ast::Expr::Value(value) if let Value::Number(text, _) = &value.value => Some(text.replace('_', "")),
        ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } if matches!(**expr, ast::Expr::Value(_)) => {
            number_text(expr).map(|digits| format!("-{digits}"))
        }
        _ => None,
    }
}

/// A number with a fraction, with as many digits as it is written with. `None` for a large integer, a positive exponent, or more
/// digits than Arrow holds.
fn decimal(text: &str) -> Option<ScalarValue> {
    let (mantissa, shift) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.strip_prefix('-')?.parse::<u8>().ok()?),
        None if text.contains('.') => (text, 0),
        None => return None,
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let scale = u8::try_from(fraction.len()).ok()?.checked_add(shift)?;
    let precision = u8::try_from(digits.trim_start_matches(['-', '0']).len()).ok()?.max(scale).max(1);
    let scale = i8::try_from(scale).ok()?;
    if precision <= DECIMAL128_MAX_PRECISION {
        return Some(ScalarValue::Decimal128(Some(digits.parse().ok()?), precision, scale));
    }
    let value = i256::from_string(&digits).filter(|_| precision <= DECIMAL256_MAX_PRECISION)?;
    Some(ScalarValue::Decimal256(Some(value), precision, scale))
}

/// Adds a source position to an error about a literal in `expr`. A direct operand is preferred to a more deeply nested literal
/// with the same text, which was analysed without an error.
pub(in crate::bind) fn placed(error: Error, expr: &ast::Expr) -> Error {
    let (Some(Subject::Literal(text)), None) = (error.subject(), error.place()) else { return error };
    let mut typed = Vec::new();
    let found = visit_expressions(expr, |part| match part {
        ast::Expr::Cast { expr: operand, .. } if !std::ptr::eq(part, expr) => {
            typed.push(std::ptr::from_ref(super::bare(operand)));
            ControlFlow::Continue(())
        }
        ast::Expr::Value(value) | ast::Expr::TypedString(ast::TypedString { value, .. })
            if string(&value.value) == Some(text) && !typed.contains(&std::ptr::from_ref(part)) =>
        {
            ControlFlow::Break(value.span)
        }
        _ => ControlFlow::Continue(()),
    });
    match found {
        ControlFlow::Break(span) => at_span(error, span),
        ControlFlow::Continue(()) => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_keep_the_digits_that_they_are_written_with() {
        for (text, value, precision, scale) in
            [("1.50", 150, 3, 2), ("-0.001", -1, 3, 3), ("5.", 5, 1, 0), (".0", 0, 1, 1), ("12e-3", 12, 3, 3)]
        {
            assert_eq!(decimal(text), Some(ScalarValue::Decimal128(Some(value), precision, scale)), "{text}");
        }
        assert_eq!(["1e3", "99999999999999999999", "1e-200"].map(decimal), [None, None, None]);
    }
}
