//! The functions that show how a text is analysed: `ts_parse`, `ts_token_type`, `ts_lexize` and `ts_debug`.

use super::objects::{Analyzers, Named, Objects, lookup_failed, mapping};
use super::rows::{Argument, Lists, array_of, set_of};
use crate::{Args, Function};
use arrow::array::{Array, ArrayBuilder, ArrayRef, Int32Builder, Int64Builder, ListBuilder, StringBuilder};
use datafusion::logical_expr::Volatility::Immutable;
use quiver_base::{Error, InterruptPace, Result, SqlState, SqlType};
use quiver_text::{PARSER_OID, PARSERS, TokenType};
use quiver_types::is_text;
use std::collections::HashMap;
use std::sync::Arc;

/// The functions whose first argument is the parser.
pub(super) fn of_parser() -> Vec<Function> {
    use SqlType::{Int4, Text};
    let token_type = [("tokid", Int4), ("alias", Text), ("description", Text)];
    vec![
        Function::new("ts_parse_list", Immutable, set_of(&[("tokid", Int4), ("token", Text)]), parse),
        Function::new("ts_token_type_list", Immutable, set_of(&token_type), token_types),
    ]
}

/// The functions whose first argument is a dictionary or a configuration.
pub(super) fn of_objects(objects: &Arc<dyn Objects>) -> Vec<Function> {
    use SqlType::{Regdictionary, Text};
    let step = [
        ("alias", Text),
        ("description", Text),
        ("token", Text),
        ("dictionaries", array_of(Regdictionary)),
        ("dictionary", Regdictionary),
        ("lexemes", array_of(Text)),
    ];
    let (dictionaries, configurations) = (objects.clone(), objects.clone());
    vec![
        Function::new("ts_lexize", Immutable, array_of(Text), move |args| lexize(args, &*dictionaries)),
        Function::new("ts_debug_list", Immutable, set_of(&step), move |args| debug(args, &*configurations)),
    ]
}

/// Returns the oid of the parser that the first argument names in each row, by name or by oid.
fn parsers(args: &Args<'_>) -> Result<Vec<Option<u32>>> {
    if !is_text(args.ty(0)) {
        let by_oid = |oid: i64| {
            let found = PARSERS.iter().find(|parser| i64::from(parser.0) == oid);
            found.map(|parser| parser.0).ok_or_else(|| lookup_failed("parser", oid))
        };
        return args.int8(0)?.iter().map(|oid| oid.map(by_oid).transpose()).collect();
    }
    let is = |part: &str, name: &str| {
        let quoted = part.trim().strip_prefix('"').and_then(|part| part.strip_suffix('"'));
        quoted.map_or_else(|| part.trim().eq_ignore_ascii_case(name), |quoted| quoted == name)
    };
    let by_name = |written: &str| {
        let (schema, name) = written.split_once('.').unwrap_or(("pg_catalog", written));
        let found = PARSERS.iter().find(|parser| is(schema, "pg_catalog") && is(name, parser.1));
        found.map(|parser| parser.0).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("text search parser \"{written}\" does not exist"))
        })
    };
    args.text(0)?.iter().map(|name| name.map(by_name).transpose()).collect()
}

fn parse(args: &Args<'_>) -> Result<ArrayRef> {
    let parsers = parsers(args)?;
    let (texts, mut pace) = (Argument::texts(args, 1)?, InterruptPace::default());
    let (mut ids, mut tokens) = (Int32Builder::new(), StringBuilder::new());
    let lists = Lists::new(args, |row| {
        let parser = parsers.get(row).or(parsers.first()).copied().flatten();
        for token in quiver_text::parse_with(parser.unwrap_or(PARSER_OID), texts.text(row)) {
            pace.step()?;
            ids.append_value(token.kind.id());
            tokens.append_value(token.text);
        }
        Ok(ids.len())
    })?;
    lists.of_records(vec![Arc::new(ids.finish()), Arc::new(tokens.finish())])
}

fn token_types(args: &Args<'_>) -> Result<ArrayRef> {
    parsers(args)?;
    let (mut ids, mut aliases, mut descriptions) =
        (Int32Builder::new(), StringBuilder::new(), StringBuilder::new());
    let lists = Lists::new(args, |_| {
        for kind in TokenType::ALL {
            ids.append_value(kind.id());
            aliases.append_value(kind.alias());
            descriptions.append_value(kind.description());
        }
        Ok(ids.len())
    })?;
    lists.of_records(vec![
        Arc::new(ids.finish()),
        Arc::new(aliases.finish()),
        Arc::new(descriptions.finish()),
    ])
}

fn append_lexemes(lists: &mut ListBuilder<StringBuilder>, lexemes: Option<Vec<String>>) {
    lists.append_option(lexemes.map(|lexemes| lexemes.into_iter().map(Some)));
}

fn lexize(args: &Args<'_>, objects: &dyn Objects) -> Result<ArrayRef> {
    let (dictionaries, words) = (Named::new(args, |oid| objects.dictionary(oid))?, args.text(1)?);
    let mut lexemes = ListBuilder::new(StringBuilder::new());
    for (row, word) in words.iter().enumerate() {
        let word = word.filter(|_| args.array(0).is_valid(row));
        append_lexemes(&mut lexemes, word.and_then(|word| dictionaries.get(row).lexize(word)));
    }
    Ok(Arc::new(lexemes.finish()))
}

/// The longest text of one call of `ts_debug`. Each token takes about a hundred bytes in the result, which is built in memory.
const DEBUG_BYTES_MAX: usize = 8 << 20;

fn debug(args: &Args<'_>, objects: &dyn Objects) -> Result<ArrayRef> {
    let configurations = Named::new(args, |oid| objects.configuration(oid))?;
    let (mut analyzers, texts) = (Analyzers::new(&configurations), Argument::texts(args, 1)?);
    let [mut aliases, mut descriptions, mut tokens] = std::array::from_fn(|_| StringBuilder::new());
    let (mut consulted, mut chosen) = (ListBuilder::new(Int64Builder::new()), Int64Builder::new());
    let (mut lexemes, mut mappings) = (ListBuilder::new(StringBuilder::new()), HashMap::new());
    let mut pace = InterruptPace::default();
    let lists = Lists::new(args, |row| {
        if texts.text(row).len() > DEBUG_BYTES_MAX {
            let message = format!("ts_debug accepts texts of at most {DEBUG_BYTES_MAX} bytes");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let oid = configurations.oid(row);
        for step in analyzers.get(row).debug(texts.text(row)) {
            pace.step()?;
            let kind = step.token.kind;
            aliases.append_value(kind.alias());
            descriptions.append_value(kind.description());
            tokens.append_value(step.token.text);
            let oids: &Vec<u32> = mappings.entry((oid, kind)).or_insert_with(|| mapping(objects, oid, kind));
            consulted.append_value(oids.iter().map(|oid| Some(i64::from(*oid))));
            let at = step.dictionaries.iter().position(|it| Some(*it) == step.dictionary);
            chosen.append_option(at.and_then(|at| oids.get(at)).map(|oid| i64::from(*oid)));
            append_lexemes(&mut lexemes, step.lexemes);
        }
        Ok(tokens.len())
    })?;
    lists.of_records(vec![
        Arc::new(aliases.finish()),
        Arc::new(descriptions.finish()),
        Arc::new(tokens.finish()),
        Arc::new(consulted.finish()),
        Arc::new(chosen.finish()),
        Arc::new(lexemes.finish()),
    ])
}
