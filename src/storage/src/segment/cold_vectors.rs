//! Reads vectors by range, in checksummed blocks, from a Parquet object or a flat file that stays in a remote store.

use super::Segment;
use super::block_table::BlockTable;
use super::cold_rows::POINT_ROWS_MAX;
use super::parts::named;
use super::remote_object::{Reading, RemoteObject};
use crate::StorageEnv;
use crate::caches::block_lru::Access;
use crate::lazy::Lazy;
use crate::objects::ObjectRef;
use arrow::buffer::NullBuffer;
use quiver_base::{ColumnId, Error, Reservation, Result, check_interrupts};
use quiver_index::{ColumnHead, ColumnParts, Element, RowPlaces};
use std::ops::Range;
use std::sync::Arc;

/// A smaller file is downloaded whole, which takes about as long as the extra round trips of reading it by range.
const RANGED_BYTES_MIN: u64 = 8 << 20;
/// The size of a checksummed block of a flat file.
const BLOCK_BYTES: u64 = 64 << 10;

/// Vectors that are read by range.
#[derive(Debug)]
pub(crate) struct ColdVectors {
    pub(crate) remote: Arc<RemoteObject>,
    pub(super) element: Element,
    pub(super) dim: u16,
    form: Form,
}

#[derive(Debug)]
enum Form {
    Parquet(Arc<RowPlaces>, Arc<BlockTable>),
    /// A flat file. Its head is loaded lazily, because single vectors can be read without it.
    Flat(ColumnParts, Lazy<(), (Arc<ColumnHead>, Arc<Reservation>)>),
}

/// Records which rows have a vector, and which blocks hold those vectors.
pub(crate) struct Head<'a> {
    vectors: &'a ColdVectors,
    blocks: Blocks<'a>,
}

enum Blocks<'a> {
    Parquet(&'a BlockTable),
    Flat(Arc<ColumnHead>),
}

impl Head<'_> {
    /// The byte range of a row's vector, or `None` if it is NULL.
    pub(crate) fn place(&self, row: u32) -> Option<Range<u64>> {
        match &self.blocks {
            Blocks::Flat(head) if !head.is_present(row) => None,
            _ => self.vectors.place(row),
        }
    }
}

impl Blocks<'_> {
    fn of_row(&self, row: u32, place: &Range<u64>) -> Range<usize> {
        match self {
            Blocks::Parquet(table) => table.covering(place.clone()),
            Blocks::Flat(head) => head.blocks_of(row),
        }
    }

    fn range(&self, block: usize) -> Range<u64> {
        match self {
            Blocks::Parquet(table) => table.range(block),
            Blocks::Flat(head) => head.block(block),
        }
    }

    fn check(&self, block: usize, bytes: &[u8]) -> Result<()> {
        match self {
            Blocks::Parquet(table) => table.check(block, bytes),
            Blocks::Flat(head) => head.check_block(block, bytes),
        }
    }
}

/// Whether a vector file is read by range while the cache has no copy of it.
pub(crate) fn is_ranged(env: &StorageEnv, vectors: &ObjectRef) -> bool {
    !env.objects.is_local() && vectors.bytes >= RANGED_BYTES_MIN.min(env.options.cold_bytes_min)
}

impl Segment {
    pub(crate) fn is_ranged(&self, vectors: &ObjectRef) -> bool {
        is_ranged(&self.parts.env, vectors)
    }

    /// Opens the vectors of a column or an index in the object that holds them. Also reads the column's `.places` file, if any.
    pub(crate) fn cold_vectors(
        &self,
        object: &ObjectRef,
        column: Option<ColumnId>,
        dim: u16,
    ) -> Result<Arc<ColdVectors>> {
        self.parts.cold_vectors.get(self.vectors_key(object, column).clone(), || {
            let opened = match column.map_or(Ok(None), |column| self.places(column))? {
                Some(places) => {
                    let blocks = self.data_blocks()?.filter(|_| places.rows.dim() == dim);
                    blocks.map(|blocks| (Element::F32, Form::Parquet(places.rows.clone(), blocks)))
                }
                None => self
                    .column_parts(object, dim)
                    .map(|parts| (parts.element(), Form::Flat(parts, Lazy::default()))),
            };
            let (element, form) =
                opened.ok_or_else(|| named(object, Error::corrupt("vector column: wrong length")))?;
            Ok(Arc::new(ColdVectors { remote: self.remote_object(object)?, element, dim, form }))
        })
    }

    /// Whether [`Self::cold_vectors`] has already opened these vectors.
    pub(crate) fn has_cold_vectors(&self, object: &ObjectRef, column: Option<ColumnId>) -> bool {
        self.parts.cold_vectors.made(self.vectors_key(object, column)).is_some()
    }

    /// The cache key of some vectors. The columns of one Parquet object are distinguished by the paths of their `.places` files.
    fn vectors_key<'a>(&'a self, object: &'a ObjectRef, column: Option<ColumnId>) -> &'a String {
        &column.and_then(|column| self.meta.places_file(column)).unwrap_or(object).path
    }

    /// Infers the element type of a flat file from its length. The checksums confirm the type when any part is read.
    fn column_parts(&self, object: &ObjectRef, dim: u16) -> Option<ColumnParts> {
        let mut parts =
            Element::ALL.into_iter().map(|element| ColumnParts::new(self.meta.rows, dim, element));
        parts.find(|parts| parts.file_bytes() == object.bytes)
    }
}

