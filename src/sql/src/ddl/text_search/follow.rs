//! Brings stored definitions up to date after a statement has changed text search objects or their schemas. Names follow their objects, and
//! an index is rebuilt if its keys would now be computed differently, so that a query has the same result with and without the index.

use super::references::{BM25_OPTION, bm25_configuration, copy_for, stored_name};
use crate::ddl::alter_view::query_of;
use crate::ddl::comment::PG_CLASS;
use crate::ddl::create::put;
use datafusion::sql::sqlparser::ast::VisitMut;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, SqlState};
use quiver_cluster::{
    CatalogEdit, Database, Domain, IndexMethod, Table, TextSearchKind, View, may_name_text_search,
};
use quiver_parser::{parse_expression, text_of, visit_text_search_names};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The old and the new spelling of each object that has been renamed or moved.
struct Renamed(Vec<(TextSearchKind, String, String)>);

impl Renamed {
    fn between(before: &Database, now: &Database) -> Renamed {
        let changed = now.text_search.iter().filter_map(|object| {
            let kind = object.kind();
            let (old, new) = (stored_name(before, kind, object.oid)?, stored_name(now, kind, object.oid)?);
            (old != new).then_some((kind, old, new))
        });
        Renamed(changed.collect())
    }

    /// This and the following functions return whether they have changed anything.
    fn name(&self, kind: TextSearchKind, name: &mut String) -> bool {
        let found = self.0.iter().find(|(own, old, _)| *own == kind && old == name);
        found.map(|(_, _, new)| name.clone_from(new)).is_some()
    }

    fn tree<T: VisitMut>(&self, tree: &mut T) -> bool {
        let mut is_changed = false;
        visit_text_search_names(tree, |kind, name| is_changed |= self.name(kind, name));
        is_changed
    }

    fn expression(&self, sql: &mut String) -> Result<bool> {
        if self.0.is_empty() || !may_name_text_search(sql) {
            return Ok(false);
        }
        let mut expr = parse_expression(sql)?;
        let is_changed = self.tree(&mut expr);
        if is_changed {
            *sql = text_of(&expr);
        }
        Ok(is_changed)
    }

    fn table(&self, table: &mut Table) -> Result<bool> {
        let mut is_changed = false;
        for default in table.columns.iter_mut().filter_map(|column| column.default.as_mut()) {
            is_changed |= self.expression(&mut default.sql)?;
        }
        for (sql, _) in table.texts_mut() {
            is_changed |= self.expression(sql)?;
        }
        let options = table.indexes.iter_mut().flat_map(|index| &mut index.options);
        for (_, name) in options.filter(|(option, _)| option == BM25_OPTION) {
            is_changed |= self.name(TextSearchKind::Configuration, name);
        }
        Ok(is_changed)
    }

    /// The edits of views and domains.
    fn edits(&self, database: &Database) -> Result<Vec<CatalogEdit>> {
        let mut edits = Vec::new();
        for view in
            database.views.values().filter(|view| !self.0.is_empty() && may_name_text_search(&view.sql))
        {
            let mut query = query_of(view)?;
            if self.tree(&mut query) {
                let changed = View { sql: text_of(&query), ..View::clone(view) };
                edits.push(CatalogEdit::PutView(database.id, Arc::new(changed)));
            }
        }
        for domain in database.domains.values() {
            let mut changed = Domain::clone(domain);
            for sql in changed.default.iter_mut().chain(changed.checks.iter_mut().map(|check| &mut check.sql))
            {
                self.expression(sql)?;
            }
            if changed != **domain {
                edits.push(CatalogEdit::PutDomain(database.id, Arc::new(changed)));
            }
        }
        Ok(edits)
    }
}

/// Gives the indexes of a table the database's text search objects as they are now. Returns the indexes whose keys are out of date.
pub(in crate::ddl) fn renew_copies(database: &Database, table: &mut Table) -> Result<Vec<IndexId>> {
    let mut outdated = Vec::new();
    for index in &mut table.indexes {
        let mut is_current = true;
        let keys = index.columns.iter_mut().filter_map(|key| key.expression.as_mut());
        for text in keys.chain(&mut index.predicate) {
            let Some(copy) = &text.text_search else { continue };
            is_current &= copy.is_current(&database.text_search);
            text.text_search = copy_for(database, &table.columns, &text.sql, &text.columns)?;
        }
        if let Some(name) = bm25_configuration(index) {
            let oid = database.text_search_oid(TextSearchKind::Configuration, &[], name)?;
            let configuration = database.text_search.configuration(oid)?;
            if let IndexMethod::Bm25(own) = &mut index.method
                && own.configuration != *configuration
            {
                Arc::make_mut(own).configuration = Arc::unwrap_or_clone(configuration);
                is_current = false;
            }
        }
        outdated.extend((!is_current).then_some(index.id));
    }
    Ok(outdated)
}

