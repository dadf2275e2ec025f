//! COPY FROM in PostgreSQL's formats: parses the input into batches as it arrives, and writes them to the table.

use super::binary::{self, Tuple};
use super::lines::{LineEnds, bad_encoding, check_encoding};
use super::options::{Format, Header, Options};
use super::writer::{TableWriter, WantedDefaults};
use super::{bypass, csv, text};
use crate::outcome::{CopyColumn, CopyShape, CopySink};
use arrow::array::{Array, ArrayRef, StringArray};
use bytes::{Buf, Bytes, BytesMut};
use futures::future::BoxFuture;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Reservation, Result, SqlState, SqlType};
use quiver_cluster::{Parcel, placeholders};
use quiver_pg_catalog::live_columns;
use quiver_types::decode::ColumnBuilder;
use quiver_types::encoding::Encoding;
use quiver_types::oids::shows_name;
use quiver_types::{CastStyle, from_text};
use quiver_wire::backend::CopyFormat;
use quiver_wire::recode;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A batch is written when its input is this large.
pub(super) const BATCH_BYTES: usize = 4 << 20;
/// A batch is also written when it has this many rows.
pub(super) const BATCH_ROWS: usize = 16_384;
/// The most bytes of vectors in a parcel of the vector bypass.
const PARCEL_BYTES_MAX: usize = 32 << 20;
/// The maximum size of a row.
const ROW_BYTES_MAX: usize = 1 << 30;
/// An incomplete row of up to this size is parsed again whenever more input arrives.
const SHORT_ROW_BYTES: usize = 64 << 10;

/// The maximum number of characters of a line or value that an error shows.
const SHOWN_MAX: usize = 100;

