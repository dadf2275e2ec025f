//! Scans: pieces, and the rows of a piece that are visible and pass the filter.

use super::candidates::IndexedFilter;
use super::cold_indexes::prefetch_candidates;
use super::part::Part;
use super::{Locator, ScanBatch, ScanPart, ScanRequest, Snapshot};
use crate::filter::Matched;
use crate::indexes::lookup::{near_candidates, partition_key_candidates};
use crate::visibility::Alive;
use crate::{FieldFilter, RowFilter, Segment, TableLayout, batch_of};
use arrow::array::{Array, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{Field, Schema};
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Error, IndexId, Result, batch_bytes};
use std::ops::Range;
use std::sync::Arc;

impl Snapshot {
    /// Pieces that can be scanned independently; what the filter's statistics rule out is left out.
    pub fn scan_parts(&self, layout: &TableLayout, request: &ScanRequest) -> Result<Vec<ScanPart>> {
        Ok(self.scan_parts_by(layout, request)?.0)
    }

    /// The independently scannable pieces that the filter's statistics do not rule out, and an index that named rows for the filter, if one did.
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

    /// About how many rows pass a filter, deleted ones included; `None` if no index says.
    pub fn passing_rows(&self, layout: &TableLayout, filter: &dyn RowFilter) -> Result<Option<u64>> {
        let filter = IndexedFilter::new(filter, layout);
        prefetch_candidates([self], layout, &filter, None)?;
        let mut passing = 0;
        for part in self.parts() {
            match (filter.count(part)?, part) {
                (Some(found), _) => passing += found as u64,
                // Few rows in memory have no index.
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
        })
    }
}

/// A batch takes about this share of the memory limit, and at most this size, however long its rows are.
const BATCH_SHARE: usize = 64;
const BATCH_BYTES_MAX: usize = 16 << 20;
/// The values that a filter tests at once take up to this share.
const FILTERED_SHARE: usize = 32;
/// The most rows of the first batch, whose size rests on an estimate. Each later one is sized by the batch before it.
const FIRST_ROWS_MAX: usize = 1_024;
/// A read of this few rows is not worth an estimate.
const UNMEASURED_ROWS_MAX: usize = 32;

/// Batches of a scanned piece.
#[derive(Debug)]
pub struct PartRows<'a> {
    container: &'a Part,
    layout: &'a TableLayout,
    columns: &'a [ColumnId],
    /// Rows that are visible and pass, unless all do.
    chosen: Option<Vec<u32>>,
    /// What is left: of the chosen rows, or of the container's.
    range: Range<u32>,
    rows_max: usize,
    bytes_max: usize,
    /// Of the next batch.
    rows: usize,
    has_row_ids: bool,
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

    fn read(&self, rows: Range<u32>) -> Result<ScanBatch> {
        match &self.chosen {
            Some(chosen) => {
                let rows = &chosen[rows.start as usize..rows.end as usize];
                let batch = self.container.take(self.layout, self.columns, rows)?;
                let row_ids = self.has_row_ids.then(|| self.container.row_ids(rows)).transpose()?;
                Ok(ScanBatch { batch, row_ids: row_ids.unwrap_or_default() })
            }
            None => {
                let batch = self.container.read(self.layout, self.columns, rows.clone())?;
                let row_ids = self.has_row_ids.then(|| self.container.row_id_range(rows)).transpose()?;
                Ok(ScanBatch { batch, row_ids: row_ids.unwrap_or_default().into_owned() })
            }
        }
    }
}

/// Rows of a container that are looked at together.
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

/// So few rows are filtered sooner than a filter is made ready for statistics.
const UNPRUNED_ROWS_MAX: usize = 1_024;

