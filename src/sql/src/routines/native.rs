//! Evaluates arithmetic, comparisons and logic over native scalars, without an Arrow array for each value.
//!
//! These expressions have no effects and raise no errors. Where the result is not obvious, as on an overflow, evaluation gives up, and
//! the general path computes the value or reports the error.

use super::value::Value;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int16Array, Int32Array, Int64Array,
};
use arrow::datatypes::{DataType, Float64Type, Int16Type, Int32Type, Int64Type};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator};
use quiver_analyzer::bind::param_index;
use quiver_analyzer::context::VariableUse;
use quiver_base::SqlType;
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
}

impl Kind {
    pub(super) fn of(ty: &SqlType) -> Option<Kind> {
        Some(match ty {
            SqlType::Bool => Kind::Bool,
            SqlType::Int2 => Kind::Int2,
            SqlType::Int4 => Kind::Int4,
            SqlType::Int8 => Kind::Int8,
            SqlType::Float8 => Kind::Float8,
            _ => return None,
        })
    }

    fn ty(self) -> &'static Arc<SqlType> {
        use SqlType::{Bool, Float8, Int2, Int4, Int8};
        static TYPES: LazyLock<[Arc<SqlType>; 5]> =
            LazyLock::new(|| [Bool, Int2, Int4, Int8, Float8].map(Arc::new));
        &TYPES[self as usize]
    }
}

/// A native value.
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
}

impl Cell {
    pub(super) fn ty(&self) -> Option<&Arc<SqlType>> {
        match self {
            Cell::Unassigned => None,
            Cell::Array(value) => Some(&value.ty),
            Cell::Native(kind, _) => Some(kind.ty()),
        }
    }

    pub(super) fn value(&self) -> Option<Value> {
        let (kind, scalar) = match self {
            Cell::Unassigned => return None,
            Cell::Array(value) => return Some(value.clone()),
            Cell::Native(kind, scalar) => (*kind, *scalar),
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
    Variable(Slot),
    /// The field at a position of a record variable that has this type.
    Field(Slot, Arc<SqlType>, usize),
    Cast(Box<Native>),
    /// An operator that gives NULL for a NULL operand.
    Strict(Operator, Box<[Native; 2]>),
    /// AND or OR, with the value of an operand that decides the result.
    Logic(bool, Box<[Native; 2]>),
    IsNull(Box<Native>),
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
        let kind = Kind::of(&SqlType::of_field(&expr.to_field(&DFSchema::empty()).ok()?.1)?)?;
        let node = match expr {
            Expr::Alias(alias) => return of(&alias.expr),
            Expr::Literal(value, _) => Node::Constant(Scalar::of(&value.to_array().ok()?)?),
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
                | Operator::GtEq => Node::Strict(it.op, pair(&it.left, &it.right)?),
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
                [left, right] => {
                    let widened = |it: Native| match kind {
                        Kind::Float8 if it.kind != kind => Native { kind, node: Node::Cast(Box::new(it)) },
                        _ => it,
                    };
                    Node::Strict(
                        arithmetic(operator_of(&call.func)?)?,
                        Box::new([of(left)?, of(right)?].map(widened)),
                    )
                }
                _ => return None,
            },
            _ => return None,
        };
        Some(Native { kind, node })
    }

    /// The value, unless it takes the general path to compute it.
    pub(super) fn evaluate(&self, cells: &[Cell]) -> Option<Scalar> {
        match &self.node {
            Node::Constant(value) => Some(*value),
            Node::Variable(slot) => match &cells[*slot] {
                Cell::Native(kind, value) if *kind == self.kind => Some(*value),
                Cell::Array(value) if Kind::of(&value.ty) == Some(self.kind) => Scalar::of(&value.array),
                _ => None,
            },
            Node::Field(slot, ty, at) => match &cells[*slot] {
                Cell::Array(row) if (Arc::ptr_eq(&row.ty, ty) || row.ty == *ty) && !row.is_null() => {
                    Scalar::of(row.array.as_struct().column(*at))?.cast(self.kind)
                }
                _ => None,
            },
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
