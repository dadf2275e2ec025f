//! The walk over a query: its WITH, its body, and the ORDER BY and LIMIT around that.

pub(super) mod ctes;
pub(super) mod from;
mod from_functions;
pub(super) mod grouping;
mod inherited_order;
mod input_order;
mod joins;
pub(super) mod limits;
pub(super) mod locking;
pub(super) mod padded_rows;
mod positions;
mod read_parquet;
mod sampling;
mod scores;
mod select;
mod series;
mod set_operations;
pub(super) mod set_returning;
mod sorting;
mod targets;
mod totals;
mod values;
mod windows;

use super::analyzer::{AnalyzedQuery, Analyzer, Untyped};
use super::build::filter;
use super::clause::Clause;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{self, OrderByExpr, OrderByKind, Query, SetExpr, TableWithJoins};
use quiver_base::{Error, Result, SqlState, check_interrupts};

impl Analyzer<'_> {
    /// Analyses a query, which may read the columns of the levels that are open.
    pub(super) fn query(&mut self, query: &Query, untyped: Untyped) -> Result<AnalyzedQuery> {
        self.query_with_order(query, &[], untyped)
    }

    /// The number of columns of a subquery.
    pub fn width_of(&mut self, query: &Query) -> Result<usize> {
        Ok(self.query(query, Untyped::AsText)?.names.len())
    }

    /// Analyses a query. `outer_order` is an ORDER BY after its parentheses, because `(SELECT …) ORDER BY …` is one query.
    fn query_with_order(
        &mut self,
        query: &Query,
        outer_order: &[OrderByExpr],
        untyped: Untyped,
    ) -> Result<AnalyzedQuery> {
        check_interrupts()?;
        quiver_parser::refuse_writes(query)?;
        if query.for_clause.is_some() || query.settings.is_some() || query.format_clause.is_some() {
            return Err(Error::unsupported("a clause of another SQL dialect"));
        }
        let order = match &query.order_by {
            None => outer_order,
            Some(ast::OrderBy { kind: OrderByKind::Expressions(keys), interpolate: None }) => keys,
            Some(other) => return Err(Error::unsupported(other.to_string())),
        };
        let (known, locked) = (self.ctes.len(), std::mem::take(&mut self.next_locked).with(query));
        if let Some(with) = &query.with {
            self.with(with, Some(query))?;
        }
        self.next_locked = locked.clone();
        let mut rows = self.body(&query.body, order, untyped)?;
        rows.plan = self.limited(rows.plan, query)?;
        self.ctes.truncate(known);
        if query.limit_clause.is_some() || query.fetch.is_some() {
            rows.plan = self.locked_once(rows.plan, &locked)?;
        }
        Ok(rows)
    }

    fn body(&mut self, body: &SetExpr, order: &[OrderByExpr], untyped: Untyped) -> Result<AnalyzedQuery> {
        match body {
            SetExpr::Select(select) => self.in_new_scope(|this| this.select(select, order, untyped)),
            SetExpr::Query(query) if order.is_empty() || query.order_by.is_none() => {
                self.query_with_order(query, order, untyped)
            }
            SetExpr::Query(query) => {
                let rows = self.query(query, Untyped::AsText)?;
                self.ordered_by_columns(rows, order)
            }
            SetExpr::SetOperation { op, set_quantifier, left, right } => {
                let locked = self.next_locked.of_operand()?;
                self.next_locked = locked.clone();
                let left = self.body(left, &[], Untyped::Kept)?;
                self.next_locked = locked;
                let right = self.body(right, &[], Untyped::Kept)?;
                let rows = self.set_operation(*op, *set_quantifier, left, right, untyped)?;
                self.ordered_by_columns(rows, order)
            }
            SetExpr::Values(values) => {
                std::mem::take(&mut self.next_locked).refuse("VALUES")?;
                let rows = self.in_new_scope(|this| {
                    this.values(values, if order.is_empty() { untyped } else { Untyped::AsText })
                })?;
                if order.is_empty() {
                    Ok(rows)
                } else {
                    self.in_new_scope(|this| this.sorted_rows(rows, order))
                }
            }
            SetExpr::Table(_) => Err(Error::unsupported("TABLE in this place of a query")),
            SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
                Err(Error::unsupported("a statement that writes in the place of a query"))
            }
        }
    }

    /// The rows that an UPDATE, a DELETE or a MERGE finds, with all columns of all relations. The relations and the WITH queries
    /// stay in scope.
    pub fn rows_of(
        &mut self,
        with: Option<&ast::With>,
        from: &[TableWithJoins],
        condition: Option<&ast::Expr>,
    ) -> Result<LogicalPlan> {
        let target = self.target.take();
        if let Some(with) = with {
            self.with(with, None)?;
        }
        self.target = target;
        let rows = self.relations_of(from)?;
        self.filtered(rows, condition)
    }

    fn filtered(&mut self, rows: LogicalPlan, condition: Option<&ast::Expr>) -> Result<LogicalPlan> {
        match condition {
            Some(condition) if let Some(cursor) = quiver_parser::current_of(condition) => {
                Err(quiver_parser::at_span(
                    Error::new(SqlState::SYNTAX_ERROR, "syntax error at or near \"OF\""),
                    cursor.span,
                ))
            }
            Some(condition) => filter(rows, self.filter_condition(condition, Clause::Where)?),
            None => Ok(rows),
        }
    }
}
