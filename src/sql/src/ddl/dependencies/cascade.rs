//! Drops the dependents that have lost an object, or refuses the statement if it does not say CASCADE.

use super::altered::Altered;
use super::descriptions::{Descriptions, Lost};
use crate::ddl::comment;
use crate::ddl::drop::depends;
use crate::ddl::tables::alter::drop_comments;
use crate::ddl::tables::create::put;
use crate::ddl::tables::table_options;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, TableId};
use quiver_catalog::{CatalogEdit, Database, Domain, Table, View};
use quiver_parser::ddl::{
    AlterRelation, AttributeChange, Ddl, DropObjects, ObjectKind, RelationKind, TableAction, TypeChange,
};
use quiver_pg_catalog::dependencies::Dependent;
use quiver_pg_catalog::dependencies::Object;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the dependents that it has dropped, as messages name them.
pub(super) async fn drop_all(
    ctx: &mut StatementContext<'_>,
    before: &Arc<Database>,
    mut lost: Vec<Lost>,
    altered: &Altered,
    cascade: bool,
) -> Result<Vec<String>> {
    // PostgreSQL lists the users of an array type first, because that type goes first.
    lost.sort_by_key(|(_, object)| !object.ends_with("[]"));
    let (now, descriptions) = (ctx.txn.database(), Descriptions { ctx, database: before });
    let of_attribute = Descriptions { ctx, database: &now };
    let name = |it: Dependent| {
        if matches!(it, Dependent::Attribute(..)) { &of_attribute } else { &descriptions }.dependent(it)
    };
    let names: Vec<String> = lost.iter().map(|(it, _)| name(*it)).collect();
    if !cascade {
        let lines: Vec<_> =
            names.iter().zip(&lost).map(|(name, (_, it))| format!("{name} depends on {it}")).collect();
        let object = altered.extension.as_deref().unwrap_or(lost[0].1.trim_end_matches("[]"));
        return Err(depends(object).with_detail(lines.join("\n")));
    }
    let (told, edit_count) = (ctx.notices.len(), ctx.txn.edit_count());
    let mut dependents: Vec<Dependent> = lost.into_iter().map(|(it, _)| it).collect();
    // An attribute is known by its position, so those of a type are dropped from the last one on.
    dependents.sort_by_key(|it| match *it {
        Dependent::Attribute(oid, at) => Dependent::Attribute(oid, usize::MAX - at),
        other => other,
    });
    for dependent in dependents {
        drop_one(ctx, dependent).await?;
    }
    ctx.notices.truncate(told);
    match ctx.txn.edit_count() == edit_count {
        true => Err(Error::internal(format!("CASCADE could not drop {}", names.join(", ")))),
        false => Ok(names),
    }
}

/// Drops a dependent unless it has gone with another one.
async fn drop_one(ctx: &mut StatementContext<'_>, dependent: Dependent) -> Result<()> {
    let database = ctx.txn.database();
    if let Some(statement) = statement(&database, dependent) {
        return Box::pin(crate::ddl::change_named(ctx, &statement)).await.map(drop);
    }
    let edits = edits(ctx, &database, dependent);
    if edits.is_empty() { Ok(()) } else { ctx.txn.edit(edits).await }
}

/// The statement that drops a dependent, if that takes more than an edit.
fn statement(database: &Database, dependent: Dependent) -> Option<Ddl> {
    let quoted = |name: &str| Ident::with_quote('"', name);
    let name = |object: Object| {
        object.name(database).map(|(schema, name)| ObjectName::from(vec![quoted(schema), quoted(name)]))
    };
    let drop = |kind, id: u32| {
        let names = vec![name(Object::Relation(TableId(id)))?];
        Some(Ddl::Drop(DropObjects { kind, names, if_exists: false, cascade: true, concurrently: false }))
    };
    let alter = |id: TableId, action| {
        let (kind, name) = (RelationKind::Table, name(Object::Relation(id))?);
        Some(Ddl::AlterRelation(AlterRelation {
            kind,
            name,
            if_exists: false,
            only: false,
            actions: vec![action],
        }))
    };
    let (if_exists, cascade) = (false, true);
    match dependent {
        Dependent::Table(id) => drop(ObjectKind::Table, id.0),
        Dependent::Index(_, index) if dependent.part_name(database).is_none() => {
            drop(ObjectKind::Index, index.0)
        }
        Dependent::Check(id, _) | Dependent::Index(id, _) => alter(
            id,
            TableAction::DropConstraint { name: quoted(dependent.part_name(database)?), if_exists, cascade },
        ),
        Dependent::Column(id, column) => alter(
            id,
            TableAction::DropColumn {
                name: quoted(Object::Column(id, column).name(database)?.1),
                if_exists,
                cascade,
            },
        ),
        Dependent::Attribute(oid, _) => {
            let change =
                AttributeChange::Drop { name: quoted(dependent.part_name(database)?), if_exists, cascade };
            Some(Ddl::AlterType(name(Object::Type(oid))?, TypeChange::Attributes(vec![change])))
        }
        _ => None,
    }
}

