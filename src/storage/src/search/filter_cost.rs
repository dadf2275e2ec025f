//! The facts from which a search decides whether a filter is worth a bitmap: the rows that have no cached bitmap yet, the share of
//! rows that pass, and the work that earlier searches have spent without a bitmap.

use super::filter_key;
use crate::snapshot::part::Part;
use crate::snapshot::{Locator, Snapshot};
use crate::{RowFilter, TableLayout};
use quiver_base::Result;

/// A sample takes rows from this many places, so that it reads few blocks of a column.
const SAMPLE_PLACES: u64 = 32;
/// The fractional part of the golden ratio. Its multiples are spread evenly and follow no period of the data.
const GOLDEN: f64 = 0.618_033_988_749_895;

impl Snapshot {
    /// The number of rows in the parts that have no cached bitmap for a filter.
    pub fn rows_without_bitmap(&self, filter: &dyn RowFilter) -> u64 {
        let key = filter_key(filter);
        let has_bitmap = |part: &Part| {
            part.filters().zip(key.as_ref()).is_some_and(|(cache, key)| cache.get(key).is_some())
        };
        self.parts().iter().filter(|part| !has_bitmap(part)).map(|part| u64::from(part.rows())).sum()
    }

    /// Tests a filter on up to `run` adjacent visible rows at each of 32 places. Returns how many rows passed and how many were
    /// tested. Blocking.
    pub fn sample(&self, layout: &TableLayout, filter: &dyn RowFilter, run: u32) -> Result<(usize, usize)> {
        let all: u64 = self.parts().iter().map(|part| u64::from(part.rows())).sum();
        let place = |at: u64| ((at as f64 * GOLDEN).fract() * all as f64) as u64;
        let mut places: Vec<u64> = (1..=SAMPLE_PLACES).map(place).collect();
        places.sort_unstable();
        let (mut places, mut rows, mut first) = (places.into_iter().peekable(), Vec::new(), 0);
        for (at, part) in self.parts().iter().enumerate() {
            let end = first + u64::from(part.rows());
            while let Some(place) = places.next_if(|place| *place < end) {
                let (start, alive) = ((place - first) as u32, self.alive(at)?);
                let visible = (start..part.rows()).take(run as usize).filter(|row| alive.contains(*row));
                rows.extend(visible.map(|row| Locator { part: at as u32, row }));
            }
            first = end;
        }
        let passes = filter.evaluate(&self.fetch(layout, &rows, filter.columns())?)?;
        Ok((passes.true_count(), rows.len()))
    }

    /// Adds `cost` to the work that searches have spent on a filter without building its bitmaps, and returns whether the sum is
    /// still within `limit`. If it is not, the caller builds the bitmaps, and the sum starts again from zero.
    pub fn charge_filter(&self, filter: &dyn RowFilter, cost: u64, limit: u64) -> bool {
        let largest = self.parts().iter().max_by_key(|part| part.rows());
        match largest.and_then(Part::filters).zip(filter_key(filter)) {
            Some((cache, key)) => cache.charge(&key, cost, limit),
            None => cost <= limit,
        }
    }
}
