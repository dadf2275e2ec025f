//! Finds the delimiter and the header of a CSV file from its first rows, and refuses a file that can be read in two ways.

use super::csv::Record;
use super::text::{Text, utf8};
use super::{ReadOptions, check_column_count};
use crate::errors::{at_line, malformed};
use quiver_base::{Error, Result};
use std::cmp::Reverse;

const DELIMITERS: [u8; 4] = *b",;\t|";
const SAMPLE_ROWS: usize = 100;

pub(super) struct Layout {
    pub(super) delimiter: u8,
    /// Whether a space follows each delimiter of the header, so that it is no part of the values either.
    pub(super) skips_spaces: bool,
    /// The line of the header, or of the first row if there is no header.
    pub(super) first_line: u64,
    pub(super) names: Vec<String>,
    /// The most fields of a row, with the empty ones at its end.
    pub(super) fields_max: usize,
}

impl Layout {
    /// `text_from` opens the file at a line.
    pub(super) fn find(text_from: &dyn Fn(u64) -> Result<Text>, options: &ReadOptions) -> Result<Layout> {
        let declared = declared_delimiter(text_from(1)?)?;
        let first_line = options.skip.unwrap_or(declared.is_some().into()).saturating_add(1);
        let finds_titles = options.skip.is_none() && options.columns.is_empty();
        let delimiters = options.delimiter.or(declared).map_or(DELIMITERS.to_vec(), |given| vec![given]);
        let samples =
            delimiters.into_iter().map(|it| Ok(Sample::read(text_from(first_line)?, it, finds_titles)));
        let mut samples = samples.collect::<Result<Vec<_>>>()?;
        let rank = |sample: &Sample| sample.rank(options.columns.len());
        samples.sort_by_key(|sample| Reverse(rank(sample)));
        if let [best, second, ..] = &samples[..]
            && best.width() > 1
            && rank(best) == rank(second)
        {
            let [one, other] = [best, second].map(|sample| sample.delimiter.escape_ascii());
            let error = malformed(format!("the delimiter is ambiguous: both \"{one}\" and \"{other}\" fit"));
            return Err(at_line(error.with_hint("Choose one with --delimiter."), best.rows[0].line));
        }
        if let [best, others @ ..] = &samples[..]
            && best.width() == 1
            && finds_titles
            && others.iter().any(Sample::ends_as_table)
        {
            let error =
                malformed("the first row is ambiguous: it may be a title, or the header of the only column");
            return Err(at_line(
                error.with_hint("Give the number of lines above the header with --skip."),
                best.rows[0].line,
            ));
        }
        samples.swap_remove(0).into_layout(options)
    }
}

/// The delimiter in a first line such as `sep=;`, which Excel understands.
fn declared_delimiter(mut text: Text) -> Result<Option<u8>> {
    for byte in *b"sep=" {
        if !text.take(byte)? {
            return Ok(None);
        }
    }
    let delimiter = text.next()?.filter(|byte| byte.is_ascii() && !b"\"\r\n".contains(byte));
    Ok(if matches!(text.next()?, Some(b'\r' | b'\n')) { delimiter } else { None })
}

/// The first rows of a file as one delimiter divides them.
struct Sample {
    delimiter: u8,
    /// The rows that are not blank, from the header on.
    rows: Vec<Record>,
    titles: usize,
    failure: Option<Error>,
}

impl Sample {
    fn read(mut text: Text, delimiter: u8, finds_titles: bool) -> Sample {
        let (mut rows, mut failure) = (Vec::new(), None);
        while rows.len() < SAMPLE_ROWS && failure.is_none() {
            let mut record = Record::default();
            match record.read(&mut text, delimiter, false) {
                Ok(true) => rows.extend(Some(record).filter(|record| record.filled() > 0)),
                Ok(false) => break,
                Err(error) => failure = Some(error),
            }
        }
        let titles = if finds_titles { title_rows(&rows) } else { 0 };
        rows.drain(..titles);
        Sample { delimiter, rows, titles, failure }
    }

