//! Resolves the functions and operators of full-text search, and the two operators of JSON paths, which share a symbol with them.
//!
//! A call without a configuration gets `get_current_ts_config()` as its first argument. That call alone is stable, so it is
//! refused in an index, and a cached plan evaluates it once for each execution.

mod inner_queries;

use super::resolve;
use crate::bind::context::Binder;
use crate::bind::types::typing::Typing;
use arrow::array::Int64Array;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, ScalarUDF, Volatility};
use quiver_base::{Error, Result, SqlType};
use quiver_catalog::TextSearchObjects;
use quiver_functions::text_search::{Objects, over_query, with_objects};
use quiver_functions::{Function, exact};
use quiver_text::{Configuration, Dictionary, TokenType};
use quiver_types::catalog::{Choice, chosen_operator, function_behind};
use quiver_types::oids::{type_of_oid, type_oid};
use std::sync::Arc;

/// The call of a function that needs a configuration, a dictionary or the session. The other functions need no special rules.
pub(in crate::bind) fn function(name: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    let arguments = || {
        let name = quiver_backends::functions::postgresql_name(name);
        resolve::arguments(name, args.to_vec(), typing).map(|resolved| resolved.args)
    };
    let call = match name {
        "get_current_ts_config" => arguments().and_then(|_| current_configuration(typing.binder))?,
        "to_tsvector"
        | "json_to_tsvector"
        | "jsonb_to_tsvector"
        | "to_tsquery"
        | "plainto_tsquery"
        | "phraseto_tsquery"
        | "websearch_to_tsquery"
        | "ts_headline"
        | "ts_lexize"
        | "ts_debug_list" => configured(name, arguments()?, typing)?,
        "ts_parse_list" | "ts_token_type_list" => fixed(name)?.call(arguments()?),
        "ts_rewrite" if args.len() != 2 => return Ok(None),
        "ts_rewrite" | "ts_stat_list" => {
            over_query(name, Arc::new(inner_queries::InnerQueries::new(typing.binder)))
                .udf()
                .call(arguments()?)
        }
        _ => return Ok(None),
    };
    // A set-returning function keeps its call, which provides the names of its columns.
    if name.ends_with("_list") { Ok(Some(call)) } else { resolve::strict(call, None, typing).map(Some) }
}

/// The call behind an operator. Comparisons of tsvector and tsquery follow the general rules.
pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    let is_own = |ty: &SqlType| matches!(ty, SqlType::Tsvector | SqlType::Tsquery);
    let applies = match symbol {
        "@@" | "@@@" | "@?" => true,
        "||" | "&&" | "<->" | "@>" | "<@" => types.iter().any(is_own),
        _ => false,
    };
    let Some(Choice::One(signature)) =
        applies.then(|| chosen_operator(symbol, &types.each_ref().map(type_oid))).flatten()
    else {
        return Ok(None);
    };
    let wanted: Vec<SqlType> = signature.args.iter().copied().filter_map(type_of_oid).collect();
    let is_searched = |ty: &SqlType| {
        is_own(ty)
            || symbol.starts_with('@') && matches!(ty, SqlType::Text | SqlType::Jsonb | SqlType::Jsonpath)
    };
    let (Some(name), [to_left, to_right]) = (function_behind(symbol, &signature.args), wanted.as_slice())
    else {
        return Ok(None);
    };
    if !wanted.iter().all(is_searched) {
        return Ok(None);
    }
    let left = resolve::argument(operands[0].clone(), &types[0], to_left, typing)?;
    let right = resolve::argument(operands[1].clone(), &types[1], to_right, typing)?;
    let analyzed = |name, text| configured(name, vec![text], typing);
    // Indexes recognise only one operand order of a match.
    let (name, args) = match name {
        "ts_match_qv" => ("ts_match_vq", vec![right, left]),
        "ts_match_tq" => ("ts_match_vq", vec![analyzed("to_tsvector", left)?, right]),
        "ts_match_tt" => {
            ("ts_match_vq", vec![analyzed("to_tsvector", left)?, analyzed("plainto_tsquery", right)?])
        }
        name => (name, vec![left, right]),
    };
    resolve::strict(fixed(name)?.call(args), None, typing).map(Some)
}

fn fixed(name: &str) -> Result<Arc<ScalarUDF>> {
    exact(name).ok_or_else(|| Error::unsupported(format!("the function {name}")))
}

/// A call with arguments of the right types, of which the configuration may be missing.
fn configured(name: &str, mut args: Vec<Expr>, typing: &Typing<'_>) -> Result<Expr> {
    let first = args.first().map(|first| typing.of(first)).transpose()?;
    if !matches!(first, Some(SqlType::Regconfig | SqlType::Regdictionary)) {
        args.insert(0, current_configuration(typing.binder)?);
    }
    let all = &typing.binder.database.text_search;
    let needed = match &args[0] {
        Expr::Literal(ScalarValue::Int64(Some(oid)), _) => all.needed_by(*oid as u32),
        _ => all.clone(),
    };
    if needed.is_empty() {
        return Ok(fixed(name)?.call(args));
    }
    let fingerprint = needed.fingerprint();
    let objects: Arc<dyn Objects> = Arc::new(DatabaseObjects(needed));
    let function = with_objects(name, &objects, fingerprint);
    Ok(function.ok_or_else(|| Error::internal(format!("{name} takes no configuration")))?.call(args))
}

/// A call of `get_current_ts_config()`, which reads the setting when it is evaluated.
fn current_configuration(binder: &Binder) -> Result<Expr> {
    let names = binder.style.oids.clone().ok_or_else(|| Error::internal("a statement has no catalog"))?;
    names.note_use();
    let settings = binder.settings().clone();
    let function =
        Function::new("get_current_ts_config", Volatility::Stable, SqlType::Regconfig, move |args| {
            let oid = names
                .oid(&SqlType::Regconfig, &settings.with("default_text_search_config", str::to_owned))?;
            Ok(Arc::new(Int64Array::from_value(oid, args.rows())))
        });
    Ok(function.udf().call(Vec::new()))
}

struct DatabaseObjects(TextSearchObjects);

impl Objects for DatabaseObjects {
    fn configuration(&self, oid: u32) -> Result<Arc<Configuration>> {
        self.0.configuration(oid)
    }

    fn dictionary(&self, oid: u32) -> Result<Arc<Dictionary>> {
        self.0.dictionary(oid)
    }

    fn mapping(&self, configuration: u32, token: TokenType) -> Vec<u32> {
        self.0.mappings(configuration).ok().and_then(|mut all| all.remove(&token)).unwrap_or_default()
    }
}
