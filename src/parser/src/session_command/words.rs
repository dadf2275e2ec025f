//! The lexer's tokens as the commands of the session and of roles need them: words, strings, numbers and symbols, with their bytes.

use crate::text::Text;
use crate::{cut, tokenize};
use datafusion::sql::sqlparser::tokenizer::{Location, Token as Lexed};
use quiver_base::Result;

/// A token.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Token {
    /// A keyword or identifier, folded to lower case.
    Word(String),
    /// A quoted identifier.
    Quoted(String),
    /// A string.
    Text(String),
    /// A number, unsigned.
    Number(String),
    /// Anything else, one character.
    Symbol(char),
}

/// Tokens with the bytes they span.
pub(super) fn tokens(sql: &str) -> Result<Vec<(Token, usize, usize)>> {
    let mut bytes = Bytes { sql, byte: 0, at: Location::new(1, 1) };
    let mut words = Vec::new();
    for token in tokenize(&Text::new(sql))? {
        let word = match token.token {
            Lexed::Whitespace(_) => continue,
            Lexed::Word(word) if word.quote_style.is_some() => {
                Some(Token::Quoted(cut(&word.value).to_owned()))
            }
            Lexed::Word(word) => Some(Token::Word(cut(&word.value).to_lowercase())),
            Lexed::SingleQuotedString(text) => Some(Token::Text(text)),
            Lexed::Number(digits, _) => Some(Token::Number(digits)),
            _ => None,
        };
        let (start, end) = (bytes.advance_to(token.span.start), bytes.advance_to(token.span.end));
        let symbol = |(at, c): (usize, char)| (Token::Symbol(c), start + at, start + at + c.len_utf8());
        match word {
            Some(word) => words.push((word, start, end)),
            None => words.extend(sql[start..end].char_indices().map(symbol)),
        }
    }
    Ok(words)
}

/// The word that a statement begins with, in lower case.
pub(super) fn first_word(sql: &str) -> String {
    let end = sql.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$'));
    sql[..end.unwrap_or(sql.len())].to_ascii_lowercase()
}

/// Finds the bytes of places that are asked for in the order of the text, in one pass over it.
struct Bytes<'a> {
    sql: &'a str,
    byte: usize,
    at: Location,
}

impl Bytes<'_> {
    fn advance_to(&mut self, place: Location) -> usize {
        while self.at < place
            && let Some(next) = self.sql[self.byte..].chars().next()
        {
            self.byte += next.len_utf8();
            self.at = match next {
                '\n' => Location::new(self.at.line + 1, 1),
                _ => Location::new(self.at.line, self.at.column + 1),
            };
        }
        self.byte
    }
}
