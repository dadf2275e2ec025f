//! Runs DROP statements, and drops the objects that belong to a dropped table or column.

use super::constraint::{TableMaker, skipping};
use super::tables::alter::{drop_comments, refuse_pending};
use super::tables::changes::Changes;

use super::constraint::foreign_key::{Going, cascades, drop_referrers, forget};
use super::done;
use super::names::{index, is_missing, last_part, schema, sequence, split, table, table_of_kind, view};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Expr, ObjectName, visit_expressions};
use quiver_analyzer::bind::RelationName;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, IndexId, Result, SqlState, TableId};
use quiver_catalog::{CatalogEdit, Column, ConstraintKind, ForeignKey, Sequence, Table};
use quiver_parser::ddl::ObjectKind;
use quiver_parser::{folded, parse_expression};
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

/// DROP of one or several objects of a kind.
pub(super) async fn drop_objects(
    ctx: &mut StatementContext<'_>,
    kind: ObjectKind,
    if_exists: bool,
    names: &[ObjectName],
    cascade: bool,
) -> Result<Outcome> {
    if matches!(kind, ObjectKind::Table | ObjectKind::MaterializedView) {
        drop_tables(ctx, kind, names, if_exists, cascade).await?;
        return done(&format!("DROP {}", kind.keyword()));
    }
    for name in distinct_objects(ctx, kind, names) {
        let dropped = match kind {
            ObjectKind::Index => drop_index(ctx, name, if_exists, cascade).await,
            ObjectKind::Sequence => drop_sequence(ctx, name, if_exists).await,
            ObjectKind::Schema => drop_schema(ctx, name, names, if_exists, cascade).await,
            ObjectKind::View => drop_view(ctx, name, if_exists).await,
            other => {
                return Err(Error::internal(format!("DROP {} has a handler of its own", other.keyword())));
            }
        };
        match dropped {
            Err(error) if if_exists && error.state() == SqlState::INVALID_SCHEMA_NAME => {
                skipping(ctx, error.state(), format!("{}, skipping", error.message()));
            }
            dropped => dropped?,
        }
    }
    done(&format!("DROP {}", kind.keyword()))
}

/// Keeps one name for each object. Once a relation is dropped, a second name would find another one further along the search path,
/// for which the statement was not authorised.
fn distinct_objects<'a>(
    ctx: &StatementContext<'_>,
    kind: ObjectKind,
    names: &'a [ObjectName],
) -> Vec<&'a ObjectName> {
    let oid = |name: &ObjectName| {
        let name = split(ctx, name).ok()?;
        match kind {
            ObjectKind::Index => index(ctx, &name).map(|(table, at)| table.indexes[at].id.0),
            ObjectKind::Sequence => sequence(ctx, &name).map(|it| it.id.0),
            ObjectKind::View => view(ctx, &name).map(|it| it.id.0),
            ObjectKind::Schema => schema(&ctx.txn.database(), &name.name).ok().map(|it| it.id),
            _ => None,
        }
    };
    let mut seen = HashSet::new();
    names.iter().filter(|&name| oid(name).is_none_or(|oid| seen.insert(oid))).collect()
}

fn missing(
    ctx: &mut StatementContext<'_>,
    if_exists: bool,
    what: &str,
    name: &str,
    state: SqlState,
) -> Result<()> {
    if if_exists {
        skipping(ctx, state, format!("{what} \"{name}\" does not exist, skipping"));
        return Ok(());
    }
    Err(Error::new(state, format!("{what} \"{name}\" does not exist")))
}

/// Drops tables together, so that they may reference each other.
async fn drop_tables(
    ctx: &mut StatementContext<'_>,
    kind: ObjectKind,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let mut tables: Vec<Arc<Table>> = Vec::new();
    for name in names {
        let found = split(ctx, name).and_then(|name| {
            table_of_kind(ctx, &name, kind != ObjectKind::Table).map_err(|error| named(error, kind, &name))
        });
        match found {
            Ok(found) if tables.iter().any(|table| table.id == found.id) => {}
            Ok(found) => tables.push(found),
            Err(error) if if_exists && is_missing(&error) => {
                skipping(ctx, error.state(), format!("{}, skipping", error.message()));
            }
            Err(error) => return Err(error),
        }
    }
    drop_found_tables(ctx, tables, cascade).await
}

