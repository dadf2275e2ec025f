//! AND and OR that evaluate from left to right. The right side sees only the rows that the left side leaves undecided.

use crate::workarounds::volatile_coalesce::{FirstNotNull, is_coalesce_once};
use arrow::array::{Array, AsArray, BooleanArray, new_null_array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{and_kleene, filter_record_batch, or_kleene};
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_expr_common::utils::scatter;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// An AND or OR whose two conditions are evaluated in order.
#[derive(Debug)]
pub(crate) struct InOrder {
    pub(crate) left: Arc<dyn PhysicalExpr>,
    pub(crate) right: Arc<dyn PhysicalExpr>,
    /// True for OR, and false for AND.
    pub(crate) either: bool,
    /// Whether the expression is a filter's condition, for which NULL is equivalent to false.
    pub(crate) filters: bool,
}

/// Rewrites all ANDs and ORs of an expression to short-circuit. `filters` says that it is a filter's condition.
pub(crate) fn in_order(expr: Arc<dyn PhysicalExpr>, filters: bool) -> Result<Arc<dyn PhysicalExpr>> {
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>().filter(|binary| is_logical(binary)) {
        let either = *binary.op() == Operator::Or;
        let part = |part: &Arc<dyn PhysicalExpr>| in_order(part.clone(), filters);
        let (left, right) = (part(binary.left())?, part(binary.right())?);
        return Ok(Arc::new(InOrder { left, right, either, filters }));
    }
    let inside = expr.map_children(|part| in_order(part, false).map(Transformed::yes))?;
    Ok(match inside.data.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) if is_coalesce_once(call.fun()) => Arc::new(FirstNotNull(call.args().to_vec())),
        _ => inside.data,
    })
}

fn is_logical(binary: &BinaryExpr) -> bool {
    matches!(binary.op(), Operator::And | Operator::Or)
}

fn boolean(value: ColumnarValue, rows: usize) -> Result<BooleanArray> {
    let array = value.into_array(rows)?;
    match array.as_boolean_opt() {
        Some(values) => Ok(values.clone()),
        None if array.data_type().is_null() => {
            Ok(new_null_array(&DataType::Boolean, rows).as_boolean().clone())
        }
        None => internal_err!("a condition of type {}", array.data_type()),
    }
}

impl InOrder {
    /// The rows for which the right side matters.
    fn open(&self, left: &BooleanArray) -> BooleanArray {
        let (values, valid) = (left.values(), left.nulls().map(|nulls| nulls.inner()));
        let open: BooleanBuffer = match (self.either, valid) {
            (false, None) => values.clone(),
            (true, None) => !values,
            // NULL OR true is true.
            (true, Some(valid)) => !&(values & valid),
            (false, Some(valid)) if self.filters => values & valid,
            // NULL AND false is false.
            (false, Some(valid)) => values | &!valid,
        };
        BooleanArray::new(open, None)
    }
}

impl PhysicalExpr for InOrder {
    fn data_type(&self, _schema: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _schema: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let rows = batch.num_rows();
        let left = boolean(self.left.evaluate(batch)?, rows)?;
        let open = self.open(&left);
        let right = match open.true_count() {
            0 => return Ok(ColumnarValue::Array(Arc::new(left))),
            count if count == rows => boolean(self.right.evaluate(batch)?, rows)?,
            count => {
                let some = self.right.evaluate(&filter_record_batch(batch, &open)?)?;
                scatter(&open, &boolean(some, count)?)?.as_boolean().clone()
            }
        };
        let both = if self.either { or_kleene(&left, &right)? } else { and_kleene(&left, &right)? };
        Ok(ColumnarValue::Array(Arc::new(both)))
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.left, &self.right]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        match <[_; 2]>::try_from(children) {
            Ok([left, right]) => Ok(Arc::new(InOrder { left, right, ..*self })),
            Err(_) => internal_err!("AND and OR have two sides"),
        }
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for InOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} {} {})", self.left, if self.either { "OR" } else { "AND" }, self.right)
    }
}

impl PartialEq for InOrder {
    fn eq(&self, other: &Self) -> bool {
        self.either == other.either
            && self.filters == other.filters
            && self.left.eq(&other.left)
            && self.right.eq(&other.right)
    }
}

impl Eq for InOrder {}

impl Hash for InOrder {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.either, self.filters).hash(state);
        self.left.hash(state);
        self.right.hash(state);
    }
}
