//! json and jsonb: operators and the functions that applications use most.

pub(crate) mod build;
pub(crate) mod contains;
pub(crate) mod edit;
pub(crate) mod raw;
pub(crate) mod record;
pub(crate) mod sort_key;
pub(crate) mod validity;

use super::{Args, Function};
use crate::recipe::Recipe;
use arrow::array::{Array, ArrayRef, AsArray, BooleanBuilder, StringBuilder};
use contains::{Part, is_text};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, Result, SqlState, SqlType};
use quiver_types::decode::Json;
use raw::{as_text, as_written, elements, members};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

/// How a part of a document is shown: as it is written, or as text.
pub(super) type Show = fn(&str) -> Result<Option<Cow<'_, str>>>;

/// The member of an object of that name.
pub(super) fn member<'a>(document: &'a str, key: &str) -> Result<Option<&'a str>> {
    if !document.trim_start().starts_with('{') {
        return Ok(None);
    }
    let mut found = None;
    for (name, value) in members(document)? {
        if is_text(name, key) {
            found = Some(value);
        }
    }
    Ok(found)
}

/// The item of an array at a place, from its end if that is negative.
fn item(document: &str, place: i64) -> Result<Option<&str>> {
    if !document.trim_start().starts_with('[') {
        return Ok(None);
    }
    let mut items = elements(document)?;
    let place = if place < 0 { place + items.clone().count() as i64 } else { place };
    Ok(usize::try_from(place).ok().and_then(|place| items.nth(place)))
}

/// Where the steps of a path lead.
pub(super) fn walk<'a>(document: &'a str, path: &[Option<&str>]) -> Result<Option<&'a str>> {
    let mut at = document.trim();
    for step in path {
        let Some(step) = step else { return Ok(None) };
        let next = match at.as_bytes().first() {
            Some(b'[') => match step.trim_start().parse() {
                Ok(place) => item(at, place)?,
                Err(_) => None,
            },
            _ => member(at, step)?,
        };
        match next {
            Some(next) => at = next,
            None => return Ok(None),
        }
    }
    Ok(Some(at))
}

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
        "||" => combine("jsonb_concat", concat).operator("||"),
        "-" => Function::new("jsonb_minus", immutable, SqlType::Jsonb, delete).operator("-"),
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

fn each(args: &Args<'_>, value: impl Fn(usize, Json) -> Result<Option<String>>) -> Result<ArrayRef> {
    each_text(args, |row, document| Ok(value(row, Json::parse(document)?)?.map(Cow::Owned)))
}

/// The parts of a document in which many rows look something up.
#[derive(Default)]
struct PartsByKey<'a> {
    members: HashMap<Cow<'a, str>, &'a str>,
    items: Vec<&'a str>,
}

impl<'a> PartsByKey<'a> {
    fn of(document: &'a str) -> PartsByKey<'a> {
        let named = |(name, value)| Some((as_text(name).ok()??, value));
        PartsByKey {
            members: members(document).into_iter().flatten().filter_map(named).collect(),
            items: elements(document).into_iter().flatten().collect(),
        }
    }

    fn item(&self, place: i64) -> Option<&'a str> {
        let place = if place < 0 { place + self.items.len() as i64 } else { place };
        self.items.get(usize::try_from(place).ok()?).copied()
    }
}

fn get(args: &Args<'_>, show: Show) -> Result<ArrayRef> {
    let by_number = quiver_types::is_integer(args.ty(1));
    let of_jsonb = *args.ty(0) == SqlType::Jsonb;
    let (documents, keys) = (args.text(0)?, args.text(1)?);
    let place = |argument: usize, row: usize| if args.is_constant(argument) { 0 } else { row };
    let known = (args.is_constant(0) && documents.is_valid(0)).then(|| PartsByKey::of(documents.value(0)));
    let mut out = StringBuilder::new();
    for row in 0..args.rows() {
        // The function takes whole batches, so that it reads a constant document once.
        quiver_base::check_interrupts()?;
        if documents.is_null(place(0, row)) || keys.is_null(place(1, row)) {
            out.append_null();
            continue;
        }
        let (document, key) = (documents.value(place(0, row)), keys.value(place(1, row)));
        let found = match (by_number, &known) {
            // A jsonb that is no container is an array of one item.
            (true, _) if of_jsonb && !document.starts_with(['[', '{']) => {
                matches!(key, "0" | "-1").then_some(document)
            }
            (true, Some(known)) => key.parse().ok().and_then(|place| known.item(place)),
            (true, None) => key.parse().map_or(Ok(None), |place| item(document, place))?,
            (false, Some(known)) => known.members.get(key).copied(),
            (false, None) => member(document, key)?,
        };
        out.append_option(found.map_or(Ok(None), show)?);
    }
    Ok(Arc::new(out.finish()))
}

fn path(args: &Args<'_>, show: Show) -> Result<ArrayRef> {
    let paths = args.cast(1, &SqlType::Array(Box::new(SqlType::Text)))?;
    let paths = paths.as_list::<i32>();
    each_text(args, |row, document| {
        if paths.is_null(row) {
            return Ok(None);
        }
        let steps = paths.value(row);
        let steps: Vec<Option<&str>> = steps.as_string::<i32>().iter().collect();
        walk(document, &steps)?.map_or(Ok(None), show)
    })
}

