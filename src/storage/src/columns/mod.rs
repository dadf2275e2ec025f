//! Finds stored columns by column id, and converts them to the types of the current layout.

pub(crate) mod few_rows;
pub(crate) mod numerics;
pub(crate) mod take;

use self::numerics::converted;
use crate::{ColumnDef, TableLayout};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray, UInt32Array, new_null_array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use quiver_base::{ColumnId, Error, FIELD_ID_KEY, Result};
use std::cell::RefCell;
use std::sync::Arc;

/// The column id that a stored field carries.
pub(crate) fn column_id(field: &Field) -> Option<ColumnId> {
    // A field has so few entries that comparing them is faster than hashing the key.
    field.metadata().iter().find(|(key, _)| *key == FIELD_ID_KEY)?.1.parse().ok().map(ColumnId)
}

/// Column ids, each with its position in a schema.
pub(crate) type ColumnIds = Arc<[(ColumnId, usize)]>;

/// The number of schemas whose ids each thread caches. Consecutive writes to a table have the same schema.
const SCHEMAS_MAX: usize = 32;

thread_local! {
    static IDS: RefCell<Vec<(SchemaRef, ColumnIds)>> = const { RefCell::new(Vec::new()) };
}

/// The ids of a stored batch's columns, in its order. Fields without one are left out.
pub(crate) fn column_ids(schema: &SchemaRef) -> ColumnIds {
    IDS.with_borrow_mut(|known| {
        if let Some((_, ids)) = known.iter().find(|(own, _)| Arc::ptr_eq(own, schema)) {
            return ids.clone();
        }
        let id = |(at, field): (usize, &FieldRef)| Some((column_id(field)?, at));
        let ids: ColumnIds = schema.fields().iter().enumerate().filter_map(id).collect();
        if known.len() >= SCHEMAS_MAX {
            known.clear();
        }
        known.push((schema.clone(), ids.clone()));
        ids
    })
}

/// The layout's column, or an internal error: callers name columns of the layout they pass.
pub(crate) fn definition(layout: &TableLayout, id: ColumnId) -> Result<&ColumnDef> {
    layout.column(id).ok_or_else(|| Error::internal(format!("column {id} is not in the layout")))
}

/// Converts a stored column to the layout's type. `stored` is `None` for a column that was added after the rows were written.
pub fn conform(def: &ColumnDef, stored: Option<ArrayRef>, rows: usize) -> Result<ArrayRef> {
    let wanted = def.field.data_type();
    match (stored, &def.missing) {
        (Some(array), _) if array.data_type() == wanted => Ok(array),
        (Some(array), _) => converted(&array, wanted)?.map_or_else(|| reshaped(&array, wanted), Ok),
        (None, Some(value)) => Ok(take(value, &UInt32Array::from(vec![0; rows]), None)?),
        (None, None) => Ok(new_null_array(wanted, rows)),
    }
}

/// Casts a column. The attributes of a composite type may have been renamed or added since, so they are matched by position.
fn reshaped(array: &ArrayRef, wanted: &DataType) -> Result<ArrayRef> {
    Ok(match (array.data_type(), wanted) {
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let rows = array.as_struct();
            let columns = fields.iter().enumerate().map(|(at, field)| match rows.columns().get(at) {
                Some(column) => reshaped(column, field.data_type()),
                None => Ok(new_null_array(field.data_type(), rows.len())),
            });
            let (columns, nulls) = (columns.collect::<Result<_>>()?, rows.nulls().cloned());
            Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, rows.len())?)
        }
        (DataType::List(_), DataType::List(item)) if matches!(item.data_type(), DataType::Struct(_)) => {
            let (_, offsets, items, nulls) = array.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(item.clone(), offsets, reshaped(&items, item.data_type())?, nulls)?)
        }
        _ => cast(array, wanted)?,
    })
}

/// The schema of columns as the layout names them.
pub(crate) fn schema_of(layout: &TableLayout, columns: &[ColumnId]) -> Result<SchemaRef> {
    let fields =
        columns.iter().map(|id| Ok(definition(layout, *id)?.field.clone())).collect::<Result<Vec<_>>>()?;
    Ok(Arc::new(Schema::new(fields)))
}

/// A batch of stored rows, which may have no columns at all. `SET NOT NULL` checks only live rows, so a dead row or an older
/// snapshot can have a NULL where the schema forbids it. The fields of such a batch are nullable.
pub fn batch_of(mut schema: SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let mut pairs = schema.fields().iter().zip(&columns);
    if pairs.any(|(field, column)| !field.is_nullable() && column.null_count() > 0) {
        let nullable = |field: &FieldRef| field.as_ref().clone().with_nullable(true);
        schema = Arc::new(Schema::new(schema.fields().iter().map(nullable).collect::<Vec<_>>()));
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(schema, columns, &options)?)
}
