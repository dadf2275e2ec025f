//! Rows of INSERT … VALUES. Plain literals and parameters go straight into column builders, without a plan.

use super::defaults::{DefaultValues, Defaults};
use super::evaluate::{RowExpr, Run, evaluate_over};
use arrow::array::{Array, ArrayRef, FixedSizeListArray, new_null_array};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::sql::sqlparser::ast::{self, CastKind, UnaryOperator, Value, ValueWithSpan};
use quiver_analyzer::bind::{Binder, Clause, about_literal};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::is_time;
use quiver_types::decode::{ColumnBuilder, value_from_text};
use quiver_types::oids::shows_name;
use quiver_types::{CastContext, cast_array, from_datafusion, is_text, without_modifier};
use std::sync::Arc;

/// One value of a row.
#[derive(Clone, Debug)]
pub(super) enum Cell {
    /// In the column type's text form.
    Text(String),
    Null,
    Default,
    /// A parameter, by position.
    Param(usize),
    /// Anything else, cast to the column's type. Rows that repeat a call share it.
    Expression(Arc<RowExpr>),
}

/// Makes the subqueries of a long list keep no plans, because nothing counts the memory of those.
pub(super) fn limit_cached_plans(rows: &mut [Vec<Cell>]) {
    const ROWS_MAX: usize = 64;
    for cell in rows.iter_mut().skip(ROWS_MAX).flatten() {
        if let Cell::Expression(expr) = cell
            && let Some(expr) = Arc::get_mut(expr)
        {
            expr.keep_no_plan();
        }
    }
}

/// Whether an expression is the word DEFAULT.
pub(super) fn is_default(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("default"))
}

/// Binds one value for a column.
pub(super) fn bind_cell(binder: &Binder, expr: &ast::Expr, ty: &SqlType, column: &str) -> Result<Cell> {
    if let Some(cell) = simple(binder, expr, ty) {
        return Ok(cell);
    }
    let schema = DFSchema::empty();
    let bound = binder.expression(expr, &schema, Clause::Values)?;
    let bound = binder.with_assignment_cast(bound, &schema, ty)?;
    let bound = binder.assigned(bound, &schema, ty, column, CastContext::Assignment)?;
    Ok(Cell::Expression(Arc::new(RowExpr::new(bound))))
}

/// The cell of the previous row, if this row has the same call without arguments, such as `now()` or `gen_random_uuid()`.
pub(super) fn repeated_call(expr: &ast::Expr, (above, cell): (&ast::Expr, &Cell)) -> Option<Cell> {
    let mut call = expr;
    while let ast::Expr::Cast { expr: inner, .. } | ast::Expr::Nested(inner) = call {
        call = inner;
    }
    let (Cell::Expression(bound), ast::Expr::Function(call)) = (cell, call) else { return None };
    let has_no_arguments = match &call.args {
        ast::FunctionArguments::List(list) => list.args.is_empty(),
        other => *other == ast::FunctionArguments::None,
    };
    (has_no_arguments && expr == above && !bound.has_subquery()).then(|| Cell::Expression(bound.clone()))
}

fn simple(binder: &Binder, expr: &ast::Expr, ty: &SqlType) -> Option<Cell> {
    if is_default(expr) {
        return Some(Cell::Default);
    }
    // Values of OID alias types such as regclass need a catalog lookup.
    if shows_name(ty) {
        return None;
    }
    // A text cell would be parsed with each execution's settings instead of the literal's own.
    if is_time(ty) && binder.literal_style.is_some() {
        return None;
    }
    match expr {
        ast::Expr::Value(ValueWithSpan { value, .. }) => match value {
            Value::Null => Some(Cell::Null),
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => {
                Some(Cell::Text(text.clone()))
            }
            Value::DollarQuotedString(text) => Some(Cell::Text(text.value.clone())),
            Value::Number(text, _) => number(text, ty),
            Value::Boolean(value) if *ty == SqlType::Bool => Some(Cell::Text(value.to_string())),
            Value::Placeholder(id) if binder.variables.is_none() => param(binder, id, ty),
            _ => None,
        },
        ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match expr.as_ref() {
            ast::Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) => {
                number(&format!("-{text}"), ty)
            }
            _ => None,
        },
        // A cast to the column's own type, such as '[1,2,3]'::vector or $1::vector. A cast to a domain is excluded because it
        // adds constraints.
        ast::Expr::Cast { kind, expr, data_type, .. }
            if !has_fields(data_type) && ty.interval_fields().is_none() =>
        {
            let names = binder.type_names();
            if names.declared_domain(data_type).is_some()
                || names.sql_type(data_type).ok()? != without_modifier(ty)
            {
                return None;
            }
            match expr.as_ref() {
                ast::Expr::Value(ValueWithSpan { value: Value::Placeholder(id), .. })
                    if binder.variables.is_none() =>
                {
                    param(binder, id, ty)
                }
                ast::Expr::Value(ValueWithSpan { value: Value::SingleQuotedString(text), .. })
                    if !is_text(ty) =>
                {
                    let is_null = *kind == CastKind::TryCast
                        && value_from_text(&without_modifier(ty), text, &binder.style.input).is_err();
                    Some(if is_null { Cell::Null } else { Cell::Text(text.clone()) })
                }
                _ => None,
            }
        }
        _ => None,
    }
}

