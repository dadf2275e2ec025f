//! Divides a scan into pieces, and reads the rows of a piece that are visible and pass the filter.

use super::candidates::IndexedFilter;
use super::cold_indexes::prefetch_candidates;
use super::evaluate::{UNMEASURED_ROWS_MAX, evaluate};
use super::part::Part;
use super::presence::Positions;
use super::{Locator, ScanBatch, ScanPart, ScanRequest, Snapshot};
use crate::filter::Matched;
use crate::indexes::lookup::{Candidates, near_candidates, partition_key_candidates};
use crate::visibility::Alive;
use crate::{RowFilter, TableLayout};
use quiver_base::{ColumnId, IndexId, Result, batch_bytes};
use quiver_index::RowSet;
use std::ops::Range;
use std::sync::Arc;

impl Snapshot {
    /// The pieces that can be scanned independently, without those that statistics rule out for the filter.
    pub fn scan_parts(&self, layout: &TableLayout, request: &ScanRequest) -> Result<Vec<ScanPart>> {
        Ok(self.scan_parts_by(layout, request)?.0)
    }

    /// The independently scannable pieces that statistics do not rule out, and an index that selected rows for the filter, if any
    /// did.
    pub fn scan_parts_by(
        &self,
        layout: &TableLayout,
        request: &ScanRequest,
    ) -> Result<(Vec<ScanPart>, Option<IndexId>)> {
        let (mut pieces, mut by) = (Vec::new(), None);
        let filter = request.filter.as_deref().map(|filter| IndexedFilter::new(filter, layout));
        if let Some(filter) = &filter {
            prefetch_candidates([self], layout, filter, Some(request))?;
        }
        for (part, container) in self.parts().iter().enumerate() {
            let alive = self.committed(part)?;
            if alive.len() == 0 {
                continue;
            }
            let (found, index) = may_pass(container, layout, filter.as_ref())?;
            by = by.or(index);
            let seen = found.into_iter().filter(|piece| alive.any(piece.rows.clone()));
            pieces.extend(seen.map(|Piece { at, rows, candidates, matched }| ScanPart {
                part: part as u32,
                piece: at,
                start: rows.start,
                rows: rows.len() as u32,
                candidates,
                matched,
            }));
        }
        Ok((pieces, by))
    }

    /// Estimates the number of rows that pass a filter, deleted ones included. Returns `None` if no index applies.
    pub fn passing_rows(&self, layout: &TableLayout, filter: &dyn RowFilter) -> Result<Option<u64>> {
        let filter = IndexedFilter::new(filter, layout);
        prefetch_candidates([self], layout, &filter, None)?;
        let mut passing = 0;
        for part in self.parts() {
            match (filter.count(part)?, part) {
                (Some(found), _) => passing += found as u64,
                // A small chunk has no index, so all its rows count.
                (None, Part::Memory(_)) => passing += u64::from(part.rows()),
                (None, Part::Segment(_)) => return Ok(None),
            }
        }
        Ok(Some(passing))
    }

    /// Scans one piece. Blocking. May return an empty list.
    pub fn scan_part(
        &self,
        layout: &TableLayout,
        request: &ScanRequest,
        part: &ScanPart,
    ) -> Result<Vec<ScanBatch>> {
        self.read_part(layout, request, part)?.collect()
    }

    /// Scans one piece lazily, so that one batch is in memory at a time. Blocking.
    pub fn read_part<'a>(
        &'a self,
        layout: &'a TableLayout,
        request: &'a ScanRequest,
        part: &ScanPart,
    ) -> Result<PartRows<'a>> {
        let container = self.part(part.part)?;
        let (alive, candidates) = match &part.candidates {
            Some(rows) => {
                let shown =
                    self.without_hidden(rows.iter().copied(), |row| Locator { part: part.part, row: *row })?;
                (self.committed(part.part as usize)?, Some(shown.into()))
            }
            None => (self.alive(part.part as usize)?, None),
        };
        let range = part.start..part.start.saturating_add(part.rows).min(container.rows());
        let piece = Piece { at: part.piece, rows: range.clone(), candidates, matched: part.matched.clone() };
        let chosen = choose(container, layout, alive, request.filter.as_deref(), &piece)?;
        let range = match &chosen {
            Some(chosen) => 0..u32::try_from(chosen.len()).unwrap_or(u32::MAX),
            None => range,
        };
        let rows_max = request.batch_rows.max(1);
        let memory = match container {
            Part::Memory(rows) => rows.chunk.budget(),
            Part::Segment(sealed) => &sealed.segment.env().memory,
        };
        let bytes_max = (memory.limit_bytes() / BATCH_SHARE).min(BATCH_BYTES_MAX);
        let mut rows = rows_max.min(FIRST_ROWS_MAX);
        if rows.min(range.len()) > UNMEASURED_ROWS_MAX {
            let row_bytes: usize = request.columns.iter().map(|id| container.value_bytes(*id)).sum();
            rows = (bytes_max / row_bytes.max(1)).clamp(1, rows);
        }
        Ok(PartRows {
            container,
            layout,
            columns: &request.columns,
            chosen,
            range,
            rows_max,
            bytes_max,
            rows,
            has_row_ids: true,
            null_tested: Vec::new(),
        })
    }
}

