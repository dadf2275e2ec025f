//! Resolves the functions and operators of the extension `hstore`, which PostgreSQL's fixed catalog does not list.

use super::extensions::{argument_types, is_installed, split_schema};
use super::populate::with_checks;
use super::resolve::{ambiguous_function, undefined_function};
use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use datafusion::logical_expr::Expr;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_functions::{hstore_rows, hstore_signatures, overload};
use quiver_types::catalog::{Choice, Signature, choose_function, choose_operator};
use quiver_types::is_text;
use quiver_types::oids::type_oid;

pub(super) fn function(written: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let (schema, name) = split_schema(written);
    let is_known = name == "populate_record" || !hstore_signatures(name).is_empty();
    if !is_known || !is_installed("hstore", schema, typing) {
        return Ok(None);
    }
    let types = argument_types(args, typing)?;
    let first = || typing.settle(args[0].clone());
    match (name, types.as_slice()) {
        ("populate_record", [_, SqlType::Hstore | SqlType::Unknown]) => populated(args, typing).map(Some),
        ("hstore", [SqlType::Record(_)]) if let SqlType::Record(row) = typing.of(&args[0])? => {
            Ok(Some(call(hstore_rows::from_row(&row, typing.style), vec![first()])))
        }
        ("hstore", [ty])
            if is_text(ty) || matches!(ty.leaf(), SqlType::Text | SqlType::Unknown | SqlType::Hstore) =>
        {
            typing.cast(first(), &SqlType::Hstore).map(Some)
        }
        ("hstore", [SqlType::Array(item)]) if is_text(item) => {
            let texts = typing.cast(first(), &SqlType::Array(Box::new(SqlType::Text)))?;
            typing.cast(texts, &SqlType::Hstore).map(Some)
        }
        _ => match choose_function(&candidates(name), &oids(&types)) {
            Choice::One(chosen) => called(name, &chosen, args, typing),
            Choice::Ambiguous => Err(ambiguous_function(written, &types)),
            _ => Err(undefined_function(written, &types)),
        },
    }
}

pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    match types {
        [SqlType::Record(_), SqlType::Hstore | SqlType::Unknown]
            if symbol == "#=" && is_installed("hstore", None, typing) =>
        {
            populated(operands, typing).map(Some)
        }
        _ if types.contains(&SqlType::Hstore)
            && let Choice::One(chosen) = choose_operator(&candidates(symbol), &oids(types)) =>
        {
            called(symbol, &chosen, operands, typing)
        }
        _ => Ok(None),
    }
}

fn oids(types: &[SqlType]) -> Vec<u32> {
    types.iter().map(type_oid).collect()
}

fn candidates(name: &str) -> Vec<Signature> {
    hstore_signatures(name)
        .iter()
        .map(|types| Signature { args: oids(types), result: 0, strict: true })
        .collect()
}

fn called(name: &str, chosen: &Signature, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let Some(types) = hstore_signatures(name).iter().find(|types| oids(types) == chosen.args) else {
        return Ok(None);
    };
    let args = args.iter().zip(types).map(|(arg, to)| typing.cast(typing.settle(arg.clone()), to));
    let args = args.collect::<Result<_>>()?;
    Ok(overload(name, types).map(|function| function.call(args)))
}

/// `populate_record(row, values)` and `row #= values`.
fn populated(args: &[Expr], typing: &Typing<'_>) -> Result<Expr> {
    let SqlType::Record(row) = typing.of(&args[0])? else {
        return Err(Error::new(SqlState::DATATYPE_MISMATCH, "first argument must be a rowtype"));
    };
    let values = typing.cast(typing.settle(args[1].clone()), &SqlType::Hstore)?;
    let function = hstore_rows::populate(&row, typing.style);
    with_checks(function, vec![args[0].clone(), values], &SqlType::Record(row), typing)
}