/// Whether one argument contains the other; `order` says which is the whole.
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
        let documents = args.text(0)?;
        let wanted = match args.ty(1) {
            SqlType::Array(_) => args.array(1).clone(),
            _ => args.cast(1, &SqlType::Text)?,
        };
        let lists = wanted.as_list_opt::<i32>();
        let texts = lists.map_or(&wanted, |lists| lists.values()).as_string::<i32>();
        let place = |argument: usize, row: usize| if args.is_constant(argument) { 0 } else { row };
        let (mut out, mut names) = (BooleanBuilder::with_capacity(args.rows()), Vec::new());
        for row in 0..args.rows() {
            let (of_document, of_keys) = (place(0, row), place(1, row));
            if documents.is_null(of_document) || wanted.is_null(of_keys) {
                out.append_null();
                continue;
            }
            let document = documents.value(of_document);
            names.clear();
            match document.as_bytes().first() {
                Some(b'{') => names.extend(members(document)?.map(|(name, _)| name)),
                Some(b'[') => names.extend(elements(document)?),
                _ => names.push(document),
            }
            let keys = match lists.map(|lists| &lists.value_offsets()[of_keys..]) {
                Some(offsets) => offsets[0] as usize..offsets[1] as usize,
                None => of_keys..of_keys + 1,
            };
            let mut keys = keys.filter(|at| texts.is_valid(*at)).map(|at| texts.value(at));
            let has = |key: &str| names.iter().any(|name| name.starts_with('"') && is_text(name, key));
            out.append_value(if all { keys.all(has) } else { keys.any(has) });
        }
        Ok(Arc::new(out.finish()))
    });
    test.keeping_constants()
}

fn combine(name: &str, both: fn(Json, Json) -> Json) -> Function {
    Function::new(name, Volatility::Immutable, SqlType::Jsonb, move |args| {
        let right = args.text(1)?;
        each(args, |row, document| match right.is_null(row) {
            true => Ok(None),
            false => Ok(Some(both(document, Json::parse(right.value(row))?).written())),
        })
    })
}

fn concat(left: Json, right: Json) -> Json {
    let list = |value: Json| match value {
        Json::Array(items) => items,
        other => vec![other],
    };
    match (left, right) {
        (Json::Object(mut left), Json::Object(right)) => {
            left.extend(right);
            Json::Object(left)
        }
        (left, right) => Json::Array(list(left).into_iter().chain(list(right)).collect()),
    }
}

fn delete(args: &Args<'_>) -> Result<ArrayRef> {
    if matches!(args.ty(1), SqlType::Array(_)) {
        return delete_each(args);
    }
    let keys = args.text(1)?;
    let by_number = quiver_types::is_integer(args.ty(1));
    each(args, |row, mut document| {
        if keys.is_null(row) {
            return Ok(None);
        }
        let key = keys.value(row);
        check_container(&document)?;
        match &mut document {
            Json::Object(map) if !by_number => {
                map.shift_remove(key);
            }
            Json::Object(_) if by_number => {
                return Err(wrong("cannot delete from object using integer index"));
            }
            Json::Array(items) if by_number => {
                let index: i64 = key.parse().unwrap_or(0);
                let count = i64::try_from(items.len()).unwrap_or(0);
                let index = if index < 0 { index + count } else { index };
                if let Ok(index) = usize::try_from(index)
                    && index < items.len()
                {
                    items.remove(index);
                }
            }
            Json::Array(items) => items.retain(|item| item.as_str() != Some(key)),
            _ => {}
        }
        Ok(Some(document.written()))
    })
}

fn wrong(message: &str) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// 22023 for a document that has no parts to delete.
fn check_container(document: &Json) -> Result<()> {
    if document.is_scalar() { Err(wrong("cannot delete from scalar")) } else { Ok(()) }
}

/// `document - ARRAY[keys]`.
fn delete_each(args: &Args<'_>) -> Result<ArrayRef> {
    let lists = args.cast(1, &SqlType::Array(Box::new(SqlType::Text)))?;
    let lists = lists.as_list::<i32>();
    each(args, |row, mut document| {
        if lists.is_null(row) {
            return Ok(None);
        }
        let keys = lists.value(row);
        check_container(&document)?;
        for key in keys.as_string::<i32>().iter().flatten() {
            match &mut document {
                Json::Object(map) => drop(map.shift_remove(key)),
                Json::Array(items) => items.retain(|item| item.as_str() != Some(key)),
                _ => {}
            }
        }
        Ok(Some(document.written()))
    })
}

pub(super) fn functions() -> Vec<Function> {
    let immutable = Volatility::Immutable;
    let mut list = Vec::new();
    for prefix in ["json", "jsonb"] {
        list.push(Function::new(&format!("{prefix}_typeof"), immutable, SqlType::Text, |args| {
            each(args, |_, value| Ok(Some(kind(&value).to_owned())))
        }));
        list.push(Function::new(&format!("{prefix}_array_length"), immutable, SqlType::Int4, |args| {
            let counts = each(args, |_, value| match value {
                Json::Array(items) => Ok(Some(items.len().to_string())),
                Json::Object(_) => Err(wrong("cannot get array length of a non-array")),
                _ => Err(wrong("cannot get array length of a scalar")),
            })?;
            Ok(arrow::compute::cast(&counts, &SqlType::Int4.arrow_type())?)
        }));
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
        each_text(args, |row, document| {
            let path: Vec<Option<&str>> =
                steps.iter().map(|step| step.is_valid(row).then(|| step.value(row))).collect();
            walk(document, &path)?.map_or(Ok(None), show)
        })
    })
}

fn kind(value: &Json) -> &'static str {
    match value {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}
