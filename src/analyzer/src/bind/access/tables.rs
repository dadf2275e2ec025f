//! Tables and views in a FROM clause. Every query reaches stored rows here, so this is where their privileges are recorded and
//! their policies are added. Only the relation that the statement names counts, not the partitions below it.

use super::Viewpoint;
use super::policies::Policies;
use crate::bind::analyzer::{AnalyzedQuery, Analyzer};
use crate::bind::build::alias;
use crate::bind::context::Binder;
use crate::bind::names::relations::RelationName;
use crate::bind::reads::Relation;
use crate::bind::types::params::Params;
use datafusion::common::TableReference;
use datafusion::logical_expr::LogicalPlan;
use quiver_base::{Error, Result, SqlState, TableId};
use quiver_catalog::{PolicyCommand, Table, View};
use quiver_types::from_datafusion;
use std::sync::Arc;

impl Binder {
    /// A binder for the query of a view.
    pub(in crate::bind) fn for_view(&self, view: &View) -> Binder {
        let mut binder = self.for_stored_query(view.search_path.clone(), view.reads.clone());
        binder.viewpoint.role = view.reads_as();
        binder
    }

    /// Raises 55000 if the session has forbidden views. `pg_dump` does so, because a table's owner could replace the table with a view
    /// during the dump, and have the dump's role run the view's functions.
    pub(super) fn check_view_allowed(&self, view: &View) -> Result<()> {
        if self.is_for_definition() || self.is_resolving() || !self.settings().restricts_views() {
            return Ok(());
        }
        let message = format!("access to non-system view \"{}\" is restricted", view.name);
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
    }

    /// A binder for a stored text, with the search path along which it was defined and the relations that it read then.
    pub(in crate::bind) fn for_stored_query(&self, path: Vec<String>, reads: Vec<TableId>) -> Binder {
        let mut binder = self.inside(Params::default(), path);
        binder.viewpoint = Viewpoint { is_stored_text: true, defined_reads: reads, ..binder.viewpoint };
        binder
    }

    /// An unqualified name in a view, with the schema of the relation that it meant when the view was defined. Otherwise, any
    /// role that may create a relation along the view's search path could have the view read that one.
    pub(in crate::bind) fn as_defined(&self, name: &RelationName) -> Option<RelationName> {
        let reads = &self.viewpoint.defined_reads;
        if reads.is_empty() || name.schema.is_some() {
            return None;
        }
        let schema = self.search_path.iter().find(|schema| {
            let found = self.database.schema_named(schema);
            let found = found.and_then(|schema| self.database.relation_named(schema.id, &name.name));
            found.is_some_and(|oid| reads.contains(&TableId(oid)))
        })?;
        Some(RelationName { schema: Some(schema.clone()), name: name.name.clone() })
    }
}

impl Analyzer<'_> {
    /// The visible rows of a table that the statement calls `name`, and the table's position among the requirements.
    pub(in crate::bind) fn table_rows(
        &mut self,
        table: &Arc<Table>,
        scan: LogicalPlan,
        name: &str,
    ) -> Result<(LogicalPlan, usize)> {
        let relation = Relation::Table(table.clone());
        if !table.is_populated() && !self.binder.is_for_definition() {
            let message = format!("materialized view \"{}\" has not been populated", table.name);
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        let is_locked = self.scope.locked.of(Some(name)).is_some();
        let used = self.read(relation, is_locked);
        let Some(policies) = self.binder.policies(table)? else { return Ok((scan, used)) };
        let commands = [PolicyCommand::Update, PolicyCommand::Select];
        Ok((self.restricted(scan, &policies, &commands[usize::from(!is_locked)..])?, used))
    }

    /// The rows of a view that the statement calls `name`, and the view's position among the requirements.
    pub(in crate::bind) fn view_rows(
        &mut self,
        view: &Arc<View>,
        qualifier: TableReference,
        name: &str,
    ) -> Result<(AnalyzedQuery, usize)> {
        self.binder.check_view_allowed(view)?;
        let locked = self.scope.locked.within(Some(name));
        let used = self.read(Relation::View(view.clone()), locked.of(None).is_some());
        let mut rows = self.view(view, &locked)?;
        rows.plan = self.keeping_effects(rows.plan)?;
        self.adopt_scans();
        if view.options.security_barrier != Some(true) {
            return Ok((AnalyzedQuery { plan: alias(rows.plan, qualifier)?, ..rows }, used));
        }
        self.binder.reads.requirements.note_barrier_view();
        let plan = quiver_exec::behind_barrier(rows.plan, qualifier).map_err(from_datafusion)?;
        Ok((AnalyzedQuery { plan, ..rows }, used))
    }

    fn read(&self, relation: Relation, is_locked: bool) -> usize {
        let at = self.binder.use_relation(relation);
        self.binder.reads.requirements.with_use(at, |used| {
            (used.selected, used.updated) = (Some(Vec::new()), is_locked.then(Vec::new));
        });
        at
    }

    /// A scan without the rows that the policies of any of these commands hide.
    pub(super) fn restricted(
        &mut self,
        scan: LogicalPlan,
        policies: &Policies<'_>,
        commands: &[PolicyCommand],
    ) -> Result<LogicalPlan> {
        let LogicalPlan::TableScan(scan) = scan else {
            return Err(Error::internal("a table without a scan"));
        };
        let filter = self.policy_filter(policies, commands, &scan.projected_schema)?;
        quiver_exec::with_policy(scan, filter).map_err(from_datafusion)
    }
}
