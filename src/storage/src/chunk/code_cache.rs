//! Caches the quantized codes of vectors that no index holds yet, for a memtable chunk or a small segment. The first search
//! builds them, and later chunks of the same memtable get them on arrival. They are derived from the rows, so they are never
//! replicated.

use crate::chunk::Chunk;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::Float32Type;
use parking_lot::Mutex;
use quiver_base::{ColumnId, MemoryBudget, Reservation};
use quiver_index::{Element, RowCodes, VectorColumn};
use std::ops::Range;
use std::sync::Arc;

/// With fewer rows than this, the full vectors are compared directly.
const ROWS_MIN: usize = if cfg!(test) { 4 } else { 32 };

/// Larger segments get no codes: their index takes long to build, and the codes would occupy memory for all that time.
const SEGMENT_ROWS_MAX: usize = 1 << 16;

/// Codes of one column, and the memory that they take.
#[derive(Debug)]
pub(crate) struct ColumnCodes {
    pub(crate) codes: RowCodes,
    _memory: Reservation,
}

impl ColumnCodes {
    /// Quantizes a chunk's column. Returns `None` if the column has no fixed dimension, if memory is short, or if there are few
    /// rows.
    pub(crate) fn of_column(stored: &ArrayRef, memory: &Arc<MemoryBudget>) -> Option<Arc<ColumnCodes>> {
        if stored.len() < ROWS_MIN {
            return None;
        }
        let mut made = room(stored, stored.len(), memory)?;
        push_rows(&mut made.codes, stored, 0..stored.len())?;
        Some(Arc::new(made))
    }

    /// Quantizes a segment's vectors. Returns `None` for bit vectors, if memory is short, or if there are too few or too many
    /// rows.
    pub(crate) fn of_segment(vectors: &VectorColumn, memory: &Arc<MemoryBudget>) -> Option<Arc<ColumnCodes>> {
        let rows = vectors.rows() as usize;
        if !(ROWS_MIN..=SEGMENT_ROWS_MAX).contains(&rows) || vectors.element() == Element::Bit {
            return None;
        }
        let mut made = ColumnCodes::with_room(vectors.dim().into(), rows, memory)?;
        let mut buffer = Vec::new();
        (0..vectors.rows()).for_each(|row| made.codes.push(vectors.widened(row, &mut buffer)));
        Some(Arc::new(made))
    }

    /// Allocates room for the codes of `rows` rows. Returns `None` if more than half of the memory would be in use, because codes
    /// are optional and other work needs the memory.
    fn with_room(dim: usize, rows: usize, memory: &Arc<MemoryBudget>) -> Option<ColumnCodes> {
        let bytes = RowCodes::bytes_of(dim, rows);
        if memory.used_bytes().saturating_add(bytes) > memory.limit_bytes() / 2 {
            return None;
        }
        let reserved = memory.try_reserve("codes of rows", bytes).ok()?;
        let mut codes = RowCodes::new(dim);
        codes.reserve(rows);
        Some(ColumnCodes { codes, _memory: reserved })
    }
}

/// Codes by column.
#[derive(Debug, Default)]
pub(crate) struct CodeCache {
    columns: Mutex<Vec<(ColumnId, Made)>>,
}

/// The state of a column's codes.
#[derive(Debug)]
enum Made {
    /// Another thread is building the codes. Waiting for it would take longer than searching without them.
    Soon,
    Now(Arc<ColumnCodes>),
}

impl Made {
    fn now(&self) -> Option<&Arc<ColumnCodes>> {
        match self {
            Made::Soon => None,
            Made::Now(codes) => Some(codes),
        }
    }
}

impl CodeCache {
    /// Returns a column's codes, and builds them if necessary. Returns `None` if they cannot be built now, or if another caller
    /// is building them.
    pub(crate) fn get(
        &self,
        column: ColumnId,
        make: impl FnOnce() -> Option<Arc<ColumnCodes>>,
    ) -> Option<Arc<ColumnCodes>> {
        {
            let mut columns = self.columns.lock();
            if let Some((_, made)) = columns.iter().find(|(id, _)| *id == column) {
                return made.now().cloned();
            }
            columns.push((column, Made::Soon));
        }
        let made = make();
        let mut columns = self.columns.lock();
        columns.retain(|(id, _)| *id != column);
        columns.extend(made.clone().map(|codes| (column, Made::Now(codes))));
        made
    }

