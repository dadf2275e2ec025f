//! Turns `x IN (subquery)` into a join if the subquery is large. The analyser has made the subquery an array wherever
//! IN is not a whole condition of a filter, as under OR or in a select list.
//!
//! The join tells whether a value equals `x`. Otherwise the result is NULL or false, which depends only on whether the subquery has a row
//! and whether it has a NULL. An array of its extremes has the same properties, so `x IN (s)` is `EXISTS (…) OR x = ANY (extremes)`.

use super::input_sizes::{exceeds_memory, has_many_rows};
use crate::correlated::{calls_volatile, is_correlated, is_volatile};
use crate::expressions::lists::OneOf;
use crate::expressions::subqueries::has_subquery;
use crate::plan_nodes::is_lock_rows;
use crate::short_circuit::{Failure, failure};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, ExprSchema};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable, Filter, LogicalPlan, exists, scalar_subquery,
};
use quiver_functions::extreme_items;
use std::sync::Arc;

/// Rewrites the large subqueries of a plan that has not been analysed yet. A statement with volatile calls stays as it is,
/// because its subquery would run twice and its effects would reach more rows.
pub(crate) fn large_in_as_joins(state: &SessionState, plan: &LogicalPlan) -> Result<LogicalPlan> {
    use LogicalPlan as P;
    let in_node = |node: LogicalPlan| {
        let takes_subqueries = matches!(node, P::Filter(_) | P::Projection(_) | P::Aggregate(_) | P::Sort(_));
        // A join would lose the order of a sorted input, and might read more rows from an input that locks them.
        let is_sensitive = |input: &LogicalPlan| {
            input.exists(|it| Ok(matches!(it, P::Sort(_)) || is_lock_rows(it))).unwrap_or(true)
        };
        let input = node.inputs().into_iter().next().filter(|input| takes_subqueries && !is_sensitive(input));
        let Some(row) = input.map(|it| it.schema().clone()) else {
            return Ok(Transformed::no(node));
        };
        let is_filter = matches!(node, P::Filter(_));
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            // A join is computed after the other conditions of its filter and for all rows, so it would not guard them.
            let can_fail = |part: &Expr| !has_subquery(part) && failure(part, &*row) == Failure::Common;
            if !has_subquery(&expr) || split_conjunction(&expr).into_iter().any(can_fail) {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            let changed = expr.transform_up(|part| match LargeIn::of(state, &part, &row, is_filter) {
                Some(large) if !calls_volatile(plan) && !is_volatile(&large.rows) => {
                    large.into_join(&row).map(Transformed::yes)
                }
                _ => Ok(Transformed::no(part)),
            });
            Ok(changed?.update_data(|expr| name.restore(expr)))
        })
    };
    plan.clone().transform_up_with_subqueries(in_node).data()
}

/// `operand = ANY (array_or_empty((SELECT array_agg(item) FROM rows)))`, or the same with `<> ALL`.
struct LargeIn {
    test: ScalarFunction,
    is_negated: bool,
    or_empty: ScalarFunction,
    rows: Arc<LogicalPlan>,
    item: Expr,
}

impl LargeIn {
    fn of(state: &SessionState, expr: &Expr, row: &DFSchema, is_filter: bool) -> Option<LargeIn> {
        let Expr::ScalarFunction(test) = expr else { return None };
        let is_negated = test.func.inner().downcast_ref::<OneOf>()?.negated;
        let [operand, Expr::ScalarFunction(or_empty)] = test.args.as_slice() else { return None };
        let [Expr::ScalarSubquery(subquery)] = or_empty.args.as_slice() else { return None };
        let LogicalPlan::Aggregate(Aggregate { input: rows, group_expr, aggr_expr, .. }) =
            &*subquery.subquery
        else {
            return None;
        };
        let ([], [Expr::AggregateFunction(call)]) = (group_expr.as_slice(), aggr_expr.as_slice()) else {
            return None;
        };
        let [item] = call.params.args.as_slice() else { return None };
        let is_array = or_empty.name() == "array_or_empty" && call.func.name() == "array_agg";
        // A join computes its key for all rows, also for those that an earlier condition would have kept from it.
        let is_key =
            !operand.contains_outer() && !has_subquery(operand) && failure(operand, row) == Failure::Never;
        // If the size is unknown, a filter keeps the array, which a scan can use for its indexes and statistics.
        let is_large = || {
            exceeds_memory(state, rows, item, &item.get_type(rows.schema()).ok()?)
                .or_else(|| Some(!is_filter && has_many_rows(state, rows)))
        };
        (is_array && call.params.filter.is_none() && is_key && !is_correlated(rows) && is_large()?).then(
            || LargeIn {
                test: test.clone(),
                is_negated,
                or_empty: or_empty.clone(),
                rows: rows.clone(),
                item: item.clone(),
            },
        )
    }

    fn into_join(self, row: &DFSchema) -> Result<Expr> {
        let LargeIn { mut test, is_negated, mut or_empty, rows, item } = self;
        let is_constant = !test.args[0].any_column_refs();
        let operand = test.args[0].clone().transform_up(|part| match part {
            Expr::Column(column) => {
                let field = row.field_from_column(&column)?.as_ref().clone().with_nullable(true);
                Ok(Transformed::yes(Expr::OuterReferenceColumn(Arc::new(field), column)))
            }
            other => Ok(Transformed::no(other)),
        });
        let is_equal = item.clone().eq(operand?.data);
        let filtered =
            |condition| Filter::try_new(condition, rows.clone()).map(|it| Arc::new(LogicalPlan::Filter(it)));
        // A constant needs no join, because the values that differ from it can be left out.
        let values = if is_constant { filtered(is_equal.clone().is_not_false())? } else { rows.clone() };
        let extremes = Aggregate::try_new(values, Vec::new(), vec![extreme_items().call(vec![item])])?;
        or_empty.args = vec![scalar_subquery(Arc::new(LogicalPlan::Aggregate(extremes)))];
        test.args[1] = Expr::ScalarFunction(or_empty);
        let test = Expr::ScalarFunction(test);
        Ok(match (is_constant, is_negated) {
            (true, _) => test,
            (false, false) => exists(filtered(is_equal)?).or(test),
            (false, true) => (!exists(filtered(is_equal)?)).and(test),
        })
    }
}
