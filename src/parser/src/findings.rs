//! Records the results of the syntax check for sqlparser's second attempt: names, respellings, and forms that sqlparser lacks.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use std::ops::Range;

/// The results of a successful syntax check. Positions are those of sqlparser's tokens.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) depth: usize,
    /// The number of WITH queries with SEARCH or CYCLE.
    pub(crate) traversals: usize,
    /// Whether the text is a standalone statement, as opposed to a stored definition that a dump must print.
    pub(crate) is_statement: bool,
    /// Words that are names where they stand, although sqlparser may take them for keywords.
    pub(crate) names: Vec<usize>,
    /// Tokens to replace with a spelling that sqlparser knows. The ranges do not overlap.
    pub(crate) respellings: Vec<(Range<usize>, Vec<Token>)>,
    /// Forms that sqlparser lacks, with their names.
    pub(crate) missing: Vec<(usize, String)>,
}

impl Findings {
    /// The checked tokens in the spellings that sqlparser knows.
    pub(crate) fn respelled(&mut self, tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
        let mut tokens = tokens.to_vec();
        for at in &self.names {
            if let Token::Word(word) = &mut tokens[*at].token {
                word.keyword = Keyword::NoKeyword;
            }
        }
        self.respellings.sort_by_key(|(range, _)| (range.start, range.end));
        let (mut respelled, mut copied) = (Vec::with_capacity(tokens.len()), 0);
        for (range, replacement) in self.respellings.drain(..) {
            let span = tokens[range.start.min(tokens.len() - 1)].span;
            respelled.extend_from_slice(&tokens[copied.min(range.start)..range.start]);
            respelled.extend(replacement.into_iter().map(|token| TokenWithSpan::new(token, span)));
            copied = range.end;
        }
        respelled.extend_from_slice(&tokens[copied..]);
        respelled
    }

    /// The form that sqlparser lacks which is nearest to a token, and its position.
    pub(crate) fn missing_near(&self, token: usize) -> Option<&(usize, String)> {
        self.missing.iter().min_by_key(|(at, _)| at.abs_diff(token))
    }
}