pub(super) async fn drop_found_tables(
    ctx: &mut StatementContext<'_>,
    tables: Vec<Arc<Table>>,
    cascade: bool,
) -> Result<()> {
    let gone: Vec<TableId> = tables.iter().map(|table| table.id).collect();
    let mut edits = Vec::new();
    let mut changes = Changes::new(ctx);
    for table in &tables {
        refuse_pending(ctx, table, "DROP TABLE")?;
        let what = format!("table {}", table.name);
        let going = Going { needed: what.clone(), what, table };
        drop_referrers(ctx, &mut changes, &going, |_| true, &gone, cascade)?;
        edits.extend(table_edits(ctx, &mut changes, table));
    }
    edits.extend(changes.edits(ctx, &gone));
    ctx.txn.edit(edits).await
}

/// Rewords an undefined-table error to name the kind of object, as in `table "x" does not exist`.
fn named(error: Error, kind: ObjectKind, name: &RelationName) -> Error {
    match error.state() {
        SqlState::UNDEFINED_TABLE => {
            Error::new(error.state(), format!("{} \"{name}\" does not exist", kind.keyword().to_lowercase()))
        }
        _ => error,
    }
}

async fn drop_view(ctx: &mut StatementContext<'_>, name: &ObjectName, if_exists: bool) -> Result<()> {
    let name = split(ctx, name)?;
    let Some(found) = view(ctx, &name) else {
        if table(ctx, &name).is_ok() {
            return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a view", name.name))
                .with_hint("Use DROP TABLE to remove a table."));
        }
        return missing(ctx, if_exists, "view", &name.to_string(), SqlState::UNDEFINED_TABLE);
    };
    let mut edits = drop_comments(ctx, found.id.0);
    edits.push(CatalogEdit::DropView(ctx.session.database_id, found.id));
    ctx.txn.edit(edits).await
}

/// The edits that drop a table, the sequences that its columns own, and its comments.
fn table_edits(ctx: &StatementContext<'_>, changes: &mut Changes, table: &Table) -> Vec<CatalogEdit> {
    // An inherited foreign key is not among the referrers of the table that it references, so that table needs no lock.
    let own = table.constraints.iter().filter(|it| table.parent_constraint(it.id).is_none());
    own.for_each(|constraint| forget(changes, table.id, constraint));
    let database = ctx.session.database_id;
    let mut edits = owned(ctx, table.id, None);
    edits.extend(drop_comments(ctx, table.id.0));
    edits.extend(super::comment::of_dropped_parts(ctx, table, None));
    edits.push(CatalogEdit::DropTable(database, table.id));
    edits
}

/// Whether a table, or one column of it, owns a sequence.
pub(super) fn is_owned(sequence: &Sequence, table: TableId, column: Option<ColumnId>) -> bool {
    sequence.owned_by.is_some_and(|(of, by)| of == table && column.is_none_or(|column| column == by))
}

/// Drops the sequences that a table, or one column of it, owns.
fn owned(ctx: &StatementContext<'_>, table: TableId, column: Option<ColumnId>) -> Vec<CatalogEdit> {
    let database = ctx.txn.database();
    let owned = database.sequences.values().filter(|sequence| is_owned(sequence, table, column));
    owned.map(|sequence| CatalogEdit::DropSequence(ctx.session.database_id, sequence.id)).collect()
}

async fn drop_index(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let name = split(ctx, name)?;
    let Some((found, position)) = index(ctx, &name) else {
        return missing(ctx, if_exists, "index", &name.name, SqlState::UNDEFINED_OBJECT);
    };
    let id = found.indexes[position].id;
    if let Some(constraint) = found.constraint_of(id) {
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!(
                "cannot drop index {} because constraint {} on table {} requires it",
                name.name, constraint.name, found.name
            ),
        )
        .with_hint(format!("You can drop constraint {} on table {} instead.", constraint.name, found.name)));
    }
    let mut changes = Changes::new(ctx);
    let what = format!("index {}", name.name);
    let going = Going { needed: what.clone(), what, table: &found };
    drop_referrers(ctx, &mut changes, &going, |key| key.index == id, &[], cascade)?;
    if let Some(table) = changes.table(found.id) {
        table.indexes.remove(position);
    }
    let mut edits = drop_comments(ctx, id.0);
    edits.extend(changes.edits(ctx, &[]));
    ctx.txn.edit(edits).await
}

