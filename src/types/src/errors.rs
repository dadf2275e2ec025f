//! Converts between DataFusion's errors and errors with a SQLSTATE, and defines the range error that all casts share.

use crate::is_oid;
use arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use quiver_base::{Error, SqlState, SqlType, without_debug_output};
use std::error::Error as StdError;

/// The error `integer out of range`, or its equivalent for another type.
pub fn out_of_range(to: &SqlType) -> Error {
    let name = if is_oid(to) { "OID".to_owned() } else { to.to_string() };
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{name} out of range"))
}

/// Wraps our error so that it passes through DataFusion unchanged.
pub fn to_datafusion(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Finds our own error inside, or picks the SQLSTATE that PostgreSQL would give.
pub fn from_datafusion(error: DataFusionError) -> Error {
    if let Some(error) = find_own(&error) {
        return error;
    }
    translate(&error)
}

/// Our own error anywhere in the chain of causes.
fn find_own(error: &(dyn StdError + 'static)) -> Option<Error> {
    if let Some(own) = error.downcast_ref::<Error>() {
        return Some(own.clone());
    }
    if let Some(error) = error.downcast_ref::<DataFusionError>() {
        return match error {
            DataFusionError::External(inner) => find_own(inner.as_ref()),
            DataFusionError::ArrowError(inner, _) => find_own(inner.as_ref()),
            DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => {
                find_own(inner.as_ref())
            }
            DataFusionError::Shared(inner) => find_own(inner.as_ref()),
            DataFusionError::IoError(inner) => find_own(inner.get_ref()?),
            DataFusionError::Collection(all) => all.iter().find_map(|one| find_own(one)),
            _ => None,
        };
    }
    match error.downcast_ref::<ArrowError>() {
        Some(ArrowError::ExternalError(inner)) => find_own(inner.as_ref()),
        Some(ArrowError::IoError(_, inner)) => find_own(inner.get_ref()?),
        _ => None,
    }
}

fn translate(error: &DataFusionError) -> Error {
    match error {
        DataFusionError::Context(_, inner) => translate(inner),
        DataFusionError::Shared(inner) => translate(inner),
        DataFusionError::Diagnostic(_, inner) => translate(inner),
        DataFusionError::Collection(all) => match all.first() {
            Some(first) => translate(first),
            None => Error::internal("an empty list of errors"),
        },
        DataFusionError::External(inner) => match inner.downcast_ref::<DataFusionError>() {
            Some(inner) => translate(inner),
            None => match inner.downcast_ref::<ArrowError>() {
                Some(inner) => arrow(inner),
                None => Error::internal(inner.to_string()),
            },
        },
        DataFusionError::ArrowError(inner, _) => arrow(inner),
        // The analyser has accepted the statement: what DataFusion cannot plan is a form that Quiver lacks.
        DataFusionError::NotImplemented(text) | DataFusionError::Plan(text) => {
            Error::new(SqlState::FEATURE_NOT_SUPPORTED, text_of(text))
        }
        DataFusionError::Execution(text) => execution(without_backtrace(text)),
        DataFusionError::ResourcesExhausted(text) => {
            Error::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(without_backtrace(text))
        }
        DataFusionError::ExecutionJoin(cause) => Error::internal(format!("a query task failed: {cause}")),
        DataFusionError::IoError(cause) => Error::new(SqlState::IO_ERROR, cause.to_string()),
        DataFusionError::Configuration(text) => Error::new(SqlState::INVALID_PARAMETER_VALUE, text_of(text)),
        other => Error::internal(text_of(&other.to_string())),
    }
}

/// A message without the backtrace that a debug build appends.
fn without_backtrace(text: &str) -> &str {
    text.split(DataFusionError::BACK_TRACE_SEP).next().unwrap_or(text).trim_end()
}

/// A message for clients: without a backtrace, and without the plans and expressions that DataFusion formats with `{:?}`.
fn text_of(text: &str) -> String {
    without_debug_output(without_backtrace(text)).into_owned()
}

fn arrow(error: &ArrowError) -> Error {
    match error {
        ArrowError::DivideByZero => division_by_zero(),
        ArrowError::OffsetOverflowError(_) => Error::new(SqlState::OUT_OF_MEMORY, "out of memory")
            .with_detail("The values of a column exceed 2 GB in one batch of rows."),
        ArrowError::ArithmeticOverflow(text) => overflow(text),
        ArrowError::ComputeError(text) if text.contains("verflow") => overflow(text),
        ArrowError::ComputeError(text) if text.starts_with("Regular expression did not compile") => {
            Error::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {text}"))
        }
        ArrowError::CastError(text) | ArrowError::ParseError(text) => cast(text),
        ArrowError::InvalidArgumentError(text) if text.contains("too large to store") => cast(text),
        ArrowError::ExternalError(inner) => match inner.downcast_ref::<DataFusionError>() {
            Some(inner) => translate(inner),
            None => Error::internal(inner.to_string()),
        },
        ArrowError::InvalidArgumentError(text) => Error::new(SqlState::DATA_EXCEPTION, text_of(text)),
        other => Error::internal(other.to_string()),
    }
}

fn division_by_zero() -> Error {
    Error::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

/// Arrow says `Overflow happened on: 1 + 2`, and does not say of which type.
fn overflow(text: &str) -> Error {
    // gcd and lcm name their operands, and compute with bigints or with numerics of many more digits.
    let operands = ["in GCD(", "in LCM("].into_iter().find_map(|start| between(text, start, ", ", ")"));
    if operands.is_some_and(|(a, b)| a.parse::<i64>().is_ok() && b.parse::<i64>().is_ok()) {
        return Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range");
    }
    Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range").with_detail(text)
}

fn cast(text: &str) -> Error {
    // "Cannot cast string 'x' to value of Int32 type"
    if let Some((value, ty)) = between(text, "Cannot cast string '", "' to value of ", " type") {
        return Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type {}: \"{value}\"", type_name(ty)),
        );
    }
    // "Can't cast value 70000 to type Int16"
    if let Some((_, ty)) = between(text, "Can't cast value ", " to type ", "") {
        let message = format!("{} out of range", type_name(ty));
        return Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message);
    }
    if text.contains("too large to store") || text.contains("Overflowing") {
        return Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "numeric field overflow").with_detail(text);
    }
    if text.starts_with("Casting from ") || text.contains("not supported") {
        return Error::new(SqlState::CANNOT_COERCE, text_of(text));
    }
    Error::new(SqlState::INVALID_TEXT_REPRESENTATION, text)
}

