//! Chooses between PostgreSQL's formats and those of data files, and reads the options of the latter, which follow pg_parquet.

use super::options::{Options, invalid, single, syntax};
use quiver_base::Result;
use quiver_files::{Compression, Format, WriteOptions};
use quiver_parser::{CopyStatement, CopyTarget};
use quiver_types::encoding::Encoding;

/// The format of a COPY with its options.
pub(super) enum Layout {
    Postgres(Options),
    File(FileOptions),
}

pub(super) struct FileOptions {
    pub(super) format: Format,
    /// Whether columns are matched by name instead of by position.
    pub(super) by_name: bool,
    pub(super) write: WriteOptions,
}

impl Layout {
    pub(super) fn of(copy: &CopyStatement, client: Option<&'static Encoding>) -> Result<Layout> {
        let path = if let CopyTarget::Location(path) = &copy.target { path.as_str() } else { "" };
        let format = match copy.options.iter().find(|option| option.name == "format") {
            Some(option) => single(option)?.parse().ok(),
            // Scripts for PostgreSQL copy the lines of a .json file to or from one column, in the text format.
            None if path.ends_with(".json") => None,
            None => Format::of_path(path),
        };
        let Some(format) = format.filter(|format| *format != Format::Csv) else {
            return Options::parse(&copy.options, copy.to, client).map(Layout::Postgres);
        };
        let compression = Compression::of_path(path).map(|it| it.name().to_owned());
        let mut options = FileOptions {
            format,
            by_name: format == Format::JsonLines,
            write: WriteOptions { compression, row_group_rows: None },
        };
        let writes_parquet = copy.to && format == Format::Parquet;
        for (at, option) in copy.options.iter().enumerate() {
            if copy.options[..at].iter().any(|earlier| earlier.name == option.name) {
                return Err(syntax("conflicting or redundant options"));
            }
            match option.name.as_str() {
                "format" => {}
                "match_by" if !copy.to => {
                    options.by_name = match single(option)? {
                        "name" => true,
                        "position" => false,
                        _ => return Err(invalid("COPY match_by must be \"name\" or \"position\"")),
                    }
                }
                "compression" if writes_parquet => {
                    options.write.compression = Some(single(option)?.to_lowercase())
                }
                "row_group_size" if writes_parquet => {
                    let rows = single(option)?.parse().ok().filter(|rows| *rows > 0);
                    options.write.row_group_rows =
                        Some(rows.ok_or_else(|| invalid("COPY row_group_size must be a positive integer"))?);
                }
                other => {
                    let direction = if copy.to { "TO" } else { "FROM" };
                    return Err(syntax(format!(
                        "option \"{other}\" not recognized for COPY {direction} in the format {}",
                        format.name()
                    )));
                }
            }
        }
        Ok(Layout::File(options))
    }

    /// The compression of a whole file that its name asks for. Parquet compresses its pages instead.
    pub(super) fn outer_compression(&self, path: &str) -> Option<Compression> {
        Compression::of_path(path)
            .filter(|_| !matches!(self, Layout::File(it) if it.format == Format::Parquet))
    }
}
