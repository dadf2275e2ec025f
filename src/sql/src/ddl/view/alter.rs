//! ALTER VIEW.

use super::options::changed_options;
use crate::ddl::constraint::TableMaker;
use crate::ddl::names::{check_row_type, cut, is_taken, new_owner};
use crate::ddl::relation::{new_schema, refused};
use crate::ddl::tables::storage::refuse_values;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState};
use quiver_catalog::{CatalogEdit, View};
use quiver_parser::ddl::{ColumnAction, TableAction};
use quiver_parser::{StorageChange, folded};
use std::sync::Arc;

/// Runs ALTER VIEW, or ALTER TABLE on a view.
pub(in crate::ddl) async fn alter_view(
    ctx: &mut StatementContext<'_>,
    found: &Arc<View>,
    actions: &[TableAction],
) -> Result<()> {
    let database = ctx.txn.database();
    let mut made = View::clone(found);
    for action in actions {
        match action {
            TableAction::SetSchema(to) => {
                if let Some(schema) = new_schema(&database, made.schema, to, &[&made.name])? {
                    check_row_type(&database, schema, &made.name)?;
                    made.schema = schema;
                }
            }
            TableAction::Storage(StorageChange::Table(change)) => {
                refuse_values(change)?;
                made.options = changed_options(made.options.clone(), &change.parameters, change.resets)?;
            }
            TableAction::Owner(owner) => made.owner = new_owner(ctx, owner)?,
            TableAction::RenameColumn { old, new } => {
                rename_column(&mut made, &folded(old), &cut(&folded(new)))?
            }
            TableAction::AlterColumn(
                column,
                change @ (ColumnAction::SetDefault(_) | ColumnAction::DropDefault),
            ) => {
                let at = column_place(&made, &folded(column)).ok_or_else(|| {
                    let (column, view) = (folded(column), &made.name);
                    let message = format!("column \"{column}\" of relation \"{view}\" does not exist");
                    Error::new(SqlState::UNDEFINED_COLUMN, message)
                })?;
                let mut maker = TableMaker::new(ctx, made.as_table());
                let id = maker.table.columns[at].id;
                made.defaults.retain(|(column, _)| *column != id);
                if let ColumnAction::SetDefault(value) = change {
                    maker.set_default(ctx, id, value)?;
                    made.defaults.extend(maker.table.columns[at].default.take().map(|it| (id, it.sql)));
                }
            }
            TableAction::Rename(new) => {
                let new = folded(new);
                if is_taken(&database, made.schema, &new) {
                    let message = format!("relation \"{new}\" already exists");
                    return Err(Error::new(SqlState::DUPLICATE_TABLE, message));
                }
                check_row_type(&database, made.schema, &new)?;
                made.name = new;
            }
            action => return Err(refused(action, &made.name, "views")),
        }
    }
    ctx.txn.edit(vec![CatalogEdit::PutView(ctx.session.database_id, Arc::new(made))]).await
}

fn column_place(view: &View, name: &str) -> Option<usize> {
    view.columns.iter().position(|(column, _)| column == name)
}

fn rename_column(view: &mut View, old: &str, new: &str) -> Result<()> {
    let missing = || Error::new(SqlState::UNDEFINED_COLUMN, format!("column \"{old}\" does not exist"));
    let place = column_place(view, old).ok_or_else(missing)?;
    if column_place(view, new).is_some() {
        let message = format!("column \"{new}\" of relation \"{}\" already exists", view.name);
        return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
    }
    new.clone_into(&mut view.columns[place].0);
    Ok(())
}
