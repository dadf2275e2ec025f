//! COPY TO in the format of a data file, and COPY TO a file of the server.

use crate::outcome::CopyChunk;
use bytes::Bytes;
use datafusion::execution::SendableRecordBatchStream;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::Result;
use quiver_files::{Encoder, Output, blocking};
use quiver_types::from_datafusion;

/// Limits the size of a CopyData message, because clients hold a whole message in memory.
const MESSAGE_BYTES: usize = 1 << 20;

type Chunks = BoxStream<'static, Result<CopyChunk>>;

pub(super) fn encode(batches: SendableRecordBatchStream, encoder: Encoder) -> Chunks {
    let chunks = stream::try_unfold(Some((batches, encoder)), |state| async move {
        let Some((mut batches, mut encoder)) = state else { return Ok(None) };
        let Some(batch) = batches.try_next().await.map_err(from_datafusion)? else {
            return Ok(Some((chunk(blocking(move || encoder.finish()).await?, 0), None)));
        };
        let (chunk, encoder) =
            blocking(move || Ok((chunk(encoder.write(&batch)?, batch.num_rows()), encoder))).await?;
        Ok(Some((chunk, Some((batches, encoder)))))
    });
    chunks.boxed()
}

fn chunk(bytes: Vec<u8>, rows: usize) -> CopyChunk {
    let bytes = Bytes::from(bytes);
    CopyChunk {
        messages: bytes.chunks(MESSAGE_BYTES).map(|part| bytes.slice_ref(part)).collect(),
        rows: rows as u64,
    }
}

/// Writes a whole file, and returns the number of its rows.
pub(super) async fn save(mut chunks: Chunks, mut output: Output) -> Result<u64> {
    let mut rows = 0;
    while let Some(chunk) = chunks.try_next().await? {
        rows += chunk.rows;
        output = blocking(move || output.write(&chunk.messages.concat()).map(|()| output)).await?;
    }
    blocking(move || output.finish()).await?;
    Ok(rows)
}
