//! Converts a plan's output batches to the column names and types that analysis determined for the statement.

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use quiver_base::{Error, Result, SqlType};
use quiver_exec::Rows;
use quiver_types::{CastContext, cast_array, to_datafusion};
use std::sync::Arc;

/// Casts a batch's columns to the types of `schema`.
pub(crate) fn conform(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let style = quiver_types::CastStyle::utc();
    let columns = batch
        .columns()
        .iter()
        .zip(schema.fields())
        .map(|(column, field)| -> Result<ArrayRef> {
            if column.data_type() == field.data_type() {
                return Ok(column.clone());
            }
            match quiver_base::numeric::convert(column, field.data_type()) {
                Ok(column) => Ok(column),
                Err(_) => {
                    let from = SqlType::from_arrow(column.data_type()).unwrap_or(SqlType::Text);
                    let to = SqlType::of_field(field).unwrap_or(SqlType::Text);
                    cast_array(column, &from, &to, CastContext::Explicit, &style)
                }
            }
        })
        .collect::<Result<Vec<_>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
}

/// Casts a stream's batches to the types of `schema`.
pub(crate) fn conform_stream(
    stream: SendableRecordBatchStream,
    schema: &SchemaRef,
) -> SendableRecordBatchStream {
    let target = schema.clone();
    let batches = stream.map(move |batch| {
        let batch = batch?;
        conform(&batch, &target).map_err(to_datafusion)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema.clone(), batches))
}

/// Rows of either form, brought to the types that the schema says.
pub(crate) fn conform_rows(rows: Rows, schema: &SchemaRef) -> Result<Rows> {
    Ok(match rows {
        Rows::Stream(stream) => Rows::Stream(conform_stream(stream, schema)),
        Rows::Batches(mut batches) => {
            for batch in &mut batches {
                *batch = conform(batch, schema)?;
            }
            Rows::Batches(batches)
        }
    })
}

/// The values of several arrays of one type as one array.
pub(crate) fn joined(ty: &DataType, parts: &[ArrayRef]) -> Result<ArrayRef> {
    match parts {
        [] => Ok(arrow::array::new_empty_array(ty)),
        [only] => Ok(only.clone()),
        _ => Ok(arrow::compute::concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?),
    }
}

/// One value of an array type, whose items are the values of all `parts`.
pub(crate) fn list_of(ty: &SqlType, parts: &[ArrayRef]) -> Result<ArrayRef> {
    let DataType::List(item) = ty.arrow_type() else {
        return Err(Error::internal(format!("{ty} is not an array type")));
    };
    let items = joined(item.data_type(), parts)?;
    Ok(Arc::new(arrow::array::ListArray::try_new(
        item,
        OffsetBuffer::from_lengths([items.len()]),
        items,
        None,
    )?))
}
