//! The keys of a look-up. They are encoded and hashed once, however many chunks and segments are searched for them.

use arrow::array::ArrayRef;
use quiver_base::Result;
use quiver_base::key::{KeyEncoder, key_hash};
use std::ops::Range;

/// The first 16 bytes of an encoded key, as a number that sorts as they do.
pub(crate) fn key_prefix(key: &[u8]) -> u128 {
    let (mut prefix, length) = ([0; size_of::<u128>()], key.len().min(size_of::<u128>()));
    prefix[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(prefix)
}

/// A key that has yet to be found.
#[derive(Debug)]
pub(crate) struct WantedKey {
    pub(crate) hash: u64,
    /// See [`key_prefix`].
    pub(crate) prefix: u128,
    bytes: Range<usize>,
}

/// A list of keys.
#[derive(Debug)]
pub(crate) struct EncodedKeys {
    bytes: Vec<u8>,
    /// `None` for a key that contains a NULL or has been found.
    keys: Vec<Option<WantedKey>>,
}

impl EncodedKeys {
    /// Encodes keys from one array for each key column.
    pub(crate) fn new(columns: &[ArrayRef]) -> Result<EncodedKeys> {
        let encoder = KeyEncoder::new(columns)?;
        let rows = columns.first().map_or(0, |column| column.len());
        let mut bytes = Vec::with_capacity(rows * columns.len() * size_of::<i64>());
        let encode = |row| {
            let start = bytes.len();
            encoder.encode(row, &mut bytes).then(|| {
                let key = &bytes[start..];
                WantedKey { hash: key_hash(key), prefix: key_prefix(key), bytes: start..bytes.len() }
            })
        };
        let keys = (0..rows).map(encode).collect();
        Ok(EncodedKeys { bytes, keys })
    }

    /// The number of keys, including those that are not wanted.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The keys that have yet to be found, each with its position in the list.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = (usize, &WantedKey)> {
        self.keys.iter().enumerate().filter_map(|(at, key)| Some((at, key.as_ref()?)))
    }

    /// Whether the key at a position is wanted and has these bytes.
    pub(crate) fn matches(&self, at: usize, bytes: &[u8]) -> bool {
        self.keys[at].as_ref().is_some_and(|key| self.bytes[key.bytes.clone()] == *bytes)
    }

    /// Excludes a key that has been found from further searches.
    pub(crate) fn forget(&mut self, at: usize) {
        self.keys[at] = None;
    }
}
