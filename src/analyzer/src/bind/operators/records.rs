//! Row values: construction, field access, NULL tests, and comparison field by field.

use crate::bind::build::{boxed, call};
use crate::bind::types::casts::literal;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{Placeholder, ScalarFunction};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, lit};
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_functions::{make_row, row_field, row_is_null, row_values};
use quiver_types::{from_datafusion, holds_numerics};

/// Builds a row of named values. `oid` is its type, if that is a relation's row type. With `may_be_absent`, the row is NULL if
/// all its values are, as on the side of an outer join that has no match.
pub(in crate::bind) fn row(
    columns: Vec<(String, Expr)>,
    oid: Option<u32>,
    may_be_absent: bool,
    typing: &Typing<'_>,
) -> Result<Expr> {
    let (mut fields, mut values) = (Vec::with_capacity(columns.len()), Vec::with_capacity(columns.len()));
    for (name, value) in columns {
        let value = match typing.settle(value) {
            Expr::Placeholder(Placeholder { id, field: None }) => {
                let message = format!("could not determine data type of parameter {id}");
                return Err(Error::new(SqlState::INDETERMINATE_DATATYPE, message));
            }
            // An untyped literal stays untyped, which is visible to clients that read rows in binary form.
            Expr::Literal(value @ (ScalarValue::Null | ScalarValue::Utf8(_)), None) => literal(
                value.cast_to(&SqlType::Unknown.arrow_type()).map_err(from_datafusion)?,
                &SqlType::Unknown,
            ),
            // Rows whose numbers are written with different scales must have one type.
            value if oid.is_none() && holds_numerics(&typing.of(&value)?) => typing.with_own_scales(value)?,
            value => value,
        };
        fields.push((name, typing.of(&value)?));
        values.push(value);
    }
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(
        make_row(RecordType { oid, fields }, may_be_absent),
        values,
    )))
}

/// `ROW(…)`, whose fields are called f1, f2 and so on.
pub(in crate::bind) fn anonymous_row(values: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    row((1..).map(|number| format!("f{number}")).zip(values).collect(), None, false, typing)
}

/// Gives the string constants of a row constructor in a definition the types of the fields to which it is assigned. The
/// printer needs these types, for example to follow a renamed label of an enum.
pub(in crate::bind) fn with_noted_literals(row: Expr, to: &SqlType, typing: &Typing<'_>) -> Result<Expr> {
    let SqlType::Record(record) = to else { return Ok(row) };
    let Some((_, values)) = row_values(&row).filter(|(_, all)| all.len() == record.fields.len()) else {
        return Ok(row);
    };
    if typing.of(&row)? == *to {
        return Ok(row);
    }
    let values = values.iter().zip(&record.fields).map(|(value, (_, ty))| match value {
        Expr::Literal(text @ ScalarValue::Utf8(Some(_)), _) if typing.of(value)? == SqlType::Unknown => {
            typing.adapt(Expr::Literal(text.clone(), None), ty)
        }
        _ => with_noted_literals(value.clone(), ty, typing),
    });
    anonymous_row(values.collect::<Result<_>>()?, typing)
}

/// Builds `(row).name`. For a row constructor, this is the field's own expression.
pub(in crate::bind) fn field(row: Expr, name: &str, typing: &Typing<'_>) -> Result<Expr> {
    let ty = typing.of(&row)?;
    if !matches!(ty, SqlType::Record(_)) {
        let message = format!("column notation .{name} applied to type {ty}, which is not a composite type");
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let found = fields(row, typing)?.into_iter().find(|(field, _)| field == name);
    found.map(|(_, value)| value).ok_or_else(|| {
        let message = format!("could not identify column \"{name}\" in record data type");
        Error::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

/// `(row).*`: the names and values of all fields.
pub(in crate::bind) fn fields(row: Expr, typing: &Typing<'_>) -> Result<Vec<(String, Expr)>> {
    let record = match typing.of(&row)? {
        SqlType::Record(record) => record,
        other => {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("type {other} is not composite")));
        }
    };
    let value = |at: usize, name: &str, ty: SqlType| match row_values(&row) {
        Some((_, values)) => values[at].clone(),
        None => call(row_field(at, name, ty), vec![row.clone()]),
    };
    Ok(record
        .fields
        .into_iter()
        .enumerate()
        .map(|(at, (name, ty))| (name.clone(), value(at, &name, ty)))
        .collect())
}

/// Builds `x IS NULL` or `x IS NOT NULL` for a row, which tests its fields. Returns `None` for other values.
pub(in crate::bind) fn null_test(value: &Expr, negated: bool, typing: &Typing<'_>) -> Result<Option<Expr>> {
    if let Some((_, columns)) = row_values(value) {
        let tests = columns.iter().map(|column| match negated {
            true => Expr::IsNotNull(boxed(column.clone())),
            false => Expr::IsNull(boxed(column.clone())),
        });
        return Ok(Some(conjunction(tests).unwrap_or_else(|| lit(true))));
    }
    Ok(match typing.of(value) {
        Ok(SqlType::Record(_)) => Some(call(row_is_null(negated), vec![value.clone()])),
        // A value without an SQL type is not a row.
        _ => None,
    })
}

/// Raises 42804 for rows that cannot be compared field by field.
pub(in crate::bind) fn check_alike(a: &SqlType, b: &SqlType) -> Result<()> {
    let (SqlType::Record(a), SqlType::Record(b)) = (a, b) else { return Ok(()) };
    let differ = |message: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    for (at, ((_, a), (_, b))) in a.fields.iter().zip(&b.fields).enumerate() {
        let (a, b) = (quiver_types::without_modifier(a), quiver_types::without_modifier(b));
        if a != b && a != SqlType::Unknown && b != SqlType::Unknown {
            return differ(format!(
                "cannot compare dissimilar column types {a} and {b} at record column {}",
                at + 1
            ));
        }
    }
    match a.fields.len() == b.fields.len() {
        true => Ok(()),
        false => differ("cannot compare record types with different numbers of columns".to_owned()),
    }
}
