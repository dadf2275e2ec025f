//! The operators `||` and `-` of `jsonb`. They change only the top level of a document, so they copy its parts without parsing them.

use super::contains::is_text;
use super::documents::sort_key;
use super::raw::{elements, members};
use super::wrong;
use crate::Args;
use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use quiver_base::{Result, SqlType};
use std::sync::Arc;

/// `left || right`.
pub(super) fn concat(args: &Args<'_>) -> Result<ArrayRef> {
    let (left, right) = (documents(args, 0)?, documents(args, 1)?);
    let joined = left.iter().zip(&right).map(|(left, right)| Some(concatenated(left?, right?)));
    Ok(Arc::new(joined.collect::<StringArray>()))
}

/// `document - key`, `document - ARRAY[keys]` and `document - place`.
pub(super) fn delete(args: &Args<'_>) -> Result<ArrayRef> {
    let documents = documents(args, 0)?;
    let each = |operands: &dyn Array, change: &dyn Fn(&str, usize) -> Result<String>| {
        let changed = documents.iter().enumerate().map(|(row, document)| {
            match document.filter(|_| operands.is_valid(row)) {
                Some(document) if document.starts_with(['{', '[']) => change(document, row).map(Some),
                Some(_) => Err(wrong("cannot delete from scalar")),
                None => Ok(None),
            }
        });
        Ok(Arc::new(changed.collect::<Result<StringArray>>()?) as ArrayRef)
    };
    match args.ty(1) {
        SqlType::Array(_) => {
            let lists = args.cast(1, &SqlType::Array(Box::new(SqlType::Text)))?;
            each(&lists, &|document, row| {
                let keys = lists.as_list::<i32>().value(row);
                without(document, |name| {
                    keys.as_string::<i32>().iter().flatten().any(|key| is_text(name, key))
                })
            })
        }
        ty if quiver_types::is_integer(ty) => {
            let places = args.int8(1)?;
            each(&places, &|document, row| without_item(document, places.value(row)))
        }
        _ => {
            let keys = args.text(1)?;
            each(&keys, &|document, row| without(document, |name| is_text(name, keys.value(row))))
        }
    }
}

/// An argument in the text form of `jsonb`, whose parts are in that form too.
fn documents(args: &Args<'_>, index: usize) -> Result<StringArray> {
    match args.ty(index) {
        SqlType::Jsonb => args.text(index),
        _ => Ok(args.cast(index, &SqlType::Jsonb)?.as_string().clone()),
    }
}

fn concatenated(left: &str, right: &str) -> String {
    if left.starts_with('{') && right.starts_with('{') {
        // The sort is stable, so of two equal names the right one comes first, and stays.
        let all = [right, left].into_iter().filter_map(|side| members(side).ok()).flatten();
        let mut all: Vec<_> = all.map(|member| (sort_key(member.0), member)).collect();
        all.sort_by(|(a, _), (b, _)| a.cmp(b));
        all.dedup_by(|(later, _), (earlier, _)| later == earlier);
        return object(all.into_iter().map(|(_, member)| member));
    }
    let items = [left, right].map(|side| side.strip_circumfix('[', ']').unwrap_or(side));
    array(items.into_iter().filter(|items| !items.is_empty()))
}

/// An object without the members, or an array without the strings, that pass a test. The test gets a string with its quotes.
fn without(document: &str, is_deleted: impl Fn(&str) -> bool) -> Result<String> {
    Ok(match document.starts_with('{') {
        true => object(members(document)?.filter(|(name, _)| !is_deleted(name))),
        false => array(elements(document)?.filter(|item| !(item.starts_with('"') && is_deleted(item)))),
    })
}

fn without_item(document: &str, place: i64) -> Result<String> {
    if document.starts_with('{') {
        return Err(wrong("cannot delete from object using integer index"));
    }
    let items = elements(document)?;
    let place = if place < 0 { place + items.clone().count() as i64 } else { place };
    Ok(array(items.zip(0..).filter(|(_, at)| *at != place).map(|(item, _)| item)))
}

fn object<'a>(members: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = String::from("{");
    for (at, (name, value)) in members.enumerate() {
        text.extend([if at > 0 { ", " } else { "" }, name, ": ", value]);
    }
    text + "}"
}

fn array<'a>(items: impl Iterator<Item = &'a str>) -> String {
    let mut text = String::from("[");
    for (at, item) in items.enumerate() {
        text.extend([if at > 0 { ", " } else { "" }, item]);
    }
    text + "]"
}
