//! Reads a file of any format as batches of bounded size. The values keep the types that the file gives them.

mod arrow_ipc;
mod csv;
mod csv_layout;
#[cfg(test)]
mod fuzz;
mod implied;
mod json_frames;
mod json_lines;
mod npy;
mod parquet_file;
mod parquet_runs;
mod parquet_types;
mod parquet_vectors;
mod text;

pub use arrow_ipc::ArrowDecoder;
pub use npy::NPY_COLUMN;

use crate::errors::{catching, malformed, within};
use crate::group_filter::GroupFilter;
use crate::input::{OpenFile, read_up_to};
use crate::{Format, Input, Scratch};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Schema, SchemaRef};
use implied::Implied;
use quiver_base::{Error, MemoryBudget, Result, SqlState};
use std::sync::Arc;

/// A batch ends at about this many bytes, or at this many rows.
const BATCH_BYTES: usize = 4 << 20;
const BATCH_ROWS: usize = 8_192;
/// The most columns of a file, nested ones included.
const COLUMNS_MAX: usize = 10_000;

/// The user's options for reading a file. Omitted options are detected from the content.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The format.
    pub format: Option<Format>,
    /// PostgreSQL's name for the encoding of a text file without a byte-order mark.
    pub encoding: Option<String>,
    /// The delimiter of CSV.
    pub delimiter: Option<u8>,
    /// The number of lines above the header of CSV.
    pub skip: Option<u64>,
    /// The names of the columns, for CSV without a header.
    pub columns: Vec<String>,
    /// Unquoted values that mean NULL in CSV, beside the empty one.
    pub nulls: Vec<String>,
    /// The name of the column of a NumPy file, which may then hold other values than vectors.
    pub npy_column: Option<String>,
    /// Where a file is decompressed if it has to be read from its end.
    pub scratch: Scratch,
}

/// A batch and its position in its file.
#[derive(Clone, Debug)]
pub struct Rows {
    /// The values.
    pub batch: RecordBatch,
    /// The number of rows before these.
    pub before: u64,
    /// The line on which each row begins. It is empty for a binary format.
    pub lines: Vec<u64>,
}

impl Rows {
    /// Names a row of the batch for a message.
    pub fn place(&self, row: usize) -> String {
        self.lines
            .get(row)
            .map_or_else(|| format!("row {}", self.before + row as u64 + 1), |line| format!("line {line}"))
    }

    /// Names all rows of the batch for a message.
    pub fn span(&self) -> String {
        format!("rows {} to {}", self.before + 1, self.before + self.batch.num_rows() as u64)
    }
}

/// The reader of one format.
trait Batches: Send {
    fn schema(&self) -> SchemaRef;
    /// The next batch, which is not empty. A text format adds the number of each row's line to `lines`.
    fn next(&mut self, lines: &mut Vec<u64>) -> Result<Option<RecordBatch>>;
    /// Says which columns are needed, in ascending order. Returns whether the batches will have only these.
    fn project(&mut self, _columns: &[usize]) -> bool {
        false
    }
    /// Allows the reader to skip rows that do not pass the filter.
    fn filter(&mut self, _filter: &GroupFilter) {}
    /// The number of rows, if the file states it.
    fn row_count(&self) -> Option<u64> {
        None
    }
    /// How many rows the filter has skipped so far.
    fn skipped_rows(&self) -> u64 {
        0
    }
    /// Messages about the parts of the file that were skipped.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }
}

/// One pass over a file. Every method blocks, and every error names the file.
pub struct Reader {
    input: Input,
    file: Arc<OpenFile>,
    format: Format,
    batches: Box<dyn Batches>,
    /// The stored columns, followed by the implied ones.
    schema: SchemaRef,
    implied: Vec<Implied>,
    /// Where each returned column comes from, unless the batches are returned as they are.
    projection: Option<Vec<Origin>>,
    rows: u64,
}

#[derive(Clone, Copy)]
enum Origin {
    Batch(usize),
    Implied(usize),
}

quiver_base::opaque_debug!(Reader);

impl Reader {
    /// Opens a file and finds its columns.
    pub fn open(input: &Input, options: &ReadOptions, memory: &Arc<MemoryBudget>) -> Result<Reader> {
        catching(|| {
            let mut file = input.open(memory)?;
            let format = format_of(input, &file, options.format)?;
            if matches!(format, Format::Parquet | Format::Arrow) && file.compression()?.is_some() {
                file = Input::spool(input.name(), file.stream()?, &options.scratch)?.open(memory)?;
            }
            let batches: Box<dyn Batches> = match format {
                Format::Parquet => Box::new(parquet_file::ParquetFile::open(&file, memory)?),
                Format::Arrow => Box::new(arrow_ipc::ArrowFile::open(&file, memory)?),
                Format::ArrowStream => Box::new(arrow_ipc::ArrowFile::open_stream(file.stream()?, memory)?),
                Format::JsonLines => Box::new(json_lines::JsonLines::open(&file, options, memory)?),
                Format::Csv => Box::new(csv::Csv::open(&file, options)?),
                Format::Npy => Box::new(npy::Npy::open(&file, options, memory)?),
            };
            let stored = batches.schema();
            let implied = Implied::of(input.name(), &stored, batches.row_count());
            let fields =
                stored.fields().iter().cloned().chain(implied.iter().map(|it| Arc::new(it.field.clone())));
            let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
            let all =
                (0..stored.fields().len()).map(Origin::Batch).chain((0..implied.len()).map(Origin::Implied));
            let projection = (!implied.is_empty()).then(|| all.collect());
            Ok(Reader { input: input.clone(), file, format, batches, schema, implied, projection, rows: 0 })
        })
        .map_err(|error| input.locate(error))
    }

