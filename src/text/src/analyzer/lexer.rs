//! Passes the tokens of a text through the dictionaries of a configuration.

use crate::configuration::{Configuration, Outcome};
use crate::quoting::LEXEME_BYTES_MAX;
use crate::token::{Token, TokenType};
use quiver_base::{InterruptPace, Result};

pub(super) struct Lexer<'c> {
    pub(super) configuration: &'c Configuration,
    lexeme: String,
    pace: InterruptPace,
}

impl<'c> Lexer<'c> {
    pub(super) fn new(configuration: &'c Configuration) -> Lexer<'c> {
        Lexer { configuration, lexeme: String::new(), pace: InterruptPace::default() }
    }

    /// Calls `each` with every token that is not too long, its position and its lexeme.
    /// `position` holds the last position that has been taken.
    pub(super) fn scan<'t>(
        &mut self,
        text: &'t str,
        position: &mut usize,
        mut each: impl FnMut(Token<'t>, usize, Option<&str>) -> Result<()>,
    ) -> Result<()> {
        for token in self.configuration.parse(text) {
            self.pace.step()?;
            if token.text.len() > LEXEME_BYTES_MAX {
                continue;
            }
            let outcome = self.configuration.look_up(token, &mut self.lexeme);
            *position += usize::from(outcome != Outcome::Ignored);
            each(token, *position, (outcome == Outcome::Lexeme).then_some(&self.lexeme))?;
        }
        Ok(())
    }

    /// Calls `each` with the terms of a text for BM25. A query has a single CJK character as a term only if it stands alone.
    pub(super) fn terms(&mut self, text: &str, is_query: bool, each: &mut impl FnMut(&str)) -> Result<()> {
        let is_ascii = text.is_ascii();
        for token in self.configuration.parse(text) {
            self.pace.step()?;
            if is_ascii
                || token.kind == TokenType::Blank
                || !token.text.contains(|c| self.configuration.is_unspaced(c))
            {
                if token.text.len() <= LEXEME_BYTES_MAX
                    && self.configuration.look_up(token, &mut self.lexeme) == Outcome::Lexeme
                {
                    each(&self.lexeme);
                }
            } else if !token.kind.is_compound() && !self.configuration.list(token.kind).is_empty() {
                self.split_cjk(token.text, is_query, each)?;
            }
        }
        Ok(())
    }

    /// Splits a word into runs of CJK characters, which give bigrams, and the words between them.
    fn split_cjk(&mut self, mut word: &str, is_query: bool, each: &mut impl FnMut(&str)) -> Result<()> {
        let configuration = self.configuration;
        let is_cjk = |c| configuration.is_unspaced(c);
        while !word.is_empty() {
            let (other, rest) = word.split_at(word.find(is_cjk).unwrap_or(word.len()));
            // This recurses once at most, because `other` has no CJK characters.
            self.terms(other, is_query, each)?;
            let (run, rest) = rest.split_at(rest.find(|c| !is_cjk(c)).unwrap_or(rest.len()));
            if !is_query || run.chars().count() == 1 {
                run.split_inclusive(|_| true).for_each(&mut *each);
            }
            for ((start, _), (second, c)) in run.char_indices().zip(run.char_indices().skip(1)) {
                self.pace.step()?;
                each(&run[start..second + c.len_utf8()]);
            }
            word = rest;
        }
        Ok(())
    }
}
