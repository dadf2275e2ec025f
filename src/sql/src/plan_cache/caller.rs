//! The statement for which a cached query runs, and the rows that the query sees.

use quiver_analyzer::bind::{Binder, LateBinder, cast_style};
use quiver_analyzer::context::{ExplainedPlan, StatementContext};
use quiver_exec::{Engine, QueryContext};
use quiver_settings::Settings;
use quiver_types::CastStyle;
use std::borrow::Cow;
use std::sync::Arc;

/// Supplies what a query needs of its statement. A cached plan needs little of it, so nothing is prepared in advance.
#[derive(Clone, Copy)]
pub(crate) enum Caller<'a, 'c> {
    /// The query sees what the statement sees now.
    Statement(&'a StatementContext<'c>),
    /// The query sees what the statement saw when it made the binder. `EXPLAIN ANALYZE` may ask for its plan.
    Earlier(&'a LateBinder, Option<&'a ExplainedPlan>),
}

impl<'a> Caller<'a, '_> {
    pub(super) fn settings(self) -> &'a Settings {
        match self {
            Caller::Statement(ctx) => ctx.settings,
            Caller::Earlier(binder, _) => binder.settings(),
        }
    }

    pub(super) fn engine(self) -> &'a Engine {
        match self {
            Caller::Statement(ctx) => ctx.engine,
            Caller::Earlier(binder, _) => binder.engine(),
        }
    }

    pub(super) fn style(self) -> Cow<'a, CastStyle> {
        match self {
            Caller::Statement(ctx) => Cow::Owned(cast_style(ctx)),
            Caller::Earlier(binder, _) => Cow::Borrowed(binder.style()),
        }
    }

    pub(super) fn query_context(self) -> Arc<QueryContext> {
        match self {
            Caller::Statement(ctx) => Arc::new(Binder::query_context(ctx, Binder::view_of(ctx))),
            Caller::Earlier(binder, _) => binder.query_context().clone(),
        }
    }

    pub(super) fn binder(self) -> Cow<'a, Binder> {
        match self {
            Caller::Statement(ctx) => Cow::Owned(Binder::new(ctx, &[])),
            Caller::Earlier(binder, _) => Cow::Borrowed(binder.get()),
        }
    }

    /// Whether the query belongs to DECLARE.
    pub(super) fn is_cursor(self) -> bool {
        matches!(self, Caller::Statement(ctx) if ctx.extensions.is_cursor)
    }

    /// The place for the plan, if `EXPLAIN ANALYZE` wants to show it.
    pub(super) fn explained(self) -> Option<&'a ExplainedPlan> {
        match self {
            Caller::Statement(ctx) => ctx.explained.as_ref(),
            Caller::Earlier(_, explained) => explained,
        }
    }
}
