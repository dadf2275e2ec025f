//! json and jsonb: operators and the functions that applications use most.

pub(crate) mod build;
pub(crate) mod contains;
mod documents;
pub(crate) mod edit;
pub(crate) mod raw;
pub(crate) mod record;
pub(crate) mod sort_key;
mod splice;
pub(crate) mod validity;

use super::{Args, Function};
use crate::recipe::Recipe;
use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, Int32Array, StringBuilder};
use contains::{Part, is_text};
use datafusion::logical_expr::Volatility;
use documents::{Document, Documents};
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::decode::Json;
use raw::{as_text, as_written, elements, members};
use std::borrow::Cow;
use std::sync::Arc;

/// Converts a part of a document to a result: either its JSON unchanged, or its text.
pub(super) type Show = fn(&str) -> Result<Option<Cow<'_, str>>>;

/// An operator of json or jsonb by its symbol.
pub fn json_operator(symbol: &str) -> Result<Function> {
    let kept = |types: &[SqlType]| {
        Ok(if types.first() == Some(&SqlType::Json) { SqlType::Json } else { SqlType::Jsonb })
    };
    let immutable = Volatility::Immutable;
    let function = match symbol {
        "->" => Function::typed("json_get", immutable, kept, |args| get(args, as_written))
            .keeping_constants()
            .unpaced()
            .operator("->"),
        "->>" => Function::new("json_get_text", immutable, SqlType::Text, |args| get(args, as_text))
            .keeping_constants()
            .unpaced()
            .operator("->>"),
        "#>" => Function::typed("json_path", immutable, kept, |args| path(args, as_written)).operator("#>"),
        "#>>" => Function::new("json_path_text", immutable, SqlType::Text, |args| path(args, as_text))
            .operator("#>>"),
        "@>" => containment("jsonb_contains", [0, 1]).operator("@>"),
        "<@" => containment("jsonb_contained", [1, 0]).operator("<@"),
        "?" => keys("jsonb_exists", false).operator("?"),
        "?|" => keys("jsonb_exists_any", false).operator("?|"),
        "?&" => keys("jsonb_exists_all", true).operator("?&"),
        "||" => Function::new("jsonb_concat", immutable, SqlType::Jsonb, splice::concat).operator("||"),
        "-" => Function::new("jsonb_minus", immutable, SqlType::Jsonb, splice::delete).operator("-"),
        "#-" => edit::delete_path(),
        other => {
            return Err(Error::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("operator does not exist: jsonb {other}"),
            ));
        }
    };
    Ok(function.made_by(Recipe::Json(symbol.to_owned())))
}

/// The result of `document -> key … ->> key` for single values, unless it is NULL or an error.
pub fn json_member_text<'a>(
    document: &'a str,
    mut keys: impl Iterator<Item = Option<Cow<'a, str>>>,
) -> Option<Cow<'a, str>> {
    as_text(keys.try_fold(document, |object, key| documents::member(object, &key?))?).ok()?
}

/// A text for each document; NULL stays NULL.
pub(super) fn each_text(
    args: &Args<'_>,
    value: impl for<'a> Fn(usize, &'a str) -> Result<Option<Cow<'a, str>>>,
) -> Result<ArrayRef> {
    let documents = args.text(0)?;
    let mut out = StringBuilder::new();
    for row in 0..args.rows() {
        match documents.is_null(row) {
            true => out.append_null(),
            false => out.append_option(value(row, documents.value(row))?),
        }
    }
    Ok(Arc::new(out.finish()))
}

/// As [`each_text`], for a function that reads only a part of each document.
fn each_document(
    args: &Args<'_>,
    value: impl for<'a> Fn(usize, Document<'a>) -> Result<Option<Cow<'a, str>>>,
) -> Result<ArrayRef> {
    let (documents, mut out) = (Documents::of(args)?, StringBuilder::new());
    for row in 0..args.rows() {
        out.append_option(documents.get(row).map_or(Ok(None), |document| value(row, document))?);
    }
    Ok(Arc::new(out.finish()))
}

fn get(args: &Args<'_>, show: Show) -> Result<ArrayRef> {
    let by_number = quiver_types::is_integer(args.ty(1));
    let of_jsonb = *args.ty(0) == SqlType::Jsonb;
    let (documents, keys) = (Documents::of(args)?, args.text(1)?);
    let mut out = StringBuilder::new();
    for row in 0..args.rows() {
        // The function takes whole batches, so that it reads a constant document once.
        quiver_base::check_interrupts()?;
        let of_key = if args.is_constant(1) { 0 } else { row };
        let Some(document) = documents.get(row).filter(|_| keys.is_valid(of_key)) else {
            out.append_null();
            continue;
        };
        let key = keys.value(of_key);
        let found = match by_number {
            // A scalar jsonb is treated as an array of one item.
            true if of_jsonb && !document.text.starts_with(['[', '{']) => {
                matches!(key, "0" | "-1").then_some(document.text)
            }
            true => key.parse().ok().and_then(|place| document.item(place)),
            false => document.member(key),
        };
        out.append_option(found.map_or(Ok(None), show)?);
    }
    Ok(Arc::new(out.finish()))
}

