//! Writes the rows of chunks and segments as new segments, leaving out rows that are dead for every reader. The rows are ordered
//! by the table's partition key, if it has one, and then by row id.

mod grouping;

use super::run::Run;
use super::segment_size::read_rows_max;
use crate::segment::Loans;
use crate::snapshot::interleave_batches;
use crate::snapshot::part::Part;
use crate::visibility::Alive;
use crate::{SegmentMeta, SegmentWriter, TableLayout};
use arrow::record_batch::RecordBatch;
use quiver_base::{ColumnId, Result, RowId, SegmentId, Timestamp};
use std::sync::atomic::Ordering;

/// A row to write: its id, the index of its part, and its position in that part.
type Source = (RowId, u32, u32);

/// Rows of a segment count as scattered if they span this many times their number.
const SCATTERED_SPAN: usize = 16;
/// Scattered rows are read in pieces of this many, because each may need a decoded block of its own in memory.
const SCATTERED_ROWS: usize = 256;
/// Runs of rows from one part are written separately if they have this length on average.
const RUN_ROWS_MIN: usize = 128;

/// Writes the rows of `parts` that were not deleted by `as_of`, as several segments of equal size if they are too many for one.
/// The new versions of an update are [divided by the segment that they have left](super::lineage::Parents::group). `is_sized`
/// means that the leader chose the parts so that their bytes fit one segment. They are then not split by size, because the leader
/// would merge the pieces again.
pub(crate) fn write_rows(run: &Run<'_>, parts: &[Part], is_sized: bool) -> Result<Vec<SegmentMeta>> {
    let Run { env, shard, layout, as_of, control, .. } = *run;
    let mut order = surviving_rows(parts, as_of)?;
    let _memory = env.memory.reserve_unchecked(size_of_val(order.as_slice()));
    control.total_rows.fetch_add(order.len() as u64, Ordering::Relaxed);
    if order.is_empty() {
        return Ok(Vec::new());
    }
    if let Some(column) = layout.partition_key {
        grouping::group_by_key(env, layout, column, parts, &mut order)?;
    }
    let families = run.parents.group(&mut order, |(id, ..)| *id, env.options.index_rows_min);
    let layout = with_columns_of(layout, parts)?;
    let columns: Vec<ColumnId> = layout.columns.iter().map(|column| column.id).collect();
    let born = parts.iter().map(Part::commit_ts).collect::<Result<Vec<_>>>()?;
    let frees_memory = parts.iter().all(|part| matches!(part, Part::Memory(_)));
    let memory = if frees_memory { env.memory.with_overdraft() } else { env.memory.clone() };
    let read_rows_max = read_rows_max(env, &layout, average_row_bytes(parts, &columns));
    let write = |order: &[Source]| {
        let ids = order.iter().map(|(id, ..)| *id);
        let mut writer = SegmentWriter::in_order(env, &memory, shard, new_segment_id(), &layout, ids)?;
        let loans = Loans::default();
        for mut rest in order.chunks(read_rows_max).flat_map(long_runs) {
            while !rest.is_empty() {
                let batch = match borrow_prefix(&loans, &layout, &columns, parts, rest)? {
                    Some(batch) => batch,
                    None => read_rows(&layout, &columns, parts, rest)?,
                };
                let rows;
                (rows, rest) = rest.split_at(batch.num_rows());
                let ids: Vec<RowId> = rows.iter().map(|(id, ..)| *id).collect();
                let ts: Vec<Timestamp> =
                    rows.iter().map(|(_, part, row)| born[*part as usize][*row as usize]).collect();
                writer.append(&batch, &ids, &ts)?;
                control.advance(rows.len())?;
            }
        }
        let meta = writer.finish()?;
        loans.finish().map(|()| meta)
    };
    let mut rest = order.as_slice();
    let families = families.into_iter().filter_map(|rows| rest.split_off(..rows));
    let by_bytes = if is_sized { usize::MAX } else { run.sizing.list_rows_max(&layout, parts) };
    let rows_max = run.sizing.segment_rows_max(env, &layout).min(by_bytes);
    families
        .flat_map(|rows| rows.chunks(rows.len().div_ceil(rows.len().div_ceil(rows_max))))
        .map(write)
        .collect()
}

fn average_row_bytes(parts: &[Part], columns: &[ColumnId]) -> usize {
    let row_bytes = |part: &Part| columns.iter().map(|id| part.value_bytes(*id)).sum::<usize>();
    // The file size is the only estimate available for a segment that has no local copy.
    let file_bytes = |part: &Part| match part {
        Part::Segment(sealed) => sealed.meta().data.bytes as usize,
        Part::Memory(_) => 0,
    };
    let bytes: usize =
        parts.iter().map(|part| (part.rows() as usize * row_bytes(part)).max(file_bytes(part))).sum();
    bytes / parts.iter().map(|part| part.rows() as usize).sum::<usize>().max(1)
}

/// Splits rows where their part changes, so that they need not be copied into one batch. They stay together if the runs would be
/// short.
fn long_runs(rows: &[Source]) -> Vec<&[Source]> {
    let runs = || rows.chunk_by(|one, next| one.1 == next.1);
    if runs().count() * RUN_ROWS_MIN <= rows.len() { runs().collect() } else { vec![rows] }
}

