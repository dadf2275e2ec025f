//! Validates text input: it must use one kind of line ending throughout, and be valid UTF-8.

use quiver_base::{Error, Result, SqlState};

/// The kind of line end that the data has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum LineEnds {
    /// No line ending has been seen yet.
    #[default]
    Unknown,
    Newline,
    Return,
    /// A carriage return and a newline.
    Both,
}

impl LineEnds {
    /// Returns the length of the line ending at the start of `rest`, or `None` if more input is needed. `last` means that no more
    /// follows.
    pub(super) fn take(&mut self, rest: &[u8], last: bool, csv: bool) -> Result<Option<usize>> {
        let (found, length) = match (rest.first(), rest.get(1)) {
            (Some(b'\n'), _) => (LineEnds::Newline, 1),
            _ if *self == LineEnds::Return => (LineEnds::Return, 1),
            (_, None) if !last && *self != LineEnds::Newline => return Ok(None),
            (_, Some(b'\n')) if *self != LineEnds::Newline => (LineEnds::Both, 2),
            _ => (LineEnds::Return, 1),
        };
        if *self != LineEnds::Unknown && *self != found {
            return Err(mixed(found == LineEnds::Newline, csv));
        }
        *self = found;
        Ok(Some(length))
    }
}

fn mixed(newline: bool, csv: bool) -> Error {
    let (what, letter) = if newline { ("newline", 'n') } else { ("carriage return", 'r') };
    let (how, hint) = match csv {
        true => ("unquoted", format!("Use quoted CSV field to represent {what}.")),
        false => ("literal", format!("Use \"\\{letter}\" to represent {what}.")),
    };
    Error::new(SqlState::BAD_COPY_FILE_FORMAT, format!("{how} {what} found in data")).with_hint(hint)
}

/// Fails with 22021 if `line` is not valid UTF-8 or contains a zero byte. `rest` is the input after it, and `first` is true for
/// the first line.
pub(super) fn check_encoding(line: &[u8], rest: &[u8], first: bool) -> Result<()> {
    let valid = std::str::from_utf8(line).map_or_else(|error| error.valid_up_to(), str::len);
    let at = line[..valid].iter().position(|byte| *byte == 0).unwrap_or(valid);
    if at == line.len() {
        return Ok(());
    }
    let bytes: Vec<u8> = line[at..].iter().chain(rest).take(4).copied().collect();
    let error = bad_encoding(&bytes);
    Err(match encoding_of(line).filter(|_| first) {
        Some(name) => error.with_hint(format!(
            "The data seems to be in {name}. Save or convert it as UTF-8 first, for example with \"iconv -f {name} -t UTF-8\"."
        )),
        None => error,
    })
}

/// The invalid-encoding error (22021). It shows as many bytes as the character's first byte announces.
pub(super) fn bad_encoding(bytes: &[u8]) -> Error {
    let length = match bytes.first() {
        Some(0xc0..=0xdf) => 2,
        Some(0xe0..=0xef) => 3,
        Some(0xf0..=0xf7) => 4,
        _ => 1,
    };
    let shown: Vec<String> = bytes.iter().take(length).map(|byte| format!("0x{byte:02x}")).collect();
    Error::new(
        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
        format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")),
    )
}

/// Guesses the encoding from a byte-order mark or from the positions of zero bytes.
fn encoding_of(line: &[u8]) -> Option<&'static str> {
    match line {
        [0xff, 0xfe, 0, 0, ..] => Some("UTF-32LE"),
        [0, 0, 0xfe, 0xff, ..] => Some("UTF-32BE"),
        [0xff, 0xfe, ..] => Some("UTF-16LE"),
        [0xfe, 0xff, ..] => Some("UTF-16BE"),
        _ => {
            let zeros = |odd: usize| line.iter().skip(odd).step_by(2).filter(|byte| **byte == 0).count();
            match (zeros(0), zeros(1)) {
                (0, 0) => None,
                (even, odd) => Some(if odd > even { "UTF-16LE" } else { "UTF-16BE" }),
            }
        }
    }
}
