//! CREATE TABLE … CLONE: copies the definition of a table and its partitions, and has the copies share the stored rows and indexes.

use super::restored::{own_parts, suffix_of};
use crate::ddl::comment::PG_CLASS;
use crate::ddl::constraint::skipping;
use crate::ddl::names::{check_row_type, choose, creation_schema, is_taken, is_type, split, table_of_kind};
use crate::ddl::sequence::next_value;
use crate::outcome::Outcome;
use crate::privileges::{access, denied, see_catalog};
use crate::system_time::{context_in, past_transaction};
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{
    CatalogEdit, Column, ColumnDefault, ConstraintKind, Database, Index, Privileges, Schema, Securable,
    Sequence, TEMPORARY_SCHEMA, Table, UNLOGGED_OPTION,
};
use quiver_parser::ddl::CloneTable;
use quiver_wire::notice::Notice;
use std::collections::HashMap;
use std::sync::Arc;

/// One statement's work on a table and its partitions.
struct Cloning<'a> {
    statement: &'a CloneTable,
    suspends_expiry: bool,
    /// The database at the time that is cloned.
    origin: Arc<Database>,
    schema: Arc<Schema>,
    /// The oids of the copies of tables, indexes and constraints.
    oids: HashMap<u32, u32>,
    /// The copies of sequences.
    sequences: HashMap<TableId, Arc<Sequence>>,
}

pub(in crate::ddl) async fn clone_table(
    ctx: &mut StatementContext<'_>,
    statement: &CloneTable,
) -> Result<Outcome> {
    let name = split(ctx, &statement.name)?;
    let (schema, name) = (creation_schema(ctx, &name)?, name.name);
    if is_taken(&ctx.txn.database(), schema.id, &name) {
        let message = format!("relation \"{name}\" already exists");
        if !statement.if_not_exists {
            return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
        }
        skipping(ctx, SqlState::DUPLICATE_TABLE, format!("{message}, skipping"));
        return crate::ddl::done("CREATE TABLE");
    }
    check_row_type(&ctx.txn.database(), schema.id, &name)?;
    let (root, past) = match &statement.time {
        Some(time) => {
            let mut past = Box::pin(past_transaction(ctx, time, &[], &[])).await?;
            let root = readable_table(&context_in(ctx, &mut past), &statement.source);
            see_catalog(ctx);
            (root?, Some(past))
        }
        None => (readable_table(ctx, &statement.source)?, None),
    };
    if root.is_temporary() || schema.id == TEMPORARY_SCHEMA {
        return Err(Error::unsupported("CLONE with a temporary table").with_hint("Use CREATE TABLE ... AS."));
    }
    let origin = past.as_deref().unwrap_or(ctx.txn).database();
    let mut sources = origin.with_descendants(&root);
    sources.sort_by_key(|table| origin.ancestors(table).count());
    if sources.iter().any(|table| !table.triggers.is_empty() || table.foreign_keys().next().is_some()) {
        let message = format!("the foreign keys and triggers of table \"{}\" are not cloned", root.name);
        ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
    }
    let suspends_expiry = crate::ddl::suspends_expiry(&statement.parameters)?;
    let mut cloning = Cloning {
        statement,
        suspends_expiry,
        origin,
        schema,
        oids: HashMap::new(),
        sequences: HashMap::new(),
    };
    let mut tables = Vec::new();
    for source in sources {
        super::alter::refuse_pending(ctx, &source, "CLONE")?;
        let own_name = match source.id == root.id {
            true => name.clone(),
            false => {
                let (database, schema) = (ctx.txn.database(), cloning.schema.id);
                let suffix = suffix_of(&source.name, &root.name);
                choose(&name, "", suffix, |name| {
                    is_taken(&database, schema, name) || is_type(&database, schema, name)
                })
            }
        };
        let source = if past.is_some() { cloning.without_outdated_parts(ctx, &source)? } else { source };
        let clone = cloning.create(ctx, &source, own_name).await?;
        tables.push((source, clone));
    }
    Box::pin(ctx.txn.clone_rows(ctx.session.database_id, &tables, past.as_deref())).await?;
    let mut expired = 0;
    for (_, clone) in tables.iter().filter(|(source, _)| source.is_expiring()) {
        // An ordinary clone of the present reads no rows.
        if past.is_some() || suspends_expiry {
            let clone = ctx.txn.database().tables.get(&clone.id).unwrap_or(clone).clone();
            expired += Box::pin(ctx.txn.age_clone(&clone, past.as_deref())).await?;
        }
    }
    crate::ddl::report_expired(ctx, expired, suspends_expiry);
    crate::ddl::done("CREATE TABLE")
}

