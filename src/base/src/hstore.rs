//! Values of `hstore`. The stored bytes compare and sort as the values do in PostgreSQL. They consist of all keys and values in
//! sequence, a zero byte, the number of pairs, and then for each key and value the offset of its end and whether it is NULL.

use crate::{Error, Result};
use std::fmt::{self, Write};

/// The size of the entry that describes one key or value.
const ENTRY_BYTES: usize = 5;

/// Keys with values that may be NULL. The keys are unique, and sorted by their length and then by their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hstore(Vec<(String, Option<String>)>);

impl Hstore {
    /// Reads the stored bytes.
    pub fn decode(bytes: &[u8]) -> Result<Hstore> {
        let read = || {
            let (strings, entries) = bytes.split_at(bytes.iter().position(|byte| *byte == 0)?);
            let (strings, mut start) = (std::str::from_utf8(strings).ok()?, 0);
            let mut string = |entry: &[u8]| {
                let end = u32::from_be_bytes(*entry.first_chunk()?) as usize;
                let text = strings.get(std::mem::replace(&mut start, end)..end)?;
                Some((entry[ENTRY_BYTES - 1] == 0).then(|| text.to_owned()))
            };
            let pair = |both: &[u8; 2 * ENTRY_BYTES]| {
                Some((string(&both[..ENTRY_BYTES])??, string(&both[ENTRY_BYTES..])?))
            };
            entries
                .get(1 + size_of::<u32>()..)?
                .as_chunks::<{ 2 * ENTRY_BYTES }>()
                .0
                .iter()
                .map(pair)
                .collect::<Option<_>>()
        };
        read().map(Hstore).ok_or_else(|| Error::corrupt("malformed hstore value"))
    }

    /// The stored bytes.
    pub fn encode(&self) -> Vec<u8> {
        let (mut bytes, mut entries) = (Vec::new(), Vec::with_capacity(2 * ENTRY_BYTES * self.0.len()));
        for string in self.pairs().flat_map(|(key, value)| [Some(key), value]) {
            bytes.extend_from_slice(string.unwrap_or_default().as_bytes());
            entries.extend((bytes.len() as u32).to_be_bytes());
            entries.push(u8::from(string.is_none()));
        }
        bytes.push(0);
        bytes.extend((self.0.len() as u32).to_be_bytes());
        bytes.extend(entries);
        bytes
    }

    /// The keys and values in their order.
    pub fn pairs(&self) -> impl ExactSizeIterator<Item = (&str, Option<&str>)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_deref()))
    }

    /// The value of a key. The outer option is `None` if there is no such key.
    pub fn get(&self, key: &str) -> Option<Option<&str>> {
        let at = self.0.binary_search_by(|(own, _)| order(own).cmp(&order(key))).ok()?;
        Some(self.0[at].1.as_deref())
    }
}

fn order(key: &str) -> (usize, &str) {
    (key.len(), key)
}

/// If several pairs have the same key, the first pair is kept.
impl<S: Into<String>> FromIterator<(S, Option<S>)> for Hstore {
    fn from_iter<I: IntoIterator<Item = (S, Option<S>)>>(pairs: I) -> Hstore {
        let mut pairs: Vec<(String, Option<String>)> =
            pairs.into_iter().map(|(key, value)| (key.into(), value.map(Into::into))).collect();
        pairs.sort_by(|a, b| order(&a.0).cmp(&order(&b.0)));
        pairs.dedup_by(|later, first| later.0 == first.0);
        Hstore(pairs)
    }
}

impl fmt::Display for Hstore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (key, value)) in self.pairs().enumerate() {
            f.write_str(if at == 0 { "" } else { ", " })?;
            write_quoted(key, f)?;
            f.write_str("=>")?;
            match value {
                Some(value) => write_quoted(value, f)?,
                None => f.write_str("NULL")?,
            }
        }
        Ok(())
    }
}

fn write_quoted(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            f.write_char('\\')?;
        }
        f.write_char(c)?;
    }
    f.write_char('"')
}
