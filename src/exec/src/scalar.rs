//! Evaluates an expression for single values, without an Arrow array for each of them. PL/pgSQL and statements over one row use this
//! evaluator, because a call of a function over a batch takes many times as long as an addition.
//!
//! These expressions raise no errors, and their only effect is to draw random numbers. Where the result is not obvious, as on an overflow,
//! evaluation gives up, and DataFusion computes the value or reports the error.

mod calls;
mod from_logical;
pub(crate) mod one_row;
mod variable_width;

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float64Type, Int16Type, Int32Type, Int64Type};
use calls::Call;
pub use calls::NATIVE_FUNCTIONS;
use datafusion::logical_expr::Operator;
pub use from_logical::Variable;
use quiver_base::SqlType;
use quiver_base::numeric::Numeric;
use std::sync::Arc;
pub use variable_width::TEXT_BYTES_MAX;

/// A SQL type that has native values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)] // the names of the types
pub enum Kind {
    Bool,
    Int2,
    Int4,
    Int8,
    Float8,
    Numeric(Option<(u16, i16)>),
    Text,
}

impl Kind {
    /// The kind of a type, if it has one.
    #[inline]
    pub fn of(ty: &SqlType) -> Option<Kind> {
        Some(match ty {
            SqlType::Bool => Kind::Bool,
            SqlType::Int2 => Kind::Int2,
            SqlType::Int4 => Kind::Int4,
            SqlType::Int8 => Kind::Int8,
            SqlType::Float8 => Kind::Float8,
            SqlType::Numeric(modifier) => Kind::Numeric(*modifier),
            SqlType::Text => Kind::Text,
            _ => return None,
        })
    }
}

/// A native value of a type with a fixed width.
#[derive(Clone, Copy, Debug, PartialEq)]
#[allow(missing_docs)] // the names of the types
pub enum Scalar {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
}

impl Scalar {
    fn of(array: &dyn Array, row: usize) -> Option<Scalar> {
        Some(match array.data_type() {
            _ if array.is_null(row) => Scalar::Null,
            DataType::Boolean => Scalar::Bool(array.as_boolean().value(row)),
            DataType::Int16 => Scalar::Int(array.as_primitive::<Int16Type>().value(row).into()),
            DataType::Int32 => Scalar::Int(array.as_primitive::<Int32Type>().value(row).into()),
            DataType::Int64 => Scalar::Int(array.as_primitive::<Int64Type>().value(row)),
            DataType::Float64 => Scalar::Float(array.as_primitive::<Float64Type>().value(row)),
            _ => return None,
        })
    }

    /// The value of a text in its usual spelling.
    fn parsed(text: &str, kind: Kind) -> Option<Scalar> {
        match kind {
            Kind::Bool => text.parse().ok().map(Scalar::Bool),
            Kind::Int2 | Kind::Int4 | Kind::Int8 => Scalar::Int(text.parse().ok()?).cast(kind),
            Kind::Float8 => text.parse().ok().filter(|it: &f64| it.is_normal()).map(Scalar::Float),
            Kind::Numeric(_) | Kind::Text => None,
        }
    }

    /// Converts the value to another kind. Returns `None` if it is out of range, or needs the general cast.
    #[inline]
    pub fn cast(self, to: Kind) -> Option<Scalar> {
        match (self, to) {
            (Scalar::Int(it), Kind::Int2) => i16::try_from(it).ok().map(|_| self),
            (Scalar::Int(it), Kind::Int4) => i32::try_from(it).ok().map(|_| self),
            (Scalar::Int(it), Kind::Float8) => Some(Scalar::Float(it as f64)),
            // The bound keeps the conversion exact, and excludes NaN.
            (Scalar::Float(it), Kind::Int2 | Kind::Int4 | Kind::Int8) if it.abs() < 1e18 => {
                Scalar::Int(it.round_ties_even() as i64).cast(to)
            }
            (Scalar::Null, _)
            | (Scalar::Bool(_), Kind::Bool)
            | (Scalar::Int(_), Kind::Int8)
            | (Scalar::Float(_), Kind::Float8) => Some(self),
            _ => None,
        }
    }

