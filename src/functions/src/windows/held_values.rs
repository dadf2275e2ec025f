//! Keeps the arguments of a window function for as long as a frame may need them. Rows are numbered from the start of the input. Their
//! values stay in the batches in which they arrived, so that neither adding nor forgetting rows copies the others.

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, MutableArrayData, make_array, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::filter;
use arrow::datatypes::DataType;
use datafusion::error::Result;
use quiver_base::array_bytes;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// The results that are computed at once take about this size, together with the memory in which they are computed.
pub(super) const RESULT_BYTES: usize = 2 << 20;

/// Estimates the size of any rows of an array in constant time.
#[derive(Debug)]
pub enum RowSizes {
    /// Each row is taken to have the mean size.
    Mean(usize),
    /// The offsets of the rows in some items, such as the bytes of texts.
    Lists(OffsetBuffer<i32>, Box<RowSizes>),
    /// The fields of a record.
    Fields(Vec<RowSizes>),
}

impl RowSizes {
    /// Measures an array.
    pub fn of(values: &dyn Array) -> RowSizes {
        let lists = |offsets: &OffsetBuffer<i32>, items| RowSizes::Lists(offsets.clone(), Box::new(items));
        match values.data_type() {
            DataType::Utf8 => lists(values.as_string::<i32>().offsets(), RowSizes::Mean(1)),
            DataType::Binary => lists(values.as_binary::<i32>().offsets(), RowSizes::Mean(1)),
            DataType::List(_) => {
                lists(values.as_list::<i32>().offsets(), RowSizes::of(values.as_list::<i32>().values()))
            }
            DataType::Struct(_) => {
                RowSizes::Fields(values.as_struct().columns().iter().map(|it| RowSizes::of(it)).collect())
            }
            _ => RowSizes::Mean((array_bytes(values) / values.len().max(1)).max(1)),
        }
    }

    /// The bytes of some rows.
    pub fn bytes(&self, rows: &Range<usize>) -> usize {
        match self {
            RowSizes::Mean(bytes) => rows.len() * bytes,
            RowSizes::Lists(offsets, items) => {
                rows.len() + items.bytes(&(offsets[rows.start] as usize..offsets[rows.end] as usize))
            }
            RowSizes::Fields(fields) => fields.iter().map(|field| field.bytes(rows)).sum(),
        }
    }
}

/// The values of consecutive rows.
#[derive(Debug)]
struct Chunk {
    rows: Range<usize>,
    values: Vec<ArrayRef>,
    sizes: Vec<RowSizes>,
    /// If only some rows count, the number of those before each row and before the end.
    positions: Option<Vec<u32>>,
    bytes: usize,
}

impl Chunk {
    fn new(rows: Range<usize>, values: Vec<ArrayRef>, positions: Option<Vec<u32>>) -> Chunk {
        let bytes = values.iter().map(|it| array_bytes(it)).sum::<usize>()
            + positions.as_deref().map_or(0, size_of_val);
        Chunk { rows, sizes: values.iter().map(|it| RowSizes::of(it)).collect(), values, positions, bytes }
    }

    /// The positions in `values` of those of some rows that this chunk has.
    fn positions_of(&self, rows: &Range<usize>) -> Range<usize> {
        let position = |row: usize| {
            let at = row.clamp(self.rows.start, self.rows.end) - self.rows.start;
            self.positions.as_ref().map_or(at, |positions| positions[at] as usize)
        };
        position(rows.start)..position(rows.end)
    }
}

/// Some consecutive values of one of several arrays, or else so many NULLs.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) source: Option<usize>,
    pub(super) positions: Range<usize>,
}

impl Part {
    pub(super) fn one(source: Option<usize>, position: usize) -> Part {
        Part { source, positions: position..position + 1 }
    }

    /// Appends this part to a list, or extends the last one of the list if this one continues it.
    pub(super) fn append_to(self, parts: &mut Vec<Part>) {
        match parts.last_mut().filter(|last| last.source == self.source) {
            Some(last) if last.positions.end == self.positions.start || self.source.is_none() => {
                last.positions.end += self.positions.len();
            }
            _ => parts.push(self),
        }
    }
}

/// The parts of some arrays of one type, one after another.
pub(super) fn joined<'a>(
    parts: &[Part],
    source: impl Fn(usize) -> &'a ArrayRef,
    ty: &DataType,
) -> Result<ArrayRef> {
    if let [Part { source: Some(only), positions }] = parts {
        return Ok(source(*only).slice(positions.start, positions.len()));
    }
    let count = parts.iter().map(|part| part.positions.len()).sum();
    let mut used: Vec<usize> = parts.iter().filter_map(|part| part.source).collect();
    used.dedup();
    used.sort_unstable();
    used.dedup();
    if used.is_empty() || ty.is_null() {
        return Ok(new_null_array(ty, count));
    }
    let sources: Vec<_> = used.iter().map(|at| source(*at).to_data()).collect();
    let has_nulls = parts.iter().any(|part| part.source.is_none());
    let mut all = MutableArrayData::new(sources.iter().collect(), has_nulls, count);
    for Part { source, positions } in parts {
        match source {
            Some(at) => all.try_extend(used.partition_point(|it| it < at), positions.start, positions.end)?,
            None => all.try_extend_nulls(positions.len())?,
        }
    }
    Ok(make_array(all.freeze()))
}

