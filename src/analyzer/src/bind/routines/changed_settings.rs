//! Lets a subquery such as `(SELECT current_setting('app.tenant'))` see a setting that an earlier part of its statement changes.
//!
//! The engine runs an uncorrelated subquery before the statement, whereas PostgreSQL runs it when the first row needs its value.

use super::invocation::{callee_of, calls_changing_function};
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{call, contains, has_subquery};
use crate::bind::clause::Clause;
use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::take;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use quiver_base::SqlType;
use quiver_functions::{Function, Properties};
use std::sync::OnceLock;

const FIRST_VALUE: &str = "first value";

impl Analyzer<'_> {
    /// The expression that replaces a scalar subquery without FROM, if that reads a setting which the statement may have changed.
    pub(in crate::bind) fn after_changed_setting(&self, subquery: &LogicalPlan) -> Option<Expr> {
        let is_for_rows = matches!(
            self.scope.clause,
            Clause::Select
                | Clause::Join
                | Clause::Where
                | Clause::GroupBy
                | Clause::Having
                | Clause::OrderBy
                | Clause::DistinctOn
                | Clause::AggregateArgument
        );
        // Subqueries run in their written order, so one that follows a subquery with effects has to keep its place.
        if !is_for_rows
            || !self.binder.functions.has_changed_setting()
            || self.volatile_subqueries.iter().any(calls_changing_function)
        {
            return None;
        }
        let LogicalPlan::Projection(list) = subquery else { return None };
        let is_one_row =
            matches!(list.input.as_ref(), LogicalPlan::EmptyRelation(row) if row.produce_one_row);
        let value = list.expr.first()?;
        let reads_setting = |part: &Expr| match callee_of(part) {
            Some((callee, _)) => self.binder.must_see_new_setting(&callee.routine),
            None => matches!(part, Expr::ScalarFunction(it) if it.name() == "current_setting"),
        };
        if !is_one_row
            || value.contains_outer()
            || has_subquery(value)
            || !contains(value, reads_setting)
            || contains(value, must_run_once)
        {
            return None;
        }
        let ty = SqlType::of_field(subquery.schema().field(0))?;
        // The call keeps its value, so the plan must not serve another execution.
        self.binder.reads.note_snapshot();
        Some(call(first_value(ty), vec![value.clone().unalias()]))
    }
}

/// Whether it would be noticed that a call is made for each row.
fn must_run_once(part: &Expr) -> bool {
    let Expr::ScalarFunction(call) = part else { return false };
    // These count as volatile, but neither change anything nor draw a value.
    let only_reads = matches!(call.name(), "coalesce_once" | "current_setting" | FIRST_VALUE);
    Properties::varies_in_statement(&call.func) && !only_reads
}

/// A function that returns the argument of its first row for all rows, even if the setting changes again.
fn first_value(ty: SqlType) -> Function {
    let first: OnceLock<ArrayRef> = OnceLock::new();
    Function::new(FIRST_VALUE, Volatility::Volatile, ty, move |args| {
        let values = args.array(0);
        if args.rows() == 0 {
            return Ok(values.clone());
        }
        let value = first.get_or_init(|| values.slice(0, 1));
        Ok(take(value.as_ref(), &UInt32Array::from_value(0, args.rows()), None)?)
    })
}