/// A table of which the current role may read every row and column.
fn readable_table(ctx: &StatementContext<'_>, name: &ObjectName) -> Result<Arc<Table>> {
    let (table, access) = (table_of_kind(ctx, &split(ctx, name)?, false)?, access(ctx));
    access.require(Securable::Schema(table.schema), Privileges::USAGE)?;
    access.require(Securable::Relation(table.id), Privileges::SELECT)?;
    if access.is_restricted_on(&table) {
        return Err(denied(format!("permission denied to clone table \"{}\"", table.name))
            .with_detail("A clone has all rows, and row-level security restricts the current role."));
    }
    Ok(table)
}

impl Cloning<'_> {
    /// A table of the past without the indexes and domains whose definitions have changed since, and which its data might contradict.
    fn without_outdated_parts(
        &self,
        ctx: &mut StatementContext<'_>,
        source: &Arc<Table>,
    ) -> Result<Arc<Table>> {
        let (now, mut table) = (ctx.txn.database(), Table::clone(source));
        crate::ddl::adopt_definitions(ctx, (&self.origin, source), &mut table, true)?;
        let mut warn = |part: String| {
            let message = format!("{part} is not cloned, because a definition that it needs has changed");
            ctx.notices.push(Notice::warning(SqlState::WARNING, message));
        };
        let is_outdated = |index: &mut Index| {
            let mut alone = Table { indexes: vec![index.clone()], ..Table::clone(source) };
            let mut called = index.texts().filter_map(|it| it.routines.as_ref()).flat_map(|it| &it.routines);
            called.any(|it| self.origin.routines.get(it.oid) != now.routines.get(it.oid))
                || !crate::ddl::text_search::renew_copies(&now, &mut alone)
                    .is_ok_and(|outdated| outdated.is_empty())
        };
        table.indexes.extract_if(.., is_outdated).for_each(|index| warn(format!("index \"{}\"", index.name)));
        for column in table.columns.iter_mut().filter(|column| !column.dropped) {
            let has_changed = |oid: u32| self.origin.domains.get(&oid) != now.domains.get(&oid);
            if now.inner_domains(&column.ty, None).into_iter().any(has_changed) {
                return Err(Error::unsupported(format!(
                    "cloning column \"{}\" after a domain within its type has changed",
                    column.name
                )));
            }
            let is_outdated = |oid: &mut u32| {
                let own = self.origin.domain_chain(Some(*oid)).map(|it| it.oid);
                own.chain(self.origin.inner_domains(&column.ty, Some(*oid))).any(has_changed)
            };
            if column.domain.take_if(is_outdated).is_some() {
                warn(format!("the domain of column \"{}\"", column.name));
            }
        }
        Ok(Arc::new(table))
    }

    /// Creates the copy of one table, still without rows. The copy of its parent exists already.
    async fn create(
        &mut self,
        ctx: &mut StatementContext<'_>,
        source: &Table,
        name: String,
    ) -> Result<Arc<Table>> {
        let table = Table {
            id: TableId(ctx.txn.new_oid()),
            schema: self.schema.id,
            name,
            owner: ctx.current_role(),
            shards: ctx.txn.new_shards(self.schema.id, source.shards.len()),
            version: 0,
            referrers: Vec::new(),
            disabled_foreign_keys: Vec::new(),
            triggers: Vec::new(),
            ..source.clone()
        };
        let mut table = own_parts(ctx, table, &source.name)?;
        for column in table.columns.iter_mut().filter(|column| !column.dropped) {
            crate::ddl::adopt_collation(column, &self.origin, &ctx.txn.database())?;
        }
        table.options.retain(|(name, _)| name != UNLOGGED_OPTION);
        table
            .options
            .extend(self.statement.is_unlogged.then(|| (UNLOGGED_OPTION.to_owned(), "true".to_owned())));
        if self.suspends_expiry {
            table.suspend_expiry();
        }
        self.link(source, &mut table);
        let mut edits = self.copy_sequences(ctx, source, &mut table).await;
        let comments =
            self.origin.comments.range((PG_CLASS, source.id.0, 0)..=(PG_CLASS, source.id.0, u32::MAX));
        edits.extend(comments.map(|((.., column), text)| {
            CatalogEdit::PutComment(self.origin.id, (PG_CLASS, table.id.0, *column), Some(text.clone()))
        }));
        let table = Arc::new(table);
        edits.push(CatalogEdit::PutTable(self.origin.id, table.clone()));
        ctx.txn.edit(edits).await?;
        Ok(table)
    }

    /// Attaches a copy to the copy of its parent. A partition that is cloned alone becomes an independent table.
    fn link(&mut self, source: &Table, table: &mut Table) {
        let constraints =
            source.constraints.iter().filter(|it| !matches!(it.kind, ConstraintKind::ForeignKey(_)));
        self.oids.insert(source.id.0, table.id.0);
        self.oids.extend(constraints.zip(&table.constraints).map(|(old, new)| (old.id, new.id)));
        self.oids.extend(source.indexes.iter().zip(&table.indexes).map(|(old, new)| (old.id.0, new.id.0)));
        let oid = |old: u32| self.oids.get(&old).copied();
        let index = |old: IndexId| oid(old.0).map(IndexId);
        if let Some(partitioning) = &mut table.partitioning {
            partitioning.invalid_indexes =
                partitioning.invalid_indexes.iter().copied().filter_map(index).collect();
        }
        table.partition_of = table.partition_of.take().and_then(|mut place| {
            place.parent = TableId(oid(place.parent.0)?);
            place.indexes =
                place.indexes.iter().filter_map(|(parent, own)| index(*parent).zip(index(*own))).collect();
            place.constraints =
                place.constraints.iter().filter_map(|(parent, own)| oid(*parent).zip(oid(*own))).collect();
            Some(place)
        });
    }

    /// Copies the sequences that the source owns, and has the copy's definitions use them. A default keeps an independent sequence, as
    /// long as that exists.
    async fn copy_sequences(
        &mut self,
        ctx: &mut StatementContext<'_>,
        source: &Table,
        table: &mut Table,
    ) -> Vec<CatalogEdit> {
        let (now, mut edits) = (ctx.txn.database(), Vec::new());
        let used = |column: &Column| {
            column.identity.map(|it| it.sequence).or_else(|| column.default.as_ref()?.sequence)
        };
        let needed = source.columns.iter().filter_map(|column| {
            let old = self.origin.sequences.get(&used(column)?)?;
            let is_own =
                column.identity.is_some() || old.owned_by.is_some_and(|(owner, _)| owner == source.id);
            (is_own || !now.sequences.contains_key(&old.id)).then_some((old.clone(), column))
        });
        let owned = self.origin.sequences.values().filter_map(|old| {
            let (_, id) = old.owned_by.filter(|(owner, _)| *owner == source.id)?;
            Some((old.clone(), source.columns.iter().find(|it| it.id == id)?))
        });
        for (old, column) in needed.chain(owned).collect::<Vec<_>>() {
            if self.sequences.contains_key(&old.id) {
                continue;
            }
            // The sequence may have been restarted since a time in the past.
            let copy = match self.statement.time {
                Some(_) => Sequence::clone(&old),
                None => ctx.txn.at_current_position(&old).await,
            };
            let is_used = |name: &str| {
                is_taken(&now, table.schema, name) || self.sequences.values().any(|it| it.name == name)
            };
            let copy = Arc::new(Sequence {
                id: TableId(ctx.txn.new_oid()),
                schema: table.schema,
                name: choose(&table.name, &column.name, "seq", is_used),
                owner: table.owner,
                owned_by: Some((table.id, column.id)),
                ..copy
            });
            edits.push(CatalogEdit::PutSequence(now.id, copy.clone()));
            self.sequences.insert(old.id, copy);
        }
        crate::ddl::redirect_sequences(ctx, table, &self.sequences);
        for column in &mut table.columns {
            let Some(new) = used(column).and_then(|id| self.sequences.get(&id).or(now.sequences.get(&id)))
            else {
                continue;
            };
            column.identity.iter_mut().for_each(|identity| identity.sequence = new.id);
            if let (Some(default), Some(schema)) = (&mut column.default, now.schemas.get(&new.schema)) {
                *default = ColumnDefault { sql: next_value(&schema.name, &new.name), sequence: Some(new.id) };
            }
        }
        edits
    }
}
