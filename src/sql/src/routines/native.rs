//! Evaluates arithmetic, comparisons and logic over native scalars, without an Arrow array for each value.
//!
//! These expressions have no effects and raise no errors. Where the result is not obvious, as on an overflow, evaluation gives up, and
//! the general path computes the value or reports the error.

mod calls;
mod variable_width;

use super::value::Value;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int16Array, Int32Array, Int64Array,
};
use arrow::datatypes::{DataType, Float64Type, Int16Type, Int32Type, Int64Type};
use calls::Call;
pub(super) use calls::NATIVE_FUNCTIONS;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator};
use quiver_analyzer::bind::param_index;
use quiver_analyzer::context::VariableUse;
use quiver_base::SqlType;
use quiver_base::numeric::{Numeric, NumericBuilder, Numerics};
use quiver_functions::{PgCast, is_typed_as, operator_of};
use quiver_parser::plpgsql::Slot;
use std::sync::{Arc, LazyLock};

/// A SQL type that has native values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Int2,
    Int4,
    Int8,
    Float8,
    Numeric(Option<(u16, i16)>),
    Text,
}

impl Kind {
    pub(super) fn of(ty: &SqlType) -> Option<Kind> {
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

    /// The type without its modifier.
    fn ty(self) -> &'static Arc<SqlType> {
        use SqlType::{Bool, Float8, Int2, Int4, Int8, Numeric, Text};
        static TYPES: LazyLock<[Arc<SqlType>; 7]> =
            LazyLock::new(|| [Bool, Int2, Int4, Int8, Float8, Numeric(None), Text].map(Arc::new));
        &TYPES[match self {
            Kind::Bool => 0,
            Kind::Int2 => 1,
            Kind::Int4 => 2,
            Kind::Int8 => 3,
            Kind::Float8 => 4,
            Kind::Numeric(_) => 5,
            Kind::Text => 6,
        }]
    }
}

/// A native value of a type with a fixed width.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Scalar {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
}

impl Scalar {
    fn of(array: &dyn Array) -> Option<Scalar> {
        Some(match array.data_type() {
            _ if array.is_null(0) => Scalar::Null,
            DataType::Boolean => Scalar::Bool(array.as_boolean().value(0)),
            DataType::Int16 => Scalar::Int(array.as_primitive::<Int16Type>().value(0).into()),
            DataType::Int32 => Scalar::Int(array.as_primitive::<Int32Type>().value(0).into()),
            DataType::Int64 => Scalar::Int(array.as_primitive::<Int64Type>().value(0)),
            DataType::Float64 => Scalar::Float(array.as_primitive::<Float64Type>().value(0)),
            _ => return None,
        })
    }

    /// The value as another kind. `None` if it is out of range, or needs a real cast.
    pub(super) fn cast(self, to: Kind) -> Option<Scalar> {
        match (self, to) {
            (Scalar::Int(it), Kind::Int2) => i16::try_from(it).ok().map(|_| self),
            (Scalar::Int(it), Kind::Int4) => i32::try_from(it).ok().map(|_| self),
            (Scalar::Int(it), Kind::Float8) => Some(Scalar::Float(it as f64)),
            (Scalar::Null, _)
            | (Scalar::Bool(_), Kind::Bool)
            | (Scalar::Int(_), Kind::Int8)
            | (Scalar::Float(_), Kind::Float8) => Some(self),
            _ => None,
        }
    }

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

/// The content of a variable.
#[derive(Clone, Debug)]
pub(super) enum Cell {
    /// A `record` before its first assignment.
    Unassigned,
    Array(Value),
    /// A value within the range of its kind.
    Native(Kind, Scalar),
    /// A number within the range of its type.
    Numeric(Arc<SqlType>, Numeric),
    Text(String),
}

impl Cell {
    pub(super) fn ty(&self) -> Option<&Arc<SqlType>> {
        match self {
            Cell::Unassigned => None,
            Cell::Array(value) => Some(&value.ty),
            Cell::Native(kind, _) => Some(kind.ty()),
            Cell::Numeric(ty, _) => Some(ty),
            Cell::Text(_) => Some(Kind::Text.ty()),
        }
    }

