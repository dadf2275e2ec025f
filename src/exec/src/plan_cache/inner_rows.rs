//! The results of the query that runs for each outer row. Small results are remembered for equal values and returned together, and a
//! large one is passed on in pieces while its query runs.

use crate::operators::apply::{InnerRows, Pieces};
use arrow::compute::concat;
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::batch_bytes;
use std::collections::HashMap;

/// A piece of inner rows takes about this share of the memory limit. Several runs hold one each.
pub(super) const PIECE_SHARE: usize = 256;
/// The results that are remembered from one batch of outer rows to the next take up to this size.
const KNOWN_BYTES_MAX: usize = 1 << 20;
/// Within a batch they may take this many pieces more.
const KNOWN_PIECES: usize = 8;

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The result for one outer row.
pub(super) struct Found {
    first: Vec<RecordBatch>,
    /// The other rows, if the query has not ended yet.
    rest: Option<Batches>,
}

impl Found {
    pub(super) fn all(rows: Vec<RecordBatch>) -> Found {
        Found { first: rows, rest: None }
    }

    /// Reads rows until they end or exceed `bytes_max`.
    pub(super) async fn begun(mut rows: Batches, bytes_max: usize) -> Result<Found> {
        let (mut first, mut bytes) = (Vec::new(), 0);
        while bytes <= bytes_max {
            let Some(batch) = rows.try_next().await? else { return Ok(Found::all(first)) };
            bytes += paired_bytes(&batch);
            first.push(batch);
        }
        Ok(Found { first, rest: Some(rows) })
    }
}

/// The bytes of inner rows together with the numbers of their outer rows.
fn paired_bytes(batch: &RecordBatch) -> usize {
    batch_bytes(batch) + batch.num_rows() * size_of::<u32>()
}

/// The complete results of earlier runs, by the values of their placeholders.
#[derive(Default)]
pub(super) struct Known {
    results: HashMap<Vec<ScalarValue>, Vec<RecordBatch>>,
    bytes: usize,
}

impl Known {
    pub(super) fn begin_batch(&mut self) {
        if self.bytes > KNOWN_BYTES_MAX {
            *self = Known::default();
        }
    }

    pub(super) fn get(&self, values: &[ScalarValue]) -> Option<Found> {
        self.results.get(values).cloned().map(Found::all)
    }

    /// Remembers a result if it is complete. If there is no room, the earlier ones are forgotten.
    pub(super) fn insert(&mut self, values: &[ScalarValue], found: &Found, piece_bytes: usize) {
        if found.rest.is_none() {
            if self.bytes > KNOWN_BYTES_MAX + KNOWN_PIECES * piece_bytes {
                *self = Known::default();
            }
            self.bytes += found.first.iter().map(RecordBatch::get_array_memory_size).sum::<usize>();
            self.bytes += values.iter().map(ScalarValue::size).sum::<usize>();
            self.results.insert(values.to_vec(), found.first.clone());
        }
    }
}

/// Batches with the numbers of their outer rows, as one piece. It has no columns if there is no batch.
pub(super) fn joined(found: &[(u32, RecordBatch)]) -> Result<InnerRows> {
    let of = found.iter().flat_map(|(row, batch)| std::iter::repeat_n(*row, batch.num_rows())).collect();
    let column =
        |at| Ok(concat(&found.iter().map(|(_, batch)| batch.column(at).as_ref()).collect::<Vec<_>>())?);
    let columns = (0..found.first().map_or(0, |(_, batch)| batch.num_columns())).map(column);
    Ok(InnerRows { of, columns: columns.collect::<Result<_>>()? })
}

/// The results of one outer row after another, in pieces of about `bytes_max`.
pub(super) fn in_pieces(results: BoxStream<'static, Result<Found>>, bytes_max: usize) -> Pieces {
    let batches = results.enumerate().map(|(row, found)| {
        found.map(|Found { first, rest }| {
            let all = stream::iter(first.into_iter().map(Ok)).chain(stream::iter(rest).flatten());
            all.map_ok(move |batch| (row as u32, batch))
        })
    });
    let pieces = stream::try_unfold(batches.try_flatten().boxed().fuse(), move |mut batches| async move {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        while bytes <= bytes_max
            && let Some((row, batch)) = batches.try_next().await?
        {
            bytes += paired_bytes(&batch);
            piece.push((row, batch));
        }
        if piece.is_empty() { Ok(None) } else { joined(&piece).map(|piece| Some((piece, batches))) }
    });
    pieces.boxed()
}
