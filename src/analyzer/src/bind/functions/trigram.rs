//! Resolves the functions and operators of the extensions `pg_trgm` and `unaccent`.
//!
//! `a % b` becomes `similarity(a, b) >= current_setting(…)`. The threshold is thereby an argument, which cached plans, cached
//! filters, indexes and query nodes all treat as they treat any other setting in a condition.

use super::extensions::{argument_types, arguments, is_installed, split_schema};
use super::resolve::undefined_function;
use crate::bind::build::{boxed, call, native};
use crate::bind::operators::choices;
use crate::bind::types::casts::literal;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Case, Expr, Operator, lit};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::{exact, unaccent_by_dictionary};
use quiver_types::is_text;

const PG_TRGM: &str = "pg_trgm";

/// How an operator uses a similarity.
#[derive(Clone, Copy)]
enum Form {
    /// Tests whether the similarity reaches its threshold.
    Match,
    /// One minus the similarity.
    Distance,
}

/// Each operator's symbol, the name of its function, its similarity, its form, and whether the operands are swapped.
#[rustfmt::skip]
const OPERATORS: [(&str, &str, &str, Form, bool); 10] = [
    ("%", "similarity_op", "similarity", Form::Match, false),
    ("<%", "word_similarity_op", "word_similarity", Form::Match, false),
    ("%>", "word_similarity_commutator_op", "word_similarity", Form::Match, true),
    ("<<%", "strict_word_similarity_op", "strict_word_similarity", Form::Match, false),
    ("%>>", "strict_word_similarity_commutator_op", "strict_word_similarity", Form::Match, true),
    ("<->", "similarity_dist", "similarity", Form::Distance, false),
    ("<<->", "word_similarity_dist_op", "word_similarity", Form::Distance, false),
    ("<->>", "word_similarity_dist_commutator_op", "word_similarity", Form::Distance, true),
    ("<<<->", "strict_word_similarity_dist_op", "strict_word_similarity", Form::Distance, false),
    ("<->>>", "strict_word_similarity_dist_commutator_op", "strict_word_similarity", Form::Distance, true),
];

/// The expression for an operator of `pg_trgm`, or `None` if the symbol and the types mean another operator.
pub(in crate::bind) fn operator(
    symbol: &str,
    operands: &[Expr; 2],
    types: &[SqlType; 2],
    typing: &Typing<'_>,
) -> Result<Option<Expr>> {
    let Some((_, name, ..)) = OPERATORS.iter().find(|(own, ..)| *own == symbol) else { return Ok(None) };
    if !types.iter().all(|ty| is_text(ty) || matches!(ty, SqlType::Unknown | SqlType::Citext))
        || !is_installed(PG_TRGM, None, typing)
    {
        return Ok(None);
    }
    function(name, operands, typing)
}

/// The expression for a call of a function of the two extensions, or `None` if the name is not theirs.
pub(in crate::bind) fn function(written: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    use SqlType::{Float4, Regdictionary, Text};
    let (schema, name) = split_schema(written);
    let operator = OPERATORS.iter().find(|(_, own, ..)| *own == name);
    let (extension, parameters) = match name {
        "unaccent" if args.len() == 2 => ("unaccent", vec![Regdictionary, Text]),
        "unaccent" => ("unaccent", vec![Text]),
        "show_limit" => (PG_TRGM, vec![]),
        "set_limit" => (PG_TRGM, vec![Float4]),
        "show_trgm" => (PG_TRGM, vec![Text]),
        "similarity" | "word_similarity" | "strict_word_similarity" => (PG_TRGM, vec![Text, Text]),
        _ if operator.is_some() => (PG_TRGM, vec![Text, Text]),
        _ => return Ok(None),
    };
    if !is_installed(extension, schema, typing) {
        return Err(undefined_function(written, &argument_types(args, typing)?));
    }
    let mut args = arguments(written, args, &parameters, typing)?;
    if let Some((.., measure, form, is_swapped)) = operator {
        if *is_swapped {
            args.reverse();
        }
        let score = own_call(measure, args)?;
        return Ok(Some(match form {
            Form::Distance => native(lit(1.0_f32), Operator::Minus, score),
            Form::Match => {
                native(typing.cast(score, &SqlType::Float8)?, Operator::GtEq, threshold(measure, typing)?)
            }
        }));
    }
    Ok(Some(match (name, args.as_slice()) {
        ("show_limit", _) => typing.cast(threshold("similarity", typing)?, &Float4)?,
        ("set_limit", [null @ Expr::Literal(ScalarValue::Float32(None), _)]) => null.clone(),
        ("set_limit", [limit]) => {
            let args = vec![setting_name("similarity"), typing.cast(limit.clone(), &Text)?, lit(false)];
            let set = typing.cast(typing.call("set_config", args)?, &Float4)?;
            if matches!(limit, Expr::Literal(..)) {
                set
            } else {
                // `set_config` would reset the threshold for a NULL.
                let branch = (boxed(limit.clone().is_not_null()), boxed(set));
                choices::case(Case::new(None, vec![branch], None), typing)?
            }
        }
        ("unaccent", [_, _]) => {
            let objects = typing.binder.database.text_search.clone();
            call(unaccent_by_dictionary(move |oid| objects.dictionary(oid)), args)
        }
        _ => own_call(name, args)?,
    }))
}

fn own_call(name: &str, args: Vec<Expr>) -> Result<Expr> {
    exact(name)
        .map(|function| function.call(args))
        .ok_or_else(|| Error::internal(format!("{name} is missing")))
}

fn setting_name(measure: &str) -> Expr {
    literal(ScalarValue::Utf8(Some(format!("{PG_TRGM}.{measure}_threshold"))), &SqlType::Text)
}

fn threshold(measure: &str, typing: &Typing<'_>) -> Result<Expr> {
    typing.cast(typing.call("current_setting", vec![setting_name(measure)])?, &SqlType::Float8)
}
