//! Decodes the messages that a client sends.

use bytes::{Buf, Bytes};
use quiver_base::{Error, Result, Secret, SqlState};
use quiver_types::decode::utf8;
use quiver_types::encoding::Encoding;

/// A client's message after the startup phase. The comment on each variant begins with its type byte.
#[derive(Clone, Debug)]
#[allow(missing_docs)] // the comment on each variant describes its fields
pub enum Message {
    /// Q.
    Query(String),
    /// P: statement name, query, type oids of parameters.
    Parse { name: String, query: String, types: Vec<u32> },
    /// B.
    Bind(Bind),
    /// D.
    Describe(Target),
    /// E: portal name, maximum number of rows (0 means all).
    Execute { portal: String, rows_max: u32 },
    /// C.
    Close(Target),
    /// H.
    Flush,
    /// S.
    Sync,
    /// X.
    Terminate,
    /// d.
    CopyData(Bytes),
    /// c.
    CopyDone,
    /// f.
    CopyFail(String),
    /// p: a password or a SASL response.
    Password(Secret<Bytes>),
    /// `@`: hands a session over to this node. Only another node may send it. See `session::carried`.
    TakeOver(Bytes),
    /// `%`: a note about withheld vectors. Only another node may send it. See `session::bypass`.
    Bypass(Bytes),
    /// F: the function call protocol, which is refused.
    FunctionCall,
    /// Any type: a message with invalid contents. It has been consumed completely, so the next message can be read.
    Malformed { ty: u8, error: Error },
}

/// A prepared statement or a portal, by name.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)] // say it themselves
pub enum Target {
    Statement(String),
    Portal(String),
}

/// A Bind message, which creates a portal from a prepared statement and parameter values.
#[derive(Clone, Debug, PartialEq)]
pub struct Bind {
    /// The name of the portal to create.
    pub portal: String,
    /// The name of the prepared statement.
    pub statement: String,
    /// The parameters' format codes (0 text, 1 binary): none if all are text, one for all parameters, or one for each.
    pub formats: Vec<i16>,
    /// Values; `None` is NULL.
    pub values: Vec<Option<Bytes>>,
    /// As `formats`, for result columns.
    pub result_formats: Vec<i16>,
}

/// The type of the message in which nodes exchange a session's state. No client may send it.
pub const CARRIED: u8 = b'@';
/// The type of the message in which nodes exchange notes about withheld vectors. No client may send it.
pub const BYPASS: u8 = b'%';

/// Whether messages of this type may be long. As in PostgreSQL, other types are limited to [`SHORT_BYTES_MAX`].
pub(crate) fn may_be_long(ty: u8) -> bool {
    matches!(ty, b'Q' | b'P' | b'B' | b'd' | b'F' | b'f' | CARRIED | BYPASS)
}

/// Whether this is a message type that a client may send.
pub(crate) fn is_known(ty: u8) -> bool {
    matches!(
        ty,
        b'Q' | b'P' | b'B' | b'D' | b'E' | b'C' | b'H' | b'S' | b'X' | b'd' | b'c' | b'f' | b'p' | b'F'
    )
}

/// The maximum size of a message whose type has no reason to be long.
pub(crate) const SHORT_BYTES_MAX: usize = 10_000;

/// Decodes a message's body. Missing or surplus bytes fail with 08P01, and invalid text in the client's encoding with 22021.
pub(crate) fn decode(ty: u8, body: Bytes, encoding: Option<&'static Encoding>) -> Result<Message> {
    let mut body = Body { bytes: body, encoding };
    let message = match ty {
        b'Q' => Message::Query(body.text()?),
        b'P' => {
            let (name, query) = (body.text()?, body.text()?);
            let count = body.count(4)?;
            let types = (0..count).map(|_| body.u32()).collect::<Result<_>>()?;
            Message::Parse { name, query, types }
        }
        b'B' => Message::Bind(body.bind()?),
        b'D' => Message::Describe(body.target("DESCRIBE")?),
        b'C' => Message::Close(body.target("CLOSE")?),
        b'E' => Message::Execute { portal: body.text()?, rows_max: body.u32()? },
        b'H' => Message::Flush,
        b'S' => Message::Sync,
        b'X' => return Ok(Message::Terminate),
        b'd' => return Ok(Message::CopyData(body.bytes)),
        b'c' => Message::CopyDone,
        b'f' => Message::CopyFail(body.text()?),
        b'p' => return Ok(Message::Password(Secret::new(body.bytes))),
        b'F' => return Ok(Message::FunctionCall),
        CARRIED => return Ok(Message::TakeOver(body.bytes)),
        BYPASS => return Ok(Message::Bypass(body.bytes)),
        _ => return Err(violation(format!("invalid frontend message type {ty}"))),
    };
    if body.bytes.has_remaining() { Err(violation("invalid message format")) } else { Ok(message) }
}

/// Builds a protocol violation error (08P01).
pub fn violation(message: impl Into<String>) -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, message)
}

fn too_short() -> Error {
    violation("insufficient data left in message")
}

/// The unread part of a message's body.
pub struct Body {
    /// The bytes.
    pub bytes: Bytes,
    /// The encoding of the body's text, if it is not UTF-8.
    pub encoding: Option<&'static Encoding>,
}