/// The arguments of one call.
#[derive(Debug, Default)]
pub struct HeldValues {
    chunks: VecDeque<Chunk>,
    bytes: usize,
}

impl HeldValues {
    /// Adds the values of the next rows. If `counted` is given, the rows for which it is not true are left out of every frame.
    pub fn push(
        &mut self,
        rows: Range<usize>,
        values: Vec<ArrayRef>,
        counted: Option<&BooleanArray>,
    ) -> Result<()> {
        let chunk = match counted.filter(|it| it.true_count() < rows.len()) {
            None => Chunk::new(rows, values, None),
            Some(counted) => {
                let counts = counted.iter().scan(0, |count, counts| {
                    *count += u32::from(counts == Some(true));
                    Some(*count)
                });
                let kept =
                    values.iter().map(|it| Ok(compact(filter(it, counted)?))).collect::<Result<_>>()?;
                Chunk::new(rows, kept, Some(std::iter::once(0).chain(counts).collect()))
            }
        };
        self.bytes += chunk.bytes;
        self.chunks.push_back(chunk);
        Ok(())
    }

    /// Forgets the rows before `first`, except for one.
    pub fn forget(&mut self, first: usize, except: Option<usize>) {
        let mut kept = None;
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.rows.end <= first) {
            self.bytes -= chunk.bytes;
            kept = except.filter(|row| chunk.rows.contains(row)).map(|row| (row, chunk)).or(kept);
        }
        if let Some((row, chunk)) = kept {
            // The slice keeps one batch in memory, which is cheaper than to copy a long value for every batch.
            let at = chunk.positions_of(&(row..row + 1));
            let chunk =
                Chunk::new(row..row + 1, chunk.values.iter().map(|it| it.slice(at.start, 1)).collect(), None);
            self.bytes += chunk.bytes;
            self.chunks.push_front(chunk);
        }
    }

    /// The size of all values but those of the last batch, which any operator may hold without a reservation.
    pub fn earlier_bytes(&self) -> usize {
        self.bytes - self.chunks.back().map_or(0, |chunk| chunk.bytes)
    }

    /// Where the values of some rows are.
    pub(super) fn parts(&self, rows: Range<usize>) -> impl Iterator<Item = Part> {
        let first = self.chunks.partition_point(|chunk| chunk.rows.end <= rows.start);
        let chunks = (first..).zip(self.chunks.range(first..));
        let chunks = chunks.take_while(move |(_, chunk)| chunk.rows.start < rows.end);
        let parts =
            chunks.map(move |(at, chunk)| Part { source: Some(at), positions: chunk.positions_of(&rows) });
        parts.filter(|part| !part.positions.is_empty())
    }

    pub(super) fn bytes_of(&self, part: &Part) -> usize {
        part.source.map_or(0, |at| self.chunks[at].sizes.iter().map(|it| it.bytes(&part.positions)).sum())
    }

    /// Passes the values of some rows to `take`, in batches as they are held.
    pub(super) fn read(
        &self,
        rows: Range<usize>,
        mut take: impl FnMut(&[ArrayRef]) -> Result<()>,
    ) -> Result<()> {
        self.parts(rows).try_for_each(|Part { source, positions }| {
            let slice = |values: &ArrayRef| values.slice(positions.start, positions.len());
            match source.map_or(&[][..], |at| &self.chunks[at].values) {
                [only] => take(&[slice(only)]),
                several => take(&several.iter().map(slice).collect::<Vec<_>>()),
            }
        })
    }

    /// Each argument for some parts, which must exist.
    pub(super) fn gathered(&self, parts: &[Part]) -> Result<Vec<ArrayRef>> {
        let columns = self.chunks.iter().take(1).flat_map(|chunk| &chunk.values).enumerate();
        columns
            .map(|(at, it)| joined(parts, |chunk| &self.chunks[chunk].values[at], it.data_type()))
            .collect()
    }

    /// Each argument for some rows, of which there must be at least one.
    pub fn of_rows(&self, rows: Range<usize>) -> Result<Vec<ArrayRef>> {
        self.gathered(&self.parts(rows).collect::<Vec<_>>())
    }

    /// The first argument of each of some rows, and NULL in place of `None`. The result ends early once it is large enough for a batch,
    /// if `none_bytes` are allowed for each `None`.
    pub fn picked(
        &self,
        rows: impl Iterator<Item = Option<usize>>,
        none_bytes: usize,
        ty: &DataType,
    ) -> Result<ArrayRef> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for row in rows {
            let part = row.and_then(|row| self.parts(row..row + 1).next());
            bytes += part.as_ref().map_or(none_bytes, |part| self.bytes_of(part));
            part.unwrap_or(Part::one(None, 0)).append_to(&mut parts);
            if bytes > RESULT_BYTES {
                break;
            }
        }
        crate::relabelled(joined(&parts, |chunk| &self.chunks[chunk].values[0], ty)?, ty)
    }
}

/// Views that are taken out of a batch would keep all of its buffers.
fn compact(values: ArrayRef) -> ArrayRef {
    match values.data_type() {
        DataType::Utf8View => Arc::new(values.as_string_view().gc()),
        DataType::BinaryView => Arc::new(values.as_binary_view().gc()),
        _ => values,
    }
}
