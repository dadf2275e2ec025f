//! Converts values to JSON: `to_json`, `json_build_object`, related functions and the JSON aggregates. json is formatted as
//! PostgreSQL formats it, and jsonb is the canonical form of the same text.

use crate::SessionContext;
use crate::{Args, Function};
use arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder, StructArray};
use datafusion::logical_expr::Volatility;
use quiver_base::{Error, MultiArrays, RecordType, Result, SqlState, SqlType};
use quiver_types::decode::{canonical_jsonb, put_string};
use quiver_types::{CastContext, CastStyle, cast_array, to_text_array};
use std::collections::HashSet;
use std::sync::Arc;

/// A column's values as JSON texts; NULL stays NULL.
fn json_texts(array: &ArrayRef, ty: &SqlType, style: &CastStyle) -> Result<Vec<Option<String>>> {
    separated(array, ty, ",", style)
}

/// A column's values as JSON texts, with `separator` between the items of arrays but not of nested arrays; NULL stays NULL.
fn separated(
    array: &ArrayRef,
    ty: &SqlType,
    separator: &str,
    style: &CastStyle,
) -> Result<Vec<Option<String>>> {
    let item = match ty {
        SqlType::Array(item) => Some((**item).clone()),
        SqlType::Int2Vector => Some(SqlType::Int2),
        SqlType::OidVector => Some(SqlType::Oid),
        _ => None,
    };
    if let (Some(item), Some(list)) = (item, array.as_list_opt::<i32>()) {
        let items = json_texts(list.values(), &item, style)?;
        let text = |row: usize| {
            let range = list.value_offsets()[row] as usize..list.value_offsets()[row + 1] as usize;
            let items = items[range].iter().map(|item| item.as_deref().unwrap_or("null"));
            format!("[{}]", items.collect::<Vec<_>>().join(separator))
        };
        return Ok((0..list.len()).map(|row| list.is_valid(row).then(|| text(row))).collect());
    }
    if let (SqlType::Record(record), Some(rows)) = (ty, array.as_struct_opt()) {
        return objects(rows, record, separator, style);
    }
    if let SqlType::MultiArray(item) = ty {
        let arrays = MultiArrays::of(array, ty)?;
        let items = json_texts(arrays.values(), item, style)?;
        let text = |row| nested(arrays.dimensions(row), &items[arrays.places(row)], separator);
        return Ok((0..array.len()).map(|row| arrays.is_valid(row).then(|| text(row))).collect());
    }
    if *ty == SqlType::Hstore {
        let objects = cast_array(array, ty, &SqlType::Json, CastContext::Explicit, style)?;
        return json_texts(&objects, &SqlType::Json, style);
    }
    let texts = match ty {
        // JSON has ISO dates under every DateStyle.
        SqlType::Date | SqlType::Timestamp(_) | SqlType::Timestamptz(_) => {
            to_text_array(array, ty, &style.portable())?
        }
        _ => to_text_array(array, ty, style)?,
    };
    Ok(texts.iter().map(|text| text.map(|text| scalar(text, ty))).collect())
}

/// The items of an array with these dimensions as nested JSON arrays.
fn nested(dimensions: &[i32], items: &[Option<String>], separator: &str) -> String {
    let parts: Vec<String> = match dimensions {
        [] | [_] => items.iter().map(|item| or_null(item).to_owned()).collect(),
        [outer, inner @ ..] => {
            items.chunks(items.len() / *outer as usize).map(|it| nested(inner, it, ",")).collect()
        }
    };
    format!("[{}]", parts.join(separator))
}

/// Rows as objects, their members in the order of the fields.
fn objects(
    rows: &StructArray,
    record: &RecordType,
    separator: &str,
    style: &CastStyle,
) -> Result<Vec<Option<String>>> {
    let mut members = Vec::with_capacity(record.fields.len());
    for (column, (name, ty)) in rows.columns().iter().zip(&record.fields) {
        let mut key = String::new();
        put_string(name, &mut key);
        members.push((key, json_texts(column, ty, style)?));
    }
    let object = |row: usize| {
        let parts = members.iter().flat_map(|(key, values)| [separator, key, ":", or_null(&values[row])]);
        ["{"].into_iter().chain(parts.skip(1)).chain(["}"]).collect::<Vec<_>>().concat()
    };
    Ok((0..rows.len()).map(|row| rows.is_valid(row).then(|| object(row))).collect())
}

