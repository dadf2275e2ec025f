//! Gives an analysed statement the plan for the current catalog and settings: its last one, an earlier one, or a new one.

use super::bound::columns;
use super::validity::OutdatedAnalysis;
use super::{Analyzed, Plan, bind_reading, changed_result, is_same_to_client, reads_clock, same_columns};
use crate::plan_cache::statement_bytes;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use std::sync::Arc;

impl Analyzed {
    /// Returns a plan for the current catalog and settings. Fails with 0A000 if its columns differ from those described to the
    /// client.
    pub(super) fn current_plan(
        &self,
        ctx: &StatementContext<'_>,
        statement: &ast::Statement,
    ) -> Result<Arc<Plan>> {
        if let Some(plan) = self.plan.lock().as_ref()
            && plan.is_current(ctx)
        {
            return Ok(plan.clone());
        }
        if self.is_auto_parameterized {
            return Err(OutdatedAnalysis.into());
        }
        let last = self.plan.lock().clone();
        // As in PostgreSQL, literals keep their values until a change of the catalog or of search_path has the statement read again.
        let with_literals = last.clone().filter(|plan| plan.has_same_names(ctx));
        let suits = |plan: &Arc<Plan>| {
            let has_literals = match &with_literals {
                Some(source) => plan.literals_version == source.literals_version,
                None => !plan.has_older_literals,
            };
            has_literals && plan.is_current(ctx)
        };
        // A literal such as 'now' has to be read again, and a routine's plan also depends on its variables.
        if let Some(last) = last.filter(|_| ctx.variables.is_none() && !reads_clock(statement))
            && let Some(plan) = self.exchange(ctx, last, suits)
        {
            *self.plan.lock() = Some(plan.clone());
            return Ok(plan);
        }
        let declared: Vec<_> = self.params.iter().cloned().map(Some).collect();
        let literals = with_literals.as_ref().map(|plan| plan.literals);
        let (bound, _, reads) = bind_reading(ctx, statement, &declared, literals)?;
        if self.is_told
            && !same_columns(columns(&bound).as_deref(), self.columns.as_deref(), is_same_to_client)
        {
            return Err(changed_result());
        }
        let plan = Plan::new(ctx, bound, reads);
        plan.validity.lock().has_older_types = !self.params.is_empty();
        let (has_older_literals, literals) = (literals.is_some(), literals.unwrap_or(plan.literals));
        let literals_version = with_literals.map_or(plan.literals_version, |source| source.literals_version);
        let plan = Arc::new(Plan { literals, literals_version, has_older_literals, ..plan });
        *self.plan.lock() = Some(plan.clone());
        Ok(plan)
    }

    /// Whether the plan was made for the parameter types of an earlier analysis. A new statement with the same text cannot share it,
    /// because its parameters may get other types.
    pub(crate) fn has_older_types(&self) -> bool {
        self.plan.lock().as_ref().is_some_and(|plan| plan.validity.lock().has_older_types)
    }

    /// Makes [`Self::plans`] count from zero, for a new statement that takes over the plan.
    pub(crate) fn restart_counts(&self) {
        let Some(whole) = self.plan.lock().clone() else { return };
        let steps = whole.settings_first.found();
        let plan = steps.as_ref().map_or(&*whole, |steps| &steps.rest);
        if let Some(cached) = plan.bound.cached_plan() {
            cached.restart_counts();
        }
    }

    /// Sets aside a plan that is no longer current if the allowance permits, and returns an earlier one that suits.
    fn exchange(
        &self,
        ctx: &StatementContext<'_>,
        last: Arc<Plan>,
        suits: impl Fn(&Arc<Plan>) -> bool,
    ) -> Option<Arc<Plan>> {
        let mut earlier = self.earlier.lock();
        let found = earlier.find(|(plan, _)| suits(plan)).map(|(plan, _)| plan.clone());
        // After any DDL, this compares the objects of every plan, which is cheap only beside a new analysis.
        if found.is_none() {
            earlier.retain(|(plan, _)| !plan.is_outdated(ctx));
        }
        let bytes = statement_bytes(&self.parsed.sql);
        if !last.is_outdated(ctx)
            && !earlier.all().iter().any(|(plan, _)| Arc::ptr_eq(plan, &last))
            && let Ok(memory) = ctx.engine.plan_allowance().try_reserve("an earlier plan", bytes)
        {
            earlier.add((last, memory));
        }
        found
    }
}
