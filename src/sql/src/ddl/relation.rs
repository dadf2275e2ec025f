//! The ALTER actions common to all kinds of relation: changing the name, schema, owner and options.

use super::constraint::skipping;
use super::names::{
    check_row_type, index, is_missing, is_taken, last_part, new_owner, no_relation, schema, sequence, split,
    table, table_of_kind, view,
};
use super::tables::create::put;
use super::view::alter;
use super::{done, index as index_ddl, sequence as sequence_ddl};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use quiver_analyzer::bind::RelationName;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, Database, Table};
use quiver_parser::StorageChange;
use quiver_parser::ddl::{AlterRelation, AlterSequence, RelationKind, SequenceOption, TableAction};
use std::sync::Arc;

/// ALTER TABLE, ALTER VIEW and ALTER INDEX.
pub(super) async fn alter_relation(ctx: &mut StatementContext<'_>, alter: &AlterRelation) -> Result<Outcome> {
    let tag = match alter.kind {
        RelationKind::Table => "ALTER TABLE",
        RelationKind::View => "ALTER VIEW",
        RelationKind::MaterializedView => "ALTER MATERIALIZED VIEW",
        RelationKind::Index => "ALTER INDEX",
    };
    let name = match split(ctx, &alter.name) {
        Err(error) if alter.if_exists && is_missing(&error) => {
            let message = format!("relation \"{}\" does not exist, skipping", last_part(&alter.name));
            skipping(ctx, SqlState::UNDEFINED_TABLE, message);
            return done(tag);
        }
        name => name?,
    };
    if alter.kind == RelationKind::MaterializedView
        && let Err(error) = table_of_kind(ctx, &name, true)
        && !is_missing(&error)
    {
        return Err(error);
    }
    // PostgreSQL lets ALTER INDEX rename a table.
    let renames_table = alter.kind == RelationKind::Index
        && matches!(alter.actions[..], [TableAction::Rename(_)])
        && index(ctx, &name).is_none();
    if (renames_table || matches!(alter.kind, RelationKind::Table | RelationKind::MaterializedView))
        && let Ok(found) = table(ctx, &name)
    {
        use TableAction::{AlreadySo, Owner, Rename, RenameColumn, SetSchema, Storage};
        let changes_rows = |it: &&TableAction| {
            !matches!(
                it,
                AlreadySo(_) | Owner(_) | Rename(_) | RenameColumn { .. } | SetSchema(_) | Storage(_)
            )
        };
        if let Some(action) = alter.actions.iter().find(changes_rows).filter(|_| found.is_materialized()) {
            return Err(refused(action, &found.name, "materialized views"));
        }
        alter.actions.iter().try_for_each(|action| super::tables::typed::check_action(&found, action))?;
        match alter.actions.as_slice() {
            [SetSchema(to)] => move_table(ctx, &name, to).await?,
            _ => super::partitions::alter_tree(ctx, &found, alter).await?,
        }
        return done(tag);
    }
    let is_index = index(ctx, &name).is_some();
    let is_other = table(ctx, &name).is_ok() || sequence(ctx, &name).is_some() || is_index;
    if alter.kind == RelationKind::Index && !is_index && (is_other || view(ctx, &name).is_some()) {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not an index", name.name)));
    }
    if let Some(found) = view(ctx, &name).filter(|_| alter.kind != RelationKind::Index) {
        alter::alter_view(ctx, &found, &alter.actions).await?;
        return done(tag);
    }
    match alter.kind {
        _ if !is_other && alter.if_exists => {
            let message = format!("relation \"{}\" does not exist, skipping", name.name);
            skipping(ctx, SqlState::UNDEFINED_TABLE, message);
        }
        _ if !is_other => return Err(no_relation(&name)),
        RelationKind::View | RelationKind::MaterializedView => return Err(is_no(ctx, &name, "view")),
        RelationKind::Table if sequence(ctx, &name).is_some() => {
            alter_sequence(ctx, &alter.name, &name, &alter.actions).await?;
        }
        RelationKind::Table | RelationKind::Index => alter_index(ctx, &name, &alter.actions).await?,
    }
    done(tag)
}

/// The error for a name of the wrong kind: 42809 if a relation of another kind has it, and otherwise 42P01.
pub(super) fn is_no(ctx: &StatementContext<'_>, name: &RelationName, kind: &str) -> Error {
    let exists = match table(ctx, name) {
        Ok(_) => true,
        Err(error) => error.state() == SqlState::WRONG_OBJECT_TYPE,
    };
    match exists {
        true => Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a {kind}", name.name)),
        false => no_relation(name),
    }
}

