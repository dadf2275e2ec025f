//! COPY FROM the server's files, and COPY FROM STDIN in the format of a data file. Their rows can bypass the log.

use super::CopyIn;
use super::file_options::FileOptions;
use super::options::Options;
use super::writer::{TableWriter, WantedDefaults};
use crate::outcome::CopySink;
use arrow::array::ArrayRef;
use arrow::datatypes::Schema;
use bytes::Bytes;
use futures::TryStreamExt;
use futures::future::BoxFuture;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, SqlState, SqlType, array_bytes};
use quiver_files::{
    ArrowDecoder, Format, Input, ReadOptions, Reader, Rows, Scratch, blocking, convert_column, match_names,
    prefetched, read_ahead, within,
};
use quiver_pg_catalog::live_columns;
use quiver_types::CastStyle;
use quiver_wire::backend::CopyFormat;
use quiver_wire::notice::Notice;
use std::collections::HashSet;
use std::fs::File;

/// The most batches that are decoded ahead of the session, and the memory limit that each of them requires.
const BATCHES_AHEAD_MAX: usize = 4;
const LIMIT_BYTES_PER_BATCH: usize = 64 << 20;

/// Loads files in one of PostgreSQL's formats.
pub(super) async fn text_files(
    ctx: &mut StatementContext<'_>,
    mut writer: TableWriter,
    positions: Vec<usize>,
    options: Options,
    files: Vec<Input>,
) -> Result<u64> {
    ctx.txn.begin_import();
    for file in prefetched(files, ctx.memory.clone()) {
        let mut sink = Box::new(CopyIn::new(writer, positions.clone(), options.clone(), ctx.memory.empty()));
        let (input, memory) = (file.clone(), ctx.memory.clone());
        let copied = async {
            let mut pieces = read_ahead(4, blocking(move || input.pieces(&memory)).await?);
            while let Some(piece) = pieces.try_next().await? {
                sink.data(ctx, piece).await?;
            }
            sink.end_input(ctx).await
        };
        writer = copied.await.map_err(|error| error.raised_in(&format!("file \"{}\"", file.name())))?;
    }
    writer.finish(ctx).await
}

/// A COPY FROM in the format of a data file.
pub(super) struct Import {
    writer: TableWriter,
    /// The live columns that may be filled.
    positions: Vec<usize>,
    /// Whether the statement lists the columns, in which case a file must have them all.
    are_listed: bool,
    by_name: bool,
    read: ReadOptions,
    /// The skipped file columns that the client has already had a notice about.
    skipped: HashSet<String>,
}

/// Maps a file's columns to the table's. The three lists are parallel.
#[derive(Default)]
struct Matched {
    sources: Vec<usize>,
    positions: Vec<usize>,
    types: Vec<SqlType>,
}

/// Converts the values to the table's column types, and returns them separately from the emptied `rows`.
fn convert(rows: Rows, types: &[SqlType], style: &CastStyle) -> Result<(Rows, Vec<ArrayRef>)> {
    if types.is_empty() {
        return Err(Error::new(
            SqlState::BAD_COPY_FILE_FORMAT,
            "no column of the file matches a column of the table",
        ));
    }
    let columns = types.iter().enumerate().map(|(column, ty)| convert_column(&rows, column, ty, style));
    let columns = columns.collect::<Result<_>>()?;
    Ok((Rows { batch: rows.batch.project(&[])?, ..rows }, columns))
}

impl Import {
    pub(super) fn begin(
        ctx: &mut StatementContext<'_>,
        writer: TableWriter,
        positions: Vec<usize>,
        are_listed: bool,
        options: &FileOptions,
    ) -> Import {
        ctx.txn.begin_import();
        let read = ReadOptions {
            format: Some(options.format),
            scratch: Scratch::of_server(ctx.cluster),
            ..ReadOptions::default()
        };
        Import { writer, positions, are_listed, by_name: options.by_name, read, skipped: HashSet::new() }
    }

    /// Loads all files, and returns the number of rows.
    pub(super) async fn files(mut self, ctx: &mut StatementContext<'_>, files: Vec<Input>) -> Result<u64> {
        for file in prefetched(files, ctx.memory.clone()) {
            self.file(ctx, file).await.map_err(|error| self.in_copy(error))?;
        }
        self.writer.finish(ctx).await
    }

    /// Takes the file from the client instead.
    pub(super) fn into_sink(self, ctx: &StatementContext<'_>) -> Result<Box<dyn CopySink>> {
        Ok(match self.read.format {
            Some(Format::ArrowStream) => {
                Box::new(Streamed { import: self, decoder: ArrowDecoder::new(ctx.memory) })
            }
            _ => Box::new(Spooled { file: self.read.scratch.file()?, import: self }),
        })
    }

    async fn file(&mut self, ctx: &mut StatementContext<'_>, file: Input) -> Result<()> {
        let (input, options, memory) = (file.clone(), self.read.clone(), ctx.memory.clone());
        let mut reader = blocking(move || Reader::open(&input, &options, &memory)).await?;
        let Matched { sources, positions, types } = self
            .match_columns(ctx, &reader.schema(), reader.stored_columns())
            .map_err(|error| file.locate(error))?;
        reader.project(&sources);
        let (input, style, memory) = (file.clone(), self.writer.style.clone(), ctx.memory.clone());
        let ahead = (memory.least_limit_bytes() / LIMIT_BYTES_PER_BATCH).clamp(1, BATCHES_AHEAD_MAX);
        let mut batches = read_ahead(ahead, move || {
            let Some(rows) = reader.next_rows()? else { return Ok(None) };
            let (rows, columns) = convert(rows, &types, &style).map_err(|error| input.locate(error))?;
            let held =
                memory.try_reserve("the rows of a file", columns.iter().map(|it| array_bytes(it)).sum())?;
            Ok(Some((rows, columns, held)))
        });
        while let Some((rows, columns, _)) = batches.try_next().await? {
            self.write(ctx, &rows, &positions, &columns).await.map_err(|error| file.locate(error))?;
        }
        Ok(())
    }

