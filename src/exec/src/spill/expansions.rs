//! Estimates the rows that an unnest or a lateral join makes. A function such as `jsonb_array_elements` cannot return more items than its
//! arguments have room for, so the estimate follows each argument down to the constants, parameters and table columns from which it stems.

use super::row_counts::{MANY_ROWS, rows_read, statistics};
use super::stand_in::as_planned;
use super::widths::long_value_bytes;
use crate::expressions::large_constant::LargeConstant;
use crate::expressions::params::Param;
use crate::operators::apply::LateralApplyExec;
use crate::plan_nodes::{Expression, Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::scan::constant_widths::generator;
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::short_circuit::makes_long_value;
use arrow::array::{Array, AsArray};
use arrow::datatypes::FieldRef;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, ScalarUDF};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use quiver_functions::{Properties, Series};

/// A value whose items cannot be counted is assumed to have one for this many of its bytes.
const ITEM_BYTES: usize = 4;

/// The rows that an operator makes of the `rows` that its input reads. It is 0 unless the operator is an unnest or a lateral join.
pub(super) fn expanded_rows(plan: &Plan, rows: usize) -> usize {
    if let Some(unnest) = plan.downcast_ref::<UnnestExec>() {
        let columns = items_of_columns(unnest.input(), rows);
        let lists = unnest.list_column_indices().iter();
        return lists.map(|list| columns[list.index_in_input_schema]).max().unwrap_or(0);
    }
    let Some(lateral) = plan.downcast_ref::<LateralApplyExec>().filter(|it| it.is_join()) else { return 0 };
    if let Some(each) = lateral.inner().max_rows() {
        return rows.saturating_mul(each);
    }
    let columns = items_of_columns(plan.children()[0], rows);
    let of_outer = lateral.outer_values().iter().map(|value| items_of_value(value, &columns, rows));
    of_outer.fold(rows.saturating_mul(own_items(lateral.inner(), false)), usize::saturating_add)
}

/// For each column of a plan that reads up to so many rows, the items of all its values together.
fn items_of_columns(plan: &Plan, rows: usize) -> Vec<usize> {
    let plan = as_planned(plan);
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let columns = items_of_columns(projection.input(), rows);
        return projection.expr().iter().map(|it| items_of_value(&it.expr, &columns, rows)).collect();
    }
    let (inputs, schema) = (plan.children(), plan.schema());
    let items = match role(plan) {
        Role::Constant => {
            let bytes = statistics(plan).and_then(|it| it.total_byte_size.get_value().copied());
            bytes.map_or(MANY_ROWS, |bytes| bytes / ITEM_BYTES)
        }
        _ if inputs.is_empty() => return items_of_source(plan),
        // An aggregate may collect values, and another expansion repeats them.
        Role::Other => MANY_ROWS,
        _ => {
            let most = |input: &Plan| items_of_columns(input, rows).into_iter().max().unwrap_or(0);
            inputs.into_iter().map(most).fold(0, usize::saturating_add)
        }
    };
    vec![items; schema.fields().len()]
}

/// As [`items_of_columns`], for a plan without inputs. A look-up finds few rows, but a single one may have most of the table's long values.
fn items_of_source(source: &Plan) -> Vec<usize> {
    let rows = rows_read(source);
    let lookup = source.downcast_ref::<CollectionScanExec>().and_then(|scan| scan.lookup.as_ref());
    let found = lookup.map_or(rows, |lookup| lookup.rows());
    let long_bytes = rows.saturating_mul(long_value_bytes(source));
    let bytes = |field: &FieldRef| match fixed_width(field.data_type()) {
        Some(width) => found.saturating_mul(width),
        None => found.saturating_mul(VARYING_BYTES).saturating_add(long_bytes),
    };
    source.schema().fields().iter().map(|field| bytes(field) / ITEM_BYTES).collect()
}

