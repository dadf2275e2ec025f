//! The default parser, which splits a text into tokens. This file recognises words and numbers, and decides between the types.
//!
//! Where several types fit, PostgreSQL prefers them in a fixed order, which is not always that of the longest token.
//! Each scanner that can fail far ahead remembers where it failed, so parsing takes linear time.

mod addresses;
mod markup;

use crate::characters::{is_alphabetic, is_alphanumeric, is_mark};
use crate::token::{Token, TokenType};

/// Splits a text into tokens, as `ts_parse` does.
pub fn parse(text: &str) -> impl Iterator<Item = Token<'_>> {
    Parser {
        text,
        at: 0,
        pending: Pending::Nothing,
        addresses: addresses::Memory::default(),
        markup: markup::State::default(),
    }
}

/// The type of a token and the offset of its end.
type Found = (TokenType, usize);

/// The parts of a compound token that are still to come.
#[derive(Clone, Copy)]
enum Pending {
    Nothing,
    WordParts,
    Host { end: usize, path_end: usize },
    Path { end: usize },
}

/// The characters in a word. A word of several pieces has the greatest kind among them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Letters {
    Ascii,
    Any,
    WithDigits,
}

impl Letters {
    fn choose(self, [ascii, any, with_digits]: [TokenType; 3]) -> TokenType {
        match self {
            Letters::Ascii => ascii,
            Letters::Any => any,
            Letters::WithDigits => with_digits,
        }
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    pending: Pending,
    addresses: addresses::Memory,
    markup: markup::State,
}

impl<'a> Iterator for Parser<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let start = self.at;
        if start >= self.text.len() {
            return None;
        }
        let (kind, end) = match std::mem::replace(&mut self.pending, Pending::Nothing) {
            Pending::Nothing => self.token(start)?,
            Pending::WordParts => self.word_part(start).or_else(|| self.token(start))?,
            Pending::Host { end, path_end } => {
                self.pending = Pending::Path { end: path_end };
                (TokenType::Host, end)
            }
            Pending::Path { end } => (TokenType::UrlPath, end),
        };
        if !kind.is_compound() {
            self.at = end;
        }
        Some(Token { kind, text: &self.text[start..end] })
    }
}

