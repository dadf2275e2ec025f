//! The actions of ALTER COLUMN that change or remove an identity or a generation expression.

use super::alter::drop_comments;
use crate::ddl::constraint::{TableMaker, skipping};
use crate::ddl::sequence::altered;
use quiver_analyzer::context::StatementContext;
use quiver_base::{ColumnId, Error, Result, SqlState};
use quiver_catalog::CatalogEdit;
use quiver_parser::ddl::SequenceOption;

impl TableMaker {
    /// SET GENERATED, SET of a sequence option, and RESTART.
    pub(in crate::ddl) fn change_identity(
        &mut self,
        ctx: &StatementContext<'_>,
        id: ColumnId,
        always: Option<bool>,
        options: &[SequenceOption],
    ) -> Result<()> {
        let missing = self.is_not(id, "an identity column");
        let identity = self.column_mut(id).identity.as_mut().ok_or(missing)?;
        identity.always = always.unwrap_or(identity.always);
        if options.is_empty() {
            return Ok(());
        }
        let (database, sequence) = (ctx.txn.database(), identity.sequence);
        let edited = self.edits.iter().rev().find_map(|edit| match edit {
            CatalogEdit::PutSequence(_, it) if it.id == sequence => Some(it),
            _ => None,
        });
        let found = edited.or_else(|| database.sequences.get(&sequence));
        let edits =
            altered(ctx, found.ok_or_else(|| Error::internal("an identity has no sequence"))?, options)?;
        self.edits.extend(edits);
        Ok(())
    }

    /// DROP IDENTITY, which also drops the column's sequence.
    pub(in crate::ddl) fn drop_identity(
        &mut self,
        ctx: &mut StatementContext<'_>,
        id: ColumnId,
        if_exists: bool,
    ) -> Result<()> {
        let Some(identity) = self.column_mut(id).identity.take() else {
            return skip_or_fail(ctx, self.is_not(id, "an identity column"), if_exists);
        };
        self.edits.extend(drop_comments(ctx, identity.sequence.0));
        self.edits.push(CatalogEdit::DropSequence(ctx.session.database_id, identity.sequence));
        Ok(())
    }

    /// DROP EXPRESSION: the column keeps its values and becomes an ordinary column.
    pub(in crate::ddl) fn drop_expression(
        &mut self,
        ctx: &mut StatementContext<'_>,
        id: ColumnId,
        if_exists: bool,
    ) -> Result<()> {
        match self.column_mut(id).generated.take() {
            Some(_) => Ok(()),
            None => skip_or_fail(ctx, self.is_not(id, "a stored generated column"), if_exists),
        }
    }

    fn is_not(&self, id: ColumnId, what: &str) -> Error {
        let column = &self.table.columns[usize::from(id.0) - 1].name;
        let message = format!("column \"{column}\" of relation \"{}\" is not {what}", self.table.name);
        Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    }
}

fn skip_or_fail(ctx: &mut StatementContext<'_>, error: Error, if_exists: bool) -> Result<()> {
    if !if_exists {
        return Err(error);
    }
    skipping(ctx, SqlState::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.message()));
    Ok(())
}
