//! The functions of the extensions `pg_trgm` and `unaccent`. The analyser writes the operators of `pg_trgm` in terms of these.

use crate::{Args, Function};
use arrow::array::{ArrayRef, Float32Array, ListBuilder, StringArray, StringBuilder};
use datafusion::logical_expr::Volatility;
use quiver_base::{Result, SqlType};
use quiver_text::trigram::{Extent, Query, show};
use quiver_text::unaccent::unaccent;
use quiver_text::{Dictionary, Template};
use std::sync::Arc;

pub(crate) fn functions() -> Vec<Function> {
    let of_words = |name, extent| {
        let body = move |args: &Args<'_>| scores(args, 0, |query, text| query.word_similarity(text, extent));
        Function::new(name, Volatility::Immutable, SqlType::Float4, body).keeping_constants()
    };
    // The similarity is symmetric, so a constant on either side is prepared once.
    let similarity = |args: &Args<'_>| {
        scores(args, usize::from(args.is_constant(1)), |query, text| Ok(query.similarity(text)))
    };
    vec![
        Function::new("similarity", Volatility::Immutable, SqlType::Float4, similarity).keeping_constants(),
        of_words("word_similarity", Extent::Trigrams),
        of_words("strict_word_similarity", Extent::Words),
        Function::new("show_trgm", Volatility::Immutable, SqlType::Array(Box::new(SqlType::Text)), show_trgm),
        Function::new("unaccent", Volatility::Immutable, SqlType::Text, |args| {
            Ok(Arc::new(args.text(0)?.iter().map(|text| text.map(unaccent)).collect::<StringArray>()))
        }),
    ]
}

/// `unaccent(regdictionary, text)`, with a function that finds a dictionary by its oid. It gives the first lexeme that the dictionary
/// has for the text, or the text itself if there is none.
pub fn unaccent_by_dictionary(
    find: impl Fn(u32) -> Result<Arc<Dictionary>> + Send + Sync + 'static,
) -> Function {
    Function::new("unaccent_by_dictionary", Volatility::Stable, SqlType::Text, move |args| {
        let (oids, texts) = (args.int8(0)?, args.text(1)?);
        let plain = |(oid, text): (Option<i64>, Option<&str>)| -> Result<Option<String>> {
            let Some((oid, text)) = oid.zip(text) else { return Ok(None) };
            let dictionary = find(u32::try_from(oid).unwrap_or(0))?;
            if dictionary.template() == Template::Unaccent {
                return Ok(Some(unaccent(text).into_owned()));
            }
            Ok(dictionary.lexize(text).into_iter().flatten().next().or_else(|| Some(text.to_owned())))
        };
        Ok(Arc::new(oids.iter().zip(&texts).map(plain).collect::<Result<StringArray>>()?))
    })
}

/// Scores two texts in each row. The argument at `query_at` is prepared again only when it differs from that of the row before.
fn scores(args: &Args<'_>, query_at: usize, score: impl Fn(&Query, &str) -> Result<f32>) -> Result<ArrayRef> {
    let (queries, texts) = (args.text(query_at)?, args.text(1 - query_at)?);
    let (mut last, mut prepared) = ("", Query::new(""));
    let mut out = Float32Array::builder(args.rows());
    for (query, text) in queries.iter().cycle().zip(texts.iter().cycle()).take(args.rows()) {
        let Some((query, text)) = query.zip(text) else {
            out.append_null();
            continue;
        };
        if query != last {
            (last, prepared) = (query, Query::new(query));
        }
        out.append_value(score(&prepared, text)?);
    }
    Ok(Arc::new(out.finish()))
}

fn show_trgm(args: &Args<'_>) -> Result<ArrayRef> {
    let mut out = ListBuilder::new(StringBuilder::new());
    for text in &args.text(0)? {
        out.append_option(text.map(|text| show(text).into_iter().map(Some)));
    }
    Ok(Arc::new(out.finish()))
}
