//! What a DDL statement does to routines and triggers that depend on its objects, and to the objects that call a routine. They go with a
//! dropped object under CASCADE, and otherwise make the statement fail. A stored expression is analysed to learn which routines it calls.

use super::alter::drop_comments;
use super::create::put;
use super::drop::depends;
use super::foreign_key::cascades;
use super::trigger::bind_condition;
use crate::dml::row_condition;
use datafusion::sql::sqlparser::ast::{self, Ident, ObjectName, TableFactor, VisitMut, VisitorMut};
use quiver_analyzer::bind::{Binder, catalog_context, relation_name, type_of_routine};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{live_columns, routine_signature};
use quiver_cluster::{
    CatalogEdit, ConstraintKind, Database, FIRST_USER_OID, Routine, Table, Trigger, TriggerEvent,
};
use quiver_functions::quote_ident;
use quiver_parser::ddl::{Ddl, RoutineStatement, TableAction};
use quiver_parser::{folded, parse_expression, text_of};
use quiver_types::catalog::is_function;
use quiver_types::oids::type_oid;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

fn ident(name: &str) -> Ident {
    if quote_ident(name) == name { Ident::new(name) } else { Ident::with_quote('"', name) }
}

/// Gives the calls of user-defined functions in a tree that is about to be stored their schemas. Returns whether there are any.
pub(super) fn qualify_calls(ctx: &StatementContext<'_>, tree: &mut impl VisitMut) -> bool {
    struct Calls<F>(F);
    impl<F: FnMut(&mut ObjectName)> VisitorMut for Calls<F> {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<()> {
            if let ast::Expr::Function(call @ ast::Function { args: ast::FunctionArguments::List(_), .. }) =
                expr
            {
                self.0(&mut call.name);
            }
            ControlFlow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } =
                factor
            {
                self.0(name);
            }
            ControlFlow::Continue(())
        }
    }
    let (database, path, mut has_any) = (ctx.txn.database(), ctx.settings.search_path(), false);
    let _ = tree.visit(&mut Calls(|written: &mut ObjectName| {
        let Ok(name) = relation_name(written, &database.name) else { return };
        let path =
            if name.schema.is_some() || is_function(&name.name) || quiver_parser::is_call_syntax(written) {
                name.schema.as_slice()
            } else {
                &path
            };
        let mut schemas = path
            .iter()
            .filter_map(|it| database.schema_named(it))
            .filter(|it| name.schema.is_some() || it.id != quiver_cluster::TEMPORARY_SCHEMA);
        if let Some(schema) =
            schemas.find(|schema| database.routines.named(&name.name).any(|it| it.schema == schema.id))
        {
            (*written, has_any) = (vec![ident(&schema.name), ident(&name.name)].into(), true);
        }
    }));
    has_any
}

