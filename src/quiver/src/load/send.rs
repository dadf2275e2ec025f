//! Sends one file as an Arrow stream through COPY. The server converts the values, and its errors are traced back to the
//! file's lines.

use super::parts::Part;
use super::source::Source;
use super::table::{Column, Table};
use super::{Load, invalid};
use crate::client::{failed, quoted};
use arrow::array::{AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use indicatif::ProgressBar;
use quiver_base::{Error, Result};
use quiver_files::{Rows, is_ambiguous_date, read_ahead};
use std::sync::Arc;
use tokio_postgres::Client;

/// The maximum size of one COPY message. It is below the smallest `--message-size` that a server can have.
const MESSAGE_BYTES: usize = 512 << 10;
/// The number of batches that are decoded ahead while an earlier batch is being sent.
const BATCHES_AHEAD: usize = 4;

/// Sends one part to the table, and returns the number of rows that were loaded.
pub(super) async fn part(
    client: &Client,
    load: &Load,
    table: &Table,
    part: &Part,
    progress: &ProgressBar,
) -> Result<u64> {
    let (file, before) = (&part.file, progress.position());
    progress.set_message(file.name().to_owned());
    let remark = {
        let (progress, name) = (progress.clone(), file.name().to_owned());
        move |text: String| progress.suspend(|| eprintln!("{name}: {text}"))
    };
    let mut source = Source::open(load, part)?;
    let targets = table.targets(&source, &remark).map_err(|error| file.locate(error))?;
    if targets.is_empty() {
        if source.next_rows()?.is_some() {
            return Err(file.locate(invalid("no column of the file matches a column of the table")));
        }
        remark("the file is empty".to_owned());
        return Ok(0);
    }
    let names: Vec<String> = targets.iter().map(|(_, column)| quoted(&column.name)).collect();
    let statement = format!("COPY {} ({}) FROM STDIN (FORMAT arrows)", table.name, names.join(", "));
    let mut sink = Box::pin(client.copy_in::<_, Bytes>(&statement).await.map_err(|cause| failed(&cause))?);
    let schema = sent_schema(&source.schema, &targets);
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    let mut batches = read_ahead(BATCHES_AHEAD, move || {
        let rows = source.next_rows()?;
        if rows.is_none() {
            source.reader.remarks().into_iter().for_each(&remark);
        }
        Ok(rows.map(|rows| (rows, source.bytes_read())))
    });
    let mut lines = Lines::default();
    loop {
        let bytes = Bytes::from(std::mem::take(writer.get_mut()));
        for message in bytes.chunks(MESSAGE_BYTES) {
            sink.send(bytes.slice_ref(message)).await.map_err(|cause| file.locate(lines.trace(&cause)))?;
        }
        let Some((mut rows, bytes_read)) = batches.try_next().await? else { break };
        let columns = targets
            .iter()
            .zip(schema.fields())
            .map(|((at, _), field)| Ok(cast(rows.batch.column(*at), field.data_type())?));
        rows.batch = RecordBatch::try_new(schema.clone(), columns.collect::<Result<_>>()?)?;
        if load.date_order.is_none() {
            refuse_ambiguous_dates(&rows, &targets).map_err(|error| file.locate(error))?;
        }
        writer.write(&rows.batch)?;
        lines.note(&rows);
        progress.set_position(progress.position().max(before + bytes_read));
    }
    progress.set_position(before + part.bytes());
    sink.as_mut().finish().await.map_err(|cause| file.locate(lines.trace(&cause)))
}

/// The loaded columns. Views and dictionaries become plain values, because each batch would otherwise carry those of the
/// whole file.
fn sent_schema(schema: &Schema, targets: &[(usize, Column)]) -> SchemaRef {
    fn plain(ty: &DataType) -> DataType {
        match ty {
            DataType::Utf8View | DataType::LargeUtf8 => DataType::Utf8,
            DataType::BinaryView => DataType::Binary,
            DataType::Dictionary(_, values) => plain(values),
            other => other.clone(),
        }
    }
    let fields = targets.iter().map(|(at, _)| schema.field(*at));
    Arc::new(Schema::new(
        fields
            .map(|field| field.clone().with_nullable(true).with_data_type(plain(field.data_type())))
            .collect::<Vec<_>>(),
    ))
}

fn refuse_ambiguous_dates(rows: &Rows, targets: &[(usize, Column)]) -> Result<()> {
    for ((_, column), values) in targets.iter().zip(rows.batch.columns()) {
        if matches!(&*column.type_name, "date" | "timestamp" | "timestamptz")
            && let Some(texts) = values.as_string_opt::<i32>()
            && let Some(row) = texts.iter().position(|text| text.is_some_and(is_ambiguous_date))
        {
            return Err(invalid(format!(
                "the order of day and month in dates such as {} is ambiguous",
                texts.value(row)
            ))
            .with_hint("Choose one with --date-order dmy or --date-order mdy.")
            .with_whereabouts(format!("{}, column {}", rows.place(row), column.name)));
        }
    }
    Ok(())
}

/// Maps the row numbers of a text file to its line numbers. It stores a pair only for a row that does not start on the line after
/// the start of the previous row.
#[derive(Default)]
struct Lines(Vec<(u64, u64)>);

impl Lines {
    fn note(&mut self, rows: &Rows) {
        for (row, line) in (rows.before + 1..).zip(&rows.lines) {
            if self.0.last().is_none_or(|(known, its_line)| its_line + (row - known) != *line) {
                self.0.push((row, *line));
            }
        }
    }

    fn of_row(&self, row: u64) -> Option<u64> {
        self.0.iter().rfind(|(known, _)| *known <= row).map(|(known, line)| line + (row - known))
    }

    /// Converts the server's error, and replaces its row number with the file's line number if that is known. The error's context
    /// is "COPY t, row 7", "COPY t, row 7, column c" or "COPY t, rows 1 to 9".
    fn trace(&self, cause: &tokio_postgres::Error) -> Error {
        let context = cause.as_db_error().and_then(|error| error.where_()).unwrap_or_default();
        let Some(place) = context.find(", row").map(|at| &context[at + 2..]) else { return failed(cause) };
        let by_line = || {
            let place = place.strip_prefix("row ")?;
            let (row, rest) = place.split_at(place.find(',').unwrap_or(place.len()));
            Some(format!("line {}{rest}", self.of_row(row.parse().ok()?)?))
        };
        failed(cause).with_whereabouts(by_line().unwrap_or_else(|| place.to_owned()))
    }
}
