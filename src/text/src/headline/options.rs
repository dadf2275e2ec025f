//! Parses the options of `ts_headline`.

use crate::characters::is_space;
use crate::quoting::Reader;
use quiver_base::{Error, Result, SqlState};
use std::num::IntErrorKind;

/// The options of `ts_headline`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeadlineOptions {
    pub(super) min_words: i64,
    pub(super) max_words: i64,
    pub(super) short_word: i64,
    pub(super) max_fragments: i64,
    pub(super) highlight_all: bool,
    pub(super) start: String,
    pub(super) stop: String,
    pub(super) fragment_delimiter: String,
}

impl Default for HeadlineOptions {
    fn default() -> HeadlineOptions {
        HeadlineOptions {
            min_words: 15,
            max_words: 35,
            short_word: 3,
            max_fragments: 0,
            highlight_all: false,
            start: "<b>".into(),
            stop: "</b>".into(),
            fragment_delimiter: " ... ".into(),
        }
    }
}

impl HeadlineOptions {
    /// Reads a list such as `MaxWords=10, StartSel="<em>"`.
    pub fn parse(text: &str) -> Result<HeadlineOptions> {
        let malformed =
            || Error::new(SqlState::SYNTAX_ERROR, format!("invalid parameter list format: \"{text}\""));
        let mut options = HeadlineOptions::default();
        for (name, value) in pairs(text).ok_or_else(malformed)? {
            match name.to_ascii_lowercase().as_str() {
                "minwords" => options.min_words = integer(&value)?,
                "maxwords" => options.max_words = integer(&value)?,
                "shortword" => options.short_word = integer(&value)?,
                "maxfragments" => options.max_fragments = integer(&value)?,
                "startsel" => options.start = value,
                "stopsel" => options.stop = value,
                "fragmentdelimiter" => options.fragment_delimiter = value,
                "highlightall" => {
                    let truths = ["1", "on", "true", "t", "y", "yes"];
                    options.highlight_all = truths.iter().any(|it| it.eq_ignore_ascii_case(&value));
                }
                _ => return Err(invalid(format!("unrecognized headline parameter: \"{name}\""))),
            }
        }
        let marks = [
            ("StartSel", &options.start),
            ("StopSel", &options.stop),
            ("FragmentDelimiter", &options.fragment_delimiter),
        ];
        if let Some((name, _)) = marks.into_iter().find(|(_, mark)| i16::try_from(mark.len()).is_err()) {
            return Err(invalid(format!("value for \"{name}\" is too long")));
        }
        let faults = [
            (options.min_words >= options.max_words, "MinWords should be less than MaxWords"),
            (options.min_words <= 0, "MinWords should be positive"),
            (options.short_word < 0, "ShortWord should be >= 0"),
            (options.max_fragments < 0, "MaxFragments should be >= 0"),
        ];
        match faults.into_iter().find(|(present, _)| *present && !options.highlight_all) {
            Some((_, message)) => Err(invalid(message.into())),
            None => Ok(options),
        }
    }
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn integer(text: &str) -> Result<i64> {
    text.trim_ascii().parse::<i32>().map(i64::from).map_err(|error| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => Error::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type integer"),
        ),
        _ => Error::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type integer: \"{text}\""),
        ),
    })
}

/// The names and values of a list, or nothing if it is malformed.
fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let is_blank = |c: char| c.is_ascii() && is_space(c);
    let (mut reader, mut pairs) = (Reader::new("parameter list", text), Vec::new());
    loop {
        reader.take_while(|c| is_blank(c) || c == ',');
        let name = match reader.take() {
            None => return Some(pairs),
            Some('"') => quoted(&mut reader, '"')?,
            Some(first) => format!("{first}{}", reader.take_while(|c| !is_blank(c) && c != '=')),
        };
        reader.take_while(is_blank);
        reader.accept('=').then_some(())?;
        reader.take_while(is_blank);
        let value = match reader.take()? {
            'E' if reader.accept('\'') => quoted(&mut reader, '\'')?,
            quote @ ('\'' | '"') => quoted(&mut reader, quote)?,
            first => {
                let word = format!("{first}{}", reader.take_while(|c| !is_blank(c) && c != ','));
                word.parse::<i32>().map_or(word, |number| number.to_string())
            }
        };
        pairs.push((name, value));
    }
}

/// Reads up to the closing quote. A doubled quote stands for one, and so does a doubled backslash between single quotes.
fn quoted(reader: &mut Reader<'_>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        let c = reader.take()?;
        if c == quote && !reader.accept(quote) {
            return Some(text);
        }
        if c == '\\' && quote == '\'' {
            reader.accept('\\');
        }
        text.push(c);
    }
}
