//! `ts_headline`: the words of a text with their matches, and the output of those that are chosen.

mod covers;
mod excerpts;
mod options;

pub use options::HeadlineOptions;

use crate::query::{Node, Query};
use crate::token::{Token, TokenType};
use crate::vector::POSITION_MAX;
use quiver_base::{Error, Result, SqlState};
use std::collections::HashMap;

/// The greatest number of tokens and of positions that a headline works with.
const ITEMS_MAX: usize = 1 << 24;
/// The greatest size of a text value in PostgreSQL.
const OUTPUT_BYTES_MAX: usize = (1 << 30) - 1;

/// A token. As in PostgreSQL, one that matches several terms is repeated for each, and the repetitions count towards the length.
struct Word<'a> {
    token: Token<'a>,
    /// The index in the query of the term that it matches.
    node: Option<u32>,
    position: u16,
    repeated: bool,
    shown: bool,
}

impl Word<'_> {
    /// Whether it counts as a word in `MinWords` and `MaxWords`.
    fn counts(&self) -> bool {
        !matches!(self.token.kind, TokenType::Blank | TokenType::Tag) && !self.token.kind.is_compound()
    }

    fn is_match(&self) -> bool {
        self.node.is_some() && !self.repeated
    }

    /// Whether an excerpt should not begin or end with it.
    fn is_poor_edge(&self, options: &HeadlineOptions) -> bool {
        use TokenType::*;
        let is_no_word =
            matches!(self.token.kind, Scientific | Version | Float | Int | Uint | Protocol | Entity);
        (is_no_word || !self.counts() || self.token.text.len() as i64 <= options.short_word)
            && !self.is_match()
    }
}

/// The tokens of a text, matched against the terms of a query.
pub(crate) struct Words<'a> {
    query: &'a Query,
    /// The indexes of the terms, by lexeme and prefix mark.
    nodes: HashMap<(&'a str, bool), Vec<u32>>,
    /// The distinct lengths of the prefixes in the query.
    prefix_lengths: Vec<usize>,
    words: Vec<Word<'a>>,
    matched: Vec<u32>,
}

impl<'a> Words<'a> {
    pub(crate) fn new(query: &'a Query) -> Words<'a> {
        let mut nodes: HashMap<_, Vec<u32>> = HashMap::new();
        for (node, index) in query.nodes().iter().zip(0..) {
            if let Node::Term(term) = node {
                nodes.entry((term.lexeme.as_str(), term.prefix)).or_default().push(index);
            }
        }
        let mut prefix_lengths: Vec<_> =
            query.terms().filter(|it| it.prefix).map(|it| it.lexeme.len()).collect();
        prefix_lengths.sort_unstable();
        prefix_lengths.dedup();
        Words { query, nodes, prefix_lengths, words: Vec::new(), matched: Vec::new() }
    }

    /// Adds the next token.
    pub(crate) fn push(&mut self, token: Token<'a>, position: usize, lexeme: Option<&str>) -> Result<()> {
        if let Some(lexeme) = lexeme {
            let prefixes =
                self.prefix_lengths.iter().filter_map(|length| Some((lexeme.get(..*length)?, true)));
            self.matched
                .extend(prefixes.chain([(lexeme, false)]).filter_map(|key| self.nodes.get(&key)).flatten());
            self.matched.sort_unstable();
        }
        let position = position.min(POSITION_MAX.into()) as u16;
        self.words.push(Word { token, node: self.matched.pop(), position, repeated: false, shown: false });
        while let Some(node) = self.matched.pop() {
            self.words.push(Word { token, node: Some(node), position, repeated: true, shown: false });
        }
        if self.words.len() > ITEMS_MAX { Err(too_large()) } else { Ok(()) }
    }

    /// Chooses the words to show, and appends them.
    pub(crate) fn write_headline(mut self, options: &HeadlineOptions, out: &mut String) -> Result<()> {
        if options.max_fragments == 0 && options.highlight_all {
            excerpts::show(&mut self.words);
        } else {
            let covers = covers::find(self.query, &self.words)?;
            excerpts::choose(&mut self.words, &covers, options)?;
        }
        let (start, mut in_fragment, mut after_fragment) = (out.len(), false, false);
        for word in self.words.iter().filter(|word| !word.repeated) {
            if word.shown && !in_fragment && after_fragment {
                out.push_str(&options.fragment_delimiter);
            }
            in_fragment = word.shown;
            after_fragment |= word.shown;
            match word.token.kind {
                kind if !word.shown || kind.is_compound() => {}
                TokenType::Tag if !options.highlight_all => out.push(' '),
                _ if word.is_match() => out.extend([options.start.as_str(), word.token.text, &options.stop]),
                _ => out.push_str(word.token.text),
            }
            if out.len() - start > OUTPUT_BYTES_MAX {
                return Err(too_large());
            }
        }
        Ok(())
    }
}

fn too_large() -> Error {
    Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "text or query is too large for a headline")
}
