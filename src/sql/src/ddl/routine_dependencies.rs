//! What a DDL statement does to routines and triggers that depend on its objects, and to the objects that call a routine. They go with a
//! dropped object under CASCADE, and otherwise make the statement fail.

mod calls;
mod record;

pub(super) use calls::{qualified_name, qualify_calls, visit_calls};
pub(super) use record::{calls_of_view, with_calls};

use super::alter::drop_comments;
use super::alter_view::query_of;
use super::create::put;
use super::drop::depends;
use super::foreign_key::cascades;
use calls::ident;
use datafusion::sql::sqlparser::ast;
use quiver_analyzer::bind::{catalog_context, type_of_routine};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{live_columns, routine_signature};
use quiver_cluster::{
    CatalogEdit, ConstraintKind, Database, Domain, FIRST_USER_OID, Routine, RoutineCall, Table, Trigger,
    TriggerEvent, View,
};
use quiver_parser::ddl::{Ddl, RoutineStatement, TableAction};
use quiver_parser::{folded, parse_expression, text_of};
use quiver_types::oids::type_oid;
use record::called_names;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Follows a statement that has just run. `before` is the database as the statement found it.
pub(super) async fn follow_changes(
    ctx: &mut StatementContext<'_>,
    statement: &Ddl,
    before: &Arc<Database>,
) -> Result<()> {
    let respelled = calls::follow_names(ctx, before)?;
    if !respelled.is_empty() {
        ctx.txn.edit(respelled).await?;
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
            statements: Vec::new(),
        };
        change.follow_routines()?;
        let Change { edits, statements, .. } = change;
        if edits.is_empty() && statements.is_empty() {
            break;
        }
        if !edits.is_empty() {
            ctx.txn.edit(edits).await?;
        }
        for parsed in quiver_parser::parse(&statements.join(";"))? {
            if let quiver_parser::Statement::Ddl(statement) = parsed.statement {
                Box::pin(super::execute_unchecked(ctx, &statement)).await?;
            }
        }
    }
    renew_indexes(ctx, before).await?;
    let mut change = Change {
        ctx,
        before,
        now: ctx.txn.database(),
        cascade,
        edits: Vec::new(),
        dropped: &mut dropped,
        statements: Vec::new(),
    };
    change.follow_tables()?;
    let mut edits = change.edits;
    edits.extend(record::renew_calls(ctx));
    if !dropped.is_empty() {
        ctx.notices.push(cascades(dropped));
    }
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

/// Rebuilds the indexes whose functions have changed, so that a query has the same result with and without them.
async fn renew_indexes(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    if now.routines.ptr_eq(&before.routines)
        && now.text_search.ptr_eq(&before.text_search)
        && now.schemas.ptr_eq(&before.schemas)
    {
        return Ok(());
    }
    let (mut tables, mut new_ids) = (Vec::new(), BTreeMap::new());
    for table in now
        .tables
        .values()
        .filter(|it| it.indexes.iter().flat_map(|it| it.texts()).any(|it| it.routines.is_some()))
    {
        let mut changed = Table::clone(table);
        for (index, old) in changed.indexes.iter_mut().zip(&table.indexes) {
            let keys = index.columns.iter_mut().filter_map(|key| key.expression.as_mut());
            for text in keys
                .chain(&mut index.predicate)
                .filter(|it| it.routines.as_ref().is_some_and(|it| it.may_differ(before, &now)))
            {
                super::index_key::copy_routines(ctx, table, text).map_err(|error| {
                    let state = match error.state() {
                        SqlState::UNDEFINED_OBJECT | SqlState::UNDEFINED_FUNCTION => {
                            SqlState::DEPENDENT_OBJECTS_STILL_EXIST
                        }
                        state => state,
                    };
                    Error::new(state, format!("cannot rebuild index \"{}\" after this change", old.name))
                        .with_detail(error.message())
                })?;
            }
            if index != old {
                new_ids.insert(old.id, IndexId(ctx.txn.new_oid()));
            }
        }
        tables.extend((changed.indexes != table.indexes).then_some(changed));
    }
    super::text_search::rebuild_indexes(ctx, Vec::new(), tables, new_ids, "function").await
}

/// The kind and the name of a relation, and the names and type oids of its columns.
fn relation_of(database: &Database, id: TableId) -> Option<(String, Vec<(&str, u32)>)> {
    if let Some(table) = database.tables.get(&id) {
        let columns = live_columns(table).into_iter().map(|it| (it.name.as_str(), type_oid(&it.ty)));
        return Some((
            format!("table {}", qualified_name(database, table.schema, &table.name)),
            columns.collect(),
        ));
    }
    let view = database.views.get(&id)?;
    let columns = view.columns.iter().map(|(name, ty)| (name.as_str(), type_oid(ty)));
    Some((format!("view {}", qualified_name(database, view.schema, &view.name)), columns.collect()))
}

