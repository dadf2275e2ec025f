//! Adapts the definitions of a table's copy. They come from a backup or from the past, or name sequences that were copied too.

use quiver_analyzer::bind::{Binder, Resolved};
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, TableId, check_interrupts};
use quiver_catalog::{CatalogEdit, Database, Sequence, Table};
use quiver_pg_catalog::dependencies::{Change, Dependent, Holder, Object, table_texts};
use quiver_wire::notice::Notice;
use std::collections::HashMap;
use std::sync::Arc;

/// Gives the definitions of `copy` the present names of their objects. It has the texts of `source`, which is a table of `origin`. Ids
/// identify objects only within one cluster. Otherwise, and if an object has been dropped, a definition goes by its names.
pub(crate) fn adopt_definitions(
    ctx: &mut StatementContext<'_>,
    (origin, source): (&Arc<Database>, &Arc<Table>),
    copy: &mut Table,
    is_same_cluster: bool,
) -> Result<()> {
    let (mut now, mut typed) = (Database::clone(&ctx.txn.database()), copy.clone());
    for column in &mut typed.columns {
        if let Some(ty) = now.renewed_type(&column.ty) {
            column.ty = ty;
        }
    }
    // The copy keeps the columns that the source had.
    let typed = Arc::new(typed);
    now.tables.insert(source.id, typed.clone());
    let change = Change { before: origin, now: &now, renames_attribute: false };
    let (earlier, binder) = (Binder::new(ctx, &[]).with_database(origin.clone()), Binder::new(ctx, &[]));
    let texts = Holder::Table(source).texts().into_iter().zip(table_texts(copy));
    for (at, ((dependent, _), sql)) in texts.enumerate() {
        check_interrupts()?;
        // An index has its own copies of its functions, and a serial column gets another sequence or none.
        let is_serial = |id| {
            source
                .columns
                .iter()
                .any(|it| it.id == id && it.default.as_ref().is_some_and(|it| it.sequence.is_some()))
        };
        if matches!(dependent, Dependent::Index(..) | Dependent::Trigger(..))
            || matches!(dependent, Dependent::Default(_, id) if is_serial(id))
        {
            continue;
        }
        let old_site = Holder::Table(source).site(origin, dependent, at);
        let site = Holder::Table(&typed).site(&now, dependent, at);
        // A policy with a subquery is not copied.
        let Some(old) = earlier.resolve(&old_site, sql).ok().filter(|it| it.relations(origin).is_empty())
        else {
            continue;
        };
        if is_same_cluster && let Some(new) = binder.follow(&site, &old, (&earlier, &old_site), &change) {
            *sql = new.sql;
            continue;
        }
        let problem =
            format!("the expression {sql} of table \"{}\" needs an object that does not exist", source.name);
        let collations =
            |it: &Resolved| it.needs().iter().filter(|it| matches!(it, Object::InSchema(_))).count();
        match binder.resolve(&site, sql) {
            // A stored text with an unknown collation would compare bytes.
            Ok(new) if collations(&new) < collations(&old) => {
                return Err(Error::new(SqlState::UNDEFINED_OBJECT, problem));
            }
            Ok(_) => {}
            // The rows are still recovered, and statements that need the expression fail until the object is created.
            Err(_) => ctx.notices.push(Notice::warning(SqlState::WARNING, problem)),
        }
    }
    check_interrupts()
}

/// Has the definitions of a new table name the copies of sequences, which `copies` holds by the ids of their originals.
pub(crate) fn redirect_sequences(
    ctx: &StatementContext<'_>,
    table: &mut Table,
    copies: &HashMap<TableId, Arc<Sequence>>,
) {
    let (database, source) = (ctx.session.database_id, Arc::new(table.clone()));
    let before = ctx.txn.catalog().with_edits(&[CatalogEdit::PutTable(database, source.clone())]);
    // The texts are printed as if each original had been renamed to its copy.
    let renamed = |(id, copy): (&TableId, &Arc<Sequence>)| {
        CatalogEdit::PutSequence(database, Arc::new(Sequence { id: *id, ..Sequence::clone(copy) }))
    };
    let now = before.with_edits(&copies.iter().map(renamed).collect::<Vec<_>>());
    let (Some(before), Some(now)) = (before.databases.get(&database), now.databases.get(&database)) else {
        return;
    };
    let change = Change { before, now, renames_attribute: false };
    let [earlier, binder] = [before, now].map(|it| Binder::new(ctx, &[]).with_database(it.clone()));
    let holder = Holder::Table(&source);
    for (at, ((dependent, _), sql)) in holder.texts().into_iter().zip(table_texts(table)).enumerate() {
        let (old_site, site) = (holder.site(before, dependent, at), holder.site(now, dependent, at));
        let Ok(old) = earlier.resolve(&old_site, sql) else { continue };
        if old.needs().iter().any(|it| matches!(it, Object::Relation(id) if copies.contains_key(id)))
            && let Some(new) = binder.follow(&site, &old, (&earlier, &old_site), &change)
        {
            *sql = new.sql;
        }
    }
}