/// The items of an expression in all of so many rows, given those of the columns that it reads.
fn items_of_value(value: &Expression, columns: &[usize], rows: usize) -> usize {
    if let Some(column) = value.downcast_ref::<Column>() {
        return columns.get(column.index()).copied().unwrap_or(MANY_ROWS);
    }
    if let Some(constant) = value.downcast_ref::<Literal>() {
        return rows.saturating_mul(items_of_constant(constant.value()));
    }
    if let Some(param) = Param::of(value) {
        return rows.saturating_mul(param.measured(items_of_constant).unwrap_or(0));
    }
    if value.is::<ScalarSubqueryExpr>()
        || generator(value).is_some()
        || value.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| has_any_size(call.fun()))
    {
        return MANY_ROWS;
    }
    let operands = value.children().into_iter().map(|operand| items_of_value(operand, columns, rows));
    operands.fold(0, usize::saturating_add)
}

/// The rows of a lateral query for one outer row, beyond the items of that row's values. They are known only if the query reads no table
/// and has a single unnest. `is_unnested` says that this unnest is above the plan.
fn own_items(query: &LogicalPlan, is_unnested: bool) -> usize {
    match query {
        LogicalPlan::EmptyRelation(_) => 0,
        LogicalPlan::Unnest(unnest) if !is_unnested => {
            own_items(&unnest.input, !unnest.list_type_columns.is_empty())
        }
        LogicalPlan::Projection(list) if is_unnested => {
            list.expr.iter().map(own_items_of_value).fold(own_items(&list.input, true), usize::saturating_add)
        }
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) if is_unnested => MANY_ROWS,
        LogicalPlan::Aggregate(_)
        | LogicalPlan::Distinct(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Window(_) => own_items(query.inputs()[0], is_unnested),
        _ => MANY_ROWS,
    }
}

/// The items that an expression of a lateral query does not take from the outer row.
fn own_items_of_value(value: &Expr) -> usize {
    let mut items = 0_usize;
    let visited = value.apply(|part| {
        items = items.saturating_add(match part {
            Expr::Literal(constant, _) => items_of_constant(constant),
            Expr::ScalarSubquery(_) => MANY_ROWS,
            Expr::ScalarFunction(call) if has_any_size(&call.func) || makes_long_value(part) => MANY_ROWS,
            _ => Param::of_call(part).and_then(|param| param.measured(items_of_constant)).unwrap_or(0),
        });
        Ok(TreeNodeRecursion::Continue)
    });
    visited.map_or(MANY_ROWS, |_| items)
}

/// Whether the arguments of a function say nothing about the size of its result.
fn has_any_size(function: &ScalarUDF) -> bool {
    Series::is_function(function)
        || Properties::is_user_defined(function)
        || function.inner().is::<LargeConstant>()
}

fn items_of_constant(value: &ScalarValue) -> usize {
    let ScalarValue::List(list) = value else {
        return value.size().saturating_sub(size_of::<ScalarValue>()) / ITEM_BYTES;
    };
    let mut items = list.values();
    while let Some(nested) = items.as_list_opt::<i32>() {
        items = nested.values();
    }
    items.len()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use arrow::array::ListArray;
    use arrow::datatypes::{Int32Type, Schema};
    use datafusion::logical_expr::{LogicalPlanBuilder, lit};
    use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
    use std::sync::Arc;

    fn list(items: i32) -> ScalarValue {
        let lists = [Some((0..items).map(Some))];
        ScalarValue::List(Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists)))
    }

    #[test]
    fn a_constant_has_its_items_in_each_row() {
        let outputs = [list(3), ScalarValue::from("x".repeat(4_000))].into_iter().zip(["short", "long"]);
        let outputs = outputs.map(|(it, name)| (Arc::new(Literal::new(it)) as Expression, name.to_owned()));
        let row = Arc::new(PlaceholderRowExec::new(Arc::new(Schema::empty())));
        let plan: Plan = Arc::new(ProjectionExec::try_new(outputs, row).unwrap());
        assert_eq!(items_of_columns(&plan, 2), [6, 2_000]);
    }

    #[test]
    fn two_unnests_of_a_lateral_query_multiply_their_rows() {
        let lists = [lit(list(3)).alias("a"), lit(list(4)).alias("b")];
        let one = LogicalPlanBuilder::empty(true).project(lists).unwrap().unnest_column("a").unwrap();
        assert_eq!(own_items(one.plan(), false), 7);
        assert_eq!(own_items(one.unnest_column("b").unwrap().plan(), false), MANY_ROWS);
    }
}
