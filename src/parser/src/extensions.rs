//! Clauses of PostgreSQL that sqlparser's tree has no node for. They are taken out of a statement's tokens before sqlparser reads
//! them, and kept beside the tree, each with the place in the text of the node that it belongs to.

use super::text::{Source, Text};
use super::{at_word, conflict_target, solid};
use datafusion::sql::sqlparser::ast::{Expr, Insert};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use quiver_base::Result;
use std::ops::Range;

/// The column that the action of a MERGE clause writes in place of DO NOTHING. No statement can contain this name.
pub const DO_NOTHING: &str = "\0do nothing";

/// sqlparser's windows have no EXCLUDE. It becomes a last partition key, whose name is this prefix and the words after EXCLUDE.
pub const FRAME_EXCLUDES: &str = "\u{1}exclude ";

/// OVERRIDING … VALUE of an INSERT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overriding {
    /// OVERRIDING SYSTEM VALUE.
    System,
    /// OVERRIDING USER VALUE.
    User,
}

/// The target of an ON CONFLICT that has more than names of columns: `(lower(a), b) WHERE c`.
#[derive(Debug)]
pub struct IndexTarget {
    /// The columns and expressions of the index, each with its operator class if one is named.
    pub keys: Vec<(Expr, Option<String>)>,
    /// The predicate of a partial index.
    pub condition: Option<Expr>,
}

/// The clauses of one statement that its tree lacks.
#[derive(Debug, Default)]
pub struct Extensions {
    /// The OVERRIDING clauses, keyed by the position of the word INSERT.
    overriding: Vec<(Location, Overriding)>,
    /// The ON CONFLICT targets, keyed by the position of the word INSERT.
    index_targets: Vec<(Location, IndexTarget)>,
    /// Whether the name `ctid` or `xmin` occurs, for which scans have to say where each row is.
    pub names_row_place: bool,
    /// Whether the statement is the query of a cursor, which is planned to return its first rows soon.
    pub is_cursor: bool,
    /// Whether the query also returns where its rows are stored, if it can.
    pub returns_places: bool,
}

impl Extensions {
    /// Whether the statement has no such clauses.
    pub fn is_empty(&self) -> bool {
        self.overriding.is_empty() && self.index_targets.is_empty()
    }

    /// Takes the clauses out of the tokens. `expression` parses the expressions in them.
    pub(super) fn take(
        text: &Text<'_>,
        tokens: &mut Vec<TokenWithSpan>,
        expression: fn(Source<'_>) -> Result<Expr>,
    ) -> Result<Extensions> {
        let names_row_place = tokens
            .iter()
            .any(|it| matches!(&it.token, Token::Word(word) if ["ctid", "xmin"].iter().any(|it| word.value.eq_ignore_ascii_case(it))));
        let mut taken = Extensions { names_row_place, ..Extensions::default() };
        for (word, kind) in [("system", Overriding::System), ("user", Overriding::User)] {
            while let Some(words) = find(tokens, 0, &["overriding", word, "value"]) {
                let Some(insert) = insert_before(tokens, words.start) else { break };
                taken.overriding.push((insert, kind));
                tokens.drain(words);
            }
        }
        let mut from = 0;
        while let Some(words) = find(tokens, from, &["on", "conflict"]) {
            from = words.end;
            let target = conflict_target::find(tokens, from).zip(insert_before(tokens, from));
            let Some((target, insert)) = target else { continue };
            let read = |part: Range<usize>| {
                expression(Source { text, next: tokens.get(part.end), tokens: &tokens[part] })
            };
            let keys = target
                .keys
                .into_iter()
                .map(|key| conflict_target::key(tokens, key, read))
                .collect::<Result<_>>()?;
            let condition = target.condition.map(read).transpose()?;
            taken.index_targets.push((insert, IndexTarget { keys, condition }));
            tokens.drain(target.whole);
        }
        Ok(taken)
    }

    /// The OVERRIDING clause that follows this word INSERT.
    pub fn overriding(&self, insert: &TokenWithSpan) -> Option<Overriding> {
        at(&self.overriding, insert.span.start).copied()
    }

    /// The ON CONFLICT target of `insert`, if it has expressions or a predicate.
    pub fn index_target(&self, insert: &Insert) -> Option<&IndexTarget> {
        at(&self.index_targets, insert.insert_token.0.span.start)
    }
}

fn at<T>(clauses: &[(Location, T)], place: Location) -> Option<&T> {
    clauses.iter().find(|(of, _)| *of == place).map(|(_, clause)| clause)
}

/// The tokens of these words, if they begin at a position.
fn words_at(tokens: &[TokenWithSpan], start: usize, words: &[&str]) -> Option<Range<usize>> {
    let mut next = solid(tokens, start);
    let mut end = start;
    for word in words {
        end = next.next().filter(|at| at_word(&tokens[*at], word))? + 1;
    }
    Some(start..end)
}

/// The tokens of the next place where these words follow each other.
fn find(tokens: &[TokenWithSpan], from: usize, words: &[&str]) -> Option<Range<usize>> {
    (from..tokens.len())
        .filter(|at| at_word(&tokens[*at], words[0]))
        .find_map(|at| words_at(tokens, at, words))
}

/// The place of the INSERT that a token belongs to. An INSERT has no other one between its first word and its end.
fn insert_before(tokens: &[TokenWithSpan], position: usize) -> Option<Location> {
    let follows_then = |at: usize| {
        tokens[..at]
            .iter()
            .rfind(|it| !matches!(it.token, Token::Whitespace(_)))
            .is_some_and(|it| at_word(it, "then"))
    };
    let is_insert = |at: &usize| {
        at_word(&tokens[*at], "insert")
            && (words_at(tokens, *at, &["insert", "into"]).is_some() || follows_then(*at))
    };
    (0..position).rev().find(is_insert).map(|at| tokens[at].span.start)
}
