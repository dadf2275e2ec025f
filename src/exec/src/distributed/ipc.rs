//! The fields and constants of a plan as Arrow IPC, which keeps the metadata that says their SQL types.

use arrow::array::ArrayRef;
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use quiver_storage::Blob;
use std::sync::Arc;

/// Encodes a field, with or without values.
pub(super) fn encode(field: FieldRef, values: Option<ArrayRef>) -> Result<Blob> {
    let schema = Arc::new(Schema::new(vec![field]));
    let mut writer = StreamWriter::try_new(Vec::new(), &schema)?;
    if let Some(values) = values {
        writer.write(&RecordBatch::try_new(schema, vec![values])?)?;
    }
    Ok(Blob(writer.into_inner()?))
}

/// The field that [`encode`] has written.
pub(super) fn field(bytes: &Blob) -> Result<FieldRef> {
    let schema = StreamReader::try_new(bytes.0.as_slice(), None)?.schema();
    schema.fields().first().cloned().ok_or_else(|| internal_datafusion_err!("a plan lacks a field"))
}

/// The values that [`encode`] has written.
pub(super) fn values(bytes: &Blob) -> Result<ArrayRef> {
    let batch = StreamReader::try_new(bytes.0.as_slice(), None)?.next().transpose()?;
    let values = batch.and_then(|batch| batch.columns().first().cloned());
    values.ok_or_else(|| internal_datafusion_err!("a plan lacks a constant"))
}

/// Returns a batch under another schema with the same types.
pub(super) fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema.clone(), batch.columns().to_vec(), &options)?)
}
