//! Gives a trigger the rows of its statement. A few rows are an array, which cached plans take as a parameter. Many rows stay in the
//! trigger queue, where the statements of the function scan them.

use crate::conform::list_of;
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use quiver_analyzer::context::{ScannedTable, StatementContext};
use quiver_base::{Error, Result, SqlType, array_bytes};
use quiver_exec::WorkTable;
use std::sync::Arc;

/// An array has at most this many bytes, and this share of the memory limit. A query over it makes several copies.
const ARRAY_BYTES_MAX: usize = 1 << 20;
const ARRAY_SHARE: usize = 256;

/// The old or the new rows of a statement.
pub(super) enum TransitionTable {
    Array(SqlType, ArrayRef),
    Scanned(ScannedTable),
}

impl TransitionTable {
    /// `parts` are arrays of records of the type `row`.
    pub(super) fn new(
        ctx: &StatementContext<'_>,
        name: &str,
        row: &SqlType,
        parts: &[ArrayRef],
    ) -> Result<TransitionTable> {
        let bytes: usize = parts.iter().map(|part| array_bytes(part)).sum();
        if bytes <= ARRAY_BYTES_MAX.min(ctx.memory.spill_limit_bytes() / ARRAY_SHARE) {
            let ty = SqlType::Array(Box::new(row.clone()));
            return list_of(&ty, parts).map(|rows| TransitionTable::Array(ty, rows));
        }
        let SqlType::Record(row) = row else { return Err(Error::internal("a table's rows are no records")) };
        let fields: Vec<Field> = row.fields.iter().map(|(name, ty)| ty.field(name, true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let batches = parts.iter().map(|part| {
            let options = RecordBatchOptions::new().with_row_count(Some(part.len()));
            Ok(RecordBatch::try_new_with_options(
                schema.clone(),
                part.as_struct().columns().to_vec(),
                &options,
            )?)
        });
        let rows = WorkTable::fixed(schema.clone(), batches.collect::<Result<_>>()?);
        Ok(TransitionTable::Scanned(ScannedTable { name: name.to_owned(), rows: Arc::new(rows) }))
    }
}
