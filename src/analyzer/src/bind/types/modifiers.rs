//! Derives the type modifier and the origin of each result column, for clients. A column has a modifier (`numeric(10,2)`,
//! `varchar(5)`) only if it comes unchanged from a table column, a part of one, or a cast; a computed value has none, whichever type
//! represents it internally. The origin is the table column, if there is one, which drivers use to update rows.

use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_base::{FIELD_ID_KEY, SQL_TYPE_KEY};
use quiver_exec::CollectionTable;
use quiver_functions::LABEL;
use quiver_wire::backend::{COMPUTED, ORIGIN};
use std::sync::Arc;

/// Marks a field as computed, unless its expression is a column, a part of one, or a cast.
pub fn of_expression(field: Field, expr: &Expr) -> Field {
    let told = match expr.clone().unalias() {
        Expr::Column(_) | Expr::Cast(_) | Expr::Literal(..) => true,
        Expr::ScalarFunction(call) => call.func.name() == "cast" || column_behind_part(&call).is_some(),
        _ => false,
    };
    if told {
        return field;
    }
    let mut metadata = field.metadata().clone();
    metadata.insert(COMPUTED.to_owned(), String::new());
    field.with_metadata(metadata)
}

/// The column of which a call takes an item, a slice or a field, possibly in several steps.
fn column_behind_part(call: &ScalarFunction) -> Option<&Expr> {
    let name = call.func.name();
    let is_part = matches!(name, "array_subscript" | "array_slice_pg" | "item(anyarray)" | "slice(anyarray)")
        || name.starts_with("field ");
    match call.args.first().filter(|_| is_part)? {
        column @ Expr::Column(_) => Some(column),
        Expr::ScalarFunction(inner) => column_behind_part(inner),
        _ => None,
    }
}

/// Returns the result schema of a plan, with computed columns and table columns marked.
pub(in crate::bind) fn marked(schema: SchemaRef, plan: &LogicalPlan) -> SchemaRef {
    let mark = |(index, field): (usize, &Arc<Field>)| {
        let mut metadata = field.metadata().clone();
        if !keeps(plan, index, true) {
            metadata.insert(COMPUTED.to_owned(), String::new());
        }
        if let Some((table, column)) = column_of(plan, index) {
            metadata.insert(ORIGIN.to_owned(), format!("{table} {column}"));
        }
        Arc::new(field.as_ref().clone().with_metadata(metadata))
    };
    let fields: Vec<_> = schema.fields().iter().enumerate().map(mark).collect();
    Arc::new(Schema::new(fields))
}

/// The table and the column that a column of a plan comes from.
fn column_of(plan: &LogicalPlan, index: usize) -> Option<(u32, u16)> {
    match plan {
        LogicalPlan::Projection(node) => origin_of(node.expr.get(index)?, &node.input),
        LogicalPlan::Aggregate(node) => origin_of(node.group_expr.get(index)?, &node.input),
        LogicalPlan::TableScan(scan) => {
            let index =
                scan.projection.as_ref().map_or(Some(index), |columns| columns.get(index).copied())?;
            let provider = source_as_provider(&scan.source).ok()?;
            let collection = provider.downcast_ref::<CollectionTable>()?;
            let id = collection.schema().field(index).metadata().get(FIELD_ID_KEY)?.parse().ok()?;
            Some((collection.table.id.0, id))
        }
        _ => passed(plan, index).and_then(|(input, index)| column_of(input, index)),
    }
}

fn origin_of(expr: &Expr, input: &LogicalPlan) -> Option<(u32, u16)> {
    match expr {
        Expr::Alias(alias) => origin_of(&alias.expr, input),
        Expr::Column(column) => column_of(input, input.schema().index_of_column(column).ok()?),
        _ => None,
    }
}

/// Whether a column of a plan is one of a table, or a cast. `with_parts` also admits the items, slices and fields of such a column.
pub(in crate::bind) fn keeps(plan: &LogicalPlan, index: usize, with_parts: bool) -> bool {
    match plan {
        LogicalPlan::Projection(node) => {
            node.expr.get(index).is_some_and(|it| told(it, &node.input, with_parts))
        }
        LogicalPlan::Aggregate(node) => {
            node.group_expr.get(index).is_some_and(|it| told(it, &node.input, with_parts))
        }
        LogicalPlan::Union(node) => node.inputs.iter().all(|input| keeps(input, index, with_parts)),
        LogicalPlan::TableScan(_) => true,
        _ => passed(plan, index).is_some_and(|(input, index)| keeps(input, index, with_parts)),
    }
}

/// The input plan and the input column from which a column of a plan is passed through.
fn passed(plan: &LogicalPlan, index: usize) -> Option<(&LogicalPlan, usize)> {
    match plan {
        LogicalPlan::Join(node) => Some(match index.checked_sub(node.left.schema().fields().len()) {
            Some(index) => (&node.right, index),
            None => (&node.left, index),
        }),
        LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::Extension(_)
        | LogicalPlan::Window(_) => match plan.inputs().as_slice() {
            [input] if index < input.schema().fields().len() => Some((input, index)),
            _ => None,
        },
        _ => None,
    }
}

fn told(expr: &Expr, input: &LogicalPlan, with_parts: bool) -> bool {
    match expr {
        Expr::Alias(alias) => told(&alias.expr, input, with_parts),
        Expr::Column(column) => {
            input.schema().index_of_column(column).is_ok_and(|at| keeps(input, at, with_parts))
        }
        Expr::Cast(_) => true,
        // A plain numeric literal is not a numeric(p, s), although it is represented as one.
        Expr::Literal(ScalarValue::Decimal128(..) | ScalarValue::Decimal256(..), metadata) => {
            metadata.as_ref().is_some_and(|metadata| metadata.inner().contains_key(SQL_TYPE_KEY))
        }
        Expr::Literal(..) => true,
        Expr::Case(case) => {
            let results = case.when_then_expr.iter().map(|(_, result)| result).chain(&case.else_expr);
            // The NULL of a missing ELSE has no modifier.
            case.else_expr.is_some() && results.into_iter().all(|result| told(result, input, with_parts))
        }
        Expr::ScalarFunction(call) => match call.func.name() {
            "cast" => true,
            name if name == LABEL || name.starts_with("as ") => {
                call.args.iter().all(|it| told(it, input, with_parts))
            }
            "coalesce" | "greatest" | "least" => call.args.iter().all(|it| told(it, input, with_parts)),
            _ => with_parts && column_behind_part(call).is_some_and(|it| told(it, input, with_parts)),
        },
        Expr::ScalarSubquery(inner) => keeps(&inner.subquery, 0, with_parts),
        _ => false,
    }
}
