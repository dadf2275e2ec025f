//! A filter that calls STABLE user-defined functions below an operator that may stop after any row.
//!
//! Such calls change nothing, so testing a few rows too many costs only time, while testing each row alone pays the fixed cost of a
//! batch every time. The slices therefore grow with the number of rows that were tested.

use crate::plan_nodes::{Expression, GROWING_FILTER, Plan};
use arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::filter::{FilterExec, batch_filter};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::TryStreamExt;
use quiver_types::from_datafusion;
use std::fmt;
use std::sync::Arc;

/// A slice has one row for this many that were tested before it.
const TESTED_PER_ROW: usize = 8;

/// Stands in for DataFusion's filter, whose condition, columns and limit it uses.
#[derive(Debug)]
pub(super) struct GrowingFilterExec(pub(super) Plan);

impl GrowingFilterExec {
    fn filter(&self) -> Result<&FilterExec> {
        let filter = self.0.downcast_ref();
        filter.ok_or_else(|| datafusion::common::internal_datafusion_err!("{GROWING_FILTER} needs a filter"))
    }
}

impl DisplayAs for GrowingFilterExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_as(format, f)
    }
}

impl ExecutionPlan for GrowingFilterExec {
    fn name(&self) -> &str {
        GROWING_FILTER
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.0.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let filter = datafusion::physical_plan::replace_children_if_necessary(self.0.clone(), children)?;
        Ok(Arc::new(GrowingFilterExec(filter)))
    }

    fn fetch(&self) -> Option<usize> {
        self.0.fetch()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.0.apply_expressions(visit)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let filter = self.filter()?;
        let slices = Slices {
            input: filter.input().execute(partition, task)?,
            condition: filter.predicate().clone(),
            columns: filter.projection().as_deref().map(<[usize]>::to_vec),
            untested: RecordBatch::new_empty(filter.input().schema()),
            tested: 0,
            wanted: filter.fetch().unwrap_or(usize::MAX),
        };
        let batches = futures::stream::try_unfold(slices, async |mut slices| {
            Ok(slices.next().await?.map(|batch| (batch, slices)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

/// One execution.
struct Slices {
    input: SendableRecordBatchStream,
    condition: Expression,
    columns: Option<Vec<usize>>,
    untested: RecordBatch,
    tested: usize,
    /// The rows that the limit still allows.
    wanted: usize,
}

impl Slices {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while self.wanted > 0 {
            let untested = self.untested.num_rows();
            if untested == 0 {
                let Some(batch) = self.input.try_next().await? else { break };
                self.untested = batch;
                continue;
            }
            let rows = (self.tested / TESTED_PER_ROW).clamp(1, untested);
            let passed = match batch_filter(&self.untested.slice(0, rows), &self.condition) {
                Ok(passed) => passed,
                // The reader may stop before the row that failed, so the slices start again at one row and close in on it.
                Err(error) if rows > 1 => {
                    let error = from_datafusion(error);
                    if is_about_statement(error.state().code()) {
                        return Err(quiver_types::to_datafusion(error));
                    }
                    self.tested = 0;
                    continue;
                }
                Err(error) => return Err(error),
            };
            self.tested += rows;
            self.untested = self.untested.slice(rows, untested - rows);
            if passed.num_rows() > 0 {
                let passed = passed.slice(0, passed.num_rows().min(self.wanted));
                self.wanted -= passed.num_rows();
                return Ok(Some(self.columns.as_ref().map_or(Ok(passed.clone()), |it| passed.project(it))?));
            }
        }
        Ok(None)
    }
}

/// Whether an SQLSTATE ends the statement whichever row was being tested: a conflict, a lack of resources, a cancel or a system error.
fn is_about_statement(code: &str) -> bool {
    ["40", "53", "57", "58"].iter().any(|class| code.starts_with(class))
}