    pub(super) fn value(&self) -> Option<Value> {
        let (kind, scalar) = match self {
            Cell::Unassigned => return None,
            Cell::Array(value) => return Some(value.clone()),
            Cell::Native(kind, scalar) => (*kind, *scalar),
            Cell::Text(text) => return Some(Value::text(Some(text))),
            Cell::Numeric(ty, number) => {
                let mut array = NumericBuilder::new(ty, 1);
                array.push(number).ok()?;
                return Some(Value { ty: ty.clone(), array: array.finish() });
            }
        };
        let array: ArrayRef = match (scalar, kind) {
            (Scalar::Null, _) => return Some(Value::null(kind.ty())),
            (Scalar::Bool(it), _) => Arc::new(BooleanArray::from(vec![it])),
            (Scalar::Int(it), Kind::Int2) => Arc::new(Int16Array::from_value(it as i16, 1)),
            (Scalar::Int(it), Kind::Int4) => Arc::new(Int32Array::from_value(it as i32, 1)),
            (Scalar::Int(it), _) => Arc::new(Int64Array::from_value(it, 1)),
            (Scalar::Float(it), _) => Arc::new(Float64Array::from_value(it, 1)),
        };
        Some(Value { ty: kind.ty().clone(), array })
    }
}

/// An expression over the variables of a call. It checks the types of the variables that it reads, and depends on nothing else.
#[derive(Clone, Debug)]
pub(super) struct Native {
    pub kind: Kind,
    node: Node,
}

#[derive(Clone, Debug)]
enum Node {
    Constant(Scalar),
    Number(Numeric),
    Text(String),
    Variable(Slot),
    /// The field at a position of a record variable that has this type.
    Field(Slot, Arc<SqlType>, usize),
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
    /// Translates an analysed expression whose parameters stand for the variables in `used`.
    pub(super) fn of(expr: &Expr, used: &[VariableUse], cells: &[Cell]) -> Option<Native> {
        let of = |expr: &Expr| Native::of(expr, used, cells);
        let pair = |left: &Expr, right: &Expr| Some(Box::new([of(left)?, of(right)?]));
        let boolean = |node: Node| Native { kind: Kind::Bool, node };
        let truth = |value: bool| boolean(Node::Constant(Scalar::Bool(value)));
        let not = |value: Native| Node::Strict(Operator::Eq, Box::new([value, truth(false)]));
        let kind_of = |expr: &Expr| Kind::of(&SqlType::of_field(&expr.to_field(&DFSchema::empty()).ok()?.1)?);
        let kind = kind_of(expr)?;
        let node = match expr {
            Expr::Alias(alias) => return of(&alias.expr),
            Expr::Literal(value, _) => match (kind, value.to_array().ok()?) {
                (Kind::Numeric(_), array) => Node::Number(Numerics::new(&array).ok()?.get(0)?),
                (Kind::Text, _) => Node::Text(value.try_as_str()??.to_owned()),
                (_, array) => Node::Constant(Scalar::of(&array)?),
            },
            Expr::Placeholder(it) => match *used.get(param_index(&it.id)?)? {
                VariableUse { slot, field: None } => Node::Variable(slot),
                VariableUse { slot, field: Some(at) } => Node::Field(slot, cells[slot].ty()?.clone(), at),
            },
            Expr::Cast(cast) => Node::Cast(Box::new(of(&cast.expr)?)),
            Expr::Not(value) => not(of(value)?),
            Expr::IsNull(value) => Node::IsNull(Box::new(of(value)?)),
            Expr::IsNotNull(value) => not(boolean(Node::IsNull(Box::new(of(value)?)))),
            Expr::BinaryExpr(it) => match it.op {
                Operator::And | Operator::Or => {
                    Node::Logic(it.op == Operator::Or, pair(&it.left, &it.right)?)
                }
                Operator::Eq
                | Operator::NotEq
                | Operator::Lt
                | Operator::LtEq
                | Operator::Gt
                | Operator::GtEq => match kind_of(&it.left)? {
                    // The analyser has replaced these operands by sort keys, which are not numbers.
                    Kind::Numeric(_) => return None,
                    Kind::Text => Node::CompareTexts(it.op, pair(&it.left, &it.right)?),
                    _ => Node::Strict(it.op, pair(&it.left, &it.right)?),
                },
                Operator::StringConcat => Node::Strict(it.op, pair(&it.left, &it.right)?),
                _ => return None,
            },
            Expr::Case(case) if case.expr.is_none() => {
                let branches = case.when_then_expr.iter().map(|(when, then)| Some([of(when)?, of(then)?]));
                let last = case.else_expr.iter().map(|value| Some([truth(true), of(value)?]));
                Node::Case(branches.chain(last).collect::<Option<_>>()?)
            }
            Expr::ScalarFunction(call) => match call.args.as_slice() {
                [value] if call.func.inner().is::<PgCast>() || is_typed_as(&call.func) => {
                    Node::Cast(Box::new(of(value)?))
                }
                // The analyser wraps the operands of a comparison in this, so that -0 equals 0. Here it does anyway.
                [value] if call.func.name() == "one_zero" => return of(value),
                [left, right] if let Some(operator) = operator_of(&call.func) => {
                    let widened = |it: Native| match kind {
                        Kind::Float8 if it.kind != kind => Native { kind, node: Node::Cast(Box::new(it)) },
                        _ => it,
                    };
                    Node::Strict(arithmetic(operator)?, Box::new([of(left)?, of(right)?].map(widened)))
                }
                arguments => {
                    let arguments: Vec<Native> = arguments.iter().map(of).collect::<Option<_>>()?;
                    Node::Call(Call::of(call.func.name(), &arguments)?, arguments)
                }
            },
            _ => return None,
        };
        Some(Native { kind, node })
    }