/// A batch takes about this share of the memory limit, and at most this size, however long its rows are.
const BATCH_SHARE: usize = 64;
const BATCH_BYTES_MAX: usize = 16 << 20;
/// The most rows of the first batch, whose size rests on an estimate. Each later one is sized by the batch before it.
const FIRST_ROWS_MAX: usize = 1_024;

/// Batches of a scanned piece.
#[derive(Debug)]
pub struct PartRows<'a> {
    container: &'a Part,
    layout: &'a TableLayout,
    columns: &'a [ColumnId],
    /// The rows that are visible and pass the filter. `None` if all rows do.
    chosen: Option<Vec<u32>>,
    /// The range that remains to be read: indices into `chosen` if that is set, and otherwise positions in the container.
    range: Range<u32>,
    rows_max: usize,
    bytes_max: usize,
    /// The number of rows in the next batch.
    rows: usize,
    has_row_ids: bool,
    null_tested: Vec<ColumnId>,
}

impl Iterator for PartRows<'_> {
    type Item = Result<ScanBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.range.is_empty() {
            return None;
        }
        let start = self.range.start;
        self.range.start =
            self.range.end.min(start.saturating_add(u32::try_from(self.rows).unwrap_or(u32::MAX)));
        let batch = self.read(start..self.range.start);
        if let Ok(ScanBatch { batch, .. }) = &batch {
            let row_bytes = batch_bytes(batch) / batch.num_rows().max(1);
            self.rows = (self.bytes_max / row_bytes.max(1)).clamp(1, self.rows_max);
        }
        Some(batch)
    }
}

impl PartRows<'_> {
    /// Leaves the row ids of the batches empty unless they are wanted. Finding them can take as long as reading a column.
    pub fn with_row_ids(self, are_wanted: bool) -> Self {
        PartRows { has_row_ids: are_wanted, ..self }
    }

    /// Returns the [presence](crate::presence_of) of these columns in their places.
    pub fn with_null_tested(self, columns: Vec<ColumnId>) -> Self {
        PartRows { null_tested: columns, ..self }
    }

    fn read(&self, rows: Range<u32>) -> Result<ScanBatch> {
        let read = |rows| self.container.read_tested(self.layout, self.columns, &self.null_tested, &rows);
        match &self.chosen {
            Some(chosen) => {
                let rows = &chosen[rows.start as usize..rows.end as usize];
                let batch = read(Positions::Listed(rows))?;
                let row_ids = self.has_row_ids.then(|| self.container.row_ids(rows)).transpose()?;
                Ok(ScanBatch { batch, row_ids: row_ids.unwrap_or_default() })
            }
            None => {
                let batch = read(Positions::Range(rows.clone()))?;
                let row_ids = self.has_row_ids.then(|| self.container.row_id_range(rows)).transpose()?;
                Ok(ScanBatch { batch, row_ids: row_ids.unwrap_or_default().into_owned() })
            }
        }
    }
}

/// Rows of a container that are scanned together.
struct Piece {
    /// The piece's position among all pieces of the container.
    at: u32,
    rows: Range<u32>,
    /// The piece's rows that can pass the filter; `None` if that is unknown, and any row can.
    candidates: Option<Arc<[u32]>>,
    matched: Option<Matched>,
}

impl Piece {
    fn of((at, rows): (usize, Range<u32>)) -> Piece {
        Piece { at: at as u32, rows, candidates: None, matched: None }
    }
}

/// Filtering this few rows takes less time than preparing the filter for pruning by statistics.
const UNPRUNED_ROWS_MAX: usize = 1_024;
/// Parsing one text takes about as long as reading the postings of a word for this many rows.
const POSTINGS_PER_TEXT: usize = 1_024;

