//! Finds byte and character positions of sqlparser's (line, column) locations in a query string.

use datafusion::sql::sqlparser::tokenizer::{Location, TokenWithSpan};

/// A query string with its line starts.
pub(super) struct Text<'a> {
    pub(super) sql: &'a str,
    /// (byte, character) at which each line starts.
    lines: Vec<(usize, usize)>,
    ascii: bool,
}

impl<'a> Text<'a> {
    pub(super) fn new(sql: &'a str) -> Self {
        let ascii = sql.is_ascii();
        let mut lines = vec![(0, 0)];
        let mut characters = 0;
        for (byte, c) in sql.char_indices() {
            characters += 1;
            if c == '\n' {
                lines.push((byte + 1, characters));
            }
        }
        Text { sql, lines, ascii }
    }

    /// The byte at which a location is.
    pub(super) fn byte(&self, location: Location) -> usize {
        let Some((start, _)) = self.line(location) else { return self.sql.len() };
        let column = usize::try_from(location.column.saturating_sub(1)).unwrap_or(0);
        if self.ascii {
            return (start + column).min(self.sql.len());
        }
        self.sql[start..].char_indices().nth(column).map_or(self.sql.len(), |(byte, _)| start + byte)
    }

    /// Converts locations in ascending order to byte offsets, in one pass over the text.
    pub(super) fn ascending_offsets(&self) -> impl FnMut(Location) -> usize {
        let (mut characters, mut at) = (self.sql.chars(), Location { line: 1, column: 1 });
        move |wanted: Location| {
            while at < wanted {
                at = match characters.next() {
                    Some('\n') => Location { line: at.line + 1, column: 1 },
                    Some(_) => Location { line: at.line, column: at.column + 1 },
                    None => break,
                };
            }
            self.sql.len() - characters.as_str().len()
        }
    }

    /// The 1-based character at which a location is.
    pub(super) fn character(&self, location: Location) -> u32 {
        let Some((_, start)) = self.line(location) else { return self.end() };
        let column = usize::try_from(location.column.saturating_sub(1)).unwrap_or(0);
        u32::try_from(start + column + 1).unwrap_or(u32::MAX)
    }

    /// The 1-based character after the last.
    pub(super) fn end(&self) -> u32 {
        let count = if self.ascii { self.sql.len() } else { self.sql.chars().count() };
        u32::try_from(count + 1).unwrap_or(u32::MAX)
    }

    fn line(&self, location: Location) -> Option<(usize, usize)> {
        let line = usize::try_from(location.line).ok()?.checked_sub(1)?;
        self.lines.get(line).copied()
    }
}

/// The tokens of one statement.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    /// The whole query string.
    pub(crate) text: &'a Text<'a>,
    pub(crate) tokens: &'a [TokenWithSpan],
    /// The token that follows, for an error at the end.
    pub(crate) next: Option<&'a TokenWithSpan>,
}

impl<'a> Source<'a> {
    /// The byte offset of the first token in the query string, and the text up to the end of the last one.
    pub(crate) fn sql(&self) -> (usize, &'a str) {
        let (Some(first), Some(last)) = (self.tokens.first(), self.tokens.last()) else { return (0, "") };
        let start = self.text.byte(first.span.start);
        (start, &self.text.sql[start..self.text.byte(last.span.end)])
    }
}
