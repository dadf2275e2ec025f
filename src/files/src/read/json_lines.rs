//! Reads JSON objects, one after another or in one array. Each key is a column, whose values stay JSON text until their type is
//! known.

use super::json_frames::rows_of_frame;
use super::text::{Text, check_row_length, utf8};
use super::{BATCH_BYTES, BATCH_ROWS, Batches, ReadOptions, check_column_count};
use crate::errors::{at_line, malformed};
use crate::file_types::json_field;
use crate::input::OpenFile;
use crate::json;
use arrow::array::{ArrayBuilder, RecordBatch, RecordBatchOptions, StringBuilder};
use arrow::datatypes::{Schema, SchemaRef};
use quiver_base::{Error, MemoryBudget, Reservation, Result, SqlState};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

pub(super) struct JsonLines {
    objects: Objects,
    schema: SchemaRef,
    positions: HashMap<String, usize>,
    _keys_memory: Reservation,
}

/// How a file holds its rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// One object after another, or one array of them.
    Plain,
    /// Milvus's `{"rows": [...]}`.
    Wrapped,
    /// One object for a whole data frame of pandas.
    Frame,
}

impl JsonLines {
    pub(super) fn open(
        file: &Arc<OpenFile>,
        options: &ReadOptions,
        memory: &Arc<MemoryBudget>,
    ) -> Result<JsonLines> {
        let open = |layout| {
            JsonLines::scan(
                &|| Objects::new(Text::open(file, options.encoding.as_deref())?, layout, memory),
                memory,
            )
        };
        // A file may begin like one of the special layouts by chance.
        for layout in [Layout::Wrapped, Layout::Frame] {
            match open(layout) {
                Err(error) if error.state() == SqlState::BAD_COPY_FILE_FORMAT => {}
                opened => return opened,
            }
        }
        open(Layout::Plain)
    }

    /// Reads the whole file once, because any row may bring a new key.
    fn scan(start: &dyn Fn() -> Result<Objects>, memory: &Arc<MemoryBudget>) -> Result<JsonLines> {
        let (mut objects, mut fields, mut positions, mut keys_memory) =
            (start()?, Vec::new(), HashMap::new(), memory.empty());
        while let Some((line, object)) = objects.next()? {
            for (key, _) in json::members(object).map_err(|error| at_line(error, line))? {
                if let Entry::Vacant(entry) = positions.entry(key) {
                    keys_memory.try_grow("the keys of a JSON file", 2 * entry.key().len())?;
                    fields.push(json_field(entry.key()));
                    entry.insert(fields.len() - 1);
                    check_column_count(fields.len())?;
                }
            }
        }
        drop(objects);
        Ok(JsonLines {
            objects: start()?,
            schema: Arc::new(Schema::new(fields)),
            positions,
            _keys_memory: keys_memory,
        })
    }
}

impl Batches for JsonLines {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn next(&mut self, lines: &mut Vec<u64>) -> Result<Option<RecordBatch>> {
        let mut columns: Vec<_> = self.positions.iter().map(|_| StringBuilder::with_capacity(0, 0)).collect();
        let mut bytes = 0;
        while bytes < BATCH_BYTES && lines.len() < BATCH_ROWS {
            let Some((line, object)) = self.objects.next()? else { break };
            for (key, value) in json::members(object).map_err(|error| at_line(error, line))? {
                let at = self
                    .positions
                    .get(&key)
                    .ok_or_else(|| malformed("the file changed while it was read"))?;
                if columns[*at].len() > lines.len() {
                    return Err(at_line(malformed(format!("the key \"{key}\" appears twice")), line));
                }
                columns[*at].append_option(Some(value).filter(|value| *value != "null"));
            }
            lines.push(line);
            columns
                .iter_mut()
                .filter(|column| column.len() < lines.len())
                .for_each(StringBuilder::append_null);
            bytes += object.len() + 4 * columns.len();
        }
        let options = RecordBatchOptions::new().with_row_count(Some(lines.len()));
        let batch = RecordBatch::try_new_with_options(
            self.schema(),
            columns.iter_mut().map(ArrayBuilder::finish).collect(),
            &options,
        )?;
        Ok((!lines.is_empty()).then_some(batch))
    }
}

