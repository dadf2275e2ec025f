//! The binary format: a signature, then tuples of length-prefixed values, then -1.

use quiver_base::{Error, Result, SqlState};

/// The start of binary data: the signature, the flags and an empty header extension.
pub(super) const HEADER: [u8; 19] = *b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

/// The end-of-data marker.
pub(super) const TRAILER: [u8; 2] = [0xff, 0xff];

pub(super) fn bad(message: impl Into<String>) -> Error {
    Error::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

/// Returns the header's length, or `None` if it is incomplete. If `last` says that no more data follows, an incomplete header is
/// an error.
pub(super) fn header(buffer: &[u8], last: bool) -> Result<Option<usize>> {
    let known = buffer.len().min(11);
    if buffer[..known] != HEADER[..known] {
        return Err(bad("COPY file signature not recognized"));
    }
    let missing = |what: &str| if last { Err(bad(what)) } else { Ok(None) };
    let word = |at: usize| buffer.get(at..at + 4)?.first_chunk::<4>().map(|word| i32::from_be_bytes(*word));
    let Some(flags) = word(11) else {
        let is_signed = known == 11;
        return missing(match is_signed {
            true => "invalid COPY file header (missing flags)",
            false => "COPY file signature not recognized",
        });
    };
    if flags & (1 << 16) != 0 {
        return Err(bad("invalid COPY file header (WITH OIDS)"));
    }
    if flags >> 16 != 0 {
        return Err(bad("unrecognized critical flags in COPY file header"));
    }
    let no_length = "invalid COPY file header (missing length)";
    let Some(extension) = word(15) else { return missing(no_length) };
    let length = 19 + usize::try_from(extension).map_err(|_| bad(no_length))?;
    if buffer.len() < length {
        return missing("invalid COPY file header (wrong length)");
    }
    Ok(Some(length))
}

/// The item at the front of the input.
pub(super) enum Tuple {
    /// No tuple has started. The data may validly end here, because the end marker is optional.
    Missing,
    /// An incomplete tuple, which ends within this field.
    Partial(usize),
    /// The end mark, and its length.
    End(usize),
    /// The range of each field (`None` for NULL), and the tuple's length.
    Fields(Vec<Option<std::ops::Range<usize>>>, usize),
}

/// Reads one tuple off the front.
pub(super) fn tuple(buffer: &[u8], columns: usize) -> Result<Tuple> {
    let Some(count) = buffer.first_chunk::<2>() else { return Ok(Tuple::Missing) };
    let count = i16::from_be_bytes(*count);
    if count == -1 {
        return Ok(Tuple::End(2));
    }
    if usize::try_from(count) != Ok(columns) {
        return Err(bad(format!("row field count is {count}, expected {columns}")));
    }
    let mut at = 2;
    let mut fields = Vec::with_capacity(columns);
    for field in 0..columns {
        let Some(length) = buffer.get(at..at + 4).and_then(|bytes| bytes.first_chunk::<4>()) else {
            return Ok(Tuple::Partial(field));
        };
        let length = i32::from_be_bytes(*length);
        at += 4;
        match usize::try_from(length) {
            Err(_) if length == -1 => fields.push(None),
            Err(_) => return Err(bad("invalid field size")),
            Ok(length) if length > 0x3fff_ffff => return Err(bad("invalid field size")),
            Ok(length) => {
                if buffer.len() < at + length {
                    return Ok(Tuple::Partial(field));
                }
                fields.push(Some(at..at + length));
                at += length;
            }
        }
    }
    Ok(Tuple::Fields(fields, at))
}
