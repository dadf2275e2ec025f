//! Resolves the definitions of the entries that a statement stores, and locks the objects that they use. Another transaction cannot see
//! these definitions yet, so without the locks it could rename or drop such an object and leave them behind.

use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, check_interrupts};
use quiver_catalog::{
    CatalogEdit, CatalogObject, Database, Domain, Resolution, RoutineCall, TEMPORARY_SCHEMA, Table, View,
};
use quiver_pg_catalog::dependencies::{Dependent, Holder, Object};
use quiver_types::catalog::Collation;
use quiver_types::oids::row_type;
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Resolves new definitions to IDs and locks their objects. `before` is the database before the statement.
pub(in crate::ddl) async fn record(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    // An entry that gets new calls is another entry, which the second round resolves.
    for _ in 0..2 {
        let (used, edits) = resolve_stored(ctx, before)?;
        ctx.txn.lock_used_objects(used).await?;
        if edits.is_empty() {
            break;
        }
        ctx.txn.edit(edits).await?;
    }
    Ok(())
}

/// Returns the objects that new definitions use, and the edits that update the calls of their entries.
fn resolve_stored(
    ctx: &StatementContext<'_>,
    before: &Database,
) -> Result<(BTreeSet<CatalogObject>, Vec<CatalogEdit>)> {
    let (now, binder) = (ctx.txn.database(), LazyCell::new(|| Binder::new(ctx, &[])));
    let (mut used, mut edits) = (BTreeSet::new(), Vec::new());
    for holder in ctx.txn.statement_edits().iter().filter_map(|edit| Holder::stored_by(edit)?.within(&now)) {
        let resolutions = holder.resolutions(&now, |site, sql| binder.resolution(site, sql));
        check_interrupts()?;
        edits.extend(with_calls(&now, holder, resolutions));
        if holder.schema() == TEMPORARY_SCHEMA {
            continue;
        }
        let collations = match holder {
            Holder::Table(it) => it.columns.iter().filter_map(|it| it.collation.as_deref()).collect(),
            Holder::Domain(it) => Vec::from_iter(it.collation.as_deref()),
            _ => Vec::new(),
        };
        let collations =
            collations.into_iter().filter_map(|it| now.objects.get(&Collation::oid_of(Some(it))));
        used.extend(collations.map(|it| CatalogObject::SchemaObject(now.id, it.oid)));
        let old_texts = holder.within(before).map(Holder::texts).unwrap_or_default();
        let new = holder.texts().into_iter().zip(resolutions).filter(|(text, _)| !old_texts.contains(text));
        for object in new.filter_map(|(_, it)| it.as_ref()).flat_map(Object::of_resolution) {
            let Some(schema) = object.whole().name(&now).and_then(|(it, _)| now.schema_named(it)) else {
                continue;
            };
            if schema.id == TEMPORARY_SCHEMA && !matches!(holder, Holder::Routine(_)) {
                return Err(Error::unsupported("a permanent object that depends on a temporary one"));
            }
            if !matches!(object.whole(), Object::Relation(id) if id.0 == holder.oid()) {
                used.extend([entry_of(&now, object), CatalogObject::Schema(now.id, schema.id)]);
            }
        }
    }
    Ok((used, edits))
}

/// The entry of the catalog that contains an object.
fn entry_of(database: &Database, object: Object) -> CatalogObject {
    match object {
        Object::Relation(id) | Object::Column(id, _) | Object::Constraint(id, _) => {
            if database.composites.contains_key(&row_type(id.0)) {
                return CatalogObject::Type(database.id, row_type(id.0));
            }
            let table = database.index(IndexId(id.0)).map_or(id, |(table, _)| table.id);
            CatalogObject::Relation(database.id, table)
        }
        Object::Type(oid) => CatalogObject::Type(database.id, oid),
        Object::Routine(oid) => CatalogObject::Routine(database.id, oid),
        Object::InSchema(oid) => CatalogObject::SchemaObject(database.id, oid),
        Object::TextSearch(_) => CatalogObject::TextSearch(database.id),
    }
}

/// The edit that gives an entry its current calls. Reads of the past and nodes of earlier releases use this list, because they cannot
/// resolve a definition.
fn with_calls(now: &Database, holder: Holder<'_>, resolutions: &[Option<Resolution>]) -> Option<CatalogEdit> {
    let renewed = |earlier: &[RoutineCall]| {
        let mut calls = BTreeSet::new();
        for ((dependent, _), resolution) in holder.texts().into_iter().zip(resolutions) {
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
            let stands = |it: &&RoutineCall| it.caller == caller && now.routines.get(it.routine).is_some();
            match resolution {
                Some(it) => calls.extend(Object::of_resolution(it).filter_map(|object| match object {
                    Object::Routine(routine) => Some(RoutineCall { caller, routine }),
                    _ => None,
                })),
                None => calls.extend(earlier.iter().filter(stands)),
            }
        }
        Some(Vec::from_iter(calls)).filter(|calls| calls != earlier)
    };
    Some(match holder {
        Holder::Table(it) => {
            CatalogEdit::PutTable(now.id, Arc::new(Table { calls: renewed(&it.calls)?, ..Table::clone(it) }))
        }
        Holder::View(it) => {
            CatalogEdit::PutView(now.id, Arc::new(View { calls: renewed(&it.calls)?, ..View::clone(it) }))
        }
        Holder::Domain(it) => CatalogEdit::PutDomain(
            now.id,
            Arc::new(Domain { calls: renewed(&it.calls)?, ..Domain::clone(it) }),
        ),
        Holder::Routine(_) | Holder::Object(_) => return None,
    })
}
