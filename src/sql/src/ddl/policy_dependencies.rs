//! What a DDL statement does to the policies that depend on the objects it has changed. They follow renamed objects, go with dropped ones
//! under CASCADE, and otherwise make the statement fail. It is found by comparing the catalog before and after the statement.

use super::alter::drop_comments;
use super::create::put;
use super::drop::depends;
use super::foreign_key::cascades;
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState, TableId};
use quiver_cluster::{Database, Policy, Table};
use quiver_parser::ddl::{Ddl, RoutineStatement, TableAction};
use std::sync::Arc;

/// Brings policies up to date with a statement that has just run. `before` is the database as the statement found it.
pub(crate) async fn follow_changes(
    ctx: &mut StatementContext<'_>,
    statement: &Ddl,
    before: &Arc<Database>,
) -> Result<()> {
    let cascade = match statement {
        Ddl::Drop(drop) => drop.cascade,
        Ddl::DropOwned { cascade, .. } | Ddl::Routine(RoutineStatement::Drop { cascade, .. }) => *cascade,
        Ddl::AlterRelation(alter) => {
            alter.actions.iter().any(|it| matches!(it, TableAction::DropColumn { cascade: true, .. }))
        }
        Ddl::AlterSchema(..) | Ddl::AlterType(..) | Ddl::AlterDomain(..) | Ddl::AlterTextSearch { .. } => {
            false
        }
        _ => return Ok(()),
    };
    let now = ctx.txn.database();
    let change = Change {
        before,
        now: &now,
        drops: matches!(statement, Ddl::Drop(_) | Ddl::DropOwned { .. } | Ddl::Routine(_)),
    };
    let (mut edits, mut dropped) = (Vec::new(), Vec::new());
    for earlier in before.tables.values().filter(|table| !table.row_security.policies.is_empty()) {
        let own = &earlier.row_security.policies;
        let Some(table) = now.tables.get(&earlier.id) else {
            edits.extend(own.iter().flat_map(|policy| drop_comments(ctx, policy.id)));
            continue;
        };
        let mut policies = Vec::new();
        for policy in &table.row_security.policies {
            if !own.contains(policy) || !change.concerns(table.id, policy) {
                policies.push(policy.clone());
                continue;
            }
            let name = format!("policy {} on table {}", policy.name, table.name);
            match change.followed(&Binder::new(ctx, &[]), [earlier, table], policy, &name)? {
                Followed::Kept(policy) => policies.push(policy),
                Followed::Lost(object) if !cascade => {
                    return Err(depends(&object).with_detail(format!("{name} depends on {object}")));
                }
                Followed::Lost(_) => {
                    edits.extend(drop_comments(ctx, policy.id));
                    dropped.push(name);
                }
            }
        }
        if policies != table.row_security.policies {
            let mut changed = Table::clone(table);
            changed.row_security.policies = policies;
            edits.push(put(ctx, changed));
        }
    }
    if !dropped.is_empty() {
        ctx.notices.push(cascades(dropped));
    }
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

/// What a statement has done to its database.
struct Change<'a> {
    before: &'a Arc<Database>,
    now: &'a Database,
    /// Whether it is a DROP.
    drops: bool,
}

/// What becomes of a policy.
enum Followed {
    Kept(Policy),
    /// The object that it needs, as errors name it, is gone.
    Lost(String),
}

impl Change<'_> {
    /// Whether anything that a policy of a table may name has changed.
    fn concerns(&self, table: TableId, policy: &Policy) -> bool {
        let Change { before, now, .. } = self;
        let is_same = |id: TableId| {
            now.tables.get(&id).map(Arc::as_ptr) == before.tables.get(&id).map(Arc::as_ptr)
                && now.views.get(&id).map(Arc::as_ptr) == before.views.get(&id).map(Arc::as_ptr)
        };
        let mut relations = policy.conditions().flat_map(|it| &it.reads).map(|(id, _)| *id).chain([table]);
        !(now.schemas.ptr_eq(&before.schemas)
            && now.types.ptr_eq(&before.types)
            && now.domains.ptr_eq(&before.domains)
            && now.text_search.ptr_eq(&before.text_search)
            && now.extensions.ptr_eq(&before.extensions)
            && relations.all(is_same))
    }

    /// `name` is the policy as errors name it.
    fn followed(
        &self,
        binder: &Binder,
        [earlier, table]: [&Arc<Table>; 2],
        policy: &Policy,
        name: &str,
    ) -> Result<Followed> {
        for (relation, column) in policy.conditions().flat_map(|it| &it.reads) {
            if let Some(object) = self.lost(*relation, *column, name)? {
                return Ok(Followed::Lost(object));
            }
        }
        let mut followed = policy.clone();
        for condition in followed.using.iter_mut().chain(&mut followed.check) {
            *condition = binder.renamed_condition(self.before, earlier, condition)?;
            match binder.still_resolves(table, condition) {
                true => {}
                false if self.drops => return Ok(Followed::Lost(self.lost_object())),
                false => return Err(Error::unsupported(format!("a change that would make {name} invalid"))),
            }
        }
        Ok(Followed::Kept(followed))
    }

    /// The name of a relation or a column if it is gone; 0A000 for a column that has another type.
    fn lost(&self, relation: TableId, column: ColumnId, policy: &str) -> Result<Option<String>> {
        let Some(before) = self.before.tables.get(&relation) else {
            let view = self.before.views.get(&relation).filter(|_| !self.now.views.contains_key(&relation));
            return Ok(view.map(|view| format!("view {}", view.name)));
        };
        let Some(now) = self.now.tables.get(&relation) else {
            return Ok(Some(format!("table {}", before.name)));
        };
        let mut columns = before.columns.iter().zip(&now.columns);
        match columns.find(|(old, _)| old.id == column) {
            Some((old, new)) if new.dropped => {
                Ok(Some(format!("column {} of table {}", old.name, before.name)))
            }
            // The name and the labels of an enum type are part of the column's type, and may change.
            Some((old, new)) if old.ty != new.ty && self.now.types.ptr_eq(&self.before.types) => {
                let message = "cannot alter type of a column used in a policy definition";
                let detail = format!("{policy} depends on column \"{}\"", old.name);
                Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
            }
            _ => Ok(None),
        }
    }

    /// The type, text search object or extension that a DROP has removed. Nothing else makes a condition invalid while its relations stay.
    fn lost_object(&self) -> String {
        let Change { before, now, .. } = self;
        let types =
            before.types.iter().filter(|(oid, _)| !now.types.contains_key(*oid)).map(|(_, it)| &it.name);
        let domains =
            before.domains.iter().filter(|(oid, _)| !now.domains.contains_key(*oid)).map(|(_, it)| &it.name);
        let extensions = before.extensions.keys().filter(|name| !now.extensions.contains_key(*name));
        let of_text_search = before.text_search.iter().filter(|it| now.text_search.get(it.oid).is_none());
        let mut lost = (types.chain(domains).map(|name| format!("type {name}")))
            .chain(extensions.map(|name| format!("extension {name}")))
            .chain(of_text_search.map(|it| format!("{} {}", it.kind().noun(), it.name)));
        lost.next().unwrap_or_else(|| "this object".to_owned())
    }
}
