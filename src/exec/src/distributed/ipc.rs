//! Arrow values between nodes: batches, and the fields and constants that a fragment refers to by number.

use arrow::array::{Array, ArrayRef, AsArray, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{Field, FieldRef, Schema, SchemaRef};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use quiver_storage::Blob;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;

/// Encodes batches of one schema.
pub(super) fn encode(schema: &Schema, batches: &[RecordBatch]) -> Result<Vec<u8>> {
    let mut writer = StreamWriter::try_new(Vec::new(), schema)?;
    batches.iter().try_for_each(|batch| writer.write(batch))?;
    Ok(writer.into_inner()?)
}

/// Reads back what [`encode`] has written.
pub(super) fn decode(bytes: &[u8]) -> Result<(SchemaRef, Vec<RecordBatch>)> {
    let reader = StreamReader::try_new(bytes, None)?;
    Ok((reader.schema(), reader.collect::<Result<_, _>>()?))
}

/// Returns a batch under another schema with the same types.
pub(super) fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema.clone(), batch.columns().to_vec(), &options)?)
}

/// The fields and arrays of a fragment.
#[derive(Debug, Default)]
pub(super) struct Constants {
    fields: Vec<FieldRef>,
    arrays: Vec<ArrayRef>,
}

impl Constants {
    pub(super) fn add_field(&mut self, field: FieldRef) -> usize {
        self.fields.push(field);
        self.fields.len() - 1
    }

    pub(super) fn add_array(&mut self, array: ArrayRef) -> usize {
        self.arrays.push(array);
        self.arrays.len() - 1
    }

    pub(super) fn field(&self, number: usize) -> Result<FieldRef> {
        self.fields
            .get(number)
            .cloned()
            .ok_or_else(|| internal_datafusion_err!("a fragment lacks field {number}"))
    }

    pub(super) fn array(&self, number: usize) -> Result<ArrayRef> {
        self.arrays
            .get(number)
            .cloned()
            .ok_or_else(|| internal_datafusion_err!("a fragment lacks array {number}"))
    }

    /// The fields are a schema without batches. Each array is a list in a batch of one row.
    fn encode(&self) -> Result<[Blob; 2]> {
        let list = |array: &ArrayRef| {
            let item = Arc::new(Field::new_list_field(array.data_type().clone(), true));
            let list =
                ListArray::try_new(item, OffsetBuffer::from_lengths([array.len()]), array.clone(), None)?;
            Ok((Field::new("", list.data_type().clone(), false), Arc::new(list) as ArrayRef))
        };
        let (fields, lists): (Vec<Field>, Vec<ArrayRef>) =
            self.arrays.iter().map(list).collect::<Result<_>>()?;
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let lists = RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), lists, &one_row)?;
        Ok([encode(&Schema::new(self.fields.clone()), &[])?, encode(&lists.schema(), &[lists])?].map(Blob))
    }

    fn decode([fields, lists]: [Blob; 2]) -> Result<Constants> {
        let (fields, lists) = (decode(&fields.0)?.0.fields().to_vec(), decode(&lists.0)?.1);
        let lists = lists.iter().flat_map(RecordBatch::columns).filter_map(|list| list.as_list_opt::<i32>());
        Ok(Constants { fields, arrays: lists.map(|list| list.values().clone()).collect() })
    }
}

impl Serialize for Constants {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.encode().map_err(serde::ser::Error::custom)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Constants {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Constants, D::Error> {
        Constants::decode(Deserialize::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
