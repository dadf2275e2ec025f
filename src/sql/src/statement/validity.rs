//! Decides whether a bound statement is still what binding would give, and whether the current role may run it. Both answers are
//! remembered, so that an execution costs two comparisons as long as neither the catalog nor a setting has changed.

use super::Plan;
use crate::plan_cache::Reuse;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, MemoryBudget, Result};
use quiver_catalog::Definitions;
use std::sync::Arc;

/// The state of the session in which a plan was last found to be current.
#[derive(Debug)]
pub(super) struct Validity {
    definitions: Definitions,
    settings_version: u64,
    role: u32,
    /// Whether the privileges have been checked for this role and these definitions.
    is_authorized: bool,
    /// The plan's functions reserve from this budget. A session gets another one when a memory quota changes.
    memory: Arc<MemoryBudget>,
    /// Whether the plan was bound with the parameter types of an earlier analysis.
    pub(super) has_older_types: bool,
}

impl Validity {
    /// Creates the state for a newly bound plan.
    pub(super) fn new(ctx: &StatementContext<'_>) -> Validity {
        let (definitions, settings_version) = (ctx.txn.catalog().definitions, ctx.settings.version());
        let (role, memory) = (ctx.current_role(), ctx.memory.clone());
        Validity { definitions, settings_version, role, is_authorized: false, memory, has_older_types: false }
    }
}

impl Plan {
    /// Whether binding the statement again would give the same plan.
    pub(super) fn is_current(&self, ctx: &StatementContext<'_>) -> bool {
        let now = (ctx.txn.catalog().definitions, ctx.settings.version());
        let known = self.validity.lock();
        if !Arc::ptr_eq(&known.memory, ctx.memory) || self.reads.has_snapshot() {
            return false;
        }
        if (known.definitions, known.settings_version) == now {
            return true;
        }
        drop(known);
        let is_current = ctx.settings.has_style(&self.style)
            && (!self.reads.requirements.has_policies() || ctx.settings.is_on("row_security"))
            && (!self.reads.requirements.has_views() || !ctx.settings.restricts_views())
            && self.has_same_names(ctx);
        if is_current {
            self.validity.lock().settings_version = now.1;
        }
        is_current
    }

    /// Whether the plan's names still resolve to the same objects, and the same policies apply.
    pub(super) fn has_same_names(&self, ctx: &StatementContext<'_>) -> bool {
        if !self.has_search_path(ctx) {
            return false;
        }
        let (definitions, role) = (ctx.txn.catalog().definitions, ctx.current_role());
        let mut known = self.validity.lock();
        if (known.definitions, known.role) == (definitions, role) {
            return true;
        }
        let holds = self.has_same_objects(ctx) && self.reads.requirements.suit(&ctx.txn.access(role));
        if holds {
            // No version of the settings has been compared with this role yet.
            known.settings_version = u64::MAX;
            known.definitions = definitions;
            known.role = role;
            known.is_authorized = false;
        }
        holds
    }

    /// Whether the plan is of no use under any role and any settings, because the catalog or the session's budget has changed.
    pub(super) fn is_outdated(&self, ctx: &StatementContext<'_>) -> bool {
        let known = self.validity.lock();
        !Arc::ptr_eq(&known.memory, ctx.memory)
            || self.reads.has_snapshot()
            || known.definitions != ctx.txn.catalog().definitions && !self.has_same_objects(ctx)
    }

    /// Whether the plan depends only on the objects that it has looked up, and these are unchanged.
    fn has_same_objects(&self, ctx: &StatementContext<'_>) -> bool {
        self.bound.reuse() == Reuse::UntilItsObjectsChange
            && self.reads.hold(&self.database, &ctx.txn.database())
    }

    /// Schemas that do not exist are ignored, because the default path has one with the name of the current role.
    fn has_search_path(&self, ctx: &StatementContext<'_>) -> bool {
        ctx.settings.has_search_path(&self.search_path) || {
            let (database, path) = (ctx.txn.database(), ctx.settings.search_path());
            let exists = |name: &&String| database.schema_named(name).is_some();
            path.iter().filter(exists).eq(self.search_path.iter().filter(exists))
        }
    }

    /// Raises 42501 unless the current role may run the plan, which has to be current.
    pub(super) fn authorize(&self, ctx: &StatementContext<'_>) -> Result<()> {
        let mut known = self.validity.lock();
        if !known.is_authorized {
            self.reads.requirements.check(&ctx.txn.access(known.role))?;
            known.is_authorized = true;
        }
        Ok(())
    }
}

/// An auto-parameterised statement has found its analysis outdated before it began to run. The session then runs the original text.
#[derive(Debug)]
pub(crate) struct OutdatedAnalysis;

impl OutdatedAnalysis {
    pub(crate) fn is_cause_of(error: &Error) -> bool {
        std::error::Error::source(error).is_some_and(|it| it.is::<Self>())
    }
}

impl From<OutdatedAnalysis> for Error {
    fn from(cause: OutdatedAnalysis) -> Error {
        Error::internal(cause.to_string()).with_source(cause)
    }
}

impl std::fmt::Display for OutdatedAnalysis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the catalog has changed since the statement was analysed")
    }
}

impl std::error::Error for OutdatedAnalysis {}
