//! Resolves `pg_input_is_valid`, which tells whether a text is a valid input for a type.

use super::resolve;
use crate::bind::build::call;
use crate::bind::names::types::TypeNames;
use crate::bind::types::domains::DomainChecks;
use crate::bind::types::typing::Typing;
use arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::logical_expr::{Expr, Volatility};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::Function;
use quiver_parser::parse_type;
use quiver_types::{CastContext, CastStyle, cast_array};
use std::sync::Arc;

const NAME: &str = "pg_input_is_valid";

pub(super) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    if name != NAME {
        return Ok(None);
    }
    let (binder, style) = (typing.binder, typing.style.clone());
    let constant = args.get(1).and_then(Expr::as_literal).and_then(|it| it.try_as_str()?.map(str::to_owned));
    let mut args = resolve::arguments(name, args.to_vec(), typing)?.args;
    // Any type may be named, and no definition depends on it.
    binder.reads.note_all();
    let types = binder.type_names();
    let constant = constant.filter(|_| !binder.is_resolving());
    let Some((ty, declared)) = constant.and_then(|written| type_named(&types, &written).ok()) else {
        if matches!(args[1], Expr::Placeholder(_)) {
            typing.params.note_difference();
        }
        return Ok(Some(call(for_any_type(typing), args)));
    };
    let calls = binder.reads.calls.lock().len();
    let checks = DomainChecks::of_new_value(binder, &ty, declared)?;
    // A check that calls the interpreter must stay out of storage's threads.
    let has_call = binder.reads.calls.lock().len() > calls;
    let volatility = if has_call { Volatility::Volatile } else { Volatility::Stable };
    // Functions are compared by their names.
    let name = format!("{NAME} {} {ty}", declared.unwrap_or_else(|| quiver_types::oids::told_oid(&ty)));
    let function = Function::new(&name, volatility, SqlType::Bool, move |args| {
        let texts: ArrayRef = Arc::new(args.text(0)?);
        let test = |texts: &ArrayRef| are_valid(texts, &ty, checks.as_ref(), &style);
        let is_all_valid = test(&texts)?;
        let of_row = |row| match texts.is_valid(row) {
            true => Ok(Some(is_all_valid || test(&texts.slice(row, 1))?)),
            false => Ok(None),
        };
        Ok(Arc::new((0..texts.len()).map(of_row).collect::<Result<BooleanArray>>()?))
    });
    args.truncate(1);
    Ok(Some(call(function, args)))
}

/// The form whose type is known only for each row. It has no binder with which to compile the checks of a domain.
fn for_any_type(typing: &Typing<'_>) -> Function {
    let (types, style, database) =
        (typing.binder.type_names(), typing.style.clone(), typing.binder.database.clone());
    Function::new(NAME, Volatility::Stable, SqlType::Bool, move |args| {
        let (texts, names): (ArrayRef, _) = (Arc::new(args.text(0)?), args.text(1)?);
        let of_row = |(row, name): (usize, Option<&str>)| {
            let Some(name) = name.filter(|_| texts.is_valid(row)) else { return Ok(None) };
            let (ty, declared) = type_named(&types, name)?;
            if declared.is_some() || matches!(ty.leaf(), SqlType::Record(_)) && !database.domains.is_empty() {
                return Err(Error::unsupported(format!(
                    "{NAME}() of a domain or a row type whose name is not a constant"
                )));
            }
            are_valid(&texts.slice(row, 1), &ty, None, &style).map(Some)
        };
        Ok(Arc::new(names.iter().enumerate().map(of_row).collect::<Result<BooleanArray>>()?))
    })
}

/// A type, and its oid if it is a domain or an array of one.
fn type_named(types: &TypeNames, name: &str) -> Result<(SqlType, Option<u32>)> {
    let written = parse_type(name)?;
    Ok((types.sql_type(&written)?, types.declared_domain(&written)))
}

/// Whether all texts are valid. An error that is not about them, such as a cancel, is raised.
fn are_valid(
    texts: &ArrayRef,
    ty: &SqlType,
    checks: Option<&DomainChecks>,
    style: &CastStyle,
) -> Result<bool> {
    let values = cast_array(texts, &SqlType::Unknown, ty, CastContext::Assignment, style);
    match values.and_then(|values| checks.map_or(Ok(()), |checks| checks.check(&values))) {
        Ok(()) => Ok(true),
        Err(error) if ["22", "23", "3F", "42", "54"].contains(&&error.state().code()[..2]) => Ok(false),
        Err(error) => Err(error),
    }
}
