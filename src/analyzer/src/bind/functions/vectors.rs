//! Calls of functions, aggregates and operators of vectors and bit strings, and how their values are compared and sorted.

use crate::bind::build::{calls_only_stable, contains, has_subquery, one_row, project, subquery};
use crate::bind::functions::resolve::{ambiguous_function, argument, no_function};
use crate::bind::types::casts::{cast_expr, labelled};
use crate::bind::types::typing::{Typing, no_operator};
use arrow::datatypes::DataType;
use datafusion::logical_expr::expr::{Cast, ScalarFunction, Sort};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, ScalarUDF};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::extension_function;
use quiver_functions::pgvector::Distance;
use quiver_types::catalog::{
    Choice, Reach, Signature, can_coerce, chosen_function, chosen_operator, function_behind,
};
use quiver_types::oids::{type_of_oid, type_oid};
use quiver_types::{CastContext, CastStyle, is_vector_like, without_modifier};
use std::sync::Arc;

/// Whether PostgreSQL has an implicit cast between two types.
fn is_implicit(from: &SqlType, to: &SqlType) -> bool {
    can_coerce(type_oid(from), type_oid(to), Reach::Implicit)
}

/// Resolves an operator on vectors or bit strings. For any other operator, the operands are handed back.
pub(in crate::bind) fn operator_call(
    symbol: &str,
    left: Expr,
    right: Expr,
    typing: &Typing<'_>,
) -> Result<std::result::Result<Expr, (Expr, Expr)>> {
    let types = [without_modifier(&typing.of(&left)?), without_modifier(&typing.of(&right)?)];
    let Some(Choice::One(Signature { args, .. })) = chosen_operator(symbol, &types.each_ref().map(type_oid))
    else {
        return Ok(Err((left, right)));
    };
    let Some(function) = function_behind(symbol, &args).and_then(extension_function) else {
        return Ok(Err((left, right)));
    };
    let operands = [left, right].into_iter().zip(&types).zip(args.into_iter().filter_map(type_of_oid));
    let operands = operands.map(|((operand, from), to)| argument(operand, from, &to, typing));
    let operands = operands.collect::<Result<Vec<_>>>()?;
    super::resolve::strict(called(function, operands)?, None, typing).map(Ok)
}

/// The type in which two values of these types are compared; `None` if they cannot be.
fn common_type(a: &SqlType, b: &SqlType) -> Option<SqlType> {
    match chosen_operator("=", &[type_oid(a), type_oid(b)]) {
        Some(Choice::One(signature)) => type_of_oid(*signature.args.first()?).filter(is_vector_like),
        _ => None,
    }
}

pub(in crate::bind) fn call(name: &str, args: Vec<Expr>) -> Result<Expr> {
    let function =
        extension_function(name).ok_or_else(|| Error::unsupported(format!("the function {name}")))?;
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(function, args)))
}

/// A call of one of the extension's functions.
pub(super) fn called(function: Arc<ScalarUDF>, args: Vec<Expr>) -> Result<Expr> {
    let args = if function.inner().is::<Distance>() { with_query_computed_once(args)? } else { args };
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(function, args)))
}

/// Refuses an aggregate that does not take a vector or a bit string.
pub(in crate::bind) fn check_aggregate(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<()> {
    if !matches!(name, "avg" | "sum" | "min" | "max" | "bit_and" | "bit_or" | "bit_xor") {
        return Ok(());
    }
    let types = args.iter().map(|arg| Ok(without_modifier(&typing.of(arg)?))).collect::<Result<Vec<_>>>()?;
    if matches!(name, "avg" | "sum") && types.contains(&SqlType::Unknown) {
        return Err(ambiguous_function(name, &types));
    }
    let takes = |ty: &SqlType| match ty {
        SqlType::Vector(_) | SqlType::Halfvec(_) => matches!(name, "avg" | "sum"),
        SqlType::Bit(_) | SqlType::Varbit(_) => name.starts_with("bit_"),
        ty => !is_vector_like(ty),
    };
    match types.iter().all(takes) {
        true => Ok(()),
        false => Err(no_function(name, &types)),
    }
}

/// Refuses an aggregate of types that PostgreSQL has none for.
pub(in crate::bind) fn check_signature(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<()> {
    // These aggregates take their arguments in a different order here than in PostgreSQL's catalog.
    if name.starts_with("percentile") || name == "count" {
        return Ok(());
    }
    let types = args.iter().map(|arg| Ok(without_modifier(&typing.of(arg)?))).collect::<Result<Vec<_>>>()?;
    let oids: Vec<u32> = types.iter().map(type_oid).collect();
    match chosen_function(name, &oids) {
        Some(Choice::None) => Err(no_function(name, &types)),
        Some(Choice::Ambiguous) => Err(ambiguous_function(name, &types)),
        Some(Choice::Undetermined(_)) if super::resolve::all_untyped(args, &types) => {
            Err(super::resolve::undetermined())
        }
        Some(Choice::One(_) | Choice::Undetermined(_)) | None => Ok(()),
    }
}

/// A comparison of two typed values of which one is a vector or a bit string.
pub(in crate::bind) fn comparison(
    op: Operator,
    left: Expr,
    right: Expr,
    typing: &Typing<'_>,
) -> Result<Expr> {
    let (a, b) = (typing.of(&left)?, typing.of(&right)?);
    let ty = match (&a, &b) {
        (SqlType::Unknown, other) | (other, SqlType::Unknown) => Some(without_modifier(other)),
        _ => common_type(&a, &b),
    };
    let ty = ty.ok_or_else(|| no_operator(&op.to_string(), &a, &b))?;
    let (left, right) = (argument(left, &a, &ty, typing)?, argument(right, &b, &ty, typing)?);
    let canonical = !matches!(ty, SqlType::Vector(_) | SqlType::Halfvec(_));
    if canonical && matches!(op, Operator::Eq | Operator::NotEq) {
        // Equal values have equal bytes, so this is a plain equality that joins and scans can use.
        return Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))));
    }
    let word = match op {
        Operator::Lt => "lt",
        Operator::LtEq => "le",
        Operator::Eq => "eq",
        Operator::NotEq => "ne",
        Operator::GtEq => "ge",
        _ => "gt",
    };
    let name = match ty {
        SqlType::Bit(_) | SqlType::Varbit(_) => format!("bit{word}"),
        ty => format!("{ty}_{word}"),
    };
    call(&name, vec![left, right])
}