    /// The concatenated codes of rows of several chunks, for each column that has codes in at least one of the chunks.
    pub(crate) fn of_parts(parts: &[(&Chunk, Range<usize>)], memory: &Arc<MemoryBudget>) -> CodeCache {
        let had = |(chunk, _): &(&Chunk, Range<usize>)| chunk.coded_columns();
        let mut wanted: Vec<ColumnId> = parts.iter().flat_map(had).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let joined =
            wanted.into_iter().filter_map(|column| Some((column, Made::Now(join(column, parts, memory)?))));
        CodeCache { columns: Mutex::new(joined.collect()) }
    }

    /// A column's codes, if they have already been built.
    pub(crate) fn made(&self, column: ColumnId) -> Option<Arc<ColumnCodes>> {
        self.columns.lock().iter().find(|(id, _)| *id == column)?.1.now().cloned()
    }

    /// The columns whose codes have been built.
    pub(crate) fn columns(&self) -> Vec<ColumnId> {
        let columns = self.columns.lock();
        columns.iter().filter(|(_, made)| made.now().is_some()).map(|(id, _)| *id).collect()
    }
}

fn join(
    column: ColumnId,
    parts: &[(&Chunk, Range<usize>)],
    memory: &Arc<MemoryBudget>,
) -> Option<Arc<ColumnCodes>> {
    // Unfetched values have no codes, so the next search makes them for the whole chunk.
    let rows = parts.iter().map(|(_, range)| range.len()).sum();
    let mut joined = room(parts.first()?.0.stored_in_memory(column)?, rows, memory)?;
    for (chunk, range) in parts {
        match chunk.made_codes(column) {
            Some(made) => joined.codes.extend(&made.codes, range.clone()),
            None => push_rows(&mut joined.codes, chunk.stored_in_memory(column)?, range.clone())?,
        }
    }
    Some(Arc::new(joined))
}

/// Allocates room for the codes of `rows` rows with the dimension of `stored`.
fn room(stored: &ArrayRef, rows: usize, memory: &Arc<MemoryBudget>) -> Option<ColumnCodes> {
    let dim = stored.as_fixed_size_list_opt()?.value_length() as usize;
    ColumnCodes::with_room(dim, rows, memory)
}

fn push_rows(codes: &mut RowCodes, stored: &ArrayRef, rows: Range<usize>) -> Option<()> {
    let list = stored.as_fixed_size_list_opt()?;
    let dim = list.value_length() as usize;
    let values = list.values().as_primitive_opt::<Float32Type>()?.values();
    // A NULL row also has values in the buffer. It gets a code, which is never used.
    rows.for_each(|row| codes.push(values.get(row * dim..(row + 1) * dim).unwrap_or_default()));
    Some(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;

    #[test]
    fn what_another_makes_is_done_without_and_tried_again_where_it_failed() {
        let (cache, column) = (CodeCache::default(), ColumnId(1));
        let none = || -> Option<Arc<ColumnCodes>> { panic!("made twice") };
        let failed = cache.get(column, || {
            assert!(cache.get(column, none).is_none() && cache.made(column).is_none());
            assert!(cache.columns().is_empty());
            None
        });
        assert!(failed.is_none() && cache.columns().is_empty());
        let memory = MemoryBudget::unlimited();
        let made = cache.get(column, || ColumnCodes::with_room(3, 5, &memory).map(Arc::new)).unwrap();
        assert!(Arc::ptr_eq(&made, &cache.get(column, none).unwrap()));
        assert!(Arc::ptr_eq(&made, &cache.made(column).unwrap()));
        assert_eq!(cache.columns(), [column]);
    }
}