impl Body {
    /// Wraps the body of a message in UTF-8.
    pub fn new(bytes: Bytes) -> Body {
        Body { bytes, encoding: None }
    }

    /// Reads a NUL-terminated string.
    pub fn text(&mut self) -> Result<String> {
        let text = std::ffi::CStr::from_bytes_until_nul(&self.bytes);
        let end = text.map_err(|_| violation("invalid string in message"))?.count_bytes();
        let text = match self.encoding {
            None => utf8(&self.bytes[..end])?.to_owned(),
            Some(encoding) => encoding.decode(&self.bytes[..end])?.into_owned(),
        };
        self.bytes.advance(end + 1);
        Ok(text)
    }

    /// Reads a big-endian 32-bit integer.
    pub fn u32(&mut self) -> Result<u32> {
        self.bytes.try_get_u32().map_err(|_| too_short())
    }

    fn i16(&mut self) -> Result<i16> {
        self.bytes.try_get_i16().map_err(|_| too_short())
    }

    /// Reads a count of items that take at least `item_bytes` each. Fails if that many cannot fit in the rest of the body.
    fn count(&mut self, item_bytes: usize) -> Result<usize> {
        let count = usize::from(self.bytes.try_get_u16().map_err(|_| too_short())?);
        if count * item_bytes > self.bytes.len() { Err(too_short()) } else { Ok(count) }
    }

    fn formats(&mut self) -> Result<Vec<i16>> {
        let count = self.count(2)?;
        (0..count)
            .map(|_| match self.i16()? {
                format @ (0 | 1) => Ok(format),
                format => Err(Error::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("unsupported format code: {format}"),
                )),
            })
            .collect()
    }

    fn bind(&mut self) -> Result<Bind> {
        let (portal, statement) = (self.text()?, self.text()?);
        let formats = self.formats()?;
        let count = self.count(4)?;
        let values = (0..count)
            .map(|_| match self.u32()? as i32 {
                -1 => Ok(None),
                length => {
                    let length = usize::try_from(length).map_err(|_| violation("invalid message format"))?;
                    if length > self.bytes.len() {
                        return Err(too_short());
                    }
                    Ok(Some(self.bytes.split_to(length)))
                }
            })
            .collect::<Result<Vec<_>>>()?;
        let values = match self.encoding {
            None => values,
            Some(encoding) => texts_from(encoding, values, &formats)?,
        };
        Ok(Bind { portal, statement, formats, values, result_formats: self.formats()? })
    }

    fn target(&mut self, verb: &str) -> Result<Target> {
        let kind = self.bytes.try_get_u8().map_err(|_| too_short())?;
        let name = self.text()?;
        match kind {
            b'S' => Ok(Target::Statement(name)),
            b'P' => Ok(Target::Portal(name)),
            _ => Err(violation(format!("invalid {verb} message subtype {kind}"))),
        }
    }
}

/// Converts parameters in text format to UTF-8. Binary parameters are left alone, because only their types show where they
/// contain text.
fn texts_from(
    encoding: &Encoding,
    values: Vec<Option<Bytes>>,
    formats: &[i16],
) -> Result<Vec<Option<Bytes>>> {
    let is_binary = |place: usize| match formats {
        [all] => *all == 1,
        each => each.get(place) == Some(&1),
    };
    let convert = |(place, value): (usize, Option<Bytes>)| match value {
        Some(bytes) if !is_binary(place) && !bytes.is_ascii() => {
            Ok(Some(encoding.decode(&bytes)?.into_owned().into()))
        }
        value => Ok(value),
    };
    values.into_iter().enumerate().map(convert).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_bind_is_read() {
        let body = b"p\0s\0\0\x01\0\x01\0\x02\0\0\0\x02ab\xff\xff\xff\xff\0\x01\0\0";
        let Message::Bind(bind) = decode(b'B', Bytes::from_static(body), None).unwrap() else {
            panic!("no Bind")
        };
        assert_eq!((bind.portal.as_str(), bind.statement.as_str()), ("p", "s"));
        assert_eq!(bind.formats, [1]);
        assert_eq!(bind.values, [Some(Bytes::from_static(b"ab")), None]);
        assert_eq!(bind.result_formats, [0]);
    }

    #[test]
    fn false_counts_and_bad_text_are_refused() {
        for (ty, body, state) in [
            (b'B', &b"\0\0\xff\xff"[..], "08P01"),
            (b'B', b"\0\0\0\0\0\x01\0\0\0\x09ab", "08P01"),
            (b'P', b"\0select 1\0\0\x05\0\0", "08P01"),
            (b'Q', b"select 1", "08P01"),
            (b'Q', b"select '\xff'\0", "22021"),
            (b'Q', b"select 1\0more", "08P01"),
            (b'D', b"Xname\0", "08P01"),
            (b'?', b"", "08P01"),
        ] {
            assert_eq!(decode(ty, Bytes::copy_from_slice(body), None).unwrap_err().state().code(), state);
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_decoder_panic(ty: u8, body in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = decode(ty, Bytes::from(body.clone()), None);
            let _ = decode(ty, Bytes::from(body), Encoding::named("SJIS"));
        }
    }
}
