//! PostgreSQL 16's keywords and their categories.

use std::collections::HashSet;
use std::sync::OnceLock;

/// One line per keyword: the word, its category, and whether it may be a column label without AS.
pub const WORDS: &str = include_str!("../../data/keywords.tsv");

/// Whether a word is of a category that PostgreSQL quotes when it writes a name: all but the unreserved.
pub fn is_reserved(word: &str) -> bool {
    static RESERVED: OnceLock<HashSet<&'static str>> = OnceLock::new();
    let reserved = RESERVED.get_or_init(|| {
        let words = WORDS.lines().filter_map(|line| line.split_once('\t'));
        words.filter(|(_, rest)| !rest.starts_with('U')).map(|(word, _)| word).collect()
    });
    reserved.contains(word)
}
