//! Evaluates an expression of a dictionary-encoded column once for each distinct value, instead of once for each row.

use crate::plan_nodes::Expression;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::take;
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// An expression over the values of a dictionary. It must have no side effects, because it also sees the values of rows that are not in
/// the batch.
#[derive(Clone, Debug)]
pub(super) struct OverDictionary {
    /// The dictionary, in which NULL is a value like any other.
    pub(super) column: Expression,
    /// It reads the only column of `value_schema`.
    pub(super) of_value: Expression,
    pub(super) value_schema: SchemaRef,
}

impl OverDictionary {
    fn of_values(&self, values: ArrayRef) -> Result<ArrayRef> {
        let batch = RecordBatch::try_new(self.value_schema.clone(), vec![values])?;
        self.of_value.evaluate(&batch)?.into_array(batch.num_rows())
    }
}

impl PhysicalExpr for OverDictionary {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        self.of_value.return_field(&self.value_schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let column = self.column.evaluate(batch)?.into_array(batch.num_rows())?;
        let Some(dictionary) = column.as_any_dictionary_opt() else {
            return internal_err!("a cached field is not a dictionary");
        };
        let (keys, values) = (dictionary.keys(), dictionary.values());
        // An error counts only if a row of the batch has the value that causes it.
        if values.len() <= keys.len()
            && let Ok(results) = self.of_values(values.clone())
        {
            return Ok(take(&results, keys, None)?.into());
        }
        Ok(self.of_values(take(values, keys, None)?)?.into())
    }

    fn children(&self) -> Vec<&Expression> {
        vec![&self.column]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Expression>) -> Result<Expression> {
        let Ok([column]) = <[_; 1]>::try_from(children) else {
            return internal_err!("OverDictionary has one input");
        };
        Ok(Arc::new(OverDictionary { column, ..Arc::unwrap_or_clone(self) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.of_value.fmt_sql(f)
    }
}

impl fmt::Display for OverDictionary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} over {}", self.of_value, self.column)
    }
}

impl PartialEq for OverDictionary {
    fn eq(&self, other: &Self) -> bool {
        self.column.eq(&other.column) && self.of_value.eq(&other.of_value)
    }
}

impl Eq for OverDictionary {}

impl Hash for OverDictionary {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.column, &self.of_value).hash(state);
    }
}
