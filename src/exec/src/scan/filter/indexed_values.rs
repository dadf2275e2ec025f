//! Computes the keys of btree and hash indexes that are not plain columns: expressions, partial indexes, and keys in which NULLs
//! are equal.

use super::passes;
use arrow::array::{Array, ArrayRef, BinaryBuilder, BooleanArray, new_null_array};
use arrow::compute::{concat, nullif};
use arrow::datatypes::{DataType, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use quiver_base::numeric::convert;
use quiver_base::{ColumnId, Error, Result};
use quiver_storage::{ComputedValues, batch_of, encode_key};
use quiver_types::from_datafusion;
use std::sync::Arc;

/// Computes the keys of an index from a table's columns.
#[derive(Debug)]
pub(crate) struct IndexedValues {
    pub(crate) columns: Vec<ColumnId>,
    /// The schema of `columns`.
    pub(crate) schema: SchemaRef,
    /// The expressions over `schema`: either one value, or several that form one key.
    pub(crate) values: Vec<Arc<dyn PhysicalExpr>>,
    /// The condition over `schema` that selects the rows with a key.
    pub(crate) rows: Option<Arc<dyn PhysicalExpr>>,
    /// The Arrow type of the key. With `None`, all values are encoded as one byte string in which NULLs are equal.
    pub(crate) data_type: Option<DataType>,
}

impl ComputedValues for IndexedValues {
    fn columns(&self) -> &[ColumnId] {
        &self.columns
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let batch = batch_of(self.schema.clone(), batch.columns().to_vec(), batch.num_rows())?;
        match self.all(&batch) {
            Ok(values) => Ok(values),
            // The expression may fail on a dead row, or on a row that is not in the index. Live rows were checked
            // when they were written.
            Err(_) => {
                let one = |row| self.all(&batch.slice(row, 1));
                let null = new_null_array(&self.carried(), 1);
                let rows: Vec<ArrayRef> =
                    (0..batch.num_rows()).map(|row| one(row).unwrap_or_else(|_| null.clone())).collect();
                Ok(concat(&rows.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
            }
        }
    }
}

impl IndexedValues {
    /// The only value expression, with each column at the position that `place` returns. `None` if a column is missing.
    pub(super) fn over(&self, place: impl Fn(ColumnId) -> Option<usize>) -> Option<Arc<dyn PhysicalExpr>> {
        let [expr] = self.values.as_slice() else { return None };
        self.moved(expr, place)
    }

    /// Rewrites one of the expressions with each column at the position that `place` returns. `None` if a column is missing.
    pub(super) fn moved(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        place: impl Fn(ColumnId) -> Option<usize>,
    ) -> Option<Arc<dyn PhysicalExpr>> {
        let mut is_there = true;
        let moved = expr.clone().transform(|expr| {
            let Some(column) = expr.downcast_ref::<Column>() else { return Ok(Transformed::no(expr)) };
            let at = self.columns.get(column.index()).and_then(|id| place(*id));
            is_there &= at.is_some();
            let column = Column::new(column.name(), at.unwrap_or_default());
            Ok(Transformed::yes(Arc::new(column) as Arc<dyn PhysicalExpr>))
        });
        moved.ok().filter(|_| is_there).map(|moved| moved.data)
    }

    fn carried(&self) -> DataType {
        self.data_type.clone().unwrap_or(DataType::Binary)
    }

    fn is_in(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        let Some(rows) = &self.rows else { return Ok(BooleanArray::from(vec![true; batch.num_rows()])) };
        let passes = passes(rows, batch).map_err(from_datafusion)?;
        Ok(passes.iter().map(|passes| Some(passes == Some(true))).collect())
    }

    fn all(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let rows = batch.num_rows();
        let evaluate = |expr: &Arc<dyn PhysicalExpr>| {
            expr.evaluate(batch).and_then(|value| value.into_array(rows)).map_err(from_datafusion)
        };
        let values = self.values.iter().map(evaluate).collect::<Result<Vec<_>>>()?;
        let value = match (&self.data_type, values.as_slice()) {
            (Some(wanted), [value]) if value.data_type() == wanted => value.clone(),
            (Some(wanted), [value]) => convert(value, wanted)?,
            (None, values) => one_key(values)?,
            _ => return Err(Error::internal("an index key of several values")),
        };
        match self.rows {
            None => Ok(value),
            Some(_) => Ok(nullif(&value, &arrow::compute::not(&self.is_in(batch)?)?)?),
        }
    }
}

/// Encodes multi-column keys as byte strings in which NULLs are equal. A NULL is the byte 0, and any other value follows a 1.
pub fn one_key(values: &[ArrayRef]) -> Result<ArrayRef> {
    let mut keys = BinaryBuilder::new();
    for row in 0..values.first().map_or(0, |array| array.len()) {
        let mut key = Vec::new();
        for value in values {
            let part = encode_key(std::slice::from_ref(value), row)?;
            key.push(u8::from(part.is_some()));
            key.extend(part.into_iter().flatten());
        }
        keys.append_value(key);
    }
    Ok(Arc::new(keys.finish()))
}
