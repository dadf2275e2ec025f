//! The gateway's part of a COPY that takes the vector bypass: it moves the vectors of whole rows into a parcel, and leaves a marker in
//! their fields. It stops at the first row that is in any way irregular, so the leader reports every error from the client's own bytes.

use super::binary::{self, Tuple};
use super::lines::{LineEnds, check_encoding};
use super::options::{Columns, Format, Header, Options};
use super::{csv, text};
use crate::outcome::{CopyColumn, CopyShape};
use bytes::{Buf, BytesMut};
use quiver_cluster::WithheldVectors;
use quiver_types::vector::Dense;

/// Stands in a text field for a vector that was withheld. A binary field is left empty.
const MARKER: &str = "[]";
/// A parcel is full at this many rows, or bytes of the other fields, so that the leader inserts it as one batch.
const ROWS_MAX: usize = super::sink::BATCH_ROWS;
const OTHER_BYTES_MAX: usize = super::sink::BATCH_BYTES / 4 * 3;
/// A row that is longer ends the bypass.
const ROW_BYTES_MAX: usize = 4 << 20;

/// What a gateway has to know of a COPY with these options, unless they make the marker ambiguous.
pub(super) fn shape_of(
    options: &Options,
    columns: Vec<CopyColumn>,
    parcel_bytes: usize,
) -> Option<CopyShape> {
    let is_plain = options.encoding.is_none()
        && options.client.is_none()
        && options.default.is_none()
        && matches!((&options.force_not_null, &options.force_null), (Columns::None, Columns::None))
        && options.null != MARKER
        && !MARKER.bytes().any(|byte| [options.delimiter, options.quote, options.escape].contains(&byte));
    is_plain.then(|| CopyShape {
        is_binary: options.format == Format::Binary,
        is_csv: options.format == Format::Csv,
        has_header: options.header != Header::None,
        delimiter: options.delimiter,
        quote: options.quote,
        escape: options.escape,
        null: options.null.clone(),
        columns,
        parcel_bytes,
    })
}

/// Why [`CopyRewriter::rewrite`] has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rewritten {
    /// The input has no further whole row.
    NeedsData,
    ParcelIsFull,
    /// The rest of the data must be forwarded as it is.
    Stopped,
}

/// Rewrites the data of one COPY.
#[derive(Debug)]
pub(crate) struct CopyRewriter {
    options: Options,
    columns: Vec<CopyColumn>,
    parcel_bytes: usize,
    /// Whether the header line or the binary header is still to come.
    awaits_header: bool,
    ends: LineEnds,
    /// The rows of the current parcel.
    rows: usize,
}

/// The length of the row that was rewritten, or why there is none.
type Step = Result<usize, Rewritten>;

impl CopyRewriter {
    /// `parcel_bytes` is this node's own limit.
    pub(crate) fn new(shape: CopyShape, parcel_bytes: usize) -> CopyRewriter {
        let format = match (shape.is_binary, shape.is_csv) {
            (true, _) => Format::Binary,
            (_, true) => Format::Csv,
            _ => Format::Text,
        };
        let options = Options {
            format,
            delimiter: shape.delimiter,
            null: shape.null,
            default: None,
            header: Header::None,
            quote: shape.quote,
            escape: shape.escape,
            force_quote: Columns::None,
            force_not_null: Columns::None,
            force_null: Columns::None,
            encoding: None,
            client: None,
        };
        CopyRewriter {
            options,
            columns: shape.columns,
            parcel_bytes: parcel_bytes.min(shape.parcel_bytes),
            awaits_header: shape.is_binary || shape.has_header,
            ends: LineEnds::default(),
            rows: 0,
        }
    }

    /// Moves rows from `input` to `out`. Each withheld column of each row takes a ticket of `vectors`, even if it is NULL.
    pub(crate) fn rewrite(
        &mut self,
        input: &mut BytesMut,
        vectors: &mut WithheldVectors,
        out: &mut Vec<u8>,
    ) -> Rewritten {
        while self.rows < ROWS_MAX && out.len() < OTHER_BYTES_MAX && vectors.bytes() < self.parcel_bytes {
            let before = out.len();
            let step = match self.options.format {
                Format::Text => self.text_line(input, vectors, out),
                Format::Csv => self.csv_record(input, vectors, out),
                Format::Binary => self.tuple(input, vectors, out),
            };
            match step {
                Ok(length) => input.advance(length),
                Err(why) => {
                    out.truncate(before);
                    return if input.len() > ROW_BYTES_MAX { Rewritten::Stopped } else { why };
                }
            }
            self.rows += usize::from(!std::mem::take(&mut self.awaits_header));
        }
        self.rows = 0;
        Rewritten::ParcelIsFull
    }

    fn text_line(&mut self, input: &[u8], vectors: &mut WithheldVectors, out: &mut Vec<u8>) -> Step {
        let (end, length) = whole(text::line_end(input, &mut self.ends, false))?;
        if !self.begin_line(&input[..length], out)? {
            return Ok(length);
        }
        let (delimiter, null) = (self.options.delimiter, self.options.null.as_bytes());
        let mut rest = Some(&input[..end]);
        for column in &self.columns {
            let line = rest.ok_or(Rewritten::Stopped)?;
            let field = &line[..text_field_length(line, delimiter)];
            rest = line.get(field.len() + 1..);
            match withhold_text(*column, (field != null).then_some(field), vectors)? {
                true => out.extend_from_slice(MARKER.as_bytes()),
                false => {
                    require(has_valid_escapes(field, delimiter))?;
                    out.extend_from_slice(field);
                }
            }
            out.extend(rest.map(|_| delimiter));
        }
        require(rest.is_none())?;
        out.extend_from_slice(&input[end..length]);
        Ok(length)
    }

