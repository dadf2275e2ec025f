//! Writes a statement with parameters in place of some constants, and without its comments.

use super::written::Form;
use super::{Constant, Kind, Written};
use quiver_base::SqlType;
use quiver_types::tokens::is_in_word;
use std::ops::Range;

/// A statement without some of its constants.
#[derive(Debug, Default)]
pub(crate) struct Lifted<'a> {
    pub(crate) rewritten: Rewritten,
    /// The value of each parameter.
    pub(crate) constants: Vec<Constant<'a>>,
}

/// The text of such a statement.
#[derive(Debug, Default)]
pub(crate) struct Rewritten {
    pub(crate) text: String,
    /// For each replacement, the byte at which it ends in `text` and in the written statement.
    ends: Vec<(usize, usize)>,
}

impl<'a> Lifted<'a> {
    /// `parameter` gives the index of the parameter for a place. The indexes must first appear in ascending order.
    pub(super) fn new(written: &Written<'a>, parameter: impl Fn(usize) -> Option<usize>) -> Lifted<'a> {
        let (sql, mut lifted) = (written.sql, Lifted::default());
        let mut comments = written.comments.iter().peekable();
        for (at, place) in written.places.iter().enumerate() {
            let (Some(index), Some(constant)) = (parameter(at), place.constant) else { continue };
            while let Some(comment) = comments.next_if(|comment| comment.start < place.range.start) {
                lifted.rewritten.replace(sql, comment, " ");
            }
            if index == lifted.constants.len() {
                lifted.constants.push(constant);
            }
            let number = index + 1;
            let replacement = match place.form {
                Form::Plain => format!("${number}"),
                Form::Cast(ty) => format!("${number}::{ty}"),
                Form::Any => format!("= ANY (${number})"),
                Form::All => format!("<> ALL (${number})"),
            };
            lifted.rewritten.replace(sql, &place.range, &replacement);
        }
        comments.for_each(|comment| lifted.rewritten.replace(sql, comment, " "));
        lifted.rewritten.copy(sql, sql.len());
        lifted
    }

    /// What tells statements with the same text apart. The numbers are too large to be the oids that a client declares.
    pub(crate) fn kinds(&self) -> Vec<u64> {
        let number = |constant: &Constant<'_>| match constant.kind {
            Kind::String => 0,
            Kind::Vector => 1,
            Kind::Strings => 2,
            Kind::UntypedStrings => 3,
            Kind::UntypedIntegers => 4,
            Kind::CastUuids => 5,
            Kind::CastTexts => 6,
            Kind::Number(width) => 8 + width as u64,
            Kind::Numbers(width) => 16 + width as u64,
        };
        self.constants.iter().map(|constant| 1 << 32 | number(constant)).collect()
    }

    /// The types with which the parameters are declared.
    pub(crate) fn declared(&self) -> Vec<Option<SqlType>> {
        self.constants.iter().map(|constant| constant.declared()).collect()
    }

    /// Whether the constants would have the types that the parameters have got.
    pub(crate) fn can_have(&self, types: &[SqlType]) -> bool {
        self.constants.iter().zip(types).all(|(constant, ty)| constant.can_have(ty))
    }
}

impl Rewritten {
    /// Appends the written text up to a byte.
    fn copy(&mut self, sql: &str, end: usize) {
        self.text.push_str(&sql[self.ends.last().map_or(0, |(_, end)| *end)..end]);
    }

    fn replace(&mut self, sql: &str, range: &Range<usize>, replacement: &str) {
        // Unlike a quote, a dollar sign or a digit would join the word beside it.
        let joins = |byte: Option<&u8>| byte.is_some_and(|byte| is_in_word(*byte) || *byte == b'$');
        self.copy(sql, range.start);
        if joins(self.text.as_bytes().last()) {
            self.text.push(' ');
        }
        self.text.push_str(replacement);
        if joins(sql.as_bytes().get(range.end)) {
            self.text.push(' ');
        }
        self.ends.push((self.text.len(), range.end));
    }

    /// Translates the position of an error in `text` to the written statement. Both count characters from 1.
    pub(crate) fn position_in(&self, written: &str, position: u32) -> u32 {
        let before = self.text.chars().take((position as usize).saturating_sub(1));
        let byte: usize = before.map(char::len_utf8).sum();
        let (own, theirs) = self.ends.iter().rfind(|(end, _)| *end <= byte).unwrap_or(&(0, 0));
        written.char_indices().take_while(|(at, _)| *at < theirs + (byte - own)).count() as u32 + 1
    }
}
