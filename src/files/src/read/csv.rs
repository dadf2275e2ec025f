//! Reads CSV as columns of text. As in PostgreSQL, an empty field is NULL unless it has quotes, which CSV libraries do not
//! report.

use super::csv_layout::Layout;
use super::text::{Text, check_row_length, utf8};
use super::{BATCH_BYTES, BATCH_ROWS, Batches, ReadOptions};
use crate::errors::{at_line, malformed};
use crate::file_types::untyped_field;
use crate::input::OpenFile;
use arrow::array::{ArrayBuilder, RecordBatch, StringBuilder};
use arrow::datatypes::{Schema, SchemaRef};
use quiver_base::Result;
use std::ops::Range;
use std::sync::Arc;

/// The fields of one row.
#[derive(Default)]
pub(super) struct Record {
    pub(super) line: u64,
    bytes: Vec<u8>,
    /// Where each field is in `bytes`, and whether it had quotes.
    fields: Vec<(Range<usize>, bool)>,
}

impl Record {
    /// Reads the next row, and returns false at the end of the file.
    pub(super) fn read(&mut self, text: &mut Text, delimiter: u8, skips_spaces: bool) -> Result<bool> {
        self.line = text.line;
        self.bytes.clear();
        self.fields.clear();
        if text.peek()?.is_none() {
            return Ok(false);
        }
        loop {
            let start = self.bytes.len();
            let mut spaces = 0;
            while delimiter != b' ' && text.take(b' ')? {
                spaces += 1;
                self.check_length(spaces)?;
            }
            let is_quoted = text.take(b'"')?;
            if is_quoted {
                self.quoted(text)?;
                while delimiter != b' ' && text.take(b' ')? {}
            } else if !skips_spaces {
                self.bytes.resize(start + spaces, b' ');
            }
            while text.peek()?.is_some_and(|byte| ![delimiter, b'\n', b'\r'].contains(&byte)) {
                if is_quoted {
                    let error = malformed(format!(
                        "field {} has characters after its closing quote",
                        self.fields.len() + 1
                    ));
                    return Err(at_line(
                        error.with_hint("A quote within a quoted field must be doubled."),
                        self.line,
                    ));
                }
                text.copy_plain(&mut self.bytes, |byte| byte == delimiter);
                self.check_length(0)?;
            }
            self.fields.push((start..self.bytes.len(), is_quoted));
            self.check_length(0)?;
            if !text.take(delimiter)? {
                text.take(b'\r')?;
                text.take(b'\n')?;
                return Ok(true);
            }
        }
    }

    fn quoted(&mut self, text: &mut Text) -> Result<()> {
        loop {
            text.copy_plain(&mut self.bytes, |byte| byte == b'"');
            self.check_length(0)?;
            let byte =
                text.next()?.ok_or_else(|| at_line(malformed("unterminated quoted field"), self.line))?;
            if byte == b'"' && !text.take(b'"')? {
                return Ok(());
            }
            self.bytes.push(byte);
        }
    }

    fn check_length(&self, more: usize) -> Result<()> {
        check_row_length(self.bytes.len() + size_of_val(self.fields.as_slice()) + more, self.line)
    }

    pub(super) fn fields(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.fields.iter().map(|(range, _)| &self.bytes[range.clone()])
    }

    /// The number of fields that have more than white space.
    pub(super) fn filled(&self) -> usize {
        self.fields().filter(|field| !field.trim_ascii().is_empty()).count()
    }

    fn is_blank(&self) -> bool {
        self.bytes.trim_ascii().is_empty() && self.fields.iter().all(|(_, is_quoted)| !is_quoted)
    }
}

pub(super) struct Csv {
    text: Text,
    layout: Layout,
    schema: SchemaRef,
    nulls: Vec<String>,
    blank_rows: u64,
}

impl Csv {
    pub(super) fn open(file: &Arc<OpenFile>, options: &ReadOptions) -> Result<Csv> {
        let text_from = |line: u64| {
            let mut text = Text::open(file, options.encoding.as_deref())?;
            while text.line < line && text.next()?.is_some() {}
            Ok(text)
        };
        let layout = Layout::find(&text_from, options)?;
        let mut text = text_from(layout.first_line)?;
        if options.columns.is_empty() {
            Record::default().read(&mut text, layout.delimiter, false)?;
        }
        let schema =
            Arc::new(Schema::new(layout.names.iter().map(|name| untyped_field(name)).collect::<Vec<_>>()));
        Ok(Csv { text, layout, schema, nulls: options.nulls.clone(), blank_rows: 0 })
    }
}

impl Batches for Csv {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn next(&mut self, lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        let mut columns: Vec<_> =
            self.layout.names.iter().map(|_| StringBuilder::with_capacity(0, 0)).collect();
        let (mut record, mut bytes) = (Record::default(), 0);
        while bytes < BATCH_BYTES
            && lines.len() < BATCH_ROWS
            && record.read(&mut self.text, self.layout.delimiter, self.layout.skips_spaces)?
        {
            if record.is_blank() {
                self.blank_rows += u64::from(record.fields.len() >= columns.len());
                continue;
            }
            // Spreadsheets pad rows with empty fields. Where the header has none, one more field means that the values have
            // shifted.
            let (count, expected) = (record.fields.len(), columns.len());
            if !(expected..=self.layout.fields_max).contains(&count)
                || record.fields().skip(expected).any(|it| !it.trim_ascii().is_empty())
            {
                let hint = format!(
                    "The delimiter is \"{}\". A value that contains it, such as a vector, needs quotes.",
                    self.layout.delimiter.escape_ascii()
                );
                return Err(at_line(
                    malformed(format!("expected {expected} fields, but found {count}")).with_hint(hint),
                    record.line,
                ));
            }
            for (column, (range, is_quoted)) in columns.iter_mut().zip(&record.fields) {
                let value = utf8(&record.bytes[range.clone()], record.line)?;
                let is_null = !is_quoted && (value.is_empty() || self.nulls.iter().any(|null| null == value));
                column.append_option((!is_null).then_some(value));
            }
            bytes += record.bytes.len() + 4 * expected;
            lines.push(record.line);
        }
        let batch =
            RecordBatch::try_new(self.schema(), columns.iter_mut().map(ArrayBuilder::finish).collect())?;
        Ok((!lines.is_empty()).then_some(batch))
    }

    fn remarks(&self) -> Vec<String> {
        let (first, blank) = (self.layout.first_line, self.blank_rows);
        let title = (first > 1).then(|| format!("skipped the lines above line {first}"));
        title
            .into_iter()
            .chain((blank > 0).then(|| format!("skipped rows without any value: {blank}")))
            .collect()
    }
}
