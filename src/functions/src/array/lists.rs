//! Set-returning functions, implemented as functions that return a list, which `unnest` turns into rows.

use crate::json::raw::{as_text, as_written, elements, members};
use crate::{Args, Function};
use arrow::array::*;
use arrow::datatypes::Int64Type;
use datafusion::logical_expr::Volatility;
use quiver_base::{Result, SqlType};
use quiver_types::decode::canonical_jsonb;
use std::borrow::Cow;
use std::sync::Arc;

fn array(item: SqlType) -> SqlType {
    SqlType::Array(Box::new(item))
}

pub(crate) fn functions() -> Vec<Function> {
    let mut list = vec![
        Function::new("ordinals_list", Volatility::Immutable, array(SqlType::Int8), ordinals),
        // information_schema._pg_expandarray's columns: the items of an array, and their numbers.
        Function::typed(
            "items_list",
            Volatility::Immutable,
            |types| Ok(items_type(types)),
            |args| Ok(arrow::compute::cast(args.array(0), &items_type(args.types).arrow_type())?),
        ),
        Function::new("numbers_list", Volatility::Immutable, array(SqlType::Int4), |args| {
            Ok(arrow::compute::cast(&ordinals(args)?, &array(SqlType::Int4).arrow_type())?)
        }),
        Function::new("option_names_list", Volatility::Immutable, array(SqlType::Text), |args| {
            options(args, |option| Some(option.split_once('=').map_or(option, |(name, _)| name).to_owned()))
        }),
        Function::new("option_values_list", Volatility::Immutable, array(SqlType::Text), |args| {
            options(args, |option| option.split_once('=').map(|(_, value)| value.to_owned()))
        }),
    ];
    for (prefix, ty) in [("json", SqlType::Json), ("jsonb", SqlType::Jsonb)] {
        let mut add = |name: &str, item: SqlType, take: Take| {
            let body = move |args: &Args<'_>| documents(args, prefix == "jsonb", take);
            let name = format!("{prefix}_{name}_list");
            list.push(Function::new(&name, Volatility::Immutable, array(item), body));
        };
        add("array_elements", ty.clone(), |text, out| append(out, elements(text)?.map(as_written)));
        add("array_elements_text", SqlType::Text, |text, out| append(out, elements(text)?.map(as_text)));
        add("object_keys", SqlType::Text, |text, out| {
            append(out, members(text)?.map(|(key, _)| as_text(key)))
        });
        add("object_values", ty.clone(), |text, out| {
            append(out, members(text)?.map(|(_, value)| as_written(value)))
        });
        add("object_texts", SqlType::Text, |text, out| {
            append(out, members(text)?.map(|(_, value)| as_text(value)))
        });
    }
    list
}

/// Appends the values that a function extracts from a document.
type Take = fn(&str, &mut StringBuilder) -> Result<()>;

fn append<'a>(
    out: &mut StringBuilder,
    mut parts: impl Iterator<Item = Result<Option<Cow<'a, str>>>>,
) -> Result<()> {
    parts.try_for_each(|part| part.map(|part| out.append_option(part)))
}

/// The plain array type with the same items, regardless of the lower bound.
fn items_type(types: &[SqlType]) -> SqlType {
    match types.first() {
        Some(SqlType::Int2Vector) => array(SqlType::Int2),
        Some(SqlType::OidVector) => array(SqlType::Oid),
        Some(ty @ SqlType::Array(_)) => ty.clone(),
        _ => array(SqlType::Text),
    }
}

/// The numbers from 1 to the length of the longest list.
fn ordinals(args: &Args<'_>) -> Result<ArrayRef> {
    let lists: Vec<Option<&ListArray>> =
        (0..args.count()).map(|index| args.array(index).as_list_opt::<i32>()).collect();
    let mut out = ListBuilder::new(PrimitiveBuilder::<Int64Type>::new())
        .with_field(Arc::new(SqlType::Int8.field("item", true)));
    for row in 0..args.rows() {
        let lengths = lists.iter().flatten().filter(|list| list.is_valid(row)).map(|it| it.value_length(row));
        for number in 1..=lengths.max().unwrap_or(0) {
            out.values().append_value(i64::from(number));
        }
        out.append(true);
    }
    Ok(Arc::new(out.finish()))
}

fn texts() -> ListBuilder<StringBuilder> {
    ListBuilder::new(StringBuilder::new()).with_field(Arc::new(SqlType::Text.field("item", true)))
}

fn options(args: &Args<'_>, part: fn(&str) -> Option<String>) -> Result<ArrayRef> {
    let lists = args.cast(0, &array(SqlType::Text))?;
    let mut out = texts();
    for list in lists.as_list::<i32>().iter() {
        if let Some(list) = &list {
            list.as_string::<i32>().iter().flatten().for_each(|option| {
                out.values().append_option(part(option));
            });
        }
        out.append(list.is_some());
    }
    Ok(Arc::new(out.finish()))
}

fn documents(args: &Args<'_>, is_jsonb: bool, take: Take) -> Result<ArrayRef> {
    let documents = args.text(0)?;
    // A literal has no type yet, so its text is not in the canonical form of jsonb.
    let untyped = is_jsonb && matches!(args.ty(0), SqlType::Unknown | SqlType::Text);
    let mut out = texts();
    for document in &documents {
        if let Some(text) = document {
            match untyped {
                true => take(&canonical_jsonb(text)?, out.values())?,
                false => take(text, out.values())?,
            }
        }
        out.append(document.is_some());
    }
    Ok(Arc::new(out.finish()))
}