    #[inline]
    fn apply(self, operator: Operator, other: Scalar) -> Option<Scalar> {
        let order = match (self, other) {
            (Scalar::Null, _) | (_, Scalar::Null) => return Some(Scalar::Null),
            (Scalar::Int(a), Scalar::Int(b)) => match operator {
                Operator::Plus => return a.checked_add(b).map(Scalar::Int),
                Operator::Minus => return a.checked_sub(b).map(Scalar::Int),
                Operator::Multiply => return a.checked_mul(b).map(Scalar::Int),
                Operator::Divide => return a.checked_div(b).map(Scalar::Int),
                Operator::Modulo => return a.checked_rem(b).map(Scalar::Int),
                _ => a.cmp(&b),
            },
            (Scalar::Float(a), Scalar::Float(b)) => {
                let normal = |result: f64| result.is_normal().then_some(Scalar::Float(result));
                match operator {
                    Operator::Plus => return normal(a + b),
                    Operator::Minus => return normal(a - b),
                    Operator::Multiply => return normal(a * b),
                    Operator::Divide => return normal(a / b),
                    _ => a.partial_cmp(&b)?,
                }
            }
            (Scalar::Bool(a), Scalar::Bool(b)) => a.cmp(&b),
            _ => return None,
        };
        Some(Scalar::Bool(match operator {
            Operator::Eq => order.is_eq(),
            Operator::NotEq => order.is_ne(),
            Operator::Lt => order.is_lt(),
            Operator::LtEq => order.is_le(),
            Operator::Gt => order.is_gt(),
            Operator::GtEq => order.is_ge(),
            _ => return None,
        }))
    }
}

/// The current value of a variable.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// A value within the range of its kind.
    Scalar(Kind, Scalar),
    /// A `numeric`.
    Number(&'a Numeric),
    /// A text.
    Text(&'a str),
    /// A value of any type, as an array of one row.
    Array(&'a Arc<SqlType>, &'a ArrayRef),
    /// A value of any type, as a row of an array.
    Item(&'a SqlType, &'a ArrayRef, usize),
}

/// The variables that an expression reads.
pub trait Inputs {
    /// The value of a variable, or `None` if it has none yet.
    fn get(&self, variable: usize) -> Option<Input<'_>>;

    /// The value of a variable that holds a native value of this kind. It is a shortcut for the common case of [`Self::get`].
    fn scalar(&self, _variable: usize, _kind: Kind) -> Option<Scalar> {
        None
    }

    /// The number of items, if the variable holds an array of one dimension.
    fn length(&self, _variable: usize) -> Option<usize> {
        None
    }

    /// The item of such an array at a position before its end.
    fn item(&self, _variable: usize, _at: usize) -> Option<Input<'_>> {
        None
    }

    /// Draws the next value of `random()`. If the evaluation then gives up, the general path must get the same numbers, because new ones
    /// would make the results for which it gives up less likely.
    fn random(&self) -> Option<f64> {
        None
    }
}

/// An expression over variables. It checks the types of the variables that it reads, and depends on nothing else.
#[derive(Clone, Debug)]
pub struct Native {
    /// The type of the result.
    pub kind: Kind,
    node: Node,
}

#[derive(Clone, Debug)]
enum Node {
    Constant(Scalar),
    Number(Numeric),
    Text(String),
    Variable(usize),
    /// The field at a position of a record variable that has this type.
    Field(usize, Arc<SqlType>, usize),
    /// The item of an array variable at a subscript.
    Item(usize, Box<Native>),
    /// The number of items of an array variable, and the result for an empty one.
    Length(usize, Scalar),
    /// The member of a JSON variable to which some keys lead, as text.
    Member(Variable, Vec<Native>),
    Cast(Box<Native>),
    /// An operator that gives NULL for a NULL operand.
    Strict(Operator, Box<[Native; 2]>),
    CompareTexts(Operator, Box<[Native; 2]>),
    /// AND or OR, with the value of an operand that decides the result.
    Logic(bool, Box<[Native; 2]>),
    IsNull(Box<Native>),
    Call(Call, Vec<Native>),
    /// Conditions with their results. If none is true, the result is NULL.
    Case(Vec<[Native; 2]>),
}

