//! Finds the long values that an update has left unchanged, so that the log need not carry them.
//!
//! The values are compared regardless of which columns the statement sets. Many ORMs write all columns of a row back, and a
//! trigger may change any column.

use super::Shard;
use crate::chunk::inherited::{ValueSource, Verification, fetch};
use crate::columns::column_id;
use crate::columns::few_rows::value_bytes;
use crate::rows::logged::{InheritedValue, checksum};
use crate::version::Version;
use crate::{ColumnDef, LoggedWrite, ShardWrite, TableLayout};
use arrow::array::{Array, ArrayRef};
use arrow::datatypes::DataType;
use quiver_base::{ColumnId, Result, RowId, array_bytes};

/// A shorter value is logged, which costs less than looking it up twice. The rows of this crate's tests are short.
const INHERITED_BYTES_MIN: usize = if cfg!(test) { 12 } else { 512 };

impl ShardWrite {
    /// Whether any value may be long enough for [`Shard::omit_unchanged`].
    pub fn has_long_values(&self) -> bool {
        self.inserts.iter().flat_map(|rows| rows.batch.columns()).any(is_long)
    }
}

impl Shard {
    /// Lets the rows of a write inherit their unchanged values. `origin_of` gives the committed version that a row replaces,
    /// which its transaction must have locked and deleted. The columns `unread` are not compared. Reads local files, but no
    /// remote store.
    pub fn omit_unchanged(
        &self,
        write: ShardWrite,
        layout: &TableLayout,
        origin_of: impl Fn(RowId) -> Option<RowId>,
        unread: &[ColumnId],
    ) -> LoggedWrite {
        let (version, mut inherited) = (self.version(), Vec::new());
        for rows in &write.inserts {
            let update = |(position, row): (usize, &RowId)| {
                let origin = origin_of(*row).filter(|it| it < row && !version.tombstones.contains(*it))?;
                Some(UpdatedRow { position, row: *row, origin })
            };
            let updated: Vec<UpdatedRow> = rows.row_ids.iter().enumerate().filter_map(update).collect();
            for (field, values) in rows.batch.schema_ref().fields().iter().zip(rows.batch.columns()) {
                // Whether an old row stores the default of an added column depends on the merges, which a restore may skip.
                if let Some(column) = column_id(field).and_then(|id| layout.column(id))
                    && column.missing.is_none()
                    && column.field.data_type() == values.data_type()
                    && !unread.contains(&column.id)
                    && is_long(values)
                {
                    // Values whose origins cannot be read are logged.
                    inherited.extend(unchanged(&version, column, values, &updated).unwrap_or_default());
                }
            }
        }
        LoggedWrite { write, inherited }
    }
}

struct UpdatedRow {
    position: usize,
    row: RowId,
    origin: RowId,
}

/// The values of one column that equal those of their origins, bit for bit.
fn unchanged(
    version: &Version,
    column: &ColumnDef,
    values: &ArrayRef,
    updated: &[UpdatedRow],
) -> Result<Vec<InheritedValue>> {
    let is_local = |source: &ValueSource| match source {
        ValueSource::Segment(segment, _) => segment.is_at_hand(column.id),
        ValueSource::Memory(..) => true,
        ValueSource::Missing => false,
    };
    let mut candidates = Vec::new();
    for row in updated.iter().filter(|row| values.is_valid(row.position)) {
        let value = values.slice(row.position, 1);
        if is_long(&value)
            && let Some(source) = version.source_of(column.id, row.origin).filter(is_local)
        {
            candidates.push((row, value, source));
        }
    }
    let old = fetch(column, candidates.iter().map(|(.., source)| source), Verification::None)?;
    let has_fixed_size = matches!(values.data_type(), DataType::FixedSizeList(..));
    let inherited = candidates.iter().zip(&old.places).filter_map(|((row, value, _), (array, position))| {
        let extra_bytes = if has_fixed_size { 0 } else { u32::try_from(array_bytes(value)).ok()? };
        is_same(value, &old.arrays[*array], *position).then(|| InheritedValue {
            column: column.id,
            row: row.row,
            origin: row.origin,
            extra_bytes,
            checksum: checksum(value, 0),
        })
    });
    Ok(inherited.collect())
}

/// Whether the only value of an array, which is not NULL, equals one of `others`.
fn is_same(value: &ArrayRef, others: &ArrayRef, position: usize) -> bool {
    match value_bytes(value, 0).zip(value_bytes(others, position)) {
        Some((own, other)) => others.is_valid(position) && own == other,
        None => others.slice(position, 1).to_data() == value.to_data(),
    }
}

/// Whether the values of a column are long on average, and of a type that `ALTER TABLE` and `ALTER TYPE` never convert in place.
fn is_long(values: &ArrayRef) -> bool {
    fn is_stable(ty: &DataType) -> bool {
        match ty {
            DataType::Utf8 | DataType::Binary => true,
            DataType::List(item) | DataType::FixedSizeList(item, _) => {
                item.data_type().is_floating() || is_stable(item.data_type())
            }
            _ => false,
        }
    }
    // A column in which most values are NULL, such as an embedding that is yet to be computed, still counts.
    let count = values.len() - values.null_count();
    count > 0 && is_stable(values.data_type()) && array_bytes(values) >= count * INHERITED_BYTES_MIN
}
