//! Resolves the functions and operators of the specialized types and of `timetz`: PostgreSQL's catalog gives the signature, which
//! names the implementation.

use super::resolve;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::ranges::RangeKind;
use quiver_base::{Result, SqlType};
use quiver_functions::{has_overloads, overload, range_constructors};
use quiver_types::catalog::{Choice, Reach, can_coerce, chosen_function, chosen_operator};
use quiver_types::oids::{type_among, type_of_oid, type_oid};

/// Whether the operators of a type are resolved here.
fn is_own(ty: &SqlType) -> bool {
    ty.is_specialized() || matches!(ty, SqlType::Timetz(_))
}

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    // The implementations do not check their arguments, so a quoted name must not reach them.
    if name.ends_with(')') {
        return Err(resolve::undefined_function(name, &typing.all_of(args)?));
    }
    if name.ends_with("range")
        && let Some(ty) = SqlType::parse(name)
        && (args.len() == 1 || matches!(ty, SqlType::Multirange(_)))
    {
        return construct(&ty, args, typing).map(Some);
    }
    if !has_overloads(name) {
        return Ok(None);
    }
    // The catalog asks for an xid8, which is a bigint here.
    if name == "pg_visible_in_snapshot" {
        let types = [SqlType::Int8, SqlType::Snapshot];
        let args = super::extensions::arguments(name, args, &types, typing)?;
        return Ok(overload(name, &types).map(|function| function.call(args)));
    }
    let oids: Vec<u32> = typing.all_of(args)?.iter().map(type_oid).collect();
    let Some(Choice::One(signature)) = chosen_function(name, &oids) else { return Ok(None) };
    Ok(call(name, &signature.args, args, typing)?
        .inspect(|_| typing.binder.use_function(name, Some(&signature.args))))
}

/// The constructor of a range type or a multirange type. With one argument, it is a cast.
pub(in crate::bind) fn construct(ty: &SqlType, args: &[Expr], typing: &Typing<'_>) -> Result<Expr> {
    let given = typing.all_of(args)?;
    let missing = || Err(resolve::undefined_function(&ty.to_string(), &given));
    let converted = |wanted: &[SqlType]| -> Result<Vec<Expr>> {
        let convert = |((arg, from), to): ((&Expr, &SqlType), &SqlType)| {
            let fits = can_coerce(type_oid(from), type_oid(to), Reach::Implicit);
            if fits { typing.cast(typing.settle(arg.clone()), to) } else { missing() }
        };
        args.iter().zip(&given).zip(wanted.iter().cycle()).map(convert).collect()
    };
    match (ty, &given[..]) {
        (_, [only]) if quiver_types::can_cast(only, ty) => typing.cast(typing.settle(args[0].clone()), ty),
        (SqlType::Range(kind), [_, _] | [_, _, _]) => {
            let [half_open, with_flags] = range_constructors(kind);
            let function = if args.len() == 2 { half_open } else { with_flags };
            Ok(function.udf().call(converted(&[kind.element(), kind.element(), SqlType::Text])?))
        }
        (SqlType::Multirange(_), []) => typing.cast(crate::bind::build::untyped("{}"), ty),
        (SqlType::Multirange(kind), _) => multirange_of(
            kind,
            typing.call("make_array", converted(&[SqlType::Range(kind.clone())])?)?,
            typing,
        ),
        _ => missing(),
    }
}

/// The multirange of an array of ranges.
pub(in crate::bind) fn multirange_of(kind: &RangeKind, ranges: Expr, typing: &Typing<'_>) -> Result<Expr> {
    let wanted = SqlType::Array(Box::new(SqlType::Range(kind.clone())));
    let ranges = typing.one_dimensional(typing.adapt(ranges, &wanted)?)?;
    let given = typing.of(&ranges)?;
    let call = of_value("multirange", ranges, typing)?.filter(|_| given == wanted);
    call.ok_or_else(|| resolve::undefined_function(kind.multirange_name(), &[given]))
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
    let ty = |oid: &u32| type_of_oid(*oid).or_else(|| type_among(*oid, &typing.all_of(args).ok()?));
    let Some(types) = oids.iter().map(ty).collect::<Option<Vec<_>>>() else {
        return Ok(None);
    };
    let Some(function) = overload(name, &types) else { return Ok(None) };
    let args = args.iter().zip(&types).map(|(arg, to)| typing.cast(typing.settle(arg.clone()), to));
    Ok(Some(function.call(args.collect::<Result<_>>()?)))
}
