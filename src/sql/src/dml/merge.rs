//! MERGE. One query joins the source with the target and numbers each row with the first WHEN clause that applies to it. The rows of each
//! clause are then written together, on the same path as those of the other statements.

use super::assignments::{Assignments, bind_assignments, refuse_repeated};
use super::checks::RowChecks;
use super::defaults::{DefaultValues, Defaults};
use super::evaluate::{RowExpr, Run, SharedValues, evaluate_over};
use super::find::{Places, RowFinder, all_columns, as_type, row_at};
use super::insert::{fit_columns, takes_value};
use super::partitions::{Router, rows_at};
use super::policies::{RowPolicies, Written, row_of};
use super::references::References;
use super::row_by_row::has_stable_observer;
use super::target::{assigned_column, last_ident, target_columns, target_in, with_stars_expanded};
use super::triggers;
use super::values::is_default;
use super::write::unread_columns::without_unread_sources;
use super::write::{Destination, Update, sets_keys};
use crate::outcome::Outcome;
use crate::plan_cache::Reuse;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::datatypes::Int64Type;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{Case, Expr, LogicalPlanBuilder, lit};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    self, AssignmentTarget, Join, JoinConstraint, JoinOperator, MergeAction, MergeClauseKind,
    MergeInsertKind, ObjectName, TableWithJoins,
};
use quiver_analyzer::bind::{Analyzer, Binder, Clause, LateBinder, WriteTarget};
use quiver_analyzer::context::StatementContext;
use quiver_base::RowLock;
use quiver_base::{ColumnId, Error, Result, SqlState, SqlType};
use quiver_catalog::{Table, TriggerEvent};
use quiver_cluster::{RowRef, RowRefSet};
use quiver_parser::DO_NOTHING;
use quiver_pg_catalog::live_columns;
use quiver_types::{CastContext, from_datafusion};
use std::sync::Arc;

/// The last column of the query: the position of the row's action, or NULL.
const ACTION_COLUMN: &str = "__quiver_action";

/// A bound MERGE.
#[derive(Debug)]
pub(crate) struct BoundMerge {
    pub table: Arc<Table>,
    pub finder: RowFinder,
    places: Places,
    /// The WHEN clauses without DO NOTHING.
    actions: Vec<Action>,
    /// The columns that no clause updates.
    kept_columns: Vec<ColumnId>,
    defaults: Defaults,
    checks: RowChecks,
    references: References,
    router: Option<Router>,
}

#[derive(Debug)]
struct Action {
    event: TriggerEvent,
    /// The positions of the columns that get a value, and those values over a row of the query.
    columns: Vec<usize>,
    values: Vec<RowExpr>,
    shared: SharedValues,
}

