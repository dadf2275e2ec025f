//! The facts from which a search decides whether a filter is worth a bitmap: the rows that have no cached bitmap yet, the share
//! of rows that pass, and the work that earlier searches have spent without a bitmap.

use super::filter_key;
use crate::caches::filter_cache::FilterCache;
use crate::snapshot::Snapshot;
use crate::snapshot::part::Part;
use crate::{Allowed, Constraint, RowFilter, TableLayout};
use arrow::array::AsArray;
use arrow::datatypes::ToByteSlice;
use quiver_base::Result;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A sample takes rows from this many places, so that it reads few blocks of a column.
const SAMPLE_PLACES: usize = 32;

/// Identifies a search by its filter, its query vector and its number of rows.
#[derive(Clone, Copy, Debug)]
pub struct FilteredQuery(u64);

impl FilteredQuery {
    /// Returns `None` for a filter that gets no cached bitmap.
    pub fn new(filter: &dyn RowFilter, query: &[f32], k: usize) -> Option<FilteredQuery> {
        let vector = xxh3_64_with_seed(query.to_byte_slice(), k as u64);
        Some(FilteredQuery(xxh3_64_with_seed(filter.cache_key()?.as_bytes(), vector)))
    }
}

/// How a search has applied its filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterMethod {
    /// The search has found the nearest rows without the filter, and then tested them.
    Candidates,
    /// The search has been restricted to a bitmap of the rows that pass.
    Bitmap,
}

/// The result of testing a filter on some rows.
#[derive(Clone, Copy, Debug)]
pub struct FilterSample {
    /// The number of rows tested.
    pub tested: usize,
    /// The number of rows that passed.
    pub passed: usize,
    /// The mean size of the texts and JSON documents that the filter reads in a row.
    pub text_bytes: u64,
}

impl Snapshot {
    /// The method of the same search, if that has run recently.
    pub fn filter_method(&self, search: FilteredQuery) -> Option<FilterMethod> {
        self.accounts()?.method(search.0)
    }

    /// Remembers the method of a search.
    pub fn note_filter_method(&self, search: FilteredQuery, method: FilterMethod) {
        self.accounts().into_iter().for_each(|cache| cache.note_method(search.0, method));
    }

    /// Whether query nodes have evaluated a filter for a recent search, and so have its bitmaps.
    pub fn has_sent(&self, filter: &dyn RowFilter) -> bool {
        FilteredQuery::new(filter, &[], 0).is_some_and(|sent| self.filter_method(sent).is_some())
    }

    /// Remembers that query nodes have evaluated a filter.
    pub fn note_sent(&self, filter: &dyn RowFilter) {
        if let Some(sent) = FilteredQuery::new(filter, &[], 0) {
            // The entry would not last long among the searches with a bitmap.
            self.note_filter_method(sent, FilterMethod::Candidates);
        }
    }

    /// The cache that records filter costs and methods for the whole shard, which is that of its largest part.
    fn accounts(&self) -> Option<&FilterCache> {
        self.parts().iter().max_by_key(|part| part.rows())?.filters()
    }

    /// The number of rows in the parts that have no cached bitmap for a filter. It is 0 if the filter selects one partition key,
    /// whose rows are found without looking at others. Segments whose columns are in a remote store only do not count, because
    /// their bitmaps take one round trip, and each round of testing candidates takes three.
    pub fn rows_without_bitmap(&self, layout: &TableLayout, filter: &dyn RowFilter) -> u64 {
        let grouped_by = self.parts().iter().find_map(|part| match part {
            Part::Segment(sealed) => sealed.meta().grouped_by,
            Part::Memory(_) => None,
        });
        let is_one_key = |Constraint { column, allowed }: &Constraint| {
            Some(*column) == grouped_by && matches!(allowed, Allowed::Values(keys) if keys.len() == 1)
        };
        if grouped_by.is_some() && filter.constraints().iter().any(is_one_key) {
            return 0;
        }
        let key = filter_key(layout, filter);
        let has_bitmap = |part: &Part| {
            part.filters().zip(key.as_ref()).is_some_and(|(cache, key)| cache.get(key).is_some())
        };
        self.parts()
            .iter()
            .filter(|part| !has_bitmap(part) && !part.has_cold_rows())
            .map(|part| u64::from(part.rows()))
            .sum()
    }

    /// Estimates the share of the rows for which a bitmap has to evaluate the conditions on fields of documents. It is below one
    /// where segments have cached the fields, because each distinct value is tested once.
    pub fn tested_share(&self, layout: &TableLayout, filter: &dyn RowFilter) -> f64 {
        let Some(over) = filter.over_fields() else { return 1.0 };
        let (mut tested, mut all) = (1.0, 1.0);
        for part in self.parts() {
            let share = |field| match part {
                Part::Segment(sealed) => sealed.segment.distinct_share(layout, field).unwrap_or(1.0),
                Part::Memory(_) => 1.0,
            };
            tested += f64::from(part.rows()) * over.fields.iter().map(share).fold(0.0, f64::max);
            all += f64::from(part.rows());
        }
        tested / all
    }

    /// Tests a filter on up to `run` adjacent visible rows at each of 32 places. Blocking.
    pub fn sample(&self, layout: &TableLayout, filter: &dyn RowFilter, run: u32) -> Result<FilterSample> {
        let rows = self.sample_runs(SAMPLE_PLACES, run as usize)?;
        let values = self.fetch(layout, &rows, filter.columns())?;
        let texts = values.columns().iter().filter_map(|column| column.as_string_opt::<i32>());
        let text_bytes: usize = texts.flat_map(|column| column.offsets().lengths()).sum();
        Ok(FilterSample {
            tested: rows.len(),
            passed: filter.evaluate(&values)?.true_count(),
            text_bytes: (text_bytes / rows.len().max(1)) as u64,
        })
    }

    /// Adds `cost` to the work that searches have spent on a filter without building its bitmaps, and returns whether the sum is
    /// still within `limit`. If it is not, the caller builds the bitmaps, and the sum starts again from zero.
    pub fn charge_filter(&self, layout: &TableLayout, filter: &dyn RowFilter, cost: u64, limit: u64) -> bool {
        // The first bitmap extracts a field for all filters on it, so they also share an account until then. A bitmap that an
        // index narrows may extract nothing.
        let largest = self.parts().iter().max_by_key(|part| part.rows());
        let missing = match (largest, filter.over_fields()) {
            (Some(Part::Segment(sealed)), Some(over)) if filter.constraints().is_empty() => {
                over.fields.iter().find(|field| sealed.segment.awaits_extraction(layout, field))
            }
            _ => None,
        };
        match self.accounts().zip(filter_key(layout, filter)) {
            Some((cache, key)) => {
                let is_within = |key: &str| cache.charge(key, cost, limit);
                is_within(&key) && missing.is_none_or(|field| is_within(&field.name))
            }
            None => cost <= limit,
        }
    }
}
