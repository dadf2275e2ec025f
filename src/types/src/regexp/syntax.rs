//! The syntax tree of a regular expression, the options that affect parsing, and PostgreSQL's error messages.

use quiver_base::{Error, Result, SqlState};
use regex_syntax::hir::ClassUnicode;

/// The syntax in which a pattern is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Flavor {
    /// PostgreSQL's own, with escapes, constraints and options in the text.
    Advanced,
    /// POSIX extended.
    Extended,
    /// POSIX basic.
    Basic,
    /// A text that is matched as it is.
    Literal,
}

/// The options set by flags and by the prefix of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Options {
    pub(super) flavor: Flavor,
    pub(super) ignores_case: bool,
    /// White space and comments mean nothing.
    pub(super) expanded: bool,
    /// `.` and `[^…]` match no newline.
    pub(super) stops_at_newline: bool,
    /// `^` and `$` match at newlines too.
    pub(super) anchors_at_newline: bool,
}

impl Options {
    /// Parses the letters of a flags argument. Fails with 22023 for an unknown letter.
    pub fn from_flags(flags: &str) -> Result<Options> {
        let mut options = Options {
            flavor: Flavor::Advanced,
            ignores_case: false,
            expanded: false,
            stops_at_newline: false,
            anchors_at_newline: false,
        };
        for flag in flags.chars().filter(|flag| *flag != 'g') {
            if !options.set(flag) {
                let message = format!("invalid regular expression option: \"{flag}\"");
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        }
        Ok(options)
    }

    /// Applies one flag, and returns whether the flag is known.
    pub(super) fn set(&mut self, flag: char) -> bool {
        match flag {
            'b' => self.flavor = Flavor::Basic,
            'c' => self.ignores_case = false,
            'e' => self.flavor = Flavor::Extended,
            'i' => self.ignores_case = true,
            'm' | 'n' => (self.stops_at_newline, self.anchors_at_newline) = (true, true),
            'p' => (self.stops_at_newline, self.anchors_at_newline) = (true, false),
            'q' => self.flavor = Flavor::Literal,
            's' => (self.stops_at_newline, self.anchors_at_newline) = (false, false),
            't' => self.expanded = false,
            'w' => (self.stops_at_newline, self.anchors_at_newline) = (false, true),
            'x' => self.expanded = true,
            _ => return false,
        }
        true
    }
}

/// A condition on a place between characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Anchor {
    /// The start of the text.
    Start,
    /// The end of the text.
    End,
    /// The start of a line.
    LineStart,
    /// The end of a line.
    LineEnd,
    /// `\m`.
    WordStart,
    /// `\M`.
    WordEnd,
    /// `\y`.
    WordEdge,
    /// `\Y`.
    NoWordEdge,
}

/// Whether a quantifier takes as much as it can or as little.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Greed {
    /// `*`.
    Longest,
    /// `*?`.
    Shortest,
    /// `{m}`, which has the greediness of the repeated expression.
    Own,
}

/// A regular expression or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// One character of these.
    Class(ClassUnicode),
    /// A condition on the position.
    Anchor(Anchor),
    /// A lookahead or lookbehind constraint.
    Look {
        /// Whether it looks at the text that follows.
        ahead: bool,
        /// Whether that text must not match.
        negated: bool,
        /// The expression for that text.
        inner: Box<Node>,
    },
    /// Parentheses; the number of the group if they capture.
    Group {
        /// Groups are numbered from 1.
        number: Option<usize>,
        /// The expression in the parentheses.
        inner: Box<Node>,
    },
    /// The text that a group has matched.
    Reference(usize),
    /// An expression with a quantifier.
    Repeat {
        /// The repeated expression.
        inner: Box<Node>,
        /// The least number of repetitions.
        min: u32,
        /// The greatest number, if there is one.
        max: Option<u32>,
        /// Which number is preferred.
        greed: Greed,
    },
    /// One expression after the other.
    Sequence(Vec<Node>),
    /// Alternatives.
    Choice(Vec<Node>),
}

/// The error for an invalid pattern, with PostgreSQL's message.
pub fn invalid(what: &str) -> Error {
    Error::new(SqlState::INVALID_REGULAR_EXPRESSION, format!("invalid regular expression: {what}"))
}

pub(super) const PARENTHESES: &str = "parentheses () not balanced";
pub(super) const BRACKETS: &str = "brackets [] not balanced";
pub(super) const BRACES: &str = "braces {} not balanced";
pub(super) const REPETITION: &str = "invalid repetition count(s)";
pub(super) const RANGE: &str = "invalid character range";
pub(super) const QUANTIFIER: &str = "quantifier operand invalid";
pub(super) const ESCAPE: &str = "invalid escape \\ sequence";
pub(super) const REFERENCE: &str = "invalid backreference number";
pub(super) const CLASS: &str = "invalid character class";
pub(super) const COLLATING: &str = "invalid collating element";
pub(super) const OPTION: &str = "invalid embedded option";
/// The argument of [`invalid`] for an expression that exceeds a limit.
pub const TOO_BIG: &str = "regular expression is too complex";
