//! Finds the domain checks for the fields of a `record` variable, which has the type of the last row that was assigned to it.
//!
//! The type of a query's rows has only base types. All values that come from one statement share the allocation of that type,
//! so its address leads to the domains of the statement's columns.

use super::lockstep::check_effect;
use quiver_analyzer::bind::{Binder, DomainChecks};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Result, SqlType};
use std::sync::{Arc, Weak};

/// The limit for the compiled checks of a routine, whose dynamic SQL can have any number of row types.
const CHECKS_MAX: usize = 32;

/// The domain of each of the first columns of a query.
type Domains = Vec<Option<u32>>;

/// The checks of a row's fields, if it has any.
type Checks = Option<Arc<DomainChecks>>;

/// The domains in the rows that a routine has read.
#[derive(Default)]
pub(super) struct RecordChecks {
    /// The row types of the queries that have a column of a domain.
    queries: Vec<(Weak<SqlType>, Domains)>,
    compiled: Vec<(Arc<SqlType>, Domains, Checks)>,
}

impl RecordChecks {
    /// Notes the domains of a statement that has just been analysed, or from whose cursor a row is fetched.
    pub(super) fn note(&mut self, row_type: &Arc<SqlType>, domains: Domains) {
        if !domains.is_empty() {
            self.queries
                .retain(|(ty, _)| ty.strong_count() > 0 && !std::ptr::eq(ty.as_ptr(), Arc::as_ptr(row_type)));
            self.queries.push((Arc::downgrade(row_type), domains));
        }
    }

    /// The checks for the fields of a record of this type.
    pub(super) fn of(&mut self, ty: &Arc<SqlType>, ctx: &StatementContext<'_>) -> Result<Checks> {
        if ctx.txn.database().domains.is_empty() {
            return Ok(None);
        }
        let query = self.queries.iter().find(|(known, _)| std::ptr::eq(known.as_ptr(), Arc::as_ptr(ty)));
        let domains: Domains = query.map(|(_, domains)| domains.clone()).unwrap_or_default();
        // Calls that run together share one type after a branch, even if their rows came from different queries.
        check_effect(ctx, || {
            self.queries
                .iter()
                .any(|(known, other)| *other != domains && known.upgrade().as_ref() == Some(ty))
        })?;
        if let Some((_, _, checks)) = self.compiled.iter().find(|it| it.0 == *ty && it.1 == domains) {
            return Ok(checks.clone());
        }
        let binder = Binder::new(ctx, &[]).calling_through(ctx.calls.site.clone());
        let checks = DomainChecks::of_record(&binder, ty, &domains)?.map(Arc::new);
        if self.compiled.len() == CHECKS_MAX {
            self.compiled.clear();
        }
        self.compiled.push((ty.clone(), domains, checks.clone()));
        Ok(checks)
    }
}
