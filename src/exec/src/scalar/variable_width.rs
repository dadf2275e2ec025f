//! Evaluates native expressions of the types `text` and `numeric`. NULL and long values take the general path, which counts their memory.

use super::{Call, Input, Inputs, Kind, Native, Node, Variable, field_of};
use arrow::array::{Array, AsArray};
use datafusion::logical_expr::Operator;
use quiver_base::SqlType;
use quiver_base::numeric::{Numeric, Numerics, RESULT_SCALE_MAX};
use quiver_functions::json_member_text;
use std::borrow::Cow;

/// The longest text that the evaluator computes. Its memory is not counted.
pub const TEXT_BYTES_MAX: usize = 4 << 10;

impl Native {
    /// The value, cast to `text`.
    pub fn text<'a>(&'a self, inputs: &'a dyn Inputs) -> Option<Cow<'a, str>> {
        let text: Cow<'a, str> = match &self.node {
            _ if matches!(self.kind, Kind::Int2 | Kind::Int4 | Kind::Int8) => {
                self.integer(inputs)?.to_string().into()
            }
            _ if self.kind != Kind::Text => self.number(inputs)?.to_string().into(),
            Node::Text(text) => text.into(),
            Node::Call(Call::Text(call), arguments) => call(arguments, inputs)?.into(),
            Node::Member(variable, keys) => {
                json_member_text(document(variable, inputs)?, keys.iter().map(|key| key.text(inputs)))?
            }
            Node::Cast(value) => value.text(inputs)?,
            Node::Strict(Operator::StringConcat, both) => {
                [both[0].text(inputs)?, both[1].text(inputs)?].concat().into()
            }
            _ => match self.input(inputs)? {
                Input::Text(text) if !matches!(self.node, Node::Field(..)) => text.into(),
                input => {
                    let (array, row) = self.row(input).filter(|(array, row)| array.is_valid(*row))?;
                    array.as_string_opt::<i32>()?.value(row).into()
                }
            },
        };
        (text.len() <= TEXT_BYTES_MAX).then_some(text)
    }

    /// The value of an integer or `numeric` expression.
    pub fn number(&self, inputs: &dyn Inputs) -> Option<Numeric> {
        let Kind::Numeric(modifier) = self.kind else {
            return Some(self.integer(inputs)?.into());
        };
        let number = match &self.node {
            Node::Number(number) => number.clone(),
            Node::Cast(value) => {
                let number = match value.kind {
                    Kind::Text => value.text(inputs)?.parse().ok()?,
                    _ => value.number(inputs)?,
                };
                match modifier {
                    Some((precision, scale)) => number.constrained(precision, scale).ok()?,
                    None => number,
                }
            }
            Node::Strict(operator, both) => {
                let (left, right) = (both[0].number(inputs)?, both[1].number(inputs)?);
                match operator {
                    Operator::Plus => left.plus(&right),
                    Operator::Minus => left.minus(&right),
                    Operator::Multiply => left.multiplied(&right),
                    Operator::Divide => left.divided(&right).ok()?,
                    Operator::Modulo => left.remainder(&right).ok()?,
                    _ => return None,
                }
            }
            _ => match self.input(inputs)? {
                Input::Number(number) if !matches!(self.node, Node::Field(..)) => number.clone(),
                input => self.row(input).and_then(|(array, row)| Numerics::new(array).ok()?.get(row))?,
            },
        };
        matches!(number, Numeric::Small(_, ..=RESULT_SCALE_MAX)).then_some(number)
    }
}

/// The text of a JSON variable. A long document takes the general path, which remembers the places of its parts.
fn document<'a>(variable: &Variable, inputs: &'a dyn Inputs) -> Option<&'a str> {
    let (Variable::Whole(slot) | Variable::Field(slot, ..)) = variable;
    let Input::Array(own, array) = inputs.get(*slot)? else { return None };
    let documents = match variable {
        Variable::Whole(_) => matches!(**own, SqlType::Json | SqlType::Jsonb).then_some(array)?,
        Variable::Field(_, ty, at) => field_of(own, array, ty, *at)?,
    };
    documents.as_string_opt::<i32>()?.iter().next()?.filter(|text| text.len() <= TEXT_BYTES_MAX)
}
