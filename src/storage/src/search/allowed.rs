//! The rows of a part that a search may return: those that its snapshot sees and that pass its filter.

use super::SearchStats;
use crate::caches::filter_cache::FilterCache;
use crate::snapshot::part::Part;
use crate::snapshot::{Snapshot, passing};
use crate::visibility::Alive;
use crate::{RowFilter, TableLayout};
use quiver_base::Result;
use quiver_index::RowSet;
use std::sync::Arc;

/// The rows of a part that are visible and pass the filter.
pub(super) fn allowed_rows(
    snapshot: &Snapshot,
    layout: &TableLayout,
    filter: Option<&dyn RowFilter>,
    part: usize,
    stats: &mut SearchStats,
) -> Result<Alive> {
    // The visible rows are read last, because another thread may be fetching them from a remote store meanwhile.
    let (alive, container) = (|| snapshot.alive(part), &snapshot.parts()[part]);
    let has_rows = filter.is_some() && snapshot.visible_rows(part)? > 0;
    let Some(filter) = filter.filter(|_| has_rows) else { return alive().cloned() };
    let mut filtering = Filtering { container, layout, filter, stats: &mut *stats };
    let mut passes = match container.filters() {
        None => filtering.passing(Some(alive()?))?.0,
        Some(cache) => filtering.passing_cached(cache, alive)?,
    };
    if let Some(alive) = alive()?.as_filter() {
        Arc::make_mut(&mut passes).and(alive);
    }
    stats.rows_passed += u64::from(passes.len());
    Ok(Alive::Some(passes))
}

/// A filter that is evaluated on one part.
struct Filtering<'a> {
    container: &'a Part,
    layout: &'a TableLayout,
    filter: &'a dyn RowFilter,
    stats: &'a mut SearchStats,
}

impl Filtering<'_> {
    /// Evaluates the filter on all rows, so that the cached result also serves later readers. If the filter fails on a row, it is
    /// evaluated again on only the rows that this reader sees.
    fn passing_cached<'s>(
        &mut self,
        cache: &FilterCache,
        alive: impl FnOnce() -> Result<&'s Alive>,
    ) -> Result<Arc<RowSet>> {
        let key = filter_key(self.layout, self.filter);
        if let Some(rows) = key.as_ref().and_then(|key| cache.get(key)) {
            self.stats.cache_hits += 1;
            return Ok(rows);
        }
        let all = self.passing(None);
        let cached = all.is_ok();
        let (rows, pieces) = all.or_else(|_| self.passing(Some(alive()?)))?;
        self.stats.segments_pruned += u64::from(pieces == 0);
        if let Some(key) = key.filter(|_| cached) {
            self.stats.cache_misses += 1;
            cache.put(&key, rows.clone());
        }
        Ok(rows)
    }

    /// Returns the rows that pass the filter, out of `alive` or out of all rows, and the number of pieces that were examined.
    fn passing(&mut self, alive: Option<&Alive>) -> Result<(Arc<RowSet>, usize)> {
        let (rows, pieces, index) = passing(self.container, self.layout, self.filter, alive)?;
        self.stats.filtered_by = self.stats.filtered_by.or(index);
        Ok((Arc::new(rows), pieces))
    }
}

impl Part {
    /// The cached bitmaps of the part. Small chunks in memory have none.
    pub(super) fn filters(&self) -> Option<&FilterCache> {
        match self {
            Part::Memory(rows) => rows.chunk.filters(),
            Part::Segment(sealed) => Some(&*sealed.filters),
        }
    }
}

/// The key under which a filter's bitmaps are cached. Column ids are part of it: a name may come to mean another column.
pub(super) fn filter_key(layout: &TableLayout, filter: &dyn RowFilter) -> Option<String> {
    filter.cache_key().map(|key| format!("{} {:?} {key}", layout.missing_digest, filter.columns()))
}
