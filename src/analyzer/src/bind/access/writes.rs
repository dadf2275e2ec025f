//! The target of an INSERT, an UPDATE, a DELETE, a MERGE or a COPY FROM: the privileges that writing needs, and the checks that
//! its policies make on rows. As in PostgreSQL, the SELECT policies apply too if the statement reads any column of its target.

use super::policies::{Part, Policies};
use super::target::WriteTarget;
use crate::bind::analyzer::Analyzer;
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::utils::disjunction;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use quiver_base::{Error, IndexId, Result};
use quiver_catalog::PolicyCommand;
use quiver_pg_catalog::live_columns;
use quiver_types::{from_datafusion, to_datafusion};
use std::sync::Arc;

/// A condition that every row has to satisfy.
#[derive(Debug)]
pub struct PolicyCheck {
    /// The condition, over a row of the table.
    pub condition: Expr,
    /// The message for a row for which the condition is not true.
    pub message: String,
}

/// The checks of a statement. All lists are empty unless row-level security restricts the role.
#[derive(Debug, Default)]
pub struct PolicyChecks {
    /// The checks for the rows that an INSERT proposes.
    pub inserted: Vec<PolicyCheck>,
    /// The checks for the existing rows that ON CONFLICT or MERGE is about to update.
    pub conflicting: Vec<PolicyCheck>,
    /// The checks for the new versions of updated rows.
    pub updated: Vec<PolicyCheck>,
    /// The checks for the rows that MERGE is about to delete.
    pub deleted: Vec<PolicyCheck>,
}

/// The columns and indexes that an INSERT uses. Columns are given by their positions among the live columns.
#[derive(Debug)]
pub struct Insertion<'a> {
    /// The columns for which the INSERT gives values.
    pub columns: &'a [usize],
    /// The indexes that ON CONFLICT names.
    pub arbiters: &'a [IndexId],
    /// The columns that DO UPDATE sets.
    pub updated: Option<Vec<usize>>,
}

impl WriteTarget {
    /// Records the privileges of an INSERT whose clauses have all been analysed, and returns its checks over `row`.
    pub fn insert_checks(
        &self,
        insertion: Insertion<'_>,
        row: impl FnOnce() -> Result<Arc<DFSchema>>,
    ) -> Result<PolicyChecks> {
        let &WriteTarget { ref table, ref binder, used: at, .. } = self;
        let (requirements, is_upsert) = (&binder.reads.requirements, insertion.updated.is_some());
        for index in table.indexes.iter().filter(|index| insertion.arbiters.contains(&index.id)) {
            let is_key = |id| index.reads(id) && !index.include.contains(&id);
            let keys = live_columns(table).into_iter().enumerate().filter(|(_, column)| is_key(column.id));
            keys.for_each(|(position, _)| requirements.select_column(at, position));
        }
        let is_read = requirements.with_use(at, |used| {
            (used.inserted, used.updated) = (Some(insertion.columns.to_vec()), insertion.updated);
            used.selected.is_some()
        });
        let Some(policies) = binder.policies(table)? else { return Ok(PolicyChecks::default()) };
        let checker = Checker { binder, policies: &policies, row: &*row()?, is_read };
        let mut checks = PolicyChecks {
            inserted: checker.checks(PolicyCommand::Insert, Part::Check)?,
            ..PolicyChecks::default()
        };
        if is_upsert {
            checks.conflicting = checker.checks(PolicyCommand::Update, Part::Using)?;
            checks.updated = checker.checks(PolicyCommand::Update, Part::Check)?;
        }
        Ok(checks)
    }

