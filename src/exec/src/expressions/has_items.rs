//! Tests whether an unnest would make any rows of a row, without generating the items of a series.

use arrow::array::{Array, AsArray, BooleanArray};
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::error::Result;
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use quiver_functions::Series;
use std::fmt;
use std::sync::Arc;

/// True if at least one of some lists is neither NULL nor empty.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct HasItems(pub(crate) Vec<Arc<dyn PhysicalExpr>>);

impl fmt::Display for HasItems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        write!(f, "has_items({})", lists.join(", "))
    }
}

impl PhysicalExpr for HasItems {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(false)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let mut found = vec![false; batch.num_rows()];
        for list in &self.0 {
            if let Some(series) = Series::of(list, batch)? {
                for (row, has_items) in found.iter_mut().enumerate() {
                    *has_items |= series.has_more(row);
                }
            } else {
                // A constant may be long, so it is not copied for each row.
                let (lists, is_constant) = match list.evaluate(batch)? {
                    ColumnarValue::Array(lists) => (lists, false),
                    ColumnarValue::Scalar(list) => (list.to_array()?, true),
                };
                let lists = lists.as_list::<i32>();
                for (row, has_items) in found.iter_mut().enumerate() {
                    let at = if is_constant { 0 } else { row };
                    *has_items |= lists.is_valid(at) && lists.value_length(at) > 0;
                }
            }
        }
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::from(found))))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        self.0.iter().collect()
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(HasItems(children)))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