/// The part of a line that an error refers to.
enum Part<'a> {
    Line,
    /// The line, with its text included in the error.
    Text(&'a [u8]),
    /// A column's value.
    Value(usize, Option<&'a [u8]>),
}

/// A COPY FROM in progress. Dropped without `finish` when the client fails or leaves: the transaction is rolled back then.
pub(crate) struct CopyIn {
    writer: TableWriter,
    /// Which live column each input column fills.
    positions: Vec<usize>,
    names: Vec<String>,
    types: Vec<SqlType>,
    builders: Vec<ColumnBuilder>,
    options: Options,
    style: Arc<CastStyle>,
    buffer: BytesMut,
    /// The buffer is not parsed until it has this many bytes, or the input ends.
    awaited_bytes: usize,
    /// The leading bytes of an incomplete character.
    begun: Vec<u8>,
    /// The number of input lines so far, including the header.
    line: u64,
    /// The line of each row in the current batch.
    row_lines: Vec<u64>,
    header: Header,
    ends: LineEnds,
    started: bool,
    ended: bool,
    batch_bytes: usize,
    /// The rows of the current batch. They have no builder if no column is copied.
    batch_rows: usize,
    fields: Vec<Option<Vec<u8>>>,
    /// The input column and the row of each default marker in the current batch.
    markers: Vec<(usize, usize)>,
    /// The memory reserved for a long, incomplete row.
    memory: Reservation,
    /// The input columns whose vectors a gateway may withhold.
    withheld: Vec<usize>,
}

/// Up to this many buffered bytes are not charged to the memory limit.
const UNCOUNTED_BYTES: usize = 1 << 20;

/// The size at which an incomplete row is parsed again. Each attempt starts at its first byte, so trying a long row after every message
/// would take quadratic time.
pub(super) fn awaited_bytes(incomplete: usize) -> usize {
    if incomplete > SHORT_ROW_BYTES { (incomplete + incomplete / 4).min(ROW_BYTES_MAX) } else { 0 }
}

impl CopyIn {
    pub(super) fn new(
        writer: TableWriter,
        positions: Vec<usize>,
        options: Options,
        memory: Reservation,
    ) -> CopyIn {
        let live = live_columns(&writer.table);
        let types: Vec<SqlType> = positions.iter().map(|position| live[*position].ty.clone()).collect();
        let names: Vec<String> = positions.iter().map(|position| live[*position].name.clone()).collect();
        CopyIn {
            builders: types.iter().map(|ty| ColumnBuilder::new(ty, 1024)).collect(),
            style: writer.style.clone(),
            header: options.header,
            positions,
            names,
            types,
            options,
            writer,
            buffer: BytesMut::new(),
            awaited_bytes: 0,
            begun: Vec::new(),
            line: 0,
            row_lines: Vec::new(),
            ends: LineEnds::default(),
            started: false,
            ended: false,
            batch_bytes: 0,
            batch_rows: 0,
            fields: Vec::new(),
            markers: Vec::new(),
            memory,
            withheld: Vec::new(),
        }
    }

    /// Parses complete rows until the buffer has none left or a batch is full. Returns whether parsing should continue.
    fn parse(&mut self, last: bool) -> Result<bool> {
        while self.batch_bytes < BATCH_BYTES && self.batch_rows < BATCH_ROWS {
            if self.ended {
                if self.options.format == Format::Binary && !self.buffer.is_empty() {
                    let error = binary::bad("received copy data after EOF marker");
                    return Err(self.at(error, self.line + 1, &Part::Line));
                }
                self.buffer.clear();
                return Ok(false);
            }
            let before = self.buffer.len();
            let more = match self.options.format {
                Format::Text => self.text_line(last)?,
                Format::Csv => self.csv_record(last)?,
                Format::Binary => self.tuple(last)?,
            };
            self.batch_bytes += before - self.buffer.len();
            self.row_lines.resize(self.batch_rows, self.line);
            if !more {
                if self.buffer.len() > ROW_BYTES_MAX {
                    return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "COPY row is too long"));
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn text_line(&mut self, last: bool) -> Result<bool> {
        // As in PostgreSQL, HEADER MATCH treats an empty file as having an empty header.
        let is_empty = last && self.buffer.is_empty() && self.line == 0 && self.header == Header::Match;
        let found = text::line_end(&self.buffer, &mut self.ends, last);
        let found = found.map_err(|error| self.at(error, self.line + 1, &Part::Line))?;
        let Some((end, next)) = found.or(is_empty.then_some((0, 0))) else { return Ok(false) };
        self.line += 1;
        let raw = self.buffer.split_to(next);
        let line = &raw[..end];
        if line == b"\\." {
            self.ended = true;
            return Ok(true);
        }
        self.check_line(&raw)?;
        if line.starts_with(b"\\.") {
            let corrupt = Error::new(SqlState::BAD_COPY_FILE_FORMAT, "end-of-copy marker corrupt");
            return Err(self.at(corrupt, self.line, &Part::Line));
        }
        let mut fields = std::mem::take(&mut self.fields);
        text::split(line, self.options.delimiter, self.options.null.as_bytes(), &mut fields);
        let is_marker = |default: &str| {
            text::raw_fields(line, self.options.delimiter).map(|raw| raw == default.as_bytes()).collect()
        };
        let is_marker: Vec<bool> = self.options.default.as_deref().map(is_marker).unwrap_or_default();
        self.take_markers(&is_marker, &mut fields, line)?;
        let result = self.header_or_row(&fields, line);
        self.fields = fields;
        result.map(|()| true)
    }

    fn csv_record(&mut self, last: bool) -> Result<bool> {
        let is_first = self.line == 0 && self.header == Header::Match;
        if self.buffer.is_empty() && !(last && is_first) {
            return Ok(false);
        }
        let record = csv::record(&self.buffer, &self.options, &mut self.ends, last);
        let record = record.map_err(|error| match error.hint() {
            Some(_) => self.at(error, self.line + 1, &Part::Line),
            // The unterminated field may have begun many lines earlier.
            None => {
                let inner = self.buffer.iter().filter(|byte| **byte == b'\n').count();
                self.at(error, self.line + 1 + inner as u64, &Part::Text(&self.buffer))
            }
        })?;
        let Some((record, length)) = record else { return Ok(false) };
        let raw = self.buffer.split_to(length);
        self.line += 1;
        if raw.as_ref() == b"\\.\n" || raw.as_ref() == b"\\.\r\n" || raw.as_ref() == b"\\." {
            self.ended = true;
            return Ok(true);
        }
        self.check_line(&raw)?;
        // Line ends inside quotes count too.
        let inner = raw[..raw.len().saturating_sub(1)].iter().filter(|byte| **byte == b'\n').count();
        let is_marker = |default: &str| {
            record.iter().map(|(value, quoted)| !quoted && value == default.as_bytes()).collect()
        };
        let is_marker: Vec<bool> = self.options.default.as_deref().map(is_marker).unwrap_or_default();
        let mut fields: Vec<Option<Vec<u8>>> = record
            .into_iter()
            .enumerate()
            .map(|(index, (value, quoted))| {
                let name = self.names.get(index).map(String::as_str).unwrap_or_default();
                let is_null = value == self.options.null.as_bytes();
                let null = match quoted {
                    false => is_null && !self.options.force_not_null.has(name),
                    true => is_null && self.options.force_null.has(name),
                };
                (!null).then_some(value)
            })
            .collect();
        self.take_markers(&is_marker, &mut fields, raw.trim_ascii_end())?;
        self.header_or_row(&fields, raw.trim_ascii_end())?;
        self.line += inner as u64;
        Ok(true)
    }

    /// Notes the fields of a row that ask for their defaults. They are NULL until the batch is written.
    fn take_markers(
        &mut self,
        is_marker: &[bool],
        fields: &mut [Option<Vec<u8>>],
        line: &[u8],
    ) -> Result<()> {
        if self.header != Header::None {
            return Ok(());
        }
        for index in (0..is_marker.len().min(self.names.len())).filter(|index| is_marker[*index]) {
            if !self.writer.has_default(self.positions[index]) {
                let error =
                    Error::new(SqlState::BAD_COPY_FILE_FORMAT, "unexpected default marker in COPY data")
                        .with_detail(format!("Column \"{}\" has no default value.", self.names[index]));
                return Err(self.at(error, self.line, &Part::Text(line)));
            }
            fields[index] = None;
            self.markers.push((index, self.batch_rows));
        }
        Ok(())
    }

    /// Fails with 22021 if a line, including a header, is not valid UTF-8.
    fn check_line(&self, line: &[u8]) -> Result<()> {
        check_encoding(line, &self.buffer, self.line == 1)
            .map_err(|error| self.at(error, self.line, &Part::Line))
    }

    fn header_or_row(&mut self, fields: &[Option<Vec<u8>>], line: &[u8]) -> Result<()> {
        match std::mem::replace(&mut self.header, Header::None) {
            Header::None => self.row(fields, line),
            Header::Skip => Ok(()),
            Header::Match => self.match_header(fields, line),
        }
    }

    fn match_header(&self, fields: &[Option<Vec<u8>>], line: &[u8]) -> Result<()> {
        let bad = |message: String| {
            self.at(Error::new(SqlState::BAD_COPY_FILE_FORMAT, message), self.line, &Part::Text(line))
        };
        if fields.len() != self.names.len() {
            return Err(bad(format!(
                "wrong number of fields in header line: got {}, expected {}",
                fields.len(),
                self.names.len()
            )));
        }
        for (index, (field, name)) in fields.iter().zip(&self.names).enumerate() {
            let found = field.as_deref().map(String::from_utf8_lossy);
            if found.as_deref() != Some(name) {
                let found = match found {
                    Some(found) => format!("\"{found}\""),
                    None => format!("null value (\"{}\")", self.options.null),
                };
                return Err(bad(format!(
                    "column name mismatch in header line field {}: got {found}, expected \"{name}\"",
                    index + 1
                )));
            }
        }
        Ok(())
    }

    fn row(&mut self, fields: &[Option<Vec<u8>>], line: &[u8]) -> Result<()> {
        // An empty line has one empty field, unless the table has no columns.
        let fields = if self.names.is_empty() && line.is_empty() { &[] } else { fields };
        if fields.len() > self.names.len() {
            let message = "extra data after last expected column";
            let error = Error::new(SqlState::BAD_COPY_FILE_FORMAT, message);
            return Err(self.at(error, self.line, &Part::Text(line)));
        }
        for (index, name) in self.names.iter().enumerate() {
            let Some(field) = fields.get(index) else {
                let message = format!("missing data for column \"{name}\"");
                let error = Error::new(SqlState::BAD_COPY_FILE_FORMAT, message);
                return Err(self.at(error, self.line, &Part::Text(line)));
            };
            let Some(bytes) = field else {
                self.builders[index].append_null();
                continue;
            };
            // The line is text, but escapes may stand for any byte.
            let text = match std::str::from_utf8(bytes) {
                Ok(text) if !text.contains('\0') => text,
                Ok(_) => return Err(self.at(bad_encoding(&[0]), self.line, &Part::Text(line))),
                Err(error) => {
                    let error = bad_encoding(&bytes[error.valid_up_to()..]);
                    return Err(self.at(error, self.line, &Part::Text(line)));
                }
            };
            let appended = match shows_name(&self.types[index]) {
                true => self.named_value(index, text).and_then(|it| self.builders[index].append_from(&it, 0)),
                false => self.builders[index].append_text(text, &self.style.input),
            };
            appended.map_err(|error| self.at(error, self.line, &Part::Value(index, Some(bytes))))?;
        }
        self.batch_rows += 1;
        Ok(())
    }

    /// Reads a value whose text may name objects of the catalog, as that of a regclass does.
    fn named_value(&self, index: usize, text: &str) -> Result<ArrayRef> {
        let texts: ArrayRef = Arc::new(StringArray::from(vec![text]));
        from_text(&texts, &self.types[index], &self.style)
    }

    fn tuple(&mut self, last: bool) -> Result<bool> {
        if !self.started {
            let Some(length) = binary::header(&self.buffer, last)? else { return Ok(false) };
            self.buffer.advance(length);
            self.started = true;
        }
        match binary::tuple(&self.buffer, self.builders.len())
            .map_err(|error| self.at(error, self.line + 1, &Part::Line))?
        {
            Tuple::Partial(field) if last => {
                let error = binary::bad("unexpected EOF in COPY data");
                Err(self.at(error, self.line + 1, &Part::Value(field, None)))
            }
            Tuple::Missing | Tuple::Partial(_) => Ok(false),
            Tuple::End(length) => {
                self.buffer.advance(length);
                self.ended = true;
                Ok(true)
            }
            Tuple::Fields(fields, length) => {
                self.line += 1;
                for (index, range) in fields.into_iter().enumerate() {
                    match range {
                        None => self.builders[index].append_null(),
                        Some(range) => {
                            let bytes = &self.buffer[range];
                            let builder = &mut self.builders[index];
                            let result = match self.options.client {
                                None => builder.append_binary(bytes),
                                Some(encoding) => recode::from_client(encoding, &self.types[index], bytes)
                                    .and_then(|bytes| builder.append_binary(&bytes)),
                            };
                            result.map_err(|error| self.at(error, self.line, &Part::Value(index, None)))?;
                        }
                    }
                }
                self.batch_rows += 1;
                self.buffer.advance(length);
                Ok(true)
            }
        }
    }

    /// Adds the position in the data to an error, as PostgreSQL's CONTEXT does.
    fn at(&self, error: Error, line: u64, part: &Part<'_>) -> Error {
        let shown = |bytes: &[u8]| {
            let text = String::from_utf8_lossy(bytes);
            match text.char_indices().nth(SHOWN_MAX) {
                Some((end, _)) => format!(": \"{}...\"", &text[..end]),
                None => format!(": \"{text}\""),
            }
        };
        let part = match part {
            Part::Line => String::new(),
            Part::Text(line) => shown(line),
            Part::Value(column, value) => {
                let value = value.map(shown).unwrap_or_default();
                format!(", column {}{value}", self.names[*column])
            }
        };
        error.with_whereabouts(format!("COPY {}, line {line}{part}", self.writer.table.name))
    }

    async fn write(&mut self, ctx: &mut StatementContext<'_>) -> Result<()> {
        self.batch_bytes = 0;
        let (rows, mut wanted) = (self.batch_rows, BTreeMap::new());
        for (index, row) in self.markers.drain(..) {
            wanted.entry(self.positions[index]).or_insert_with(|| vec![false; rows])[row] = true;
        }
        let wanted: WantedDefaults =
            wanted.into_iter().map(|(position, rows)| (position, rows.into())).collect();
        let given: Vec<ArrayRef> = self.builders.iter_mut().map(ColumnBuilder::finish).collect();
        self.write_rows(ctx, &given, &wanted).await
    }

    /// Writes the columns of the current batch. The error for a refused row names its line.
    async fn write_rows(
        &mut self,
        ctx: &mut StatementContext<'_>,
        given: &[ArrayRef],
        wanted: &WantedDefaults,
    ) -> Result<()> {
        let (rows, lines) = (std::mem::take(&mut self.batch_rows), std::mem::take(&mut self.row_lines));
        let written = self.writer.write(ctx, &self.positions, given, rows, wanted).await;
        written.map_err(|error| match self.writer.refused_row.and_then(|row| lines.get(row)) {
            Some(line) => error.raised_in(&format!("COPY {}, line {line}", self.writer.table.name)),
            None => error,
        })
    }

    /// Writes the buffered rows, which have markers for their vectors.
    async fn write_withheld(&mut self, ctx: &mut StatementContext<'_>) -> Result<()> {
        let (mut first_row, mut has_more) = (0, true);
        while has_more {
            has_more = self.parse(false)?;
            let rows = self.batch_rows;
            let mut given: Vec<ArrayRef> = self.builders.iter_mut().map(ColumnBuilder::finish).collect();
            for (at, index) in self.withheld.iter().enumerate() {
                let (markers, columns) = (&given[*index], self.withheld.len());
                let ticket = |row| markers.is_valid(row).then_some(((first_row + row) * columns + at) as u32);
                let tickets: Vec<_> = (0..rows).map(ticket).collect();
                given[*index] = Arc::new(placeholders(&self.types[*index].arrow_type(), &tickets)?);
            }
            (self.batch_bytes, first_row) = (0, first_row + rows);
            self.write_rows(ctx, &given, &WantedDefaults::new()).await?;
        }
        if self.buffer.is_empty() { Ok(()) } else { Err(Error::internal("a parcel ends within a row")) }
    }

    /// Writes what is left of the input, and returns the writer, which can take another file.
    pub(super) async fn end_input(
        mut self: Box<Self>,
        ctx: &mut StatementContext<'_>,
    ) -> Result<TableWriter> {
        if let Some(encoding) = self.options.encoding.filter(|_| !self.begun.is_empty()) {
            self.take_converted(encoding, &[], true)?;
        }
        while self.parse(true)? {
            self.write(ctx).await?;
        }
        self.write(ctx).await?;
        Ok(self.writer)
    }
}

impl CopySink for CopyIn {
    fn format(&self) -> CopyFormat {
        CopyFormat { binary: self.options.format == Format::Binary, columns: self.names.len() }
    }

    fn data<'a>(&'a mut self, ctx: &'a mut StatementContext<'_>, bytes: Bytes) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if self.ended && self.options.format != Format::Binary {
                return Ok(());
            }
            self.count(self.buffer.len() + bytes.len())?;
            match self.options.encoding.filter(|_| self.options.format != Format::Binary) {
                None => self.buffer.extend_from_slice(&bytes),
                Some(encoding) => self.take_converted(encoding, &bytes, false)?,
            }
            if self.buffer.len() >= self.awaited_bytes {
                while self.parse(false)? {
                    self.write(ctx).await?;
                }
                self.awaited_bytes = awaited_bytes(self.buffer.len());
            }
            self.count(self.buffer.len())
        })
    }

    fn allow_bypass(&mut self, ctx: &StatementContext<'_>) -> Option<CopyShape> {
        let bypassed = self.writer.bypassed_columns(ctx);
        let mut columns = vec![CopyColumn::Forwarded; self.positions.len()];
        for (index, _) in self.positions.iter().enumerate().filter(|(_, it)| bypassed.contains(it)) {
            columns[index] = match self.types[index] {
                SqlType::Vector(Some(dim)) => CopyColumn::Vector(dim),
                SqlType::Halfvec(Some(dim)) => CopyColumn::Halfvec(dim),
                _ => continue,
            };
            self.withheld.push(index);
        }
        let parcel_bytes = PARCEL_BYTES_MAX.min(ctx.memory.least_limit_bytes() / 32);
        bypass::shape_of(&self.options, columns, parcel_bytes).filter(|_| !self.withheld.is_empty())
    }

    fn withheld<'a>(
        &'a mut self,
        ctx: &'a mut StatementContext<'_>,
        parcel: Arc<Parcel>,
        rows: Bytes,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if !self.buffer.is_empty() || self.batch_rows > 0 {
                return Err(Error::internal("a parcel follows other COPY data"));
            }
            self.count(rows.len())?;
            self.buffer.extend_from_slice(&rows);
            for index in &self.withheld {
                self.builders[*index] = ColumnBuilder::new(&SqlType::Text, 1024);
            }
            ctx.txn.set_parcel(Some(parcel));
            let written = self.write_withheld(ctx).await;
            ctx.txn.set_parcel(None);
            for index in &self.withheld {
                self.builders[*index] = ColumnBuilder::new(&self.types[*index], 1024);
            }
            written.and_then(|()| self.count(0))
        })
    }

    fn finish<'a>(self: Box<Self>, ctx: &'a mut StatementContext<'_>) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move { self.end_input(ctx).await?.finish(ctx).await })
    }
}

