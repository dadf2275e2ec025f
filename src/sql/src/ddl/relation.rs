//! What ALTER says of a relation of any kind: its name, its schema, its owner, its options.

use super::constraint::skipping;
use super::create::put;
use super::names::{
    index, is_missing, is_taken, last_part, new_owner, no_relation, schema, sequence, split, table, view,
};
use super::{alter_view, done, index as index_ddl, sequence as sequence_ddl};
use crate::outcome::Outcome;
use datafusion::sql::sqlparser::ast::{
    AlterColumnOperation, AlterIndexOperation, AlterTable, AlterTableOperation, Ident, ObjectName,
    RenameTableNameKind,
};
use quiver_analyzer::bind::RelationName;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_cluster::{CatalogEdit, Database, Table};
use quiver_parser::{AlterRelation, AlterSequence, AlterWord, RelationChange, SequenceOption, StorageChange};
use std::sync::Arc;

/// ALTER VIEW, and ALTER TABLE of a kind that all relations know.
pub(crate) async fn alter_relation(ctx: &mut StatementContext<'_>, alter: &AlterRelation) -> Result<Outcome> {
    let tag = match alter.word {
        AlterWord::Table => "ALTER TABLE",
        AlterWord::View => "ALTER VIEW",
        AlterWord::Index => "ALTER INDEX",
        AlterWord::Type => "ALTER TYPE",
    };
    let name = match split(ctx, &alter.name) {
        Err(error) if alter.if_exists && is_missing(&error) => {
            let message = format!("relation \"{}\" does not exist, skipping", last_part(&alter.name));
            skipping(ctx, SqlState::UNDEFINED_TABLE, message);
            return done(tag);
        }
        name => name?,
    };
    let is_index = index(ctx, &name).is_some();
    let is_other = table(ctx, &name).is_ok() || sequence(ctx, &name).is_some() || is_index;
    if alter.word == AlterWord::Index && !is_index && (is_other || view(ctx, &name).is_some()) {
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not an index", name.name)));
    }
    if let Some(found) = view(ctx, &name) {
        alter_view::alter_view(ctx, &found, &alter.changes).await?;
        return done(tag);
    }
    match alter.word {
        _ if !is_other && alter.if_exists => {
            let message = format!("relation \"{}\" does not exist, skipping", name.name);
            skipping(ctx, SqlState::UNDEFINED_TABLE, message);
        }
        _ if !is_other => return Err(no_relation(&name)),
        AlterWord::View | AlterWord::Type => return Err(is_no(ctx, &name, "view")),
        AlterWord::Table if let Ok(found) = table(ctx, &name) => match alter.changes.as_slice() {
            [RelationChange::Schema(to)] => move_table(ctx, &name, to).await?,
            _ => {
                let operations: Vec<_> = alter.operations().cloned().collect();
                let storage: Vec<_> = alter.storage_changes().collect();
                super::alter::alter_found(ctx, &found, &operations, &storage).await?;
            }
        },
        AlterWord::Table if sequence(ctx, &name).is_some() => {
            alter_sequence(ctx, &alter.name, &name, &alter.changes).await?;
        }
        AlterWord::Table | AlterWord::Index => alter_index(ctx, &alter.name, &name, &alter.changes).await?,
    }
    done(tag)
}

/// 42809 for a relation of another kind; 42P01 if there is none of the name.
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

/// ALTER TABLE of what is no table.
pub(super) async fn alter_other(ctx: &mut StatementContext<'_>, alter: &AlterTable) -> Result<Outcome> {
    let changes =
        alter.operations.iter().cloned().map(|it| RelationChange::Operation(Box::new(it))).collect();
    let (name, if_exists) = (alter.name.clone(), alter.if_exists);
    alter_relation(ctx, &AlterRelation { word: AlterWord::Table, name, if_exists, changes }).await
}

/// The name in RENAME TO.
pub(super) fn new_name(operation: &AlterTableOperation) -> Option<&ObjectName> {
    match operation {
        AlterTableOperation::RenameTable {
            table_name: RenameTableNameKind::To(name) | RenameTableNameKind::As(name),
        } => Some(name),
        _ => None,
    }
}

