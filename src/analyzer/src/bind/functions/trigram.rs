//! Resolves the functions and operators of the extensions `pg_trgm` and `unaccent`.
//!
//! `a % b` becomes `similarity(a, b) >= current_setting(…)`. The threshold is thereby an argument, which cached plans, cached filters,
//! indexes and query nodes all treat as they treat any other setting in a condition.

use super::resolve::{self, undefined_function};
use crate::bind::build::{call, native};
use crate::bind::types::casts::literal;
use crate::bind::types::typing::Typing;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, lit};
use quiver_base::{Error, Result, SqlType};
use quiver_functions::{exact, unaccent_by_dictionary};
use quiver_types::catalog::{Reach, can_coerce};
use quiver_types::oids::type_oid;
use quiver_types::{is_text, without_modifier};

const PG_TRGM: &str = "pg_trgm";

/// What an operator makes of a similarity.
#[derive(Clone, Copy)]
enum Form {
    /// Whether it reaches its threshold.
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
    if !types.iter().all(|ty| is_text(ty) || *ty == SqlType::Unknown) || !is_installed(PG_TRGM, None, typing)
    {
        return Ok(None);
    }
    function(name, operands, typing)
}

/// The expression for a call of a function of the two extensions, or `None` if the name is not theirs.
pub(in crate::bind) fn function(written: &str, args: &[Expr], typing: &Typing<'_>) -> Result<Option<Expr>> {
    use SqlType::{Float4, Regdictionary, Text};
    let (schema, name) =
        written.rsplit_once('.').map_or((None, written), |(schema, name)| (Some(schema), name));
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
    let types: Vec<SqlType> = typing.all_of(args)?.iter().map(without_modifier).collect();
    let fits = |(from, to): (&SqlType, &SqlType)| can_coerce(type_oid(from), type_oid(to), Reach::Implicit);
    let is_found = types.len() == parameters.len() && types.iter().zip(&parameters).all(fits);
    if !is_found || !is_installed(extension, schema, typing) {
        return Err(undefined_function(written, &types));
    }
    let typed = args.iter().zip(&types).zip(&parameters);
    let typed =
        typed.map(|((arg, from), to)| resolve::argument(typing.settle(arg.clone()), from, to, typing));
    let mut args = typed.collect::<Result<Vec<_>>>()?;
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
            typing.cast(typing.call("set_config", args)?, &Float4)?
        }
        ("unaccent", [_, _]) => {
            let objects = typing.binder.database.text_search.clone();
            call(unaccent_by_dictionary(move |oid| objects.dictionary(oid)), args)
        }
        _ => own_call(name, args)?,
    }))
}

/// Whether an extension is installed, and in the schema that the call names, if it names one. The schema in a stored definition
/// is not checked, because the extension may have moved, and because the expressions of indexes are compiled without their database.
fn is_installed(extension: &str, schema: Option<&str>, typing: &Typing<'_>) -> bool {
    let database = &typing.binder.database;
    if typing.is_stored {
        return database.extensions.contains_key(extension);
    }
    typing.binder.reads.note_all();
    let own = database.extensions.get(extension).and_then(|oid| database.schemas.get(oid));
    own.is_some_and(|own| schema.is_none_or(|schema| own.name == schema))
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