async fn drop_sequence(ctx: &mut StatementContext<'_>, name: &ObjectName, if_exists: bool) -> Result<()> {
    let name = split(ctx, name)?;
    let Some(found) = sequence(ctx, &name) else {
        return missing(ctx, if_exists, "sequence", &name.name, SqlState::UNDEFINED_TABLE);
    };
    let database = ctx.txn.database();
    database.tables.values().try_for_each(|table| refuse_identity(table, &found))?;
    let mut edits = drop_comments(ctx, found.id.0);
    edits.push(CatalogEdit::DropSequence(ctx.session.database_id, found.id));
    ctx.txn.edit(edits).await
}

/// Fails with 2BP01 if an identity column of the table needs a sequence that is to be dropped.
fn refuse_identity(table: &Table, sequence: &Sequence) -> Result<()> {
    let is_user = |column: &&Column| column.identity.is_some_and(|it| it.sequence == sequence.id);
    let Some(column) = table.columns.iter().find(is_user) else { return Ok(()) };
    Err(Error::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        format!(
            "cannot drop sequence {} because column {} of table {} requires it",
            sequence.name, column.name, table.name
        ),
    )
    .with_hint(format!("You can drop column {} of table {} instead.", column.name, table.name)))
}

pub(super) fn depends(what: &str) -> Error {
    Error::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        format!("cannot drop {what} because other objects depend on it"),
    )
    .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

/// Drops one of `all` the schemas that a statement names.
async fn drop_schema(
    ctx: &mut StatementContext<'_>,
    name: &ObjectName,
    all: &[ObjectName],
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let name = split(ctx, name)?.name;
    let Ok(found) = schema(&ctx.txn.database(), &name) else {
        return missing(ctx, if_exists, "schema", &name, SqlState::INVALID_SCHEMA_NAME);
    };
    if matches!(name.as_str(), "pg_catalog" | "information_schema") {
        return Err(Error::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop schema {name} because it is required by the database system"),
        ));
    }
    let database = ctx.txn.database();
    let tables: Vec<Arc<Table>> =
        database.tables.values().filter(|table| table.schema == found.id).cloned().collect();
    let sequences: Vec<_> =
        database.sequences.values().filter(|sequence| sequence.schema == found.id).cloned().collect();
    let views: Vec<_> = database
        .views
        .values()
        .filter(|view| view.schema == found.id && !database.tables.contains_key(&view.id))
        .cloned()
        .collect();
    let types: Vec<_> = database.types.values().filter(|it| it.schema == found.id).cloned().collect();
    let domains: Vec<_> = database.domains.values().filter(|it| it.schema == found.id).cloned().collect();
    let first = tables
        .first()
        .map(|table| format!("table {name}.{}", table.name))
        .or_else(|| sequences.first().map(|sequence| format!("sequence {name}.{}", sequence.name)))
        .or_else(|| views.first().map(|view| format!("view {name}.{}", view.name)))
        .or_else(|| types.first().map(|it| format!("type {}", it.ty.name)))
        .or_else(|| domains.first().map(|it| format!("type {name}.{}", it.name)));
    if let (Some(first), false) = (first, cascade) {
        return Err(
            depends(&format!("schema {name}")).with_detail(format!("{first} depends on schema {name}"))
        );
    }
    // Unlike in PostgreSQL, the sequence of an identity column can have been moved out of its table's schema.
    let schemas: HashSet<u32> =
        all.iter().filter_map(|name| schema(&database, &last_part(name)).ok()).map(|it| it.id).collect();
    for sequence in &sequences {
        let owner = sequence.owned_by.and_then(|(id, _)| database.tables.get(&id));
        if let Some(table) = owner.filter(|table| !schemas.contains(&table.schema)) {
            refuse_identity(table, sequence)?;
        }
    }
    let full =
        |name: &str| if found.name == "public" { name.to_owned() } else { format!("{}.{name}", found.name) };
    let owned = |it: &&Arc<Sequence>| it.owned_by.is_none();
    let names: Vec<String> = (tables.iter().map(|it| format!("table {}", full(&it.name))))
        .chain(sequences.iter().filter(owned).map(|it| format!("sequence {}", full(&it.name))))
        .chain(views.iter().map(|it| format!("view {}", full(&it.name))))
        .chain(types.iter().map(|it| format!("type {}", it.ty.name)))
        .chain(domains.iter().map(|it| format!("type {}", full(&it.name))))
        .collect();
    if !names.is_empty() {
        ctx.notices.push(cascades(names));
    }
    let gone: Vec<TableId> =
        tables.iter().map(|table| table.id).chain(views.iter().map(|view| view.id)).collect();
    let (mut edits, mut changes) = (Vec::new(), Changes::new(ctx));
    for table in &tables {
        let what = format!("table {name}.{}", table.name);
        let going = Going { needed: what.clone(), what, table };
        drop_referrers(ctx, &mut changes, &going, |_| true, &gone, true)?;
    }
    for view in views {
        edits.extend(drop_comments(ctx, view.id.0));
        edits.push(CatalogEdit::DropView(ctx.session.database_id, view.id));
    }
    for table in tables {
        edits.extend(table_edits(ctx, &mut changes, &table));
    }
    edits.extend(changes.edits(ctx, &gone));
    edits.extend(
        sequences.iter().map(|sequence| CatalogEdit::DropSequence(ctx.session.database_id, sequence.id)),
    );
    for it in types {
        edits.extend(drop_comments(ctx, it.ty.oid));
        edits.push(CatalogEdit::DropType(ctx.session.database_id, it.ty.oid));
    }
    for it in domains {
        edits.extend(drop_comments(ctx, it.oid));
        edits.push(CatalogEdit::DropDomain(ctx.session.database_id, it.oid));
    }
    edits.extend(super::extension::leave_schema(&database, found.id));
    edits.push(CatalogEdit::DropSchema(ctx.session.database_id, found.id));
    ctx.txn.edit(edits).await
}