pub(crate) fn bind_merge(
    binder: &Binder,
    merge: &ast::Merge,
    with: Option<&ast::With>,
) -> Result<BoundMerge> {
    check_clauses(merge)?;
    let target =
        target_in(binder, &merge.table, TriggerEvent::Update).map_err(|error| match error.state() {
            SqlState::WRONG_OBJECT_TYPE | SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                Error::unsupported("MERGE into a relation that is not a table")
            }
            _ => error,
        })?;
    let table = target.table.clone();
    if target.is_indirect() || table.is_view() {
        return Err(Error::unsupported("MERGE into a view"));
    }
    let is_outer = merge.clauses.iter().any(|it| it.clause_kind != MergeClauseKind::Matched);
    let join_operator = if is_outer { JoinOperator::Right } else { JoinOperator::Inner }(JoinConstraint::On(
        (*merge.on).clone(),
    ));
    let joins = vec![Join { relation: merge.source.clone(), global: false, join_operator }];
    let mut analyzer = Analyzer::writing(binder, &target);
    let plan = analyzer.rows_of(with, &[TableWithJoins { relation: merge.table.clone(), joins }], None)?;
    let (places, mut columns, schema) =
        (Places::find(&plan, &table)?, all_columns(&plan), plan.schema().clone());
    let (mut actions, mut branches) = (Vec::new(), Vec::new());
    for clause in &merge.clauses {
        let bind = |analyzer: &mut Analyzer<'_>| {
            let condition = clause
                .predicate
                .as_ref()
                .map(|it| binder.condition(analyzer.expression(it, Clause::MergeWhen)?, &schema, "WHEN"));
            Ok((condition.transpose()?, bind_action(analyzer, &target, &clause.action, &schema)?))
        };
        let row = columns[places.row[1]].clone();
        let (side, (condition, action)) = match clause.clause_kind {
            MergeClauseKind::Matched => (row.is_not_null(), bind(&mut analyzer)?),
            _ => (row.is_null(), analyzer.without_target(bind)?),
        };
        let number = ScalarValue::Int64(action.is_some().then_some(actions.len() as i64));
        branches.push((Box::new(condition.into_iter().fold(side, Expr::and)), Box::new(lit(number))));
        actions.extend(action);
    }
    columns.push(Expr::Case(Case::new(None, branches, None)).alias(ACTION_COLUMN));
    let plan = LogicalPlanBuilder::from(plan)
        .project(columns)
        .and_then(LogicalPlanBuilder::build)
        .map_err(from_datafusion)?;
    let written = |event| {
        actions
            .iter()
            .filter(|it| it.event == event)
            .map(|it| it.columns.clone())
            .reduce(|a, b| [a, b].concat())
    };
    let [inserted, updated, deleted] =
        [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete].map(written);
    let lock = if updated.is_some() { RowLock::Replace } else { RowLock::Remove };
    let plan = match updated.is_some() || deleted.is_some() {
        true => analyzer.with_target_locked(plan, &table, lock, Some(Column::new_unqualified(ACTION_COLUMN))),
        false => plan,
    };
    let mut checks = RowChecks::new(binder, &table)?;
    let kept_columns = checks.kept_columns(|at| updated.as_ref().is_some_and(|it| it.contains(&at)));
    let (plan, policies) =
        analyzer.restrict_merge(plan, &target, [inserted, updated], deleted.is_some(), &*row_of(&table)?)?;
    let values = || actions.iter().flat_map(|it| it.values.iter().chain(it.shared.exprs()));
    let plan = without_unread_sources(plan, &places, |column| values().any(|value| value.may_read(column)))?;
    checks.policies = RowPolicies::of(&table, policies)?;
    let mut finder = RowFinder::new(binder, &table, plan);
    // The values of an action are computed together, so all their functions see the same rows.
    finder.is_row_by_row &= !has_stable_observer(binder, &table);
    Ok(BoundMerge {
        defaults: Defaults::new(binder, &table)?,
        references: References::of(&binder.database, &table)?,
        router: Router::of(&table),
        finder,
        table,
        places,
        actions,
        kept_columns,
        checks,
    })
}

fn check_clauses(merge: &ast::Merge) -> Result<()> {
    if merge.output.is_some() {
        return Err(Error::unsupported("MERGE ... RETURNING"));
    }
    let mut is_exhausted = [false; 2];
    for clause in &merge.clauses {
        if clause.clause_kind == MergeClauseKind::NotMatchedBySource {
            return Err(Error::unsupported("WHEN NOT MATCHED BY SOURCE"));
        }
        if std::mem::replace(
            &mut is_exhausted[usize::from(clause.clause_kind == MergeClauseKind::Matched)],
            clause.predicate.is_none(),
        ) {
            return Err(Error::new(
                SqlState::SYNTAX_ERROR,
                "unreachable WHEN clause specified after unconditional WHEN clause",
            ));
        }
    }
    Ok(())
}

/// Binds the action of a WHEN clause. Returns `None` for DO NOTHING.
fn bind_action(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    action: &MergeAction,
    schema: &DFSchema,
) -> Result<Option<Action>> {
    let is_nothing = |name: &ObjectName| last_ident(name).is_ok_and(|it| it.value == DO_NOTHING);
    let (event, Assignments { rows, values }) = match action {
        MergeAction::Insert(insert) if insert.columns.iter().any(is_nothing) => return Ok(None),
        MergeAction::Update(update) if matches!(&update.assignments[0].target, AssignmentTarget::ColumnName(it) if is_nothing(it)) =>
        {
            return Ok(None);
        }
        MergeAction::Insert(insert) => {
            let values = inserted_values(analyzer, target, insert, schema)?;
            (TriggerEvent::Insert, Assignments { rows: Vec::new(), values })
        }
        MergeAction::Update(update) => {
            (TriggerEvent::Update, bind_assignments(analyzer, target, &update.assignments, schema)?)
        }
        MergeAction::Delete { .. } => (TriggerEvent::Delete, Assignments::default()),
    };
    refuse_repeated(&target.table, values.iter().map(|(at, _)| *at))?;
    let (columns, values) = values.into_iter().map(|(at, value)| (at, RowExpr::new(value))).unzip();
    Ok(Some(Action { event, columns, values, shared: SharedValues::new(rows) }))
}

