//! `chunk_text()`, which splits a long text into overlapping pieces for an embedding model.

use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, ListBuilder, StringBuilder};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType, check_interrupts};
use std::sync::Arc;

const DEFAULT_SIZE: i64 = 1_000;
/// The places at which a chunk may end, the best first.
const BREAKS: [&[&str]; 4] = [&["\n\n"], &[". ", "? ", "! ", ".\n", "。", "？", "！"], &["\n"], &[" ", "\t"]];

pub(crate) fn chunk_text() -> Function {
    Function::new("chunk_text_list", Volatility::Immutable, SqlType::Array(Box::new(SqlType::Text)), lists)
}

fn lists(args: &Args<'_>) -> Result<ArrayRef> {
    if !(1..=3).contains(&args.count()) {
        return Err(Error::new(
            SqlState::UNDEFINED_FUNCTION,
            "function chunk_text takes a text, a size and an overlap",
        ));
    }
    let number = |at: usize| (at < args.count()).then(|| args.int8(at)).transpose();
    let (texts, sizes, overlaps) = (args.text(0)?, number(1)?, number(2)?);
    let mut out = ListBuilder::new(StringBuilder::new());
    for row in 0..args.rows() {
        if (0..args.count()).all(|at| args.array(at).logical_nulls().is_none_or(|it| it.is_valid(row))) {
            let size = sizes.as_ref().map_or(DEFAULT_SIZE, |it| it.value(row));
            let overlap = overlaps.as_ref().map_or(size / 10, |it| it.value(row));
            // The bound keeps the result within a small multiple of the text.
            if size < 1 || !(0..=size / 2).contains(&overlap) {
                let message =
                    "the size of a chunk must be positive, and the overlap must be between 0 and half of it";
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            check_interrupts()?;
            out.values().extend(chunks(texts.value(row), size as usize, overlap as usize).map(Some));
        }
        out.append(true);
    }
    Ok(Arc::new(out.finish()))
}

/// Chunks of at most `size` characters, each of which repeats up to `overlap` characters of the one before it.
fn chunks(text: &str, size: usize, overlap: usize) -> impl Iterator<Item = &str> {
    let mut rest = text.trim();
    std::iter::from_fn(move || {
        let offset = |chars| rest.char_indices().nth(chars).map(|(at, _)| at);
        let Some(limit) = offset(size) else {
            return Some(std::mem::take(&mut rest)).filter(|it| !it.is_empty());
        };
        // A chunk ends past this place, so that the next one advances by a fair part of the size.
        let least = offset(overlap + (size - overlap) / 3).unwrap_or(limit);
        let last_of = |marks: &&[&str]| {
            marks.iter().filter_map(|it| Some(rest[least..limit].rfind(it)? + it.len())).max()
        };
        let end = BREAKS.iter().find_map(last_of).map_or(limit, |at| least + at);
        let chunk = &rest[..end];
        let repeated = chunk.char_indices().rev().take(overlap).last().map_or(end, |(at, _)| at);
        // The overlap begins with a whole word, if the text has words.
        let is_whole = chunk[..repeated].ends_with(char::is_whitespace);
        let skipped = chunk[repeated..].find(char::is_whitespace).filter(|_| !is_whole).unwrap_or(0);
        rest = rest[repeated + skipped..].trim_start();
        Some(chunk.trim_end())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_end_at_sentences_and_overlap_by_whole_words() {
        let found: Vec<_> = chunks("One two three. Four five six seven eight", 20, 7).collect();
        assert_eq!(found, ["One two three.", "three. Four five", "five six seven eight"]);
        assert_eq!(chunks("äöüäöüä", 4, 1).collect::<Vec<_>>(), ["äöüä", "äöüä"]);
        assert_eq!(chunks("a b", 1, 0).collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(chunks(" \n", 4, 1).count(), 0);
    }
}
