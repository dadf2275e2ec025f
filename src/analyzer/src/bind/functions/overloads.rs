//! Resolves the functions and operators of the specialized types and of `timetz`: PostgreSQL's catalog gives the signature, which names the implementation.

use super::resolve;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::ranges::RangeKind;
use quiver_base::{Result, SqlType};
use quiver_functions::{has_overloads, overload};
use quiver_types::catalog::{Choice, chosen_function, chosen_operator};
use quiver_types::oids::{type_of_oid, type_oid};

/// Whether the operators of a type are resolved here.
pub(in crate::bind) fn is_own(ty: &SqlType) -> bool {
    ty.is_specialized() || matches!(ty, SqlType::Timetz(_))
}

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    // The implementations do not check their arguments, so a quoted name must not reach them.
    if name.ends_with(')') {
        return Err(resolve::undefined_function(name, &typing.all_of(args)?));
    }
    if !has_overloads(name) {
        return Ok(None);
    }
    if let Some(kind) = RangeKind::ALL.into_iter().find(|kind| kind.multirange_name() == name)
        && let Some(call) = multirange_of(kind, args, typing)?
    {
        return Ok(Some(call));
    }
    let oids: Vec<u32> = typing.all_of(args)?.iter().map(type_oid).collect();
    let Some(Choice::One(signature)) = chosen_function(name, &oids) else { return Ok(None) };
    Ok(call(name, &signature.args, args, typing)?
        .inspect(|_| typing.binder.use_function(name, Some(&signature.args))))
}

/// The constructor of a multirange, if it has no range or several of them.
fn multirange_of(kind: RangeKind, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let range = SqlType::Range(kind);
    if args.len() == 1 || typing.all_of(args)?.iter().any(|ty| *ty != range && *ty != SqlType::Unknown) {
        return Ok(None);
    }
    if args.is_empty() {
        return typing.cast(crate::bind::build::untyped("{}"), &SqlType::Multirange(kind)).map(Some);
    }
    let items =
        args.iter().map(|arg| typing.cast(typing.settle(arg.clone()), &range)).collect::<Result<_>>()?;
    of_value(kind.multirange_name(), typing.call("make_array", items)?, typing)
}

/// The call of a function that has an implementation for exactly the type of its one argument.
pub(in crate::bind) fn of_value(name: &str, value: Expr, typing: &Typing<'_>) -> Result<Option<Expr>> {
    Ok(overload(name, &[typing.of(&value)?]).map(|function| function.call(vec![value])))
}

pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    match types.iter().any(is_own).then(|| chosen_operator(symbol, &types.each_ref().map(type_oid))).flatten()
    {
        Some(Choice::One(signature)) => call(symbol, &signature.args, operands, typing),
        _ => Ok(None),
    }
}

fn call(name: &str, oids: &[u32], args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let Some(types) = oids.iter().copied().map(type_of_oid).collect::<Option<Vec<_>>>() else {
        return Ok(None);
    };
    let Some(function) = overload(name, &types) else { return Ok(None) };
    let args = args.iter().zip(&types).map(|(arg, to)| typing.cast(typing.settle(arg.clone()), to));
    Ok(Some(function.call(args.collect::<Result<_>>()?)))
}