/// The values of the columns that do not get their defaults.
fn inserted_values(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    insert: &ast::MergeInsertExpr,
    schema: &DFSchema,
) -> Result<Vec<(usize, Expr)>> {
    let row = match &insert.kind {
        MergeInsertKind::Values(values) if let [row] = values.rows.as_slice() => {
            with_stars_expanded(analyzer, &row.content)?
        }
        _ => return Err(Error::new(SqlState::SYNTAX_ERROR, "the INSERT of a MERGE takes one row of VALUES")),
    };
    let (binder, names) = (
        analyzer.binder,
        insert.columns.iter().map(|name| assigned_column(&target.table, name)).collect::<Result<Vec<_>>>()?,
    );
    let mut positions = target_columns(&target.table, &names)?;
    fit_columns(target, &mut positions, row.len(), !names.is_empty())?;
    let mut values = Vec::new();
    for (position, column) in live_columns(&target.table).into_iter().enumerate() {
        match positions.iter().position(|it| *it == position).map(|at| &row[at]) {
            Some(value)
                if !is_default(value)
                    && takes_value(column, binder.extensions.overriding(&insert.insert_token.0))? =>
            {
                let value = analyzer.expression(value, Clause::Values)?;
                let value = binder.with_assignment_cast(value, schema, &column.ty)?;
                values.push((
                    position,
                    binder.assigned(value, schema, &column.ty, &column.name, CastContext::Assignment)?,
                ));
            }
            _ => binder.use_default(column),
        }
    }
    Ok(values)
}

/// The order in which the BEFORE STATEMENT triggers fire. Rows are written in the opposite order.
const EVENTS: [TriggerEvent; 3] = [TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete];

impl BoundMerge {
    /// For how long it means the same.
    pub(crate) fn reuse(&self) -> Reuse {
        let values = self.actions.iter().flat_map(|it| it.values.iter().chain(it.shared.exprs()));
        Reuse::of_all(values.map(RowExpr::reuse)).min(Reuse::of(&self.finder.plan))
    }

    fn has_subqueries(&self) -> bool {
        self.actions
            .iter()
            .flat_map(|it| it.values.iter().chain(it.shared.exprs()))
            .any(RowExpr::has_subquery)
    }

    pub(crate) async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Outcome> {
        let queued = ctx.pending.triggers.statements.len();
        for event in EVENTS.into_iter().filter(|event| self.actions.iter().any(|it| it.event == *event)) {
            triggers::begin_statement(ctx, &self.table, event, &self.kept_columns).await?;
        }
        ctx.pending.triggers.statements[queued..].reverse();
        let has = |event| self.actions.iter().any(|it| it.event == event);
        let replaces_rows = has(TriggerEvent::Delete) && has(TriggerEvent::Insert);
        let sets_keys = sets_keys(&self.table, if replaces_rows { &[] } else { &self.kept_columns });
        let mut pieces = self.finder.rows(ctx, (params, types), sets_keys).await?;
        // The new values and the defaults are computed for each piece.
        pieces.measure(ctx, || !sets_keys);
        let is_import =
            has(TriggerEvent::Update) && ctx.txn.begin_import_of_versions(&self.table, pieces.bytes());
        let (mut before, mut seen, mut count) = (None, RowRefSet::default(), 0);
        // The savepoint keeps the earlier pieces out of the shards, which subqueries read.
        let reads_later = !pieces.is_whole() && self.has_subqueries() || self.checks.policies_read_table();
        let savepoint = reads_later.then(|| ctx.txn.savepoint());
        while let Some(found) = pieces.next_piece(ctx)? {
            let changed =
                self.changed_rows(&found, &mut seen, ctx.modifying_cte.as_ref().map(|it| &it.ended))?;
            ctx.txn.refresh_partitions(&self.table, &changed).await?;
            let binder = before.get_or_insert_with(|| LateBinder::new(ctx));
            count += self.write_piece(ctx, Run { binder, params, types }, &found).await?;
        }
        savepoint.into_iter().for_each(|it| ctx.txn.release(it));
        if is_import {
            Box::pin(ctx.txn.end_import()).await?;
        }
        Ok(Outcome::Done(format!("MERGE {count}")))
    }

