//! Reads a Parquet column of lists of floats by copying whole ranges of its pages. The library expands two levels for every
//! float, which takes most of a load's time.
//!
//! This reader handles only lists that are neither NULL nor empty and have no NULL item. It returns `None` for everything else,
//! including damage, and the library then reads the same rows.

use super::parquet_runs::for_each_run;
use arrow::array::{ArrayData, ArrayRef, FixedSizeListArray, LargeListArray, ListArray, make_array};
use arrow::buffer::{MutableBuffer, OffsetBuffer};
use arrow::datatypes::{DataType, FieldRef};
use bytes::{Buf, Bytes};
use parquet::basic::{Encoding, Type};
use parquet::column::page::{Page, PageReader};
use parquet::schema::types::ColumnDescriptor;
use quiver_base::Reservation;
use std::collections::VecDeque;
use std::sync::Arc;

/// A few bytes of runs can stand for any number of rows or values, so each page and each batch has a limit.
const PAGE_ROWS_MAX: usize = 1 << 18;
const EXPANDED_BYTES_MAX: usize = 32 << 20;

/// The type of a column that [`VectorChunk`] can read.
pub(super) struct VectorType {
    list: DataType,
    item: FieldRef,
    item_bytes: usize,
    /// The definition level of an item that is present.
    present: usize,
}

impl VectorType {
    pub(super) fn of(list: &DataType, stored: &ColumnDescriptor) -> Option<VectorType> {
        let (DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)) = list
        else {
            return None;
        };
        let item_bytes = match (item.data_type(), stored.physical_type(), stored.max_rep_level()) {
            (DataType::Float16, Type::FIXED_LEN_BYTE_ARRAY, 1) if stored.type_length() == 2 => 2,
            (DataType::Float32, Type::FLOAT, 1) => 4,
            (DataType::Float64, Type::DOUBLE, 1) => 8,
            _ => return None,
        };
        let present = stored.max_def_level().try_into().ok()?;
        Some(VectorType { list: list.clone(), item: item.clone(), item_bytes, present })
    }

    fn array(&self, lengths: Vec<usize>, values: MutableBuffer) -> Option<ArrayRef> {
        let items = ArrayData::builder(self.item.data_type().clone()).len(values.len() / self.item_bytes);
        let (item, items) = (self.item.clone(), make_array(items.add_buffer(values.into()).build().ok()?));
        Some(match self.list {
            DataType::FixedSizeList(_, size) if lengths.iter().any(|it| *it != size as usize) => return None,
            DataType::FixedSizeList(_, size) => {
                Arc::new(FixedSizeListArray::try_new(item, size, items, None).ok()?)
            }
            DataType::LargeList(_) => Arc::new(
                LargeListArray::try_new(item, OffsetBuffer::from_lengths(lengths), items, None).ok()?,
            ),
            _ => Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), items, None).ok()?),
        })
    }
}

/// One column of one row group.
pub(super) struct VectorChunk {
    ty: VectorType,
    pages: Box<dyn PageReader>,
    dictionary: Bytes,
    /// The lengths of the rows that have not been returned. The last of them may go on in the next page.
    lengths: VecDeque<usize>,
    /// The items of those rows, page by page.
    values: VecDeque<Bytes>,
    /// Counts the bytes of `values`.
    memory: Reservation,
}

impl VectorChunk {
    pub(super) fn new(ty: VectorType, pages: Box<dyn PageReader>, memory: Reservation) -> VectorChunk {
        VectorChunk {
            ty,
            pages,
            dictionary: Bytes::new(),
            lengths: VecDeque::new(),
            values: VecDeque::new(),
            memory,
        }
    }

    /// The next `rows` lists. After a `None`, the chunk must not be used again.
    pub(super) fn take(&mut self, rows: usize) -> Option<ArrayRef> {
        while self.lengths.len() <= rows && self.memory.bytes() <= EXPANDED_BYTES_MAX {
            match self.pages.get_next_page().ok()? {
                Some(page) => self.add_page(page)?,
                None => return self.split_off(rows),
            }
        }
        if self.lengths.len() > rows { self.split_off(rows) } else { None }
    }