/// 42809 for what only tables can do, or the kind cannot.
pub(super) fn refused(operation: &AlterTableOperation, name: &str, kind: &str) -> Error {
    use AlterColumnOperation as Column;
    use AlterTableOperation as Op;
    let action = match operation {
        Op::RenameColumn { .. } => {
            let message = format!("cannot rename columns of relation \"{name}\"");
            return Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_detail(format!("This operation is not supported for {kind}."));
        }
        Op::AddColumn { .. } => "ADD COLUMN".to_owned(),
        Op::DropColumn { .. } => "DROP COLUMN".to_owned(),
        Op::AddConstraint { .. } => "ADD CONSTRAINT".to_owned(),
        Op::DropConstraint { .. } => "DROP CONSTRAINT".to_owned(),
        Op::AlterColumn { op, .. } => {
            let what = match op {
                Column::SetNotNull => "SET NOT NULL",
                Column::DropNotNull => "DROP NOT NULL",
                Column::SetDataType { .. } => "SET DATA TYPE",
                Column::AddGenerated { .. } => "ADD IDENTITY",
                Column::SetDefault { .. } | Column::DropDefault => "SET DEFAULT",
            };
            format!("ALTER COLUMN ... {what}")
        }
        Op::EnableRowLevelSecurity => "ENABLE ROW SECURITY".to_owned(),
        Op::DisableRowLevelSecurity => "DISABLE ROW SECURITY".to_owned(),
        Op::SetOptionsParens { .. } => "SET".to_owned(),
        other => other.to_string().split_whitespace().take(2).collect::<Vec<_>>().join(" "),
    };
    refused_action(&action, name, kind)
}

/// 42809 for an action of ALTER TABLE that this kind of relation does not have.
pub(super) fn refused_action(action: &str, name: &str, kind: &str) -> Error {
    let message = format!("ALTER action {action} cannot be performed on relation \"{name}\"");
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
    let id = ctx.session.database_id;
    let mut edits = alter_view::renamed(ctx, found.id, schema, &found.name)?;
    for sequence in owned() {
        let moved = quiver_cluster::Sequence { schema, ..(**sequence).clone() };
        edits.push(CatalogEdit::PutSequence(id, Arc::new(moved)));
    }
    edits.push(put(ctx, Table { schema, ..(*found).clone() }));
    ctx.txn.edit(edits).await
}

/// ALTER TABLE of a sequence says it as ALTER SEQUENCE would.
async fn alter_sequence(
    ctx: &mut StatementContext<'_>,
    said: &ObjectName,
    name: &RelationName,
    changes: &[RelationChange],
) -> Result<()> {
    let option = |change: &RelationChange| match change {
        RelationChange::Schema(to) => Ok(SequenceOption::SetSchema(to.clone())),
        RelationChange::Operation(operation) => {
            if let AlterTableOperation::OwnerTo { new_owner } = &**operation {
                return Ok(SequenceOption::OwnerTo(new_owner.clone()));
            }
            let new = new_name(operation).and_then(|name| name.0.last()?.as_ident());
            let new = new.ok_or_else(|| refused(operation, &name.name, "sequences"))?;
            Ok(SequenceOption::RenameTo(new.clone()))
        }
        RelationChange::Storage(change) => Err(refused_action(change.action(), &name.name, "sequences")),
    };
    let changes = changes.iter().map(option).collect::<Result<Vec<_>>>()?;
    let alter = AlterSequence { name: said.clone(), if_exists: false, changes };
    sequence_ddl::alter_sequence(ctx, &alter).await.map(drop)
}

/// An index has the owner and the schema of its table.
async fn alter_index(
    ctx: &mut StatementContext<'_>,
    said: &ObjectName,
    name: &RelationName,
    changes: &[RelationChange],
) -> Result<()> {
    for change in changes {
        match change {
            RelationChange::Schema(_) => {
                let message = format!("cannot change schema of index \"{}\"", name.name);
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, message)
                    .with_hint("Change the schema of the table instead."));
            }
            RelationChange::Operation(operation) => {
                if let AlterTableOperation::OwnerTo { new_owner: owner } = &**operation {
                    new_owner(ctx, owner)?;
                    continue;
                }
                let new = new_name(operation).ok_or_else(|| refused(operation, &name.name, "indexes"))?;
                let rename = AlterIndexOperation::RenameIndex { index_name: new.clone() };
                index_ddl::alter_index(ctx, said, &rename).await?;
            }
            RelationChange::Storage(StorageChange::Table(change)) => {
                index_ddl::alter_parameters(ctx, name, change).await?;
            }
            RelationChange::Storage(change) => {
                return Err(refused_action(change.action(), &name.name, "indexes"));
            }
        }
    }
    Ok(())
}
