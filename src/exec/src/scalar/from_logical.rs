//! Translates the logical expressions of routines for the scalar evaluator.

use super::{Call, Kind, Native, Node, Scalar, arithmetic};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, lit};
use quiver_base::SqlType;
use quiver_base::numeric::Numerics;
use quiver_functions::{PgCast, is_typed_as, operator_of};
use std::sync::Arc;

/// What a parameter of an expression stands for.
#[derive(Clone, Debug)]
pub enum Variable {
    /// The variable with this number.
    Whole(usize),
    /// A field of a record: the number of the variable, its type, and the position of the field.
    Field(usize, Arc<SqlType>, usize),
}

impl Native {
    /// Translates an analysed expression. `variable` says what the parameter with a given name, such as `$1`, stands for.
    pub fn of(expr: &Expr, variable: &dyn Fn(&str) -> Option<Variable>) -> Option<Native> {
        let of = |expr: &Expr| Native::of(expr, variable);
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
                (_, array) => Node::Constant(Scalar::of(&array, 0)?),
            },
            Expr::Placeholder(it) => match variable(&it.id)? {
                Variable::Whole(slot) => Node::Variable(slot),
                Variable::Field(slot, ty, at) => Node::Field(slot, ty, at),
            },
            // DataFusion's own cast of a float does not round.
            Expr::Cast(cast) if kind != Kind::Float8 && kind_of(&cast.expr)? == Kind::Float8 => return None,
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
            Expr::Case(case) if case.expr.as_deref().is_none_or(|operand| *operand == lit(true)) => {
                let branches = case.when_then_expr.iter().map(|(when, then)| Some([of(when)?, of(then)?]));
                let last = case.else_expr.iter().map(|value| Some([truth(true), of(value)?]));
                Node::Case(branches.chain(last).collect::<Option<_>>()?)
            }
            Expr::ScalarFunction(call) => match call.args.as_slice() {
                [value] if call.func.inner().is::<PgCast>() || is_typed_as(&call.func) => {
                    Node::Cast(Box::new(of(value)?))
                }
                // The analyser wraps the operands of a comparison in this call, so that -0 equals 0. That already holds here.
                [value] if call.func.name() == "one_zero" => return of(value),
                [_, _] if call.func.name() == "json_get_text" => member(expr, variable)?,
                [left, right] if let Some(operator) = operator_of(&call.func) => {
                    let widened = |it: Native| match kind {
                        Kind::Float8 if it.kind != kind => Native { kind, node: Node::Cast(Box::new(it)) },
                        _ => it,
                    };
                    Node::Strict(arithmetic(operator)?, Box::new([of(left)?, of(right)?].map(widened)))
                }
                [Expr::Placeholder(array), rest @ ..]
                    if let "array_subscript" | "array_length" | "array_upper" | "cardinality" =
                        call.func.name() =>
                {
                    let Variable::Whole(slot) = variable(&array.id)? else { return None };
                    let is_one = |it: Native| matches!(it.node, Node::Constant(Scalar::Int(1)));
                    match (call.func.name(), rest) {
                        ("array_subscript", [subscript]) => Node::Item(slot, Box::new(of(subscript)?)),
                        ("cardinality", []) => Node::Length(slot, Scalar::Int(0)),
                        (_, [dimension]) if is_one(of(dimension)?) => Node::Length(slot, Scalar::Null),
                        _ => return None,
                    }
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
}

/// Translates `variable -> key … ->> key`, if all keys are texts.
fn member(mut expr: &Expr, variable: &dyn Fn(&str) -> Option<Variable>) -> Option<Node> {
    let mut keys = Vec::new();
    while let Expr::ScalarFunction(call) = expr
        && (keys.is_empty() || call.func.name() == "json_get")
        && let [document, key] = call.args.as_slice()
    {
        keys.insert(0, Native::of(key, variable).filter(|key| key.kind == Kind::Text)?);
        expr = document;
    }
    let Expr::Placeholder(document) = expr else { return None };
    Some(Node::Member(variable(&document.id)?, keys))
}
