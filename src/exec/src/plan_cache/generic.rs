//! A statement's generic plan, and the conditions under which it may run again.

use super::reusable::ReusablePlan;
use crate::bm25::Scorers;
use crate::context::Statement;
use crate::plan_nodes::Plan;
use crate::scalar::one_row::projected;
use crate::scan::PARALLEL_SCAN_ROWS_MIN;
use crate::scan::key_lookup::KeyLookup;
use crate::scan::partitions::rough_rows;
use crate::{MergeJoins, QueryContext};
use arrow::datatypes::Schema;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DfResult;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use futures::stream::{self, BoxStream, StreamExt};
use quiver_base::{Error, Result};
use quiver_catalog::Table;
use quiver_types::from_datafusion;
use std::sync::{Arc, OnceLock};

/// The largest row of constants that a plan keeps, in bytes: sessions keep many plans.
const CONSTANT_BYTES_MAX: usize = 16 << 10;

/// The reusable plan of a statement, with the conditions under which it stays a good plan.
#[derive(Debug)]
pub struct GenericPlan {
    pub(super) reusable: ReusablePlan,
    /// The projection that was at the top of the plan. Its operator would make metrics for each expression in each run, which takes
    /// longer than evaluating it.
    pub(super) projection: Option<Arc<ProjectionExec>>,
    /// The only row of a query that reads nothing, once it was asked for, if it is small. `None` if the row can change.
    pub(super) constant: Option<OnceLock<RecordBatch>>,
    pub(super) execution: Execution,
    pub(super) may_be_continued: bool,
    /// The projections whose values may be too long for the inline executor.
    pub(super) wide: Vec<Plan>,
    /// Whether `projection` may copy a long constant for each row, so that each run has to measure it.
    pub(super) projection_may_copy: bool,
    /// The source of the statistics for its BM25 scores, if it has any.
    pub(super) scorers: Option<Arc<Scorers>>,
    pub(super) scanned: Vec<Scanned>,
    /// The numbers of [intermediate rows](QueryContext::intermediate) for which it was planned.
    pub(super) intermediate: Vec<usize>,
    /// Whether the tables' sizes have shaped the plan, as they choose the side of a join that is kept in memory.
    pub(super) depends_on_sizes: bool,
    /// The look-ups whose rows it sorts by a distance. If they have too many keys, a custom plan searches an index instead.
    pub(super) ranked_lookups: Vec<Arc<KeyLookup>>,
    /// The merge join setting of the session that planned it.
    pub(super) merge_joins: MergeJoins,
    /// The most tasks that a scan may use.
    pub(super) tasks: usize,
}

/// How a generic plan runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Execution {
    /// On the inline executor, and again as a stream if that gives up.
    InlineFirst,
    /// Always as a stream, because it calls a function that may have side effects.
    Streamed,
    /// As a stream in another task, because it calls a function that may wait.
    InOwnTask,
}

/// A scanned table, with the facts about its size on which the plan depends.
#[derive(Debug)]
pub(super) struct Scanned {
    pub(super) table: Arc<Table>,
    /// Whether several tasks scan it. Small tables are scanned by one.
    pub(super) in_parallel: bool,
    pub(super) rows: u64,
}

impl GenericPlan {
    /// Whether the plan still suits the current sizes of its tables and the session's merge join setting.
    pub fn fits(&self, context: &QueryContext) -> Result<bool> {
        if self.depends_on_sizes && context.merge_joins() != self.merge_joins {
            return Ok(false);
        }
        let mut intermediate = context.intermediate_counts().zip(&self.intermediate);
        if !intermediate.all(|(rows, planned)| is_like(rows as u64, *planned as u64)) {
            return Ok(false);
        }
        for scanned in &self.scanned {
            let rows = rough_rows(context, &scanned.table)?;
            let is_other_size = self.depends_on_sizes && !is_like(rows, scanned.rows);
            let in_parallel = self.tasks > 1 && rows >= PARALLEL_SCAN_ROWS_MIN;
            if is_other_size || scanned.in_parallel != in_parallel {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the plan is as good as a custom plan for these values of its slots.
    pub fn suits(&self, values: &[ScalarValue]) -> bool {
        self.ranked_lookups.is_empty() || {
            self.reusable.fill(values.to_vec());
            !self.ranked_lookups.iter().any(|lookup| lookup.has_too_many_keys())
        }
    }

    /// The rows that the limit at the top of the plan returns, if an execution can choose others in their place.
    pub fn page(&self) -> Option<std::ops::Range<usize>> {
        super::pages::page_of(&self.reusable.plan)
    }

    /// Whether another plan of the statement may continue one of its WITH queries. It then needs its values until the statement ends.
    pub fn may_be_continued(&self) -> bool {
        self.may_be_continued
    }

    /// Whether the plan is a single row of expressions without input, such as `SELECT 1`. See [`Self::row`].
    pub fn reads_nothing(&self) -> bool {
        self.projection.is_some() && self.scorers.is_none() && self.reusable.plan.is::<PlaceholderRowExec>()
    }

    /// Releases the parameter values of the last run, which may be long lists, and its snapshots.
    pub fn forget_values(&self) {
        self.reusable.forget_values();
        if let Some(scorers) = &self.scorers {
            scorers.set_statement(None);
        }
    }

    /// Applies the top projection to all rows of a run.
    pub(super) fn project(&self, rows: Vec<RecordBatch>) -> Result<Rows> {
        let Some(projection) = &self.projection else { return Ok(Rows::Batches(rows)) };
        let rows = rows.iter().map(|batch| projected(projection, batch)).collect::<DfResult<_>>();
        rows.map(Rows::Batches).map_err(from_datafusion)
    }

    /// Computes the only row of a plan that reads nothing. `values` has one value for each slot.
    pub fn row(&self, values: Vec<ScalarValue>) -> Result<RecordBatch> {
        if let Some(row) = self.constant.as_ref().and_then(OnceLock::get) {
            return Ok(row.clone());
        }
        self.reusable.fill(values);
        let one = RecordBatchOptions::new().with_row_count(Some(1));
        let nothing = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one)?;
        let projection = self.projection.as_ref().ok_or_else(|| Error::internal("a plan of nothing"))?;
        let row = projected(projection, &nothing).map_err(from_datafusion)?;
        if let Some(constant) =
            self.constant.as_ref().filter(|_| row.get_array_memory_size() <= CONSTANT_BYTES_MAX)
        {
            // Runs do not overlap, so no other run has set it.
            let _ = constant.set(row.clone());
        }
        Ok(row)
    }
}

/// Rows of a result.
pub enum Rows {
    /// The complete result.
    Batches(Vec<RecordBatch>),
    /// The output of a running plan.
    Stream(SendableRecordBatchStream),
}

impl Rows {
    /// The batches in their order, whichever form they have.
    pub fn into_batches(self) -> BoxStream<'static, DfResult<RecordBatch>> {
        match self {
            Rows::Batches(all) => stream::iter(all).map(Ok).boxed(),
            Rows::Stream(rows) => rows.boxed(),
        }
    }
}

/// Whether two table sizes are close enough to lead to the same join plan.
fn is_like(rows: u64, planned: u64) -> bool {
    /// Up to this size, any plan is fast.
    const SMALL_ROWS: u64 = 1_000;
    rows.max(planned) <= SMALL_ROWS
        || (rows <= planned.saturating_mul(2) && planned <= rows.saturating_mul(2))
}