struct Change<'a, 'c> {
    ctx: &'a StatementContext<'c>,
    before: &'a Arc<Database>,
    now: Arc<Database>,
    cascade: bool,
    edits: Vec<CatalogEdit>,
    dropped: &'a mut Vec<String>,
    /// The statements that drop views, indexes and columns, which takes more than an edit.
    statements: Vec<String>,
}

/// A function that lists the names of the calls in an expression.
fn names_in(sql: &str) -> impl Fn() -> Vec<ast::ObjectName> {
    || called_names(parse_expression(sql))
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
            let lost_type = new.types().find(|ty| {
                *ty >= FIRST_USER_OID
                    && type_of_routine(&now, *ty).is_none()
                    && type_of_routine(before, *ty).is_some()
            });
            let needed = match lost_type {
                _ if new_schema.is_none() => format!("schema {}", old_schema.unwrap_or_default()),
                Some(ty) => {
                    let relation = quiver_types::oids::relation_of_row_type(ty)
                        .filter(|_| !before.composites.contains_key(&(ty & !1)))
                        .map(|(id, _)| quiver_cluster::Securable::Relation(TableId(id)));
                    let object =
                        before.protected(relation.unwrap_or(quiver_cluster::Securable::Type(ty & !1)));
                    object.map(|it| format!("{} {}", it.kind.noun(), it.name)).unwrap_or_default()
                }
                None if let Some(needed) = self.lost_by_body(new)? => needed,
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
        for view in now.views.values() {
            let Some(calls) = before.views.get(&view.id).map(|it| &it.calls) else { continue };
            if self.calls_lost(&changed, (calls, view.id.0), format!("view {}", view.name), || {
                called_names(query_of(view))
            })? {
                let kind = if now.tables.contains_key(&view.id) { "MATERIALIZED VIEW" } else { "VIEW" };
                self.statements.push(format!(
                    "DROP {kind} IF EXISTS {} CASCADE",
                    qualified_name(&now, view.schema, &view.name)
                ));
            } else if !view.triggers.is_empty() {
                let triggers =
                    self.remaining_triggers(&changed, calls, &Arc::new(view.as_table()), "view")?;
                if triggers != view.triggers {
                    self.edits
                        .push(CatalogEdit::PutView(now.id, Arc::new(View { triggers, ..View::clone(view) })));
                }
            }
        }
        now.domains.values().try_for_each(|domain| self.follow_domain(&changed, domain))?;
        now.tables.values().try_for_each(|table| self.follow_calls(&changed, table))
    }

    /// The object that a body in the form of the SQL standard has lost, if any; 0A000 if a name in its text is out of date.
    fn lost_by_body(&self, routine: &Routine) -> Result<Option<String>> {
        let outdated = |what: &str| {
            Err(Error::unsupported(format!(
                "changing {what}, which the body of {} names,",
                self.describe(routine)
            )))
        };
        for old in routine.calls.iter().filter_map(|oid| self.before.routines.get(*oid)) {
            let Some(new) =
                self.now.routines.get(old.oid).filter(|it| self.now.schemas.contains_key(&it.schema))
            else {
                return Ok(Some(self.describe(old)));
            };
            if qualified_name(self.before, old.schema, &old.name)
                != qualified_name(&self.now, new.schema, &new.name)
            {
                return outdated(&self.describe(old));
            }
        }
        for id in &routine.reads {
            let Some((name, columns)) = relation_of(self.before, *id) else { continue };
            let Some((new_name, new_columns)) = relation_of(&self.now, *id) else { return Ok(Some(name)) };
            if name != new_name {
                return outdated(&name);
            }
            for (column, _) in columns.iter().filter(|it| !new_columns.contains(it)) {
                if quiver_parser::plpgsql::words(&routine.body)?.iter().any(|word| word == column) {
                    return outdated(&format!("column {column} of {name}"));
                }
            }
        }
        Ok(None)
    }

    fn follow_domain(&mut self, changed: &[Arc<Routine>], domain: &Arc<Domain>) -> Result<()> {
        let Some(calls) = self.before.domains.get(&domain.oid).map(|it| &it.calls) else { return Ok(()) };
        if let Some(sql) = &domain.default
            && self.calls_lost(
                changed,
                (calls, domain.oid),
                format!("type {}", domain.name),
                names_in(sql),
            )?
        {
            self.statements.push(format!(
                "DROP DOMAIN IF EXISTS {} CASCADE",
                qualified_name(&self.now, domain.schema, &domain.name)
            ));
        }
        let mut new = Domain::clone(domain);
        remove(&mut new.checks, |it| {
            self.calls_lost(changed, (calls, it.id), format!("constraint {}", it.name), names_in(&it.sql))
        })?;
        self.edits.extend((new != **domain).then(|| CatalogEdit::PutDomain(self.now.id, Arc::new(new))));
        Ok(())
    }

    /// Indexes and generated columns. Those that a partition has from its parent go with the parent's.
    fn follow_computed(
        &mut self,
        changed: &[Arc<Routine>],
        calls: &[RoutineCall],
        table: &Arc<Table>,
    ) -> Result<()> {
        let is_inherited =
            |id: IndexId| table.partition_of.iter().flat_map(|it| &it.indexes).any(|(_, own)| *own == id);
        for index in table.indexes.iter().filter(|it| !is_inherited(it.id)) {
            let mut called = index.texts().filter_map(|it| it.routines.as_ref()).flat_map(|it| &it.routines);
            if let Some(lost) = called.find(|it| {
                changed.iter().any(|old| old.oid == it.oid) && self.now.routines.get(it.oid).is_none()
            }) {
                self.lose((0, format!("index {}", index.name)), &self.describe(lost))?;
                self.statements.push(format!(
                    "DROP INDEX IF EXISTS {}",
                    qualified_name(&self.now, table.schema, &index.name)
                ));
            }
        }
        let mut drops = Vec::new();
        for column in live_columns(table).into_iter().filter(|_| table.partition_of.is_none()) {
            let Some(sql) = &column.generated else { continue };
            let name = format!("column {} of table {}", column.name, table.name);
            if self.calls_lost(changed, (calls, column.id.0.into()), name, names_in(sql))? {
                drops.push(format!("DROP COLUMN IF EXISTS {} CASCADE", ident(&column.name)));
            }
        }
        if !drops.is_empty() {
            self.statements.push(format!(
                "ALTER TABLE {} {}",
                qualified_name(&self.now, table.schema, &table.name),
                drops.join(", ")
            ));
        }
        Ok(())
    }

    /// Whether an object goes because it calls a routine that was dropped. If the routine was renamed instead, the new name must be among
    /// the `names` in the object's definition.
    fn calls_lost(
        &mut self,
        changed: &[Arc<Routine>],
        (calls, caller): (&[RoutineCall], u32),
        dependent: String,
        names: impl Fn() -> Vec<ast::ObjectName>,
    ) -> Result<bool> {
        for old in changed.iter().filter(|it| calls.contains(&RoutineCall { caller, routine: it.oid })) {
            let Some(new) = self.now.routines.get(old.oid) else {
                let oid = if caller < FIRST_USER_OID { 0 } else { caller };
                return self.lose((oid, dependent), &self.describe(old)).map(|()| true);
            };
            if !names().contains(&qualified_name(&self.now, new.schema, &new.name)) {
                return Err(Error::unsupported(format!(
                    "renaming or moving {}, which {dependent} calls,",
                    self.describe(old)
                )));
            }
        }
        Ok(false)
    }

    fn follow_calls(&mut self, changed: &[Arc<Routine>], table: &Arc<Table>) -> Result<()> {
        let Some(calls) = self.before.tables.get(&table.id).map(|it| &it.calls) else { return Ok(()) };
        self.follow_computed(changed, calls, table)?;
        let (mut new, count) = (Table::clone(table), self.dropped.len());
        let part = |kind: &str, name: &str| format!("{kind} {name} on table {}", table.name);
        for column in new.columns.iter_mut().filter(|it| !it.dropped) {
            let name = format!("default value for column {} of table {}", column.name, table.name);
            if let Some(default) = &column.default
                && self.calls_lost(changed, (calls, column.id.0.into()), name, names_in(&default.sql))?
            {
                column.default = None;
            }
        }
        remove(&mut new.constraints, |it| match &it.kind {
            ConstraintKind::Check { sql, .. } => {
                self.calls_lost(changed, (calls, it.id), part("constraint", &it.name), names_in(sql))
            }
            _ => Ok(false),
        })?;
        remove(&mut new.row_security.policies, |it| {
            self.calls_lost(changed, (calls, it.id), part("policy", &it.name), || {
                it.conditions().flat_map(|it| names_in(&it.sql)()).collect()
            })
        })?;
        new.triggers = self.remaining_triggers(changed, calls, table, "table")?;
        if self.dropped.len() > count {
            self.edits.push(put(self.ctx, new));
        }
        Ok(())
    }

    /// The triggers of a table or a view that do not go with a dropped function.
    fn remaining_triggers(
        &mut self,
        changed: &[Arc<Routine>],
        calls: &[RoutineCall],
        table: &Arc<Table>,
        kind: &str,
    ) -> Result<Vec<Arc<Trigger>>> {
        let mut triggers = table.triggers.clone();
        remove(&mut triggers, |it| {
            let trigger = (it.oid, format!("trigger {} on {kind} {}", it.name, table.name));
            match (
                changed.iter().find(|old| old.oid == it.function && self.now.routines.get(old.oid).is_none()),
                &it.condition,
            ) {
                (Some(function), _) => self.lose(trigger, &self.describe(function)).map(|()| true),
                (None, Some(sql)) => self.calls_lost(changed, (calls, it.oid), trigger.1, names_in(sql)),
                (None, None) => Ok(false),
            }
        })?;
        Ok(triggers)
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
