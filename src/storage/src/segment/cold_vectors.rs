//! A vector file that stays in a remote store, and is read in its checksummed blocks.

use super::Segment;
use super::parts::named;
use super::remote_object::{Reading, RemoteObject};
use crate::StorageEnv;
use crate::block_lru::Access;
use crate::lazy::Lazy;
use crate::objects::ObjectRef;
use arrow::buffer::NullBuffer;
use quiver_base::{Error, Reservation, Result, check_interrupts};
use quiver_index::{ColumnHead, ColumnParts, Element};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A smaller file is downloaded in about the time of the round trips that reading it by range would add.
const RANGED_BYTES_MIN: u64 = 8 << 20;
/// The size of a checksummed block.
const BLOCK_BYTES: u64 = 64 << 10;
/// Reading more rows than this for their values counts as a scan.
pub(super) const POINT_ROWS_MAX: usize = 256;

/// A vector file that is read by range.
#[derive(Debug)]
pub(crate) struct ColdVectors {
    pub(crate) remote: Arc<RemoteObject>,
    pub(super) parts: ColumnParts,
    pub(super) dim: u16,
    head: Lazy<(), (Arc<ColumnHead>, Arc<Reservation>)>,
    was_searched: AtomicBool,
}

/// Whether a vector file is read by range while the cache has no copy of it.
pub(crate) fn is_ranged(env: &StorageEnv, vectors: &ObjectRef) -> bool {
    !env.objects.is_local() && vectors.bytes >= RANGED_BYTES_MIN.min(env.options.cold_bytes_min)
}

impl Segment {
    pub(crate) fn is_ranged(&self, vectors: &ObjectRef) -> bool {
        is_ranged(&self.parts.env, vectors)
    }

    /// Reads nothing.
    pub(crate) fn cold_vectors(&self, object: &ObjectRef, dim: u16) -> Result<Arc<ColdVectors>> {
        self.parts.cold_vectors.get(object.path.clone(), || {
            let parts = self.column_parts(object, dim);
            let parts = parts.ok_or_else(|| named(object, Error::corrupt("vector column: wrong length")))?;
            Ok(Arc::new(ColdVectors {
                remote: self.remote_object(object)?,
                parts,
                dim,
                head: Lazy::default(),
                was_searched: false.into(),
            }))
        })
    }

    /// The length of the file tells the type of its elements. Checksums confirm that when any part is read.
    fn column_parts(&self, object: &ObjectRef, dim: u16) -> Option<ColumnParts> {
        let mut parts =
            Element::ALL.into_iter().map(|element| ColumnParts::new(self.meta.rows, dim, element));
        parts.find(|parts| parts.file_bytes() == object.bytes)
    }
}

impl ColdVectors {
    /// Returns true once.
    pub(crate) fn is_first_search(&self) -> bool {
        !self.was_searched.swap(true, Ordering::Relaxed)
    }

    /// Which rows have a vector, and the checksums of the blocks. It is read once.
    pub(crate) fn head(&self, reading: &Reading) -> Result<Arc<ColumnHead>> {
        let (head, _) = self.head.get((), || {
            let read = self.remote.read_uncached(&self.parts.head(), reading)?;
            let head = ColumnHead::open(self.parts, &read[0], &read[1])
                .map_err(|e| named(&self.remote.object, e))?;
            let memory =
                self.remote.env.memory.try_reserve("The head of a vector column", head.memory_bytes())?;
            Ok((Arc::new(head), Arc::new(memory)))
        })?;
        Ok(head)
    }

    /// Whether the blocks of some ascending rows take at most about `bytes_max`.
    pub(crate) fn fit_in(&self, mut rows: impl Iterator<Item = u32>, bytes_max: u64) -> bool {
        let (mut bytes, mut read_to) = (0, 0);
        rows.all(|row| {
            let place = self.parts.vector(row);
            let end = place.end.next_multiple_of(BLOCK_BYTES);
            bytes += end - (place.start - place.start % BLOCK_BYTES).max(read_to);
            read_to = end;
            bytes <= bytes_max
        })
    }

    /// Calls `each` with the vectors of rows, in their order, and leaves out NULLs.
    pub(crate) fn each_vector(
        &self,
        rows: impl Iterator<Item = u32>,
        access: Access,
        reading: &Reading,
        mut each: impl FnMut(u32, &[f32]),
    ) -> Result<()> {
        let head = self.head(reading)?;
        let blocks_max = (self.remote.env.round_bytes() / BLOCK_BYTES).max(1) as usize;
        let (mut rows, mut vector) = (rows.filter(|row| head.is_present(*row)).peekable(), Vec::new());
        while rows.peek().is_some() {
            check_interrupts()?;
            let (mut batch, mut blocks) = (Vec::new(), Vec::<usize>::new());
            while let Some(row) = rows.next_if(|_| blocks.len() < blocks_max) {
                let last = blocks.last().copied();
                blocks.extend(head.blocks_of(row).filter(|block| Some(*block) != last));
                batch.push(row);
            }
            blocks.sort_unstable();
            blocks.dedup();
            let ranges: Vec<Range<u64>> = blocks.iter().map(|block| head.block(*block)).collect();
            let read = self.remote.read(
                &ranges,
                |at, bytes| head.check_block(blocks[at], bytes),
                access,
                reading,
            )?;
            let block = |number: usize| -> &[u8] { &read[blocks.partition_point(|other| *other < number)] };
            for row in batch {
                head.vector(row, block, &mut vector);
                each(row, &vector);
            }
        }
        Ok(())
    }

    /// The vectors of rows one after another, with zeros for NULLs.
    pub(super) fn values(&self, rows: &[u32]) -> Result<(Vec<f32>, NullBuffer)> {
        let access = if rows.len() <= POINT_ROWS_MAX { Access::Point } else { Access::Scan };
        self.remote.note_use(access);
        let (reading, dim) = (Reading::default(), usize::from(self.dim));
        let head = self.head(&reading)?;
        let nulls = NullBuffer::from_iter(rows.iter().map(|row| head.is_present(*row)));
        let (mut values, mut places) = (vec![0.0; rows.len() * dim], nulls.valid_indices());
        self.each_vector(rows.iter().copied(), access, &reading, |_, vector| {
            if let Some(at) = places.next() {
                values[at * dim..][..dim].copy_from_slice(vector);
            }
        })?;
        Ok((values, nulls))
    }
}
