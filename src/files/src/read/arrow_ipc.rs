//! Reads Arrow's IPC formats. The messages are framed here, because the library allocates whatever length a damaged file
//! declares.

use super::{BATCH_BYTES, Batches, Rows, batch_rows, check_column_count};
use crate::errors::{catching, malformed, truncated};
use crate::input::{OpenFile, PIECE_BYTES, Stream, read_up_to};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::buffer::Buffer;
use arrow::datatypes::SchemaRef;
use arrow::ipc::{self, reader};
use quiver_base::{Error, MemoryBudget, Reservation, Result};
use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

const WHAT: &str = "a batch of Arrow data";
/// Neither Zstandard nor LZ4 compresses by more than this factor.
const COMPRESSION_MAX: usize = 40_000;

/// Decodes an Arrow stream that arrives in pieces of any size.
pub struct ArrowDecoder {
    /// Received bytes, of which those before `start` are decoded.
    pending: Vec<u8>,
    start: usize,
    schema: Option<SchemaRef>,
    dictionaries: HashMap<i64, ArrayRef>,
    /// The rest of the last batch, and the number of its rows to return per call.
    batch: Option<(RecordBatch, usize)>,
    rows: u64,
    has_ended: bool,
    pending_memory: Reservation,
    batch_memory: Reservation,
    dictionary_memory: HashMap<i64, Reservation>,
}

quiver_base::opaque_debug!(ArrowDecoder);

impl ArrowDecoder {
    /// A decoder at the beginning of a stream.
    pub fn new(memory: &Arc<MemoryBudget>) -> ArrowDecoder {
        ArrowDecoder {
            pending: Vec::new(),
            start: 0,
            schema: None,
            dictionaries: HashMap::new(),
            batch: None,
            rows: 0,
            has_ended: false,
            pending_memory: memory.empty(),
            batch_memory: memory.empty(),
            dictionary_memory: HashMap::new(),
        }
    }

    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.pending_memory.shrink(self.start);
        self.pending.drain(..std::mem::take(&mut self.start));
        self.pending_memory.try_grow(WHAT, bytes.len())?;
        self.pending.extend_from_slice(bytes);
        Ok(())
    }

    /// The next rows, or `None` until more bytes have come.
    pub fn next_rows(&mut self) -> Result<Option<Rows>> {
        while self.batch.is_none() && catching(|| self.message())? {}
        let Some((batch, step)) = self.batch.take() else { return Ok(None) };
        let (rows, before) = (step.min(batch.num_rows()), self.rows);
        self.batch = (rows < batch.num_rows()).then(|| (batch.slice(rows, batch.num_rows() - rows), step));
        self.rows += rows as u64;
        Ok(Some(Rows { batch: batch.slice(0, rows), before, lines: Vec::new() }))
    }

    /// Checks that the stream has not stopped within a message, and returns its schema.
    pub fn finish(&self) -> Result<SchemaRef> {
        self.schema.clone().filter(|_| self.start == self.pending.len()).ok_or_else(truncated)
    }

    /// Takes the next received bytes. If they fill most of the buffer, the buffer is reused and the remaining bytes are copied.
    fn take_pending(&mut self, length: usize) -> Buffer {
        let (start, end) = (self.start, self.start + length);
        if length <= self.pending.len() / 4 * 3 {
            self.start = end;
            return Buffer::from(&self.pending[start..end]);
        }
        // The next message probably has about the same length.
        let mut rest = Vec::with_capacity((end + end / 16).min(2 * BATCH_BYTES));
        rest.extend_from_slice(&self.pending[end..]);
        let taken = std::mem::replace(&mut self.pending, rest);
        self.pending_memory.shrink(end);
        self.start = 0;
        match length < taken.capacity() / 4 * 3 {
            // The memory limit would not count the unused capacity.
            true => Buffer::from(&taken[start..end]),
            false => Buffer::from_vec(taken).slice_with_length(start, length),
        }
    }

    /// Decodes a message if all of it has arrived.
    fn message(&mut self) -> Result<bool> {
        let (length, rest) = match &self.pending[self.start..] {
            [_, ..] if self.has_ended => {
                return Err(malformed("there is data after the end of the Arrow stream"));
            }
            [0xff, 0xff, 0xff, 0xff, a, b, c, d, rest @ ..] => {
                (u32::from_le_bytes([*a, *b, *c, *d]) as usize, rest)
            }
            short if short.len() < 8 => return Ok(false),
            _ => return Err(malformed("the data is damaged or is not an Arrow stream")),
        };
        if length == 0 {
            (self.start, self.has_ended) = (self.start + 8, true);
            return Ok(true);
        }
        let Some((header, rest)) = rest.split_at_checked(length) else { return Ok(false) };
        let header = header.to_vec();
        let message = ipc::root_as_message(&header).map_err(damaged)?;
        let body_bytes = usize::try_from(message.bodyLength()).map_err(damaged)?;
        if rest.len() < body_bytes {
            return Ok(false);
        }
        self.start += 8 + length;
        let body = &self.take_pending(body_bytes);
        let Some(schema) = &self.schema else {
            self.schema = Some(schema_of(message.header_as_schema())?);
            return Ok(true);
        };
        if let Some(dictionary) = message.header_as_dictionary_batch() {
            let bytes = decoded_bytes(dictionary.data().ok_or_else(truncated)?, body)?;
            let memory =
                self.dictionary_memory.entry(dictionary.id()).or_insert(self.batch_memory.budget().empty());
            memory.shrink(if dictionary.isDelta() { 0 } else { memory.bytes() });
            memory.try_grow(WHAT, bytes)?;
            reader::read_dictionary(body, dictionary, schema, &mut self.dictionaries, &message.version())
                .map_err(damaged)?;
            return Ok(true);
        }
        let batch =
            message.header_as_record_batch().ok_or_else(|| damaged("a message is of an unexpected kind"))?;
        let bytes = decoded_bytes(batch, body)?;
        self.batch_memory.shrink(self.batch_memory.bytes());
        self.batch_memory.try_grow(WHAT, bytes)?;
        let batch = reader::read_record_batch(
            body,
            batch,
            schema.clone(),
            &self.dictionaries,
            None,
            &message.version(),
        )
        .map_err(damaged)?;
        // A batch that is only a little too large stays whole.
        self.batch =
            bytes.checked_div(batch.num_rows()).map(|row_bytes| (batch, batch_rows(row_bytes * 2 / 3)));
        Ok(true)
    }
}