/// Follows a statement that has just run. `before` is the database as the statement found it.
pub(super) async fn follow_changes(
    ctx: &mut StatementContext<'_>,
    statement: &Ddl,
    before: &Arc<Database>,
) -> Result<()> {
    if before.routines.is_empty() {
        return Ok(());
    }
    let cascade = match statement {
        Ddl::Drop(drop) => drop.cascade,
        Ddl::DropOwned { cascade, .. } | Ddl::Routine(RoutineStatement::Drop { cascade, .. }) => *cascade,
        Ddl::AlterRelation(alter) => {
            alter.actions.iter().any(|it| matches!(it, TableAction::DropColumn { cascade: true, .. }))
        }
        _ => false,
    };
    let mut dropped = Vec::new();
    // A dropped routine can take a view with it, and that another routine which returns the view's rows.
    loop {
        let mut change = Change {
            ctx,
            before,
            now: ctx.txn.database(),
            cascade,
            edits: Vec::new(),
            dropped: &mut dropped,
        };
        change.follow_routines()?;
        let edits = change.edits;
        if edits.is_empty() {
            break;
        }
        ctx.txn.edit(edits).await?;
    }
    let mut change =
        Change { ctx, before, now: ctx.txn.database(), cascade, edits: Vec::new(), dropped: &mut dropped };
    change.follow_tables()?;
    let edits = change.edits;
    if !dropped.is_empty() {
        ctx.notices.push(cascades(dropped));
    }
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

struct Change<'a, 'c> {
    ctx: &'a StatementContext<'c>,
    before: &'a Arc<Database>,
    now: Arc<Database>,
    cascade: bool,
    edits: Vec<CatalogEdit>,
    dropped: &'a mut Vec<String>,
}

/// Removes the items for which a test is true.
fn remove<T>(items: &mut Vec<T>, mut is_lost: impl FnMut(&T) -> Result<bool>) -> Result<()> {
    for item in std::mem::take(items) {
        if !is_lost(&item)? {
            items.push(item);
        }
    }
    Ok(())
}

impl Change<'_, '_> {
    fn describe(&self, routine: &Routine) -> String {
        let mut context = catalog_context(self.ctx);
        Arc::make_mut(&mut context).database = self.before.clone();
        format!("function {}", routine_signature(&context, routine))
    }

    /// Notes that an object goes because another one is gone; 2BP01 without CASCADE.
    fn lose(&mut self, (oid, dependent): (u32, String), needed: &str) -> Result<()> {
        if !self.cascade {
            return Err(depends(needed).with_detail(format!("{dependent} depends on {needed}")));
        }
        self.edits.extend(drop_comments(self.ctx, oid));
        self.dropped.push(dependent);
        Ok(())
    }

    fn follow_routines(&mut self) -> Result<()> {
        let (before, now) = (self.before, self.now.clone());
        let mut changed = Vec::new();
        for old in before.routines.iter() {
            let Some(new) = now.routines.get(old.oid) else {
                self.edits.extend(drop_comments(self.ctx, old.oid));
                changed.push(old.clone());
                continue;
            };
            let [old_schema, new_schema] = [(before, old), (&now, new)]
                .map(|(database, it)| database.schemas.get(&it.schema).map(|it| it.name.as_str()));
            let lost_type =
                new.types().find(|ty| *ty >= FIRST_USER_OID && type_of_routine(&now, *ty).is_none());
            let needed = match lost_type {
                _ if new_schema.is_none() => format!("schema {}", old_schema.unwrap_or_default()),
                Some(ty) => {
                    let relation = quiver_types::oids::relation_of_row_type(ty)
                        .filter(|_| !before.composites.contains_key(&(ty & !1)))
                        .map(|(id, _)| quiver_cluster::Securable::Relation(quiver_base::TableId(id)));
                    let object =
                        before.protected(relation.unwrap_or(quiver_cluster::Securable::Type(ty & !1)));
                    object.map(|it| format!("{} {}", it.kind.noun(), it.name)).unwrap_or_default()
                }
                None => {
                    changed.extend(((old_schema, &old.name) != (new_schema, &new.name)).then(|| old.clone()));
                    continue;
                }
            };
            self.lose((old.oid, self.describe(old)), &needed)?;
            self.edits.push(CatalogEdit::DropRoutine(now.id, old.oid));
        }
        if changed.is_empty() {
            return Ok(());
        }
        for view in before.views.values().filter(|it| now.views.contains_key(&it.id)) {
            if self.calls_lost(&changed, (view.id.0, format!("view {}", view.name)), |binder| {
                binder.view_columns(view)
            })? {
                self.edits.push(CatalogEdit::DropView(now.id, view.id));
            }
        }
        now.tables.values().try_for_each(|table| self.follow_calls(&changed, table))
    }

    /// Whether an object goes because its expression, which `bind` analyses, calls one of the routines that were dropped or renamed.
    fn calls_lost<T>(
        &mut self,
        changed: &[Arc<Routine>],
        dependent: (u32, String),
        bind: impl FnOnce(&Binder) -> T,
    ) -> Result<bool> {
        let mut binder = Binder::new(self.ctx, &[]).for_definition();
        binder.database = self.before.clone();
        bind(&binder);
        let Some(called) = changed.iter().find(|it| binder.reads.calls(|called| called.oid == it.oid)) else {
            return Ok(false);
        };
        if self.now.routines.get(called.oid).is_some() {
            return Err(Error::unsupported(format!(
                "renaming or moving {}, which {} calls,",
                self.describe(called),
                dependent.1
            )));
        }
        self.lose(dependent, &self.describe(called)).map(|()| true)
    }

    fn follow_calls(&mut self, changed: &[Arc<Routine>], table: &Arc<Table>) -> Result<()> {
        let (mut new, count) = (Table::clone(table), self.dropped.len());
        let part = |oid: u32, kind: &str, name: &str| (oid, format!("{kind} {name} on table {}", table.name));
        for column in new.columns.iter_mut().filter(|it| !it.dropped) {
            let name = format!("default value for column {} of table {}", column.name, table.name);
            if let Some(default) = &column.default
                && self.calls_lost(changed, (0, name), |binder| row_condition(binder, table, &default.sql))?
            {
                column.default = None;
            }
        }
        remove(&mut new.constraints, |it| match &it.kind {
            ConstraintKind::Check { sql, .. } => {
                self.calls_lost(changed, part(it.id, "constraint", &it.name), |binder| {
                    row_condition(binder, table, sql)
                })
            }
            _ => Ok(false),
        })?;
        remove(&mut new.row_security.policies, |it| {
            self.calls_lost(changed, part(it.id, "policy", &it.name), |binder| {
                it.conditions().all(|condition| binder.still_resolves(table, condition))
            })
        })?;
        remove(&mut new.triggers, |it| {
            let trigger = part(it.oid, "trigger", &it.name);
            match (
                changed.iter().find(|old| old.oid == it.function && self.now.routines.get(old.oid).is_none()),
                &it.condition,
            ) {
                (Some(function), _) => self.lose(trigger, &self.describe(function)).map(|()| true),
                (None, Some(sql)) => self.calls_lost(changed, trigger, |binder| {
                    bind_condition(binder, table, &parse_expression(sql)?)
                }),
                (None, None) => Ok(false),
            }
        })?;
        if self.dropped.len() > count {
            self.edits.push(put(self.ctx, new));
        }
        Ok(())
    }

    /// Brings the triggers of the tables that the statement has changed up to date.
    fn follow_tables(&mut self) -> Result<()> {
        let ids = self.ctx.txn.statement_edits().iter().filter_map(|edit| match edit {
            CatalogEdit::PutTable(_, table) => Some(table.id),
            CatalogEdit::DropTable(_, id) => Some(*id),
            _ => None,
        });
        for id in ids.collect::<BTreeSet<_>>() {
            let (old, new) = (self.before.tables.get(&id), self.now.tables.get(&id).cloned());
            let is_gone =
                |it: &&Arc<Trigger>| !new.iter().flat_map(|new| &new.triggers).any(|kept| kept.oid == it.oid);
            self.edits.extend(
                old.iter()
                    .flat_map(|old| &old.triggers)
                    .filter(is_gone)
                    .flat_map(|it| drop_comments(self.ctx, it.oid)),
            );
            let Some(new) = new else { continue };
            refuse_expiry(&self.now, &new)?;
            let Some(old) = old.filter(|old| old.columns != new.columns) else { continue };
            let triggers = new
                .triggers
                .iter()
                .filter_map(|it| self.follow_columns(old, &new, it).transpose())
                .collect::<Result<Vec<_>>>()?;
            if triggers != new.triggers {
                self.edits.push(put(self.ctx, Table { triggers, ..Table::clone(&new) }));
            }
        }
        Ok(())
    }

    /// A trigger with the new names of its columns. `None` if it goes with one of them.
    fn follow_columns(
        &mut self,
        old: &Table,
        new: &Table,
        trigger: &Trigger,
    ) -> Result<Option<Arc<Trigger>>> {
        let (mut used, mut condition) =
            (trigger.columns.clone(), trigger.condition.as_deref().map(parse_expression).transpose()?);
        let _ = ast::visit_expressions_mut(&mut condition, |expr| {
            let name = match expr {
                ast::Expr::CompoundIdentifier(path) => path.last_mut(),
                ast::Expr::CompoundFieldAccess { access_chain, .. } => match access_chain.first_mut() {
                    Some(ast::AccessExpr::Dot(ast::Expr::Identifier(name))) => Some(name),
                    _ => None,
                },
                _ => None,
            };
            if let Some(name) = name
                && let Some(column) = live_columns(old).iter().find(|it| it.name == folded(name))
            {
                used.push(column.id);
                *name = ident(&new.columns[usize::from(column.id.0) - 1].name);
            }
            ControlFlow::<()>::Continue(())
        });
        for (was, is) in old.columns.iter().zip(&new.columns).filter(|(it, _)| used.contains(&it.id)) {
            if is.dropped {
                return self
                    .lose(
                        (trigger.oid, format!("trigger {} on table {}", trigger.name, new.name)),
                        &format!("column {} of table {}", was.name, old.name),
                    )
                    .map(|()| None);
            }
            if type_oid(&was.ty) != type_oid(&is.ty) {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot alter type of a column used in a trigger definition",
                ));
            }
        }
        Ok(Some(Arc::new(Trigger { condition: condition.as_ref().map(text_of), ..trigger.clone() })))
    }
}

/// Rows expire without a statement, so a DELETE trigger would miss them.
fn refuse_expiry(database: &Database, table: &Arc<Table>) -> Result<()> {
    let mut triggers = std::iter::once(table).chain(database.ancestors(table)).flat_map(|it| &it.triggers);
    match triggers.any(|it| it.events.contains(&TriggerEvent::Delete))
        && database.leaves(table).iter().any(|it| it.expiration().is_some())
    {
        true => Err(Error::unsupported("a DELETE trigger on a table whose rows expire")),
        false => Ok(()),
    }
}
