//! A write as the log carries it, without the long values that its rows inherit from the versions that they replace.
//!
//! ```text
//! frame( facts as MessagePack | shard write )
//! ```
//!
//! In the inner write, a batch lacks the columns in which any of its rows inherits. Each of these columns follows as a batch of
//! its own, with the rows that do not inherit it.

use super::{RowBatch, ShardWrite};
use crate::columns::few_rows::{fixed_bytes, value_bytes, zeros};
use crate::columns::take::{spliced, take_batch};
use crate::columns::{batch_of, column_id};
use crate::frame::{Format, put_block};
use arrow::array::{Array, ArrayData, ArrayRef, AsArray, UInt32Array, make_array};
use arrow::datatypes::{DataType, Schema};
use quiver_base::{ColumnId, Error, Result, RowId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

const FORMAT: Format = Format { magic: *b"QVSI", version: 1, name: "shard write" };

/// A value that a new row version shares with the version that it replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct InheritedValue {
    pub(crate) column: ColumnId,
    /// The new version.
    pub(crate) row: RowId,
    /// The old version, which the same transaction deletes. It has the lower id.
    pub(crate) origin: RowId,
    /// The memory that the value takes beyond that of its placeholder.
    pub(crate) extra_bytes: u32,
    /// See [`checksum`]. It keeps a flush from copying a value out of a damaged file.
    pub(crate) checksum: u32,
}

/// The crc32c of the bytes of one value: a text, a byte string, or a list of these or of numbers.
pub(crate) fn checksum(values: &dyn Array, row: usize) -> u32 {
    let items = match values.data_type() {
        _ if values.is_null(row) => return 0,
        _ if let Some(bytes) = value_bytes(values, row) => return crc32c::crc32c(bytes),
        DataType::List(_) => values.as_list::<i32>().value(row),
        DataType::FixedSizeList(..) => values.as_fixed_size_list().value(row),
        _ => return 0,
    };
    match fixed_bytes(&items).filter(|_| items.data_type().is_primitive() && items.null_count() == 0) {
        Some(bytes) => crc32c::crc32c(bytes),
        None => (0..items.len())
            .fold(0, |sum, at| crc32c::crc32c_append(sum, &checksum(&items, at).to_le_bytes())),
    }
}

/// A write and the values that it inherits. After decoding, the rows have placeholders for these values.
#[derive(Clone, Debug, Default)]
pub struct LoggedWrite {
    pub(crate) write: ShardWrite,
    pub(crate) inherited: Vec<InheritedValue>,
}

#[derive(Serialize, Deserialize)]
struct Facts {
    inherited: Vec<InheritedValue>,
    /// For each batch, the ascending positions of the columns that follow it separately.
    separate_columns: Vec<Vec<usize>>,
}

impl From<ShardWrite> for LoggedWrite {
    fn from(write: ShardWrite) -> LoggedWrite {
        LoggedWrite { write, inherited: Vec::new() }
    }
}

impl LoggedWrite {
    /// Serializes the write, with a format version and a checksum. A write that inherits nothing uses [`ShardWrite::encode`].
    pub fn encode(&self) -> Result<Vec<u8>> {
        if self.inherited.is_empty() {
            return self.write.encode();
        }
        let omitted: BTreeSet<_> = self.inherited.iter().map(|value| (value.column, value.row)).collect();
        let mut inner = ShardWrite { inserts: Vec::new(), deletes: self.write.deletes.clone() };
        let separate_columns =
            self.write.inserts.iter().map(|rows| split_batch(rows, &omitted, &mut inner.inserts));
        let facts = Facts {
            inherited: self.inherited.clone(),
            separate_columns: separate_columns.collect::<Result<_>>()?,
        };
        let mut out = FORMAT.start();
        put_block(&mut out, &rmp_serde::to_vec(&facts).expect("plain data, written to memory"));
        out.extend_from_slice(&inner.encode()?);
        Ok(FORMAT.finish(out))
    }