/// Cuts a text into objects by counting braces.
struct Objects {
    text: Text,
    is_in_array: bool,
    is_wrapped: bool,
    /// The remaining rows of a data frame.
    frame: Option<std::vec::IntoIter<String>>,
    object: Vec<u8>,
    memory: Reservation,
}

/// Consumes a token and the white space before it. Returns false if something else comes.
fn take_token(text: &mut Text, token: &[u8]) -> Result<bool> {
    while text.peek()?.is_some_and(|byte| byte.is_ascii_whitespace()) {
        text.next()?;
    }
    token.iter().try_fold(true, |matches, byte| Ok(matches && text.take(*byte)?))
}

fn other_layout() -> Error {
    malformed("the file has another layout")
}

impl Objects {
    fn new(mut text: Text, layout: Layout, memory: &Arc<MemoryBudget>) -> Result<Objects> {
        let is_wrapped = layout == Layout::Wrapped;
        for token in ["{", "\"rows\"", ":"].into_iter().filter(|_| is_wrapped) {
            if !take_token(&mut text, token.as_bytes())? {
                return Err(other_layout());
            }
        }
        let is_in_array = take_token(&mut text, b"[")?;
        if layout != Layout::Plain && is_in_array != is_wrapped {
            return Err(other_layout());
        }
        let mut objects = Objects {
            is_in_array,
            is_wrapped,
            frame: None,
            text,
            object: Vec::new(),
            memory: memory.empty(),
        };
        if layout == Layout::Frame {
            objects.next()?;
            if !take_token(&mut objects.text, b"")? || objects.text.peek()?.is_some() {
                return Err(other_layout());
            }
            objects.memory.try_grow("the rows of a JSON file", 4 * objects.object.len())?;
            let rows = rows_of_frame(utf8(&objects.object, 1)?).ok_or_else(other_layout)?;
            objects.frame = Some(rows.into_iter());
        }
        Ok(objects)
    }

    /// The next object and its first line.
    fn next(&mut self) -> Result<Option<(u64, &str)>> {
        if let Some(rows) = &mut self.frame {
            let Some(row) = rows.next() else { return Ok(None) };
            self.object = row.into_bytes();
            return Ok(Some((1, utf8(&self.object, 1)?)));
        }
        loop {
            let problem = match self.text.next()? {
                Some(b'{') => break,
                Some(b' ' | b'\t' | b'\r' | b'\n' | b',') => continue,
                Some(b']') if std::mem::take(&mut self.is_in_array) => {
                    let text = &mut self.text;
                    if self.is_wrapped
                        && !(take_token(text, b"}")? && take_token(text, b"")? && text.peek()?.is_none())
                    {
                        return Err(other_layout());
                    }
                    continue;
                }
                None if self.is_in_array => "the file is truncated: its JSON array is not closed".to_owned(),
                None => return Ok(None),
                Some(other) => format!(
                    "each row must be a JSON object, but this one begins with \"{}\"",
                    other.escape_ascii()
                ),
            };
            return Err(at_line(malformed(problem), self.text.line));
        }
        let (line, mut depth, mut is_in_string) = (self.text.line, 1_usize, false);
        self.object.clear();
        self.object.push(b'{');
        while depth > 0 {
            self.text.copy_plain(&mut self.object, |byte| matches!(byte, b'"' | b'\\' | b'{' | b'}'));
            let byte = self.text.next()?.filter(|byte| !(is_in_string && *byte == b'\n'));
            let byte = byte.ok_or_else(|| at_line(malformed("the JSON object is not closed"), line))?;
            self.object.push(byte);
            match byte {
                b'"' => is_in_string = !is_in_string,
                b'\\' => self.object.extend(self.text.next()?),
                b'{' if !is_in_string => depth += 1,
                b'}' if !is_in_string => depth -= 1,
                _ => {}
            }
            if self.object.len() > self.memory.bytes() / 2 {
                check_row_length(self.object.len(), line)?;
                let more = 3 * self.object.len() - self.memory.bytes();
                self.memory.try_grow("a row of a JSON file", more).map_err(|error| at_line(error, line))?;
            }
        }
        Ok(Some((line, utf8(&self.object, line)?)))
    }
}
