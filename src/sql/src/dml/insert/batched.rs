//! Runs an INSERT of one row for many sets of parameters at once, on behalf of a routine that repeats it.

use super::writer::Writer;
use super::{BoundInsert, Source};
use crate::dml::defaults::DefaultValues;
use crate::dml::evaluate::Run;
use crate::dml::values::{Cell, Evaluation};
use arrow::array::ArrayRef;
use quiver_analyzer::bind::LateBinder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, batch_bytes};
use quiver_catalog::Database;
use quiver_pg_catalog::live_columns;
use std::iter::{once, repeat_n};

impl BoundInsert {
    fn only_row(&self) -> Option<&[Cell]> {
        match &self.source {
            Source::Values(rows) if let [row] = rows.as_slice() => Some(row),
            _ => None,
        }
    }

    /// Whether each execution adds exactly one row, and does not depend on the rows of the others except through the table's keys. This
    /// is known only after the first execution, which compiles the values. The caller checks which functions the statement calls.
    pub(crate) fn can_be_batched(&self, database: &Database) -> bool {
        let is_compiled = |cell: &Cell| match cell {
            Cell::Expression(value) => value.is_fixed() || value.over_params().is_some(),
            Cell::Param(_) => false,
            Cell::Text(_) | Cell::Null | Cell::Default => true,
        };
        let levels = || once(&self.table).chain(database.ancestors(&self.table));
        // In a batch, a foreign key would also find a row that is only inserted later.
        let is_in_tree = |id| {
            let Some(parent) = database.tables.get(id) else { return true };
            once(parent).chain(database.ancestors(parent)).any(|it| levels().any(|own| own.id == it.id))
        };
        self.returning.is_none()
            && self.conflict.is_none()
            && self.checks.policies.is_none()
            && self.check_options.is_empty()
            && !self.defaults.share_a_sequence(&[])
            && self.only_row().is_some_and(|row| row.iter().all(is_compiled))
            && levels().all(|it| it.triggers.is_empty())
            && !database.has_trigger_below(self.table.id, &|_| true)
            && !self.table.foreign_keys().any(|(_, key)| is_in_tree(&key.table))
    }

    /// Inserts a row for each item of `params`, and returns the size of these rows in bytes.
    pub(crate) async fn run_batch(
        &self,
        ctx: &mut StatementContext<'_>,
        params: &[ArrayRef],
        rows: usize,
    ) -> Result<usize> {
        let row = self.only_row().ok_or_else(|| Error::internal("this INSERT cannot be batched"))?;
        let binder = LateBinder::new(ctx);
        let run = Run { binder: &binder, params: &[], types: &[] };
        let default_values = DefaultValues { cluster: ctx.cluster, session: ctx.session };
        let evaluation = Evaluation { run, defaults: &self.defaults, default_values: &default_values };
        let mut columns = Vec::new();
        for (position, column) in live_columns(&self.table).into_iter().enumerate() {
            let given = self.positions.iter().position(|target| *target == position);
            columns.push(match given.map(|index| &row[index]) {
                None | Some(Cell::Default) => default_values.column(&self.defaults, position, rows).await?,
                Some(Cell::Expression(value)) if let Some(value) = value.over_params() => {
                    arrow::compute::cast(&value.evaluate_rows(params, rows)?, &column.ty.arrow_type())?
                }
                Some(cell) => evaluation.column(repeat_n(cell, rows), &column.ty, position).await?,
            });
        }
        let batch = self.checks.rows(columns, rows)?;
        let bytes = batch_bytes(&batch);
        Writer::new(ctx, self, run).write(ctx, batch).await?;
        Ok(bytes)
    }
}