/// Brings the values of one result column or one list to a common type, without modifiers if these differ.
pub(in crate::bind) fn alike(exprs: Vec<Expr>, typing: &Typing<'_>) -> Result<Vec<Expr>> {
    let types = typing.all_of(&exprs)?;
    let Some(first) = types.iter().find(|ty| is_vector_like(ty)) else { return Ok(exprs) };
    if types.iter().all(|ty| ty == first) {
        return Ok(exprs);
    }
    let mut target = without_modifier(first);
    for ty in types.iter().filter(|ty| **ty != SqlType::Unknown) {
        let ty = without_modifier(ty);
        if is_implicit(&target, &ty) && !is_implicit(&ty, &target) {
            target = ty;
        }
    }
    let style: &Arc<CastStyle> = typing.style;
    let cast = |(expr, from): (Expr, &SqlType)| match from {
        SqlType::Unknown => typing.adapt(expr, &target),
        from if is_implicit(&without_modifier(from), &target) => {
            cast_expr(expr, from, &target, CastContext::Explicit, style)
        }
        _ => Ok(expr),
    };
    exprs.into_iter().zip(&types).map(cast).collect()
}

/// Converts the sort key of a window to a type that DataFusion's frames support.
pub(in crate::bind) fn frame_key(expr: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match typing.of(&expr)? {
        ty if is_vector_like(&ty) => call("order_key_text", vec![expr]),
        // UUIDs sort in the same order as their text forms.
        SqlType::Uuid => typing.cast(expr, &SqlType::Text),
        SqlType::Bytea => typing.call("encode", vec![expr, crate::bind::build::untyped("hex")]),
        SqlType::Money => Ok(expr),
        ty if ty.is_specialized() || matches!(ty, SqlType::Tsvector | SqlType::Hstore) => {
            frame_key(labelled(expr, &SqlType::Bytea), typing)
        }
        // DataFusion has no frames over times, so microseconds are used.
        SqlType::Time(_) => Ok(Expr::Cast(Cast::new(Box::new(expr), DataType::Int64))),
        _ => Ok(expr),
    }
}

/// The type of a sort key whose bytes do not sort as its values do.
pub(in crate::bind) fn badly_sorted(order: &[Sort], typing: &Typing<'_>) -> Result<Option<SqlType>> {
    let types = order.iter().map(|sort| typing.of(&sort.expr)).collect::<Result<Vec<_>>>()?;
    let unsorted =
        |ty: &SqlType| matches!(ty, SqlType::Sparsevec(_) | SqlType::Varbit(_) | SqlType::Bit(None));
    Ok(types.into_iter().find(unsorted))
}

/// Returns a sort key unchanged, or as bytes that sort as PostgreSQL sorts the values.
pub(in crate::bind) fn sort_key(expr: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match is_vector_like(&typing.of(&expr)?) {
        true => call("order_key", vec![expr]),
        false => Ok(expr),
    }
}

/// An operand of DataFusion's own test for equality, which would tell the two zeros of a vector's elements apart.
pub(in crate::bind) fn equality_operand(expr: Expr, typing: &Typing<'_>) -> Result<Expr> {
    match typing.of(&expr) {
        Ok(SqlType::Vector(_) | SqlType::Halfvec(_)) => sort_key(expr, typing),
        _ => Ok(expr),
    }
}

/// Sort keys that order vectors and bit strings as PostgreSQL does.
pub(in crate::bind) fn sort_keys(order: Vec<Sort>, typing: &Typing<'_>) -> Result<Vec<Sort>> {
    order.into_iter().map(|key| Ok(Sort { expr: sort_key(key.expr, typing)?, ..key })).collect()
}

/// The operands of a distance. A query vector that a STABLE function computes from an outer row or a subquery becomes a subquery
/// itself, because an index can search for the value of a subquery.
fn with_query_computed_once(operands: Vec<Expr>) -> Result<Vec<Expr>> {
    let reads_row = |part: &Expr| {
        matches!(
            part,
            Expr::Column(_) | Expr::AggregateFunction(_) | Expr::WindowFunction(_) | Expr::Unnest(_)
        )
    };
    let has_rows = operands.iter().any(|operand| contains(operand, reads_row));
    let computed_once = |operand: Expr| {
        let is_late = operand.contains_outer() || has_subquery(&operand);
        match has_rows && is_late && calls_only_stable(&operand) && !contains(&operand, reads_row) {
            true => {
                Ok(Expr::ScalarSubquery(subquery(project(one_row(), vec![operand.alias("query vector")])?)))
            }
            false => Ok(operand),
        }
    };
    operands.into_iter().map(computed_once).collect()
}
