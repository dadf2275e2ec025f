//! `quiver.plan_cache`: the statements whose plans sessions have cached, and how often these were reused. The view is not listed
//! in `pg_class`, because PostgreSQL does not have it.

use crate::context::CatalogContext;
use crate::context::rows::{Cell, Rows};
use crate::definitions::shared::sees_statements_of;
use quiver_base::SqlType;
use quiver_types::catalog::FixedColumn;
use std::sync::LazyLock;

/// The columns of quiver.plan_cache.
pub(crate) static PLAN_CACHE: LazyLock<Vec<FixedColumn>> = LazyLock::new(|| {
    let column = |(name, ty): (&str, SqlType)| FixedColumn { name: name.to_owned(), ty };
    [
        ("pid", SqlType::Int4),
        ("usename", SqlType::Name),
        // NULL for a statement that was not prepared.
        ("name", SqlType::Text),
        ("statement", SqlType::Text),
        // The executions that used the cached plan, and those that were planned anew.
        ("hits", SqlType::Int8),
        ("misses", SqlType::Int8),
    ]
    .map(column)
    .into()
});

/// The rows of quiver.plan_cache: statements of all sessions, with their texts for users who may see them.
pub(crate) fn plan_cache(context: &CatalogContext, rows: &mut Rows<'_>) {
    let Some(backends) = context.session.backends.upgrade() else { return };
    let access = context.access();
    let count = |runs: u64| Cell::from(i64::try_from(runs).unwrap_or(i64::MAX));
    for session in backends.list() {
        let sees = sees_statements_of(&access, context, session.role);
        for plan in session.listed_plans() {
            let hidden = || "<insufficient privilege>".to_owned();
            rows.push([
                ("pid", session.pid.into()),
                ("usename", session.user.as_str().into()),
                ("name", plan.name.filter(|_| sees).into()),
                ("statement", if sees { plan.statement } else { hidden() }.into()),
                ("hits", count(plan.counts.kept)),
                ("misses", count(plan.counts.made)),
            ]);
        }
    }
}
