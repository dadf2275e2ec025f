//! FOR UPDATE and its kin: which scans of a query are locked, and where in its plan that happens.
//!
//! A clause also applies to the tables of the views and subqueries that it names. These pass their scans up to the query with the
//! clause, so that only the rows which it returns are locked. One that limits, groups or unites rows locks them itself.

use crate::bind::analyzer::Analyzer;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Distinct, GroupByExpr, LimitClause, Query, Select};
use quiver_base::{Error, Result, SqlState};
use quiver_base::{LockWait, RowLock};
use quiver_catalog::Table;
use quiver_exec::{
    LockReader, LockedScan, is_correlated, is_volatile, lock_rows, locks_rows, shared_in_one_plan,
};
use quiver_parser::{LockingClause, at_span, folded};
use std::sync::Arc;

/// The row locking that the enclosing text specifies for a SELECT.
#[derive(Clone, Debug, Default)]
pub(in crate::bind) struct Locked {
    /// The clauses of the query itself.
    clauses: Vec<LockingClause>,
    /// The lock that an outer query asks for on all relations.
    inherited: Option<(RowLock, LockWait)>,
    /// Whether the rows cannot be locked by an outer query.
    pub(super) is_separate: bool,
    pub(super) has_limit: bool,
    /// Whether the query has an ORDER BY.
    pub(super) is_sorted: bool,
    /// Whether it is the statement's own query.
    is_statement: bool,
    /// Whether it is that, and has no OFFSET.
    is_unskipped: bool,
}

impl Locked {
    /// The initial state for the top-level query of a statement.
    pub(in crate::bind) fn of_statement() -> Locked {
        Locked { is_statement: true, is_unskipped: true, ..Locked::default() }
    }

    /// Adds the clauses of a query.
    pub(super) fn with(mut self, query: &Query) -> Locked {
        self.clauses.extend(query.locks.iter().map(LockingClause::of));
        self.has_limit |= query.limit_clause.is_some() || query.fetch.is_some();
        self.is_unskipped &=
            !matches!(&query.limit_clause, Some(LimitClause::LimitOffset { offset: Some(_), .. }));
        self
    }

    /// The strongest lock that any clause asks for on a relation of this name.
    pub(in crate::bind) fn of(&self, name: Option<&str>) -> Option<(RowLock, LockWait)> {
        let own = self
            .clauses
            .iter()
            .filter(|it| it.of.as_ref().is_none_or(|of| Some(folded(of).as_str()) == name));
        own.map(|it| (it.lock, it.wait)).chain(self.inherited).reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))
    }

    /// The locks within a subquery or a view of this name.
    pub(in crate::bind) fn within(&self, name: Option<&str>) -> Locked {
        Locked { inherited: self.of(name), ..Locked::default() }
    }

    /// The locks of each side of a set operation.
    pub(super) fn of_operand(&self) -> Result<Locked> {
        self.refuse("UNION/INTERSECT/EXCEPT")?;
        Ok(Locked { is_separate: true, ..self.within(None) })
    }

    /// Fails if the query has a locking clause of its own.
    pub(super) fn refuse(&self, what: &str) -> Result<()> {
        let Some(first) = self.clauses.first() else { return Ok(()) };
        Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("{} is not allowed with {what}", first.lock.clause()),
        ))
    }

    /// Fails if a clause names a relation of a kind whose rows it cannot lock.
    pub(super) fn refuse_named(&self, name: &str, kind: &str) -> Result<()> {
        match self.clauses.iter().find(|it| it.of.as_ref().is_some_and(|of| folded(of) == name)) {
            Some(it) => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("{} cannot be applied to {kind}", it.lock.clause()),
            )),
            None => Ok(()),
        }
    }
}