    fn width(&self) -> usize {
        self.rows.first().map_or(0, |header| header.fields().len())
    }

    /// Whether the later rows all have the same number of fields, and more than one.
    fn ends_as_table(&self) -> bool {
        let later = &self.rows[self.rows.len() / 2..];
        later.len() > 1 && later.iter().all(|row| row.fields().len() == later[0].fields().len().max(2))
    }

    /// Greater is more plausible. `columns` is their number if the user has named them, and otherwise 0.
    fn rank(&self, columns: usize) -> impl Ord + use<> {
        let fitting = self.rows.iter().filter(|row| row.fields().len() == self.width()).count();
        (columns > 0 && self.width() == columns, self.width() > 1, fitting, Reverse(self.titles))
    }

    fn into_layout(self, options: &ReadOptions) -> Result<Layout> {
        let Some(header) = self.rows.first() else {
            return Err(self.failure.unwrap_or_else(|| malformed("the file has no header and no rows")));
        };
        let mut names = options.columns.clone();
        if names.is_empty() {
            if options.skip.is_none() && header.fields().any(is_value) {
                let hint = "Name the columns with --columns, or confirm the header by giving the number of lines above it with --skip.";
                return Err(at_line(
                    malformed("the first row has numbers, so it may not be a header").with_hint(hint),
                    header.line,
                ));
            }
            for (at, field) in header.fields().take(used_width(&self.rows)).enumerate() {
                let name = utf8(field, header.line)?.trim();
                names.push(if name.is_empty() { format!("column{}", at + 1) } else { name.to_owned() });
            }
        }
        check_column_count(names.len())?;
        let padded = self.rows[1..].iter().map(|row| row.fields().len()).min().unwrap_or(0);
        Ok(Layout {
            delimiter: self.delimiter,
            skips_spaces: self.width() > 1 && header.fields().skip(1).all(|field| field.starts_with(b" ")),
            first_line: header.line,
            fields_max: self.width().max(padded).max(names.len()),
            names,
        })
    }
}

/// The number of fields up to the last that is filled in any row.
fn used_width(rows: &[Record]) -> usize {
    let filled = rows
        .iter()
        .flat_map(|row| row.fields().enumerate())
        .filter(|(_, field)| !field.trim_ascii().is_empty());
    filled.map(|(at, _)| at + 1).max().unwrap_or(0)
}

/// The number of rows above the header. It is 0 unless they are clearly narrower than a header that the rows below it fit.
fn title_rows(rows: &[Record]) -> usize {
    let frequency =
        |row: &Record| rows.iter().filter(|other| other.fields().len() == row.fields().len()).count();
    let width =
        rows.iter().map(|row| (frequency(row), row.fields().len())).max().map_or(0, |(_, width)| width);
    let used = used_width(rows).min(width);
    // pandas gives its first column no name.
    let is_complete = |row: &Record| {
        row.fields().len() == width && row.fields().take(used).skip(1).all(|it| !it.trim_ascii().is_empty())
    };
    let Some(at) = rows.iter().position(is_complete).filter(|at| *at > 0 && at + 1 < rows.len()) else {
        return 0;
    };
    let follows_blank_line = rows[at].line > rows[at - 1].line + 1;
    // Rows of words alone could as well be the values of one column, with commas in them.
    let has_values = rows[at + 1..].iter().any(|row| row.fields().any(is_value));
    let are_narrow = rows[..at].iter().all(|row| row.filled() < used);
    if are_narrow && (follows_blank_line || has_values) && !rows[at].fields().any(is_value) { at } else { 0 }
}

/// Whether a field is a number or begins a vector, as no name of a column does.
fn is_value(field: &[u8]) -> bool {
    let text = String::from_utf8_lossy(field);
    let text = text.trim();
    let first = text
        .strip_prefix('[')
        .and_then(|rest| rest.trim_start().split([',', ' ', ']']).next())
        .unwrap_or(text);
    first.parse().is_ok_and(f64::is_finite)
}
