//! Turns a semi-join or an anti-join below a search into a filter, as for `WHERE tenant IN (SELECT …) ORDER BY distance LIMIT k`,
//! NOT IN and NOT EXISTS. The subquery runs first and supplies the values.

use crate::expressions::lists::Listed;
use arrow::array::{Array, ArrayRef, new_empty_array};
use arrow::compute::{concat, filter, is_not_null};
use arrow::datatypes::Schema;
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, InListExpr, IsNullExpr, NotExpr, lit};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use futures::StreamExt;
use std::fmt;
use std::sync::Arc;

/// What an expression over the table must be one of.
#[derive(Clone, Debug)]
pub(crate) struct Members {
    /// Over the table's columns.
    pub(super) key: Arc<dyn PhysicalExpr>,
    /// Puts out the values.
    pub(super) plan: Arc<dyn ExecutionPlan>,
    /// Over the plan's output.
    pub(super) value: Arc<dyn PhysicalExpr>,
    /// Must be none of them: an anti-join.
    pub(super) is_excluded: bool,
    /// As NOT IN has it, where a NULL is as good as any value: with one among the values no row passes, and none that is NULL does.
    pub(super) null_aware: bool,
}

impl Members {
    /// The semi-join's side that is not searched, with the key of the other, over that one's output. `None` if it is another join, or
    /// one with more to its condition.
    pub(super) fn of(join: &HashJoinExec) -> Option<Members> {
        let [(key, value)] = join.on() else { return None };
        let is_excluded = *join.join_type() == JoinType::LeftAnti;
        let is_plain = (is_excluded || *join.join_type() == JoinType::LeftSemi)
            && join.filter().is_none()
            && join.null_equality() == NullEquality::NullEqualsNothing
            && join.fetch().is_none()
            && !is_volatile(key);
        is_plain.then(|| Members {
            key: key.clone(),
            plan: join.right().clone(),
            value: value.clone(),
            is_excluded,
            null_aware: join.null_aware,
        })
    }

    /// Whether there are more values than rows to search: then a join, which sees each of them once, is quicker than a set of them for one search.
    pub(super) fn outnumber(&self, searched: &dyn ExecutionPlan) -> bool {
        expected_rows(self.plan.as_ref())
            .zip(expected_rows(searched))
            .is_some_and(|(values, searched)| values > searched)
    }

    /// The filter, once the values are known; `None` if there are none. The values stay charged as long as the reservation lives.
    pub(super) async fn filter(
        &self,
        task: &Arc<TaskContext>,
        table: &Schema,
    ) -> Result<Option<(Arc<dyn PhysicalExpr>, MemoryReservation)>> {
        let memory = MemoryConsumer::new("VectorTopK members").register(task.memory_pool());
        let mut values = self.values(task, &memory).await?;
        if self.null_aware && values.null_count() > 0 {
            return Ok(None);
        }
        if values.len() == values.null_count() {
            return Ok(self.is_excluded.then(|| (lit(true), memory)));
        }
        if self.is_excluded && values.null_count() > 0 {
            values = filter(&values, &is_not_null(&values)?)?;
        }
        let filter = match Listed::of_values(&self.key, &values, table)? {
            Some(filter) => filter,
            None => Arc::new(InListExpr::try_new_from_array(self.key.clone(), values, false, table)?),
        };
        if !self.is_excluded {
            return Ok(Some((filter, memory)));
        }
        let other: Arc<dyn PhysicalExpr> = Arc::new(NotExpr::new(filter));
        if self.null_aware {
            return Ok(Some((other, memory)));
        }
        // What is NULL equals none of them.
        let is_null = Arc::new(IsNullExpr::new(self.key.clone()));
        Ok(Some((Arc::new(BinaryExpr::new(is_null, Operator::Or, other)), memory)))
    }

    async fn values(&self, task: &Arc<TaskContext>, memory: &MemoryReservation) -> Result<ArrayRef> {
        let mut rows = self.plan.execute(0, task.clone())?;
        let mut arrays: Vec<ArrayRef> = Vec::new();
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            let values = self.value.evaluate(&batch)?.into_array(batch.num_rows())?;
            // The array, a literal for each value and the set made of them.
            memory.try_grow(values.get_array_memory_size() + values.len() * VALUE_BYTES)?;
            arrays.push(values);
        }
        if arrays.is_empty() {
            return Ok(new_empty_array(&self.value.data_type(&self.plan.schema())?));
        }
        Ok(concat(&arrays.iter().map(AsRef::as_ref).collect::<Vec<_>>())?)
    }
}

pub(super) fn expected_rows(plan: &dyn ExecutionPlan) -> Option<usize> {
    StatisticsContext::new().compute(plan, &StatisticsArgs::new()).ok()?.num_rows.get_value().copied()
}

/// What a value takes beside its bytes.
const VALUE_BYTES: usize = 128;

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let not = if self.is_excluded { "not " } else { "" };
        write!(f, "{} {not}in {}", self.key, self.value)
    }
}
