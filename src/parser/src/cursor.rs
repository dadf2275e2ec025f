//! The cursor over a statement's tokens, which all hand-written parsers share.

use crate::errors;
use crate::extensions::Extensions;
use crate::findings::Findings;
use crate::text::Source;
use crate::{cut, folded};
use datafusion::sql::sqlparser::ast::{Ident, ObjectName};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use quiver_base::{Error, Result, SqlState};
use std::ops::Range;

/// The kind of a lexeme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword or an identifier without quotes.
    Word,
    /// An identifier in double quotes.
    Quoted,
    /// A string constant.
    String,
    /// A number without its sign.
    Number,
    /// A bit string or a national character string.
    OtherConstant,
    /// `$1`.
    Parameter,
    /// An operator or a punctuation mark.
    Symbol,
}

/// A token as PostgreSQL's lexer would return it. sqlparser's lexer splits the operators that it does not know.
pub(crate) struct Lexeme {
    pub(crate) kind: Kind,
    /// A word in lower case, the contents of a quoted name or string, or the text of a number or symbol.
    pub(crate) value: String,
    /// The positions of sqlparser's tokens.
    tokens: Range<usize>,
}

/// A position in a statement. A phrase is a list of keywords and symbols, separated by spaces.
pub(crate) struct Cursor<'a> {
    source: Source<'a>,
    lexemes: Vec<Lexeme>,
    /// The position of the next lexeme.
    pub(crate) at: usize,
    /// Whether the statement is CREATE SCHEMA, whose elements follow each other without a separator.
    pub(crate) in_schema: bool,
    /// Whether the statement is being parsed a second time, with the forms that only released versions accept: a string constant
    /// as a name, and any expression of sqlparser after DEFAULT.
    pub(crate) lenient: bool,
    /// The results of checking a query's syntax.
    pub(crate) findings: Findings,
    /// The clauses of embedded queries that their trees lack.
    pub(crate) extensions: Extensions,
}

/// Whether a text consists of the characters of operators.
pub(crate) fn is_operator(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| "+-*/<>=~!@#%^&|`?".contains(c))
}

fn lexemes(tokens: &[TokenWithSpan]) -> Vec<Lexeme> {
    let mut lexemes: Vec<Lexeme> = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let (kind, value) = match &token.token {
            Token::Whitespace(_) => continue,
            Token::Word(word) if word.quote_style.is_some() => (Kind::Quoted, cut(&word.value).to_owned()),
            Token::Word(word) => (Kind::Word, cut(&word.value).to_lowercase()),
            Token::SingleQuotedString(text) => (Kind::String, text.clone()),
            Token::Number(digits, _) => (Kind::Number, digits.clone()),
            Token::NationalStringLiteral(text)
            | Token::HexStringLiteral(text)
            | Token::SingleQuotedByteStringLiteral(text) => (Kind::OtherConstant, text.clone()),
            Token::Placeholder(name) if name.trim_start_matches('$').parse::<u64>().is_ok() => {
                (Kind::Parameter, name.clone())
            }
            other => (Kind::Symbol, other.to_string()),
        };
        // A sign stays a lexeme of its own, because it may begin the next operand.
        let continues = kind == Kind::Symbol && is_operator(&value) && value != "+" && value != "-";
        match lexemes.last_mut() {
            Some(last)
                if continues && last.kind == kind && last.tokens.end == at && is_operator(&last.value) =>
            {
                last.value.push_str(&value);
                last.tokens.end += 1;
            }
            _ => lexemes.push(Lexeme { kind, value, tokens: at..at + 1 }),
        }
    }
    lexemes
}

