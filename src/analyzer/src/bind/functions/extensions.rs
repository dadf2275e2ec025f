//! Resolves calls of functions that exist only once their extension is installed. `pg_trgm` and `unaccent` are in `trigram.rs`.

use super::resolve::{self, undefined_function};
use crate::bind::build::call;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, lit};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::{fuzzystrmatch, pgcrypto, uuid_ossp};
use quiver_types::catalog::{Reach, can_coerce};
use quiver_types::oids::type_oid;
use quiver_types::without_modifier;

/// The call of a function of `uuid-ossp`, `pgcrypto`, `fuzzystrmatch` or `pg_prewarm`, or `None` if no installed extension has
/// the name.
pub(super) fn function(written: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let (schema, name) = split_schema(written);
    let has_pgcrypto = || is_installed("pgcrypto", schema, typing);
    let (function, parameters) = match name {
        "gen_random_uuid" if schema.is_some() && has_pgcrypto() => {
            return typing.call(name, args.to_vec()).map(Some);
        }
        "pg_prewarm" if is_installed(name, schema, typing) => return prewarm(written, args, typing),
        _ if pgcrypto::has_function(name) && has_pgcrypto() => {
            let found =
                pgcrypto::function(name, &argument_types(args, typing)?, typing.binder.engine.memory());
            found.ok_or_else(|| Error::unsupported(format!("this form of the function {name}")))?
        }
        _ if name.starts_with("pgp_") && has_pgcrypto() => {
            return Err(Error::unsupported(format!("the function {name}")));
        }
        _ if let Some(found) = fuzzystrmatch::function(name, args.len())
            && is_installed("fuzzystrmatch", schema, typing) =>
        {
            found
        }
        _ => match uuid_ossp::function(name).filter(|_| is_installed("uuid-ossp", schema, typing)) {
            Some(found) => found,
            None => return Ok(None),
        },
    };
    Ok(Some(call(function, arguments(written, args, &parameters, typing)?)))
}

/// The call of `pg_prewarm`, with the defaults of the arguments that were left out.
fn prewarm(written: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let parameters = [SqlType::Regclass, SqlType::Text, SqlType::Text, SqlType::Int8, SqlType::Int8];
    let mut all = arguments(written, args, &parameters[..args.len().clamp(1, parameters.len())], typing)?;
    let defaults = [lit("buffer"), lit("main"), lit(ScalarValue::Int64(None)), lit(ScalarValue::Int64(None))];
    all.extend(defaults.into_iter().skip(args.len() - 1));
    Ok(typing.binder.function("pg_prewarm").map(|function| function.call(all)))
}

pub(in crate::bind) fn split_schema(written: &str) -> (Option<&str>, &str) {
    written.rsplit_once('.').map_or((None, written), |(schema, name)| (Some(schema), name))
}

pub(super) fn argument_types(args: &[Expr], typing: &Typing<'_>) -> Result<Vec<SqlType>> {
    Ok(typing.all_of(args)?.iter().map(without_modifier).collect())
}

/// The arguments of a call, cast to the types of the parameters; 42883 if they do not fit.
pub(super) fn arguments(
    written: &str,
    args: &[Expr],
    parameters: &[SqlType],
    typing: &Typing<'_>,
) -> Result<Vec<Expr>> {
    let types = argument_types(args, typing)?;
    let fits = |(from, to): (&SqlType, &SqlType)| can_coerce(type_oid(from), type_oid(to), Reach::Implicit);
    if types.len() != parameters.len() || !types.iter().zip(parameters).all(fits) {
        return Err(undefined_function(written, &types));
    }
    let typed = args.iter().zip(&types).zip(parameters);
    typed.map(|((arg, from), to)| resolve::argument(typing.settle(arg.clone()), from, to, typing)).collect()
}

/// Whether an extension is installed, and in the schema that the call names, if it names one. The schema in a stored definition
/// is not checked, because the extension may have moved, and because the expressions of indexes are compiled without their
/// database.
pub(super) fn is_installed(extension: &str, schema: Option<&str>, typing: &Typing<'_>) -> bool {
    let database = &typing.binder.database;
    if typing.is_stored {
        return database.extensions.contains_key(extension);
    }
    typing.binder.reads.note_all();
    let own = database.extensions.get(extension).and_then(|oid| database.schemas.get(oid));
    own.is_some_and(|own| schema.is_none_or(|schema| own.name == schema))
}