    /// Raises an error unless the current role may COPY into these columns. Like PostgreSQL, it refuses a role that policies
    /// restrict, unless the caller checks the rows against them.
    pub fn check_copy(&self, columns: &[usize], checks_policies: bool) -> Result<()> {
        let &WriteTarget { ref table, ref binder, used: at, .. } = self;
        binder.reads.requirements.with_use(at, |used| used.inserted = Some(columns.to_vec()));
        let omitted = live_columns(table).into_iter().enumerate().filter(|(at, _)| !columns.contains(at));
        omitted.for_each(|(_, column)| binder.use_default(column));
        binder.check_privileges()?;
        match binder.policies(table)?.filter(|_| !checks_policies) {
            None => Ok(()),
            Some(_) => {
                let message = "COPY FROM not supported with row-level security";
                Err(Error::new(quiver_base::SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Use INSERT statements instead."))
            }
        }
    }
}

impl Analyzer<'_> {
    /// Completes the analysis of an UPDATE that sets the columns `updated`, or of a DELETE, once all its clauses have been read.
    /// Returns the plan of [`Self::rows_of`] without the target's hidden rows, and the checks over `row`.
    pub fn restrict_change(
        &mut self,
        plan: LogicalPlan,
        target: &WriteTarget,
        updated: Option<Vec<usize>>,
        row: impl FnOnce() -> Result<Arc<DFSchema>>,
    ) -> Result<(LogicalPlan, PolicyChecks)> {
        let command = if updated.is_some() { PolicyCommand::Update } else { PolicyCommand::Delete };
        target.forget_reads_of_views();
        let is_read = self.binder.reads.requirements.with_use(target.used, |used| {
            (used.is_deleted, used.updated) = (updated.is_none(), updated);
            used.selected.is_some()
        });
        let Some(policies) = target.binder.policies(&target.table)? else {
            return Ok((plan, PolicyChecks::default()));
        };
        let plan = self.restrict_target(
            plan,
            target,
            &policies,
            &[command, PolicyCommand::Select][..1 + usize::from(is_read)],
        )?;
        let mut checks = PolicyChecks::default();
        if command == PolicyCommand::Update {
            let checker = Checker { binder: &target.binder, policies: &policies, row: &*row()?, is_read };
            checks.updated = checker.checks(command, Part::Check)?;
        }
        Ok((plan, checks))
    }

    /// The same for a MERGE, which inserts and updates some columns and may delete. It matches the rows that it may select, and
    /// fails for those among them that it may not change.
    pub fn restrict_merge(
        &mut self,
        plan: LogicalPlan,
        target: &WriteTarget,
        [inserted, updated]: [Option<Vec<usize>>; 2],
        deletes: bool,
        row: &DFSchema,
    ) -> Result<(LogicalPlan, PolicyChecks)> {
        self.binder.reads.requirements.with_use(target.used, |used| {
            (used.inserted, used.updated, used.is_deleted) = (inserted, updated, deletes);
            used.selected.get_or_insert_default();
        });
        let Some(policies) = self.binder.policies(&target.table)? else {
            return Ok((plan, PolicyChecks::default()));
        };
        let checker = |is_read| Checker { binder: &target.binder, policies: &policies, row, is_read };
        let checks = PolicyChecks {
            inserted: checker(false).checks(PolicyCommand::Insert, Part::Check)?,
            conflicting: checker(false).checks(PolicyCommand::Update, Part::Using)?,
            updated: checker(true).checks(PolicyCommand::Update, Part::Check)?,
            deleted: checker(false).checks(PolicyCommand::Delete, Part::Using)?,
        };
        Ok((self.restrict_target(plan, target, &policies, &[PolicyCommand::Select])?, checks))
    }

    fn restrict_target(
        &mut self,
        plan: LogicalPlan,
        target: &WriteTarget,
        policies: &Policies<'_>,
        commands: &[PolicyCommand],
    ) -> Result<LogicalPlan> {
        let name = self.scope.relations.first().and_then(|it| it.qualifier.as_ref());
        let mut reader =
            Analyzer { qualifiers: std::mem::take(&mut self.qualifiers), ..Analyzer::new(&target.binder) };
        let restricted = plan.transform_down(|node| match &node {
            LogicalPlan::TableScan(scan) if Some(&scan.table_name) == name => {
                let rows = reader.restricted(node, policies, commands).map_err(to_datafusion)?;
                Ok(Transformed::new(rows, true, TreeNodeRecursion::Stop))
            }
            _ => Ok(Transformed::no(node)),
        });
        self.qualifiers = reader.qualifiers;
        let restricted = restricted.map_err(from_datafusion)?;
        restricted
            .transformed
            .then_some(restricted.data)
            .ok_or_else(|| Error::internal("a change without its target"))
    }
}

/// Makes the checks of one statement.
struct Checker<'a> {
    binder: &'a Binder,
    policies: &'a Policies<'a>,
    row: &'a DFSchema,
    /// Whether the statement reads a column of its target.
    is_read: bool,
}

impl Checker<'_> {
    /// The permissive policies make one check together, and each restrictive policy makes one that names it.
    fn checks(&self, command: PolicyCommand, part: Part) -> Result<Vec<PolicyCheck>> {
        let table = self.policies.table;
        let message = |name: String| {
            let which = if part == Part::Using { " (USING expression)" } else { "" };
            format!("new row violates row-level security policy{name}{which} for table \"{}\"", table.name)
        };
        let (mut checks, mut done) = (Vec::new(), Vec::new());
        let select = self.is_read.then_some((PolicyCommand::Select, Part::Using));
        for (command, part) in std::iter::once((command, part)).chain(select) {
            let restrictive = self.policies.of(command, part, false).into_iter();
            let named =
                restrictive.map(|(policy, condition)| (format!(" \"{}\"", policy.name), vec![condition]));
            let permissive =
                self.policies.of(command, part, true).into_iter().map(|(_, condition)| condition);
            for (name, alternatives) in std::iter::once((String::new(), permissive.collect())).chain(named) {
                // A policy for ALL applies to both commands, but is checked only once.
                if done.contains(&alternatives) {
                    continue;
                }
                // The subqueries of the conditions need qualifiers that differ from the row's and from each other.
                let mut analyzer = Analyzer::over(self.binder, self.row);
                let analyze =
                    |condition: &&_| analyzer.policy_condition(table, condition, self.row, Clause::Policy);
                let condition = disjunction(alternatives.iter().map(analyze).collect::<Result<Vec<_>>>()?);
                checks.push(PolicyCheck {
                    condition: condition.unwrap_or_else(|| lit(false)),
                    message: message(name),
                });
                done.push(alternatives);
            }
        }
        Ok(checks)
    }
}
