//! Recognises XML tags, comments and entities.

use super::Parser;
use crate::characters::{is_alphanumeric, is_space};

#[derive(Default)]
pub(super) struct State {
    /// Whether the parser is inside a `script` or `style` element, whose contents are blank.
    pub(super) in_script: bool,
    /// Whether the rest of the text is known to close no comment.
    no_comment_ends: bool,
}

/// What follows a `<`.
pub(super) enum Tag {
    /// A tag that ends at this offset.
    Ends(usize),
    Absent,
    /// The text ends just after an escape in a quoted attribute. PostgreSQL then drops the unfinished tag.
    EndsText,
}

fn is_in_name(c: char) -> bool {
    is_alphanumeric(c) || matches!(c, ':' | '_' | '.' | '-')
}

impl Parser<'_> {
    /// The end of the entity that begins with the `&` at `start`.
    pub(super) fn entity(&self, start: usize) -> Option<usize> {
        let end = match (self.byte(start + 1), self.byte(start + 2)) {
            (b'#', b'x' | b'X') if self.byte(start + 3).is_ascii_hexdigit() => {
                self.skip_bytes(start + 3, |byte| byte.is_ascii_hexdigit())
            }
            (b'#', _) => self.digits(start + 2)?,
            (b'a'..=b'z' | b'A'..=b'Z' | b':' | b'_', _) => self.skip_chars(start + 1, is_in_name),
            _ => return None,
        };
        (self.byte(end) == b';').then_some(end + 1)
    }

    /// The tag or comment that begins with the `<` at `start`.
    pub(super) fn tag(&mut self, start: usize) -> Tag {
        let name = match (self.byte(start + 1), self.byte(start + 2)) {
            (b'!', b'-') if self.byte(start + 3) == b'-' => return self.comment(start + 4),
            (b'!', b'd' | b'D') | (b'?', b'x') => return self.attributes(start + 3),
            (b'/', b'a'..=b'z' | b'A'..=b'Z') => start + 2,
            (b'a'..=b'z' | b'A'..=b'Z' | b':' | b'_', _) => start + 1,
            _ => return Tag::Absent,
        };
        let end = self.skip_chars(name, is_in_name);
        match self.char(end) {
            '/' if self.byte(end + 1) == b'>' => Tag::Ends(end + 2),
            c if c == '>' || is_space(c) => {
                if ["script", "style"].iter().any(|it| it.eq_ignore_ascii_case(&self.text[name..end])) {
                    self.markup.in_script = name == start + 1;
                }
                self.attributes(end)
            }
            _ => Tag::Absent,
        }
    }

    fn comment(&mut self, contents: usize) -> Tag {
        if !self.markup.no_comment_ends
            && let Some(length) = self.text[contents..].find("-->")
        {
            return Tag::Ends(contents + length + 3);
        }
        self.markup.no_comment_ends = true;
        Tag::Absent
    }

    fn attributes(&self, start: usize) -> Tag {
        let mut rest = self.text[start..].chars();
        let (mut quote, mut after_escape) = (None, false);
        while let Some(c) = rest.next() {
            // In PostgreSQL, a backslash directly after an escape is an ordinary character.
            let escapes = c == '\\' && !after_escape;
            after_escape = false;
            match (quote, c) {
                (Some(_), _) if escapes => after_escape = rest.next().is_some(),
                (Some(open), _) if c == open => quote = None,
                (Some(_), _) => {}
                (None, '>') => return Tag::Ends(self.text.len() - rest.as_str().len()),
                (None, '\'' | '"') => quote = Some(c),
                (None, '=' | '-' | '_' | '#' | '/' | ':' | '.' | '&' | '?' | '%' | '~') => {}
                (None, _) if c.is_ascii_alphanumeric() || is_space(c) => {}
                (None, _) => return Tag::Absent,
            }
        }
        if after_escape { Tag::EndsText } else { Tag::Absent }
    }
}
