//! Evaluates the methods of items, such as `.size()` and `.keyvalue()`.

use super::document::Node;
use super::evaluator::{Evaluator, Flow, Scope, Sink, Stop};
use super::item::{Item, Scalar};
use super::template;
use quiver_base::numeric::{Numeric, Rounding};
use quiver_base::{Result, SqlState};
use quiver_types::decode::parse_float8;
use quiver_types::jsonpath::{Method, Step};
use std::borrow::Cow;

impl<'a> Evaluator<'a> {
    /// Applies a method to an item, and passes the results through the remaining steps.
    pub(super) fn method(
        &self,
        item: &Item<'a>,
        method: &Method,
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let result = match method {
            Method::KeyValue => return self.key_values(item, rest, scope, sink),
            Method::Size if item.array().is_none() && self.path.strict => {
                let state = SqlState::SQL_JSON_ARRAY_NOT_FOUND;
                return scope.mismatch(
                    state,
                    format_args!("jsonpath item method .size() can only be applied to an array"),
                );
            }
            Method::Size => {
                Ok(Item::Number(item.array().map_or(1, |array| array.children().len() as i64).into()))
            }
            Method::Type => type_name(item).map(Item::String).map_err(Stop::Fatal),
            Method::Abs => of_number(item, method, Numeric::abs),
            Method::Floor => of_number(item, method, |number| number.rounded(0, Rounding::Floor)),
            Method::Ceiling => of_number(item, method, |number| number.rounded(0, Rounding::Ceiling)),
            Method::Double => double(item),
            Method::Datetime(template) => datetime(item, template.as_deref()),
        };
        self.steps(result?, rest, scope, sink)
    }

    fn key_values(
        &self,
        item: &Item<'a>,
        rest: &'a [Step],
        scope: Scope<'_, 'a>,
        sink: &mut Sink<'_, 'a>,
    ) -> Flow {
        let Some(object) = item.object() else {
            return Err(only_applies(SqlState::SQL_JSON_OBJECT_NOT_FOUND, "keyvalue", "an object"));
        };
        let id = object.object_id()?;
        for (key, value) in object.members() {
            let pair = format!("{{\"id\": {id}, \"key\": {key}, \"value\": {value}}}");
            let number = self.documents.replace(self.documents.get() + 1);
            self.steps(Item::Json(Node::root(Cow::Owned(pair), number)), rest, scope, sink)?;
        }
        Ok(())
    }
}

fn only_applies(state: SqlState, method: &str, kind: &str) -> Stop {
    Stop::new(state, format!("jsonpath item method .{method}() can only be applied to {kind}"))
}

fn type_name(item: &Item<'_>) -> Result<&'static str> {
    Ok(match item.scalar()? {
        Scalar::Null => "null",
        Scalar::Bool(_) => "boolean",
        Scalar::Number(_) => "number",
        Scalar::String(_) => "string",
        Scalar::Datetime(datetime) => datetime.type_name(),
        Scalar::Container if item.array().is_some() => "array",
        Scalar::Container => "object",
    })
}

fn of_number<'a>(item: &Item<'a>, method: &Method, compute: fn(&Numeric) -> Numeric) -> Flow<Item<'a>> {
    let Some(number) = item.number()? else {
        return Err(only_applies(SqlState::NON_NUMERIC_SQL_JSON_ITEM, method.name(), "a numeric value"));
    };
    let result = compute(&number);
    result.check_limits()?;
    Ok(Item::Number(result))
}

/// A number is only checked against the range of doubles. A string keeps the 15 digits that a double guarantees.
fn double<'a>(item: &Item<'a>) -> Flow<Item<'a>> {
    let state = SqlState::NON_NUMERIC_SQL_JSON_ITEM;
    let invalid = |kind: &str, fault: &str| {
        Stop::new(state, format!("{kind} argument of jsonpath item method .double() is {fault}"))
    };
    match item.scalar()? {
        Scalar::Number(number) => match number.to_f64() {
            value if value.is_finite() && (value != 0.0 || number.is_zero()) => Ok(Item::Number(number)),
            _ => Err(invalid("numeric", "out of range for type double precision")),
        },
        Scalar::String(text) => match parse_float8(&text) {
            Ok(value) if value.is_finite() => {
                Ok(Item::Number(format!("{value:.14e}").parse::<Numeric>()?.trimmed()))
            }
            _ => Err(invalid("string", "not a valid representation of a double precision number")),
        },
        _ => Err(only_applies(state, "double", "a string or numeric value")),
    }
}

fn datetime<'a>(item: &Item<'a>, template: Option<&str>) -> Flow<Item<'a>> {
    let Scalar::String(text) = item.scalar()? else {
        let state = SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION;
        return Err(only_applies(state, "datetime", "a string"));
    };
    let datetime = match template {
        Some(template) => template::Template::parse(template)?.read(&text),
        None => template::read_iso(&text),
    };
    datetime.map(Item::Datetime).map_err(|error| match error.state() {
        SqlState::FEATURE_NOT_SUPPORTED => Stop::Fatal(error),
        _ => Stop::Suppressible(error),
    })
}
