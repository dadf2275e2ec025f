//! Evaluates native expressions of the types `text` and `numeric`. NULL and long values take the general path, which counts their memory.

use super::{Call, Cell, Kind, Native, Node};
use crate::routines::frame::UNCOUNTED_BYTES;
use arrow::array::AsArray;
use datafusion::logical_expr::Operator;
use quiver_base::numeric::{Numeric, Numerics, RESULT_SCALE_MAX};
use std::borrow::Cow;

impl Native {
    /// The value, cast to `text`.
    pub(super) fn text<'a>(&'a self, cells: &'a [Cell]) -> Option<Cow<'a, str>> {
        let text: Cow<'a, str> = match &self.node {
            _ if matches!(self.kind, Kind::Int2 | Kind::Int4 | Kind::Int8) => {
                self.integer(cells)?.to_string().into()
            }
            _ if self.kind != Kind::Text => self.number(cells)?.to_string().into(),
            Node::Text(text) => text.into(),
            Node::Variable(slot) if let Cell::Text(text) = &cells[*slot] => text.into(),
            Node::Call(Call::Text(call), arguments) => call(arguments, cells)?.into(),
            Node::Cast(value) => value.text(cells)?,
            Node::Strict(Operator::StringConcat, both) => {
                [both[0].text(cells)?, both[1].text(cells)?].concat().into()
            }
            _ => self.array(cells)?.as_string_opt::<i32>()?.iter().next()??.into(),
        };
        (text.len() <= UNCOUNTED_BYTES).then_some(text)
    }

    /// The value of an integer or `numeric` expression.
    pub(super) fn number(&self, cells: &[Cell]) -> Option<Numeric> {
        let Kind::Numeric(modifier) = self.kind else {
            return Some(self.integer(cells)?.into());
        };
        let number = match &self.node {
            Node::Number(number) => number.clone(),
            Node::Variable(slot) if let Cell::Numeric(_, number) = &cells[*slot] => number.clone(),
            Node::Cast(value) => match modifier {
                Some((precision, scale)) => value.number(cells)?.constrained(precision, scale).ok()?,
                None => value.number(cells)?,
            },
            Node::Strict(operator, both) => {
                let (left, right) = (both[0].number(cells)?, both[1].number(cells)?);
                match operator {
                    Operator::Plus => left.plus(&right),
                    Operator::Minus => left.minus(&right),
                    Operator::Multiply => left.multiplied(&right),
                    Operator::Divide => left.divided(&right).ok()?,
                    Operator::Modulo => left.remainder(&right).ok()?,
                    _ => return None,
                }
            }
            _ => Numerics::new(self.array(cells)?).ok()?.get(0)?,
        };
        matches!(number, Numeric::Small(_, ..=RESULT_SCALE_MAX)).then_some(number)
    }
}