    /// The value as the content of a variable of some kind, unless it takes the general path to compute it.
    #[inline]
    pub(super) fn cell(&self, cells: &[Cell], to: Kind) -> Option<Cell> {
        Some(match to {
            Kind::Text => Cell::Text(self.text(cells)?.into_owned()),
            Kind::Numeric(None) => Cell::Numeric(to.ty().clone(), self.number(cells)?),
            Kind::Numeric(modifier @ Some((precision, scale))) => Cell::Numeric(
                Arc::new(SqlType::Numeric(modifier)),
                self.number(cells)?.constrained(precision, scale).ok()?,
            ),
            _ => Cell::Native(to, self.evaluate(cells)?.cast(to)?),
        })
    }

    /// The array of a variable or a field that has no native content.
    fn array<'a>(&self, cells: &'a [Cell]) -> Option<&'a ArrayRef> {
        let (Node::Variable(slot) | Node::Field(slot, ..)) = &self.node else { return None };
        let Cell::Array(value) = &cells[*slot] else { return None };
        match &self.node {
            Node::Field(_, ty, at) => ((Arc::ptr_eq(&value.ty, ty) || value.ty == *ty) && !value.is_null())
                .then(|| value.array.as_struct().column(*at)),
            _ => match (Kind::of(&value.ty)?, self.kind) {
                (Kind::Numeric(_), Kind::Numeric(None)) => Some(&value.array),
                (own, wanted) => (own == wanted).then_some(&value.array),
            },
        }
    }

    /// The value of an expression of a type with a fixed width.
    pub(super) fn evaluate(&self, cells: &[Cell]) -> Option<Scalar> {
        match &self.node {
            Node::Constant(value) => Some(*value),
            Node::Variable(slot) => match &cells[*slot] {
                Cell::Native(kind, value) if *kind == self.kind => Some(*value),
                _ => Scalar::of(self.array(cells)?),
            },
            Node::Field(..) => Scalar::of(self.array(cells)?)?.cast(self.kind),
            Node::Number(_) | Node::Text(_) | Node::Call(Call::Text(_), _) => None,
            Node::Call(Call::Scalar(call), arguments) => call(arguments, cells)?.cast(self.kind),
            Node::CompareTexts(operator, both) => {
                let order = both[0].text(cells)?.cmp(&both[1].text(cells)?);
                Scalar::Int(order as i64).apply(*operator, Scalar::Int(0))
            }
            Node::Cast(value) => value.evaluate(cells)?.cast(self.kind),
            Node::Strict(operator, both) => {
                both[0].evaluate(cells)?.apply(*operator, both[1].evaluate(cells)?)?.cast(self.kind)
            }
            Node::Logic(decisive, both) => {
                let (decisive, left) = (Scalar::Bool(*decisive), both[0].evaluate(cells)?);
                if left == decisive {
                    return Some(left);
                }
                let right = both[1].evaluate(cells)?;
                Some(if left == Scalar::Null && right != decisive { left } else { right })
            }
            Node::IsNull(value) => Some(Scalar::Bool(value.evaluate(cells)? == Scalar::Null)),
            Node::Case(branches) => {
                for [condition, value] in branches {
                    if condition.evaluate(cells)? == Scalar::Bool(true) {
                        return value.evaluate(cells)?.cast(self.kind);
                    }
                }
                Some(Scalar::Null)
            }
        }
    }
}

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