fn scalar(text: &str, ty: &SqlType) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    match ty {
        SqlType::Json | SqlType::Jsonb | SqlType::Bool => out.push_str(text),
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => out.push_str(text),
        // NaN and the infinities are not valid JSON numbers.
        SqlType::Float4 | SqlType::Float8 | SqlType::Numeric(_) if !text.ends_with(['N', 'y']) => {
            out.push_str(text)
        }
        SqlType::Timestamp(_) => put_string(&text.replacen(' ', "T", 1), &mut out),
        SqlType::Timestamptz(_) => {
            // The minutes of an offset are written even if they are zero.
            let (text, era) = text.strip_suffix(" BC").map_or((text, ""), |text| (text, " BC"));
            let whole = text.rsplit(['+', '-']).next().is_some_and(|offset| offset.len() == 2);
            let minutes = if whole { ":00" } else { "" };
            put_string(&format!("{}{minutes}{era}", text.replacen(' ', "T", 1)), &mut out);
        }
        _ => put_string(text, &mut out),
    }
    out
}

fn null_key() -> Error {
    Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")
}

/// Builds the result array. The texts are kept unchanged for json, and converted to canonical form for jsonb.
fn finish(texts: Vec<Option<String>>, ty: &SqlType) -> Result<ArrayRef> {
    let mut out = StringBuilder::new();
    for text in texts {
        match (text, ty) {
            (Some(text), SqlType::Jsonb) => out.append_value(canonical_jsonb(&text)?),
            (text, _) => out.append_option(text),
        }
    }
    Ok(Arc::new(out.finish()))
}

fn columns(args: &Args<'_>, style: &CastStyle) -> Result<Vec<Vec<Option<String>>>> {
    (0..args.count()).map(|index| json_texts(args.array(index), args.ty(index), style)).collect()
}

fn or_null(text: &Option<String>) -> &str {
    text.as_deref().unwrap_or("null")
}

fn build_object<const SKIPS_NULLS: bool, const HAS_UNIQUE_KEYS: bool>(
    args: &Args<'_>,
    ty: &SqlType,
    style: &CastStyle,
) -> Result<ArrayRef> {
    if args.count() % 2 == 1 {
        return Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "argument list must have even number of elements",
        ));
    }
    let columns = columns(args, style)?;
    let mut out = Vec::with_capacity(args.rows());
    for row in 0..args.rows() {
        let mut pairs = Vec::with_capacity(columns.len() / 2);
        let mut keys = HashSet::new();
        for pair in columns.as_chunks::<2>().0 {
            let key = pair[0][row].as_deref().ok_or_else(|| match ty {
                SqlType::Jsonb => Error::new(SqlState::INVALID_PARAMETER_VALUE, "key must not be null"),
                _ => null_key(),
            })?;
            if key.starts_with(['[', '{']) {
                let message = "key value must be scalar, not array, composite, or json";
                return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            if HAS_UNIQUE_KEYS && !keys.insert(as_key(key)) {
                let named = if *ty == SqlType::Jsonb { String::new() } else { format!(": {}", as_key(key)) };
                let message = format!("duplicate JSON object key value{named}");
                return Err(Error::new(SqlState::DUPLICATE_JSON_OBJECT_KEY_VALUE, message));
            }
            // PostgreSQL also omits a JSON null from `jsonb`, but not from `json`.
            let is_null =
                pair[1][row].as_deref().is_none_or(|value| value == "null" && *ty == SqlType::Jsonb);
            if !SKIPS_NULLS || !is_null {
                pairs.push(format!("{} : {}", as_key(key), or_null(&pair[1][row])));
            }
        }
        out.push(Some(format!("{{{}}}", pairs.join(", "))));
    }
    finish(out, ty)
}

/// Converts any JSON value to a string for use as a key.
fn as_key(json: &str) -> String {
    if json.starts_with('"') {
        return json.to_owned();
    }
    let mut out = String::new();
    put_string(json, &mut out);
    out
}

fn build_array<const SKIPS_NULLS: bool>(
    args: &Args<'_>,
    ty: &SqlType,
    style: &CastStyle,
) -> Result<ArrayRef> {
    let columns = columns(args, style)?;
    let row = |row: usize| {
        let items: Vec<&str> = columns
            .iter()
            .map(|column| &column[row])
            .filter(|it| !SKIPS_NULLS || it.is_some())
            .map(or_null)
            .collect();
        Some(format!("[{}]", items.join(", ")))
    };
    finish((0..args.rows()).map(row).collect(), ty)
}

