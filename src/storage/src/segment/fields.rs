//! Caches values that are computed from the rows of a segment, such as the document fields that filters extract. They share the
//! cache of decoded columns with the stored columns.

use super::Segment;
use crate::caches::column_cache::BlockKey;
use crate::{DocumentField, TableLayout};
use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, UInt32Array};
use arrow::compute::take;
use hashbrown::HashMap;
use parking_lot::Mutex;
use quiver_base::{Error, Result};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

/// A segment forgets all its cached fields when filters have requested more than this many.
const FIELDS_MAX: usize = 64;

/// The column numbers under which a segment's fields are cached. They count down from `u32::MAX`, so they cannot collide with the
/// positions of stored columns.
#[derive(Debug, Default)]
pub(super) struct FieldNumbers(Mutex<Numbered>);

#[derive(Debug, Default)]
struct Numbered {
    /// How many names have been forgotten. No number is used twice, because the cache may still hold values under it.
    forgotten: u32,
    names: Vec<String>,
    /// The first and the latest range of rows from which each field was extracted, by its number.
    extracted: HashMap<u32, [Range<u32>; 2]>,
}

impl FieldNumbers {
    /// The number of a field that has been extracted, with the first and the latest range of rows from which it was extracted.
    fn extracted(&self, name: &str) -> Option<(u32, [Range<u32>; 2])> {
        let Numbered { forgotten, names, extracted } = &*self.0.lock();
        let number =
            (u32::MAX - forgotten).checked_sub(names.iter().position(|known| known == name)? as u32)?;
        Some((number, extracted.get(&number)?.clone()))
    }

    /// Returns the number of a field, and assigns one if it has none. Returns `None` if the numbers are used up.
    fn of(&self, name: &str) -> Option<u32> {
        let Numbered { forgotten, names, extracted } = &mut *self.0.lock();
        let at = names.iter().position(|known| known == name).unwrap_or_else(|| {
            if names.len() == FIELDS_MAX {
                *forgotten = forgotten.saturating_add(FIELDS_MAX as u32);
                names.clear();
                extracted.clear();
            }
            names.push(name.to_owned());
            names.len() - 1
        });
        (*forgotten < u32::MAX / 2).then(|| u32::MAX - *forgotten - at as u32)
    }
}

impl Segment {
    /// The values of a field in a range of rows, dead ones included, as a dictionary.
    pub(crate) fn field(
        &self,
        layout: &TableLayout,
        field: &DocumentField,
        rows: Range<u32>,
    ) -> Result<ArrayRef> {
        let name = cached_name(layout, field);
        let extract = || {
            let documents = self.read_arrays(layout, &[field.column], rows.clone())?.remove(0);
            let values = dictionary(&(field.extract)(documents)?)?;
            if let Some(number) = self.parts.fields.of(&name) {
                let extracted = &mut self.parts.fields.0.lock().extracted;
                extracted.entry(number).or_insert([rows.clone(), rows.clone()])[1] = rows.clone();
            }
            Ok(values)
        };
        self.derived(&name, rows.clone(), extract)
    }

    /// Whether no filter has extracted this field yet.
    pub(crate) fn awaits_extraction(&self, layout: &TableLayout, field: &DocumentField) -> bool {
        self.parts.fields.extracted(&cached_name(layout, field)).is_none()
    }

    /// Estimates the distinct values of a field as a share of the rows. Returns `None` unless the cache has the field.
    pub(crate) fn distinct_share(&self, layout: &TableLayout, field: &DocumentField) -> Option<f64> {
        let (number, ranges) = self.parts.fields.extracted(&cached_name(layout, field))?;
        let (mut distinct, mut all) = (0, 0);
        for rows in ranges {
            let cached = self.parts.env.columns.get(&self.derived_key(number, &rows))?;
            distinct += cached.as_any_dictionary_opt()?.values().len();
            all += rows.len();
        }
        Some(distinct as f64 / all.max(1) as f64)
    }

    fn derived_key(&self, column: u32, rows: &Range<u32>) -> BlockKey {
        BlockKey { segment: self.parts.number, column, row_group: rows.start, block: rows.end }
    }

    /// The values that `compute` returns for a range of rows, from the cache if it has them under this name.
    pub(crate) fn derived(
        &self,
        name: &str,
        rows: Range<u32>,
        compute: impl FnOnce() -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        let Some(column) = self.parts.fields.of(name) else { return compute() };
        self.parts.env.columns.get_or_decode(&self.derived_key(column, &rows), compute)
    }
}

fn cached_name<'a>(layout: &TableLayout, field: &'a DocumentField) -> Cow<'a, str> {
    match layout.missing_digest {
        0 => Cow::Borrowed(&field.name),
        digest => Cow::Owned(format!("{digest} {}", field.name)),
    }
}

/// Encodes texts as a dictionary. NULL is one of its values, so that a condition on the values decides every row.
fn dictionary(values: &ArrayRef) -> Result<ArrayRef> {
    let texts = values.as_string_opt::<i32>().ok_or_else(|| Error::internal("a field is not a text"))?;
    let (mut known, mut first_rows) = (HashMap::new(), Vec::new());
    let keys = UInt32Array::from_iter_values(texts.iter().enumerate().map(|(row, text)| {
        *known.entry(text).or_insert_with(|| {
            first_rows.push(row as u32);
            first_rows.len() as u32 - 1
        })
    }));
    Ok(Arc::new(DictionaryArray::try_new(keys, take(texts, &UInt32Array::from(first_rows), None)?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_never_comes_to_mean_another_field() {
        let numbers = FieldNumbers::default();
        let mut all: Vec<_> = (0..3 * FIELDS_MAX).map(|at| numbers.of(&at.to_string())).collect();
        assert_eq!(numbers.of(&(3 * FIELDS_MAX - 1).to_string()), all[3 * FIELDS_MAX - 1]);
        all.push(numbers.of("0"));
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 3 * FIELDS_MAX + 1);
    }
}
