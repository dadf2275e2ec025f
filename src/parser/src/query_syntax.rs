//! Checks queries, expressions and type names against PostgreSQL's grammar, without building a tree.
//!
//! The check finds the end of an expression in a utility statement. It also runs when sqlparser has refused a query, and tells a
//! syntax error from a valid form that sqlparser lacks. Some of those forms have an equivalent spelling, with which sqlparser
//! gets a second try.

mod calls;
mod expressions;
mod keywords;
mod select;
mod tables;
mod traversal;
mod type_names;
mod writes;

use crate::cursor::Cursor;
use crate::depth::{RECURSION_LIMIT, too_deep};
use datafusion::sql::sqlparser::tokenizer::Token;
use keywords::Category;
use quiver_base::Result;

/// How deep the check may recurse. sqlparser's own limit is reached first.
const DEPTH_MAX: usize = 3 * RECURSION_LIMIT;

impl Cursor<'_> {
    /// Runs a rule that may be nested in itself.
    fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.findings.depth == DEPTH_MAX {
            return Err(too_deep());
        }
        self.findings.depth += 1;
        let result = rule(self);
        self.findings.depth -= 1;
        result
    }

    /// Records that a form which sqlparser lacks begins at a lexeme.
    fn lacks(&mut self, start: usize, feature: impl Into<String>) {
        let token = self.token_range(start..start).start;
        self.findings.missing.push((token, feature.into()));
    }

    /// Takes a phrase that begins a form which sqlparser lacks.
    fn take_lacking(&mut self, phrase: &str, feature: &str) -> bool {
        let start = self.at;
        let found = self.take(phrase);
        if found {
            self.lacks(start, feature);
        }
        found
    }

    /// Records other tokens for the lexemes from a position up to the cursor.
    fn respell(&mut self, start: usize, replacement: Vec<Token>) {
        let range = self.token_range(start..self.at);
        self.findings.respellings.push((range, replacement));
    }

    /// Like `respell`, for lexemes that may have respellings of their own. Those are dropped.
    fn respell_whole(&mut self, start: usize, replacement: Vec<Token>) {
        let first = self.token_range(start..start).start;
        while self.findings.respellings.pop_if(|(range, _)| range.start >= first).is_some() {}
        self.respell(start, replacement);
    }

    /// Records parentheses around the lexemes from a position up to the cursor, and other tokens before the opening one.
    fn enclose(&mut self, start: usize, mut before: Vec<Token>) {
        before.push(Token::LParen);
        self.findings.respellings.push((self.token_range(start..start), before));
        self.respell(self.at, vec![Token::RParen]);
    }

    /// Takes any word or quoted identifier as a name.
    fn skip_label(&mut self) -> Result<()> {
        let token = self.token_range(self.at..self.at).start;
        self.ident()?;
        self.findings.names.push(token);
        Ok(())
    }

    /// Whether the lexeme at a distance can name a column or a table.
    pub(crate) fn is_column_name(&self, ahead: usize) -> bool {
        self.is_name(ahead)
            && matches!(keywords::category(self.keyword(ahead)), Category::Free | Category::Column)
    }

    /// Whether the next lexeme can name a type or a function.
    pub(crate) fn is_function_name(&self) -> bool {
        self.is_name(0) && matches!(keywords::category(self.keyword(0)), Category::Free | Category::Function)
    }

    fn skip_column_name(&mut self) -> Result<()> {
        if self.is_column_name(0) { self.skip_label() } else { Err(self.syntax_error()) }
    }

    fn skip_qualified_name(&mut self) -> Result<()> {
        self.skip_column_name()?;
        while self.take(".") {
            self.skip_label()?;
        }
        Ok(())
    }

    /// Names in parentheses, if a parenthesis comes next.
    fn skip_column_names(&mut self) -> Result<()> {
        if self.is("(") { self.parenthesized(Self::skip_column_name).map(drop) } else { Ok(()) }
    }
}

/// Keywords as tokens.
fn words(phrase: &str) -> Vec<Token> {
    phrase.split(' ').map(Token::make_keyword).collect()
}
