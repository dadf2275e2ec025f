//! The actions of ALTER COLUMN.

use super::retype::change_type;
use crate::ddl::constraint::TableMaker;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState};
use quiver_catalog::ConstraintKind;
use quiver_parser::ddl::ColumnAction;

/// Applies one action to a column.
pub(in crate::ddl) fn alter_column(
    ctx: &mut StatementContext<'_>,
    maker: &mut TableMaker,
    id: ColumnId,
    op: &ColumnAction,
) -> Result<()> {
    let place = usize::from(id.0) - 1;
    match op {
        ColumnAction::SetNotNull => {
            maker.table.columns[place].not_null = true;
            maker.new_not_null.push(id);
            Ok(())
        }
        ColumnAction::DropNotNull => {
            let column = &maker.table.columns[place];
            let in_primary = maker.table.constraints.iter().any(|constraint| match constraint.kind {
                ConstraintKind::PrimaryKey { index } => maker
                    .table
                    .indexes
                    .iter()
                    .any(|found| found.id == index && found.columns.iter().any(|key| key.column == id)),
                _ => false,
            });
            if in_primary {
                return Err(Error::new(
                    SqlState::INVALID_TABLE_DEFINITION,
                    format!("column \"{}\" is in a primary key", column.name),
                ));
            }
            if column.identity.is_some() {
                return Err(is_identity(maker, place));
            }
            maker.table.columns[place].not_null = false;
            Ok(())
        }
        ColumnAction::SetDefault(_) if maker.table.columns[place].generated.is_some() => {
            let column = &maker.table.columns[place];
            let message = format!(
                "column \"{}\" of relation \"{}\" is a generated column",
                column.name, maker.table.name
            );
            Err(Error::new(SqlState::SYNTAX_ERROR, message))
        }
        ColumnAction::SetDefault(_) if maker.table.columns[place].identity.is_some() => {
            Err(is_identity(maker, place))
        }
        ColumnAction::SetDefault(value) => maker.set_default(ctx, id, value),
        ColumnAction::DropDefault => {
            maker.table.columns[place].default = None;
            Ok(())
        }
        ColumnAction::SetType { data_type, collation, using } => {
            change_type(ctx, maker, id, data_type, using.as_deref())?;
            super::collations::set_with_type(ctx, maker, id, data_type, collation.as_ref())
        }
        ColumnAction::AddIdentity { always, options } => {
            if !maker.table.columns[place].not_null
                && quiver_types::is_integer(&maker.table.columns[place].ty)
            {
                return Err(Error::new(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    format!(
                        "column \"{}\" of relation \"{}\" must be declared NOT NULL before identity can be added",
                        maker.table.columns[place].name, maker.table.name
                    ),
                ));
            }
            let column = &maker.table.columns[place];
            if column.identity.is_some() || column.default.is_some() {
                let has = if column.identity.is_some() {
                    "is already an identity column"
                } else {
                    "already has a default value"
                };
                let message =
                    format!("column \"{}\" of relation \"{}\" {has}", column.name, maker.table.name);
                return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
            maker.set_identity(ctx, id, *always, options)
        }
        ColumnAction::SetIdentity { always, options } => maker.change_identity(ctx, id, *always, options),
        ColumnAction::DropIdentity { if_exists } => maker.drop_identity(ctx, id, *if_exists),
        ColumnAction::DropExpression { if_exists } => maker.drop_expression(ctx, id, *if_exists),
    }
}

/// The error for an action that an identity column does not allow (42601).
fn is_identity(maker: &TableMaker, place: usize) -> Error {
    let (column, table) = (&maker.table.columns[place].name, &maker.table.name);
    Error::new(
        SqlState::SYNTAX_ERROR,
        format!("column \"{column}\" of relation \"{table}\" is an identity column"),
    )
}
