//! Caches the dense vectors that an index computes, such as those of a `halfvec` column, for rows that have no vector file: a
//! memtable chunk, or a segment that is small or waits for its index. The first search computes them, and later searches read
//! them like a file.

use super::code_cache::ColumnCodes;
use crate::ComputedVectors;
use crate::vectors::Vectors;
use arrow::array::ArrayRef;
use parking_lot::Mutex;
use quiver_base::{IndexId, MemoryBudget, Reservation, Result};
use quiver_index::{Mapped, VectorColumn};
use std::sync::Arc;

/// Computing more rows would delay the first search too long.
const ROWS_MAX: u32 = 1 << 16;
/// Nothing is cached while memory use exceeds the limit divided by this, because this cache cannot be evicted.
const MEMORY_PARTS: usize = 2;

/// The vectors of one index.
#[derive(Debug)]
pub(crate) struct CachedVectors {
    pub(crate) vectors: VectorColumn,
    pub(crate) codes: Option<Arc<ColumnCodes>>,
    _memory: Reservation,
}

impl CachedVectors {
    /// Packs the vectors of some rows, which come in pieces. `None` if there are too many, or if memory is short.
    pub(crate) fn new(
        computed: &dyn ComputedVectors,
        rows: u32,
        pieces: impl Iterator<Item = Result<ArrayRef>>,
        memory: &Arc<MemoryBudget>,
    ) -> Result<Option<CachedVectors>> {
        let (Ok(dim), element) = (u16::try_from(computed.dim()), computed.element()) else { return Ok(None) };
        let bytes = element.row_bytes(dim) * rows as usize;
        if rows > ROWS_MAX || memory.used_bytes().saturating_add(bytes) > memory.limit_bytes() / MEMORY_PARTS
        {
            return Ok(None);
        }
        // The vectors exist twice while they are copied.
        let reserve = || memory.try_reserve("computed vectors", bytes).ok();
        let (Some(_memory), Some(_copy)) = (reserve(), reserve()) else { return Ok(None) };
        let (mut packed, mut places) = (Vec::with_capacity(bytes), Vec::with_capacity(rows as usize));
        for piece in pieces {
            let piece = piece?;
            let vectors = Vectors::new(&piece)?;
            places.extend((0..piece.len()).map(|row| {
                let start = packed.len();
                element.pack(vectors.get(row)?, &mut packed);
                Some(start..packed.len())
            }));
        }
        let mut file = Vec::new();
        let rows = places.iter().map(|place| place.clone().map(|place| &packed[place]));
        VectorColumn::write_packed(&mut file, dim, element, rows)?;
        drop(packed);
        let vectors = VectorColumn::open(Mapped::from_bytes(file))?;
        Ok(Some(CachedVectors { codes: ColumnCodes::of_segment(&vectors, memory), vectors, _memory }))
    }
}

/// The vectors by index. An entry without a value is being computed.
#[derive(Debug, Default)]
pub(crate) struct ComputedCache {
    indexes: Mutex<Vec<(IndexId, Option<Arc<CachedVectors>>)>>,
}

impl ComputedCache {
    /// The vectors of an index. `None` if `compute` declines, or if another search is computing them. A new entry removes those
    /// of the indexes that do not `exist` any more.
    pub(crate) fn get(
        &self,
        index: IndexId,
        exists: impl Fn(IndexId) -> bool,
        compute: impl FnOnce() -> Result<Option<CachedVectors>>,
    ) -> Result<Option<Arc<CachedVectors>>> {
        {
            let mut indexes = self.indexes.lock();
            if let Some((_, cached)) = indexes.iter().find(|(id, _)| *id == index) {
                return Ok(cached.clone());
            }
            indexes.retain(|(id, _)| exists(*id));
            indexes.push((index, None));
        }
        let computed = compute().map(|computed| computed.map(Arc::new));
        let mut indexes = self.indexes.lock();
        indexes.retain(|(id, _)| *id != index);
        if let Ok(Some(cached)) = &computed {
            indexes.push((index, Some(cached.clone())));
        }
        computed
    }
}