/// Whether a type is an interval with fields, which change how a literal is read.
fn has_fields(ty: &ast::DataType) -> bool {
    matches!(ty, ast::DataType::Interval { fields: Some(_), .. })
}

/// A parameter of the column's type, or of a narrower integer type, as psycopg declares small numbers. Any other is cast like an expression.
fn param(binder: &Binder, id: &str, ty: &SqlType) -> Option<Cell> {
    use SqlType::{Int2, Int4, Int8};
    let declared = binder.params.infer(id, &without_modifier(ty));
    if declared != without_modifier(ty) && !matches!((&declared, ty), (Int2, Int4 | Int8) | (Int4, Int8)) {
        return None;
    }
    id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1).map(Cell::Param)
}

/// Number literals that the column's input function reads as an assignment would.
fn number(text: &str, ty: &SqlType) -> Option<Cell> {
    // A numeric literal has no negative zero, but the text input of a float does.
    let is_zero = text.bytes().all(|byte| b"-0.".contains(&byte));
    let text = text.strip_prefix('-').filter(|_| is_zero).unwrap_or(text);
    let integer = text.bytes().all(|b| b.is_ascii_digit() || b == b'-');
    let plain = match ty {
        // An out-of-range literal must get the assignment's error message, which differs from that of text input.
        SqlType::Int2 => text.parse::<i16>().is_ok(),
        SqlType::Int4 => text.parse::<i32>().is_ok(),
        SqlType::Int8 => text.parse::<i64>().is_ok(),
        SqlType::Float4 | SqlType::Float8 | SqlType::Numeric(_) => !text.contains('_'),
        SqlType::Text | SqlType::Varchar(None) => {
            integer && text.len() < 18 && !text.trim_start_matches('-').starts_with('0')
        }
        _ => false,
    };
    plain.then(|| Cell::Text(text.to_owned()))
}

/// The context for evaluating cells into a column.
pub(super) struct Evaluation<'a> {
    pub(super) run: Run<'a>,
    pub(super) defaults: &'a Defaults,
    pub(super) default_values: &'a DefaultValues<'a>,
}

