//! The open Parquet object of a segment: locates its columns and decodes ranges of rows.

use super::cold_rows::ColdRows;
use super::source::Source;
use super::{
    COMMIT_TS_FIELD_ID, COMPANION_FIELD_IDS, NAN_COLUMNS_KEY, POSITION_FIELD_ID, ROW_ID_FIELD_ID,
    SegmentMeta, object_error,
};
use crate::columns::numerics::upgraded;
use crate::damage::surviving;
use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder, RowSelection,
};
use parquet::basic::Type;
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData};
use parquet::schema::types::SchemaDescriptor;
use quiver_base::{ColumnId, Error, FIELD_ID_KEY, Result};
use std::collections::{HashMap, HashSet};
use std::ops::Range;

/// The target size of a decoded block, which determines its number of rows. It is about the size of a page.
const BLOCK_BYTES: u64 = 64 * 1024;
const BLOCK_ROWS: Range<u64> = 64..4096;
/// The target block size for texts and byte strings that average at least [`LONG_VALUE_BYTES`]. It is smaller because a search
/// returns a few scattered rows, and has to decode a whole block for each row that is not cached.
const LONG_VALUE_BLOCK_BYTES: u64 = 16 * 1024;
const LONG_VALUE_BLOCK_ROWS_MIN: u64 = 4;
const LONG_VALUE_BYTES: u64 = 256;

#[derive(Debug)]
pub(super) struct DataFile {
    path: String,
    source: Source,
    metadata: ArrowReaderMetadata,
    /// Maps each column id to the column's position in the file.
    columns: HashMap<ColumnId, usize>,
    commit_ts: usize,
    row_ids: Option<usize>,
    positions: Option<usize>,
    nan_columns: HashSet<ColumnId>,
    /// The first row of each row group, followed by the total number of rows.
    starts: Vec<u32>,
    /// The shape of each column's blocks, indexed by the column's position in the file.
    blocks: Vec<BlockShape>,
}

impl DataFile {
    pub(super) fn open(source: Source, meta: &SegmentMeta) -> Result<DataFile> {
        let path = &meta.data.path;
        let damaged = |what: &str| Error::corrupt(format!("object \"{path}\": {what}"));
        let options = ArrowReaderOptions::new().with_offset_index_policy(PageIndexPolicy::Optional);
        let metadata = ArrowReaderMetadata::load(&source, options)
            .map_err(|e| source.failure().unwrap_or_else(|| object_error(path, e)))?;
        let starts = group_starts(metadata.metadata(), meta.rows)
            .ok_or_else(|| damaged("the row count does not match the manifest"))?;
        let (mut columns, mut commit_ts, mut row_ids, mut positions) = (HashMap::new(), None, None, None);
        for (at, field) in metadata.schema().fields().iter().enumerate() {
            let id = field.metadata().get(FIELD_ID_KEY).and_then(|id| id.parse::<i32>().ok());
            match id {
                Some(COMMIT_TS_FIELD_ID) => commit_ts = Some(at),
                Some(ROW_ID_FIELD_ID) => row_ids = Some(at),
                Some(POSITION_FIELD_ID) => positions = Some(at),
                // A numeric column's companion comes after that column in the file, and is read instead of it.
                Some(id) => {
                    let id = if id >= COMPANION_FIELD_IDS { id - COMPANION_FIELD_IDS } else { id };
                    columns.extend(u16::try_from(id).ok().map(|id| (ColumnId(id), at)));
                }
                None => {}
            }
        }
        if !meta.columns.iter().all(|id| columns.contains_key(id)) {
            return Err(damaged("a column that the manifest names is missing"));
        }
        Ok(DataFile {
            path: path.clone(),
            columns,
            commit_ts: commit_ts.ok_or_else(|| damaged("no commit timestamps"))?,
            row_ids,
            positions,
            nan_columns: nan_columns(metadata.metadata()),
            starts,
            blocks: block_shapes(metadata.metadata(), metadata.schema().fields().len()),
            source,
            metadata,
        })
    }

    pub(super) fn column(&self, id: ColumnId) -> Option<usize> {
        self.columns.get(&id).copied()
    }

    pub(super) fn commit_ts(&self) -> usize {
        self.commit_ts
    }

    pub(super) fn row_ids(&self) -> Option<usize> {
        self.row_ids
    }

    /// The column that lists the position of each row in the order of the row ids. Only a grouped segment has it.
    pub(super) fn positions(&self) -> Option<usize> {
        self.positions
    }

    /// Whether a float column holds a NaN, which the statistics do not show.
    pub(super) fn has_nan(&self, id: ColumnId) -> bool {
        self.nan_columns.contains(&id)
    }

    pub(super) fn schema(&self) -> &SchemaRef {
        self.metadata.schema()
    }