impl Parser<'_> {
    /// The byte at an offset, or zero past the end.
    #[inline]
    fn byte(&self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }

    /// The character at an offset, or NUL past the end.
    #[inline]
    fn char(&self, at: usize) -> char {
        match self.byte(at) {
            byte @ 0..0x80 => char::from(byte),
            _ => self.text[at..].chars().next().unwrap_or('\0'),
        }
    }

    /// The end of a run of bytes. The test must refuse zero.
    #[inline]
    fn skip_bytes(&self, mut at: usize, test: impl Fn(u8) -> bool) -> usize {
        while test(self.byte(at)) {
            at += 1;
        }
        at
    }

    /// The end of a run of characters. The test must refuse NUL.
    fn skip_chars(&self, at: usize, test: impl Fn(char) -> bool) -> usize {
        self.text[at..].find(|c| !test(c)).map_or(self.text.len(), |length| at + length)
    }

    /// The end of a run of at least one digit.
    fn digits(&self, at: usize) -> Option<usize> {
        Some(self.skip_bytes(at, |byte| byte.is_ascii_digit())).filter(|end| *end > at)
    }

    fn token(&mut self, start: usize) -> Option<Found> {
        let found = match self.char(start) {
            '<' => match self.tag(start) {
                markup::Tag::Ends(end) => Some((TokenType::Tag, end)),
                markup::Tag::Absent => None,
                markup::Tag::EndsText => {
                    self.at = self.text.len();
                    return None;
                }
            },
            _ if self.markup.in_script => None,
            'a'..='z' | 'A'..='Z' => Some(self.ascii_word(start)),
            '0'..='9' => Some(self.unsigned_number(start)),
            '-' | '+' => self.signed_number(start),
            '&' => self.entity(start).map(|end| (TokenType::Entity, end)),
            '~' | '/' | '.' => self.file(start),
            c if is_alphabetic(c) => Some(self.word(start)),
            _ => None,
        };
        Some(found.unwrap_or_else(|| (TokenType::Blank, self.blank(start))))
    }

    fn blank(&self, start: usize) -> usize {
        let mut at = start + self.char(start).len_utf8();
        while at < self.text.len() {
            let c = self.char(at);
            if c == '<'
                || !self.markup.in_script && (matches!(c, '-' | '+' | '&' | '/') || is_alphanumeric(c))
            {
                break;
            }
            at += c.len_utf8();
        }
        at
    }

    /// The end and the kind of a run of letters, digits and marks.
    fn letters(&self, mut at: usize) -> (usize, Letters) {
        let mut letters = Letters::Ascii;
        loop {
            at = self.skip_bytes(at, |byte| byte.is_ascii_alphabetic());
            let c = self.char(at);
            if c.is_ascii_digit() {
                letters = Letters::WithDigits;
            } else if is_alphabetic(c) || is_mark(c) {
                letters = letters.max(Letters::Any);
            } else {
                return (at, letters);
            }
            at += c.len_utf8();
        }
    }

    /// A token that begins with an ASCII letter.
    fn ascii_word(&mut self, start: usize) -> Found {
        let end = self.skip_bytes(start, |byte| byte.is_ascii_alphabetic());
        match self.byte(end) {
            b':' if self.text[end..].starts_with("://") => (TokenType::Protocol, end + 3),
            b'.' | b'-' | b'_' | b'@' | b'0'..=b'9' => {
                self.address(start).unwrap_or_else(|| self.word(start))
            }
            b'/' | 0x80.. => self.word(start),
            _ => (TokenType::AsciiWord, end),
        }
    }

    /// A word, or the longer token that begins with it.
    fn word(&mut self, start: usize) -> Found {
        let (end, letters) = self.letters(start);
        let longer = match self.byte(end) {
            b'-' => self.hyphenated(end, letters),
            b'@' if letters == Letters::WithDigits => self.email(end),
            b'.' | b'/' if letters != Letters::Any => self.file_after_name(end),
            _ => None,
        };
        longer.unwrap_or((letters.choose([TokenType::AsciiWord, TokenType::Word, TokenType::NumWord]), end))
    }

    /// One part of a hyphenated word. A number is none.
    fn part(&self, start: usize) -> Option<(usize, Letters)> {
        let digits_end = self.digits(start);
        let first = self.char(digits_end.unwrap_or(start));
        (is_alphabetic(first) || digits_end.is_some() && is_mark(first)).then(|| self.letters(start))
    }

    /// The hyphenated word whose first part ends at `hyphen`.
    fn hyphenated(&mut self, hyphen: usize, mut letters: Letters) -> Option<Found> {
        let mut end = hyphen;
        while self.byte(end) == b'-'
            && let Some((part_end, part_letters)) = self.part(end + 1)
        {
            (end, letters) = (part_end, letters.max(part_letters));
        }
        (end > hyphen).then(|| {
            self.pending = Pending::WordParts;
            (letters.choose([TokenType::AsciiHword, TokenType::Hword, TokenType::NumHword]), end)
        })
    }

    /// The next part or hyphen of a hyphenated word. The hyphen before a trailing number is not its sign.
    fn word_part(&mut self, start: usize) -> Option<Found> {
        let found = if self.byte(start) == b'-' {
            let next = self.char(start + 1);
            (is_alphanumeric(next) || is_mark(next)).then_some((TokenType::Blank, start + 1))?
        } else {
            let (end, letters) = self.part(start)?;
            (letters.choose([TokenType::HwordAsciiPart, TokenType::HwordPart, TokenType::HwordNumPart]), end)
        };
        self.pending = Pending::WordParts;
        Some(found)
    }

    /// A token that begins with a digit.
    fn unsigned_number(&mut self, start: usize) -> Found {
        let end = self.skip_bytes(start, |byte| byte.is_ascii_digit());
        if let Some(found) = self.exponent(end).or_else(|| self.address(start)) {
            return found;
        }
        let longer = match self.char(end) {
            '.' => self.fraction(end).map(|end| self.decimal(end)),
            '/' => self.file_after_name(end),
            c if is_alphabetic(c) || is_mark(c) => Some(self.word(start)),
            _ => None,
        };
        longer.unwrap_or((TokenType::Uint, end))
    }

    fn signed_number(&self, sign: usize) -> Option<Found> {
        let end = self.digits(sign + 1)?;
        Some(match self.fraction(end).map(|end| self.decimal(end)) {
            // A version has no sign.
            Some((TokenType::Version, _)) => (TokenType::Blank, sign + 1),
            Some(found) => found,
            None => self.exponent(end).unwrap_or((TokenType::Int, end)),
        })
    }

    /// The end of a point with digits after it.
    fn fraction(&self, at: usize) -> Option<usize> {
        if self.byte(at) == b'.' { self.digits(at + 1) } else { None }
    }

    /// The number whose first fraction ends at `end`.
    fn decimal(&self, end: usize) -> Found {
        match std::iter::successors(self.fraction(end), |end| self.fraction(*end)).last() {
            Some(end) => (TokenType::Version, end),
            None => self.exponent(end).unwrap_or((TokenType::Float, end)),
        }
    }

    fn exponent(&self, at: usize) -> Option<Found> {
        if !matches!(self.byte(at), b'e' | b'E') {
            return None;
        }
        let sign = usize::from(matches!(self.byte(at + 1), b'+' | b'-'));
        Some((TokenType::Scientific, self.digits(at + 1 + sign)?))
    }
}
