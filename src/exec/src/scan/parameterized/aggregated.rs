//! Aggregates over the first rows of each outer row, as in `ARRAY(SELECT id … WHERE tenant = t.id ORDER BY at DESC LIMIT 3)`: their arguments
//! are evaluated for all outer rows together.

use super::first_rows::reads_outer;
use crate::scalar::one_row::projected;
use crate::workarounds::one_group_aggregates::over_raw_rows;
use arrow::array::ArrayRef;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use std::sync::Arc;

/// The top of a plan that makes one row of all that its input has.
#[derive(Debug)]
pub(super) struct Aggregated {
    pub(super) input: Arc<dyn ExecutionPlan>,
    calls: Vec<Arc<AggregateFunctionExpr>>,
    /// Of their results.
    schema: SchemaRef,
    /// What is computed of these, in its order.
    projections: Vec<ProjectionExec>,
}

impl Aggregated {
    /// `None` if the plan is of another kind, or reads one of the `outer` parameters up here.
    pub(super) fn of(plan: &Arc<dyn ExecutionPlan>, outer: &[String]) -> Option<Aggregated> {
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let mut below = Self::of(projection.input(), outer)?;
            below.projections.push(projection.clone());
            return (!projection.expr().iter().any(|output| reads_outer(&output.expr, outer)))
                .then_some(below);
        }
        let aggregate = over_raw_rows(plan.downcast_ref::<AggregateExec>()?)?;
        let is_plain = |call: &Arc<AggregateFunctionExpr>| {
            call.order_bys().is_empty() && !call.expressions().iter().any(|arg| reads_outer(arg, outer))
        };
        let is_plain = aggregate.group_expr().is_true_no_grouping()
            && aggregate.filter_expr().iter().all(Option::is_none)
            && aggregate.aggr_expr().iter().all(is_plain);
        is_plain.then(|| Aggregated {
            input: aggregate.input().clone(),
            calls: aggregate.aggr_expr().to_vec(),
            schema: plan.schema(),
            projections: Vec::new(),
        })
    }

    /// The plan's columns for so many outer rows. `of`: the outer row of each inner one, ascending.
    pub(super) fn columns(
        &self,
        outer_rows: usize,
        of: &[u32],
        inner: Vec<ArrayRef>,
    ) -> Result<Vec<ArrayRef>> {
        let batch = |schema, columns, rows| {
            RecordBatch::try_new_with_options(
                schema,
                columns,
                &RecordBatchOptions::new().with_row_count(Some(rows)),
            )
        };
        let inner = batch(self.input.schema(), inner, of.len())?;
        let results = |call: &Arc<AggregateFunctionExpr>| {
            let args = call.expressions().into_iter().filter(|_| !of.is_empty());
            let args =
                args.map(|arg| arg.evaluate(&inner)?.into_array(of.len())).collect::<Result<Vec<_>>>()?;
            let mut start = 0;
            let result = |row: usize| {
                let (count, mut value) =
                    (of[start..].partition_point(|of| *of as usize == row), call.create_accumulator()?);
                if count > 0 {
                    value
                        .update_batch(&args.iter().map(|arg| arg.slice(start, count)).collect::<Vec<_>>())?;
                }
                start += count;
                value.evaluate()
            };
            ScalarValue::iter_to_array((0..outer_rows).map(result).collect::<Result<Vec<_>>>()?)
        };
        let rows =
            batch(self.schema.clone(), self.calls.iter().map(results).collect::<Result<_>>()?, outer_rows)?;
        Ok(self
            .projections
            .iter()
            .try_fold(rows, |rows, projection| projected(projection, &rows))?
            .columns()
            .to_vec())
    }
}
