//! Orders texts by the rules of a language, with ICU4X. Texts that the language takes for equal are ordered by their bytes, unless
//! the collation is nondeterministic.
//!
//! A plan sorts by a key that is itself a text and ends with the original. Everything that orders texts by their bytes, such as `min`
//! or the frame of a window, therefore works on keys, and the original can be taken from the key that it chooses.

use super::comparable;
use crate::{Args, Function};
use arrow::array::{
    Array, ArrayRef, AsArray, Int32Array, ListArray, StringArray, StringBuilder, StructArray,
};
use arrow::datatypes::Fields;
use datafusion::logical_expr::Volatility;
use icu_collator::CollatorBorrowed;
use quiver_base::{Error, RecordType, Result, SqlState, SqlType};
use quiver_types::catalog::Collation;
use quiver_types::{CastContext, CastStyle, cast_array, is_text};
use std::sync::Arc;

/// Ends the sort key within a key. Its bytes are written as the characters after this one, so that a shorter sort key comes first.
const SEPARATOR: char = ' ';

pub(crate) fn functions() -> Vec<Function> {
    vec![
        Function::new("collation_key", Volatility::Immutable, SqlType::Text, key).keeping_constants(),
        Function::new("collation_value", Volatility::Immutable, SqlType::Text, value),
        Function::new("collation_compare", Volatility::Immutable, SqlType::Int4, compare).keeping_constants(),
    ]
}

struct Collator {
    language: CollatorBorrowed<'static>,
    is_deterministic: bool,
}

/// The collator that an argument names. Returns `None` for a collation that compares bytes.
fn collator(args: &Args<'_>, at: usize) -> Result<Option<Collator>> {
    let names = (at < args.count()).then(|| args.text(at)).transpose()?;
    let name = names.as_ref().and_then(|names| names.iter().next().flatten()).unwrap_or("default");
    let missing = || Error::new(SqlState::UNDEFINED_OBJECT, format!("collation \"{name}\" does not exist"));
    let collation = Collation::stored(name).ok_or_else(missing)?;
    let language = collation.language_tag().map(super::locale::collator_of).transpose()?;
    Ok(language.map(|language| Collator { language, is_deterministic: collation.is_deterministic() }))
}

fn check_count(args: &Args<'_>, least: usize) -> Result<()> {
    match args.count() < least {
        true => Err(Error::new(SqlState::UNDEFINED_FUNCTION, "a function of collations lacks an argument")),
        false => Ok(()),
    }
}

/// `collation_compare(left, right, collation)`: -1, 0 or 1. Unlike a key, it reads two texts only up to their first difference.
fn compare(args: &Args<'_>) -> Result<ArrayRef> {
    check_count(args, 3)?;
    let (left, right, collator) = (args.text(0)?, args.text(1)?, collator(args, 2)?);
    let pairs = left.iter().cycle().zip(right.iter().cycle()).take(args.rows());
    let order = |(left, right): (Option<&str>, Option<&str>)| {
        let (left, right) = left.zip(right)?;
        let by_language = collator.as_ref().map(|collator| collator.language.compare(left, right));
        Some(by_language.filter(|order| order.is_ne()).unwrap_or_else(|| left.cmp(right)) as i32)
    };
    Ok(Arc::new(pairs.map(order).collect::<Int32Array>()))
}

/// `collation_key(value, collation, …)`, of a text, an array of texts, or a row with a collation for each field.
fn key(args: &Args<'_>) -> Result<ArrayRef> {
    check_count(args, 2)?;
    let (values, ty) = match (args.ty(0), args.array(0).as_struct_opt()) {
        (SqlType::Record(record), Some(rows)) => with_keyed_fields(rows, record, args)?,
        (ty, _) => with_keys(args.array(0), ty, collator(args, 1)?.as_ref())?,
    };
    let keys = comparable(values, &ty)?;
    if ty == SqlType::Text {
        return Ok(keys);
    }
    let unsupported =
        || Error::new(SqlState::DATATYPE_MISMATCH, format!("collations are not supported by type {ty}"));
    let keys = keys.as_binary_opt::<i32>().ok_or_else(unsupported)?;
    Ok(Arc::new(
        keys.iter().map(|key| key.map(|key| characters(key).collect::<String>())).collect::<StringArray>(),
    ))
}

