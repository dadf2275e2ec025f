//! Subqueries in expressions: as a value, EXISTS, IN, ARRAY, JSON_ARRAY, and compared with a row.

use super::{rows, subquery_forms};
use crate::bind::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use crate::bind::build::{
    UniqueNames, alias, call, column, columns, contains, filter, null, project, subquery,
};
use crate::bind::clause::Clause;
use crate::bind::functions::aggregates;
use crate::bind::names::columns::seen_from_within;
use crate::bind::operators::records;
use crate::bind::queries::grouping::total;
use crate::bind::types::collations::Derivation;
use crate::bind::types::typing::Typing;
use datafusion::common::Column;
use datafusion::logical_expr::expr::{AggregateFunctionParams, Case, Exists};
use datafusion::logical_expr::{AggregateUDF, Distinct, DistinctOn, Expr, LogicalPlan, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{array_agg, array_of_nothing, extreme_items, typed_as};
use quiver_types::{from_datafusion, is_number, is_vector_like, without_modifier};
use std::sync::Arc;

/// Whether the values of type `item` keep their order when they are converted for a comparison with an `operand`.
fn keeps_order(operand: &SqlType, item: &SqlType) -> bool {
    use SqlType::{Bool, Bytea, Date, Interval, Text, Time, Timestamp, Timestamptz, Unknown, Uuid, Varchar};
    match item {
        Text | Varchar(_) => matches!(operand, Text | Varchar(_) | Unknown),
        Date | Timestamptz(_) => matches!(operand, Date | Timestamp(_) | Timestamptz(_) | Unknown),
        Timestamp(_) => matches!(operand, Date | Timestamp(_) | Unknown),
        Bool | Bytea | Interval(_) | Time(_) | Uuid => {
            *operand == Unknown || without_modifier(operand) == without_modifier(item)
        }
        _ => is_number(item) && (is_number(operand) || *operand == Unknown),
    }
}

impl Analyzer<'_> {
    /// Analyses a subquery. One that appears twice among the targets of a level gets the same plan both times, so that GROUP BY,
    /// ORDER BY and DISTINCT recognise it.
    fn subquery_rows(&mut self, query: &ast::Query) -> Result<AnalyzedQuery> {
        self.scope.clause.allow_subquery()?;
        if !matches!(
            self.scope.clause,
            Clause::Select
                | Clause::GroupBy
                | Clause::Having
                | Clause::OrderBy
                | Clause::DistinctOn
                | Clause::AggregateArgument
        ) {
            return self.query(query, Untyped::AsText);
        }
        self.shared_rows(query, |_| true)
    }

    /// The rows of a subquery, with the plan that the same text has elsewhere at this level if that plan `may_be_shared`.
    fn shared_rows(
        &mut self,
        query: &ast::Query,
        may_be_shared: fn(&LogicalPlan) -> bool,
    ) -> Result<AnalyzedQuery> {
        let is_same =
            |(known, rows): &&(ast::Query, AnalyzedQuery)| known == query && may_be_shared(&rows.plan);
        // An output column that follows a change of a setting may have another value than its earlier copy.
        let follows_change =
            self.scope.clause == Clause::Select && self.binder.functions.has_changed_setting();
        if let Some((_, rows)) = self.scope.subqueries.iter().find(is_same) {
            let rows = rows.clone();
            // The names of a repeated subquery have positions of their own.
            if self.binder.is_resolving() || follows_change {
                let again = self.query(query, Untyped::AsText)?;
                if follows_change && quiver_exec::is_volatile(&again.plan) {
                    return Ok(again);
                }
            }
            return Ok(rows);
        }
        let rows = self.query(query, Untyped::AsText)?;
        if may_be_shared(&rows.plan) && !quiver_exec::is_volatile(&rows.plan) {
            self.scope.subqueries.push((query.clone(), rows.clone()));
        }
        Ok(rows)
    }

    /// The plan of a subquery that must have `width` columns.
    fn subplan(&mut self, query: &ast::Query, width: usize) -> Result<LogicalPlan> {
        let rows = self.subquery_rows(query)?;
        self.meet(Derivation::of_row(rows.outer_collations()))?;
        let plan = rows.plan;
        let message = match plan.schema().fields().len().cmp(&width) {
            std::cmp::Ordering::Equal => return Ok(plan),
            std::cmp::Ordering::Greater => "subquery has too many columns",
            std::cmp::Ordering::Less => "subquery has too few columns",
        };
        Err(Error::new(SqlState::SYNTAX_ERROR, message))
    }

    fn one_column(&mut self, query: &ast::Query) -> Result<LogicalPlan> {
        let rows = self.subquery_rows(query)?;
        self.only_column(query, rows)
    }

    fn only_column(&mut self, query: &ast::Query, rows: AnalyzedQuery) -> Result<LogicalPlan> {
        self.meet(rows.collation_at(0).seen_from_outside())?;
        self.note_result_type(query, rows.domain_at(0));
        match rows.plan.schema().fields().len() {
            1 => Ok(rows.plan),
            _ => Err(Error::new(SqlState::SYNTAX_ERROR, "subquery must return only one column")),
        }
    }

    pub(super) fn scalar_subquery(&mut self, query: &ast::Query) -> Result<Expr> {
        let calls = self.binder.reads.calls.lock().len();
        let rows = match self.scope.clause {
            // A search recognises a bound on its distance only if WHERE and ORDER BY have the same query vector.
            Clause::Where => self.shared_rows(query, |plan| !quiver_exec::is_correlated(plan))?,
            _ => self.subquery_rows(query)?,
        };
        let plan = self.only_column(query, rows)?;
        // Most user-defined functions are volatile only by default, so a query vector that one computes stays equal to its copies.
        // In a search, so does any other value, because a cast or a model may turn it into the query vector.
        let is_vector = SqlType::of_field(plan.schema().field(0)).is_some_and(|ty| is_vector_like(ty.leaf()));
        let has_call = self.binder.reads.calls.lock().len() > calls;
        let may_shape_search = matches!(
            self.scope.clause,
            Clause::Where
                | Clause::Join
                | Clause::GroupBy
                | Clause::OrderBy
                | Clause::DistinctOn
                | Clause::AggregateArgument
                | Clause::WindowArgument
        );
        if has_call && may_shape_search && (is_vector || self.may_search()) {
            return Ok(subquery_forms::value(plan));
        }
        self.distinct_subquery(plan)
    }

    /// A scalar subquery. Equal ones run only once, so a volatile one that is repeated gets a name that no other has. The keys
    /// of groups and sorts are matched without these names.
    fn distinct_subquery(&mut self, plan: LogicalPlan) -> Result<Expr> {
        // A window is analysed again for each call over it, and all of them must see the same keys.
        let is_in_window = self.scope.clause == Clause::Window;
        if is_in_window || quiver_exec::is_repeatable(&plan) || !plan.all_out_ref_exprs().is_empty() {
            return Ok(subquery_forms::value(plan));
        }
        if self.volatile_subqueries.contains(&plan) {
            return Ok(subquery_forms::value(alias(plan, self.qualifier("subquery"))?));
        }
        self.volatile_subqueries.push(plan.clone());
        Ok(subquery_forms::value(plan))
    }

    pub(super) fn exists(&mut self, query: &ast::Query, negated: bool) -> Result<Expr> {
        let plan = self.subquery_rows(query)?.plan;
        self.for_clause(subquery_forms::existence(plan, negated))
    }

    pub(super) fn in_subquery(
        &mut self,
        operand: &ast::Expr,
        query: &ast::Query,
        negated: bool,
    ) -> Result<Expr> {
        if let Some(items) = rows::items(operand) {
            return self.row_in_subquery(&items, query, negated);
        }
        let plan = self.subplan(query, 1)?;
        let operand = self.expr(operand)?;
        // A join might read the subquery before the setting changes, whereas a value can wait for its first use.
        let waits = self.binder.functions.has_changed_setting() && quiver_exec::waits_for_setting(&plan);
        let test = subquery_forms::within(operand, plan, negated, &self.typing())?;
        if waits { subquery_forms::as_value(test) } else { self.for_clause(test) }
    }

    /// Keeps IN or EXISTS unchanged in a filter, and converts it to a value in any other clause.
    fn for_clause(&self, test: Expr) -> Result<Expr> {
        match self.scope.clause {
            Clause::Where | Clause::Having => Ok(test),
            _ => subquery_forms::as_value(test),
        }
    }

    /// The array for `operand operator ANY (query)` or for ALL. It has only the extremes of the subquery's values if they decide
    /// the result.
    pub(super) fn compared_items(
        &mut self,
        operand: &Expr,
        operator: &str,
        query: &ast::Query,
    ) -> Result<Expr> {
        let (plan, typing) = (self.one_column(query)?, self.typing());
        let item = SqlType::of_field(plan.schema().field(0)).unwrap_or(SqlType::Unknown);
        // `= ANY` and `<> ALL` are IN and NOT IN, and do not come here.
        let is_comparison = matches!(operator, "=" | "<>" | "!=" | "<" | "<=" | ">" | ">=");
        if !is_comparison
            || quiver_exec::is_correlated(&plan)
            || !keeps_order(&typing.of(operand)?, &item)
            || typing.is_collated(operator, &item)?
        {
            return self.array_of(plan);
        }
        let items = extreme_items().call(vec![column(&plan, 0)]);
        Ok(subquery_forms::value(total(plan, call(typed_as(&SqlType::Array(Box::new(item))), vec![items]))?))
    }

    pub(super) fn array_subquery(&mut self, query: &ast::Query) -> Result<Expr> {
        let plan = self.one_column(query)?;
        self.array_of(plan)
    }

    /// `ARRAY(SELECT x … ORDER BY y)` is `(SELECT array_agg(x ORDER BY y) …)`, with an empty array for NULL.
    fn array_of(&self, plan: LogicalPlan) -> Result<Expr> {
        let items = self.collected(plan, array_agg(), |item, _| Ok(item))?;
        Ok(call(array_of_nothing(), vec![items]))
    }

    /// `JSON_ARRAY(SELECT x …)` is `(SELECT json_agg_strict(x) …)`.
    pub(super) fn json_array_subquery(&mut self, query: &ast::Query) -> Result<Expr> {
        let plan = self.one_column(query)?;
        let collector = self.aggregate_named("json_agg_strict");
        let collector = collector.ok_or_else(|| Error::internal("json_agg_strict is missing"))?;
        let is_jsonb = SqlType::of_field(plan.schema().field(0)) == Some(SqlType::Jsonb);
        let array = self.collected(plan, collector, |item, typing| typing.call("to_json", vec![item]))?;
        self.typing().cast(array, if is_jsonb { &SqlType::Jsonb } else { &SqlType::Json })
    }

    /// The subquery that gives the `argument` for each value of a plan's only column to an aggregate, in the plan's order.
    fn collected(
        &self,
        plan: LogicalPlan,
        aggregate: Arc<AggregateUDF>,
        argument: fn(Expr, &Typing<'_>) -> Result<Expr>,
    ) -> Result<Expr> {
        let item = column(&plan, 0);
        // With the order in the aggregate, a correlated subquery can become a join.
        let sorted = match &plan {
            LogicalPlan::Projection(list) if list.expr == std::slice::from_ref(&item) => list.input.as_ref(),
            other => other,
        };
        let (plan, order_by) = match sorted {
            LogicalPlan::Distinct(Distinct::On(on)) => {
                // DataFusion drops this order unless it is requested explicitly, so the keys become columns.
                let mut names = UniqueNames::beside(&plan);
                let (mut outputs, mut order) = (on.select_expr.clone(), Vec::new());
                for key in on.sort_expr.iter().flatten().take(on.on_expr.len()) {
                    let name = names.claim("sort key");
                    outputs.push(key.expr.clone().alias(&name));
                    order.push(key.with_expr(Expr::Column(Column::new_unqualified(name))));
                }
                let on =
                    DistinctOn::try_new(on.on_expr.clone(), outputs, on.sort_expr.clone(), on.input.clone());
                (LogicalPlan::Distinct(Distinct::On(on.map_err(from_datafusion)?)), order)
            }
            LogicalPlan::Sort(sort) => (Arc::unwrap_or_clone(sort.input.clone()), sort.expr.clone()),
            _ => (plan, Vec::new()),
        };
        let typing = self.binder.typing(plan.schema().as_ref());
        let params = AggregateFunctionParams {
            args: vec![argument(item, &typing)?],
            distinct: false,
            filter: None,
            order_by,
            null_treatment: None,
        };
        let items = aggregates::typed(aggregate, params, &typing)?;
        Ok(subquery_forms::value(total(plan, items)?))
    }

    /// A subquery's rows, and the comparison of a row of this level with each of them.
    fn compared_with_rows(
        &mut self,
        own: Vec<Expr>,
        op: &BinaryOperator,
        plan: LogicalPlan,
    ) -> Result<(LogicalPlan, Expr)> {
        let is_lifted = |part: &Expr| {
            matches!(part, Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_))
        };
        if own.iter().any(|item| contains(item, is_lifted)) {
            return Err(Error::unsupported(
                "comparing a row of aggregates, window functions or sets with a subquery",
            ));
        }
        let plan = alias(plan, self.qualifier("subquery"))?;
        let own = own.into_iter().map(|item| seen_from_within(item, &self.scope)).collect::<Result<_>>()?;
        let test = rows::compared(
            rows::paired(own, columns(&plan))?,
            op,
            &self.binder.typing(plan.schema().as_ref()).collating(&self.scope.collation),
        )?;
        Ok((plan, test))
    }

    /// `(a, b) < (SELECT c, d …)`: the comparison with the subquery's one row.
    pub(super) fn row_against_subquery(
        &mut self,
        own: Vec<Expr>,
        op: &BinaryOperator,
        query: &ast::Query,
    ) -> Result<Expr> {
        let plan = self.subplan(query, own.len())?;
        if !quiver_exec::is_repeatable(&plan) && plan.all_out_ref_exprs().is_empty() {
            // The copies of this subquery in the comparison are equal, so all read the same row.
            let row = records::anonymous_row(columns(&plan), &self.binder.typing(plan.schema().as_ref()))?;
            let row = self.distinct_subquery(project(plan, vec![row.alias("row")])?)?;
            let other = records::fields(row, &self.typing())?.into_iter().map(|(_, value)| value).collect();
            return rows::compared(rows::paired(own, other)?, op, &self.typing());
        }
        if quiver_exec::is_volatile(&plan) {
            let (plan, test) = self.compared_with_rows(own, op, plan)?;
            return Ok(subquery_forms::value(project(plan, vec![test.alias("compared")])?));
        }
        // Each column becomes a separate subquery: an uncorrelated one runs once, and its value can bound an index scan.
        let value = |column| project(plan.clone(), vec![column]).map(subquery_forms::value);
        let other = columns(&plan).into_iter().map(value).collect::<Result<_>>()?;
        rows::compared(rows::paired(own, other)?, op, &self.typing())
    }

    fn equal_rows(&mut self, items: &[rows::Item<'_>], query: &ast::Query) -> Result<(LogicalPlan, Expr)> {
        let own = self.row_items(items.iter().copied())?;
        let plan = self.subplan(query, own.len())?;
        self.compared_with_rows(own, &BinaryOperator::Eq, plan)
    }

    /// `(a, b) IN (SELECT c, d …)` where NULL and false mean the same.
    pub(super) fn row_in_subquery_as_filter(
        &mut self,
        items: &[rows::Item<'_>],
        query: &ast::Query,
        negated: bool,
    ) -> Result<Expr> {
        let (plan, equal) = self.equal_rows(items, query)?;
        // A row that may be equal keeps NOT IN from being true.
        let hit = if negated { equal.is_not_false() } else { equal };
        Ok(Expr::Exists(Exists::new(subquery(filter(plan, hit)?), negated)))
    }

    /// `(a, b) IN (SELECT c, d …)` as a value: true if a row is equal, NULL if one may be, false otherwise.
    fn row_in_subquery(
        &mut self,
        items: &[rows::Item<'_>],
        query: &ast::Query,
        negated: bool,
    ) -> Result<Expr> {
        let (plan, equal) = self.equal_rows(items, query)?;
        self.holds_for_any(&plan, equal, negated)
    }

    /// `(a, b) < ANY (SELECT c, d …)`, or ALL. `None` if the operand is no row constructor or the operator no comparison.
    pub(super) fn quantified_row(
        &mut self,
        operand: &ast::Expr,
        symbol: &str,
        all: bool,
        query: &ast::Query,
    ) -> Result<Option<Expr>> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let Some(items) = rows::items(operand) else { return Ok(None) };
        let Some(op) = [Eq, NotEq, Lt, LtEq, Gt, GtEq].into_iter().find(|it| it.to_string() == symbol) else {
            return Ok(None);
        };
        // Released versions compare the row as one value with a single column of rows.
        let rows = self.subquery_rows(query)?;
        if rows.names.len() == 1
            && matches!(SqlType::of_field(rows.plan.schema().field(0)), Some(SqlType::Record(_)))
        {
            return Ok(None);
        }
        let own = self.row_items(items)?;
        self.meet(Derivation::of_row(rows.outer_collations()))?;
        let (plan, test) = self.compared_with_rows(own, &op, rows.plan)?;
        self.holds_for_any(&plan, if all { !test } else { test }, all).map(Some)
    }

    /// True if a test holds for a row of a plan, NULL if it may, and false otherwise.
    fn holds_for_any(&self, plan: &LogicalPlan, test: Expr, negated: bool) -> Result<Expr> {
        let some_row = |test| self.for_clause(subquery_forms::existence(filter(plan.clone(), test)?, false));
        let unknown = self.typing().adapt(null(), &SqlType::Bool)?;
        let branches = [(some_row(test.clone())?, lit(!negated)), (some_row(test.is_not_false())?, unknown)];
        let branches = branches.map(|(when, then)| (Box::new(when), Box::new(then)));
        Ok(Expr::Case(Case::new(None, branches.into(), Some(Box::new(lit(negated))))))
    }
}
