//! Records in tables, views and domains which routines their stored expressions call.

use super::calls::visit_calls;
use crate::ddl::alter_view::query_of;
use crate::ddl::trigger::bind_condition;
use crate::dml::row_condition;
use datafusion::sql::sqlparser::ast::{ObjectName, VisitMut};
use quiver_analyzer::bind::{Binder, DomainChecks};
use quiver_analyzer::context::StatementContext;
use quiver_base::Result;
use quiver_catalog::live_columns;
use quiver_cluster::{CatalogEdit, ConstraintKind, Domain, RoutineCall, Table, View};
use quiver_parser::{folded, idents, parse_expression};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The names of the calls in a parsed definition.
pub(super) fn called_names(tree: Result<impl VisitMut>) -> Vec<ObjectName> {
    let mut names = Vec::new();
    visit_calls(&mut tree.ok(), |name| names.push(name.clone()));
    names
}

/// Collects the calls of one object.
struct Recorder<'a, 'c> {
    ctx: &'a StatementContext<'c>,
    earlier: &'a [RoutineCall],
    calls: BTreeSet<RoutineCall>,
}

impl<'a, 'c> Recorder<'a, 'c> {
    fn run(
        ctx: &'a StatementContext<'c>,
        earlier: &'a [RoutineCall],
        add: impl FnOnce(&mut Self),
    ) -> Vec<RoutineCall> {
        let mut recorder = Recorder { ctx, earlier, calls: BTreeSet::new() };
        if !ctx.txn.database().routines.is_empty() {
            add(&mut recorder);
        }
        recorder.calls.into_iter().collect()
    }

    /// `bind` analyses the definition, which chooses among overloads. It also meets the calls within views and inlined functions,
    /// but those belong to other objects.
    fn add<T>(&mut self, caller: u32, tree: Result<impl VisitMut>, bind: impl FnOnce(&Binder) -> T) {
        let database = self.ctx.txn.database();
        let mut names: BTreeSet<String> =
            called_names(tree).iter().filter_map(|it| Some(folded(idents(it).last()?))).collect();
        names.retain(|name| database.routines.named(name).next().is_some());
        if names.is_empty() {
            return;
        }
        let binder = Binder::new(self.ctx, &[]).for_definition();
        bind(&binder);
        for name in &names {
            // The analysis can fail in the middle of a statement that renames several things. The earlier choice stands then.
            let is_resolved = binder.reads.calls(|it| it.name == *name);
            let overloads = database.routines.named(name).map(|it| RoutineCall { caller, routine: it.oid });
            self.calls.extend(overloads.filter(|call| match is_resolved {
                true => binder.reads.calls(|it| it.oid == call.routine),
                false => self.earlier.contains(call),
            }));
        }
    }

    fn add_triggers(&mut self, table: &Arc<Table>) {
        for trigger in &table.triggers {
            if let Some(sql) = &trigger.condition {
                self.add(trigger.oid, parse_expression(sql), |binder| {
                    bind_condition(binder, table, &parse_expression(sql)?)
                });
            }
        }
    }
}

/// A table that is about to be stored, with its calls.
pub(in crate::ddl) fn with_calls(ctx: &StatementContext<'_>, table: Table) -> Arc<Table> {
    let mut table = Arc::new(table);
    let calls = Recorder::run(ctx, &table.calls, |recorder| {
        let columns = live_columns(&table).into_iter().filter_map(|it| {
            Some((u32::from(it.id.0), it.generated.as_ref().or(it.default.as_ref().map(|it| &it.sql))?))
        });
        let checks = table.constraints.iter().filter_map(|it| match &it.kind {
            ConstraintKind::Check { sql, .. } => Some((it.id, sql)),
            _ => None,
        });
        for (caller, sql) in columns.chain(checks) {
            recorder.add(caller, parse_expression(sql), |binder| row_condition(binder, &table, sql));
        }
        for policy in &table.row_security.policies {
            for it in policy.conditions() {
                recorder
                    .add(policy.id, parse_expression(&it.sql), |binder| binder.still_resolves(&table, it));
            }
        }
        recorder.add_triggers(&table);
    });
    Arc::make_mut(&mut table).calls = calls;
    table
}

/// The calls of a view's query and of its triggers' conditions.
pub(in crate::ddl) fn calls_of_view(ctx: &StatementContext<'_>, view: &View) -> Vec<RoutineCall> {
    Recorder::run(ctx, &view.calls, |recorder| {
        recorder.add(view.id.0, query_of(view), |binder| binder.view_columns(&Arc::new(view.clone())));
        recorder.add_triggers(&Arc::new(view.as_table()));
    })
}

fn calls_of_domain(ctx: &StatementContext<'_>, domain: &Arc<Domain>) -> Vec<RoutineCall> {
    Recorder::run(ctx, &domain.calls, |recorder| {
        let default = domain.default.iter().map(|sql| (domain.oid, format!("({sql}) IS NULL")));
        for (caller, sql) in default.chain(domain.checks.iter().map(|it| (it.id, it.sql.clone()))) {
            recorder
                .add(caller, parse_expression(&sql), |binder| DomainChecks::validate(binder, domain, &sql));
        }
    })
}

/// The edits that update the calls of the views and domains that the current statement has changed.
pub(super) fn renew_calls(ctx: &StatementContext<'_>) -> Vec<CatalogEdit> {
    let now = ctx.txn.database();
    let renewed = |edit: &CatalogEdit| match edit {
        CatalogEdit::PutView(_, view) => {
            let view = now.views.get(&view.id)?;
            let calls = calls_of_view(ctx, view);
            (calls != view.calls)
                .then(|| CatalogEdit::PutView(now.id, Arc::new(View { calls, ..View::clone(view) })))
        }
        CatalogEdit::PutDomain(_, domain) => {
            let domain = now.domains.get(&domain.oid)?;
            let calls = calls_of_domain(ctx, domain);
            (calls != domain.calls)
                .then(|| CatalogEdit::PutDomain(now.id, Arc::new(Domain { calls, ..Domain::clone(domain) })))
        }
        _ => None,
    };
    ctx.txn.statement_edits().iter().filter_map(renewed).collect()
}