/// `collation_value(key)`: recovers the original text from a key.
fn value(args: &Args<'_>) -> Result<ArrayRef> {
    check_count(args, 1)?;
    let keys = args.text(0)?;
    Ok(Arc::new(keys.iter().map(|key| Some(key?.split_once(SEPARATOR)?.1)).collect::<StringArray>()))
}

/// Characters that sort as the bytes do, and after the separator.
fn characters(bytes: &[u8]) -> impl Iterator<Item = char> {
    bytes.iter().filter_map(|byte| char::from_u32(u32::from(SEPARATOR) + 1 + u32::from(*byte)))
}

/// Rows with keys in place of the texts of their fields, and their type.
fn with_keyed_fields(
    rows: &StructArray,
    record: &RecordType,
    args: &Args<'_>,
) -> Result<(ArrayRef, SqlType)> {
    let (mut columns, mut types) = (Vec::new(), Vec::new());
    for (at, (column, (name, ty))) in rows.columns().iter().zip(&record.fields).enumerate() {
        let (column, ty) = with_keys(column, ty, collator(args, at + 1)?.as_ref())?;
        columns.push(column);
        types.push((name.clone(), ty));
    }
    let fields = types.iter().zip(&columns);
    let fields: Fields = fields
        .map(|((name, ty), column)| ty.field(name, true).with_data_type(column.data_type().clone()))
        .collect();
    let rows = StructArray::try_new_with_length(fields, columns, rows.nulls().cloned(), rows.len())?;
    Ok((Arc::new(rows), SqlType::Record(Box::new(RecordType { oid: None, fields: types }))))
}

/// Values with keys in place of their texts, and their type.
fn with_keys(values: &ArrayRef, ty: &SqlType, collator: Option<&Collator>) -> Result<(ArrayRef, SqlType)> {
    match (ty, collator) {
        (SqlType::Array(item), Some(_)) if let Some(lists) = values.as_list_opt::<i32>() => {
            let (items, item) = with_keys(lists.values(), item, collator)?;
            let field = Arc::new(item.field("item", true).with_data_type(items.data_type().clone()));
            let lists = ListArray::try_new(field, lists.offsets().clone(), items, lists.nulls().cloned())?;
            Ok((Arc::new(lists), SqlType::Array(Box::new(item))))
        }
        (SqlType::MultiArray(item), Some(_)) => {
            let arrays = quiver_base::MultiArrays::of(values, ty)?;
            let lists: ArrayRef = Arc::new(arrays.items().clone());
            let (lists, keyed) = with_keys(&lists, &SqlType::Array(item.clone()), collator)?;
            let keys = arrays.with_items(lists.as_list().clone()).into_array(keyed.leaf())?;
            Ok((keys, SqlType::MultiArray(Box::new(keyed.leaf().clone()))))
        }
        (ty, Some(collator)) if is_text(ty) || *ty == SqlType::Unknown => {
            let texts = cast_array(values, ty, &SqlType::Text, CastContext::Explicit, &CastStyle::utc())?;
            Ok((Arc::new(keys_of_texts(texts.as_string(), collator)), SqlType::Text))
        }
        _ => Ok((values.clone(), ty.clone())),
    }
}

fn keys_of_texts(texts: &StringArray, collator: &Collator) -> StringArray {
    let (mut keys, mut sort_key, mut key) = (StringBuilder::new(), Vec::new(), String::new());
    for text in texts {
        let Some(text) = text else {
            keys.append_null();
            continue;
        };
        sort_key.clear();
        let Ok(()) = collator.language.write_sort_key_to(text, &mut sort_key);
        key.clear();
        key.extend(characters(&sort_key).chain([SEPARATOR]));
        if collator.is_deterministic {
            key.push_str(text);
        }
        keys.append_value(&key);
    }
    keys.finish()
}
