//! Records in tables, views and domains which functions their definitions call. Locks, `pg_depend` and reads of the past use these
//! records, because they cannot analyse a definition.

use super::altered::words;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_catalog::{CatalogEdit, Domain, RoutineCall, Table, View};
use quiver_pg_catalog::dependencies::Object;
use quiver_pg_catalog::dependencies::{Dependent, Holder};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The calls of an entry, whose record has so far been `earlier`.
fn calls(ctx: &StatementContext<'_>, holder: Holder<'_>, earlier: &[RoutineCall]) -> Vec<RoutineCall> {
    let (database, mut calls) = (ctx.txn.database(), BTreeSet::new());
    if database.routines.is_empty() {
        return Vec::new();
    }
    for (at, (dependent, sql)) in holder.texts().into_iter().enumerate() {
        let caller = match dependent {
            Dependent::Default(_, column) | Dependent::Column(_, column) => column.0.into(),
            Dependent::View(id) => id.0,
            Dependent::Policy(_, oid)
            | Dependent::Trigger(_, oid)
            | Dependent::Check(_, oid)
            | Dependent::DomainCheck(_, oid)
            | Dependent::Domain(oid) => oid,
            _ => continue,
        };
        // A stored call has its schema, and a name that is not a plain word has quotes.
        let is_function = |word: &str| database.routines.named(word).next().is_some();
        let has_earlier = earlier.iter().any(|it| it.caller == caller);
        if !has_earlier
            && !(sql.contains('.')
                && (sql.contains('"') || sql.contains('$') || words(&sql.to_lowercase()).any(is_function)))
        {
            continue;
        }
        let Ok(resolved) = Binder::new(ctx, &[]).resolve(&holder.site(&database, dependent, at), sql) else {
            // The analysis can fail in the middle of a statement that renames something. The earlier record stands then.
            calls.extend(
                earlier
                    .iter()
                    .filter(|it| it.caller == caller && database.routines.get(it.routine).is_some()),
            );
            continue;
        };
        calls.extend(resolved.needs().into_iter().filter_map(|object| match object {
            Object::Routine(routine) => Some(RoutineCall { caller, routine }),
            _ => None,
        }));
    }
    calls.into_iter().collect()
}

/// A table that is about to be stored, with its calls.
pub(in crate::ddl) fn with_calls(ctx: &StatementContext<'_>, table: Table) -> Arc<Table> {
    let mut table = Arc::new(table);
    let calls = calls(ctx, Holder::Table(&table), &table.calls);
    Arc::make_mut(&mut table).calls = calls;
    table
}

/// The calls of a view's query and of its triggers' conditions.
pub(in crate::ddl) fn calls_of_view(ctx: &StatementContext<'_>, view: &View) -> Vec<RoutineCall> {
    calls(ctx, Holder::View(&Arc::new(view.clone())), &view.calls)
}

/// The edits that update the calls of the views and domains that the current statement has changed.
pub(super) fn renew(ctx: &StatementContext<'_>) -> Vec<CatalogEdit> {
    let now = ctx.txn.database();
    let renewed = |edit: &CatalogEdit| match edit {
        CatalogEdit::PutView(_, view) => {
            let view = now.views.get(&view.id)?;
            let calls = calls(ctx, Holder::View(view), &view.calls);
            (calls != view.calls)
                .then(|| CatalogEdit::PutView(now.id, Arc::new(View { calls, ..View::clone(view) })))
        }
        CatalogEdit::PutDomain(_, domain) => {
            let domain = now.domains.get(&domain.oid)?;
            let calls = calls(ctx, Holder::Domain(domain), &domain.calls);
            (calls != domain.calls)
                .then(|| CatalogEdit::PutDomain(now.id, Arc::new(Domain { calls, ..Domain::clone(domain) })))
        }
        _ => None,
    };
    ctx.txn.statement_edits().iter().filter_map(renewed).collect()
}