    /// Reads the bytes of [`LoggedWrite::encode`]. Damage is XX001.
    pub fn decode(bytes: &[u8]) -> Result<LoggedWrite> {
        if !bytes.starts_with(&FORMAT.magic) {
            return ShardWrite::decode(bytes).map(LoggedWrite::from);
        }
        let mut reader = FORMAT.open(bytes)?;
        let facts: Facts = rmp_serde::from_slice(reader.block()?)
            .map_err(|cause| Error::corrupt(format!("shard write: {cause}")))?;
        let ShardWrite { inserts, deletes } = ShardWrite::decode(reader.rest())?;
        let mut batches = inserts.into_iter();
        let inserts = facts.separate_columns.iter().map(|places| join_batch(&mut batches, places));
        let write = ShardWrite { inserts: inserts.collect::<Result<_>>()?, deletes };
        Ok(LoggedWrite { write, inherited: facts.inherited })
    }
}

/// Appends a batch to `out` without the omitted values. Returns the positions of the columns that have become separate batches.
fn split_batch(
    rows: &RowBatch,
    omitted: &BTreeSet<(ColumnId, RowId)>,
    out: &mut Vec<Arc<RowBatch>>,
) -> Result<Vec<usize>> {
    let (start, mut whole, mut separate) = (out.len(), Vec::new(), Vec::new());
    for (place, field) in rows.batch.schema_ref().fields().iter().enumerate() {
        let column = column_id(field);
        let is_omitted = |row: &RowId| column.is_some_and(|column| omitted.contains(&(column, *row)));
        if !rows.row_ids.iter().any(is_omitted) {
            whole.push(place);
            continue;
        }
        let (positions, row_ids): (Vec<u32>, Vec<RowId>) =
            (0u32..).zip(rows.row_ids.iter().copied()).filter(|(_, row)| !is_omitted(row)).unzip();
        let column = rows.batch.project(&[place])?;
        let batch = match positions.is_empty() {
            true => column.slice(0, 0),
            false => take_batch(&column, &UInt32Array::from(positions))?,
        };
        out.push(Arc::new(RowBatch { batch, row_ids }));
        separate.push(place);
    }
    out.insert(
        start,
        Arc::new(RowBatch { batch: rows.batch.project(&whole)?, row_ids: rows.row_ids.clone() }),
    );
    Ok(separate)
}

/// Undoes [`split_batch`], with placeholders for the omitted values.
fn join_batch(batches: &mut impl Iterator<Item = Arc<RowBatch>>, places: &[usize]) -> Result<Arc<RowBatch>> {
    let damaged = || Error::corrupt("shard write: a column with inherited values is missing");
    let rows = batches.next().ok_or_else(damaged)?;
    let (mut fields, mut columns) =
        (rows.batch.schema_ref().fields().to_vec(), rows.batch.columns().to_vec());
    for place in places {
        let fits = |own: &Arc<RowBatch>| own.batch.num_columns() == 1 && *place <= columns.len();
        let own = batches.next().filter(fits).ok_or_else(damaged)?;
        fields.insert(*place, own.batch.schema_ref().fields()[0].clone());
        columns.insert(*place, with_placeholders(&own, &rows.row_ids)?);
    }
    let batch = batch_of(Arc::new(Schema::new(fields)), columns, rows.row_ids.len())?;
    Ok(Arc::new(RowBatch { batch, row_ids: rows.row_ids.clone() }))
}

/// Extends the only column of `own` to all of `rows`.
fn with_placeholders(own: &RowBatch, rows: &[RowId]) -> Result<ArrayRef> {
    let values = own.batch.column(0);
    if values.is_empty() {
        return placeholders(values.data_type(), rows.len());
    }
    let placeholder = placeholders(values.data_type(), 1)?;
    let mut own_rows = own.row_ids.iter().enumerate().peekable();
    let source = |row: &RowId| own_rows.next_if(|(_, own)| *own == row).map_or((1, 0), |(at, _)| (0, at));
    spliced(&[values.clone(), placeholder], &rows.iter().map(source).collect::<Vec<_>>())
}

/// Zeros or empty values. A NULL would change the schema of a column that is NOT NULL, and chunks with different schemas are
/// never concatenated.
fn placeholders(ty: &DataType, rows: usize) -> Result<ArrayRef> {
    zeros(ty, rows).map_or_else(|| Ok(make_array(without_nulls(ArrayData::new_null(ty, rows))?)), Ok)
}

/// Turns the NULLs of a new array into zeros or empty values.
fn without_nulls(data: ArrayData) -> Result<ArrayData> {
    let children = data.child_data().iter().cloned().map(without_nulls).collect::<Result<_>>()?;
    Ok(data.into_builder().nulls(None).child_data(children).build()?)
}
