//! The key and the options of a BM25 index.

use super::class::{Method, Options, class_name, no_class, no_default, unrecognized, wrong_type};
use crate::ddl::text_search::stored_name;
use datafusion::sql::sqlparser::ast::ObjectName;
use quiver_analyzer::context::StatementContext;
use quiver_base::TextSearchKind;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_catalog::{IndexMethod, TextIndex};
use quiver_index::bm25::Bm25Parameters;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The operator classes of pg_textsearch. Each is the default for its type.
const TEXT_CLASS: &str = "text_bm25_ops";
const ARRAY_CLASS: &str = "text_array_bm25_ops";

/// Checks that a key is a text or an array of texts, and that its operator class is the one for its type.
pub(in crate::ddl) fn check_text_key(class: Option<&ObjectName>, ty: &SqlType) -> Result<()> {
    let is_text = |ty: &SqlType| matches!(ty, SqlType::Text | SqlType::Varchar(_));
    let default = match ty {
        SqlType::Array(item) => is_text(item).then_some(ARRAY_CLASS),
        ty => is_text(ty).then_some(TEXT_CLASS),
    };
    match class.map(class_name).as_deref() {
        None => default.map(drop).ok_or_else(|| no_default(ty, Method::Bm25)),
        named if named == default => Ok(()),
        Some(name @ (TEXT_CLASS | ARRAY_CLASS)) => Err(wrong_type(name, ty)),
        Some(name) => Err(no_class(name, Method::Bm25)),
    }
}

/// Reads `WITH (…)`. In the returned options, the configuration has the name that finds it under any search path.
pub(in crate::ddl) fn text_options(
    ctx: &StatementContext<'_>,
    mut options: Options,
) -> Result<(IndexMethod, Options)> {
    let (database, kind) = (ctx.txn.database(), TextSearchKind::Configuration);
    let (mut parameters, mut configuration) = (Bm25Parameters::default(), None);
    for (name, value) in &mut options {
        match name.as_str() {
            "k1" => parameters.k1 = real(name, value, 0.1..=10.0)?,
            "b" => parameters.b = real(name, value, 0.0..=1.0)?,
            "text_config" => {
                let oid = database.text_search_oid(kind, &ctx.settings.search_path(), value)?;
                configuration = Some(Arc::unwrap_or_clone(database.text_search.configuration(oid)?));
                *value = stored_name(&database, kind, oid).unwrap_or_else(|| value.clone());
            }
            _ => return Err(unrecognized(name)),
        }
    }
    let configuration = configuration.ok_or_else(|| {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, "text_config parameter is required for bm25 indexes")
            .with_hint("Name a text search configuration, for example WITH (text_config = 'english').")
    })?;
    Ok((IndexMethod::Bm25(Arc::new(TextIndex { configuration, parameters })), options))
}

fn real(name: &str, text: &str, bounds: RangeInclusive<f64>) -> Result<f64> {
    let invalid = |message: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, message);
    match text.trim().parse::<f64>().ok().filter(|value| !value.is_nan()) {
        Some(value) if bounds.contains(&value) => Ok(value),
        Some(_) => Err(invalid(format!("value {text} out of bounds for option \"{name}\"")).with_detail(
            format!("Valid values are between \"{:.6}\" and \"{:.6}\".", bounds.start(), bounds.end()),
        )),
        None => Err(invalid(format!("invalid value for floating point option \"{name}\": {text}"))),
    }
}