fn path(args: &Args<'_>, show: Show) -> Result<ArrayRef> {
    let paths = args.cast(1, &SqlType::Array(Box::new(SqlType::Text)))?;
    let paths = paths.as_list::<i32>();
    each_document(args, |row, document| {
        if paths.is_null(row) {
            return Ok(None);
        }
        let steps = paths.value(row);
        document.walk(steps.as_string::<i32>()).map_or(Ok(None), show)
    })
}

/// Tests whether one argument contains the other. `order` holds the indexes of the container and of the contained value.
fn containment(name: &str, order: [usize; 2]) -> Function {
    let test = Function::new(name, Volatility::Immutable, SqlType::Bool, move |args| {
        let [wholes, parts] = [args.text(order[0])?, args.text(order[1])?];
        let place = |argument: usize, row: usize| if args.is_constant(argument) { 0 } else { row };
        let mut part: Option<Part> = None;
        let mut out = BooleanBuilder::with_capacity(args.rows());
        for row in 0..args.rows() {
            let (of_whole, of_part) = (place(order[0], row), place(order[1], row));
            if wholes.is_null(of_whole) || parts.is_null(of_part) {
                out.append_null();
                continue;
            }
            let wanted = match part.take().filter(|_| args.is_constant(order[1])) {
                Some(known) => known,
                None => Part::new(Json::parse(parts.value(of_part))?),
            };
            out.append_value(wanted.is_in(wholes.value(of_whole))?);
            part = Some(wanted);
        }
        Ok(Arc::new(out.finish()))
    });
    test.keeping_constants()
}

fn keys(name: &str, all: bool) -> Function {
    let test = Function::new(name, Volatility::Immutable, SqlType::Bool, move |args| {
        let documents = Documents::of(args)?;
        let wanted = match args.ty(1) {
            SqlType::Array(_) => args.array(1).clone(),
            _ => args.cast(1, &SqlType::Text)?,
        };
        let lists = wanted.as_list_opt::<i32>();
        let texts = lists.map_or(&wanted, |lists| lists.values()).as_string::<i32>();
        let (mut out, mut names) = (BooleanBuilder::with_capacity(args.rows()), Vec::new());
        for row in 0..args.rows() {
            let of_keys = if args.is_constant(1) { 0 } else { row };
            let Some(document) = documents.get(row).filter(|_| wanted.is_valid(of_keys)) else {
                out.append_null();
                continue;
            };
            names.clear();
            match document.text.as_bytes().first() {
                _ if document.has_sorted_members() => {}
                Some(b'{') => names.extend(members(document.text)?.map(|(name, _)| name)),
                Some(b'[') => names.extend(elements(document.text)?),
                _ => names.push(document.text),
            }
            let keys = match lists.map(|lists| &lists.value_offsets()[of_keys..]) {
                Some(offsets) => offsets[0] as usize..offsets[1] as usize,
                None => of_keys..of_keys + 1,
            };
            let mut keys = keys.filter(|at| texts.is_valid(*at)).map(|at| texts.value(at));
            let has = |key: &str| match document.has_sorted_members() {
                true => document.member(key).is_some(),
                false => names.iter().any(|name| name.starts_with('"') && is_text(name, key)),
            };
            out.append_value(if all { keys.all(has) } else { keys.any(has) });
        }
        Ok(Arc::new(out.finish()))
    });
    test.keeping_constants()
}

fn wrong(message: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(super) fn functions() -> Vec<Function> {
    let immutable = Volatility::Immutable;
    let mut list = Vec::new();
    for prefix in ["json", "jsonb"] {
        list.push(Function::new(&format!("{prefix}_typeof"), immutable, SqlType::Text, |args| {
            each_text(args, |_, document| Ok(Some(kind(document).into())))
        }));
        list.push(Function::new(&format!("{prefix}_array_length"), immutable, SqlType::Int4, array_length));
        let ty = if prefix == "json" { SqlType::Json } else { SqlType::Jsonb };
        list.push(extract(&format!("{prefix}_extract_path"), ty, as_written));
        list.push(extract(&format!("{prefix}_extract_path_text"), SqlType::Text, as_text));
    }
    list
}

/// The value at a path whose steps are arguments.
fn extract(name: &str, ty: SqlType, show: Show) -> Function {
    Function::new(name, Volatility::Immutable, ty, move |args| {
        let steps = (1..args.count()).map(|index| args.text(index)).collect::<Result<Vec<_>>>()?;
        each_document(args, |row, document| {
            let path = steps.iter().map(|step| step.is_valid(row).then(|| step.value(row)));
            document.walk(path).map_or(Ok(None), show)
        })
    })
}

fn array_length(args: &Args<'_>) -> Result<ArrayRef> {
    let documents = Documents::of(args)?;
    let length = |document: Document<'_>| match kind(document.text) {
        "array" => Ok(document.item_count() as i32),
        "object" => Err(wrong("cannot get array length of a non-array")),
        _ => Err(wrong("cannot get array length of a scalar")),
    };
    let lengths = (0..args.rows()).map(|row| documents.get(row).map(length).transpose());
    Ok(Arc::new(lengths.collect::<Result<Int32Array>>()?))
}

fn kind(document: &str) -> &'static str {
    match document.trim_ascii_start().as_bytes().first() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'n') => "null",
        _ => "number",
    }
}
