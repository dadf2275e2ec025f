//! Turns a join with a subquery into a part of a search's filter, as for IN, NOT IN, EXISTS and NOT EXISTS, also under OR. The
//! subquery runs first and supplies a set of values.

use crate::expressions::lists::Listed;
use arrow::array::{Array, ArrayRef};
use arrow::compute::{concat, filter, is_not_null};
use arrow::datatypes::Schema;
use arrow::record_batch::RecordBatch;
use datafusion::common::NullEquality;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, InListExpr, lit};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use std::sync::Arc;

/// The memory that a value takes besides its bytes: a literal, and its entry in the set.
const VALUE_BYTES: usize = 128;

/// The test whether an expression over the table is among the values of a subquery. Until the values are known, filters refer to
/// its result as one more column behind those of the table.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    /// The tested expression, over the table's columns.
    pub(super) key: Arc<dyn PhysicalExpr>,
    /// The subquery.
    pub(super) plan: Arc<dyn ExecutionPlan>,
    /// The expression that yields the values, over the subquery's output.
    pub(super) value: Arc<dyn PhysicalExpr>,
    /// Set for NOT IN, where a NULL among the values may equal any key.
    pub(super) null_aware: bool,
}

impl Members {
    /// The test whether a row of a join's input number `side` has a partner, with the key over that input. `None` unless the
    /// condition is a single equality.
    pub(super) fn of(join: &HashJoinExec, side: usize) -> Option<Members> {
        let [(left, right)] = join.on() else { return None };
        let (key, value, plan) =
            if side == 0 { (left, right, join.right()) } else { (right, left, join.left()) };
        let is_plain = join.filter().is_none()
            && join.null_equality() == NullEquality::NullEqualsNothing
            && join.fetch().is_none()
            && !is_volatile(key);
        is_plain.then(|| Members {
            key: key.clone(),
            plan: plan.clone(),
            value: value.clone(),
            null_aware: join.null_aware,
        })
    }

    /// The column that stands for the result of the test.
    pub(super) fn column(&self, table: &Schema) -> Arc<dyn PhysicalExpr> {
        Arc::new(Column::new(&format!("{} in {}", self.key, self.value), table.fields().len()))
    }

    /// The expected number of values; 0 if nothing is known.
    pub(super) fn expected(&self) -> usize {
        expected_rows(self.plan.as_ref()).unwrap_or(0)
    }

    /// The values in a batch of the subquery. They are charged to `memory`.
    pub(super) fn values(&self, batch: &RecordBatch, memory: &MemoryReservation) -> Result<ArrayRef> {
        let values = self.value.evaluate(batch)?.into_array(batch.num_rows())?;
        memory.try_grow(values.get_array_memory_size() + values.len() * VALUE_BYTES)?;
        Ok(values)
    }

    /// Replaces the column of the test in a condition with a look-up in the set of `values`.
    pub(super) fn resolve(
        &self,
        condition: &Arc<dyn PhysicalExpr>,
        values: &[ArrayRef],
        table: &Schema,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        let test = self.test(values, table)?;
        let replace = |expr: Arc<dyn PhysicalExpr>| match is_test(&expr, table) {
            true => Ok(Transformed::new(test.clone(), true, TreeNodeRecursion::Jump)),
            false => Ok(Transformed::no(expr)),
        };
        condition.clone().transform_down(replace).data()
    }

    fn test(&self, values: &[ArrayRef], table: &Schema) -> Result<Arc<dyn PhysicalExpr>> {
        if self.null_aware && values.iter().any(|values| values.null_count() > 0) {
            return Ok(lit(true));
        }
        if values.iter().all(|values| values.null_count() == values.len()) {
            return Ok(lit(false));
        }
        let values = concat(&values.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
        let values = filter(&values, &is_not_null(&values)?)?;
        Ok(match Listed::of_values(&self.key, &values, table)? {
            Some(test) => test,
            None => Arc::new(InListExpr::try_new_from_array(self.key.clone(), values, false, table)?),
        })
    }
}

fn is_test(expr: &Arc<dyn PhysicalExpr>, table: &Schema) -> bool {
    expr.downcast_ref::<Column>().is_some_and(|column| column.index() == table.fields().len())
}

/// Whether an expression reads the result of the test.
pub(super) fn reads_test(expr: &Arc<dyn PhysicalExpr>, table: &Schema) -> bool {
    expr.exists(|part| Ok(is_test(part, table))).unwrap_or(true)
}

pub(super) fn expected_rows(plan: &dyn ExecutionPlan) -> Option<usize> {
    StatisticsContext::new().compute(plan, &StatisticsArgs::new()).ok()?.num_rows.get_value().copied()
}
