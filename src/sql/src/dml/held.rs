//! Rows that a statement keeps before it goes on or answers. They count against the memory limit, or go to a temporary file.

use crate::plan_cache::{CachedQuery, Caller};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{TryStreamExt, stream};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{Result, RowStore, SqlType};
use quiver_exec::Rows;
use quiver_types::{from_datafusion, to_datafusion};

/// A result of up to this many bytes is not worth a stream.
const SMALL_BYTES: usize = 1 << 20;

/// Moves rows between a [`RowStore`] and the results of plans.
pub(crate) trait Held {
    /// Keeps all rows of a result.
    async fn extend(&mut self, rows: Rows) -> Result<()>;
    /// The rows as a statement's result, whose memory is given back as they are read.
    fn into_rows(self, schema: &SchemaRef) -> Rows;
    /// The rows as a stream.
    fn into_stream(self, schema: &SchemaRef) -> SendableRecordBatchStream;
    /// All rows as one batch.
    fn concatenated(&self, schema: &SchemaRef) -> Result<RecordBatch>;
}

impl Held for RowStore {
    async fn extend(&mut self, rows: Rows) -> Result<()> {
        match rows {
            Rows::Batches(batches) => batches.into_iter().try_for_each(|batch| self.push(batch)),
            Rows::Stream(mut rows) => {
                while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
                    self.push(batch)?;
                }
                Ok(())
            }
        }
    }

    fn into_rows(self, schema: &SchemaRef) -> Rows {
        match (self.bytes() <= SMALL_BYTES).then(|| self.batches().collect()) {
            Some(Ok(batches)) => Rows::Batches(batches),
            _ => Rows::Stream(self.into_stream(schema)),
        }
    }

    fn into_stream(self, schema: &SchemaRef) -> SendableRecordBatchStream {
        let rows = stream::iter(self.into_batches()).map_err(to_datafusion);
        Box::pin(RecordBatchStreamAdapter::new(schema.clone(), rows))
    }

    fn concatenated(&self, schema: &SchemaRef) -> Result<RecordBatch> {
        Ok(concat_batches(schema, &self.batches().collect::<Result<Vec<_>>>()?)?)
    }
}

/// Runs a query to its end, and lets the functions that it calls write meanwhile.
pub(crate) async fn all_rows(
    ctx: &mut StatementContext<'_>,
    query: &CachedQuery,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<RowStore> {
    let ctx = ctx.lend();
    let mut held = ctx.row_store("rows of a query that calls functions");
    held.extend(query.rows(Caller::Statement(&ctx), (params, types)).await?).await?;
    Ok(held)
}