fn surviving_rows(parts: &[Part], as_of: Timestamp) -> Result<Vec<Source>> {
    let alive = parts.iter().map(|part| part.survivors(as_of)).collect::<Result<Vec<Alive>>>()?;
    let total: usize = alive.iter().map(|alive| alive.len() as usize).sum();
    let mut order = Vec::with_capacity(total);
    for (at, (part, alive)) in parts.iter().zip(&alive).enumerate() {
        let ids = part.row_id_range(0..part.rows())?;
        let rows = ids.iter().copied().zip(0u32..).filter(|(_, row)| alive.contains(*row));
        order.extend(rows.map(|(id, row)| (id, at as u32, row)));
    }
    order.sort_unstable();
    Ok(order)
}

/// Reads the first rows without copying their vectors, if enough of them are consecutive in one segment.
fn borrow_prefix(
    loans: &Loans,
    layout: &TableLayout,
    columns: &[ColumnId],
    parts: &[Part],
    rows: &[Source],
) -> Result<Option<RecordBatch>> {
    let Some(&(_, part, first)) = rows.first() else { return Ok(None) };
    let Part::Segment(sealed) = &parts[part as usize] else { return Ok(None) };
    let count = rows.iter().zip(first..).take_while(|(row, next)| (row.1, row.2) == (part, *next)).count();
    loans.read_prefix(&sealed.segment, layout, columns, first..first + count as u32, RUN_ROWS_MIN)
}

fn read_rows(
    layout: &TableLayout,
    columns: &[ColumnId],
    parts: &[Part],
    rows: &[Source],
) -> Result<RecordBatch> {
    let mut wanted: Vec<Vec<u32>> = vec![Vec::new(); parts.len()];
    for (_, part, row) in rows {
        wanted[*part as usize].push(*row);
    }
    let mut place = vec![0usize; parts.len()];
    let mut batches = Vec::new();
    for (part, positions) in wanted.iter().enumerate().filter(|(_, positions)| !positions.is_empty()) {
        place[part] = batches.len();
        batches.push(read_positions(layout, columns, &parts[part], positions)?);
    }
    if let [only] = batches.as_slice() {
        return Ok(only.clone());
    }
    let mut next = vec![0usize; parts.len()];
    let order: Vec<(usize, usize)> = rows
        .iter()
        .map(|(_, part, _)| {
            let part = *part as usize;
            next[part] += 1;
            (place[part], next[part] - 1)
        })
        .collect();
    interleave_batches(batches[0].schema(), &batches, &order)
}

/// Reads rows of one part. Consecutive rows are read as a range, which a segment can do without looking at single rows.
fn read_positions(
    layout: &TableLayout,
    columns: &[ColumnId],
    part: &Part,
    rows: &[u32],
) -> Result<RecordBatch> {
    match rows {
        [first, .., last] if rows.is_sorted() && (last - first) as usize == rows.len() - 1 => {
            part.read(layout, columns, *first..last + 1)
        }
        _ if is_scattered(part, rows) => read_scattered(layout, columns, part, rows),
        _ => part.take(layout, columns, rows),
    }
}

/// Whether rows are spread thinly over a segment. That happens when a segment is rewritten in a different order.
fn is_scattered(part: &Part, rows: &[u32]) -> bool {
    let span = rows.iter().max().zip(rows.iter().min()).map_or(0, |(last, first)| (last - first) as usize);
    matches!(part, Part::Segment(_)) && rows.len() > SCATTERED_ROWS && span > SCATTERED_SPAN * rows.len()
}

fn read_scattered(
    layout: &TableLayout,
    columns: &[ColumnId],
    part: &Part,
    rows: &[u32],
) -> Result<RecordBatch> {
    let mut sorted = rows.to_vec();
    sorted.sort_unstable();
    let pieces = sorted.chunks(SCATTERED_ROWS).map(|piece| part.take(layout, columns, piece));
    let pieces = pieces.collect::<Result<Vec<_>>>()?;
    let place = |row: &u32| {
        let at = sorted.partition_point(|other| other < row);
        (at / SCATTERED_ROWS, at % SCATTERED_ROWS)
    };
    interleave_batches(pieces[0].schema(), &pieces, &rows.iter().map(place).collect::<Vec<_>>())
}

/// Extends the layout with the columns that the parts have and it lacks, because the layout may be older than the parts.
fn with_columns_of(layout: &TableLayout, parts: &[Part]) -> Result<TableLayout> {
    let mut wide = layout.clone();
    for part in parts {
        for id in unknown_columns(layout, part) {
            if wide.column(id).is_none() {
                wide.columns.push(part.stored_column(id)?);
            }
        }
    }
    wide.columns.sort_by_key(|column| column.id);
    Ok(wide)
}

/// The columns of a part that are newer than the layout. Column ids increase, so these ids are greater than all of the layout's.
/// Parts that differ in such columns are not merged, because rows without the column may need a missing value that only a newer
/// layout has.
pub(crate) fn unknown_columns(layout: &TableLayout, part: &Part) -> Vec<ColumnId> {
    let newest = layout.columns.iter().map(|column| column.id).max().max(layout.last_column);
    let is_unknown = |id: &ColumnId| newest.is_none_or(|newest| *id > newest);
    match part {
        Part::Memory(rows) => rows.chunk.fields().map(|(id, _)| id).filter(is_unknown).collect(),
        Part::Segment(sealed) => sealed.meta().columns.iter().copied().filter(is_unknown).collect(),
    }
}

/// Returns an id that no segment has had. It is random, so that a job whose result is never published reserves nothing.
fn new_segment_id() -> SegmentId {
    SegmentId(crate::random::unique() >> 1)
}