/// The error for an ALTER TABLE action that this kind of relation does not support (42809).
pub(super) fn refused(action: &TableAction, name: &str, kind: &str) -> Error {
    let message = match action {
        TableAction::RenameColumn { .. } => format!("cannot rename columns of relation \"{name}\""),
        action => format!("ALTER action {} cannot be performed on relation \"{name}\"", action.name()),
    };
    Error::new(SqlState::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kind}."))
}

/// The schema that a relation is moved to, where its name must be free; `None` if it is there already.
pub(super) fn new_schema(database: &Database, from: u32, to: &Ident, names: &[&str]) -> Result<Option<u32>> {
    let found = schema(database, &quiver_parser::folded(to))?;
    if found.id == from {
        return Ok(None);
    }
    if let Some(name) = names.iter().find(|name| is_taken(database, found.id, name)) {
        let message = format!("relation \"{name}\" already exists in schema \"{}\"", found.name);
        return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
    }
    Ok(Some(found.id))
}

/// SET SCHEMA of a table: its indexes go with it, and the sequences that its columns own.
async fn move_table(ctx: &mut StatementContext<'_>, name: &RelationName, to: &Ident) -> Result<()> {
    let found = table(ctx, name)?;
    let database = ctx.txn.database();
    let owned = || database.sequences.values().filter(|it| it.owned_by.is_some_and(|(of, _)| of == found.id));
    let mut names = vec![found.name.as_str()];
    names.extend(found.indexes.iter().map(|index| index.name.as_str()));
    names.extend(owned().map(|sequence| sequence.name.as_str()));
    let Some(schema) = new_schema(&database, found.schema, to, &names)? else { return Ok(()) };
    check_row_type(&database, schema, &found.name)?;
    let id = ctx.session.database_id;
    let mut edits = Vec::new();
    for sequence in owned() {
        let moved = quiver_catalog::Sequence { schema, ..(**sequence).clone() };
        edits.push(CatalogEdit::PutSequence(id, Arc::new(moved)));
    }
    edits.push(put(ctx, Table { schema, ..(*found).clone() }));
    ctx.txn.edit(edits).await
}

/// Runs ALTER TABLE on a sequence as the equivalent ALTER SEQUENCE.
async fn alter_sequence(
    ctx: &mut StatementContext<'_>,
    said: &ObjectName,
    name: &RelationName,
    actions: &[TableAction],
) -> Result<()> {
    let option = |action: &TableAction| match action {
        TableAction::SetSchema(to) => Some(Ok(SequenceOption::SetSchema(to.clone()))),
        TableAction::Owner(owner) => Some(Ok(SequenceOption::OwnerTo(owner.clone()))),
        TableAction::Rename(new) => Some(Ok(SequenceOption::RenameTo(new.clone()))),
        TableAction::SetLogged(_) => None,
        action => Some(Err(refused(action, &name.name, "sequences"))),
    };
    let changes = actions.iter().filter_map(option).collect::<Result<Vec<_>>>()?;
    let alter = AlterSequence { name: said.clone(), if_exists: false, changes };
    sequence_ddl::alter_sequence(ctx, &alter).await.map(drop)
}

/// Applies ALTER actions to an index, whose owner and schema are always those of its table.
async fn alter_index(
    ctx: &mut StatementContext<'_>,
    name: &RelationName,
    actions: &[TableAction],
) -> Result<()> {
    for action in actions {
        match action {
            TableAction::SetSchema(_) => {
                let message = format!("cannot change schema of index \"{}\"", name.name);
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_hint("Change the schema of the table instead."));
            }
            TableAction::Owner(owner) => {
                new_owner(ctx, owner)?;
            }
            TableAction::Rename(new) => {
                index_ddl::rename_index(ctx, name, quiver_parser::folded(new)).await?
            }
            TableAction::Storage(StorageChange::Table(change)) => {
                index_ddl::alter_parameters(ctx, name, change).await?
            }
            TableAction::Storage(StorageChange::KeyStatistics(number, target)) => {
                index_ddl::set_statistics(ctx, name, *number, *target).await?
            }
            TableAction::AlreadySo("SET TABLESPACE") => {}
            TableAction::AttachIndex(partition) => {
                super::partitions::attach_index(ctx, name, partition).await?
            }
            action => return Err(refused(action, &name.name, "indexes")),
        }
    }
    Ok(())
}