    /// The file's format.
    pub fn format(&self) -> Format {
        self.format
    }

    /// All columns of the file: the stored ones, then a pandas index and those in the names of its directories.
    pub fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    /// The number of columns that the file stores.
    pub fn stored_columns(&self) -> usize {
        self.schema.fields().len() - self.implied.len()
    }

    /// Adds the file's name to the context of an error.
    pub fn locate(&self, error: Error) -> Error {
        self.input.locate(error)
    }

    /// Chooses the columns of the batches, and their order. Call it before the first batch is read.
    pub fn project(&mut self, columns: &[usize]) {
        let stored = self.stored_columns();
        let mut sorted: Vec<usize> = columns.iter().copied().filter(|column| *column < stored).collect();
        sorted.sort_unstable();
        sorted.dedup();
        let is_narrowed = self.batches.project(&sorted);
        let origin = |column: &usize| match column.checked_sub(stored) {
            Some(at) => Origin::Implied(at),
            None if is_narrowed => Origin::Batch(sorted.partition_point(|other| other < column)),
            None => Origin::Batch(*column),
        };
        self.projection = Some(columns.iter().map(origin).collect());
    }

    /// Skips the row groups that have no row for the filter. Call it before the first batch is read.
    pub(crate) fn filter(&mut self, filter: &GroupFilter) {
        self.batches.filter(filter);
    }

    /// The next rows, or `None` at the end.
    pub fn next_rows(&mut self) -> Result<Option<Rows>> {
        let mut lines = Vec::new();
        let batch = catching(|| self.batches.next(&mut lines));
        let before = self.rows + self.batches.skipped_rows();
        let batch = batch.map_err(|error| {
            self.input.locate(match error.whereabouts() {
                Some(_) => error,
                None => within(error, format_args!("at or after row {}", before + 1)),
            })
        })?;
        let Some(mut batch) = batch else {
            for origin in self.projection.iter().flatten() {
                if let Origin::Implied(at) = origin
                    && self.batches.row_count().is_none()
                {
                    self.implied[*at].check_end(before).map_err(|error| self.locate(error))?;
                }
            }
            return Ok(None);
        };
        if let Some(projection) = &self.projection {
            let (count, stored) = (batch.num_rows(), self.stored_columns());
            let column = |origin: &Origin| match *origin {
                Origin::Batch(at) => (batch.schema_ref().fields()[at].clone(), batch.column(at).clone()),
                Origin::Implied(at) => {
                    (self.schema.fields()[stored + at].clone(), self.implied[at].values(before, count))
                }
            };
            let (fields, columns): (Vec<_>, Vec<_>) = projection.iter().map(column).unzip();
            let options = RecordBatchOptions::new().with_row_count(Some(count));
            batch = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)?;
        }
        self.rows += batch.num_rows() as u64;
        Ok(Some(Rows { batch, before, lines }))
    }

    /// About how many of the file's stored bytes have been read.
    pub fn bytes_read(&self) -> u64 {
        (self.file.share_read() * self.input.bytes() as f64) as u64
    }

    /// Messages about the parts of the file that have been skipped so far, such as titles.
    pub fn remarks(&self) -> Vec<String> {
        self.batches.remarks()
    }
}

fn format_of(input: &Input, file: &Arc<OpenFile>, given: Option<Format>) -> Result<Format> {
    let head = read_up_to(&mut file.beginning()?, 64)?;
    if head.starts_with(b"version https://git-lfs") {
        return Err(
            malformed("the file is a Git LFS pointer").with_hint("Fetch its content with git lfs pull.")
        );
    }
    let by_content = Format::of_content(&head);
    let is_json = matches!(head.iter().find(|byte| byte.is_ascii_graphic()), Some(b'{' | b'['));
    let format = match (given, by_content) {
        (Some(Format::Arrow | Format::ArrowStream), Some(found @ (Format::Arrow | Format::ArrowStream))) => {
            found
        }
        _ => given.or(by_content).or(Format::of_path(input.name())).unwrap_or(if is_json {
            Format::JsonLines
        } else {
            Format::Csv
        }),
    };
    // Only JSON Lines may be empty: it has no header, so a table without rows gives an empty file.
    if head.is_empty() && format != Format::JsonLines {
        return Err(malformed("the file is empty"));
    }
    Ok(format)
}

/// How many rows of this size make a batch.
fn batch_rows(row_bytes: usize) -> usize {
    (BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS)
}

fn check_column_count(columns: usize) -> Result<()> {
    if columns > COLUMNS_MAX {
        return Err(Error::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("the file has more than {COLUMNS_MAX} columns"),
        ));
    }
    Ok(())
}
