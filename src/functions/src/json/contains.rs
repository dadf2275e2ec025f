//! Evaluates `jsonb @> constant` on the text of documents, without parsing each document into a tree.

use super::raw::{as_text, elements, members};
use super::sort_key::number_key;
use quiver_base::{Result, check_interrupts};
use quiver_types::decode::Json;

/// The maximum number of array items in a constant for which a document's text is rescanned once per item.
const ITEMS_MAX: usize = 16;

/// The value that documents are tested for.
pub(crate) struct Part {
    json: Json,
    is_small: bool,
}

impl Part {
    pub(crate) fn new(json: Json) -> Part {
        let is_small = items(&json) <= ITEMS_MAX;
        Part { json, is_small }
    }

    /// Whether a jsonb document contains this value.
    pub(crate) fn is_in(&self, document: &str) -> Result<bool> {
        if !self.is_small {
            return contains_tree(&Json::parse(document)?, &self.json);
        }
        // A top-level array contains a scalar that is one of its items.
        if self.json.is_scalar() && document.starts_with('[') {
            return any(elements(document)?, |item| is_inside(item, &self.json));
        }
        is_inside(document, &self.json)
    }
}

/// Counts the items of all arrays in a value.
fn items(part: &Json) -> usize {
    match part {
        Json::Array(list) => list.len() + list.iter().map(items).sum::<usize>(),
        Json::Object(members) => members.values().map(items).sum(),
        _ => 0,
    }
}

fn is_inside(whole: &str, part: &Json) -> Result<bool> {
    match part {
        Json::Object(wanted) => {
            if !whole.starts_with('{') {
                return Ok(false);
            }
            let found: Vec<_> = members(whole)?.collect();
            for (key, value) in wanted {
                match found.iter().find(|(name, _)| is_text(name, key)) {
                    Some((_, found)) if is_inside(found, value)? => {}
                    _ => return Ok(false),
                }
            }
            Ok(true)
        }
        Json::Array(wanted) => {
            if !whole.starts_with('[') {
                return Ok(false);
            }
            let found: Vec<_> = elements(whole)?.collect();
            for value in wanted {
                check_interrupts()?;
                if !any(found.iter().copied(), |item| is_inside(item, value))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        Json::String(text) => Ok(whole.starts_with('"') && is_text(whole, text)),
        Json::Number(number) => {
            let is_number = !whole.starts_with(['"', '[', '{', 't', 'f', 'n']);
            // An integer has only one text form.
            let is_plain = |number: &str| number.bytes().all(|byte| byte.is_ascii_digit());
            let is_other = || is_plain(whole) && is_plain(number);
            Ok(is_number && (whole == number || !is_other() && equal(&Json::Number(whole.to_owned()), part)))
        }
        Json::Bool(value) => Ok(whole == if *value { "true" } else { "false" }),
        Json::Null => Ok(whole == "null"),
    }
}

/// Whether a quoted JSON string equals `text`.
pub(crate) fn is_text(written: &str, text: &str) -> bool {
    match (written.as_bytes(), text.as_bytes()) {
        ([b'"', first, ..], [wanted, ..]) if first != wanted && *first != b'\\' => false,
        // An escape is longer than the character that it stands for.
        ([b'"', inner @ .., b'"'], text) if inner.len() < text.len() => false,
        ([b'"', inner @ .., b'"'], text) if !inner.contains(&b'\\') => inner == text,
        _ => as_text(written).is_ok_and(|found| found.as_deref() == Some(text)),
    }
}

fn any<T>(items: impl IntoIterator<Item = T>, holds: impl Fn(T) -> Result<bool>) -> Result<bool> {
    for item in items {
        if holds(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Containment as in PostgreSQL: a top-level array contains its scalar items, but nested values must be of the same kind.
fn contains_tree(whole: &Json, part: &Json) -> Result<bool> {
    match whole {
        Json::Array(items) if part.is_scalar() => Ok(items.iter().any(|item| equal(item, part))),
        _ => contains_inside(whole, part),
    }
}

fn contains_inside(whole: &Json, part: &Json) -> Result<bool> {
    match (whole, part) {
        (Json::Object(whole), Json::Object(part)) => all(part, |(key, value)| match whole.get(key) {
            Some(found) => contains_inside(found, value),
            None => Ok(false),
        }),
        // This compares every pair of items, which is slow for long arrays.
        (Json::Array(whole), Json::Array(part)) => all(part, |value| {
            check_interrupts()?;
            let lacks = all(whole, |found| contains_inside(found, value).map(|contains| !contains));
            lacks.map(|lacks| !lacks)
        }),
        (whole, part) => Ok(equal(whole, part)),
    }
}

/// Whether a condition that can fail holds for all.
fn all<T>(items: impl IntoIterator<Item = T>, holds: impl Fn(T) -> Result<bool>) -> Result<bool> {
    for item in items {
        if !holds(item)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn equal(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Number(a), Json::Number(b)) => number_key(a) == number_key(b),
        _ => a == b,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For every pair of documents, the test on their text agrees with the test on their trees.
    #[test]
    fn documents_contain_what_their_trees_contain() -> Result<()> {
        let documents = [
            "1",
            "1.0",
            "\"1\"",
            "null",
            "true",
            "[]",
            "{}",
            "[1, 2]",
            "[2]",
            "[[1]]",
            "[null]",
            "{\"a\": 1}",
            "{\"a\": {\"b\": [1, {\"c\": \"d\"}]}}",
            "{\"a\": {\"b\": [{\"c\": \"d\"}]}}",
            "{\"a\": {}}",
            "[{\"a\": 1}, \"x\\\"y\", \"\\u00e9\"]",
            "\"x\\\"y\"",
            "[\"é\"]",
            "{\"é\": 1, \"a\": [1, 1.50]}",
            "{\"a\": [1.5]}",
            "[1, [2, 3]]",
            "[[3]]",
            "-0",
            "0",
            "[0.0, -1e2]",
            "[-100]",
        ];
        for whole in documents {
            for part in documents {
                let (tree, json) = (Json::parse(whole)?, Json::parse(part)?);
                let expected = contains_tree(&tree, &json)?;
                assert_eq!(Part::new(json).is_in(&tree.written())?, expected, "{whole} @> {part}");
            }
        }
        Ok(())
    }
}