impl Analyzer<'_> {
    /// Records a scan of this query level, if it is locked.
    pub(super) fn lock_scan(&mut self, table: &Arc<Table>, called: &str, name: &TableReference) {
        if let Some((lock, wait)) = self.scope.locked.of(Some(called)) {
            self.binder.reads.note_locked(table);
            self.scope.locked_scans.push(LockedScan { name: name.clone(), lock, wait, only_where: None });
        }
    }

    /// Takes over the scans that the subquery or the view which has just been read has passed up.
    pub(in crate::bind) fn adopt_scans(&mut self) {
        self.scope.locked_scans.append(&mut self.passed_scans);
    }

    /// Checks the locking clauses of a SELECT that has been read, and passes its scans up if the outer query can lock them.
    pub(super) fn settle_locks(&mut self, select: &Select) -> Result<()> {
        let (locked, has) = (&self.scope.locked, self.scope.has);
        let is_distinct = matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_)));
        let has_groups = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        // PostgreSQL refuses all aggregates. Released versions lock the rows that they read.
        let skips = locked.clauses.iter().any(|it| it.wait == LockWait::Skip);
        let forms = [
            (is_distinct, "DISTINCT clause"),
            (has_groups, "GROUP BY clause"),
            (select.having.is_some(), "HAVING clause"),
            (has.aggregates && skips, "aggregate functions"),
        ];
        forms.iter().filter(|(is_used, _)| *is_used).try_for_each(|(_, what)| locked.refuse(what))?;
        for (clause, of) in locked.clauses.iter().filter_map(|it| Some((it, it.of.as_ref()?))) {
            if self.scope.relations.iter().all(|it| it.name != Some(folded(of))) {
                let message = format!(
                    "relation \"{}\" in {} clause not found in FROM clause",
                    folded(of),
                    clause.lock.clause()
                );
                return Err(at_span(Error::new(SqlState::UNDEFINED_TABLE, message), of.span));
            }
        }
        let combines_rows =
            forms.iter().any(|(is_used, _)| *is_used) || has.aggregates || has.windows || has.sets;
        if locked.clauses.is_empty() && !locked.is_separate && !locked.has_limit && !combines_rows {
            self.passed_scans = std::mem::take(&mut self.scope.locked_scans);
        }
        Ok(())
    }

    /// The rows of a plan with the scans of this level locked. `are_returned` says that each of them becomes one row of the
    /// SELECT.
    pub(super) fn locked(&mut self, plan: LogicalPlan, are_returned: bool) -> LogicalPlan {
        let Locked { is_statement, is_unskipped, is_sorted, has_limit, .. } = self.scope.locked;
        let reader = LockReader {
            is_outermost: are_returned && is_unskipped,
            takes_in_order: is_sorted || has_limit || !is_statement || self.binder.extensions.is_cursor,
        };
        match std::mem::take(&mut self.scope.locked_scans) {
            scans if scans.is_empty() => plan,
            scans => lock_rows(plan, scans, reader),
        }
    }

    /// A subquery that locks only its first rows must not run twice, because it may find other rows the second time.
    pub(super) fn locked_once(&self, plan: LogicalPlan, locked: &Locked) -> Result<LogicalPlan> {
        let may_lock = !locked.is_statement && self.binder.reads.locks_rows();
        if !(may_lock && locks_rows(&plan) && is_volatile(&plan) && self.can_share(&plan)) {
            return Ok(plan);
        }
        // DataFusion finds the column of `IN (subquery)` only in its own nodes.
        let columns =
            plan.schema().columns().into_iter().map(datafusion::logical_expr::Expr::Column).collect();
        let shared = Arc::new(shared_in_one_plan(plan));
        let list = datafusion::logical_expr::Projection::try_new(columns, shared);
        list.map(LogicalPlan::Projection).map_err(quiver_types::from_datafusion)
    }

    /// Whether a query means the same throughout its statement: it reads neither an outer row nor the step of a recursion.
    pub(super) fn can_share(&self, plan: &LogicalPlan) -> bool {
        !is_correlated(plan) && !self.ctes.iter().any(|it| it.is_step)
    }

    /// The rows of [`Self::rows_of`] with those of the target locked, except where the column `only_where` is NULL.
    pub fn with_target_locked(
        &self,
        rows: LogicalPlan,
        target: &Table,
        lock: RowLock,
        only_where: Option<Column>,
    ) -> LogicalPlan {
        match self.scope.relations.first().and_then(|it| it.qualifier.clone()) {
            Some(name) if !target.is_view() && !target.is_temporary() => lock_rows(
                rows,
                vec![LockedScan { name, lock, wait: LockWait::Block, only_where }],
                LockReader::default(),
            ),
            _ => rows,
        }
    }
}