impl<'a> Cursor<'a> {
    /// A cursor before the first token.
    pub(crate) fn new(source: Source<'a>) -> Cursor<'a> {
        let lexemes = lexemes(source.tokens);
        Cursor {
            source,
            lexemes,
            at: 0,
            in_schema: false,
            lenient: false,
            findings: Findings::default(),
            extensions: Extensions::default(),
        }
    }

    /// The lexeme at a distance from the next one.
    pub(crate) fn peek(&self, ahead: usize) -> Option<&Lexeme> {
        self.lexemes.get(self.at + ahead)
    }

    /// Whether the lexeme at a distance is of a kind.
    pub(crate) fn is_kind(&self, ahead: usize, kind: Kind) -> bool {
        self.peek(ahead).is_some_and(|lexeme| lexeme.kind == kind)
    }

    /// The keyword or symbol at a distance; an empty string for any other lexeme.
    pub(crate) fn keyword(&self, ahead: usize) -> &str {
        let lexeme = self.peek(ahead).filter(|lexeme| matches!(lexeme.kind, Kind::Word | Kind::Symbol));
        lexeme.map_or("", |lexeme| &lexeme.value)
    }

    /// The value of the lexeme before the cursor.
    pub(crate) fn previous(&self) -> &str {
        self.at.checked_sub(1).and_then(|at| self.lexemes.get(at)).map_or("", |lexeme| &lexeme.value)
    }

    /// Whether the lexeme before the cursor is one of these keywords or symbols.
    pub(crate) fn follows(&self, words: &[&str]) -> bool {
        words.contains(&self.previous())
            && matches!(self.lexemes[self.at - 1].kind, Kind::Word | Kind::Symbol)
    }

    /// Whether a phrase begins at a distance.
    pub(crate) fn is_ahead(&self, ahead: usize, phrase: &str) -> bool {
        phrase.split(' ').enumerate().all(|(at, word)| self.keyword(ahead + at) == word)
    }

    /// Whether a phrase comes next.
    pub(crate) fn is(&self, phrase: &str) -> bool {
        self.is_ahead(0, phrase)
    }

    /// Whether one of the phrases comes next.
    pub(crate) fn is_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.is(phrase))
    }

    /// Takes a phrase if all of it comes next.
    pub(crate) fn take(&mut self, phrase: &str) -> bool {
        let found = self.is(phrase);
        if found {
            self.at += phrase.split(' ').count();
        }
        found
    }

    /// Takes the first of the phrases that comes next.
    pub(crate) fn take_any(&mut self, phrases: &[&'static str]) -> Option<&'static str> {
        phrases.iter().copied().find(|phrase| self.take(phrase))
    }

    /// Takes the first phrase of a table that comes next, and returns its value.
    pub(crate) fn choose<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(phrase, _)| self.take(phrase)).map(|(_, value)| *value)
    }

    /// Takes a phrase that must come next.
    pub(crate) fn expect(&mut self, phrase: &str) -> Result<()> {
        match phrase.split(' ').all(|word| self.take(word)) {
            true => Ok(()),
            false => Err(self.syntax_error()),
        }
    }

    /// Takes one of the phrases, which must come next.
    pub(crate) fn expect_any(&mut self, phrases: &[&'static str]) -> Result<&'static str> {
        self.take_any(phrases).ok_or_else(|| self.syntax_error())
    }

    /// Takes the next lexeme if it is of a kind, and returns its value.
    pub(crate) fn take_kind(&mut self, kind: Kind) -> Option<String> {
        let value = self.peek(0).filter(|lexeme| lexeme.kind == kind)?.value.clone();
        self.at += 1;
        Some(value)
    }

    /// Whether sqlparser's lexer has split the next lexeme, which is then an operator that it does not know.
    pub(crate) fn is_split(&self) -> bool {
        self.peek(0).is_some_and(|lexeme| lexeme.tokens.len() > 1)
    }

    /// The number of lexemes that are left.
    pub(crate) fn remaining(&self) -> usize {
        self.lexemes.len().saturating_sub(self.at)
    }

    /// Whether nothing is left.
    pub(crate) fn at_end(&self) -> bool {
        self.remaining() == 0
    }

    /// Fails unless the statement ends here.
    pub(crate) fn expect_end(&self) -> Result<()> {
        if self.at_end() { Ok(()) } else { Err(self.syntax_error()) }
    }

    /// Whether a word or a quoted identifier is at a distance.
    pub(crate) fn is_name(&self, ahead: usize) -> bool {
        self.is_kind(ahead, Kind::Word) || self.is_kind(ahead, Kind::Quoted)
    }

    /// An identifier. It may be a reserved word, because released versions have accepted such names.
    pub(crate) fn ident(&mut self) -> Result<Ident> {
        let token = self.peek(0).map(|lexeme| &self.source.tokens[lexeme.tokens.start]);
        let (value, quote_style, span) = match token.map(|token| (&token.token, token.span)) {
            Some((Token::Word(word), span)) => (&word.value, word.quote_style, span),
            Some((Token::SingleQuotedString(text), span)) if self.lenient && !text.is_empty() => {
                (text, Some('"'), span)
            }
            _ => return Err(self.syntax_error()),
        };
        let ident = Ident { value: cut(value).to_owned(), quote_style, span };
        self.at += 1;
        Ok(ident)
    }

    /// An identifier as it is looked up.
    pub(crate) fn name(&mut self) -> Result<String> {
        self.ident().map(|ident| folded(&ident))
    }

    /// A name that may be qualified.
    pub(crate) fn object_name(&mut self) -> Result<ObjectName> {
        let mut parts = vec![self.ident()?];
        while self.take(".") {
            parts.push(self.ident()?);
        }
        Ok(ObjectName::from(parts))
    }

    /// A string constant.
    pub(crate) fn string(&mut self) -> Result<String> {
        self.take_kind(Kind::String).ok_or_else(|| self.syntax_error())
    }

    /// A name or a string constant.
    pub(crate) fn name_or_string(&mut self) -> Result<String> {
        if self.is_name(0) { self.name() } else { self.string() }
    }

    /// Whether a number comes next, perhaps with a sign.
    pub(crate) fn is_number(&self) -> bool {
        self.is_kind(0, Kind::Number) || self.is_any(&["+", "-"])
    }

    /// A number with its sign, as text.
    pub(crate) fn number(&mut self) -> Result<String> {
        let sign = if self.take_any(&["+", "-"]) == Some("-") { "-" } else { "" };
        let digits = self.take_kind(Kind::Number).ok_or_else(|| self.syntax_error())?;
        Ok(format!("{sign}{}", digits.replace('_', "")))
    }

    /// An integer with its sign. Any other number is a syntax error.
    pub(crate) fn integer<T: std::str::FromStr>(&mut self) -> Result<T> {
        self.number()?.parse().map_err(|_| {
            self.at -= 1;
            self.syntax_error()
        })
    }

    /// A name, a string constant or a number, as text.
    pub(crate) fn value(&mut self) -> Result<String> {
        if self.is_number() { self.number() } else { self.name_or_string() }
    }

    /// Items separated by commas.
    pub(crate) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Items separated by commas, in parentheses.
    pub(crate) fn parenthesized<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect("(")?;
        let items = self.list(item)?;
        self.expect(")")?;
        Ok(items)
    }

    /// Names in parentheses, if a parenthesis comes next.
    pub(crate) fn optional_names(&mut self) -> Result<Vec<Ident>> {
        if self.is("(") { self.parenthesized(Self::ident) } else { Ok(Vec::new()) }
    }

    /// A clause that begins with a phrase, if the phrase comes next.
    pub(crate) fn clause<T>(
        &mut self,
        phrase: &str,
        body: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.take(phrase).then(|| body(self)).transpose()
    }

    /// Moves to the parenthesis that closes the current list, or to the end.
    pub(crate) fn skip_to_close(&mut self) {
        let mut depth = 0_usize;
        while !self.at_end() {
            match self.keyword(0) {
                "(" => depth += 1,
                ")" if depth == 0 => return,
                ")" => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
    }

    /// Skips a pair of parentheses and everything in them.
    pub(crate) fn skip_parentheses(&mut self) -> Result<()> {
        self.expect("(")?;
        self.skip_to_close();
        self.expect(")")
    }

    /// The positions of sqlparser's tokens for a range of lexemes.
    pub(crate) fn token_range(&self, lexemes: Range<usize>) -> Range<usize> {
        let start = self.lexemes.get(lexemes.start).map_or(self.source.tokens.len(), |it| it.tokens.start);
        start..if lexemes.is_empty() { start } else { self.lexemes[lexemes.end - 1].tokens.end }
    }

    /// The part of the statement from a position up to the cursor.
    pub(crate) fn since(&self, start: usize) -> Source<'a> {
        let next = self.peek(0).map(|lexeme| &self.source.tokens[lexeme.tokens.start]).or(self.source.next);
        Source { text: self.source.text, tokens: &self.source.tokens[self.token_range(start..self.at)], next }
    }

    /// The line of the next lexeme.
    pub(crate) fn line(&self) -> u64 {
        self.peek(0).map_or(0, |lexeme| self.source.tokens[lexeme.tokens.start].span.start.line)
    }

    /// Gives an error the position of a lexeme.
    pub(crate) fn error_at(&self, at: usize, error: Error) -> Error {
        let token = self.lexemes.get(at).map(|lexeme| &self.source.tokens[lexeme.tokens.start]);
        let text = self.source.text;
        error.with_position(token.map_or_else(|| text.end(), |token| text.character(token.span.start)))
    }

    /// 42601 with a message of its own, at the position of a lexeme.
    pub(crate) fn invalid_at(&self, at: usize, message: impl Into<String>) -> Error {
        self.error_at(at, Error::new(SqlState::SYNTAX_ERROR, message))
    }

    /// 42601 at the next lexeme.
    pub(crate) fn syntax_error(&self) -> Error {
        let Source { text, tokens, next } = self.source;
        let Some(lexeme) = self.peek(0) else {
            return next.map_or_else(|| errors::at_end(text), |next| errors::near(text, next));
        };
        let mut whole = tokens[lexeme.tokens.start].clone();
        whole.span.end = tokens[lexeme.tokens.end - 1].span.end;
        errors::near(text, &whole)
    }
}