/// The rows of a container that may pass: those that an index names, by row group, and that index; else the row groups whose statistics do not
/// rule it out.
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
        let matched = Some(Matched { rest: rest.clone() });
        Ok(by_group(rows, groups)
            .into_iter()
            .map(|piece| Piece { matched: matched.clone(), ..piece })
            .collect())
    };
    if let Some(IndexedFilter { scores: Some(scores), .. }) = filter {
        let rows = container.scored_rows(layout, &scores.any_of)?;
        return Ok((matched(&rows, &scores.rest)?, scores.any_of.first().map(|condition| condition.index)));
    }
    if let Some(indexed @ IndexedFilter { lexemes: Some(lexemes), .. }) = filter
        && let Some(rows) = indexed.matches(container)?
    {
        return Ok((matched(&rows, &lexemes.rest)?, lexemes.matches.first().map(|(def, _)| def.id)));
    }
    let sealed = match container {
        Part::Segment(sealed) => sealed,
        Part::Memory(rows) => {
            let all = 0..container.rows();
            let found = filter.map(|it| match it.candidates(container)? {
                None => partition_key_candidates(&*rows.chunk, layout, &it.constraints),
                found => Ok(found),
            });
            return Ok(match found.transpose()?.flatten() {
                Some(found) => (by_group(&found.rows, vec![all]), found.index),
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
        return Ok((by_group(&found.rows, groups), found.index));
    }
    let may_match = match groups.as_slice() {
        [only] if only.len() <= UNPRUNED_ROWS_MAX => Vec::new(),
        _ => filter.may_match(&sealed.segment.statistics(layout)?),
    };
    let groups = groups.into_iter().enumerate().filter(|(at, _)| may_match.get(*at) != Some(&false));
    Ok((groups.map(Piece::of).collect(), None))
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

/// Positions of the rows of a piece that are visible and pass; `None` if all are.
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
    let Some(filter) = filter else { return Ok(seen) };
    let rows = evaluate_in_steps(container, layout, filter, range.clone(), seen.as_deref())?;
    Ok((rows.len() < range.len()).then_some(rows))
}

/// [`evaluate`] for any number of rows. A row group is bounded by its compressed size, so its values may be too large to decode at once.
fn evaluate_in_steps(
    container: &Part,
    layout: &TableLayout,
    filter: &dyn RowFilter,
    range: Range<u32>,
    seen: Option<&[u32]>,
) -> Result<Vec<u32>> {
    let count = seen.map_or(range.len(), <[u32]>::len);
    let step = match container {
        Part::Segment(sealed) if count > UNMEASURED_ROWS_MAX => {
            let row_bytes: usize = filter.columns().iter().map(|id| container.value_bytes(*id)).sum();
            (sealed.segment.env().memory.limit_bytes() / FILTERED_SHARE / row_bytes.max(1)).max(1)
        }
        _ => count,
    };
    if count <= step {
        return evaluate(container, layout, filter, range, seen);
    }
    let mut passing = Vec::new();
    for start in range.clone().step_by(step) {
        let end = range.end.min(start.saturating_add(step as u32));
        let seen = seen.map(|rows| {
            &rows[rows.partition_point(|row| *row < start)..rows.partition_point(|row| *row < end)]
        });
        if seen.is_none_or(|rows| !rows.is_empty()) {
            passing.extend(evaluate(container, layout, filter, start..end, seen)?);
        }
    }
    Ok(passing)
}

/// Calls back with each row of a container that passes a filter: of those alive, or of all if `alive` is not given. Returns
/// how many pieces indexes and statistics left to look at, and the index that named rows.
pub(crate) fn passing(
    container: &Part,
    layout: &TableLayout,
    filter: &dyn RowFilter,
    alive: Option<&Alive>,
    mut found: impl FnMut(u32),
) -> Result<(usize, Option<IndexId>)> {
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
    for piece in &pieces {
        let all = Alive::All(container.rows());
        match choose(container, layout, alive.unwrap_or(&all), Some(filter), piece)? {
            Some(rows) => rows.into_iter().for_each(&mut found),
            None => piece.rows.clone().for_each(&mut found),
        }
    }
    Ok((pieces.len(), index))
}

/// The fields of fewer rows are not worth a place in the cache.
const FIELD_ROWS_MIN: usize = 256;

/// Appends the fields of a filter to the stored columns of a range of rows, or of `seen` in it.
fn with_fields(
    stored: RecordBatch,
    (segment, layout): (&Segment, &TableLayout),
    filter: &FieldFilter,
    range: &Range<u32>,
    seen: Option<&[u32]>,
) -> Result<RecordBatch> {
    let seen = seen.map(|rows| UInt32Array::from_iter_values(rows.iter().map(|row| row - range.start)));
    let (schema, mut columns, rows) = stored.into_parts();
    let mut fields = schema.fields().to_vec();
    for field in &filter.fields {
        let all = segment.field(layout, field, range.clone())?;
        fields.push(Arc::new(Field::new("field", all.data_type().clone(), true)));
        columns.push(seen.as_ref().map_or(Ok(all.clone()), |seen| take(&all, seen, None))?);
    }
    batch_of(Arc::new(Schema::new(fields)), columns, rows)
}

/// The rows out of a range, or out of `seen` in it, that pass. A row that the reader cannot see is not looked at: the filter
/// might fail on it.
pub(super) fn evaluate(
    container: &Part,
    layout: &TableLayout,
    filter: &dyn RowFilter,
    range: Range<u32>,
    seen: Option<&[u32]>,
) -> Result<Vec<u32>> {
    let read = |filter: &dyn RowFilter| match seen {
        Some(rows) => container.take(layout, filter.columns(), rows),
        None => container.read(layout, filter.columns(), range.clone()),
    };
    let reads_most = range.len() >= FIELD_ROWS_MIN && seen.is_none_or(|rows| 2 * rows.len() >= range.len());
    let (filter, batch) = match container {
        // A document from which a field cannot be extracted may be one that the filter never gets to see.
        Part::Segment(sealed)
            if reads_most
                && let Some(over) = filter.over_fields()
                && let Ok(batch) = read(over.test.as_ref()).and_then(|stored| {
                    with_fields(stored, (&sealed.segment, layout), over, &range, seen)
                }) =>
        {
            (over.test.as_ref(), batch)
        }
        _ => (filter, read(filter)?),
    };
    let mask = filter.evaluate(&batch)?;
    if mask.len() != batch.num_rows() {
        return Err(Error::internal("a row filter returned another number of rows"));
    }
    let mask = mask.nulls().map_or_else(|| mask.values().clone(), |nulls| mask.values() & nulls.inner());
    let passes = mask.set_indices();
    Ok(match seen {
        Some(rows) => passes.map(|at| rows[at]).collect(),
        None => passes.map(|at| range.start + at as u32).collect(),
    })
}
