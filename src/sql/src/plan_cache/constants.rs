//! Auto-parameterisation lets statements that differ only in their constants share a plan. `written` finds the constants in a text, `shapes`
//! learns which of them vary, and `lifted` replaces those with parameters. `statement/shared_constants.rs` then checks that the
//! statement still means the same. This file defines the constants.

mod lifted;
mod shapes;
mod written;

pub(crate) use lifted::{Lifted, Rewritten};
pub(crate) use shapes::{Shape, Shapes};
pub(crate) use written::Written;

use quiver_base::SqlType;
use quiver_types::oids::shows_name;
use quiver_types::tokens::{Token, TokenKind, Tokens};
use std::borrow::Cow;

/// A literal of a statement, or a list of literals that can be passed as one value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Constant<'a> {
    kind: Kind,
    /// The literal with its quotes or its sign, or the items of the list in their brackets.
    source: &'a str,
}

/// What decides the type of a constant.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    String,
    Number(Width),
    /// An `ARRAY[…]` of numbers that is cast to a vector.
    Vector,
    /// Any other `ARRAY[…]` of numbers.
    Numbers(Width),
    /// An `ARRAY[…]` of strings without a cast.
    Strings,
    /// Strings that take their type from the cast of their array, or from the column before `IN`.
    UntypedStrings,
    /// The strings of an `IN` list that are each cast to `uuid`. The casts change nothing if its column has that type.
    CastUuids,
    /// The same for casts to `text` or `varchar`.
    CastTexts,
    /// The integers of an `IN` list, which take the type of its column. Each may have a cast to a type that holds it.
    UntypedIntegers,
}

/// The type of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Width {
    Int,
    Bigint,
    Numeric,
}

impl Width {
    /// `None` for a number with another base, with underscores, or with a mistake.
    fn of(number: &str) -> Option<Width> {
        match number.parse::<i64>() {
            Ok(value) => Some(if i32::try_from(value).is_ok() { Width::Int } else { Width::Bigint }),
            Err(_) => number.parse::<f64>().is_ok().then_some(Width::Numeric),
        }
    }

    fn ty(self) -> SqlType {
        match self {
            Width::Int => SqlType::Int4,
            Width::Bigint => SqlType::Int8,
            Width::Numeric => SqlType::Numeric(None),
        }
    }
}

impl<'a> Constant<'a> {
    /// The text of the parameter's value.
    pub(crate) fn text(self) -> Cow<'a, str> {
        match self.kind {
            Kind::String => string_value(self.source).unwrap_or_default(),
            Kind::Number(_) | Kind::Vector => Cow::Borrowed(self.source),
            Kind::UntypedIntegers if self.source.contains("::") => {
                let is_kept =
                    |token: &Token<'_>| token.kind == TokenKind::Number || token.is("-") || token.is(",");
                let items: String =
                    Tokens::new(self.source).filter(is_kept).map(|token| token.text).collect();
                Cow::Owned(format!("{{{items}}}"))
            }
            Kind::Numbers(_) | Kind::UntypedIntegers => {
                Cow::Owned(format!("{{{}}}", &self.source[1..self.source.len() - 1]))
            }
            Kind::Strings | Kind::UntypedStrings | Kind::CastUuids | Kind::CastTexts => {
                let strings = Tokens::new(self.source)
                    .filter(|token| !matches!(token.kind, TokenKind::Symbol | TokenKind::Word));
                let quoted = strings
                    .filter_map(|token| string_value(token.text))
                    .map(|item| format!("\"{}\"", item.replace('\\', "\\\\").replace('"', "\\\"")));
                Cow::Owned(format!("{{{}}}", quoted.collect::<Vec<_>>().join(",")))
            }
        }
    }

    /// The type that the constant has by itself.
    fn declared(self) -> Option<SqlType> {
        match self.kind {
            Kind::Number(width) => Some(width.ty()),
            Kind::Numbers(width) => Some(SqlType::Array(Box::new(width.ty()))),
            Kind::Strings => Some(SqlType::Array(Box::new(SqlType::Text))),
            Kind::String
            | Kind::Vector
            | Kind::UntypedStrings
            | Kind::CastUuids
            | Kind::CastTexts
            | Kind::UntypedIntegers => None,
        }
    }

    /// Whether the constant would have this type in a place that has given it to a parameter.
    fn can_have(self, ty: &SqlType) -> bool {
        use SqlType::{Array, Halfvec, Int2, Int4, Int8, Text, Uuid, Vector};
        match self.kind {
            Kind::Vector => matches!(ty, Vector(_) | Halfvec(_)),
            Kind::UntypedIntegers => matches!(ty, Array(item) if matches!(**item, Int2 | Int4 | Int8)),
            Kind::UntypedStrings => matches!(ty, Array(item) if !shows_name(item) && !item.is_array()),
            Kind::CastUuids => matches!(ty, Array(item) if matches!(**item, Uuid)),
            Kind::CastTexts => matches!(ty, Array(item) if matches!(**item, Text)),
            Kind::String | Kind::Number(_) | Kind::Numbers(_) | Kind::Strings => true,
        }
    }
}

/// The value of a string literal. `None` if it has an escape that gives a character by its code.
fn string_value(literal: &str) -> Option<Cow<'_, str>> {
    match literal.as_bytes().first()? {
        b'\'' => {
            let inner = &literal[1..literal.len() - 1];
            Some(if inner.contains('\'') { inner.replace("''", "'").into() } else { inner.into() })
        }
        b'$' => {
            let tag = 2 + literal[1..].find('$')?;
            Some(literal[tag..literal.len() - tag].into())
        }
        _ => {
            let (mut value, mut letters) = (String::new(), literal[2..literal.len() - 1].chars());
            while let Some(letter) = letters.next() {
                value.push(match letter {
                    '\'' => letters.next()?,
                    '\\' => match letters.next()? {
                        'n' => '\n',
                        'r' => '\r',
                        't' => '\t',
                        escaped => Some(escaped).filter(char::is_ascii_punctuation)?,
                    },
                    other => other,
                });
            }
            Some(value.into())
        }
    }
}

#[cfg(test)]
mod tests;
