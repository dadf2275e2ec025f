//! Collects the executions of an INSERT that a loop or a row trigger repeats, and writes their rows together.
//!
//! The rows are written before anything can notice that they are missing: before any other statement, before an expression that may read
//! a table or has an effect, before an error is reported, and when the last call of a batch of calls ends.

use super::frame::Frame;
use super::sql::Prepared;
use super::wanted::Wanted;
use crate::conform::joined;
use crate::statement::without_hidden_values;
use arrow::array::ArrayRef;
use quiver_base::{Result, array_bytes};
use quiver_parser::plpgsql::Sql;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Batches start small and grow, because the size of the rows is known only once they are computed.
const FIRST_ROWS: usize = 4;
const GROWTH: usize = 4;
const ROWS_MAX: usize = 1_024;
/// The limit for the parameters of a batch, and for the expected size of its rows.
const BYTES_MAX: usize = 1 << 20;

/// The statement that a routine has run last, and its later executions that are not written yet.
pub(super) struct InsertBatch {
    sql: Sql,
    statement: Arc<Prepared>,
    line: u64,
    /// The parameters of each execution.
    executions: Vec<Vec<ArrayRef>>,
    bytes: usize,
    rows_max: usize,
}

impl Frame<'_> {
    /// Notes that a statement has just run, so that its next executions can be collected.
    pub(super) fn begin_batch(&mut self, sql: Sql, statement: &Arc<Prepared>) {
        // A handler would see the variables of a later turn than the one that failed.
        if statement.is_insert() && !self.has_handler && !self.compiled.has_calling_checks() {
            *self.batch = Some(InsertBatch {
                sql,
                statement: statement.clone(),
                line: self.ctx.calls.site.line.load(Ordering::Relaxed),
                executions: Vec::new(),
                bytes: 0,
                rows_max: FIRST_ROWS,
            });
        }
    }

    /// Adds an execution of a statement to the batch. Returns false if the statement has to run by itself.
    pub(super) async fn add_to_batch(&mut self, sql: Sql) -> Result<bool> {
        let Some(batch) = self.batch.as_ref().filter(|it| it.sql.0 == sql.0) else { return Ok(false) };
        if !self.has_types_of(&batch.statement)
            || batch.executions.is_empty() && !batch.statement.analyzed.can_be_batched(&self.ctx)
        {
            return Ok(false);
        }
        let params = self.parameters(&batch.statement)?;
        let Some(mut batch) = self.batch.take() else { return Ok(false) };
        batch.bytes += params.iter().map(|it| array_bytes(it)).sum::<usize>();
        batch.executions.push(params);
        if batch.executions.len() >= batch.rows_max || batch.bytes >= BYTES_MAX {
            Box::pin(self.write_batch(&mut batch)).await?;
        }
        *self.batch = Some(batch);
        self.row_count = 1;
        self.set_found(true);
        Ok(true)
    }

    /// Writes the collected rows, and collects no more until a statement has run by itself.
    pub(super) async fn end_batch(&mut self) -> Result<()> {
        match self.batch.take() {
            Some(mut batch) if !batch.executions.is_empty() => Box::pin(self.write_batch(&mut batch)).await,
            _ => Ok(()),
        }
    }

    async fn write_batch(&mut self, batch: &mut InsertBatch) -> Result<()> {
        let executions = std::mem::take(&mut batch.executions);
        let column = |at: usize| {
            let values: Vec<ArrayRef> = executions.iter().map(|params| params[at].clone()).collect();
            joined(values[0].data_type(), &values)
        };
        let params = (0..executions[0].len()).map(column).collect::<Result<Vec<_>>>()?;
        // The context of an error names the line of the INSERT.
        let line = self.ctx.calls.site.line.swap(batch.line, Ordering::Relaxed);
        self.take_snapshot().await?;
        let written = batch.statement.analyzed.execute_batch(&mut self.ctx, &params, executions.len()).await;
        match written.map_err(|error| without_hidden_values(&self.ctx, error))? {
            Some(bytes) => {
                let fitting = BYTES_MAX * executions.len() / bytes.max(1);
                batch.rows_max = (batch.rows_max * GROWTH).min(fitting).clamp(1, ROWS_MAX);
            }
            None => {
                for params in &executions {
                    self.take_snapshot().await?;
                    self.execute(batch.statement.clone(), params, Wanted::Count).await?;
                }
            }
        }
        batch.bytes = 0;
        self.ctx.calls.site.line.store(line, Ordering::Relaxed);
        Ok(())
    }
}