    /// Whether all rows of the pages that have been read were returned.
    pub(super) fn is_drained(&self) -> bool {
        self.lengths.is_empty()
    }

    fn split_off(&mut self, rows: usize) -> Option<ArrayRef> {
        let lengths: Vec<usize> = (0..rows).map(|_| self.lengths.pop_front()).collect::<Option<_>>()?;
        let bytes = lengths.iter().sum::<usize>() * self.ty.item_bytes;
        let mut values = MutableBuffer::new(bytes);
        while values.len() < bytes {
            let page = self.values.front_mut()?;
            values.extend_from_slice(&page.split_to(page.len().min(bytes - values.len()))[..]);
            if page.is_empty() {
                self.values.pop_front();
            }
        }
        self.memory.shrink(bytes);
        self.ty.array(lengths, values)
    }

    fn add_page(&mut self, page: Page) -> Option<()> {
        let (count, encoding, mut content) =
            (page.num_values() as usize, page.encoding(), page.buffer().clone());
        let bytes = count * self.ty.item_bytes;
        let level_bytes = match page {
            Page::DictionaryPage { encoding: Encoding::PLAIN | Encoding::PLAIN_DICTIONARY, .. } => {
                self.dictionary = split(&mut content, bytes)?;
                return Some(());
            }
            Page::DataPage {
                rep_level_encoding: Encoding::RLE, def_level_encoding: Encoding::RLE, ..
            } => [None; 2],
            Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
                [rep_levels_byte_len, def_levels_byte_len].map(Some)
            }
            _ => return None,
        };
        // The first version of pages has the length in front of the levels.
        let [repetitions, definitions] = level_bytes.map(|length| {
            let length = length.or_else(|| content.try_get_u32_le().ok())?;
            split(&mut content, length as usize)
        });
        let present = self.ty.present;
        let bits = present.checked_ilog2()? as usize + 1;
        for_each_run(&definitions?, bits, count, |level, _| (level == present).then_some(()))?;
        for_each_run(&repetitions?, 1, count, |level, times| {
            match level {
                0 if self.lengths.len() + times <= PAGE_ROWS_MAX => {
                    self.lengths.extend(std::iter::repeat_n(1, times))
                }
                1 => *self.lengths.back_mut()? += times,
                _ => return None,
            }
            Some(())
        })?;
        self.memory.try_grow("a page of a Parquet file", bytes).ok()?;
        self.values.push_back(match encoding {
            Encoding::PLAIN => split(&mut content, bytes)?,
            Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY if bytes <= EXPANDED_BYTES_MAX => {
                match self.ty.item_bytes {
                    2 => look_up::<2>(&self.dictionary, &content, count)?,
                    4 => look_up::<4>(&self.dictionary, &content, count)?,
                    _ => look_up::<8>(&self.dictionary, &content, count)?,
                }
            }
            _ => return None,
        });
        Some(())
    }
}

fn split(bytes: &mut Bytes, length: usize) -> Option<Bytes> {
    (length <= bytes.len()).then(|| bytes.split_to(length))
}

/// The values of a page of dictionary indexes. Most writers begin each chunk with such pages, until the dictionary is full.
fn look_up<const BYTES: usize>(dictionary: &[u8], page: &[u8], count: usize) -> Option<Bytes> {
    let (bits, indexes) = page.split_first()?;
    let (dictionary, mut values) = (dictionary.as_chunks::<BYTES>().0, Vec::with_capacity(count));
    for_each_run(indexes, usize::from(*bits), count, |index, times| {
        values.extend(std::iter::repeat_n(*dictionary.get(index)?, times));
        Some(())
    })?;
    Some(values.into_flattened().into())
}