    pub(super) fn metadata(&self) -> &ParquetMetaData {
        self.metadata.metadata()
    }

    pub(super) fn parquet_schema(&self) -> &SchemaDescriptor {
        self.metadata.parquet_schema()
    }

    pub(super) fn row_groups(&self) -> Vec<Range<u32>> {
        self.starts.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// The rows of a row group.
    pub(super) fn group(&self, group: usize) -> Range<u32> {
        self.starts[group]..self.starts[group + 1]
    }

    /// The row group that a row is in.
    pub(super) fn group_of(&self, position: u32) -> usize {
        self.starts.partition_point(|start| *start <= position) - 1
    }

    /// The approximate decoded size of a column.
    pub(super) fn column_bytes(&self, column: usize) -> u64 {
        let rows = u64::from(self.starts[self.starts.len() - 1]);
        rows * self.blocks[column].bytes / u64::from(self.blocks[column].rows)
    }

    /// The average size of a column's values in bytes.
    pub(super) fn value_bytes(&self, column: usize) -> u64 {
        self.blocks[column].row_bytes
    }

    pub(super) fn block_rows(&self, column: usize) -> u32 {
        self.blocks[column].rows
    }

    /// Whether the values of a column average at most about [`LONG_VALUE_BYTES`].
    pub(super) fn has_short_values(&self, column: usize) -> bool {
        u64::from(self.blocks[column].rows) >= BLOCK_BYTES / LONG_VALUE_BYTES
    }

    /// Decodes rows of a row group into one array per block. The last array may be shorter. `rows` is relative to the group.
    pub(super) fn decode(&self, column: usize, group: usize, rows: Range<u32>) -> Result<Vec<ArrayRef>> {
        if let Some(cold) = self.cold() {
            cold.prefetch(self.pages(column, group, rows.clone()))?;
        }
        let wanted = std::iter::once(rows.start as usize..rows.end as usize);
        self.decode_ranges(column, group, wanted, self.block_rows(column) as usize)
    }

    /// Decodes only the given rows of a row group. They must ascend, and are relative to the start of the group.
    pub(super) fn decode_rows(&self, column: usize, group: usize, rows: &[u32]) -> Result<ArrayRef> {
        let wanted = rows.iter().map(|row| *row as usize..*row as usize + 1);
        let arrays = self.decode_ranges(column, group, wanted, rows.len())?;
        Ok(concat(&arrays.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?)
    }

    fn decode_ranges(
        &self,
        column: usize,
        group: usize,
        ranges: impl Iterator<Item = Range<usize>>,
        array_rows: usize,
    ) -> Result<Vec<ArrayRef>> {
        let selection = RowSelection::from_consecutive_ranges(ranges, self.group(group).len());
        let source = self.source.for_reader();
        let suspect = || {
            if let Source::Mapped(map) = &source {
                map.suspect();
            }
        };
        let after_panic = || {
            suspect();
            self.damage()
        };
        // The Parquet reader turns the errors of its source into text.
        let failed = |e| source.failure().unwrap_or_else(|| object_error(&self.path, e));
        let decode = || self.try_decode(&source, column, group, selection, array_rows);
        let decoded = surviving(decode, after_panic)?.map_err(failed).inspect_err(|_| suspect())?;
        if let Source::Mapped(map) = &source {
            map.intact()?;
        }
        // The column cache keeps the converted blocks, so that a segment of an earlier release is scanned as fast as any other.
        decoded.into_iter().map(upgraded).collect()
    }

    pub(super) fn damage(&self) -> Option<Error> {
        self.source.failure()
    }

    /// False if the file has to be opened again, because a read has failed or because there is now a copy to map.
    pub(super) fn is_current(&self) -> bool {
        match &self.source {
            Source::Mapped(map) => map.is_current(),
            Source::Cold(cold, _) => !cold.is_promoted(),
        }
    }

    /// The object, if it is read by range.
    pub(super) fn cold(&self) -> Option<&ColdRows> {
        match &self.source {
            Source::Mapped(_) => None,
            Source::Cold(cold, _) => Some(cold),
        }
    }

    /// Looks up a key in the file's key-value metadata.
    pub(super) fn property(&self, key: &str) -> Option<&str> {
        self.metadata()
            .file_metadata()
            .key_value_metadata()?
            .iter()
            .find(|entry| entry.key == key)?
            .value
            .as_deref()
    }

    /// The byte ranges that [`Self::decode`] reads: the dictionaries of a column, and the pages that hold the rows.
    pub(super) fn pages(&self, column: usize, group: usize, rows: Range<u32>) -> Vec<Range<u64>> {
        let (schema, mut ranges) = (self.parquet_schema(), Vec::new());
        for leaf in (0..schema.num_columns()).filter(|leaf| schema.get_column_root_idx(*leaf) == column) {
            let (start, bytes) = self.metadata().row_group(group).column(leaf).byte_range();
            let index = self.metadata().offset_index().and_then(|groups| groups.get(group)?.get(leaf));
            let pages = index.map_or(&[][..], |index| index.page_locations());
            ranges.push(start..pages.first().map_or(start + bytes, |page| page.offset as u64));
            let first =
                pages.partition_point(|page| page.first_row_index <= i64::from(rows.start)).saturating_sub(1);
            let wanted = pages[first..].iter().take_while(|page| page.first_row_index < i64::from(rows.end));
            ranges.extend(
                wanted.map(|page| page.offset as u64..page.offset as u64 + page.compressed_page_size as u64),
            );
        }
        ranges.retain(|range| !range.is_empty());
        ranges
    }

    fn try_decode(
        &self,
        source: &Source,
        column: usize,
        group: usize,
        selection: RowSelection,
        array_rows: usize,
    ) -> Result<Vec<ArrayRef>, ParquetError> {
        let rows = selection.row_count();
        let reader =
            ParquetRecordBatchReaderBuilder::new_with_metadata(source.clone(), self.metadata.clone())
                .with_projection(ProjectionMask::roots(self.parquet_schema(), [column]))
                .with_row_groups(vec![group])
                .with_row_selection(selection)
                .with_batch_size(array_rows)
                .build()?;
        // The reader wraps the errors of its decoders, which mean that the file is damaged.
        let unwrapped = |error: ArrowError| match error {
            ArrowError::ParquetError(text) => ParquetError::General(text),
            other => other.into(),
        };
        let arrays = reader.map(|batch| batch.map(|it| it.column(0).clone()));
        let arrays: Vec<ArrayRef> = arrays.collect::<Result<_, _>>().map_err(unwrapped)?;
        let decoded: usize = arrays.iter().map(|array| array.len()).sum();
        if decoded != rows {
            return Err(ParquetError::General(format!("decoded {decoded} rows of {rows}")));
        }
        Ok(arrays)
    }
}

/// The first row of each row group, followed by the total number of rows. Returns `None` if the total differs from `rows`.
fn group_starts(metadata: &ParquetMetaData, rows: u32) -> Option<Vec<u32>> {
    let mut starts = vec![0u32];
    for group in metadata.row_groups() {
        let end = starts[starts.len() - 1].checked_add(u32::try_from(group.num_rows()).ok()?)?;
        starts.push(end);
    }
    (starts[starts.len() - 1] == rows).then_some(starts)
}

fn nan_columns(metadata: &ParquetMetaData) -> HashSet<ColumnId> {
    let entries = metadata.file_metadata().key_value_metadata().into_iter().flatten();
    let list =
        entries.filter(|entry| entry.key == NAN_COLUMNS_KEY).filter_map(|entry| entry.value.as_deref());
    list.flat_map(|ids| ids.split(',')).filter_map(|id| Some(ColumnId(id.parse().ok()?))).collect()
}

/// The number of rows in a block, and the target size from which it was derived.
#[derive(Clone, Copy, Debug)]
struct BlockShape {
    rows: u32,
    bytes: u64,
    /// The average size of a value.
    row_bytes: u64,
}

/// Chooses the block shape of each column. Columns with wide values get blocks with fewer rows.
fn block_shapes(metadata: &ParquetMetaData, columns: usize) -> Vec<BlockShape> {
    let schema = metadata.file_metadata().schema_descr();
    let mut sizes = vec![(0u64, false); columns];
    for group in metadata.row_groups() {
        for (leaf, chunk) in group.columns().iter().enumerate() {
            if let Some((bytes, is_string)) = sizes.get_mut(schema.get_column_root_idx(leaf)) {
                *is_string = chunk.column_type() == Type::BYTE_ARRAY;
                // A dictionary stores a repeated value once, but a decoded block holds it for each row.
                let decoded =
                    chunk.uncompressed_size().max(chunk.unencoded_byte_array_data_bytes().unwrap_or(0));
                *bytes += u64::try_from(decoded).unwrap_or(0);
            }
        }
    }
    let rows = u64::try_from(metadata.file_metadata().num_rows()).unwrap_or(0);
    let block = |(bytes, is_string): (u64, bool)| {
        let row_bytes = (bytes / rows.max(1)).max(1);
        let (bytes, rows_min) = match is_string && row_bytes >= LONG_VALUE_BYTES {
            true => (LONG_VALUE_BLOCK_BYTES, LONG_VALUE_BLOCK_ROWS_MIN),
            false => (BLOCK_BYTES, BLOCK_ROWS.start),
        };
        BlockShape {
            rows: (bytes / row_bytes).clamp(rows_min, BLOCK_ROWS.end).next_power_of_two() as u32,
            bytes,
            row_bytes,
        }
    };
    sizes.into_iter().map(block).collect()
}