/// The generated columns whose expressions read column `id`.
pub(super) fn generated_from(table: &Table, id: ColumnId) -> Result<Vec<Column>> {
    let name = &table.columns[usize::from(id.0) - 1].name;
    let mut found = Vec::new();
    for column in &table.columns {
        let Some(sql) = &column.generated else { continue };
        let reads = visit_expressions(&parse_expression(sql)?, |expr| match expr {
            Expr::Identifier(ident) if folded(ident) == *name => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        if reads.is_break() && column.id != id {
            found.push(column.clone());
        }
    }
    Ok(found)
}

/// DROP COLUMN: the column, and the keys, indexes, checks and sequences that need it.
pub(super) fn drop_column_objects(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    id: ColumnId,
    cascade: bool,
) -> Result<()> {
    let generated = generated_from(&maker.table, id)?;
    if !generated.is_empty() {
        let table = maker.table.name.clone();
        let what = format!("column {} of table {table}", maker.table.columns[usize::from(id.0) - 1].name);
        let names = generated.iter().map(|other| format!("column {} of table {table}", other.name));
        if !cascade {
            let detail: Vec<String> = names.map(|name| format!("{name} depends on {what}")).collect();
            return Err(depends(&what).with_detail(detail.join("\n")));
        }
        ctx.notices.push(cascades(names.collect()));
        for other in generated {
            drop_column_objects(ctx, maker, other.id, true)?;
        }
    }
    let own = maker.table.id;
    let what =
        format!("column {} of table {}", maker.table.columns[usize::from(id.0) - 1].name, maker.table.name);
    let gone: Vec<_> = maker.table.indexes.iter().filter(|it| it.reads(id)).map(|it| it.id).collect();
    // A foreign key also needs the columns that its unique index merely includes.
    let is_needed = |key: &ForeignKey| key.referenced.contains(&id) || gone.contains(&key.index);
    // Foreign keys that include the column are dropped with it.
    let is_left = |key: &ForeignKey| is_needed(key) && !key.columns.contains(&id);
    drop_references_to_itself(ctx, maker, &what, is_left, cascade)?;
    drop_own_referrers(ctx, maker, what, is_needed, cascade)?;
    let of_column = |(_, key): &(_, &ForeignKey)| key.columns.contains(&id);
    let foreign_keys: Vec<_> =
        maker.table.foreign_keys().filter(of_column).map(|(constraint, _)| constraint.clone()).collect();
    for constraint in foreign_keys {
        forget(&mut maker.others, own, &constraint);
        maker.table.referrers.retain(|it| it.constraint != constraint.id);
        maker.table.constraints.retain(|it| it.id != constraint.id);
    }
    let table = &mut maker.table;
    // A constraint goes with one of its own columns, but not with a column that only an expression of it reads.
    let is_read_only = |it: &&quiver_catalog::Index| {
        it.reads(id) && it.columns.iter().all(|key| key.expression.is_some() || key.column != id)
    };
    let kept = table.indexes.iter().filter(|it| it.is_exclusion()).filter(is_read_only);
    let kept: Vec<String> =
        kept.map(|it| format!("constraint {} on table {}", it.name, table.name)).collect();
    if !kept.is_empty() {
        let what = format!("column {} of table {}", table.columns[usize::from(id.0) - 1].name, table.name);
        if !cascade {
            let detail: Vec<String> = kept.iter().map(|name| format!("{name} depends on {what}")).collect();
            return Err(depends(&what).with_detail(detail.join("\n")));
        }
        ctx.notices.push(cascades(kept));
    }
    table.indexes.retain(|index| !gone.contains(&index.id));
    table.constraints.retain(|constraint| match &constraint.kind {
        ConstraintKind::Check { columns, .. } => !columns.contains(&id),
        other => other.own_index().is_none_or(|index| !gone.contains(&index)),
    });
    if table.shard_key.contains(&id) {
        if table.shards.len() > 1 {
            return Err(Error::unsupported("dropping a column that rows are distributed by"));
        }
        table.shard_key.clear();
    }
    super::tables::storage::forget_column(table, id);
    super::tables::table_options::drop_column(ctx, table, id, cascade)?;
    let column = &mut table.columns[usize::from(id.0) - 1];
    column.dropped = true;
    column.not_null = false;
    column.default = None;
    column.identity = None;
    column.generated = None;
    column.name = format!("........pg.dropped.{}........", id.0);
    maker.edits.extend(owned(ctx, own, Some(id)));
    Ok(())
}

/// Drops the foreign keys that refer to a table which is being altered, with one of its parts.
fn drop_own_referrers(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    what: String,
    is_needed: impl Fn(&ForeignKey) -> bool,
    cascade: bool,
) -> Result<()> {
    let table = maker.table.clone();
    let going = Going { needed: what.clone(), what, table: &table };
    drop_referrers(ctx, &mut maker.others, &going, is_needed, &[table.id], cascade)?;
    if let Some(changed) = maker.others.table(table.id) {
        maker.table.referrers.retain(|referrer| changed.referrers.contains(referrer));
    }
    Ok(())
}

/// Drops the self-referencing foreign keys of a table that is being altered, if they need the part that is dropped.
fn drop_references_to_itself(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    what: &str,
    is_needed: impl Fn(&ForeignKey) -> bool,
    cascade: bool,
) -> Result<()> {
    let table = &mut maker.table;
    let own = table.foreign_keys().filter(|(_, key)| key.table == table.id && is_needed(key));
    let own: Vec<(u32, String)> = own.map(|(it, _)| (it.id, it.name.clone())).collect();
    let Some((_, first)) = own.first() else { return Ok(()) };
    if !cascade {
        let detail = format!("constraint {first} on table {} depends on {what}", table.name);
        return Err(depends(what).with_detail(detail));
    }
    let names = own.iter().map(|(_, name)| format!("constraint {name} on table {}", table.name)).collect();
    ctx.notices.push(cascades(names));
    table.constraints.retain(|it| own.iter().all(|(id, _)| *id != it.id));
    table.referrers.retain(|it| own.iter().all(|(id, _)| *id != it.constraint));
    Ok(())
}

/// Drops the foreign keys that depend on a constraint's index in a table that is being altered.
pub(super) fn drop_referrers_of_index(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    index: IndexId,
    what: String,
    cascade: bool,
) -> Result<()> {
    let name = maker.table.indexes.iter().find(|found| found.id == index).map(|found| found.name.clone());
    let needed = format!("index {}", name.unwrap_or_default());
    drop_references_to_itself(ctx, maker, &what, |key| key.index == index, cascade)?;
    let table = maker.table.clone();
    let going = Going { needed, what, table: &table };
    drop_referrers(ctx, &mut maker.others, &going, |key| key.index == index, &[table.id], cascade)?;
    if let Some(changed) = maker.others.table(table.id) {
        maker.table.referrers.retain(|referrer| changed.referrers.contains(referrer));
    }
    Ok(())
}
