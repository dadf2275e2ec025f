//! The extension `fuzzystrmatch`: edit distances and phonetic codes.

mod daitch_mokotoff;
mod double_metaphone;
mod metaphone;

use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, Int32Array, ListBuilder, StringArray, StringBuilder};
use daitch_mokotoff::daitch_mokotoff;
use datafusion::logical_expr::Volatility::Immutable;
use double_metaphone::double_metaphone;
use metaphone::metaphone;
use quiver_base::{Error, Result, SqlState, SqlType};
use std::sync::Arc;

/// The most characters of an argument of `levenshtein`, as in PostgreSQL.
const CHARACTERS_MAX: usize = 255;
/// The most bytes of the argument and the result of `metaphone`, as in PostgreSQL.
const METAPHONE_BYTES_MAX: usize = 255;

/// The Soundex digit of each letter from A to Z.
const SOUNDEX_DIGITS: &[u8; 26] = b"01230120022455012623010202";

/// The function of a name that takes `count` arguments, and the types of its parameters.
pub fn function(name: &str, count: usize) -> Option<(Function, Vec<SqlType>)> {
    let (texts, function) = match (name, count) {
        ("levenshtein", 2 | 5) | ("levenshtein_less_equal", 3 | 6) => {
            (2, Function::new(name, Immutable, SqlType::Int4, distances))
        }
        ("soundex" | "text_soundex", 1) => (1, coding(name, |text| Ok(soundex(text)))),
        ("dmetaphone", 1) => (1, coding(name, |text| Ok(double_metaphone(text)?.primary))),
        ("dmetaphone_alt", 1) => (1, coding(name, |text| Ok(double_metaphone(text)?.alternate))),
        ("metaphone", 2) => (1, Function::new(name, Immutable, SqlType::Text, metaphones)),
        ("daitch_mokotoff", 1) => {
            (1, Function::new(name, Immutable, SqlType::Array(Box::new(SqlType::Text)), code_lists))
        }
        ("difference", 2) => (2, Function::new(name, Immutable, SqlType::Int4, differences)),
        _ => return None,
    };
    Some((function, (0..count).map(|at| if at < texts { SqlType::Text } else { SqlType::Int4 }).collect()))
}

/// Whether the extension has a function of this name.
pub fn has_function(name: &str) -> bool {
    (1..=3).any(|count| function(name, count).is_some())
}

fn distances(args: &Args<'_>) -> Result<ArrayRef> {
    let (sources, targets) = (args.text(0)?, args.text(1)?);
    let numbers = (2..args.count()).map(|at| args.int8(at)).collect::<Result<Vec<_>>>()?;
    let distance = |row: usize| {
        if (0..args.count()).any(|at| args.array(at).is_null(row)) {
            return Ok(None);
        }
        let numbers: Vec<i64> = numbers.iter().map(|it| it.value(row)).collect();
        let (costs, limit) = match numbers[..] {
            [insertion, deletion, substitution, ..] => ([insertion, deletion, substitution], numbers.get(3)),
            _ => ([1; 3], numbers.first()),
        };
        let distance = levenshtein(sources.value(row), targets.value(row), costs)?;
        let distance = limit.filter(|it| **it >= 0).map_or(distance, |limit| distance.min(limit + 1));
        let too_large = |_| Error::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "integer out of range");
        i32::try_from(distance).map(Some).map_err(too_large)
    };
    Ok(Arc::new((0..args.rows()).map(distance).collect::<Result<Int32Array>>()?))
}