    async fn write(
        &mut self,
        ctx: &mut StatementContext<'_>,
        rows: &Rows,
        positions: &[usize],
        columns: &[ArrayRef],
    ) -> Result<()> {
        let count = rows.batch.num_rows();
        let written = self.writer.write(ctx, positions, columns, count, &WantedDefaults::new()).await;
        written.map_err(|error| {
            within(error, self.writer.refused_row.map_or_else(|| rows.span(), |row| rows.place(row)))
        })
    }

    /// The first `stored` columns are in the file. The others have no position there, so they are always matched by name.
    fn match_columns(
        &mut self,
        ctx: &mut StatementContext<'_>,
        schema: &Schema,
        stored: usize,
    ) -> Result<Matched> {
        let live = live_columns(&self.writer.table);
        let of_table: Vec<&str> = self.positions.iter().map(|at| live[*at].name.as_str()).collect();
        let of_file: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        let targets = match self.by_name {
            // An empty file of JSON Lines has no columns.
            _ if stored == 0 => return Ok(Matched::default()),
            true => match_names(&of_file, &of_table)?,
            false if stored == of_table.len() => {
                (0..of_file.len()).map(|at| (at < stored).then_some(at)).collect()
            }
            false => {
                let named = match_names(&of_file[stored..], &of_table)?;
                let others: Vec<_> = (0..of_table.len()).map(Some).filter(|at| !named.contains(at)).collect();
                if others.len() != stored {
                    let message = format!("expected {} columns, but the file has {stored}", others.len());
                    return Err(Error::new(SqlState::BAD_COPY_FILE_FORMAT, message)
                        .with_hint("List the table's columns, or add the option match_by 'name'."));
                }
                [others, named].concat()
            }
        };
        if let Some(missing) = (0..of_table.len()).find(|at| self.are_listed && !targets.contains(&Some(*at)))
        {
            return Err(Error::new(
                SqlState::BAD_COPY_FILE_FORMAT,
                format!("missing data for column \"{}\"", of_table[missing]),
            ));
        }
        let mut matched = Matched::default();
        for (source, target) in targets.into_iter().enumerate() {
            if let Some(position) = target.map(|at| self.positions[at]) {
                matched.sources.push(source);
                matched.positions.push(position);
                matched.types.push(live[position].ty.clone());
            } else if !self.are_listed && self.skipped.insert(of_file[source].to_owned()) {
                let message =
                    format!("column \"{}\" of the file is not loaded", of_file[source].escape_debug());
                ctx.notices.push(Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
        }
        Ok(matched)
    }

    fn in_copy(&self, error: Error) -> Error {
        within(error, format_args!("COPY {}", self.writer.table.name))
    }

    fn format(&self) -> CopyFormat {
        CopyFormat { binary: true, columns: self.positions.len() }
    }
}

/// An Arrow stream from the client, which is loaded as it arrives.
struct Streamed {
    import: Import,
    decoder: ArrowDecoder,
}

impl Streamed {
    async fn take(&mut self, ctx: &mut StatementContext<'_>, bytes: Bytes) -> Result<()> {
        self.decoder.push(&bytes)?;
        while let Some(mut rows) = self.decoder.next_rows()? {
            let Matched { sources, positions, types } =
                self.import.match_columns(ctx, rows.batch.schema_ref(), rows.batch.num_columns())?;
            rows.batch = rows.batch.project(&sources)?;
            let style = self.import.writer.style.clone();
            let (rows, columns) = blocking(move || convert(rows, &types, &style)).await?;
            self.import.write(ctx, &rows, &positions, &columns).await?;
        }
        Ok(())
    }
}

impl CopySink for Streamed {
    fn format(&self) -> CopyFormat {
        self.import.format()
    }

    fn data<'a>(&'a mut self, ctx: &'a mut StatementContext<'_>, bytes: Bytes) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.take(ctx, bytes).await.map_err(|error| self.import.in_copy(error)) })
    }

    fn finish<'a>(mut self: Box<Self>, ctx: &'a mut StatementContext<'_>) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            self.decoder.finish().map_err(|error| self.import.in_copy(error))?;
            self.import.writer.finish(ctx).await
        })
    }
}

/// A file from the client that is spooled to disk, because its columns are known only at its end.
struct Spooled {
    import: Import,
    file: File,
}

impl CopySink for Spooled {
    fn format(&self) -> CopyFormat {
        self.import.format()
    }

    fn data<'a>(&'a mut self, _: &'a mut StatementContext<'_>, bytes: Bytes) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.import.read.scratch.append(&mut self.file, &bytes) })
    }

    fn finish<'a>(self: Box<Self>, ctx: &'a mut StatementContext<'_>) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move { self.import.files(ctx, vec![Input::temporary("STDIN", self.file)?]).await })
    }
}
