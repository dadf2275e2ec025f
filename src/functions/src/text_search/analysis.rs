//! The functions that analyse a text by a configuration: `to_tsvector`, the four functions that make queries, and `ts_headline`.

use super::json::{self, Selection};
use super::objects::{Analyzers, Named, Objects};
use super::rows::{self, Argument};
use crate::{Args, Function};
use arrow::array::ArrayRef;
use datafusion::logical_expr::Volatility::Immutable;
use quiver_base::{Result, SqlType};
use quiver_text::{HeadlineOptions, Syntax};
use std::sync::Arc;

const SYNTAXES: [(&str, Syntax); 4] = [
    ("to_tsquery", Syntax::Operators),
    ("plainto_tsquery", Syntax::Plain),
    ("phraseto_tsquery", Syntax::Phrase),
    ("websearch_to_tsquery", Syntax::WebSearch),
];

pub(super) fn functions(objects: &Arc<dyn Objects>) -> Vec<Function> {
    let vectors = ["to_tsvector", "json_to_tsvector", "jsonb_to_tsvector"].map(|name| {
        let objects = objects.clone();
        Function::new(name, Immutable, SqlType::Tsvector, move |args| to_vector(args, &*objects))
    });
    let queries = SYNTAXES.map(|(name, syntax)| {
        let objects = objects.clone();
        Function::new(name, Immutable, SqlType::Tsquery, move |args| to_query(args, &*objects, syntax))
    });
    let objects = objects.clone();
    let returns =
        |types: &[SqlType]| Ok(types.get(1).filter(|ty| is_json(ty)).cloned().unwrap_or(SqlType::Text));
    let headlines = Function::typed("ts_headline", Immutable, returns, move |args| headline(args, &*objects));
    vectors.into_iter().chain(queries).chain([headlines.keeping_constants()]).collect()
}

fn is_json(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Json | SqlType::Jsonb)
}

fn to_vector(args: &Args<'_>, objects: &dyn Objects) -> Result<ArrayRef> {
    let configurations = Named::new(args, |oid| objects.configuration(oid))?;
    let (mut analyzers, documents) = (Analyzers::new(&configurations), Argument::texts(args, 1)?);
    if !is_json(args.ty(1)) {
        return rows::carriers(args, |row, out| analyzers.get(row).to_tsvector(documents.text(row), out));
    }
    let filters = (args.count() > 2).then(|| Argument::texts(args, 2)).transpose()?;
    rows::carriers(args, |row, out| {
        let selection =
            filters.as_ref().map_or(Ok(Selection::STRINGS), |it| Selection::parse(it.text(row)))?;
        analyzers.get(row).to_tsvector_of_all(selection.texts(documents.text(row))?, out)
    })
}

fn to_query(args: &Args<'_>, objects: &dyn Objects, syntax: Syntax) -> Result<ArrayRef> {
    let configurations = Named::new(args, |oid| objects.configuration(oid))?;
    let (mut analyzers, texts) = (Analyzers::new(&configurations), Argument::texts(args, 1)?);
    rows::queries(args, |row| analyzers.get(row).to_tsquery(texts.text(row), syntax))
}

fn headline(args: &Args<'_>, objects: &dyn Objects) -> Result<ArrayRef> {
    let configurations = Named::new(args, |oid| objects.configuration(oid))?;
    let mut analyzers = Analyzers::new(&configurations);
    let (documents, queries) = (Argument::texts(args, 1)?, Argument::carriers(args, 2)?);
    let written = (args.count() > 3).then(|| Argument::texts(args, 3)).transpose()?;
    let (mut last_query, mut last_written, mut options) = (None, None, HeadlineOptions::default());
    rows::texts(args, |row, out| {
        if let Some(text) = written.as_ref().map(|it| it.text(row)).filter(|text| last_written != Some(*text))
        {
            (options, last_written) = (HeadlineOptions::parse(text)?, Some(text));
        }
        let (analyzer, query) =
            (analyzers.get(row), &*queries.prepared(row, &mut last_query, |query| query)?);
        let mut mark = |text: &str, out: &mut String| analyzer.headline(text, query, &options, out);
        match args.ty(1) {
            ty if is_json(ty) => json::map_strings(documents.text(row), *ty == SqlType::Jsonb, mark, out),
            _ => mark(documents.text(row), out),
        }
    })
}
