//! Rows that a statement keeps in memory before it goes on or answers, counted against the memory limit.

use crate::conform::conform_stream;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{TryStreamExt, stream};
use quiver_analyzer::bind::{Binder, BoundQuery};
use quiver_analyzer::context::{ParamValue, StatementContext};
use quiver_base::{MemoryBudget, Reservation, Result, SqlType, batch_bytes};
use quiver_exec::Rows;
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Rows and the memory that is reserved for them.
#[derive(Debug)]
pub(crate) struct Held {
    /// The rows.
    pub batches: Vec<RecordBatch>,
    /// For as long as they are there.
    pub memory: Reservation,
    what: &'static str,
}

impl Held {
    /// None yet; `what` they are is said when there is no memory for them.
    pub(crate) fn new(memory: &Arc<MemoryBudget>, what: &'static str) -> Held {
        Held { batches: Vec::new(), memory: memory.empty(), what }
    }

    /// Keeps some more; 53200 if there is no memory for them.
    pub(crate) fn push(&mut self, batch: RecordBatch) -> Result<()> {
        self.memory.try_grow(self.what, batch_bytes(&batch))?;
        self.batches.push(batch);
        Ok(())
    }

    /// Keeps all rows of a result.
    pub(crate) async fn extend(&mut self, rows: Rows) -> Result<()> {
        match rows {
            Rows::Batches(batches) => batches.into_iter().try_for_each(|batch| self.push(batch)),
            Rows::Stream(stream) => self.read(stream).await,
        }
    }

    /// Keeps all rows of a running plan.
    pub(crate) async fn read(&mut self, mut rows: SendableRecordBatchStream) -> Result<()> {
        while let Some(batch) = rows.try_next().await.map_err(from_datafusion)? {
            self.push(batch)?;
        }
        Ok(())
    }

    /// Memory for as much again, for a while: a copy of all rows as one batch.
    pub(crate) fn copied(&self) -> Result<Reservation> {
        self.memory.budget().try_reserve(self.what, self.memory.bytes())
    }

    /// The rows as a statement's result, whose memory is given back once they have been read.
    pub(crate) fn into_rows(self, schema: &SchemaRef) -> Rows {
        /// Less is not worth a stream.
        const SMALL_BYTES: usize = 1 << 20;
        if self.memory.bytes() <= SMALL_BYTES {
            return Rows::Batches(self.batches);
        }
        Rows::Stream(self.into_stream(schema))
    }

    /// The rows as a stream, which holds their memory.
    pub(crate) fn into_stream(self, schema: &SchemaRef) -> SendableRecordBatchStream {
        let left = (self.batches.into_iter(), self.memory);
        let rows = stream::unfold(left, |(mut batches, memory)| async move {
            let batch = batches.next()?;
            Some((Ok(batch), (batches, memory)))
        });
        Box::pin(RecordBatchStreamAdapter::new(schema.clone(), rows))
    }
}

/// Runs a query to its end, and lets the functions that it calls write meanwhile.
pub(crate) async fn all_rows(
    ctx: &mut StatementContext<'_>,
    query: &BoundQuery,
    params: &[ParamValue],
    types: &[SqlType],
) -> Result<Held> {
    let ctx = ctx.lend();
    let (binder, mut held) =
        (Binder::new(&ctx, &[]), Held::new(ctx.memory, "rows of a query that calls functions"));
    let rows = binder.start(&binder.fill(query.plan.clone(), params, types)?).await?;
    held.read(conform_stream(rows, &query.schema)).await?;
    Ok(held)
}
