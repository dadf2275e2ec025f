//! Fetches a chunk's inherited values, which are still stored in the segments of the earlier row versions.
//!
//! Applying the log does no I/O, so such a value has a placeholder until the first read of its column fetches it.

use super::Chunk;
use crate::ColumnDef;
use crate::columns::take::spliced;
use crate::columns::{batch_of, conform};
use crate::rows::RowBatch;
use crate::rows::logged::{InheritedValue, checksum};
use arrow::array::{Array, ArrayRef, NullArray};
use arrow::datatypes::{DataType, Field, Schema};
use parking_lot::Mutex;
use quiver_base::{ColumnId, Error, Result, RowId, SqlState};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How long a reader waits for another reader's fetch. It then begins its own fetch, which it can cancel.
const SHARED_FETCH_WAIT: Duration = Duration::from_millis(200);

/// The operations on a segment that inherited values need.
pub(crate) trait StoredValues: Debug + Send + Sync {
    /// One column of some rows, which may be dead. Blocks.
    fn values(&self, column: &ColumnDef, rows: &[RowId], verification: Verification) -> Result<ArrayRef>;
    /// Whether the segment stores a column in a local file.
    fn is_at_hand(&self, column: ColumnId) -> bool;
}

/// Whether the files of a segment are compared with their checksums again before a read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Verification {
    None,
    WholeFiles,
}

/// Where an inherited value is.
#[derive(Clone, Debug)]
pub(crate) enum ValueSource {
    /// At a position of an array in memory.
    Memory(ArrayRef, usize),
    /// In a row of a segment.
    Segment(Arc<dyn StoredValues>, RowId),
    /// The origin no longer exists. This happens only to the staged rows of a transaction that can no longer commit.
    Missing,
}

/// An inherited value and its source.
pub(crate) type LocatedValue = (InheritedValue, ValueSource);

/// A column that had unfetched values when its chunk was made.
#[derive(Debug)]
pub(super) struct InheritedColumn {
    place: usize,
    /// Dropped once `complete` is set, which frees the placeholders and releases the segments.
    partial: Mutex<Option<Arc<PartialColumn>>>,
    complete: OnceLock<ArrayRef>,
}

#[derive(Debug)]
struct PartialColumn {
    /// All rows, with placeholders.
    values: ArrayRef,
    /// The values that are still placeholders, in the order of their row ids.
    unfetched: Vec<LocatedValue>,
    /// Lets concurrent readers share one fetch.
    fetching: Mutex<()>,
}

impl InheritedColumn {
    fn partial(&self) -> Option<Arc<PartialColumn>> {
        self.partial.lock().clone()
    }

    fn complete(&self) -> &ArrayRef {
        self.complete.get().expect("the column is completed before its partial form is dropped")
    }
}

impl Chunk {
    /// Gives a new chunk those of `values` that belong to its rows. The values that are in memory are copied immediately.
    pub(crate) fn inheriting(mut self, mut values: Vec<LocatedValue>) -> Chunk {
        values.retain(|(value, _)| self.position(value.row).is_some());
        if values.is_empty() {
            return self;
        }
        values.sort_by_key(|(value, _)| *value);
        let (mut fields, mut columns) = (self.schema.fields().to_vec(), self.rows.batch.columns().to_vec());
        for of_column in values.chunk_by(|(one, _), (next, _)| one.column == next.column) {
            let Some(place) = self.place(of_column[0].0.column) else { continue };
            let (in_memory, mut unfetched): (Vec<_>, Vec<_>) =
                of_column.iter().cloned().partition(|(_, source)| matches!(source, ValueSource::Memory(..)));
            match self.patched(place, &columns[place], &in_memory) {
                Ok(values) => columns[place] = values,
                // Applying the log cannot fail, so the first read reports the error.
                Err(_) => unfetched = of_column.to_vec(),
            }
            if !unfetched.is_empty() {
                fields[place] = Arc::new(Field::new("", DataType::Null, true));
                let values = std::mem::replace(&mut columns[place], Arc::new(NullArray::new(self.len())));
                let partial = Mutex::new(Some(Arc::new(PartialColumn {
                    values,
                    unfetched,
                    fetching: Mutex::default(),
                })));
                self.inherited.push(InheritedColumn { place, partial, complete: OnceLock::new() });
            }
        }
        let schema =
            if self.inherited.is_empty() { self.schema.clone() } else { Arc::new(Schema::new(fields)) };
        self.rows = self.rows_of(schema, columns);
        let extra_bytes = values.iter().map(|(value, _)| value.extra_bytes as usize).sum();
        self.bytes += extra_bytes;
        self.memory.grow_unchecked(extra_bytes);
        self
    }

    /// Whether any value is still a placeholder.
    pub(crate) fn has_unfetched(&self) -> bool {
        self.inherited.iter().any(|column| column.complete.get().is_none())
    }

    /// The values that are still placeholders. Another thread may fetch them at any time, so call this before [`Chunk::rows`].
    pub(crate) fn unfetched(&self) -> Vec<LocatedValue> {
        self.inherited
            .iter()
            .filter_map(InheritedColumn::partial)
            .flat_map(|it| it.unfetched.clone())
            .collect()
    }

    /// The rows, with placeholders for the [unfetched](Chunk::unfetched) values.
    pub(crate) fn rows(&self) -> Arc<RowBatch> {
        if self.inherited.is_empty() {
            return self.rows.clone();
        }
        let mut columns = self.rows.batch.columns().to_vec();
        for column in &self.inherited {
            columns[column.place] =
                column.partial().map_or_else(|| column.complete().clone(), |it| it.values.clone());
        }
        self.rows_of(self.schema.clone(), columns)
    }

