//! Typed tables, whose columns are the attributes of a composite type and change only with that type.

use crate::ddl::constraint::TableMaker;
use crate::ddl::names::{split, type_names};
use datafusion::sql::sqlparser::ast::{DataType, ObjectName};
use quiver_analyzer::bind::find_composite;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, Column, Composite, Database, OF_TYPE_OPTION, TEMPORARY_SCHEMA, Table};
use quiver_parser::ddl::{
    AlterRelation, AttributeChange, ColumnAction, ColumnConstraint, ColumnDefinition, RelationKind,
    TableAction, TypedTable,
};
use quiver_pg_catalog::live_columns;
use std::sync::Arc;

/// Gives a new table the columns of its type.
pub(super) fn create(ctx: &mut StatementContext<'_>, maker: &mut TableMaker, of: &TypedTable) -> Result<()> {
    let ty = link(ctx, maker, &of.name)?;
    add_columns(ctx, maker, &ty)?;
    let mut seen = std::collections::BTreeSet::new();
    if let Some(name) =
        of.columns.iter().map(|(name, _)| quiver_parser::folded(name)).find(|it| !seen.insert(it.clone()))
    {
        return Err(Error::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column \"{name}\" specified more than once"),
        ));
    }
    for (id, constraint) in maker.column_options(&of.columns)? {
        let kind = match constraint {
            ColumnConstraint::Identity { .. } => "identity",
            ColumnConstraint::Generated(_) => "generated",
            // As in PostgreSQL, the column keeps the collation of its attribute.
            ColumnConstraint::Collate(_) => continue,
            _ => {
                maker.column_constraint(ctx, id, constraint)?;
                continue;
            }
        };
        return Err(Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("{kind} columns are not supported on typed tables"),
        ));
    }
    Ok(())
}

fn columns_of(database: &Database, ty: &Composite) -> Vec<Column> {
    let mut columns = Column::of_fields(&ty.row.fields);
    for column in &mut columns {
        column.domain = ty.domains.get(&column.name).copied();
        column.collation = column.domain.and_then(|oid| database.domains.get(&oid)?.collation.clone());
    }
    columns
}

/// Adds a column for each attribute of a type.
pub(super) fn add_columns(ctx: &StatementContext<'_>, maker: &mut TableMaker, ty: &Composite) -> Result<()> {
    for column in columns_of(&ctx.txn.database(), ty) {
        let id = maker.push_column(column.name.clone(), column.ty.clone())?;
        *maker.column_mut(id) = Column { id, ..column };
    }
    Ok(())
}

/// Records that a table is of the named type.
fn link(ctx: &StatementContext<'_>, maker: &mut TableMaker, name: &ObjectName) -> Result<Arc<Composite>> {
    let database = ctx.txn.database();
    let Some(ty) = find_composite(&database, &ctx.settings.search_path(), &split(ctx, name)?) else {
        type_names(ctx).sql_type(&DataType::Custom(name.clone(), Vec::new()))?;
        return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("type {name} is not a composite type")));
    };
    if !maker.table.is_temporary() {
        if ty.schema == TEMPORARY_SCHEMA {
            return Err(Error::unsupported("a permanent object that depends on a temporary one"));
        }
        // The edit conflicts with a concurrent change of the type, which would miss this table.
        maker.edits.push(CatalogEdit::PutComposite(database.id, ty.clone()));
    }
    super::storage::put(&mut maker.table, OF_TYPE_OPTION.to_owned(), Some(&ty.oid.to_string()));
    Ok(ty.clone())
}

/// `ALTER TABLE … OF type`, or NOT OF.
pub(super) fn alter(
    ctx: &StatementContext<'_>,
    maker: &mut TableMaker,
    name: Option<&ObjectName>,
) -> Result<()> {
    let problem = match name {
        Some(_) if maker.table.partition_of.is_some() => "typed tables cannot inherit".to_owned(),
        Some(name) => {
            return link(ctx, maker, name)
                .and_then(|ty| check_columns(&ctx.txn.database(), &maker.table, &ty));
        }
        None if maker.table.of_type().is_none() => format!("\"{}\" is not a typed table", maker.table.name),
        None => {
            super::storage::put(&mut maker.table, OF_TYPE_OPTION.to_owned(), None);
            return Ok(());
        }
    };
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, problem))
}

fn check_columns(database: &Database, table: &Table, ty: &Composite) -> Result<()> {
    let mismatch = |message: String| Err(Error::new(SqlState::DATATYPE_MISMATCH, message));
    let mut columns = live_columns(table).into_iter();
    for Column { name, ty, domain, collation, .. } in columns_of(database, ty) {
        return mismatch(match columns.next() {
            None => format!("table is missing column \"{name}\""),
            Some(own) if own.name != name => {
                format!("table has column \"{}\" where type requires \"{name}\"", own.name)
            }
            Some(own) if (&own.ty, own.domain, &own.collation) == (&ty, domain, &collation) => continue,
            Some(_) => format!("table \"{}\" has different type for column \"{name}\"", table.name),
        });
    }
    columns.next().map_or(Ok(()), |extra| mismatch(format!("table has extra column \"{}\"", extra.name)))
}

/// 42809 for an action that would make a typed table differ from its type.
pub(in crate::ddl) fn check_action(table: &Table, action: &TableAction) -> Result<()> {
    let change = match action {
        _ if table.of_type().is_none() => return Ok(()),
        TableAction::AddColumn { .. } => "add column to",
        TableAction::DropColumn { .. } => "drop column from",
        TableAction::RenameColumn { .. } => "rename column of",
        TableAction::AlterColumn(_, ColumnAction::SetType { .. }) => "alter column type of",
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot {change} typed table")))
}

/// Repeats the change of an attribute on the tables of its type; 2BP01 without CASCADE.
pub(in crate::ddl) async fn follow(
    ctx: &mut StatementContext<'_>,
    ty: &Composite,
    change: &AttributeChange,
) -> Result<()> {
    let (action, cascade) = match change.clone() {
        AttributeChange::Add(name, data_type, cascade) => {
            let definition =
                ColumnDefinition { name, data_type, settings: Vec::new(), constraints: Vec::new() };
            (TableAction::AddColumn { definition, if_not_exists: false }, cascade)
        }
        AttributeChange::Drop { name, if_exists, cascade } => {
            (TableAction::DropColumn { name, if_exists, cascade }, cascade)
        }
        AttributeChange::Type(name, data_type, cascade) => {
            let action = ColumnAction::SetType { data_type, collation: None, using: None };
            (TableAction::AlterColumn(name, action), cascade)
        }
        AttributeChange::Rename(old, new, cascade) => (TableAction::RenameColumn { old, new }, cascade),
    };
    let (kind, name) = (RelationKind::Table, ObjectName(Vec::new()));
    let alter = AlterRelation { kind, name, if_exists: false, only: false, actions: vec![action] };
    let typed: Vec<_> = ctx
        .txn
        .database()
        .tables
        .values()
        .filter(|it| it.of_type() == Some(ty.oid))
        .map(|it| it.id)
        .collect();
    if !typed.is_empty() && !cascade {
        let message = format!("cannot alter type \"{}\" because it is the type of a typed table", ty.name);
        return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_hint("Use ALTER ... CASCADE to alter the typed tables too."));
    }
    for id in typed {
        let Some(table) = ctx.txn.database().tables.get(&id).cloned() else { continue };
        Box::pin(crate::ddl::partitions::alter_tree(ctx, &table, &alter)).await?;
    }
    Ok(())
}