impl ColdVectors {
    /// The byte range of a row's vector. A NULL row has no range in a Parquet object, and a range of zeros in a flat file.
    pub(super) fn place(&self, row: u32) -> Option<Range<u64>> {
        match &self.form {
            Form::Parquet(rows, _) => {
                rows.offset(row).map(|start| start..start + self.element.row_bytes(self.dim) as u64)
            }
            Form::Flat(parts, _) => Some(parts.vector(row)),
        }
    }

    /// Returns the head. For a flat file, the first call reads it from the store.
    pub(crate) fn head(&self, reading: &Reading) -> Result<Head<'_>> {
        let (parts, head) = match &self.form {
            Form::Parquet(_, table) => return Ok(Head { vectors: self, blocks: Blocks::Parquet(table) }),
            Form::Flat(parts, head) => (parts, head),
        };
        let (head, _) = head.get((), || {
            let read = self.remote.read_uncached(&parts.head(), reading)?;
            let head =
                ColumnHead::open(*parts, &read[0], &read[1]).map_err(|e| named(&self.remote.object, e))?;
            let memory =
                self.remote.env.memory.try_reserve("The header of a vector column", head.memory_bytes())?;
            Ok((Arc::new(head), Arc::new(memory)))
        })?;
        Ok(Head { vectors: self, blocks: Blocks::Flat(head) })
    }

    /// Whether the blocks that hold `rows` take at most about `bytes_max`. The rows must ascend.
    pub(crate) fn fit_in(&self, rows: impl Iterator<Item = u32>, bytes_max: u64) -> bool {
        let (mut bytes, mut read_to) = (0, 0);
        rows.filter_map(|row| self.place(row)).all(|place| {
            let (start, end) = match &self.form {
                _ if place.end <= read_to => return true,
                Form::Parquet(_, table) => {
                    let blocks = table.covering(place);
                    (table.start(blocks.start), table.start(blocks.end))
                }
                Form::Flat(..) => {
                    (place.start - place.start % BLOCK_BYTES, place.end.next_multiple_of(BLOCK_BYTES))
                }
            };
            bytes += end - start.max(read_to);
            read_to = end;
            bytes <= bytes_max
        })
    }

    /// Calls `each` with the vector of each row, in the given order. NULLs are skipped.
    pub(crate) fn each_vector(
        &self,
        rows: impl Iterator<Item = u32>,
        access: Access,
        reading: &Reading,
        mut each: impl FnMut(u32, &[f32]),
    ) -> Result<()> {
        let head = self.head(reading)?;
        let mut rows = rows.filter_map(|row| Some((row, head.place(row)?))).peekable();
        let (mut packed, mut vector) = (Vec::new(), Vec::new());
        while rows.peek().is_some() {
            check_interrupts()?;
            let (mut batch, mut blocks, mut bytes) = (Vec::new(), Vec::<usize>::new(), 0);
            while let Some((row, place)) = rows.next_if(|_| bytes < self.remote.env.round_bytes()) {
                let last = blocks.last().copied();
                for block in head.blocks.of_row(row, &place).filter(|block| Some(*block) != last) {
                    let range = head.blocks.range(block);
                    bytes += range.end - range.start;
                    blocks.push(block);
                }
                batch.push((row, place));
            }
            blocks.sort_unstable();
            blocks.dedup();
            let ranges: Vec<Range<u64>> = blocks.iter().map(|block| head.blocks.range(*block)).collect();
            let check = |at: usize, bytes: &[u8]| head.blocks.check(blocks[at], bytes);
            let read = self.remote.read(&ranges, check, access, reading)?;
            for (row, place) in batch {
                packed.clear();
                let first = ranges.partition_point(|range| range.end <= place.start);
                for (range, block) in ranges[first..]
                    .iter()
                    .zip(&read[first..])
                    .take_while(|(range, _)| range.start < place.end)
                {
                    let (start, end) =
                        (place.start.saturating_sub(range.start), place.end.min(range.end) - range.start);
                    packed.extend_from_slice(&block[start as usize..end as usize]);
                }
                self.element.widen(&packed, self.dim, &mut vector);
                each(row, &vector);
            }
        }
        Ok(())
    }

    /// Returns the concatenated vectors of `rows`, with zeros for NULLs.
    pub(super) fn values(&self, rows: &[u32]) -> Result<(Vec<f32>, NullBuffer)> {
        let access = if rows.len() <= POINT_ROWS_MAX { Access::Point } else { Access::Scan };
        self.remote.note_use(access);
        let (reading, dim) = (Reading::default(), usize::from(self.dim));
        let head = self.head(&reading)?;
        let nulls = NullBuffer::from_iter(rows.iter().map(|row| head.place(*row).is_some()));
        let (mut values, mut places) = (vec![0.0; rows.len() * dim], nulls.valid_indices());
        self.each_vector(rows.iter().copied(), access, &reading, |_, vector| {
            if let Some(at) = places.next() {
                values[at * dim..][..dim].copy_from_slice(vector);
            }
        })?;
        Ok((values, nulls))
    }
}