    /// A stored column. Blocks if it has unfetched values.
    pub(crate) fn stored(&self, id: ColumnId) -> Result<Option<&ArrayRef>> {
        let Some(place) = self.place(id) else { return Ok(None) };
        let Some(column) = self.inherited_at(place) else { return Ok(Some(self.rows.batch.column(place))) };
        if column.complete.get().is_none()
            && let Some(partial) = column.partial()
        {
            let _turn = partial.fetching.try_lock_for(SHARED_FETCH_WAIT);
            if column.complete.get().is_none() {
                let values = self.patched(place, &partial.values, &partial.unfetched)?;
                column.complete.get_or_init(|| values);
                *column.partial.lock() = None;
            }
        }
        Ok(Some(column.complete()))
    }

    /// A stored column, unless it has unfetched values.
    pub(crate) fn stored_in_memory(&self, id: ColumnId) -> Option<&ArrayRef> {
        let place = self.place(id)?;
        self.inherited_at(place).map_or(Some(self.rows.batch.column(place)), |column| column.complete.get())
    }

    /// Where a value is, if the chunk has its row and its column. Does no I/O.
    pub(crate) fn source_of(&self, column: ColumnId, row: RowId) -> Option<ValueSource> {
        let (place, position) = (self.place(column)?, self.position(row)? as usize);
        let Some(partial) = self.inherited_at(place).and_then(InheritedColumn::partial) else {
            return Some(ValueSource::Memory(self.stored_in_memory(column)?.clone(), position));
        };
        Some(match partial.unfetched.binary_search_by_key(&row, |(value, _)| value.row) {
            Ok(at) => partial.unfetched[at].1.clone(),
            Err(_) => ValueSource::Memory(partial.values.clone(), position),
        })
    }

    fn inherited_at(&self, place: usize) -> Option<&InheritedColumn> {
        self.inherited.iter().find(|column| column.place == place)
    }

    fn rows_of(&self, schema: Arc<Schema>, columns: Vec<ArrayRef>) -> Arc<RowBatch> {
        let batch = batch_of(schema, columns, self.len()).expect("the columns keep their types and lengths");
        Arc::new(RowBatch { batch, row_ids: self.row_ids().to_vec() })
    }

    /// A copy of the column at `place` in which `values` have replaced their placeholders.
    fn patched(&self, place: usize, column: &ArrayRef, values: &[LocatedValue]) -> Result<ArrayRef> {
        let Some((first, _)) = values.first() else { return Ok(column.clone()) };
        let definition =
            ColumnDef { id: first.column, field: self.schema.fields()[place].clone(), missing: None };
        let sources = values.iter().map(|(_, source)| source);
        let FetchedValues { mut arrays, places } =
            match fetch(&definition, sources.clone(), Verification::None) {
                Ok(fetched) if fetched.have_checksums_of(values) => fetched,
                Err(error) if error.state() != SqlState::DATA_CORRUPTED => return Err(error),
                // Verify the files and read again. An intact file is trusted, because the leader may have computed the checksum
                // from a damaged copy.
                _ => fetch(&definition, sources, Verification::WholeFiles)?,
            };
        let mut order: Vec<(usize, usize)> = (0..column.len()).map(|row| (arrays.len(), row)).collect();
        for ((value, _), place) in values.iter().zip(places) {
            self.position(value.row).into_iter().for_each(|position| order[position as usize] = place);
        }
        arrays.push(column.clone());
        spliced(&arrays, &order)
    }
}

/// Values of one column from several sources.
pub(crate) struct FetchedValues {
    pub(crate) arrays: Vec<ArrayRef>,
    /// For each value, the number of its array and its position there.
    pub(crate) places: Vec<(usize, usize)>,
}

impl FetchedValues {
    /// Whether the values that came from segments match the checksums that the leader has logged.
    fn have_checksums_of(&self, values: &[LocatedValue]) -> bool {
        values.iter().zip(&self.places).all(|((value, source), (array, row))| {
            matches!(source, ValueSource::Memory(..))
                || checksum(&self.arrays[*array], *row) == value.checksum
        })
    }
}

/// Reads values from their sources, with one read for each segment.
pub(crate) fn fetch<'a>(
    column: &ColumnDef,
    sources: impl Iterator<Item = &'a ValueSource>,
    verification: Verification,
) -> Result<FetchedValues> {
    let (mut numbers, mut places) = (BTreeMap::new(), Vec::new());
    let mut reads: Vec<(&ValueSource, Vec<RowId>)> = Vec::new();
    for source in sources {
        let address: *const () = match source {
            ValueSource::Memory(array, _) => Arc::as_ptr(array).cast(),
            ValueSource::Segment(segment, _) => Arc::as_ptr(segment).cast(),
            ValueSource::Missing => std::ptr::null(),
        };
        let number = *numbers.entry(address).or_insert_with(|| {
            reads.push((source, Vec::new()));
            reads.len() - 1
        });
        match source {
            ValueSource::Memory(_, position) => places.push((number, *position)),
            ValueSource::Segment(_, row) => {
                places.push((number, reads[number].1.len()));
                reads[number].1.push(*row);
            }
            ValueSource::Missing => {}
        }
    }
    let read = |(source, rows): &(&ValueSource, Vec<RowId>)| match source {
        ValueSource::Memory(array, _) => conform(column, Some(array.clone()), array.len()),
        ValueSource::Segment(segment, _) => segment.values(column, rows, verification),
        ValueSource::Missing => Err(Error::corrupt("the earlier version of an updated row is missing")),
    };
    Ok(FetchedValues { arrays: reads.iter().map(read).collect::<Result<_>>()?, places })
}