impl Native {
    /// The value of a variable or an item, or the record of a field.
    fn input<'a>(&self, inputs: &'a dyn Inputs) -> Option<Input<'a>> {
        match &self.node {
            Node::Variable(slot) | Node::Field(slot, ..) => inputs.get(*slot),
            Node::Item(slot, subscript) => {
                let (subscript, length) = (subscript.integer(inputs)?, inputs.length(*slot)?);
                match usize::try_from(i32::try_from(subscript).ok()?) {
                    Ok(subscript @ 1..) if subscript <= length => inputs.item(*slot, subscript - 1),
                    _ => Some(Input::Scalar(self.kind, Scalar::Null)),
                }
            }
            _ => None,
        }
    }

    /// The Arrow array and the row that have the value, if an input has no native content.
    fn row<'a>(&self, input: Input<'a>) -> Option<(&'a ArrayRef, usize)> {
        let (own, array, row) = match (&self.node, input) {
            (Node::Field(_, ty, at), Input::Array(own, array)) => {
                return Some((field_of(own, array, ty, *at)?, 0));
            }
            (_, Input::Array(own, array)) => (&**own, array, 0),
            (_, Input::Item(own, array, row)) => (own, array, row),
            _ => return None,
        };
        match (Kind::of(own)?, self.kind) {
            (Kind::Numeric(_), Kind::Numeric(None)) => Some((array, row)),
            (own, wanted) => (own == wanted).then_some((array, row)),
        }
    }

    /// The value of an expression of a type with a fixed width.
    pub fn evaluate(&self, inputs: &dyn Inputs) -> Option<Scalar> {
        match &self.node {
            Node::Constant(value) => Some(*value),
            Node::Variable(slot) if let Some(value) = inputs.scalar(*slot, self.kind) => Some(value),
            Node::Variable(_) | Node::Item(..) => match self.input(inputs)? {
                Input::Scalar(kind, value) if kind == self.kind => Some(value),
                input => self.row(input).and_then(|(array, row)| Scalar::of(array, row)),
            },
            Node::Field(..) => Scalar::of(self.row(self.input(inputs)?)?.0, 0)?.cast(self.kind),
            Node::Length(slot, empty) => match inputs.length(*slot)? {
                0 => Some(*empty),
                length => Scalar::Int(length.try_into().ok()?).cast(self.kind),
            },
            Node::Number(_) | Node::Text(_) | Node::Member(..) | Node::Call(Call::Text(_), _) => None,
            Node::Call(Call::Scalar(call), arguments) => call(arguments, inputs)?.cast(self.kind),
            Node::CompareTexts(operator, both) => {
                let order = both[0].text(inputs)?.cmp(&both[1].text(inputs)?);
                Scalar::Int(order as i64).apply(*operator, Scalar::Int(0))
            }
            Node::Cast(value) if value.kind == Kind::Text && self.kind != Kind::Text => {
                Scalar::parsed(&value.text(inputs)?, self.kind)
            }
            Node::Cast(value) => value.evaluate(inputs)?.cast(self.kind),
            Node::Strict(operator, both) => {
                both[0].evaluate(inputs)?.apply(*operator, both[1].evaluate(inputs)?)?.cast(self.kind)
            }
            Node::Logic(decisive, both) => {
                let (decisive, left) = (Scalar::Bool(*decisive), both[0].evaluate(inputs)?);
                if left == decisive {
                    return Some(left);
                }
                let right = both[1].evaluate(inputs)?;
                Some(if left == Scalar::Null && right != decisive { left } else { right })
            }
            Node::IsNull(value) if matches!(value.node, Node::Member(..)) => {
                value.text(inputs).map(|_| Scalar::Bool(false))
            }
            Node::IsNull(value) => Some(Scalar::Bool(value.evaluate(inputs)? == Scalar::Null)),
            Node::Case(branches) => {
                for [condition, value] in branches {
                    if condition.evaluate(inputs)? == Scalar::Bool(true) {
                        return value.evaluate(inputs)?.cast(self.kind);
                    }
                }
                Some(Scalar::Null)
            }
        }
    }
}

/// A field of a record of the type `own`, unless the record is NULL or the expression was translated for another type.
fn field_of<'a>(
    own: &Arc<SqlType>,
    record: &'a ArrayRef,
    expected: &Arc<SqlType>,
    at: usize,
) -> Option<&'a ArrayRef> {
    ((Arc::ptr_eq(own, expected) || own == expected) && record.is_valid(0))
        .then(|| record.as_struct().column(at))
}

/// The operator that an arithmetic function with this symbol computes.
fn arithmetic(symbol: &str) -> Option<Operator> {
    Some(match symbol {
        "+" => Operator::Plus,
        "-" => Operator::Minus,
        "*" => Operator::Multiply,
        "/" => Operator::Divide,
        "%" => Operator::Modulo,
        _ => return None,
    })
}
