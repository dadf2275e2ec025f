//! Checks the rows that a statement writes against the policies of their table. As in PostgreSQL, this comes before the constraints.

use super::checks::RowChecks;
use super::evaluate::{RowExpr, Run, evaluate_over};
use super::target::qualified;
use arrow::array::{AsArray, RecordBatch};
use datafusion::common::DFSchemaRef;
use datafusion::logical_expr::LogicalPlan;
use quiver_analyzer::bind::{Analyzer, Binder, Insertion, LateBinder, PolicyCheck, PolicyChecks};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::live_columns;
use quiver_cluster::Table;
use std::sync::Arc;

/// The rows that a check is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Written {
    /// The rows that an INSERT proposes.
    Inserted,
    /// The existing rows that ON CONFLICT DO UPDATE meets.
    Conflicting,
    /// The new versions of updated rows.
    Updated,
}

/// The policy checks of a statement whose role is restricted by row-level security.
#[derive(Debug)]
pub(super) struct RowPolicies {
    row: DFSchemaRef,
    /// The conditions for each kind of [`Written`] rows, with their messages.
    conditions: [Vec<(RowExpr, String)>; 3],
}

impl RowPolicies {
    fn of(table: &Arc<Table>, checks: PolicyChecks) -> Result<Option<Box<RowPolicies>>> {
        let lists = [checks.inserted, checks.conflicting, checks.updated];
        if lists.iter().all(Vec::is_empty) {
            return Ok(None);
        }
        let ready = |check: PolicyCheck| (RowExpr::new(check.condition), check.message);
        let conditions = lists.map(|list| list.into_iter().map(ready).collect());
        Ok(Some(Box::new(RowPolicies { row: row_of(table)?, conditions })))
    }

    async fn check(&self, binder: &LateBinder, written: Written, rows: &RecordBatch) -> Result<()> {
        let run = Run { binder, params: &[], types: &[] };
        for (condition, message) in &self.conditions[written as usize] {
            let values = evaluate_over(run, std::iter::once(condition), &self.row, rows).await?;
            let passed = values.first().and_then(|values| values.as_boolean_opt());
            if passed.is_none_or(|passed| passed.true_count() < rows.num_rows()) {
                return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message.clone()));
            }
        }
        Ok(())
    }
}

fn row_of(table: &Table) -> Result<DFSchemaRef> {
    qualified(table, &table.name)
}

impl RowChecks {
    /// The checks of an INSERT whose clauses `binder` has analysed. `has_default` says whether the statement gives DEFAULT for one of
    /// its columns, by their order in the statement.
    pub(super) fn of_insert(
        binder: &Binder,
        table: &Arc<Table>,
        insertion: Insertion<'_>,
        has_default: impl Fn(usize) -> bool,
    ) -> Result<RowChecks> {
        for (position, column) in live_columns(table).into_iter().enumerate() {
            if column.default.is_some()
                && insertion.columns.iter().position(|it| *it == position).is_none_or(&has_default)
            {
                binder.use_default(column);
            }
        }
        let policies = binder.insert_checks(table, insertion, || row_of(table))?;
        let mut checks = RowChecks::new(binder, table)?;
        checks.policies = RowPolicies::of(table, policies)?;
        Ok(checks)
    }

    /// Checks whole rows against the policies; 42501. Generated columns need not have their values yet.
    pub(super) async fn check_policies(
        &self,
        binder: &LateBinder,
        written: Written,
        rows: &RecordBatch,
    ) -> Result<()> {
        match &self.policies {
            Some(policies) if rows.num_rows() > 0 => {
                Box::pin(policies.check(binder, written, &self.with_generated(rows.clone())?)).await
            }
            _ => Ok(()),
        }
    }
}

/// Applies privileges and policies to an UPDATE or a DELETE whose clauses have all been analysed, and returns the plan that finds its rows.
/// `new` and `old` say where that plan has the values of the table's columns.
pub(super) fn restricted_change(
    analyzer: &mut Analyzer<'_>,
    table: &Arc<Table>,
    plan: LogicalPlan,
    (new, old): (Option<&[usize]>, &[usize]),
    checks: Option<&mut RowChecks>,
) -> Result<LogicalPlan> {
    let updated = new.map(|new| (0..new.len()).filter(|at| new[*at] != old[*at]).collect());
    let (plan, policies) = analyzer.restrict_change(plan, table, updated, || row_of(table))?;
    if let Some(checks) = checks {
        checks.policies = RowPolicies::of(table, policies)?;
    }
    Ok(plan)
}