fn schema_of(schema: Option<ipc::Schema<'_>>) -> Result<SchemaRef> {
    let schema = schema.ok_or_else(|| damaged("the schema is missing"))?;
    if schema.endianness() != ipc::Endianness::Little {
        return Err(Error::unsupported("big-endian Arrow data"));
    }
    check_column_count(schema.fields().map_or(0, |fields| fields.len()))?;
    Ok(Arc::new(ipc::convert::fb_to_schema(schema)))
}

/// The size of a message's buffers once they are decompressed.
fn decoded_bytes(batch: ipc::RecordBatch<'_>, body: &[u8]) -> Result<usize> {
    let size = |buffer: &ipc::Buffer| {
        let stored = body
            .get(usize::try_from(buffer.offset()).ok()?..)?
            .get(..usize::try_from(buffer.length()).ok()?)?;
        match stored.first_chunk().filter(|_| batch.compression().is_some()).map(|it| i64::from_le_bytes(*it))
        {
            None | Some(-1) => Some(stored.len()),
            Some(declared) => {
                usize::try_from(declared).ok().filter(|it| *it <= stored.len() * COMPRESSION_MAX)
            }
        }
    };
    let sizes = batch.buffers().into_iter().flatten().map(size);
    sizes.sum::<Option<usize>>().ok_or_else(|| damaged("a buffer has an impossible length"))
}

fn damaged(cause: impl Display) -> Error {
    malformed(format!("the Arrow data is damaged: {}", cause.to_string().lines().next().unwrap_or_default()))
}

/// A file in either format.
pub(super) struct ArrowFile {
    schema: SchemaRef,
    decoder: ArrowDecoder,
    /// The parts of the file that hold messages, the last one first.
    parts: Vec<Stream>,
}

impl ArrowFile {
    /// Opens the file format, whose footer has the schema and the positions of the messages.
    pub(super) fn open(file: &Arc<OpenFile>, memory: &Arc<MemoryBudget>) -> Result<ArrowFile> {
        let end = file.bytes.checked_sub(10).ok_or_else(truncated)?;
        let [a, b, c, d, b'A', b'R', b'R', b'O', b'W', b'1'] = file.read(end, 10)?[..] else {
            return Err(malformed(
                "the file is truncated or is not Arrow: it does not end with an Arrow footer",
            ));
        };
        let length = u32::from_le_bytes([a, b, c, d]);
        let start = end.checked_sub(length.into()).ok_or_else(truncated)?;
        let _memory = memory.try_reserve(WHAT, length as usize)?;
        let footer = file.read(start, length as usize)?;
        let footer = ipc::root_as_footer(&footer).map_err(damaged)?;
        let part = |block: &ipc::Block| -> Stream {
            let length = block.bodyLength().saturating_add(block.metaDataLength().into()).max(1) as u64;
            Box::new(std::io::Read::take(
                file.cursor(block.offset() as u64, PIECE_BYTES.min(length as usize)),
                length,
            ))
        };
        let mut parts: Vec<Stream> =
            footer.dictionaries().into_iter().chain(footer.recordBatches()).flatten().map(part).collect();
        parts.reverse();
        let schema = schema_of(footer.schema())?;
        Ok(ArrowFile {
            decoder: ArrowDecoder { schema: Some(schema.clone()), ..ArrowDecoder::new(memory) },
            schema,
            parts,
        })
    }

    pub(super) fn open_stream(mut stream: Stream, memory: &Arc<MemoryBudget>) -> Result<ArrowFile> {
        let mut decoder = ArrowDecoder::new(memory);
        while !decoder.message()? {
            match read_up_to(&mut stream, PIECE_BYTES)? {
                piece if piece.is_empty() => break,
                piece => decoder.push(&piece)?,
            }
        }
        Ok(ArrowFile { schema: decoder.schema.clone().ok_or_else(truncated)?, decoder, parts: vec![stream] })
    }
}

impl Batches for ArrowFile {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn next(&mut self, _lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(rows) = self.decoder.next_rows()? {
                return Ok(Some(rows.batch));
            }
            let Some(part) = self.parts.last_mut() else { return Ok(None) };
            let piece = read_up_to(part, PIECE_BYTES)?;
            self.decoder.push(&piece)?;
            if piece.is_empty() {
                self.decoder.finish()?;
                self.parts.pop();
            }
        }
    }
}
