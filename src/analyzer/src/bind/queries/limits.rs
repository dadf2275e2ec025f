//! LIMIT, OFFSET and FETCH FIRST.

use super::scores::{has_fusion, with_limited_fusions};
use super::set_returning::without_item_order;
use super::windows::lift_windows;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::{
    alias, boxed, column, columns, filter, has_subquery, join, one_row, project, subquery,
};
use crate::bind::clause::Clause;
use crate::bind::names::columns::seen_from_within;
use crate::bind::names::scope::Match;
use crate::bind::types::casts::can_assign;
use crate::bind::types::keys::with_one_zero;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, JoinType, Limit, LogicalPlan, Sort, WindowFrame, cast, lit, when};
use datafusion::sql::sqlparser::ast::{self, LimitClause};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_parser::{at_span, folded};
use quiver_types::{from_datafusion, is_integer, without_modifier};
use std::sync::Arc;

/// No query has more rows, and the sum of two such counts does not overflow.
const ROWS_MAX: i64 = i64::MAX / 2;

impl Analyzer<'_> {
    /// Applies the LIMIT and OFFSET of a query.
    pub(super) fn limited(&mut self, input: LogicalPlan, query: &ast::Query) -> Result<LogicalPlan> {
        let (limit, offset) = match &query.limit_clause {
            None => (None, None),
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(_) => {
                let error = Error::new(SqlState::SYNTAX_ERROR, "LIMIT #,# syntax is not supported");
                return Err(error.with_hint("Use separate LIMIT and OFFSET clauses."));
            }
        };
        for (count, clause) in [(offset, Clause::Offset), (limit, Clause::Limit)] {
            if let Some(ast::Expr::Identifier(name)) = count
                && self.variables().is_none()
                && self.is_own_column(&input, &folded(name))
            {
                let message = format!("argument of {} must not contain variables", clause.name());
                return Err(at_span(Error::new(SqlState::INVALID_COLUMN_REFERENCE, message), name.span));
            }
        }
        let skip = offset.map(|offset| self.row_count(offset, Clause::Offset)).transpose()?;
        let fetch = match &query.fetch {
            None => limit.map(|limit| self.row_count(limit, Clause::Limit)).transpose()?,
            Some(fetch) if fetch.percent => return Err(Error::unsupported("FETCH FIRST … PERCENT")),
            Some(fetch) => {
                // The parser passes an expression before WITH TIES as a LIMIT.
                let rows = fetch.quantity.as_ref().or(limit.filter(|_| fetch.with_ties));
                Some(rows.map_or(Ok(lit(1_i64)), |rows| self.row_count(rows, Clause::Limit))?)
            }
        };
        if skip.is_none() && fetch.is_none() {
            return Ok(input);
        }
        let limit = Limit { skip: skip.map(boxed), fetch: fetch.map(boxed), input: Arc::new(input) };
        check_counts(&limit)?;
        if query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties) {
            return self.with_ties(with_limited_fusions(limit)?, query);
        }
        // The calls of rrf read the counts too, which must be evaluated only once.
        let is_computed_first =
            |count: &Expr| has_subquery(count) || count.is_volatile() && has_fusion(&limit.input);
        if limit.skip.iter().chain(&limit.fetch).any(|count| is_computed_first(count)) {
            return self.limited_by_subquery(limit);
        }
        Ok(LogicalPlan::Limit(with_limited_fusions(limit)?))
    }

    /// Whether a name in a count means a column of the limited rows. An output that is not a column of their FROM clause has no
    /// qualifier, and does not hide the column of an outer query.
    fn is_own_column(&self, rows: &LogicalPlan, name: &str) -> bool {
        let is_outer = self.levels().any(|scope| !matches!(scope.column(name), Match::None));
        rows.schema()
            .iter()
            .any(|(qualifier, field)| field.name() == name && (qualifier.is_some() || !is_outer))
    }

    /// WITH TIES keeps the rows whose rank is at most the position of the last row that the limit keeps.
    fn with_ties(&self, limit: Limit, query: &ast::Query) -> Result<LogicalPlan> {
        if query.order_by.is_none() && !matches!(*query.body, ast::SetExpr::Query(_)) {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                "WITH TIES cannot be specified without ORDER BY clause",
            ));
        }
        if !query.locks.is_empty() || limit.skip.as_deref().is_some_and(has_subquery) {
            return Err(Error::unsupported("WITH TIES beside a locking clause or a subquery in OFFSET"));
        }
        let (sorted, outputs) = match limit.input.as_ref() {
            LogicalPlan::Projection(projection) => (projection.input.as_ref(), projection.expr.clone()),
            other => (other, columns(other)),
        };
        let (LogicalPlan::Sort(sort), Some(rank), Some(count)) =
            (sorted, self.window_function("rank"), limit.fetch.as_deref())
        else {
            return Err(Error::unsupported("WITH TIES in this query"));
        };
        // The count becomes part of a filter, which evaluates it for each row.
        if has_subquery(count) || count.is_volatile() {
            return Err(Error::unsupported("WITH TIES with a subquery or a volatile function in the count"));
        }
        if matches!(count, Expr::Literal(value, _) if value.is_null()) {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(Error::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, message));
        }
        let mut rank = WindowFunction::new(rank, Vec::new());
        rank.params.window_frame = WindowFrame::new(Some(true));
        // The hidden keys that keep the items of sets in order would break all ties.
        rank.params.order_by = without_item_order(&sort.expr).to_vec();
        let typing = self.binder.typing(sort.input.schema().as_ref());
        for key in &mut rank.params.order_by {
            key.expr = with_one_zero(std::mem::take(&mut key.expr), &typing)?;
        }
        let mut rank = cast(Expr::WindowFunction(Box::new(rank)), SqlType::Int8.arrow_type());
        let ranked = lift_windows(sort.input.as_ref().clone(), std::slice::from_mut(&mut rank))?;
        let skip = limit.skip.as_deref().cloned().unwrap_or_else(|| lit(0_i64));
        // A parameter that is NULL means no offset, or no limit. Constants fold into a plain bound, which a search can serve.
        let clamped = |count: Expr, if_null: i64| {
            let count = cast(count, SqlType::Int8.arrow_type());
            let mut case = when(count.clone().gt(lit(ROWS_MAX)), lit(ROWS_MAX));
            case.when(count.clone().is_not_null(), count).otherwise(lit(if_null)).map_err(from_datafusion)
        };
        let is_within = rank.lt_eq(clamped(count.clone(), ROWS_MAX)? + clamped(skip, 0)?);
        let wants_rows = cast(count.clone(), SqlType::Int8.arrow_type()).gt(lit(0_i64));
        let kept = filter(ranked, is_within.and(wants_rows.is_not_false()))?;
        let rows = project(LogicalPlan::Sort(Sort { input: Arc::new(kept), ..sort.clone() }), outputs)?;
        // A count that turns out to be negative raises its error as a LIMIT. Any other count becomes NULL, which is no limit.
        let whole = cast(count.clone(), SqlType::Int8.arrow_type());
        let negative = when(whole.clone().lt(lit(0_i64)), whole).end().map_err(from_datafusion)?;
        let fetch = (!matches!(count, Expr::Literal(..))).then(|| boxed(negative));
        Ok(match (limit.skip, fetch) {
            (None, None) => rows,
            (skip, fetch) => LogicalPlan::Limit(Limit { skip, fetch, input: Arc::new(rows) }),
        })
    }

    /// The engine cannot run a subquery in a count, but a lateral query can take its counts from the row before it. So the counts
    /// become the columns of a single row, to which the limited query is joined.
    fn limited_by_subquery(&mut self, mut limit: Limit) -> Result<LogicalPlan> {
        let counts = limit.skip.iter().chain(&limit.fetch).enumerate();
        let counts: Vec<Expr> =
            counts.map(|(at, count)| (**count).clone().alias(format!("row count {at}"))).collect();
        let counts = alias(project(one_row(), counts)?, self.qualifier("counts"))?;
        for (at, count) in limit.skip.iter_mut().chain(&mut limit.fetch).enumerate() {
            **count = seen_from_within(column(&counts, at), &**counts.schema())?;
        }
        let limit = with_limited_fusions(limit)?;
        let names: Vec<String> =
            limit.input.schema().fields().iter().map(|field| field.name().clone()).collect();
        let rows =
            alias(LogicalPlan::Subquery(subquery(LogicalPlan::Limit(limit))), self.qualifier("limited"))?;
        let outputs =
            columns(&rows).into_iter().zip(names).map(|(output, name)| output.alias(name)).collect();
        project(join(counts, JoinType::Inner, rows, None)?, outputs)
    }

    /// Analyses a row count as a bigint. It cannot refer to the query's own columns.
    fn row_count(&mut self, count: &ast::Expr, clause: Clause) -> Result<Expr> {
        self.in_new_scope(|this| {
            let count = this.expression(count, clause)?;
            let typing = this.typing();
            let count = typing.adapt(count, &SqlType::Int8)?;
            let ty = typing.of(&count)?;
            if !can_assign(&ty, &SqlType::Int8) {
                let message = format!(
                    "argument of {} must be type bigint, not type {}",
                    clause.name(),
                    without_modifier(&ty)
                );
                return Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
            }
            let is_computed = !matches!(count, Expr::Literal(..) | Expr::Placeholder(_));
            if is_computed && is_integer(&ty) { Ok(count) } else { typing.cast(count, &SqlType::Int8) }
        })
    }
}

/// Raises 2201W or 2201X for a count that is known to be negative.
pub(in crate::bind) fn check_counts(limit: &Limit) -> Result<()> {
    fn is_negative(count: &Expr) -> bool {
        match count {
            Expr::Cast(cast) => is_negative(&cast.expr),
            Expr::Literal(value, _) => {
                matches!(
                    value,
                    ScalarValue::Int16(Some(..0))
                        | ScalarValue::Int32(Some(..0))
                        | ScalarValue::Int64(Some(..0))
                )
            }
            _ => false,
        }
    }
    if limit.fetch.as_deref().is_some_and(is_negative) {
        return Err(Error::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative"));
    }
    if limit.skip.as_deref().is_some_and(is_negative) {
        return Err(Error::new(
            SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
            "OFFSET must not be negative",
        ));
    }
    Ok(())
}