/// The rows of a container that may pass the filter, by row group. If an index applies, returns its candidates and its id.
/// Otherwise returns the row groups that statistics do not rule out.
fn may_pass(
    container: &Part,
    layout: &TableLayout,
    filter: Option<&IndexedFilter<'_>>,
) -> Result<(Vec<Piece>, Option<IndexId>)> {
    let matched = |rows: &[u32], rest: &Option<Arc<dyn RowFilter>>| -> Result<Vec<Piece>> {
        let groups = match container {
            Part::Segment(sealed) => sealed.segment.row_groups()?,
            Part::Memory(_) => std::iter::once(0..container.rows()).collect(),
        };
        let matched = Some(Matched { rest: rest.clone(), only: None });
        Ok(by_group(rows, groups)
            .into_iter()
            .map(|piece| Piece { matched: matched.clone(), ..piece })
            .collect())
    };
    let scores = filter.and_then(|filter| filter.scores.as_ref());
    if let Some(scores) = scores.filter(|scores| scores.otherwise.is_none()) {
        let rows = container.scored_rows(layout, &scores.any_of)?;
        return Ok((matched(&rows, &scores.rest)?, scores.any_of.first().map(|condition| condition.index)));
    }
    if let Some(indexed @ IndexedFilter { lexemes: Some(lexemes), .. }) = filter
        && let Some(rows) = indexed.matches(container)?
    {
        return Ok((matched(&rows, &lexemes.rest)?, lexemes.matches.first().map(|(def, _)| def.id)));
    }
    let (mut pieces, index) = may_pass_by_values(container, layout, filter)?;
    let count = |piece: &Piece| piece.candidates.as_ref().map_or(piece.rows.len(), |rows| rows.len());
    if let Some(scores) = scores
        && let Some(otherwise) = &scores.otherwise
        && pieces.iter().map(count).sum::<usize>() > container.rows() as usize / POSTINGS_PER_TEXT
    {
        let mut rows = RowSet::new(container.rows());
        rows.extend(container.scored_rows(layout, &scores.any_of)?);
        let matched = Matched { rest: scores.rest.clone(), only: Some((Arc::new(rows), otherwise.clone())) };
        pieces.iter_mut().for_each(|piece| piece.matched = Some(matched.clone()));
    }
    Ok((pieces, index))
}

/// As [`may_pass`], without the indexes of texts.
fn may_pass_by_values(
    container: &Part,
    layout: &TableLayout,
    filter: Option<&IndexedFilter<'_>>,
) -> Result<(Vec<Piece>, Option<IndexId>)> {
    let sealed = match container {
        Part::Segment(sealed) => sealed,
        Part::Memory(rows) => {
            let all = 0..container.rows();
            let found = filter.map(|it| match it.candidates(container)? {
                None => partition_key_candidates(&*rows.chunk, layout, &it.constraints),
                found => Ok(found),
            });
            return Ok(match found.transpose()?.flatten() {
                Some(found) => of_candidates(&found, vec![all]),
                None => (vec![Piece::of((0, all))], None),
            });
        }
    };
    let groups = sealed.segment.row_groups()?;
    let Some(indexed @ IndexedFilter { filter, constraints, .. }) = filter else {
        return Ok((groups.into_iter().enumerate().map(Piece::of).collect(), None));
    };
    if let Some(ranges) = indexed.best_groups(container)? {
        return Ok((ranges_by_group(&ranges, groups), None));
    }
    let found = match indexed.candidates(container)? {
        Some(found) => Some(found),
        None => near_candidates(&sealed.segment, layout, constraints)?,
    };
    if let Some(found) = found {
        return Ok(of_candidates(&found, groups));
    }
    let may_match = match groups.as_slice() {
        [only] if only.len() <= UNPRUNED_ROWS_MAX => Vec::new(),
        // Statistics say nothing about the fields of documents.
        _ if filter.over_fields().is_some_and(|over| over.test.columns().is_empty()) => Vec::new(),
        _ => filter.may_match(&sealed.segment.statistics(layout)?),
    };
    let groups = groups.into_iter().enumerate().filter(|(at, _)| may_match.get(*at) != Some(&false));
    Ok((groups.map(Piece::of).collect(), None))
}

/// Candidates divided by row group, and the index that found them.
fn of_candidates(found: &Candidates, groups: Vec<Range<u32>>) -> (Vec<Piece>, Option<IndexId>) {
    let mut pieces = by_group(&found.rows, groups);
    if found.is_exact {
        pieces.iter_mut().for_each(|piece| piece.matched = Some(Matched { rest: None, only: None }));
    }
    (pieces, found.index)
}

