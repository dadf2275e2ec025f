//! Chooses the policies of a table that apply to a role and a command, and analyses their conditions.

use super::Viewpoint;
use crate::bind::analyzer::Analyzer;
use crate::bind::build::replace;
use crate::bind::clause::Clause;
use crate::bind::context::Binder;
use crate::bind::expressions::subquery_forms::in_condition;
use crate::bind::names::scope::{Relation, Source, Visible};
use crate::bind::types::params::Params;
use datafusion::common::DFSchema;
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{Access, Policy, PolicyCommand, PolicyCondition, Table};
use quiver_parser::parse_expression;
use std::sync::Arc;

/// The positions of the table's policies that name the role; `None` if row-level security does not restrict the role.
pub(super) fn applicable(table: &Table, access: &Access) -> Option<Vec<usize>> {
    let policies = table.row_security.policies.iter().enumerate();
    let named =
        policies.filter(|(_, policy)| policy.roles.iter().any(|role| access.has_privileges_of(*role)));
    access.is_restricted_on(table).then(|| named.map(|(at, _)| at).collect())
}

/// The policies of a table that apply to a role.
pub(super) struct Policies<'a> {
    pub(super) table: &'a Arc<Table>,
    positions: Vec<usize>,
}

/// Which condition of a policy is meant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Using,
    /// WITH CHECK, or USING if the policy has none.
    Check,
}

impl<'a> Policies<'a> {
    /// The permissive or the restrictive policies of a command, each with its condition. A policy without that condition is left
    /// out.
    pub(super) fn of(
        &self,
        command: PolicyCommand,
        part: Part,
        permissive: bool,
    ) -> Vec<(&'a Policy, &'a PolicyCondition)> {
        let all = self.positions.iter().map(|at| &self.table.row_security.policies[*at]);
        all.filter(|policy| {
            policy.permissive == permissive && [PolicyCommand::All, command].contains(&policy.command)
        })
        .filter_map(|policy| {
            let check = policy.check.as_ref().filter(|_| part == Part::Check);
            Some((policy, check.or(policy.using.as_ref())?))
        })
        .collect()
    }
}

impl Binder {
    /// The policies that restrict a table here; `None` if all rows may be seen and written.
    pub(super) fn policies<'a>(&self, table: &'a Arc<Table>) -> Result<Option<Policies<'a>>> {
        if !table.row_security.enabled || self.viewpoint.is_definition {
            return Ok(None);
        }
        let reader = self.reader();
        // FORCE must hide no row from the worker, and the owner could turn it off anyway.
        if self.system.session.embedded_table.get() == Some(&table.id)
            && reader.has_privileges_of(table.owner)
        {
            return Ok(None);
        }
        let positions = applicable(table, &reader);
        self.reads.requirements.note_policies(table, self.viewpoint.role, positions.clone());
        if positions.is_some() && !self.settings().is_on("row_security") {
            let message =
                format!("query would be affected by row-level security policy for table \"{}\"", table.name);
            let error = Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message);
            return Err(match reader.has_privileges_of(table.owner) {
                true => error.with_hint("To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY."),
                false => error,
            });
        }
        if positions.is_some() {
            reader.catalog().check_policies_decidable(table)?;
        }
        Ok(positions.map(|positions| Policies { table, positions }))
    }

    /// A binder for a condition that the catalog stores, in which all names are qualified.
    pub(super) fn for_stored_condition(&self) -> Binder {
        let mut binder = self.inside(Params::default(), Vec::new());
        binder.viewpoint = Viewpoint { is_stored_text: true, ..binder.viewpoint };
        binder
    }
}

impl<'a> Analyzer<'a> {
    /// Puts the row of a policy's table in scope. `row` has its columns under the qualifier by which the plan knows them.
    pub(super) fn with_row_of(mut self, table: &Arc<Table>, row: &DFSchema) -> Analyzer<'a> {
        let qualifier = row.iter().next().and_then(|(qualifier, _)| qualifier.cloned());
        let relation = Relation::new(
            Some(table.name.clone()),
            qualifier,
            row.fields().clone(),
            Source::Table(table.clone()),
        );
        self.scope.relations.push(Relation { has_alias: false, ..relation });
        self.scope.visible = Visible::of(0);
        self
    }

    /// Analyses one condition over a row of its table, as a filter if `clause` is WHERE, and otherwise as a value.
    pub(super) fn policy_condition(
        &mut self,
        table: &Arc<Table>,
        condition: &PolicyCondition,
        row: &DFSchema,
        clause: Clause,
    ) -> Result<Expr> {
        let mut binder = self.binder.for_stored_condition();
        let has_subquery = condition.reads.iter().any(|(_, column)| column.0 == 0);
        if has_subquery && binder.viewpoint.within_policies.contains(&table.id) {
            let message = format!("infinite recursion detected in policy for relation \"{}\"", table.name);
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        binder.viewpoint.within_policies.push(table.id);
        let written = parse_expression(&condition.sql)?;
        let qualifiers = std::mem::take(&mut self.qualifiers);
        let mut inside =
            Analyzer { qualifiers, is_stored: true, ..Analyzer::new(&binder) }.with_row_of(table, row);
        let analyzed = match clause {
            Clause::Where => inside.filter_condition(&written, clause),
            _ => inside.in_clause(clause, |this| this.boolean(&written, "POLICY")),
        };
        self.qualifiers = inside.qualifiers;
        let mut analyzed = analyzed?;
        replace(&mut analyzed, value_of_trivial_subquery)?;
        Ok(analyzed)
    }

    /// The filter for the rows that pass the USING conditions of all these commands.
    pub(super) fn policy_filter(
        &mut self,
        policies: &Policies<'_>,
        commands: &[PolicyCommand],
        row: &DFSchema,
    ) -> Result<Expr> {
        let (mut all, mut done, mut admits_none) = (Vec::new(), Vec::new(), false);
        for command in commands {
            let permissive = policies.of(*command, Part::Using, true);
            if permissive.is_empty() {
                // The policies of the other commands still need their privileges.
                admits_none = true;
                continue;
            }
            let restrictive = policies.of(*command, Part::Using, false).into_iter().map(|one| vec![one]);
            for alternatives in restrictive.chain([permissive]) {
                // A policy for ALL applies to each command, but is added only once.
                let ids: Vec<u32> = alternatives.iter().map(|(policy, _)| policy.id).collect();
                if done.contains(&ids) {
                    continue;
                }
                done.push(ids);
                let analyze =
                    |(_, condition)| self.policy_condition(policies.table, condition, row, Clause::Where);
                all.extend(disjunction(alternatives.into_iter().map(analyze).collect::<Result<Vec<_>>>()?));
            }
        }
        in_condition(conjunction(all).filter(|_| !admits_none).unwrap_or_else(|| lit(false)), row)
    }
}

/// The value of a subquery such as `(SELECT current_setting('app.tenant'))`. Policies for PostgreSQL are written so to have the
/// call made only once. Without the subquery, a scan can evaluate the condition.
fn value_of_trivial_subquery(expr: &Expr) -> Option<Expr> {
    let Expr::ScalarSubquery(subquery) = expr else { return None };
    let LogicalPlan::Projection(list) = subquery.subquery.as_ref() else { return None };
    let is_one_row = matches!(list.input.as_ref(), LogicalPlan::EmptyRelation(row) if row.produce_one_row);
    let value = list.expr.first().filter(|value| is_one_row && !value.is_volatile());
    value.filter(|_| subquery.outer_ref_columns.is_empty()).map(|value| value.clone().unalias())
}