impl CopyIn {
    /// Converts bytes to UTF-8 and appends them to the buffer. Unless `last` is set, they may end within a character.
    fn take_converted(&mut self, encoding: &Encoding, bytes: &[u8], last: bool) -> Result<()> {
        let mut all = std::mem::take(&mut self.begun);
        all.extend_from_slice(bytes);
        if !last {
            self.begun = all.split_off(encoding.whole(&all));
        }
        // In no encoding does a multibyte character contain a newline byte.
        for line in all.split_inclusive(|byte| *byte == b'\n') {
            let text = encoding.decode(line).map_err(|error| {
                let before = self.buffer.iter().filter(|byte| **byte == b'\n').count() as u64;
                self.at(error, self.line + before + 1, &Part::Line)
            })?;
            self.buffer.extend_from_slice(text.as_bytes());
        }
        Ok(())
    }

    /// Reserves memory for `bytes` buffered bytes. They count twice: as input and as the values of a row.
    fn count(&mut self, bytes: usize) -> Result<()> {
        let needed = if bytes > UNCOUNTED_BYTES { 2 * bytes } else { 0 };
        match self.memory.bytes() {
            held if held < needed => self.memory.try_grow("a row of COPY", needed - held),
            held => {
                self.memory.shrink(held - needed);
                Ok(())
            }
        }
    }
}
