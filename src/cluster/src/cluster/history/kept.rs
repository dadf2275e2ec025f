//! Lists of objects that garbage collection must leave alone, because another history may need them. An operator releases the
//! objects by deleting the lists.
//!
//! A list is the text object `kept/<random name>`. It has a title line with the version, one line for each path, and a line with
//! the crc32c of everything before it.

use quiver_base::{Error, Result};
use quiver_storage::Objects;
use std::collections::BTreeSet;
use std::sync::Arc;

const DIRECTORY: &str = "kept";
const TITLE: &str = "Quiver kept objects 1\n";

/// The paths in all lists of a store.
pub(super) fn read(objects: &Objects) -> Result<BTreeSet<String>> {
    let mut kept = BTreeSet::new();
    for list in objects.list(DIRECTORY)? {
        let bytes = objects.get(&list.path)?;
        let paths = std::str::from_utf8(&bytes).ok().and_then(decode).ok_or_else(|| {
            Error::corrupt(format!("object \"{}\" is not a list of kept objects", list.path))
                .with_hint("Copy the objects that it names elsewhere if you need them, and delete the list.")
        })?;
        kept.extend(paths.lines().map(str::to_owned));
    }
    Ok(kept)
}

/// Adds a list to a store, and returns its path.
pub(super) fn write(objects: &Arc<Objects>, paths: &[String]) -> Result<String> {
    let lines: String = paths.iter().flat_map(|path| [path.as_str(), "\n"]).collect();
    let path = format!("{DIRECTORY}/{}", uuid::Uuid::new_v4().simple());
    objects.put(&path, encode(&lines).as_bytes())?;
    Ok(path)
}

fn encode(lines: &str) -> String {
    let body = format!("{TITLE}{lines}");
    format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()))
}

fn decode(text: &str) -> Option<&str> {
    let (lines, _) = text.strip_prefix(TITLE)?.rsplit_once("crc32c ")?;
    (encode(lines) == text).then_some(lines)
}