    /// Returns the number of rows that it has written.
    async fn write_piece(
        &self,
        ctx: &mut StatementContext<'_>,
        run: Run<'_>,
        found: &RecordBatch,
    ) -> Result<usize> {
        let mut groups = Vec::new();
        // All values are computed before the first write, which their subqueries must not see.
        for (number, action) in (0..).zip(&self.actions) {
            let positions: Vec<usize> =
                (0..found.num_rows()).filter(|at| action_at(found, *at) == Some(number)).collect();
            if !positions.is_empty() {
                let rows = rows_at(found, &positions)?;
                groups.push((action.event, self.new_rows(&ctx.lend(), run, action, &rows).await?, rows));
            }
        }
        // A key that one row gives up is free for another.
        groups.sort_by_key(|(event, ..)| EVENTS.iter().rev().position(|it| it == event));
        let mut count = 0;
        for (event, new, rows) in groups {
            count += self.write(ctx, run.binder, event, &rows, new).await?;
        }
        Ok(count)
    }

    /// The rows of the target that are updated or deleted; 21000 if two rows of the source would change one.
    fn changed_rows(
        &self,
        found: &RecordBatch,
        seen: &mut RowRefSet,
        ended: Option<&RowRefSet>,
    ) -> Result<Vec<RowRef>> {
        let acting = (0..found.num_rows()).filter(|at| action_at(found, *at).is_some());
        let rows: Vec<_> = acting.filter_map(|at| row_at(found, self.places.row, at)).collect();
        if rows.iter().any(|row| !seen.insert(*row) || ended.is_some_and(|it| it.contains(*row))) {
            return Err(Error::new(
                SqlState::CARDINALITY_VIOLATION,
                "MERGE command cannot affect row a second time",
            )
            .with_hint("Ensure that not more than one source row matches any one target row."));
        }
        Ok(rows)
    }

    fn old_columns(&self, found: &RecordBatch) -> Result<Vec<ArrayRef>> {
        self.places
            .old
            .iter()
            .zip(live_columns(&self.table))
            .map(|(at, column)| as_type(found.column(*at), &column.ty))
            .collect()
    }

    async fn new_rows(
        &self,
        ctx: &StatementContext<'_>,
        run: Run<'_>,
        action: &Action,
        found: &RecordBatch,
    ) -> Result<RecordBatch> {
        let (mut columns, live) = (self.old_columns(found)?, live_columns(&self.table));
        let (schema, rows) = action.shared.appended(run, self.finder.plan.schema(), found).await?;
        for (at, value) in
            action.columns.iter().zip(evaluate_over(run, action.values.iter(), &schema, &rows).await?)
        {
            columns[*at] = as_type(&value, &live[*at].ty)?;
        }
        let defaults = DefaultValues { cluster: ctx.cluster, session: ctx.session };
        for at in
            (0..live.len()).filter(|at| action.event == TriggerEvent::Insert && !action.columns.contains(at))
        {
            columns[at] = defaults.column(&self.defaults, at, found.num_rows()).await?;
        }
        self.checks.rows(columns, found.num_rows())
    }

    /// Returns the number of rows that no trigger has skipped.
    async fn write(
        &self,
        ctx: &mut StatementContext<'_>,
        binder: &LateBinder,
        event: TriggerEvent,
        found: &RecordBatch,
        new: RecordBatch,
    ) -> Result<usize> {
        let destination =
            Destination { table: &self.table, references: &self.references, router: self.router.as_ref() };
        if event == TriggerEvent::Insert {
            let mut count = 0;
            for rows in destination.groups(ctx, new, &[event]) {
                let rows = destination.admitted(ctx, &self.checks, binder, rows, None).await?;
                destination.insert(ctx, &rows).await?;
                count += rows.num_rows();
            }
            return Ok(count);
        }
        let update = (event == TriggerEvent::Update).then_some(Update {
            is_returned: false,
            checks: &self.checks,
            binder: Some(binder),
            rows: new,
            kept: &self.kept_columns,
        });
        let old = self.checks.rows(self.old_columns(found)?, found.num_rows())?;
        self.checks
            .check_policies(
                binder,
                if update.is_some() { Written::Conflicting } else { Written::Deleted },
                &old,
            )
            .await?;
        let rows: Vec<RowRef> =
            (0..found.num_rows()).filter_map(|at| row_at(found, self.places.row, at)).collect();
        Ok(destination.change(ctx, &rows, old.columns().to_vec(), update).await?.0.len())
    }
}

fn action_at(found: &RecordBatch, position: usize) -> Option<i64> {
    let actions = found.column(found.num_columns() - 1).as_primitive::<Int64Type>();
    actions.is_valid(position).then(|| actions.value(position))
}
