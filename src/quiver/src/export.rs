//! `quiver export`: saves the output of a COPY TO STDOUT as a file on this machine or in a bucket.

use crate::client::{self, ServerFlag, failed};
use clap::Args;
use futures::TryStreamExt;
use indicatif::{HumanBytes, ProgressBar, ProgressFinish, ProgressStyle};
use quiver_base::{Error, MemoryBudget, Result, SqlState};
use quiver_files::{ArrowDecoder, Compression, Format, Location, NpyWriter, Output, Scratch};
use std::io::Write;

/// CSV comes in one message for each row, so messages are collected up to this size.
const WRITE_BYTES: usize = 1 << 20;

/// What to export, and where.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// A path, a URL such as s3://bucket/docs.parquet, or - for standard output. A name that ends in .gz or .zst is compressed
    #[arg(value_name = "FILE")]
    file: String,
    /// The table or view, named as in SQL
    #[arg(long, value_name = "NAME", required_unless_present = "query", conflicts_with = "query")]
    table: Option<String>,
    /// A query to export instead of a table
    #[arg(long, value_name = "SQL")]
    query: Option<String>,
    /// parquet, arrow, arrows, jsonl, csv or npy [default: from the file's extension]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    #[command(flatten)]
    server: ServerFlag,
}

pub(crate) fn run(export: &Export) -> Result<()> {
    let format = export.format.or(Format::of_path(&export.file)).ok_or_else(|| {
        Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("cannot determine the format from the file name \"{}\"", export.file),
        )
        .with_hint("Use --format, or an extension such as .parquet, .arrow, .jsonl, .csv or .npy.")
    })?;
    if export.file == "-" {
        let mut out = std::io::stdout();
        let write = |bytes: &[u8]| {
            out.write_all(bytes)
                .and_then(|()| out.flush())
                .map_err(|cause| Error::io("standard output", cause))
        };
        return client::block_on(export.copy(format, write));
    }
    let compression = Compression::of_path(&export.file).filter(|_| format != Format::Parquet);
    let mut output = Output::create(Location::parse(&export.file)?, compression, Scratch::default())?;
    let style = ProgressStyle::with_template("{bytes}, {bytes_per_sec}").expect("the template is valid");
    let progress = ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear);
    client::block_on(
        export.copy(format, |bytes| output.write(bytes).map(|()| progress.inc(bytes.len() as u64))),
    )?;
    output.finish()?;
    progress.finish_and_clear();
    println!("exported {} to {}", HumanBytes(progress.position()), export.file);
    Ok(())
}

impl Export {
    fn statement(&self, format: Format) -> Result<String> {
        let query = match &self.table {
            Some(table) => format!("SELECT * FROM {}", client::table_name(table)?),
            None => self.query.as_deref().unwrap_or_default().trim_end().trim_end_matches(';').to_owned(),
        };
        let options = match (format, Compression::of_path(&self.file)) {
            (Format::Parquet, Some(codec)) => format!("parquet, COMPRESSION {}", codec.name()),
            (Format::Csv, _) if self.file.rsplit('.').take(2).any(|it| it.eq_ignore_ascii_case("tsv")) => {
                "csv, HEADER, DELIMITER '\t'".to_owned()
            }
            (Format::Csv, _) => "csv, HEADER".to_owned(),
            (Format::Npy, _) => Format::ArrowStream.name().to_owned(),
            _ => format.name().to_owned(),
        };
        // The query may end with a comment.
        Ok(format!("COPY ({query}\n) TO STDOUT (FORMAT {options})"))
    }

    async fn copy(&self, format: Format, mut write: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        if format != Format::Npy {
            return self.receive(format, write).await;
        }
        let memory = MemoryBudget::unlimited();
        let (mut decoder, mut matrix) = (ArrowDecoder::new(&memory), NpyWriter::new()?);
        let collect = |bytes: &[u8]| {
            decoder.push(bytes)?;
            while let Some(rows) = decoder.next_rows()? {
                matrix.write(&rows)?;
            }
            Ok(())
        };
        self.receive(format, collect).await?;
        let mut next_piece = matrix.finish(decoder.finish()?.as_ref())?.pieces(&memory)?;
        while let Some(piece) = next_piece()? {
            write(&piece)?;
        }
        Ok(())
    }

    async fn receive(&self, format: Format, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let client = self.server.connect().await?;
        let mut messages =
            Box::pin(client.copy_out(&self.statement(format)?).await.map_err(|cause| failed(&cause))?);
        let mut buffer = Vec::new();
        while let Some(message) = messages.try_next().await.map_err(|cause| failed(&cause))? {
            buffer.extend_from_slice(&message);
            if buffer.len() >= WRITE_BYTES {
                take(&buffer)?;
                buffer.clear();
            }
        }
        take(&buffer)
    }
}
