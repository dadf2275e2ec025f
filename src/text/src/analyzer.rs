//! Turns texts into vectors, queries, BM25 terms and headlines under a configuration.

mod lexer;
mod tally;

use crate::configuration::Configuration;
use crate::dictionary::Dictionary;
use crate::headline::{HeadlineOptions, Words};
use crate::query::syntax::Builder;
use crate::query::{Node, Query, Term};
use crate::token::Token;
use crate::vector::{POSITION_MAX, Writer};
use lexer::Lexer;
use quiver_base::Result;
use tally::Tally;

/// The ways to write a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Syntax {
    /// `to_tsquery`: the operators of `tsquery`.
    Operators,
    /// `plainto_tsquery`: all words must occur.
    Plain,
    /// `phraseto_tsquery`: the words must follow each other.
    Phrase,
    /// `websearch_to_tsquery`: quotation marks, `or` and `-`.
    WebSearch,
}

/// A row of `ts_debug`.
#[derive(Debug)]
pub struct DebugRow<'t, 'c> {
    /// The token.
    pub token: Token<'t>,
    /// The dictionaries of its type.
    pub dictionaries: Vec<&'c Dictionary>,
    /// The first of them that knows the token.
    pub dictionary: Option<&'c Dictionary>,
    /// The answer of that dictionary.
    pub lexemes: Option<Vec<String>>,
}

/// A configuration with buffers that are reused from one text to the next.
pub struct Analyzer<'c> {
    lexer: Lexer<'c>,
    tally: Tally,
}

impl<'c> Analyzer<'c> {
    /// Allocates nothing.
    pub fn new(configuration: &'c Configuration) -> Self {
        Analyzer { lexer: Lexer::new(configuration), tally: Tally::default() }
    }

    /// Appends the carrier of the vector of a text.
    pub fn to_tsvector(&mut self, text: &str, out: &mut Vec<u8>) -> Result<()> {
        self.to_tsvector_of_all([text], out)
    }

    /// Appends the carrier of the vector of the values of a JSON document. A free position keeps phrases from spanning two values.
    pub fn to_tsvector_of_all(
        &mut self,
        texts: impl IntoIterator<Item = impl AsRef<str>>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        self.tally.clear();
        let mut position = 0;
        for text in texts {
            let mut has_lexemes = false;
            self.lexer.scan(text.as_ref(), &mut position, |_, position, lexeme| {
                if let Some(lexeme) = lexeme {
                    self.tally.place(lexeme, position);
                    has_lexemes = true;
                }
                Ok(())
            })?;
            position += usize::from(has_lexemes);
        }
        self.tally.sort();
        let mut writer = Writer::new(out);
        for counted in self.tally.lexemes() {
            writer.push(self.tally.lexeme(counted).as_bytes(), self.tally.positions(counted));
        }
        writer.finish()
    }

    /// Parses a query and normalises its words.
    pub fn to_tsquery(&mut self, text: &str, syntax: Syntax) -> Result<Query> {
        let mut builder = Builder::default();
        let (unmarked, next_to) =
            (Term { lexeme: String::new(), prefix: false, weights: 0 }, Node::Phrase(1));
        match syntax {
            _ if text.is_empty() => {}
            Syntax::Plain => self.add_words(&mut builder, text, &unmarked, &Node::And)?,
            Syntax::Phrase => self.add_words(&mut builder, text, &unmarked, &next_to)?,
            Syntax::Operators => {
                builder.read_operators(text, |builder, term| {
                    self.add_words(builder, &term.lexeme, &term, &next_to)
                })?;
            }
            Syntax::WebSearch => {
                builder.read_web_search(text, |builder, words| {
                    self.add_words(builder, words, &unmarked, &next_to)
                })?;
            }
        }
        builder.finish()
    }

    /// Adds one operand that joins the lexemes of a text with an operator. They get the weights and the prefix mark of `marks`.
    fn add_words(&mut self, builder: &mut Builder, text: &str, marks: &Term, operator: &Node) -> Result<()> {
        // The lexemes beyond the last position all share it, and form a conjunction. So the operator before a lexeme waits for the next one.
        let (mut previous, mut waiting) = (None, false);
        self.lexer.scan(text, &mut 0, |_, position, lexeme| {
            let Some(lexeme) = lexeme else { return Ok(()) };
            let term = Term { lexeme: lexeme.to_owned(), prefix: marks.prefix, weights: marks.weights };
            let position = position.min(POSITION_MAX.into());
            let Some(previous) = previous.replace(position) else { return builder.term(term) };
            if previous == position {
                builder.term(term)?;
                return builder.apply(Node::And);
            }
            if std::mem::replace(&mut waiting, true) {
                builder.apply(operator.clone())?;
            }
            for _ in previous + 1..position {
                builder.stop_word();
                builder.apply(operator.clone())?;
            }
            builder.term(term)
        })?;
        if previous.is_none() {
            builder.stop_word();
        }
        if waiting { builder.apply(operator.clone()) } else { Ok(()) }
    }

    /// Calls `each` with the terms for BM25 in the order of the text: the lexemes of `to_tsvector` without its limits on positions.
    /// A run of Chinese, Japanese or Korean characters gives each character, and then each pair of neighbours.
    pub fn terms(&mut self, text: &str, mut each: impl FnMut(&str)) -> Result<()> {
        self.lexer.terms(text, false, &mut each)
    }

    /// As [`terms`](Self::terms), for a query. A run of several CJK characters gives only the pairs.
    pub fn query_terms(&mut self, text: &str, mut each: impl FnMut(&str)) -> Result<()> {
        self.lexer.terms(text, true, &mut each)
    }

    /// Appends the result of `ts_headline`.
    pub fn headline(
        &mut self,
        text: &str,
        query: &Query,
        options: &HeadlineOptions,
        out: &mut String,
    ) -> Result<()> {
        let mut words = Words::new(query);
        self.lexer.scan(text, &mut 0, |token, position, lexeme| words.push(token, position, lexeme))?;
        words.write_headline(options, out)
    }

    /// The rows of `ts_debug`.
    pub fn debug<'t>(&mut self, text: &'t str) -> Vec<DebugRow<'t, 'c>> {
        let configuration = self.lexer.configuration;
        let row = |token: Token<'t>| {
            let list = configuration.list(token.kind);
            let (dictionary, lexemes) = list.iter().find_map(|it| Some((it, it.lexize(token.text)?))).unzip();
            DebugRow { token, dictionaries: list.iter().collect(), dictionary, lexemes }
        };
        configuration.parse(text).map(row).collect()
    }
}
