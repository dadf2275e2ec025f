//! Builds IN, LIKE and SIMILAR TO, with their operands brought to a common type.

use super::comparison::is_moment;
use crate::bind::build::{boxed, call, untyped};
use crate::bind::functions::resolve::undefined_function;
use crate::bind::functions::vectors;
use crate::bind::types::casts::{literal, without_text_label};
use crate::bind::types::typing::{Typing, wider};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{InList, Like, ScalarFunction};
use datafusion::logical_expr::utils::{conjunction, disjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::CastUse;
use quiver_functions::{exact, like_escape, one_zero, regex_operator, similar_to_escape};
use quiver_types::{is_float, is_number, is_text, without_modifier};

/// The longest chain of conditions. DataFusion walks a chain recursively, and finds the types of all its operands for each link.
const CHAIN_MAX: usize = 4;

/// Combines conditions into one, keeping their order.
pub(in crate::bind) fn in_turns(mut tests: Vec<Expr>, join: fn(Vec<Expr>) -> Option<Expr>) -> Option<Expr> {
    while tests.len() > CHAIN_MAX {
        tests = tests.chunks(CHAIN_MAX).filter_map(|some| join(some.to_vec())).collect();
    }
    join(tests)
}

/// Builds `IN` over a list. Numbers and points in time are split as in PostgreSQL: the constants get a common type with the
/// operand, like the items of one array, and each item that reads a column is compared separately.
pub(in crate::bind) fn in_list(list: InList, typing: &Typing<'_>) -> Result<Expr> {
    let own = typing.of(&list.expr)?;
    if matches!(own, SqlType::Bpchar(_)) {
        return within(padded_items(list, typing)?, typing);
    }
    if !is_number(&own) && !is_moment(&own) {
        return within(list, typing);
    }
    let InList { expr, list, negated } = list;
    let list = list.into_iter().map(|item| typing.settle(item)).collect::<Vec<_>>();
    let (columns, constants): (Vec<Expr>, Vec<Expr>) = list.into_iter().partition(Expr::any_column_refs);
    let mut tests = Vec::with_capacity(columns.len() + 1);
    if !constants.is_empty() {
        let list = if constants.len() > 1 { alike(constants, own, typing)? } else { constants };
        tests.push(within(InList { expr: expr.clone(), list, negated }, typing)?);
    }
    for item in columns {
        let (left, right, ..) = typing.pair((*expr).clone(), item, "=")?;
        let op = if negated { Operator::NotEq } else { Operator::Eq };
        tests.push(Expr::BinaryExpr(BinaryExpr::new(boxed(left), op, boxed(right))));
    }
    let all = if negated { in_turns(tests, conjunction) } else { in_turns(tests, disjunction) };
    Ok(all.unwrap_or_else(|| literal(ScalarValue::Boolean(Some(negated)), &SqlType::Bool)))
}

/// Converts several constants that are compared with a `char(n)` to `char`. A single constant would be compared as text.
fn padded_items(list: InList, typing: &Typing<'_>) -> Result<InList> {
    let items = list.list.into_iter().map(|item| typing.settle(item)).collect::<Vec<_>>();
    let several = items.iter().filter(|item| !item.any_column_refs()).count() > 1;
    let padded = |item: Expr| match is_text(&typing.of(&item)?) && several && !item.any_column_refs() {
        true => typing.cast(item, &SqlType::Bpchar(None)),
        false => Ok(item),
    };
    Ok(InList { list: items.into_iter().map(padded).collect::<Result<_>>()?, ..list })
}

/// Casts numbers, or points in time, to the widest type among them and `own`.
fn alike(items: Vec<Expr>, own: SqlType, typing: &Typing<'_>) -> Result<Vec<Expr>> {
    let types = typing.all_of(&items)?;
    let known = types.iter().filter(|ty| **ty != SqlType::Unknown);
    if !known.clone().all(if is_number(&own) { is_number } else { is_moment }) {
        return Ok(items);
    }
    let all = without_modifier(&known.cloned().fold(own, wider));
    let cast = |(item, ty): (Expr, &SqlType)| match ty {
        SqlType::Unknown => typing.adapt(item, &all),
        ty if without_modifier(ty) == all => Ok(item),
        _ => typing.cast(item, &all),
    };
    items.into_iter().zip(&types).map(cast).collect()
}

pub(in crate::bind) fn within(list: InList, typing: &Typing<'_>) -> Result<Expr> {
    let InList { expr, list, negated } = list;
    if let Some(list) = super::quantified::long_list(&expr, &list, negated, typing)? {
        return Ok(list);
    }
    if matches!(typing.of(&expr)?, SqlType::Vector(_) | SqlType::Halfvec(_)) {
        // Arrow's kernels cannot search a list for a value that is itself a list.
        let equal = |item| vectors::comparison(Operator::Eq, (*expr).clone(), typing.settle(item), typing);
        let tests = list.into_iter().map(equal).collect::<Result<Vec<_>>>()?;
        let any = any_of(tests);
        return Ok(if negated { Expr::Not(boxed(any)) } else { any });
    }
    // Items of different types may each need the operand in another form. There is one list for each form.
    let mut lists: Vec<(Expr, Vec<Expr>)> = Vec::new();
    for item in list {
        let (operand, item, ..) = typing.pair((*expr).clone(), item, "=")?;
        match lists.iter_mut().find(|(known, _)| *known == operand) {
            Some((_, items)) => items.push(item),
            None => lists.push((operand, vec![item])),
        }
    }
    let test = |(mut operand, mut items): (Expr, Vec<Expr>)| {
        // DataFusion looks floats up by their bits, and zero has two bit patterns.
        if is_float(&typing.of(&operand)?) && !items.iter().all(is_other_than_zero) {
            let one_zero = |value| Expr::ScalarFunction(one_zero(value));
            items = items.into_iter().map(one_zero).collect();
            operand = one_zero(operand);
        }
        Ok(Expr::InList(InList::new(boxed(operand), items, negated)))
    };
    let tests = lists.into_iter().map(test).collect::<Result<Vec<_>>>()?;
    let all = in_turns(tests, if negated { conjunction } else { disjunction });
    Ok(all.unwrap_or_else(|| literal(ScalarValue::Boolean(Some(negated)), &SqlType::Bool)))
}

fn is_other_than_zero(item: &Expr) -> bool {
    match item {
        Expr::Literal(ScalarValue::Float64(Some(value)), _) => *value != 0.0,
        Expr::Literal(ScalarValue::Float32(Some(value)), _) => *value != 0.0,
        _ => false,
    }
}

/// LIKE, of texts or of bytes. Without an `escape`, the backslash escapes.
pub(in crate::bind) fn like(like: Like, escape: Option<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    match !like.case_insensitive && typing.of(&like.expr)? == SqlType::Bytea {
        true => like_of_bytes(like, escape, typing),
        false => Ok(Expr::Like(like_pattern(like, escape, typing)?)),
    }
}

fn like_of_bytes(like: Like, escape: Option<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let named = |name: &str, args: Vec<Expr>| -> Result<Expr> {
        let func = exact(name).ok_or_else(|| Error::internal("a function of bytes is missing"))?;
        Ok(Expr::ScalarFunction(ScalarFunction { func, args }))
    };
    let mut pattern = typing.adapt(*like.pattern, &SqlType::Bytea)?;
    let ty = typing.of(&pattern)?;
    if ty != SqlType::Bytea {
        return Err(crate::bind::types::typing::no_operator("~~", &SqlType::Bytea, &ty));
    }
    if let Some(escape) = escape {
        pattern = named("bytea_like_escape", vec![pattern, escape_of_type(escape, &ty, typing)?])?;
    }
    let found = named("bytea_like", vec![*like.expr, pattern])?;
    Ok(if like.negated { Expr::Not(boxed(found)) } else { found })
}

fn like_pattern(like: Like, escape: Option<Expr>, typing: &Typing<'_>) -> Result<Like> {
    let text = |expr: Expr| -> Result<Expr> {
        let expr = typing.with_defined_cast(
            typing.adapt(expr, &SqlType::Text)?,
            &SqlType::Text,
            CastUse::Implicit,
        )?;
        let ty = typing.of(&expr)?;
        match is_text(&ty) {
            true => Ok(without_text_label(expr)),
            false => Err(crate::bind::types::typing::no_operator("~~", &ty, &SqlType::Text)),
        }
    };
    let (expr, pattern, ignores_case) = typing.pattern_operands(*like.expr, *like.pattern)?;
    let case_insensitive = like.case_insensitive || ignores_case;
    let (expr, pattern) = (text(expr)?, text(pattern)?);
    let ty = typing.of(&pattern)?;
    let mut pattern = without_text_label(typing.without_padding(pattern, ty)?.0);
    // DataFusion supports only the backslash as the escape character.
    if let Some(escape) = escape {
        pattern = call(like_escape(), vec![pattern, escape_of_type(escape, &SqlType::Text, typing)?]);
    }
    Ok(Like { expr: boxed(expr), pattern: boxed(pattern), case_insensitive, ..like })
}

fn escape_of_type(escape: Expr, ty: &SqlType, typing: &Typing<'_>) -> Result<Expr> {
    let escape = typing.adapt(escape, ty)?;
    match typing.of(&escape)? {
        own if own == *ty => Ok(escape),
        own if is_text(&own) && is_text(ty) => typing.cast(escape, ty),
        own => Err(undefined_function("like_escape", &[ty.clone(), own])),
    }
}

/// SIMILAR TO is a match of the whole text with the pattern as a regular expression.
pub(in crate::bind) fn similar_to(like: Like, escape: Option<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let (negated, like) = (like.negated, like_pattern(like, None, typing)?);
    let escape = escape_of_type(escape.unwrap_or_else(|| untyped("\\")), &SqlType::Text, typing)?;
    let pattern = call(similar_to_escape(), vec![*like.pattern, escape]);
    let symbol = if negated { "!~" } else { "~" };
    let symbol = if like.case_insensitive { super::patterns::ignoring_case(symbol) } else { symbol };
    Ok(call(regex_operator(symbol), vec![*like.expr, pattern]))
}

/// Whether any of some conditions holds.
pub(in crate::bind) fn any_of(tests: Vec<Expr>) -> Expr {
    in_turns(tests, disjunction).unwrap_or_else(|| literal(ScalarValue::Boolean(Some(false)), &SqlType::Bool))
}
