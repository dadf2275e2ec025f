//! The formats and compressions of files, and how they are recognised by name and by content.

use quiver_base::{Error, Result, SqlState};
use std::str::FromStr;

/// A file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Apache Parquet.
    Parquet,
    /// Arrow's IPC file format, also called Feather.
    Arrow,
    /// Arrow's IPC stream format.
    ArrowStream,
    /// One JSON object for each row.
    JsonLines,
    /// Delimited text with a header.
    Csv,
    /// A NumPy array with one vector for each row.
    Npy,
}

impl Format {
    /// The name in COPY's option FORMAT.
    pub fn name(self) -> &'static str {
        match self {
            Format::Parquet => "parquet",
            Format::Arrow => "arrow",
            Format::ArrowStream => "arrows",
            Format::JsonLines => "jsonl",
            Format::Csv => "csv",
            Format::Npy => "npy",
        }
    }

    /// The format that a file's extension stands for, before that of any compression.
    pub fn of_path(path: &str) -> Option<Format> {
        let path = if Compression::of_path(path).is_some() { path.rsplit_once('.')?.0 } else { path };
        match path.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "pq" | "parq" => Some(Format::Parquet),
            "feather" | "ipc" => Some(Format::Arrow),
            "ndjson" | "json" => Some(Format::JsonLines),
            "tsv" => Some(Format::Csv),
            other => other.parse().ok(),
        }
    }

    /// The binary format whose magic number begins a file.
    pub(crate) fn of_content(head: &[u8]) -> Option<Format> {
        match head {
            [b'P', b'A', b'R', b'1', 0x15, ..] => Some(Format::Parquet),
            [b'A', b'R', b'R', b'O', b'W', b'1', 0, ..] => Some(Format::Arrow),
            [0xff, 0xff, 0xff, 0xff, ..] => Some(Format::ArrowStream),
            [0x93, b'N', b'U', b'M', b'P', b'Y', ..] => Some(Format::Npy),
            _ => None,
        }
    }
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(name: &str) -> Result<Format> {
        use Format::{Arrow, ArrowStream, Csv, JsonLines, Npy, Parquet};
        let found =
            [Parquet, Arrow, ArrowStream, JsonLines, Csv, Npy].into_iter().find(|it| it.name() == name);
        let message = "the formats are parquet, arrow, arrows, jsonl, csv and npy";
        found.ok_or_else(|| Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
    }
}

/// The compression of a whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// `.gz`
    Gzip,
    /// `.zst`
    Zstd,
}

impl Compression {
    /// The name in COPY's option COMPRESSION.
    pub fn name(self) -> &'static str {
        match self {
            Compression::Gzip => "gzip",
            Compression::Zstd => "zstd",
        }
    }

    /// The compression that a file's extension stands for.
    pub fn of_path(path: &str) -> Option<Compression> {
        match path.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "gz" | "gzip" => Some(Compression::Gzip),
            "zst" | "zstd" => Some(Compression::Zstd),
            _ => None,
        }
    }

    /// The compression whose magic number begins a file; 0A000 for those that cannot be read.
    pub(crate) fn of_content(head: &[u8]) -> Result<Option<Compression>> {
        let kind = match head {
            [0x1f, 0x8b, ..] => return Ok(Some(Compression::Gzip)),
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                return Ok(Some(Compression::Zstd));
            }
            [b'P', b'K', 3, 4, ..] => "a ZIP archive, such as an .npz or .xlsx file,",
            [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => "bzip2 compression",
            [0xfd, b'7', b'z', b'X', b'Z', ..] => "xz compression",
            [4, 0x22, 0x4d, 0x18, ..] => "LZ4 compression of a whole file",
            _ => return Ok(None),
        };
        Err(Error::unsupported(kind).with_hint("Unpack the file first, or save a spreadsheet as CSV."))
    }
}
