//! Values of the type `bm25query`, whose text form is `index:words` or `words`.

use arrow::array::StringArray;
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType, split_name};
use quiver_functions::Function;
use std::sync::Arc;

/// `to_bm25query(words [, index])`.
pub fn to_bm25query() -> Function {
    Function::new("to_bm25query", Volatility::Immutable, SqlType::Bm25query, |args| {
        let words = args.text(0)?;
        let queries: StringArray = match args.count() {
            1 => words.iter().map(|words| words.map(without_index)).collect(),
            _ => {
                let indexes = args.text(1)?;
                let pairs = words.iter().zip(&indexes).map(|(words, index)| words.zip(index));
                pairs.map(|pair| pair.map(with_index).transpose()).collect::<Result<_>>()?
            }
        };
        Ok(Arc::new(queries))
    })
}

/// A leading colon keeps a colon among the words from being read as the end of an index name.
fn without_index(words: &str) -> String {
    if words.contains(':') { format!(":{words}") } else { words.to_owned() }
}

fn with_index((words, index): (&str, &str)) -> Result<String> {
    split_name(index)?;
    let query = format!("{index}:{words}");
    if split(&query).0 != Some(index) {
        return Err(Error::new(SqlState::INVALID_NAME, format!("invalid name syntax: \"{index}\"")));
    }
    Ok(query)
}

/// The name of the index, if there is one, and the words. A quoted name may contain colons.
pub(super) fn split(query: &str) -> (Option<&str>, &str) {
    let mut is_quoted = false;
    let colon = query.bytes().position(|byte| {
        is_quoted ^= byte == b'"';
        byte == b':' && !is_quoted
    });
    match colon {
        Some(at) => (Some(&query[..at]).filter(|index| !index.is_empty()), &query[at + 1..]),
        None => (None, query),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn colons_among_the_words_name_no_index() {
        for words in ["", "plain", "error: disk full", ":", "\"a:b\" c", "say \"hi"] {
            assert_eq!(split(&without_index(words)), (None, words));
            for index in ["i", "public.i", "\"a:b\""] {
                assert_eq!(split(&with_index((words, index)).unwrap()), (Some(index), words));
            }
        }
        for index in ["", "a:b", "a\"b"] {
            assert_eq!(with_index(("words", index)).unwrap_err().state(), SqlState::INVALID_NAME);
        }
    }
}
