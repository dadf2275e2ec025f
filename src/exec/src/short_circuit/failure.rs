//! Decides from its operators and functions whether an expression can fail on a row. An unknown function is assumed to fail.

use crate::expressions::lists::OneOf;
use crate::expressions::params::Param;
use arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ExprSchema, ScalarValue, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, ScalarUDF};
use datafusion::physical_expr::expressions::{self, CastExpr};
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use quiver_base::numeric::bytes;
use quiver_functions::{Fails, PgCast, Properties};
use std::sync::Arc;

/// The kind of values on which an expression can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Failure {
    /// The expression never fails.
    Never,
    /// It fails on values beyond a type's range. The planner gives up no optimisation to avoid this.
    Rare,
    /// It fails on ordinary values, such as a text that is not a number or a divisor of zero.
    Common,
}

/// The worst failure class among an expression's parts. `columns` describes the columns that it reads.
pub(crate) fn failure(expr: &Expr, columns: &dyn ExprSchema) -> Failure {
    let mut worst = Failure::Never;
    let visited = expr.apply(|part| {
        worst = worst.max(of_part(part, columns));
        Ok(if worst == Failure::Common { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    if visited.is_ok() { worst } else { Failure::Common }
}

/// Whether an expression over rows of `schema` fails on any values.
pub fn can_fail(expr: &Expr, schema: &DFSchema) -> bool {
    failure(expr, schema) > Failure::Never
}

/// The worst failure among an expression's per-row parts. Parts computed once for all rows, such as `$1 * 2`, do not count:
/// PostgreSQL evaluates them before it reads any row.
pub(crate) fn failure_on_row(expr: &Expr, columns: &dyn ExprSchema) -> Failure {
    let mut worst = Failure::Never;
    let visited = expr.apply(|part| {
        if !reads_rows(part) {
            return Ok(TreeNodeRecursion::Jump);
        }
        worst = worst.max(of_part(part, columns));
        Ok(if worst == Failure::Common { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    if visited.is_ok() { worst } else { Failure::Common }
}

/// Whether the values of a row decide if an expression fails. A constant pattern is invalid for all rows or for none.
pub(super) fn fails_on_some_rows(expr: &Expr, columns: &dyn ExprSchema) -> bool {
    let has_fixed_options = |part: &Expr| {
        matches!(part, Expr::ScalarFunction(call) if Properties::of(&call.func).fails == Fails::OnInvalidOption
            && !call.args.iter().skip(1).any(reads_rows))
    };
    let fails = |part: &Expr| {
        Ok(of_part(part, columns) == Failure::Common && reads_rows(part) && !has_fixed_options(part))
    };
    expr.exists(fails).unwrap_or(true)
}

/// Whether an expression may differ from row to row.
pub(crate) fn reads_rows(expr: &Expr) -> bool {
    let reads = |part: &Expr| {
        matches!(
            part,
            Expr::Column(_)
                | Expr::OuterReferenceColumn(..)
                | Expr::ScalarSubquery(_)
                | Expr::Exists(_)
                | Expr::InSubquery(_)
        )
    };
    expr.is_volatile() || expr.exists(|part| Ok(reads(part))).unwrap_or(true)
}

/// How an operator or a call itself fails, apart from its operands.
pub(crate) fn of_part(part: &Expr, columns: &dyn ExprSchema) -> Failure {
    match part {
        Expr::BinaryExpr(BinaryExpr { op, right, .. }) => match op {
            Operator::Plus | Operator::Minus | Operator::Multiply => Failure::Rare,
            Operator::Divide | Operator::Modulo => of_divisor(right),
            Operator::RegexMatch
            | Operator::RegexIMatch
            | Operator::RegexNotMatch
            | Operator::RegexNotIMatch => {
                if matches!(**right, Expr::Literal(..)) {
                    Failure::Never
                } else {
                    Failure::Common
                }
            }
            _ => Failure::Never,
        },
        Expr::Negative(_) => Failure::Rare,
        Expr::Cast(cast) => of_cast(&cast.expr, cast.field.data_type(), columns),
        Expr::ScalarFunction(call) => of_call(part, call, columns),
        Expr::HigherOrderFunction(_) | Expr::Unnest(_) => Failure::Common,
        _ => Failure::Never,
    }
}

fn of_divisor(divisor: &Expr) -> Failure {
    match divisor {
        Expr::Literal(value, _) if value.is_null() => Failure::Never,
        Expr::Literal(ScalarValue::LargeBinary(Some(numeric)), _) if !bytes::read(numeric).is_zero() => {
            Failure::Rare
        }
        Expr::Literal(value, _) => match value.cast_to(&DataType::Float64) {
            Ok(value) if value != 0.0.into() => Failure::Rare,
            _ => Failure::Common,
        },
        Expr::Cast(cast) => of_divisor(&cast.expr),
        _ => Failure::Common,
    }
}

fn of_cast(value: &Expr, to: &DataType, columns: &dyn ExprSchema) -> Failure {
    value.get_type(columns).map_or(Failure::Common, |from| of_conversion(&from, to))
}

fn of_conversion(from: &DataType, to: &DataType) -> Failure {
    let widens = |from: &DataType, to: &DataType| {
        let bytes = |ty: &DataType| if ty.is_signed_integer() { ty.primitive_width() } else { None };
        bytes(from).is_some() && (to.is_floating() || bytes(from) <= bytes(to))
    };
    match (from, to) {
        (DataType::Null, _) | (_, DataType::Utf8) => Failure::Never,
        (from, to) if from == to || widens(from, to) => Failure::Never,
        (DataType::Utf8 | DataType::Binary | DataType::List(_), _) => Failure::Common,
        _ => Failure::Rare,
    }
}

fn of_call(expr: &Expr, call: &ScalarFunction, columns: &dyn ExprSchema) -> Failure {
    let is_guarded = super::order_mark::is_mark(call) || super::lazy::is_lazy(expr);
    if is_guarded || Param::of_call(expr).is_some() || call.func.inner().is::<OneOf>() {
        return Failure::Never;
    }
    if parses(&call.func) {
        return Failure::Common;
    }
    if let ("cast", [value]) = (call.func.name(), call.args.as_slice()) {
        return call.func.inner().return_type(&[]).map_or(Failure::Common, |to| of_cast(value, &to, columns));
    }
    match (Properties::of(&call.func).fails, call.args.as_slice()) {
        (Fails::Never, _) => Failure::Never,
        (Fails::OutOfRange, _) => Failure::Rare,
        (Fails::OnZeroDivisor, [_, divisor]) => of_divisor(divisor),
        (Fails::OnInvalidUnit, args) if !units(args).any(reads_rows) => Failure::Never,
        (Fails::OnZeroDivisor | Fails::OnInvalidOption | Fails::OnInvalidUnit | Fails::Often, _) => {
            Failure::Common
        }
    }
}

/// Whether a function is a cast from a string. The Arrow types do not tell, because a `jsonb` is a string for Arrow, too.
fn parses(function: &ScalarUDF) -> bool {
    function.inner().downcast_ref().is_some_and(PgCast::parses)
}

/// The units and time zones among the arguments of a function that fails by them.
fn units<T>(args: &[T]) -> impl Iterator<Item = &T> {
    args.iter().take(1).chain(args.iter().skip(2))
}

/// Whether a physical expression over rows of `schema` is volatile, or may be of the class [`Failure::Common`].
pub(crate) fn may_fail_on_ordinary_values(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    let fails = |part: &Arc<dyn PhysicalExpr>| {
        if let Some(inner) = super::inlined(part)? {
            return Ok(may_fail_on_ordinary_values(&inner, schema));
        }
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        if let [value] = part.children()[..]
            && (part.is::<CastExpr>() || call.is_some_and(|call| call.name() == "cast"))
        {
            return Ok(call.is_some_and(|call| parses(call.fun()))
                || of_conversion(&value.data_type(schema)?, &part.data_type(schema)?) == Failure::Common);
        }
        let operator = part.downcast_ref::<expressions::BinaryExpr>().map(expressions::BinaryExpr::op);
        let is_safe = |call: &ScalarFunctionExpr| match Properties::of(call.fun()).fails {
            Fails::OnInvalidUnit => units(call.args()).all(|unit| collect_columns(unit).is_empty()),
            fails => matches!(fails, Fails::Never | Fails::OutOfRange),
        };
        Ok(matches!(
            operator,
            Some(Operator::Divide | Operator::Modulo | Operator::RegexMatch | Operator::RegexIMatch)
        ) || matches!(operator, Some(Operator::RegexNotMatch | Operator::RegexNotIMatch))
            || Param::of(part).is_none() && !call.is_none_or(is_safe))
    };
    is_volatile(expr) || expr.exists(fails).unwrap_or(true)
}

/// The columns that a node's expressions read.
#[derive(Debug)]
pub(crate) struct Columns<'a> {
    inputs: Vec<&'a DFSchema>,
    /// The schema of the whole table, if the node is a scan.
    stored: Option<SchemaRef>,
}

impl Columns<'_> {
    pub(crate) fn of(plan: &LogicalPlan) -> Columns<'_> {
        let inputs = plan.inputs().into_iter().map(|input| input.schema().as_ref()).collect();
        let stored = match plan {
            LogicalPlan::TableScan(scan) => Some(scan.source.schema()),
            _ => None,
        };
        Columns { inputs, stored }
    }
}

impl ExprSchema for Columns<'_> {
    fn field_from_column(&self, column: &Column) -> Result<&FieldRef> {
        let of_input = |schema: &&'_ DFSchema| schema.has_column(column);
        if let Some(schema) = self.inputs.iter().find(|schema| of_input(schema)) {
            return ExprSchema::field_from_column(*schema, column);
        }
        let stored = self.stored.iter().flat_map(|schema| schema.fields());
        match stored.into_iter().find(|field| *field.name() == column.name) {
            Some(field) => Ok(field),
            None => plan_err!("there is no column {column}"),
        }
    }
}