fn edits(ctx: &StatementContext<'_>, database: &Database, dependent: Dependent) -> Vec<CatalogEdit> {
    let table = |id: TableId, change: &dyn Fn(&mut Table)| {
        let changed = database.tables.get(&id).map(|it| Table::clone(it)).map(|mut table| {
            change(&mut table);
            put(ctx, table)
        });
        Vec::from_iter(changed)
    };
    let whole = |oid: u32, edit| [drop_comments(ctx, oid), vec![edit]].concat();
    match dependent {
        Dependent::View(id) if database.views.contains_key(&id) => {
            let parts = database.tables.get(&id).map(|it| comment::of_dropped_parts(ctx, it, None));
            [parts.unwrap_or_default(), whole(id.0, CatalogEdit::DropView(database.id, id))].concat()
        }
        Dependent::Expiry(id) => table(id, &|it| *it = table_options::without_expiration(it.clone())),
        Dependent::Policy(id, oid) => table(id, &|it| it.row_security.policies.retain(|it| it.id != oid)),
        Dependent::Default(id, column) if let Some(view) = database.views.get(&id) => {
            let mut view = View::clone(view);
            view.defaults.retain(|(it, _)| *it != column);
            vec![CatalogEdit::PutView(database.id, Arc::new(view))]
        }
        Dependent::Default(id, column) => {
            table(id, &|it| it.columns[usize::from(column.0) - 1].default = None)
        }
        Dependent::Trigger(id, oid) if let Some(view) = database.views.get(&id) => {
            let mut view = View::clone(view);
            view.triggers.retain(|it| it.oid != oid);
            vec![CatalogEdit::PutView(database.id, Arc::new(view))]
        }
        Dependent::Trigger(id, oid) => table(id, &|it| it.triggers.retain(|it| it.oid != oid)),
        Dependent::DomainCheck(domain, oid) if let Some(domain) = database.domains.get(&domain) => {
            let mut domain = Domain::clone(domain);
            domain.checks.retain(|it| it.id != oid);
            vec![CatalogEdit::PutDomain(database.id, Arc::new(domain))]
        }
        Dependent::Range(oid) => crate::ddl::types::dropping_edits(ctx, oid),
        Dependent::Domain(oid) => whole(oid, CatalogEdit::DropDomain(database.id, oid)),
        Dependent::Routine(oid) => vec![CatalogEdit::DropRoutine(database.id, oid)],
        Dependent::InSchema(oid) => vec![CatalogEdit::DropSchemaObject(database.id, oid)],
        Dependent::TextSearch(oid) => whole(oid, CatalogEdit::DropTextSearch(database.id, oid)),
        _ => Vec::new(),
    }
}

/// The edits that remove the comments on the schema objects, routines, triggers, policies and domain constraints that the statement has dropped.
pub(super) fn orphaned_comments(ctx: &StatementContext<'_>, before: &Database) -> Vec<CatalogEdit> {
    let now = ctx.txn.database();
    let parts = |database: &Database, edit: &CatalogEdit| -> BTreeSet<u32> {
        let relation = |id: &TableId| {
            let (table, view) = (database.tables.get(id), database.views.get(id));
            let triggers =
                table.iter().flat_map(|it| &it.triggers).chain(view.iter().flat_map(|it| &it.triggers));
            let policies = table.iter().flat_map(|it| &it.row_security.policies);
            triggers.map(|it| it.oid).chain(policies.map(|it| it.id)).collect()
        };
        let domain =
            |oid: &u32| database.domains.get(oid).iter().flat_map(|it| &it.checks).map(|it| it.id).collect();
        match edit {
            CatalogEdit::PutTable(_, it) => relation(&it.id),
            CatalogEdit::PutView(_, it) => relation(&it.id),
            CatalogEdit::DropTable(_, id) | CatalogEdit::DropView(_, id) => relation(id),
            CatalogEdit::PutDomain(_, it) => domain(&it.oid),
            CatalogEdit::DropDomain(_, oid) => domain(oid),
            CatalogEdit::DropSchemaObject(_, oid) => {
                database.objects.get(oid).map(|it| it.oid).into_iter().collect()
            }
            CatalogEdit::DropRoutine(_, oid) => {
                database.routines.get(*oid).map(|it| it.oid).into_iter().collect()
            }
            _ => BTreeSet::new(),
        }
    };
    let edits = ctx.txn.statement_edits().iter().filter(|_| !now.comments.is_empty());
    let dropped: BTreeSet<u32> = edits.flat_map(|edit| &parts(before, edit) - &parts(&now, edit)).collect();
    dropped.into_iter().flat_map(|oid| drop_comments(ctx, oid)).collect()
}