fn levenshtein(source: &str, target: &str, [insertion, deletion, substitution]: [i64; 3]) -> Result<i64> {
    let (source, target): (Vec<char>, Vec<char>) = (source.chars().collect(), target.chars().collect());
    if source.len().max(target.len()) > CHARACTERS_MAX && source.len().min(target.len()) > 0 {
        let message = format!("levenshtein argument exceeds maximum length of {CHARACTERS_MAX} characters");
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    // The cost of turning each prefix of the source into the part of the target that has been read.
    let mut costs: Vec<i64> = (0..).take(source.len() + 1).map(|length| length * deletion).collect();
    for wanted in target {
        let mut diagonal = costs[0];
        costs[0] += insertion;
        for (at, own) in source.iter().enumerate() {
            let replaced = diagonal + if *own == wanted { 0 } else { substitution };
            diagonal = costs[at + 1];
            costs[at + 1] = replaced.min(diagonal + insertion).min(costs[at] + deletion);
        }
    }
    Ok(costs[source.len()])
}

/// The code of a text, or an empty string if it has no letter.
fn soundex(text: &str) -> String {
    let digit = |byte: u8| match byte.is_ascii_alphabetic() {
        true => SOUNDEX_DIGITS[usize::from(byte.to_ascii_uppercase() - b'A')],
        false => byte,
    };
    let Some(start) = text.bytes().position(|it| it.is_ascii_alphabetic()) else { return String::new() };
    let bytes = &text.as_bytes()[start..];
    let changes =
        bytes.windows(2).filter(|pair| pair[1].is_ascii_alphabetic() && digit(pair[0]) != digit(pair[1]));
    let digits = changes.map(|pair| digit(pair[1])).filter(|it| *it != b'0').chain([b'0'; 3]).take(3);
    std::iter::once(bytes[0].to_ascii_uppercase()).chain(digits).map(char::from).collect()
}

/// The function that returns one code for each text.
fn coding(name: &str, code: fn(&str) -> Result<String>) -> Function {
    Function::new(name, Immutable, SqlType::Text, move |args| {
        let texts = args.text(0)?;
        Ok(Arc::new(texts.iter().map(|text| text.map(code).transpose()).collect::<Result<StringArray>>()?))
    })
}

fn metaphones(args: &Args<'_>) -> Result<ArrayRef> {
    let too_long = |what: &str| {
        let message = format!("{what} exceeds the maximum length of {METAPHONE_BYTES_MAX} bytes");
        Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
    };
    let code = |(text, length): (&str, i64)| match usize::try_from(length).unwrap_or(0) {
        _ if text.is_empty() => Ok(String::new()),
        _ if text.len() > METAPHONE_BYTES_MAX => too_long("argument"),
        0 => Err(Error::new(SqlState::ZERO_LENGTH_CHARACTER_STRING, "output cannot be empty string")),
        length @ ..=METAPHONE_BYTES_MAX => Ok(metaphone(text, length)),
        _ => too_long("output"),
    };
    let (texts, lengths) = (args.text(0)?, args.int8(1)?);
    let codes = texts.iter().zip(&lengths).map(|(text, length)| text.zip(length).map(code).transpose());
    Ok(Arc::new(codes.collect::<Result<StringArray>>()?))
}

/// The Daitch-Mokotoff codes of each name, or NULL if it has no letter.
fn code_lists(args: &Args<'_>) -> Result<ArrayRef> {
    let item = Arc::new(SqlType::Text.field("item", true));
    let mut lists = ListBuilder::new(StringBuilder::new()).with_field(item);
    for name in &args.text(0)? {
        let codes = name.map(daitch_mokotoff).transpose()?.filter(|codes| !codes.is_empty());
        lists.append_option(codes.map(|codes| codes.into_iter().map(Some)));
    }
    Ok(Arc::new(lists.finish()))
}

/// The number of positions at which the codes of two texts agree.
fn differences(args: &Args<'_>) -> Result<ArrayRef> {
    let (left, right) = (args.text(0)?, args.text(1)?);
    let agreeing = |(left, right): (Option<&str>, Option<&str>)| {
        let (left, right) = (soundex(left?), soundex(right?));
        Some((0..4).map(|at| i32::from(left.as_bytes().get(at) == right.as_bytes().get(at))).sum::<i32>())
    };
    Ok(Arc::new(left.iter().zip(&right).map(agreeing).collect::<Int32Array>()))
}