    fn csv_record(&mut self, input: &[u8], vectors: &mut WithheldVectors, out: &mut Vec<u8>) -> Step {
        let (fields, length) = whole(csv::record(input, &self.options, &mut self.ends, false))?;
        if !self.begin_line(&input[..length], out)? {
            return Ok(length);
        }
        require(fields.len() == self.columns.len())?;
        for (at, ((value, is_quoted), column)) in fields.iter().zip(&self.columns).enumerate() {
            out.extend((at > 0).then_some(self.options.delimiter));
            let is_null = !is_quoted && value == self.options.null.as_bytes();
            match withhold_text(*column, (!is_null).then_some(value.as_slice()), vectors)? {
                true => out.extend_from_slice(MARKER.as_bytes()),
                false if *is_quoted => csv::write(value, &self.options, true, false, out),
                false => out.extend_from_slice(value),
            }
        }
        out.extend((self.ends == LineEnds::Both).then_some(b'\r'));
        out.push(b'\n');
        Ok(length)
    }

    /// Checks a line with its end. Passes the header line on, and returns false for it.
    fn begin_line(&self, line: &[u8], out: &mut Vec<u8>) -> Result<bool, Rewritten> {
        require(
            line.ends_with(b"\n") && !line.starts_with(b"\\.") && check_encoding(line, &[], false).is_ok(),
        )?;
        if self.awaits_header {
            out.extend_from_slice(line);
        }
        Ok(!self.awaits_header)
    }

    fn tuple(&self, input: &[u8], vectors: &mut WithheldVectors, out: &mut Vec<u8>) -> Step {
        if self.awaits_header {
            let length = whole(binary::header(input, false))?;
            out.extend_from_slice(&input[..length]);
            return Ok(length);
        }
        let (fields, length) = match binary::tuple(input, self.columns.len()) {
            Ok(Tuple::Fields(fields, length)) => (fields, length),
            Ok(Tuple::Missing | Tuple::Partial(_)) => return Err(Rewritten::NeedsData),
            Ok(Tuple::End(_)) | Err(_) => return Err(Rewritten::Stopped),
        };
        out.extend_from_slice(&input[..2]);
        for (field, column) in fields.into_iter().zip(&self.columns) {
            let mut value = field.map(|range| &input[range]);
            if let Some((kind, dim)) = withheld(*column) {
                let read =
                    |floats: &mut Vec<f32>| value.is_none_or(|it| kind.read(it, Some(dim), floats).is_ok());
                require(vectors.push(None, read))?;
                value = value.map(|it| &it[..0]);
            }
            out.extend_from_slice(&value.map_or(-1, |it| it.len() as i32).to_be_bytes());
            out.extend_from_slice(value.unwrap_or_default());
        }
        Ok(length)
    }
}

fn require(is_regular: bool) -> Result<(), Rewritten> {
    if is_regular { Ok(()) } else { Err(Rewritten::Stopped) }
}

fn whole<T>(found: quiver_base::Result<Option<T>>) -> Result<T, Rewritten> {
    found.map_err(|_| Rewritten::Stopped)?.ok_or(Rewritten::NeedsData)
}

fn withheld(column: CopyColumn) -> Option<(Dense, u16)> {
    match column {
        CopyColumn::Forwarded => None,
        CopyColumn::Vector(dim) => Some((Dense::Vector, dim)),
        CopyColumn::Halfvec(dim) => Some((Dense::Halfvec, dim)),
    }
}

/// Returns whether the field is to become the marker. `value` is `None` for NULL.
fn withhold_text(
    column: CopyColumn,
    value: Option<&[u8]>,
    vectors: &mut WithheldVectors,
) -> Result<bool, Rewritten> {
    let Some((kind, dim)) = withheld(column) else { return Ok(false) };
    let read = |floats: &mut Vec<f32>| {
        // The line numbers in errors count the line ends inside a CSV field.
        value.is_none_or(|it| {
            !it.contains(&b'\n')
                && str::from_utf8(it).is_ok_and(|it| kind.parse(it, Some(dim), floats).is_ok())
        })
    };
    require(vectors.push(None, read)).map(|()| value.is_some())
}

/// The length of the first field of a line in the text format.
fn text_field_length(line: &[u8], delimiter: u8) -> usize {
    let mut at = 0;
    while let Some(byte) = line.get(at).filter(|byte| **byte != delimiter) {
        at += if *byte == b'\\' { 2 } else { 1 };
    }
    at.min(line.len())
}

/// Whether the escapes of a field stand for valid text. The error for other bytes quotes the whole line.
fn has_valid_escapes(field: &[u8], delimiter: u8) -> bool {
    let mut values = Vec::new();
    if field.contains(&b'\\') {
        text::split(field, delimiter, &[], &mut values);
    }
    values.iter().flatten().all(|value| check_encoding(value, &[], false).is_ok())
}