impl Evaluation<'_> {
    /// Evaluates cells into an array. `position` is the column's position among the live columns.
    pub(super) async fn column<'c>(
        &self,
        cells: impl Iterator<Item = &'c Cell>,
        ty: &SqlType,
        position: usize,
    ) -> Result<ArrayRef> {
        let mut parts: Vec<ArrayRef> = Vec::new();
        let mut texts = ColumnBuilder::new(ty, cells.size_hint().0);
        let cells: Vec<&Cell> = cells.collect();
        let mut rest = cells.as_slice();
        while let Some(cell) = rest.split_off_first() {
            let part = match cell {
                Cell::Text(text) => {
                    texts
                        .append_text(text, &self.run.binder.style().input)
                        .map_err(|error| about_literal(error, text, ty, self.run.binder.style()))?;
                    continue;
                }
                Cell::Null => {
                    texts.append_null();
                    continue;
                }
                Cell::Default => self.default_values.column(self.defaults, position, 1).await?,
                Cell::Param(first) => {
                    let (value, from) = self.param(*first)?;
                    let mut values = vec![value];
                    // Neighbours of one type are cast together.
                    while let Some(Cell::Param(next)) = rest.first()
                        && let Ok((next, own)) = self.param(*next)
                        && own == from
                        && !next.is_null()
                        && !value.is_null()
                        && next.data_type() == value.data_type()
                    {
                        values.push(next);
                        rest = &rest[1..];
                    }
                    self.cast_params(&values, from, ty)?
                }
                Cell::Expression(expr) => {
                    let is_same =
                        |it: &&&Cell| matches!(it, Cell::Expression(next) if Arc::ptr_eq(next, expr));
                    let repeats = rest.iter().take_while(is_same).count();
                    rest = &rest[repeats..];
                    self.expression(expr, ty, repeats + 1).await?
                }
            };
            if !texts.is_empty() {
                parts.push(texts.finish());
            }
            parts.push(part);
        }
        if !texts.is_empty() || parts.is_empty() {
            parts.push(texts.finish());
        }
        joined(&parts)
    }

    /// The value and the type of a parameter.
    fn param(&self, index: usize) -> Result<(&ScalarValue, &SqlType)> {
        let missing =
            || Error::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${}", index + 1));
        self.run.params.get(index).zip(self.run.types.get(index)).ok_or_else(missing)
    }

    /// A column of values that have one Arrow type, and of which all or none are NULL.
    fn cast_params(&self, values: &[&ScalarValue], from: &SqlType, ty: &SqlType) -> Result<ArrayRef> {
        if values[0].is_null() {
            return Ok(new_null_array(&ty.arrow_type(), values.len()));
        }
        if *from == without_modifier(ty)
            && let Some(vectors) = fitting_vectors(values, ty)?
        {
            return Ok(vectors);
        }
        // Primitive values need no array each.
        let values = if values[0].data_type().is_primitive() {
            ScalarValue::iter_to_array(values.iter().copied().cloned()).map_err(from_datafusion)?
        } else {
            let parts = values.iter().map(|value| value.to_array().map_err(from_datafusion));
            joined(&parts.collect::<Result<Vec<_>>>()?)?
        };
        cast_array(&values, from, ty, CastContext::Assignment, self.run.binder.style())
    }

    async fn expression(&self, expr: &RowExpr, ty: &SqlType, rows: usize) -> Result<ArrayRef> {
        if rows == 1
            && let Some(value) = expr.of_params(self.run)?
        {
            return Ok(arrow::compute::cast(&value, &ty.arrow_type())?);
        }
        let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(rows));
        let empty = arrow::datatypes::Schema::empty();
        let nothing = arrow::array::RecordBatch::try_new_with_options(empty.into(), Vec::new(), &options)?;
        let schema = Arc::new(DFSchema::empty());
        let columns = evaluate_over(self.run, std::iter::once(expr), &schema, &nothing).await?;
        Ok(arrow::compute::cast(&columns[0], &ty.arrow_type())?)
    }
}

/// A `vector(n)` or `halfvec(n)` column, if all values have that dimension. A cast would only copy their elements a second time.
fn fitting_vectors(values: &[&ScalarValue], ty: &SqlType) -> Result<Option<ArrayRef>> {
    if !matches!(ty, SqlType::Vector(_) | SqlType::Halfvec(_)) {
        return Ok(None);
    }
    let DataType::FixedSizeList(item, dim) = ty.arrow_type() else { return Ok(None) };
    let mut parts = Vec::with_capacity(values.len());
    for value in values {
        let elements = match value {
            ScalarValue::List(list) => list.value(0),
            ScalarValue::FixedSizeList(list) => list.value(0),
            _ => return Ok(None),
        };
        if elements.len() != dim as usize || elements.data_type() != item.data_type() {
            return Ok(None);
        }
        parts.push(elements);
    }
    Ok(Some(Arc::new(FixedSizeListArray::try_new(item, dim, joined(&parts)?, None)?)))
}

fn joined(parts: &[ArrayRef]) -> Result<ArrayRef> {
    match parts {
        [only] => Ok(only.clone()),
        _ => Ok(arrow::compute::concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?),
    }
}
