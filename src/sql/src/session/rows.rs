//! Sends result rows to the client, from a stream of batches that can be suspended after any row.

use super::described::Shape;
use super::guard::{Watch, guarded};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::execution::SendableRecordBatchStream;
use futures::StreamExt;
use quiver_backends::SessionInfo;
use quiver_base::{Error, Result, SqlState};
use quiver_exec::{CursorRows, Rows};
use quiver_types::encode::{ColumnEncoder, OutputStyle, put_sized};
use quiver_types::encoding::Encoding;
use quiver_wire::connection::{Connection, FLUSH_BYTES, Input};
use quiver_wire::recode;
use std::collections::VecDeque;
use std::sync::Arc;

/// The size of a DataRow's type, length and column count.
const ROW_HEAD_BYTES: usize = 7;
/// The size of the length that precedes each value.
const LENGTH_BYTES: usize = 4;

/// A result that is read piece by piece.
pub(crate) struct RowSource {
    /// The columns.
    pub schema: SchemaRef,
    stream: Option<SendableRecordBatchStream>,
    pending: VecDeque<RecordBatch>,
    /// The cancellation flag that the plan checks.
    pub watch: Watch,
    /// The stored rows behind its rows, if it locks them as they are fetched.
    pub locked: Option<Arc<CursorRows>>,
}

impl RowSource {
    /// Wraps the rows of a statement that `watch` can stop.
    pub(super) fn new(schema: SchemaRef, rows: Rows, watch: Watch) -> RowSource {
        let (stream, pending) = match rows {
            Rows::Batches(batches) => (None, batches.into()),
            Rows::Stream(stream) => (Some(stream), VecDeque::new()),
        };
        RowSource { schema, stream, pending, watch, locked: None }
    }

    /// Wraps materialized rows.
    pub(super) fn of_batches(schema: SchemaRef, batches: Vec<RecordBatch>) -> RowSource {
        RowSource { schema, stream: None, pending: batches.into(), watch: Watch::default(), locked: None }
    }

    /// Returns the next 1 to `limit` rows, or `None` at the end.
    pub(super) async fn next(&mut self, limit: usize) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.at_hand(limit) {
                return Ok(Some(batch));
            }
            let Some(stream) = &mut self.stream else { return Ok(None) };
            match stream.next().await {
                Some(batch) => self.pending.push_back(batch.map_err(quiver_types::from_datafusion)?),
                None => self.stream = None,
            }
        }
    }

    /// Like [`Self::next`], but returns only rows that are already buffered.
    fn at_hand(&mut self, limit: usize) -> Option<RecordBatch> {
        while let Some(batch) = self.pending.pop_front() {
            match batch.num_rows() {
                0 => {}
                rows if rows > limit => {
                    self.pending.push_front(batch.slice(limit, rows - limit));
                    return Some(batch.slice(0, limit));
                }
                _ => return Some(batch),
            }
        }
        None
    }

    /// Like [`Self::next`], but a cancel, a timeout or a disconnect interrupts it.
    pub(super) async fn next_guarded(
        &mut self,
        input: &mut Input,
        info: &SessionInfo,
        limit: usize,
    ) -> Result<Option<RecordBatch>> {
        let at_hand = self.at_hand(limit);
        if at_hand.is_some() || self.stream.is_none() {
            return Ok(at_hand);
        }
        let watch = self.watch.clone();
        guarded(input, info, &watch, std::pin::pin!(self.next(limit))).await
    }
}

impl std::fmt::Debug for RowSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RowSource").field("schema", &self.schema).finish_non_exhaustive()
    }
}

/// How rows are sent: types and formats of the columns, and how values print.
#[derive(Clone, Debug)]
pub(super) struct RowFormat {
    shape: Arc<Shape>,
    style: OutputStyle,
}

impl RowFormat {
    pub(super) fn new(shape: Arc<Shape>, style: OutputStyle) -> RowFormat {
        RowFormat { shape, style }
    }

