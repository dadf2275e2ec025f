//! Checks the rows that a statement writes against the policies of their table and the check options of views. As in PostgreSQL,
//! policies come before the constraints, and check options after them.

use super::checks::RowChecks;
use super::evaluate::{RowExpr, Run, evaluate_over};
use super::target::qualified;
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, LogicalPlan};
use quiver_analyzer::bind::{
    Analyzer, Binder, Insertion, LateBinder, PolicyCheck, PolicyChecks, WriteTarget, subquery_of,
};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::Table;
use quiver_exec::CollectionTable;
use quiver_pg_catalog::live_columns;
use std::collections::HashSet;
use std::sync::Arc;

/// The rows that a check is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Written {
    /// The rows that an INSERT proposes.
    Inserted,
    /// The existing rows that ON CONFLICT or MERGE is about to update.
    Conflicting,
    /// The new versions of updated rows.
    Updated,
    /// The rows that MERGE is about to delete.
    Deleted,
}

/// The policy checks of a statement whose role is restricted by row-level security.
#[derive(Debug)]
pub(super) struct RowPolicies {
    row: DFSchemaRef,
    /// The conditions for each kind of [`Written`] rows, with their messages.
    conditions: [Vec<(RowExpr, String)>; 4],
    /// Whether one has a subquery that may read the rows which the statement writes.
    reads_table: bool,
    /// The names of the row's columns that they read.
    read_columns: HashSet<String>,
}

impl RowPolicies {
    pub(super) fn of(table: &Arc<Table>, checks: PolicyChecks) -> Result<Option<Box<RowPolicies>>> {
        let lists = [checks.inserted, checks.conflicting, checks.updated, checks.deleted];
        if lists.iter().all(Vec::is_empty) {
            return Ok(None);
        }
        let reads_table = lists.iter().flatten().any(|check| may_scan(&check.condition, table));
        let read_columns = lists.iter().flatten().flat_map(|check| column_names(&check.condition)).collect();
        let ready = |check: PolicyCheck| (RowExpr::new(check.condition), check.message);
        let conditions = lists.map(|list| list.into_iter().map(ready).collect());
        Ok(Some(Box::new(RowPolicies { row: row_of(table)?, conditions, reads_table, read_columns })))
    }

    /// Whether a condition may read the column at a position.
    pub(super) fn may_read(&self, position: usize) -> bool {
        let column = Column::from(self.row.qualified_field(position));
        self.conditions.iter().flatten().any(|(condition, _)| condition.may_read(&column))
    }

    async fn check(&self, binder: &LateBinder, written: Written, rows: &RecordBatch) -> Result<()> {
        match first_violated(binder, &self.conditions[written as usize], &self.row, rows).await? {
            Some(message) => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)),
            None => Ok(()),
        }
    }
}

/// Calls `visit` for each node of the subqueries of a condition, however deeply they are nested.
fn visit_subqueries(condition: &Expr, mut visit: impl FnMut(&LogicalPlan)) {
    let mut visit_node = |node: &LogicalPlan| {
        visit(node);
        Ok(TreeNodeRecursion::Continue)
    };
    // The closures never fail.
    let _ = condition.apply(|part| match subquery_of(part) {
        Some(query) => query.subquery.apply_with_subqueries(&mut visit_node),
        None => Ok(TreeNodeRecursion::Continue),
    });
}

/// The names of the columns that a condition may read from its row.
fn column_names(condition: &Expr) -> Vec<String> {
    let mut names: Vec<_> = condition.column_refs().into_iter().map(|it| it.name.clone()).collect();
    visit_subqueries(condition, |node| {
        for outer in node.all_out_ref_exprs() {
            if let Expr::OuterReferenceColumn(_, column) = outer {
                names.push(column.name);
            }
        }
    });
    names
}

/// Whether a subquery of a condition scans a table, or one that may belong to the same tree of partitions.
fn may_scan(condition: &Expr, table: &Table) -> bool {
    let is_in_tree = |table: &Table| table.is_partitioned() || table.partition_of.is_some();
    let is_written =
        |it: &CollectionTable| it.table.id == table.id || is_in_tree(&it.table) && is_in_tree(table);
    let mut is_scanned = false;
    visit_subqueries(condition, |node| {
        if let LogicalPlan::TableScan(scan) = node {
            is_scanned |=
                source_as_provider(&scan.source).is_ok_and(|it| it.downcast_ref().is_some_and(is_written));
        }
    });
    is_scanned
}

/// The text that goes with the first condition that is not true for all rows.
async fn first_violated(
    binder: &LateBinder,
    conditions: &[(RowExpr, String)],
    row: &DFSchemaRef,
    rows: &RecordBatch,
) -> Result<Option<String>> {
    for (condition, text) in conditions {
        let values =
            evaluate_over(Run { binder, params: &[], types: &[] }, std::iter::once(condition), row, rows)
                .await?;
        let passed = values.first().and_then(|values| values.as_boolean_opt());
        if passed.is_none_or(|passed| passed.true_count() < rows.num_rows()) {
            return Ok(Some(text.clone()));
        }
    }
    Ok(None)
}

