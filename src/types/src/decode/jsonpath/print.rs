//! Prints a path in PostgreSQL's normalised form.
//!
//! There is one difference. PostgreSQL 16 can drop the parentheses of an operator that is followed by a step, and prints
//! `(@ + 1).abs() > 2` as `@ + 1.abs() > 2`. Here the text is the stored value, so these parentheses stay.

use super::{Comparison, Expr, Head, JsonPath, Method, Precedence, Predicate, Step};
use crate::decode::put_string;
use std::fmt;

impl fmt::Display for JsonPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::from(if self.strict { "strict " } else { "" });
        put_expr(&self.expr, Some(Precedence::Primary), &mut out);
        f.write_str(&out)
    }
}

/// Writes an operator, in parentheses unless it binds more tightly than the operator `around` it.
fn put_operator(
    own: Precedence,
    around: Option<Precedence>,
    out: &mut String,
    put: impl FnOnce(&mut String),
) {
    let is_enclosed = Some(own) <= around;
    out.push_str(if is_enclosed { "(" } else { "" });
    put(out);
    out.push_str(if is_enclosed { ")" } else { "" });
}

fn put_expr(expr: &Expr, around: Option<Precedence>, out: &mut String) {
    let needs_parentheses = matches!(
        expr.head,
        Head::Number(_) | Head::Plus(_) | Head::Minus(_) | Head::Arithmetic(..) | Head::Predicate(_)
    );
    if needs_parentheses && !expr.steps.is_empty() {
        out.push('(');
        put_head(&expr.head, None, out);
        out.push(')');
    } else {
        put_head(&expr.head, around, out);
    }
    for step in &expr.steps {
        put_step(step, out);
    }
}

fn put_head(head: &Head, around: Option<Precedence>, out: &mut String) {
    match head {
        Head::Root => out.push('$'),
        Head::Current => out.push('@'),
        Head::Last => out.push_str("last"),
        Head::Variable(name) => {
            out.push('$');
            put_string(name, out);
        }
        Head::Null => out.push_str("null"),
        Head::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Head::Number(number) => out.push_str(&number.to_string()),
        Head::String(text) => put_string(text, out),
        Head::Plus(operand) | Head::Minus(operand) => put_operator(Precedence::Sign, around, out, |out| {
            out.push(if matches!(head, Head::Plus(_)) { '+' } else { '-' });
            put_expr(operand, Some(Precedence::Sign), out);
        }),
        Head::Arithmetic(left, operator, right) => {
            put_binary([left, right], operator.symbol(), operator.precedence(), around, out);
        }
        Head::Predicate(predicate) => put_predicate(predicate, around, out),
    }
}

fn put_binary(
    operands: [&Expr; 2],
    symbol: &str,
    own: Precedence,
    around: Option<Precedence>,
    out: &mut String,
) {
    put_operator(own, around, out, |out| {
        put_expr(operands[0], Some(own), out);
        out.extend([" ", symbol, " "]);
        put_expr(operands[1], Some(own), out);
    });
}

fn put_predicate(predicate: &Predicate, around: Option<Precedence>, out: &mut String) {
    match predicate {
        Predicate::And(operands) => put_chain(operands, " && ", Precedence::And, around, out),
        Predicate::Or(operands) => put_chain(operands, " || ", Precedence::Or, around, out),
        Predicate::Not(operand) => {
            out.push_str("!(");
            put_predicate(operand, None, out);
            out.push(')');
        }
        Predicate::IsUnknown(operand) => {
            out.push('(');
            put_predicate(operand, None, out);
            out.push_str(") is unknown");
        }
        Predicate::Exists(expr) => {
            out.push_str("exists (");
            put_expr(expr, None, out);
            out.push(')');
        }
        Predicate::Compare(left, operator, right) => {
            let symbol = match operator {
                Comparison::Equal => "==",
                Comparison::NotEqual => "!=",
                Comparison::Less => "<",
                Comparison::LessOrEqual => "<=",
                Comparison::Greater => ">",
                Comparison::GreaterOrEqual => ">=",
            };
            put_binary([left, right], symbol, Precedence::Comparison, around, out);
        }
        Predicate::StartsWith(text, prefix) => {
            put_binary([text, prefix], "starts with", Precedence::Comparison, around, out);
        }
        // PostgreSQL prints this operator as if it bound most tightly.
        Predicate::LikeRegex(text, regex) => put_operator(Precedence::Primary, around, out, |out| {
            put_expr(text, Some(Precedence::Primary), out);
            out.push_str(" like_regex ");
            put_string(&regex.pattern, out);
            if !regex.flags.is_empty() {
                out.push_str(" flag ");
                put_string(&regex.flags, out);
            }
        }),
    }
}

/// Writes `a && b && c` as `(a && b) && c`.
fn put_chain(
    operands: &[Predicate],
    symbol: &str,
    own: Precedence,
    around: Option<Precedence>,
    out: &mut String,
) {
    put_operator(own, around, out, |out| {
        out.push_str(&"(".repeat(operands.len().saturating_sub(2)));
        for (at, operand) in operands.iter().enumerate() {
            out.push_str(if at > 1 { ")" } else { "" });
            out.push_str(if at > 0 { symbol } else { "" });
            put_predicate(operand, Some(own), out);
        }
    });
}

fn put_step(step: &Step, out: &mut String) {
    let level = |level: u32| if level == Step::LAST_LEVEL { "last".to_owned() } else { level.to_string() };
    match step {
        Step::Key(key) => {
            out.push('.');
            put_string(key, out);
        }
        Step::AnyKey => out.push_str(".*"),
        Step::AnyElement => out.push_str("[*]"),
        Step::Elements(subscripts) => {
            for (at, subscript) in subscripts.iter().enumerate() {
                out.push(if at == 0 { '[' } else { ',' });
                put_expr(&subscript.from, None, out);
                if let Some(to) = &subscript.to {
                    out.push_str(" to ");
                    put_expr(to, None, out);
                }
            }
            out.push(']');
        }
        Step::Descendants { first: 0, last: Step::LAST_LEVEL } => out.push_str(".**"),
        Step::Descendants { first, last } if first == last => out.extend([".**{", &level(*first), "}"]),
        Step::Descendants { first, last } => out.extend([".**{", &level(*first), " to ", &level(*last), "}"]),
        Step::Filter(predicate) => {
            out.push_str("?(");
            put_predicate(predicate, None, out);
            out.push(')');
        }
        Step::Method(method) => {
            out.extend([".", method.name(), "("]);
            if let Method::Datetime(Some(template)) = method {
                put_string(template, out);
            }
            out.push(')');
        }
    }
}