/// Ascending positions divided by row group; groups without any are left out.
fn by_group(rows: &[u32], groups: Vec<Range<u32>>) -> Vec<Piece> {
    let place = |row: u32| rows.partition_point(|other| *other < row);
    let piece = |(at, group): (usize, Range<u32>)| {
        let own = &rows[place(group.start)..place(group.end)];
        (!own.is_empty()).then(|| Piece { candidates: Some(own.into()), ..Piece::of((at, group)) })
    };
    groups.into_iter().enumerate().filter_map(piece).collect()
}

/// Ascending ranges of rows divided by row group; groups without any of the rows are left out.
fn ranges_by_group(ranges: &[Range<u32>], groups: Vec<Range<u32>>) -> Vec<Piece> {
    let piece = |(at, group): (usize, Range<u32>)| {
        let first = ranges.partition_point(|range| range.end <= group.start);
        let end = ranges.partition_point(|range| range.start < group.end);
        let within = |range: &Range<u32>| range.start.max(group.start)..range.end.min(group.end);
        match ranges.get(first..end)? {
            [] => None,
            [one] => Some(Piece::of((at, within(one)))),
            several => {
                let candidates = Some(several.iter().flat_map(within).collect());
                Some(Piece { candidates, ..Piece::of((at, group)) })
            }
        }
    };
    groups.into_iter().enumerate().filter_map(piece).collect()
}

/// The positions of the rows of a piece that are visible and pass the filter. `None` if all of them do.
fn choose(
    container: &Part,
    layout: &TableLayout,
    alive: &Alive,
    filter: Option<&dyn RowFilter>,
    piece: &Piece,
) -> Result<Option<Vec<u32>>> {
    let range = piece.rows.clone();
    let seen: Option<Vec<u32>> = match &piece.candidates {
        Some(rows) => Some(rows.iter().copied().filter(|row| alive.contains(*row)).collect()),
        None => {
            (!alive.all(range.clone())).then(|| range.clone().filter(|row| alive.contains(*row)).collect())
        }
    };
    let filter = piece.matched.as_ref().map_or(filter, |matched| matched.rest.as_deref());
    let passing_among = |filter: Option<&dyn RowFilter>, seen: Option<Vec<u32>>| -> Result<_> {
        let Some(filter) = filter else { return Ok(seen) };
        let mut rows = Vec::new();
        evaluate(container, layout, filter, range.clone(), seen.as_deref(), |it| it.append_to(&mut rows))?;
        Ok(Some(rows))
    };
    let rows = match piece.matched.as_ref().and_then(|matched| matched.only.as_ref()) {
        None => passing_among(filter, seen)?,
        Some((matching, otherwise)) => {
            let seen = seen.unwrap_or_else(|| range.clone().collect());
            let (matching, others): (Vec<_>, _) = seen.into_iter().partition(|row| matching.contains(*row));
            let mut rows = passing_among(filter, Some(matching))?.unwrap_or_default();
            rows.extend(passing_among(Some(otherwise.as_ref()), Some(others))?.unwrap_or_default());
            rows.sort();
            Some(rows)
        }
    };
    Ok(rows.filter(|rows| rows.len() < range.len()))
}

/// The rows of a container that pass a filter, out of `alive` or out of all rows if that is `None`. Also returns the number of
/// pieces that indexes and statistics did not rule out, and the index that selected the rows.
pub(crate) fn passing(
    container: &Part,
    layout: &TableLayout,
    filter: &dyn RowFilter,
    alive: Option<&Alive>,
) -> Result<(RowSet, usize, Option<IndexId>)> {
    let (pieces, index) = may_pass(container, layout, Some(&IndexedFilter::new(filter, layout)))?;
    if let Part::Segment(sealed) = container
        && sealed.segment.has_cold_rows()
    {
        let mut rows = Vec::new();
        for piece in pieces.iter().filter(|piece| piece.matched.is_none()) {
            match &piece.candidates {
                Some(candidates) => rows.extend(candidates.iter().map(|row| *row..row + 1)),
                None => rows.push(piece.rows.clone()),
            }
        }
        sealed.segment.prefetch_rows(filter.columns(), &rows)?;
    }
    let (all, mut found) = (Alive::All(container.rows()), RowSet::new(container.rows()));
    for piece in &pieces {
        if alive.is_none() && piece.candidates.is_none() && piece.matched.is_none() {
            evaluate(container, layout, filter, piece.rows.clone(), None, |it| it.add_to(&mut found))?;
            continue;
        }
        match choose(container, layout, alive.unwrap_or(&all), Some(filter), piece)? {
            Some(rows) => found.extend(rows),
            None => found.extend(piece.rows.clone()),
        }
    }
    Ok((found, pieces.len(), index))
}