/// Conditions of the views that a statement writes through, with the names of these views, and the row that they are over.
#[derive(Debug)]
pub(super) struct ViewConditions(Option<(Vec<(RowExpr, String)>, DFSchemaRef)>);

impl ViewConditions {
    /// The conditions of WITH CHECK OPTION.
    pub(super) fn check_options(target: &WriteTarget) -> Result<ViewConditions> {
        ViewConditions::new(target, target.check_options(|| row_of(&target.table))?)
    }

    /// The conditions by which a security barrier hides rows.
    pub(super) fn barriers(target: &WriteTarget) -> Result<ViewConditions> {
        ViewConditions::new(target, target.barrier_conditions(|| row_of(&target.table))?)
    }

    fn new(target: &WriteTarget, conditions: Vec<(Expr, String)>) -> Result<ViewConditions> {
        if conditions.is_empty() {
            return Ok(ViewConditions(None));
        }
        let conditions = conditions.into_iter().map(|(condition, view)| (RowExpr::new(condition), view));
        Ok(ViewConditions(Some((conditions.collect(), row_of(&target.table)?))))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Checks `count` written rows. The error does not show the row, because the view may hide some of its columns.
    pub(super) async fn check(&self, binder: &LateBinder, columns: &[ArrayRef], count: usize) -> Result<()> {
        let Some(view) = self.hiding_view(binder, columns, count).await? else { return Ok(()) };
        let message = format!("new row violates check option for view \"{view}\"");
        Err(Error::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message))
    }

    /// Checks the rows that ON CONFLICT is about to update. Its clauses could otherwise read or overwrite a hidden row.
    pub(super) async fn check_conflicting(&self, binder: &LateBinder, rows: &RecordBatch) -> Result<()> {
        let Some(view) = self.hiding_view(binder, rows.columns(), rows.num_rows()).await? else {
            return Ok(());
        };
        let message = format!("conflicting row is not visible through view \"{view}\"");
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
    }

    /// The name of the first view that does not show all of some rows.
    async fn hiding_view(
        &self,
        binder: &LateBinder,
        columns: &[ArrayRef],
        count: usize,
    ) -> Result<Option<String>> {
        let Some((conditions, row)) = self.0.as_ref().filter(|_| count > 0) else { return Ok(None) };
        let (columns, options) =
            (columns[..row.fields().len()].to_vec(), RecordBatchOptions::new().with_row_count(Some(count)));
        let rows = RecordBatch::try_new_with_options(row.inner().clone(), columns, &options)?;
        Box::pin(first_violated(binder, conditions, row, &rows)).await
    }
}

pub(super) fn row_of(table: &Table) -> Result<DFSchemaRef> {
    qualified(table, &table.name)
}

impl RowChecks {
    /// Adds the policies for an INSERT whose clauses `binder` has analysed. `has_default` says whether the statement gives DEFAULT for one
    /// of its columns, by their order in the statement.
    pub(crate) fn for_insert(
        mut self,
        binder: &Binder,
        target: &WriteTarget,
        insertion: Insertion<'_>,
        has_default: impl Fn(usize) -> bool,
    ) -> Result<RowChecks> {
        let table = &target.table;
        for (position, column) in live_columns(table).into_iter().enumerate() {
            if column.default.is_some()
                && insertion.columns.iter().position(|it| *it == position).is_none_or(&has_default)
            {
                binder.use_default(column);
            }
        }
        let policies = target.insert_checks(insertion, || row_of(table))?;
        self.policies = RowPolicies::of(table, policies)?;
        Ok(self)
    }

    /// Whether a policy has a subquery that may read the rows which the statement writes.
    pub(super) fn policies_read_table(&self) -> bool {
        self.policies.as_ref().is_some_and(|policies| policies.reads_table)
    }

    /// Checks whole rows against the policies, and fails with 42501 on a violation. Generated columns need not have their values
    /// yet.
    pub(super) async fn check_policies(
        &self,
        binder: &LateBinder,
        written: Written,
        rows: &RecordBatch,
    ) -> Result<()> {
        match &self.policies {
            Some(policies) if rows.num_rows() > 0 => {
                let is_read = |place| policies.read_columns.contains(policies.row.field(place).name());
                Box::pin(policies.check(binder, written, &self.with_generated(rows.clone(), is_read)?)).await
            }
            _ => Ok(()),
        }
    }
}

/// Applies privileges and policies to an UPDATE or a DELETE whose clauses have all been analysed, and returns the plan that finds its rows.
/// `new` and `old` say where that plan has the values of the table's columns.
pub(super) fn restricted_change(
    analyzer: &mut Analyzer<'_>,
    target: &WriteTarget,
    plan: LogicalPlan,
    (new, old): (Option<&[usize]>, &[usize]),
    checks: Option<&mut RowChecks>,
) -> Result<LogicalPlan> {
    let updated = new.map(|new| (0..new.len()).filter(|at| new[*at] != old[*at]).collect());
    let table = &target.table;
    let (plan, policies) = analyzer.restrict_change(plan, target, updated, || row_of(table))?;
    if let Some(checks) = checks {
        checks.policies = RowPolicies::of(table, policies)?;
    }
    Ok(plan)
}
