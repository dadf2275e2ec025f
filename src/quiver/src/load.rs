//! `quiver load`: reads files on this machine or in a bucket, and sends them to a table in one transaction.

mod parts;
mod send;
mod source;
mod table;

use crate::client::{self, ServerFlag};
use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use parts::Part;
use quiver_base::{Error, MemoryBudget, Result, SqlState};
use quiver_files::{Format, prefetched};
use table::Table;

/// What to load, and where.
#[derive(Debug, Args)]
pub(crate) struct Load {
    /// Files, directories, URLs such as 's3://bucket/part-*.parquet', or - for standard input; gzip and Zstandard are unpacked
    #[arg(value_name = "FILE", required = true)]
    files: Vec<String>,
    /// The table, named as in SQL
    #[arg(long, value_name = "NAME")]
    table: String,
    #[command(flatten)]
    server: ServerFlag,
    /// parquet, arrow, arrows, jsonl, csv or npy [default: from the content and the extension]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// A NumPy file with one vector for each row of FILE, or a pattern that matches one for each FILE by its number
    #[arg(long, value_name = "FILE")]
    vectors: Option<String>,
    /// Load a column of the files under another name; may be repeated
    #[arg(long, value_name = "FROM=TO", value_parser = assignment)]
    rename: Vec<(String, String)>,
    /// Columns of the files to leave out
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Columns of the files whose lists of bytes are bfloat16 vectors, as Milvus writes them to Parquet
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    bfloat16: Vec<String>,
    /// The primary key, if the table is created
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    key: Vec<String>,
    /// The SQL type of a column, if the table is created; may be repeated [default: from the values]
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = assignment)]
    types: Vec<(String, String)>,
    /// The encoding of text files without a byte-order mark, such as WIN1252 [default: UTF8]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// How to read a date such as 01/02/2024 [default: it is refused]
    #[arg(long, value_name = "ORDER", value_parser = ["dmy", "mdy", "ymd"])]
    date_order: Option<String>,
    /// The delimiter of CSV: one character, or tab [default: found among comma, semicolon, tab and |]
    #[arg(long, value_name = "CHAR", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// The number of lines above the header of CSV [default: titles are found]
    #[arg(long, value_name = "N")]
    skip: Option<u64>,
    /// The columns of CSV that has no header
    #[arg(long, value_name = "COLUMN,…", value_delimiter = ',')]
    columns: Vec<String>,
    /// A value that means NULL in CSV, beside the empty one; may be repeated
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    null: Vec<String>,
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn assignment(text: &str) -> Result<(String, String)> {
    let (name, value) =
        text.split_once('=').ok_or_else(|| invalid("expected two parts separated by \"=\""))?;
    Ok((name.to_owned(), value.to_owned()))
}

fn delimiter(text: &str) -> Result<u8> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err(invalid("it must be one ASCII character other than a quote or a line end")),
    }
}

pub(crate) fn run(load: &Load) -> Result<()> {
    // The readers report the panics of the Parquet and Arrow libraries as errors, with the name of the damaged file.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.location().is_none_or(|place| place.file().starts_with("src/")) {
            report(panic);
        }
    }));
    let parts = parts::of(load)?;
    let rows = client::block_on(Box::pin(transaction(load, &parts)))?;
    println!("loaded {rows} {} into {}", if rows == 1 { "row" } else { "rows" }, load.table);
    Ok(())
}

async fn transaction(load: &Load, parts: &[Part]) -> Result<u64> {
    let client = load.server.connect().await?;
    let name = client::table_name(&load.table)?;
    let style = ProgressStyle::with_template("{bar:30} {bytes}/{total_bytes}, {eta} left, {wide_msg}")
        .expect("the template is valid");
    let progress = ProgressBar::new(parts.iter().map(Part::bytes).sum())
        .with_style(style)
        .with_finish(ProgressFinish::AndClear);
    // The files are examined before the transaction begins, so that it does not stay idle.
    let definition = match Table::find(&client, &name).await? {
        None => Some(table::definition(load, &name, parts, &progress)?),
        Some(_) if load.key.is_empty() && load.types.is_empty() => None,
        Some(_) => {
            eprintln!("the table exists, so --key and --type have no effect");
            None
        }
    };
    client::query(&client, "BEGIN").await?;
    if let Some(order) = &load.date_order {
        client::query(&client, &format!("SET LOCAL DateStyle = 'ISO, {order}'")).await?;
    }
    if let Some(definition) = definition {
        progress.suspend(|| println!("{definition}"));
        client.execute(&definition, &[]).await.map_err(|cause| client::failed(&cause))?;
    }
    let table =
        Table::find(&client, &name).await?.ok_or_else(|| invalid(format!("table {name} does not exist")))?;
    progress.reset();
    let mut rows = 0;
    let files = prefetched(parts.iter().map(|part| part.file.clone()).collect(), MemoryBudget::unlimited());
    for (part, file) in parts.iter().zip(files) {
        rows += send::part(&client, load, &table, &Part { file, ..part.clone() }, &progress).await?;
    }
    client::query(&client, "COMMIT").await?;
    Ok(rows)
}