/// `before` is the database as the statement found it.
pub(in crate::ddl) async fn follow_changes(ctx: &mut StatementContext<'_>, before: &Database) -> Result<()> {
    let now = ctx.txn.database();
    let may_have_moved = !now.text_search.is_empty() && !now.schemas.ptr_eq(&before.schemas);
    if now.text_search.ptr_eq(&before.text_search) && !may_have_moved {
        return Ok(());
    }
    let renamed = Renamed::between(before, &now);
    let edits = renamed.edits(&now)?;
    // The files of an index go by its oid, so an index with a new oid is built from the rows when the transaction commits.
    let (mut tables, mut new_ids) = (Vec::new(), BTreeMap::new());
    for table in now.tables.values().filter(|table| table.may_use_text_search()) {
        let mut changed = Table::clone(table);
        let is_renamed = renamed.table(&mut changed)?;
        for outdated in renew_copies(&now, &mut changed)? {
            new_ids.insert(outdated, IndexId(ctx.txn.new_oid()));
        }
        if is_renamed || changed.indexes != table.indexes {
            tables.push(changed);
        }
    }
    rebuild_indexes(ctx, edits, tables, new_ids, "text search objects").await
}

/// Stores changed tables along with other edits, and gives the outdated indexes among them their new oids. `cause` names what has changed.
pub(in crate::ddl) async fn rebuild_indexes(
    ctx: &mut StatementContext<'_>,
    mut edits: Vec<CatalogEdit>,
    tables: Vec<Table>,
    new_ids: BTreeMap<IndexId, IndexId>,
    cause: &str,
) -> Result<()> {
    let now = ctx.txn.database();
    for (old, new) in &new_ids {
        if let Some(comment) = now.comments.get(&(PG_CLASS, old.0, 0)) {
            edits.push(CatalogEdit::PutComment(now.id, (PG_CLASS, old.0, 0), None));
            edits.push(CatalogEdit::PutComment(now.id, (PG_CLASS, new.0, 0), Some(comment.clone())));
        }
    }
    for mut table in tables {
        renumber(&mut table, &new_ids);
        edits.push(put(ctx, table));
    }
    if !edits.is_empty() {
        ctx.txn.edit(edits).await?;
    }
    for id in new_ids.into_values() {
        check_rebuilt(ctx, id, cause).await?;
    }
    Ok(())
}

fn renumber(table: &mut Table, new_ids: &BTreeMap<IndexId, IndexId>) {
    let own = table.indexes.iter_mut().map(|index| &mut index.id);
    let links =
        table.partition_of.iter_mut().flat_map(|it| &mut it.indexes).flat_map(|(theirs, own)| [theirs, own]);
    let invalid = table.partitioning.iter_mut().flat_map(|it| &mut it.invalid_indexes);
    for id in own.chain(links).chain(invalid) {
        *id = new_ids.get(id).copied().unwrap_or(*id);
    }
}

/// Checks the rows of a table against an index that will be rebuilt, as CREATE INDEX does.
async fn check_rebuilt(ctx: &mut StatementContext<'_>, id: IndexId, cause: &str) -> Result<()> {
    let database = ctx.txn.database();
    let Some((table, position)) = database.index(id).filter(|(table, _)| !table.is_partitioned()) else {
        return Ok(());
    };
    let index = &table.indexes[position];
    let mut checked = crate::ddl::index::check_rows(ctx, table).await;
    if checked.is_ok() && index.unique {
        checked = ctx.txn.check_unique(table, id).await;
    }
    let is_owner = crate::privileges::access(ctx).has_privileges_of(table.owner);
    checked.map_err(|error| {
        let message = format!("cannot rebuild index \"{}\" with the changed {cause}", index.name);
        match error.state() {
            // A row holds the oid of an object that has been dropped.
            SqlState::INTERNAL_ERROR if error.message().starts_with("cache lookup failed") => {
                Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_detail(format!("Rows of table \"{}\" still use the dropped object.", table.name))
            }
            // The error may quote a row that the role cannot read.
            state if !is_owner => Error::new(state, message),
            _ => error,
        }
    })
}