/// `json_object('{k, v}')`, `json_object(keys, values)`.
fn object_of_arrays(args: &Args<'_>, ty: &SqlType, _style: &CastStyle) -> Result<ArrayRef> {
    let list = SqlType::MultiArray(Box::new(SqlType::Text));
    let lists = (0..args.count())
        .map(|index| MultiArrays::of(&args.cast(index, &list)?, &list))
        .collect::<Result<Vec<_>>>()?;
    let mut out = Vec::with_capacity(args.rows());
    for row in 0..args.rows() {
        if lists.iter().any(|list| !list.is_valid(row)) {
            out.push(None);
            continue;
        }
        for list in &lists {
            let message = match (list.dimensions(row), lists.len()) {
                ([] | [_], _) | ([_, 2], 1) => continue,
                ([_, _], 1) => "array must have two columns",
                _ => "wrong number of array subscripts",
            };
            return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        let items: Vec<StringArray> =
            lists.iter().map(|list| list.items().value(row).as_string::<i32>().clone()).collect();
        let texts = |items: &StringArray| items.iter().map(|it| it.map(str::to_owned)).collect::<Vec<_>>();
        let pairs: Vec<(Option<String>, Option<String>)> = match items.as_slice() {
            [all] if all.len() % 2 == 0 => {
                texts(all).as_chunks::<2>().0.iter().map(|pair| (pair[0].clone(), pair[1].clone())).collect()
            }
            [keys, values] if keys.len() == values.len() => {
                texts(keys).into_iter().zip(texts(values)).collect()
            }
            [_] => {
                return Err(Error::new(
                    SqlState::ARRAY_SUBSCRIPT_ERROR,
                    "array must have even number of elements",
                ));
            }
            _ => return Err(Error::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions")),
        };
        let mut members = Vec::with_capacity(pairs.len());
        for (key, value) in pairs {
            let mut member = String::new();
            put_string(&key.ok_or_else(null_key)?, &mut member);
            member.push_str(" : ");
            match value {
                Some(value) => put_string(&value, &mut member),
                None => member.push_str("null"),
            }
            members.push(member);
        }
        out.push(Some(format!("{{{}}}", members.join(", "))));
    }
    finish(out, ty)
}

/// Converts an array or a row to JSON. If the second argument is true, each item is on its own line.
fn array_to_json(args: &Args<'_>, ty: &SqlType, style: &CastStyle) -> Result<ArrayRef> {
    let plain = json_texts(args.array(0), args.ty(0), style)?;
    if args.count() == 1 {
        return finish(plain, ty);
    }
    let pretty = separated(args.array(0), args.ty(0), ",\n ", style)?;
    let flags = args.bool(1)?;
    let chosen = plain.into_iter().zip(pretty).enumerate();
    let chosen = chosen.map(|(row, (plain, pretty))| match flags.is_valid(row) {
        true => {
            if flags.value(row) {
                pretty
            } else {
                plain
            }
        }
        false => None,
    });
    finish(chosen.collect(), ty)
}

pub(crate) fn functions(context: &SessionContext) -> Vec<Function> {
    let mut list = Vec::new();
    for ty in [SqlType::Json, SqlType::Jsonb] {
        let mut add = |name: &str, body: fn(&Args<'_>, &SqlType, &CastStyle) -> Result<ArrayRef>| {
            let (result, style) = (ty.clone(), context.style.clone());
            let body = move |args: &Args<'_>| body(args, &result, &style);
            list.push(Function::new(
                &name.replace("json", &ty.to_string()),
                Volatility::Stable,
                ty.clone(),
                body,
            ));
        };
        add("json_build_object", build_object::<false, false>);
        add("json_build_array", build_array::<false>);
        // ABSENT ON NULL and WITH UNIQUE KEYS in the constructors of SQL/JSON.
        add("json_build_object_without_nulls", build_object::<true, false>);
        add("json_build_object_unique", build_object::<false, true>);
        add("json_build_object_unique_without_nulls", build_object::<true, true>);
        add("json_build_array_without_nulls", build_array::<true>);
        add("json_object", object_of_arrays);
        add("to_json", |args, ty, style| finish(json_texts(args.array(0), args.ty(0), style)?, ty));
        if ty == SqlType::Json {
            add("array_to_json", array_to_json);
            add("row_to_json", array_to_json);
        }
    }
    list
}