    /// Sends a batch as DataRow messages, waiting for the client whenever the buffer is full.
    pub(super) async fn send(&self, conn: &mut Connection, batch: &RecordBatch) -> Result<()> {
        // Collecting results would copy each encoder four times, and allocate room for four.
        let mut encoders = Vec::with_capacity(batch.num_columns());
        for (ty, array) in self.shape.types.iter().zip(batch.columns()) {
            encoders.push(ColumnEncoder::new(ty, array, &self.style)?);
        }
        let mut row = 0;
        while row < batch.num_rows() {
            while row < batch.num_rows() && conn.output.buffer.len() < FLUSH_BYTES {
                let start = conn.output.buffer.len();
                let encoding = conn.output.encoding;
                self.put_row(&encoders, row, encoding, &mut conn.output.buffer)?;
                if let Err(error) = conn.output.count() {
                    conn.output.buffer.truncate(start);
                    return Err(error);
                }
                row += 1;
            }
            conn.output.flush_if_full().await?;
        }
        Ok(())
    }

    fn put_row(
        &self,
        encoders: &[ColumnEncoder],
        row: usize,
        encoding: Option<&Encoding>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let start = out.len();
        let written = match encoding {
            None => put_values(encoders, &self.shape.formats, row, out),
            Some(encoding) => self.put_converted(encoders, row, encoding, out),
        };
        let length = u32::try_from(out.len() - start - 1).ok().filter(|length| *length < i32::MAX as u32);
        match (written, length) {
            (Ok(()), Some(length)) => {
                out[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
                Ok(())
            }
            (written, _) => {
                // Half a message must not stay in the buffer: an error message follows.
                out.truncate(start);
                written?;
                Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a row is too large to send"))
            }
        }
    }
}

impl RowFormat {
    /// [`put_values`] for a client that does not read UTF-8.
    fn put_converted(
        &self,
        encoders: &[ColumnEncoder],
        row: usize,
        encoding: &Encoding,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mut plain = Vec::new();
        put_values(encoders, &self.shape.formats, row, &mut plain)?;
        let (head, mut rest) = plain.split_at(ROW_HEAD_BYTES);
        out.extend_from_slice(head);
        for (ty, format) in self.shape.types.iter().zip(&self.shape.formats) {
            let (length, after) = rest.split_at(LENGTH_BYTES);
            let bytes = length.try_into().map(i32::from_be_bytes).unwrap_or(-1);
            let (value, after) = after.split_at(usize::try_from(bytes).unwrap_or(0));
            rest = after;
            let start = out.len();
            out.extend_from_slice(length);
            out.extend_from_slice(value);
            if bytes > 0 {
                recode::value(encoding, (*format != 0).then_some(ty), out, start + LENGTH_BYTES)?;
                let bytes = (out.len() - start - LENGTH_BYTES) as u32;
                out[start..start + LENGTH_BYTES].copy_from_slice(&bytes.to_be_bytes());
            }
        }
        Ok(())
    }
}

fn put_values(encoders: &[ColumnEncoder], formats: &[i16], row: usize, out: &mut Vec<u8>) -> Result<()> {
    out.push(b'D');
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&(encoders.len() as u16).to_be_bytes());
    for (encoder, format) in encoders.iter().zip(formats) {
        if encoder.is_null(row) {
            out.extend_from_slice(&(-1_i32).to_be_bytes());
        } else if *format == 0 {
            put_sized(out, |out| encoder.text(row, out))?;
        } else {
            put_sized(out, |out| encoder.binary(row, out))?;
        }
    }
    Ok(())
}

/// Expands the format codes of a Bind message to one per item.
pub(super) fn spread_formats(formats: &[i16], count: usize, has: &str, what: &str) -> Result<Vec<i16>> {
    match formats {
        [] => Ok(vec![0; count]),
        [one] => Ok(vec![*one; count]),
        many if many.len() == count => Ok(many.to_vec()),
        many => Err(quiver_wire::frontend::violation(format!(
            "bind message has {} {has} {count} {what}",
            many.len()
        ))),
    }
}
