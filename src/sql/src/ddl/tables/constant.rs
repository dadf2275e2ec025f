//! Formats constant defaults for the catalog as PostgreSQL shows them, because tools compare these texts.

use arrow::array::{Array, StringArray};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, Value};
use quiver_analyzer::bind::TypeNames;
use quiver_base::{Result, SqlType};
use quiver_catalog::enum_within;
use quiver_types::{CastStyle, from_datafusion, is_oid, to_text_array, without_modifier};

/// Whether an expression is a string literal, either bare or cast to `ty`.
pub(in crate::ddl) fn is_string_of(expr: &Expr, ty: &SqlType, names: &TypeNames) -> bool {
    string_in(expr).is_some()
        && match expr {
            Expr::Cast { data_type, .. } => {
                names.sql_type(data_type).is_ok_and(|to| without_modifier(&to) == *ty)
            }
            _ => true,
        }
}

fn string_in(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        Expr::Cast { expr, .. } => match &**expr {
            Expr::Value(_) => string_in(expr),
            _ => None,
        },
        _ => None,
    }
}

/// Formats a constant as an SQL expression. Returns `None` if it is NULL or its meaning depends on the session.
pub(in crate::ddl) fn text_of_constant(value: &ScalarValue, ty: &SqlType) -> Result<Option<String>> {
    // The name of a composite type is not known here.
    if is_oid(ty) || matches!(ty.leaf(), SqlType::Record(_)) {
        return Ok(None);
    }
    let array = value.to_array().map_err(from_datafusion)?;
    let text: StringArray = to_text_array(&array, ty, &CastStyle::utc())?;
    if text.is_null(0) {
        return Ok(None);
    }
    let text = text.value(0);
    let begins_with_digit = text.starts_with(|first: char| first.is_ascii_digit());
    let is_bare = match ty {
        SqlType::Bool => true,
        SqlType::Int4 => begins_with_digit,
        // Without a point it would be read as an integer.
        SqlType::Numeric(_) => begins_with_digit && text.contains('.'),
        _ => false,
    };
    let name = match ty {
        // The bare words `bit` and `character` would stand for a length of one.
        SqlType::Bit(_) => "\"bit\"".to_owned(),
        SqlType::Bpchar(_) => "bpchar".to_owned(),
        ty => with_schema(ty),
    };
    Ok(Some(if is_bare { text.to_owned() } else { format!("'{}'::{name}", text.replace('\'', "''")) }))
}

/// A type's name that means the same under any search_path.
pub(in crate::ddl) fn with_schema(ty: &SqlType) -> String {
    let text = TypeNames::stable_name(ty);
    let is_bare = enum_within(ty).is_some() && parts(&text) == 1;
    if is_bare { format!("public.{text}") } else { text }
}

/// The number of parts in a qualified name.
fn parts(name: &str) -> usize {
    let mut quoted = false;
    let points = name.chars().filter(|it| {
        quoted ^= *it == '"';
        *it == '.' && !quoted
    });
    points.count() + 1
}
