//! The items that a path yields, and sequences of them whose memory is bounded.

use super::datetime::Datetime;
use super::document::Node;
use crate::json::raw::as_text;
use quiver_base::numeric::Numeric;
use quiver_base::{Error, Result, SqlState};
use quiver_types::decode::put_string;
use std::borrow::Cow;
use std::cell::Cell;

/// The most memory for the operands that one evaluation holds at a time.
const HELD_BYTES_MAX: usize = 256 << 20;

/// A value of a document, or one that the path has computed.
#[derive(Clone)]
pub(super) enum Item<'a> {
    Json(Node<'a>),
    Null,
    Bool(bool),
    Number(Numeric),
    String(&'a str),
    Datetime(Datetime),
}

/// The value of an item, whatever its origin.
pub(super) enum Scalar<'i> {
    Null,
    Bool(bool),
    Number(Numeric),
    String(Cow<'i, str>),
    Datetime(Datetime),
    /// An array or an object.
    Container,
}

impl<'a> Item<'a> {
    pub(super) fn array(&self) -> Option<&Node<'a>> {
        self.node().filter(|node| node.is_array())
    }

    pub(super) fn object(&self) -> Option<&Node<'a>> {
        self.node().filter(|node| node.is_object())
    }

    pub(super) fn container(&self) -> Option<&Node<'a>> {
        self.array().or_else(|| self.object())
    }

    fn node(&self) -> Option<&Node<'a>> {
        match self {
            Item::Json(node) => Some(node),
            _ => None,
        }
    }

    pub(super) fn scalar(&self) -> Result<Scalar<'_>> {
        Ok(match self {
            Item::Json(node) => {
                let text = node.text();
                match text.as_bytes().first() {
                    Some(b'[' | b'{') => Scalar::Container,
                    Some(b'"') => Scalar::String(as_text(text)?.unwrap_or_default()),
                    Some(b'n') => Scalar::Null,
                    Some(b't') => Scalar::Bool(true),
                    Some(b'f') => Scalar::Bool(false),
                    _ => Scalar::Number(text.parse()?),
                }
            }
            Item::Null => Scalar::Null,
            Item::Bool(value) => Scalar::Bool(*value),
            Item::Number(number) => Scalar::Number(number.clone()),
            Item::String(text) => Scalar::String(Cow::Borrowed(text)),
            Item::Datetime(datetime) => Scalar::Datetime(*datetime),
        })
    }

    pub(super) fn number(&self) -> Result<Option<Numeric>> {
        Ok(match self.scalar()? {
            Scalar::Number(number) => Some(number),
            _ => None,
        })
    }

    /// Appends the item as the text of a `jsonb`.
    pub(super) fn write(&self, out: &mut String) {
        match self {
            Item::Json(node) => out.push_str(node.text()),
            Item::Null => out.push_str("null"),
            Item::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Item::Number(number) => out.push_str(&number.to_string()),
            Item::String(text) => put_string(text, out),
            Item::Datetime(datetime) => put_string(&datetime.to_string(), out),
        }
    }

    fn bytes(&self) -> usize {
        let owned = match self {
            Item::Json(node) => node.owned_bytes(),
            Item::Number(number) => number.heap_bytes(),
            _ => 0,
        };
        size_of::<Item<'_>>() + owned
    }
}

/// The items of an operand. Most operands have one item, which needs no allocation.
pub(super) struct Sequence<'e, 'a> {
    first: Option<Item<'a>>,
    rest: Vec<Item<'a>>,
    bytes: usize,
    /// The bytes of all sequences of the evaluation.
    held_bytes: &'e Cell<usize>,
}

impl<'e, 'a> Sequence<'e, 'a> {
    pub(super) fn new(held_bytes: &'e Cell<usize>) -> Self {
        Sequence { first: None, rest: Vec::new(), bytes: 0, held_bytes }
    }

    pub(super) fn push(&mut self, item: Item<'a>) -> Result<()> {
        let bytes = item.bytes();
        self.bytes += bytes;
        self.held_bytes.set(self.held_bytes.get() + bytes);
        if self.held_bytes.get() > HELD_BYTES_MAX {
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "jsonpath operand has too many items")
                .with_detail(format!("The operands of a path can take {HELD_BYTES_MAX} bytes.")));
        }
        match self.first {
            None => self.first = Some(item),
            Some(_) => self.rest.push(item),
        }
        Ok(())
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Item<'a>> {
        self.first.iter().chain(&self.rest)
    }

    /// The number that is the only item.
    pub(super) fn only_number(&self) -> Result<Option<Numeric>> {
        self.first.as_ref().filter(|_| self.rest.is_empty()).map_or(Ok(None), Item::number)
    }
}

impl Drop for Sequence<'_, '_> {
    fn drop(&mut self) {
        self.held_bytes.set(self.held_bytes.get() - self.bytes);
    }
}
