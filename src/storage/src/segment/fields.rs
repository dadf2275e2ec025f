//! Values that are computed from the rows of a segment, such as the fields of documents that filters extract. They lie in the cache of
//! decoded columns beside the stored ones.

use super::Segment;
use crate::caches::column_cache::BlockKey;
use crate::{DocumentField, TableLayout};
use arrow::array::{Array, ArrayRef};
use parking_lot::Mutex;
use quiver_base::Result;
use std::ops::Range;

/// A segment forgets its fields when filters have asked for more than this many.
const FIELDS_MAX: usize = 64;

/// The numbers under which the cache has a segment's fields. They count down, away from the places of stored columns.
#[derive(Debug, Default)]
pub(super) struct FieldNumbers(Mutex<Numbered>);

#[derive(Debug, Default)]
struct Numbered {
    /// The names that were forgotten. No number is used twice, because the cache may still have its values.
    forgotten: u32,
    names: Vec<String>,
}

impl FieldNumbers {
    /// Returns `None` if the numbers are used up.
    fn of(&self, name: &str) -> Option<u32> {
        let Numbered { forgotten, names } = &mut *self.0.lock();
        let at = names.iter().position(|known| known == name).unwrap_or_else(|| {
            if names.len() == FIELDS_MAX {
                *forgotten = forgotten.saturating_add(FIELDS_MAX as u32);
                names.clear();
            }
            names.push(name.to_owned());
            names.len() - 1
        });
        (*forgotten < u32::MAX / 2).then(|| u32::MAX - *forgotten - at as u32)
    }
}

impl Segment {
    /// The values of a field in a range of rows, dead ones included.
    pub(crate) fn field(
        &self,
        layout: &TableLayout,
        field: &DocumentField,
        rows: Range<u32>,
    ) -> Result<ArrayRef> {
        let extract = || {
            let documents = self.read_arrays(layout, &[field.column], rows.clone())?.remove(0);
            let mut values = (field.extract)(documents)?;
            values.shrink_to_fit();
            Ok(values)
        };
        self.derived(&field.name, rows.clone(), extract)
    }

    /// The values that `compute` returns for a range of rows, from the cache if it has them under this name.
    pub(crate) fn derived(
        &self,
        name: &str,
        rows: Range<u32>,
        compute: impl FnOnce() -> Result<ArrayRef>,
    ) -> Result<ArrayRef> {
        let Some(column) = self.parts.fields.of(name) else { return compute() };
        let key = BlockKey { segment: self.parts.number, column, row_group: rows.start, block: rows.end };
        self.parts.env.columns.get_or_decode(&key, compute)
    }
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
