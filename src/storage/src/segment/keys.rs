//! Finds the rows of a segment by the values of a unique key. `cold_keys.rs` does so for key files that stay in a remote store.

use super::Segment;
use super::parts::named;
use crate::encoded_keys::EncodedKeys;
use crate::indexes::lookup::key_index::{KeyIndex, KeyIndexBuilder};
use crate::objects::ObjectRef;
use crate::{KeyDef, TableLayout};
use quiver_base::Result;
use quiver_base::key::{KeyEncoder, key_hash};
use std::sync::Arc;

/// With fewer keys than this, looking them up in a local file is faster than reading the file's key range first.
const BOUNDED_KEYS_MIN: usize = 32;

/// A row that has a wanted key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyMatch {
    /// The index of the key in the list of wanted keys.
    pub(crate) wanted: usize,
    /// The row's position.
    pub(crate) position: u32,
}

impl Segment {
    /// Finds the rows, including dead rows, whose key equals one of `keys`. A segment that has no file for the key builds
    /// an index in memory on first use.
    pub(crate) fn find_keys(
        &self,
        layout: &TableLayout,
        key: &KeyDef,
        keys: &EncodedKeys,
    ) -> Result<Vec<KeyMatch>> {
        let mut found = self.key_candidates(layout, key, keys)?;
        if found.is_empty() {
            return Ok(found);
        }
        if self.has_cold_rows() {
            let rows: Vec<_> = found.iter().map(|it| it.position..it.position + 1).collect();
            self.prefetch_keyed_rows(&key.columns, &rows)?;
        }
        let values = match found.as_slice() {
            // A range read avoids a copy, and the value is only compared.
            [only] => self.read_arrays(layout, &key.columns, only.position..only.position + 1)?,
            _ => {
                let positions: Vec<u32> = found.iter().map(|candidate| candidate.position).collect();
                self.take_arrays(layout, &key.columns, &positions)?
            }
        };
        let encoder = KeyEncoder::new(&values)?;
        let mut bytes = Vec::new();
        let mut row = 0;
        found.retain(|candidate| {
            bytes.clear();
            let same = encoder.encode(row, &mut bytes) && keys.matches(candidate.wanted, &bytes);
            row += 1;
            same
        });
        Ok(found)
    }

    /// The rows that have the hash of a wanted key.
    fn key_candidates(
        &self,
        layout: &TableLayout,
        key: &KeyDef,
        keys: &EncodedKeys,
    ) -> Result<Vec<KeyMatch>> {
        if let Some(found) = self.cold_key_candidates(key, keys)? {
            return Ok(found);
        }
        let file = self.meta.key_file(key).filter(|_| self.is_local() && keys.len() >= BOUNDED_KEYS_MIN);
        let range = file.map(|file| self.key_range(file)).transpose()?.flatten();
        let possible = keys.wanted().filter(|(_, key)| range.is_none_or(|it| it.contains(key.prefix)));
        let (index, mut found) = (self.key_index(layout, key)?, Vec::new());
        for (wanted, key) in possible {
            found.extend(index.candidates(key.hash).map(|position| KeyMatch { wanted, position }));
        }
        index.intact()?;
        Ok(found)
    }

    pub(super) fn open_key_index(&self, object: &ObjectRef) -> Result<KeyIndex> {
        let env = &self.parts.env;
        env.objects.map_as(object, |map| KeyIndex::open(&map, self.meta.rows, &env.memory))
    }

    fn key_index(&self, layout: &TableLayout, key: &KeyDef) -> Result<Arc<KeyIndex>> {
        self.parts.keys.get_while(
            (key.id, key.columns.clone()),
            |index| index.is_whole(),
            || {
                let Some(object) = self.meta.key_file(key) else {
                    return Ok(Arc::new(self.build_key_index(layout, key)?));
                };
                let index = self.open_key_index(object);
                Ok(Arc::new(index.map_err(|e| named(object, e))?))
            },
        )
    }

    fn build_key_index(&self, layout: &TableLayout, key: &KeyDef) -> Result<KeyIndex> {
        let mut builder = KeyIndexBuilder::new(&self.parts.env.memory);
        let mut bytes = Vec::new();
        for rows in self.index_batches(layout, &key.columns) {
            let values = self.read(layout, &key.columns, rows.clone())?;
            let encoder = KeyEncoder::new(values.columns())?;
            builder.reserve(values.num_rows())?;
            for row in 0..values.num_rows() {
                bytes.clear();
                if encoder.encode(row, &mut bytes) {
                    builder.add(key_hash(&bytes), rows.start + row as u32);
                }
            }
        }
        builder.build(self.meta.rows)
    }
}
