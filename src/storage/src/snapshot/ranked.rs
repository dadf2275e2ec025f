//! Finds the rows that rank best for a tsquery. The ranks are computed from a gin index, so that only the best rows are read.

use super::candidates::{IndexedFilter, coded};
use super::cold_indexes::prefetch_candidates;
use super::evaluate::evaluate;
use super::scan::passing;
use super::{Locator, Snapshot};
use crate::indexes::lookup::{map_excerpts, of_float, term_index};
use crate::{LookupDef, RowFilter, TableLayout};
use arrow::array::BinaryArray;
use quiver_base::{Result, RowId, check_interrupts};
use quiver_text::Query;
use std::cmp::Reverse;

/// The rest of a filter is tested on at most this many rows at a time.
const TESTED_ROWS_MAX: usize = 8_192;

/// The rows that a sort by rank needs.
pub struct BestRanks<'a> {
    /// The index of the tsvector that is ranked.
    pub index: LookupDef,
    /// The query that the rank is for.
    pub query: &'a Query,
    /// Computes one rank for each tsvector, the best being the greatest. The tsvectors have only the lexemes that the query
    /// names.
    pub rank: &'a dyn Fn(&BinaryArray) -> Result<Vec<f64>>,
    /// The number of rows.
    pub rows: usize,
    /// Whether all rows that tie with the last one are needed too.
    pub with_ties: bool,
}

impl std::fmt::Debug for BestRanks<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "BestRanks({} rows)", self.rows)
    }
}

/// A row with its rank. The best row is the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ranked {
    rank: Reverse<u64>,
    part: u32,
    row: u32,
}

impl Snapshot {
    /// The best visible rows that pass a filter, and perhaps more, in the order in which they are stored. `None` if the filter
    /// has no condition that a gin index of a tsvector answers. Blocking.
    pub fn best_ranked(
        &self,
        layout: &TableLayout,
        filter: &dyn RowFilter,
        wanted: &BestRanks<'_>,
    ) -> Result<Option<Vec<(RowId, Locator)>>> {
        let indexed = IndexedFilter::new(filter, layout);
        let Some(lexemes) = &indexed.lexemes else { return Ok(None) };
        prefetch_candidates([self], layout, &indexed, None)?;
        let (mut found, mut ranked) = (Vec::new(), Vec::new());
        for (part, container) in (0..).zip(self.parts()) {
            let alive = self.alive(part as usize)?;
            if alive.len() == 0 {
                continue;
            }
            let index = term_index(coded(container), layout, wanted.index)?;
            let Some((index, mut rows)) = index.zip(indexed.matches(container)?) else {
                found
                    .extend(passing(container, layout, filter, Some(alive))?.0.iter().map(|row| (part, row)));
                continue;
            };
            rows.retain(|row| alive.contains(*row));
            let ranks = map_excerpts(&index, wanted.query, &rows, wanted.rank)?;
            let with_rank = |(row, rank)| Ranked { rank: Reverse(of_float(rank)), part, row };
            ranked.extend(rows.into_iter().zip(ranks).map(with_rank));
        }
        let best = best(&mut ranked, wanted, |rows| self.pass(layout, lexemes.rest.as_deref(), rows))?;
        found.extend(best.iter().map(|it| (it.part, it.row)));
        found.sort_unstable();
        let mut located = Vec::with_capacity(found.len());
        for (part, row) in found {
            located.extend(self.part(part)?.row_id(row)?.map(|id| (id, Locator { part, row })));
        }
        Ok(Some(located))
    }

    /// The given rows that pass a filter.
    fn pass(
        &self,
        layout: &TableLayout,
        filter: Option<&dyn RowFilter>,
        rows: &mut [Ranked],
    ) -> Result<Vec<Ranked>> {
        let Some(filter) = filter else { return Ok(rows.to_vec()) };
        rows.sort_unstable_by_key(|it| (it.part, it.row));
        let mut passed = Vec::new();
        for rows in rows.chunk_by(|a, b| a.part == b.part).flat_map(|rows| rows.chunks(TESTED_ROWS_MAX)) {
            check_interrupts()?;
            let positions: Vec<u32> = rows.iter().map(|it| it.row).collect();
            let (part, mut passing) = (self.part(rows[0].part)?, Vec::new());
            evaluate(part, layout, filter, 0..part.rows(), Some(&positions), |it| {
                it.append_to(&mut passing)
            })?;
            passed.extend(rows.iter().filter(|it| passing.binary_search(&it.row).is_ok()));
        }
        Ok(passed)
    }
}

/// The best rows that pass a test. Rows are tested in growing rounds, the best first.
fn best(
    mut untested: &mut [Ranked],
    wanted: &BestRanks<'_>,
    pass: impl Fn(&mut [Ranked]) -> Result<Vec<Ranked>>,
) -> Result<Vec<Ranked>> {
    let (mut passed, mut round) = (Vec::new(), wanted.rows);
    while passed.len() < wanted.rows && !untested.is_empty() {
        if round < untested.len() {
            untested.select_nth_unstable(round);
        }
        let (first, rest) = untested.split_at_mut(round.min(untested.len()));
        passed.extend(pass(first)?);
        (untested, round) = (rest, round.saturating_mul(4));
    }
    passed.sort_unstable();
    match wanted.rows.checked_sub(1).and_then(|last| passed.get(last)).map(|last| last.rank) {
        Some(last) if wanted.with_ties => {
            passed.retain(|it| it.rank <= last);
            passed.extend(pass(
                &mut untested.iter().copied().filter(|it| it.rank == last).collect::<Vec<_>>(),
            )?);
        }
        _ => passed.truncate(wanted.rows),
    }
    Ok(passed)
}