fn between<'a>(text: &'a str, before: &str, middle: &str, after: &str) -> Option<(&'a str, &'a str)> {
    let rest = &text[text.find(before)? + before.len()..];
    let (first, rest) = rest.rsplit_once(middle)?;
    let second = if after.is_empty() { rest.trim_end_matches('.') } else { rest.split_once(after)?.0 };
    Some((first, second))
}

fn type_name(arrow: &str) -> &str {
    match arrow.trim() {
        "Int8" | "Int16" => "smallint",
        "Int32" => "integer",
        "Int64" => "bigint",
        "Float32" => "real",
        "Float64" => "double precision",
        "Boolean" => "boolean",
        "Date32" => "date",
        "Utf8" | "LargeUtf8" | "Utf8View" => "text",
        "Null" => "unknown",
        "List(Float32)" => "vector",
        "LargeBinary" => "numeric",
        other if other.starts_with("Decimal") => "numeric",
        other if other.starts_with("Timestamp") => "timestamp",
        other if other.starts_with("Time64") => "time",
        other if other.starts_with("Interval") => "interval",
        other => other,
    }
}

fn execution(text: &str) -> Error {
    let state = if text.contains("more than one row") {
        return Error::new(
            SqlState::CARDINALITY_VIOLATION,
            "more than one row returned by a subquery used as an expression",
        );
    } else if text.contains("Divide by zero") || text.contains("division by zero") {
        return division_by_zero();
    } else if text.contains("negative count not allowed") {
        return Error::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed");
    } else if text.contains("field position must not be zero") {
        SqlState::INVALID_PARAMETER_VALUE
    } else if text.contains("verflow") || text.contains("out of range") {
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE
    } else if text.contains("parsing") || text.contains("Cannot cast") || text.contains("invalid") {
        SqlState::INVALID_TEXT_REPRESENTATION
    } else {
        SqlState::INTERNAL_ERROR
    };
    Error::new(state, text_of(text))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests

    use super::*;
    use datafusion::prelude::SessionContext;
    use std::sync::Arc;

    #[test]
    fn our_own_error_comes_through_any_wrapping() {
        let own = Error::new(SqlState::UNIQUE_VIOLATION, "taken").with_detail("Key (id)=(1).");
        let wrapped = to_datafusion(own).context("while planning");
        let wrapped = DataFusionError::Shared(Arc::new(wrapped));
        let wrapped = ArrowError::ExternalError(Box::new(wrapped));
        let wrapped = DataFusionError::Collection(vec![DataFusionError::ArrowError(Box::new(wrapped), None)]);
        let found = from_datafusion(wrapped);
        assert_eq!(found.state(), SqlState::UNIQUE_VIOLATION);
        assert_eq!(found.detail(), Some("Key (id)=(1)."));
    }

    #[test]
    fn expressions_in_debug_form_are_left_out() {
        let text = format!("Unsupported expression: {:?}", datafusion::prelude::col("a"));
        let kinds = [DataFusionError::Plan, DataFusionError::NotImplemented, DataFusionError::Execution];
        for kind in kinds {
            assert_eq!(from_datafusion(kind(text.clone())).message(), "Unsupported expression");
        }
    }

    #[tokio::test]
    async fn datafusions_errors_get_postgresqls_state() {
        let context = SessionContext::new();
        context.sql("CREATE TABLE t AS VALUES (1, 'a'), (2, 'b')").await.unwrap().collect().await.unwrap();
        for (sql, state, message) in [
            ("SELECT 1 / 0", "22012", "division by zero"),
            ("SELECT CAST('x' AS int)", "22P02", "invalid input syntax for type integer: \"x\""),
            ("SELECT CAST(70000 AS smallint)", "22003", "smallint out of range"),
            (
                "SELECT (SELECT column1 FROM t)",
                "21000",
                "more than one row returned by a subquery used as an expression",
            ),
        ] {
            let error = match context.sql(sql).await {
                Ok(frame) => frame.collect().await.expect_err(sql),
                Err(error) => error,
            };
            let text = error.to_string();
            let error = from_datafusion(error);
            assert_eq!(error.state().code(), state, "{sql}: {text}");
            assert!(error.message().contains(message), "{sql}: {error}");
        }
    }
}
