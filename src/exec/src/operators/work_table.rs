//! A table whose rows are supplied anew for each execution: the previous step of a recursive query, the rows that are
//! rechecked after a lock, those that another part of the statement has computed, or a system relation. It also stands
//! for the large transition table of a trigger, whose plans serve one call only.

use crate::context::{BATCH_ROWS, QueryContext};
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::system::{SystemRelation, whole_scan};
use arrow::array::{ArrayRef, UInt64Array};
use arrow::compute::{concat_batches, take_arrays};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableScan, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::future::{BoxFuture, ready};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use quiver_base::{Error, RowStore, SqlState, array_bytes, batch_bytes};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::{Arc, Weak};

/// The expected number of rows in a step. It is small, so that a join reads them first.
const ROWS_EXPECTED: usize = 10;
/// Rows that are larger than this in total are not copied into a single batch.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Where an execution finds the rows.
#[derive(Clone)]
enum Supply {
    /// In the operator, where a recursion puts them for each step.
    Step,
    /// At this position of [`QueryContext::given`].
    Given(usize),
    /// At this position of [`QueryContext::intermediate`].
    Intermediate(usize),
    /// In the plan itself.
    Fixed(Arc<Vec<RecordBatch>>),
}

quiver_base::opaque_debug!(Supply);

/// The table provider for such rows.
#[derive(Debug)]
pub struct WorkTable {
    name: String,
    schema: SchemaRef,
    supply: Supply,
    system: Option<Arc<dyn SystemRelation>>,
}

impl WorkTable {
    /// The table that a recursive term reads under the name of its own query.
    pub fn new(name: &str, schema: SchemaRef) -> WorkTable {
        WorkTable { name: name.to_owned(), schema, supply: Supply::Step, system: None }
    }

    /// The rows at a position of [`QueryContext::given`].
    pub(crate) fn given(place: usize, schema: SchemaRef) -> WorkTable {
        WorkTable { name: String::new(), schema, supply: Supply::Given(place), system: None }
    }

    /// The rows at a place of [`QueryContext::intermediate`].
    pub fn intermediate(place: usize, schema: SchemaRef) -> WorkTable {
        WorkTable { name: String::new(), schema, supply: Supply::Intermediate(place), system: None }
    }

    /// Rows that exist already, perhaps in mapped files.
    pub fn fixed(schema: SchemaRef, rows: Vec<RecordBatch>) -> WorkTable {
        WorkTable { name: String::new(), schema, supply: Supply::Fixed(Arc::new(rows)), system: None }
    }

    /// The rows that a system relation generates.
    pub fn system(relation: Arc<dyn SystemRelation>) -> WorkTable {
        WorkTable {
            name: String::new(),
            schema: relation.schema(),
            supply: Supply::Step,
            system: Some(relation),
        }
    }

    /// The system relation that a scan reads.
    pub(crate) fn system_relation(scan: &TableScan) -> Option<Arc<dyn SystemRelation>> {
        source_as_provider(&scan.source).ok()?.downcast_ref::<WorkTable>()?.system.clone()
    }

    /// The query's name.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl TableProvider for WorkTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    // The signature that `async_trait` generates, but without a future that holds `filters`. See `CollectionTable`.
    fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
        &'life0 self,
        state: &'life1 dyn Session,
        projection: Option<&'life2 Vec<usize>>,
        _filters: &'life3 [Expr],
        _limit: Option<usize>,
    ) -> BoxFuture<'async_trait, Result<Arc<dyn ExecutionPlan>>>
    where
        Self: 'async_trait,
        'life0: 'async_trait,
        'life1: 'async_trait,
        'life2: 'async_trait,
        'life3: 'async_trait,
    {
        Box::pin(ready(self.plan_scan(state, projection)))
    }
}

impl WorkTable {
    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        if let Some(relation) = &self.system {
            return whole_scan(relation.clone(), columns);
        }
        let context = state.config().get_extension::<QueryContext>();
        let known = match (&self.supply, &context) {
            (Supply::Intermediate(place), Some(context)) => context.intermediate.get(*place),
            (Supply::Fixed(rows), _) => Some(rows.as_ref()),
            _ => None,
        };
        Ok(Arc::new(WorkTableExec::new(self, columns, known.map(Vec::as_slice))?))
    }
}

/// The rows that one step of a recursion passes to the next.
#[derive(Debug, Default)]
pub(crate) struct StepRows {
    in_memory: Mutex<Option<Vec<RecordBatch>>>,
    /// The rows of a step that are too many for memory, with their number. The running query owns them, so that a cached plan keeps no
    /// file of a query that has ended early.
    stored: Mutex<Option<(Weak<RowStore>, usize)>>,
}

/// The same rows, as one batch if they are few.
pub(crate) fn coalesced(rows: Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
    let is_few = rows.len() > 1 && rows.iter().map(RecordBatch::num_rows).sum::<usize>() <= BATCH_ROWS;
    match is_few && rows.iter().map(batch_bytes).sum::<usize>() <= BATCH_BYTES_MAX {
        true => Ok(vec![concat_batches(&rows[0].schema(), &rows)?]),
        false => Ok(rows),
    }
}

impl StepRows {
    /// Sets the rows that the next step reads.
    pub(crate) fn set(&self, rows: Vec<RecordBatch>) -> Result<()> {
        self.forget();
        *self.in_memory.lock() = Some(coalesced(rows)?);
        Ok(())
    }

    /// The same for `count` rows in temporary files.
    pub(crate) fn set_stored(&self, rows: &Arc<RowStore>, count: usize) {
        self.forget();
        *self.stored.lock() = Some((Arc::downgrade(rows), count));
    }

    /// The rows of the current step, if they are in temporary files.
    pub(crate) fn stored(&self) -> Option<Arc<RowStore>> {
        self.stored.lock().as_ref().and_then(|(rows, _)| rows.upgrade())
    }

    /// The number of rows, if a step is running.
    pub(crate) fn count(&self) -> Option<usize> {
        let in_memory =
            self.in_memory.lock().as_ref().map(|rows| rows.iter().map(RecordBatch::num_rows).sum());
        in_memory.or_else(|| self.stored.lock().as_ref().map(|(_, count)| *count))
    }

    /// Drops the rows, because no step is running.
    pub(crate) fn forget(&self) {
        (*self.in_memory.lock(), *self.stored.lock()) = (None, None);
    }
}

/// The operator that returns the rows of a work table.
#[derive(Clone, Debug)]
pub(crate) struct WorkTableExec {
    pub(crate) query: String,
    supply: Supply,
    rows_expected: usize,
    /// The average bytes of a row in those columns whose values are longer than plans assume.
    pub(crate) long_value_bytes: usize,
    columns: Arc<[usize]>,
    pub(crate) rows: Arc<StepRows>,
    properties: Arc<PlanProperties>,
}

impl WorkTableExec {
    fn new(table: &WorkTable, columns: Vec<usize>, known: Option<&[RecordBatch]>) -> Result<WorkTableExec> {
        let rows_expected = known.map_or(ROWS_EXPECTED, |rows| rows.iter().map(RecordBatch::num_rows).sum());
        let average_bytes = |at: &usize| {
            let bytes = known.unwrap_or_default().iter().map(|rows| array_bytes(rows.column(*at)));
            bytes.sum::<usize>() / rows_expected.max(1)
        };
        let varying = columns.iter().filter(|at| fixed_width(table.schema.field(**at).data_type()).is_none());
        let long_value_bytes = varying.map(average_bytes).filter(|bytes| *bytes > VARYING_BYTES).sum();
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::new(table.schema.project(&columns)?)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let (columns, rows) = (columns.into(), Arc::default());
        Ok(WorkTableExec {
            query: table.name.clone(),
            supply: table.supply.clone(),
            rows_expected,
            long_value_bytes,
            columns,
            rows,
            properties: Arc::new(properties),
        })
    }

    /// Whether its rows come from another part of the statement, and may thus be any number.
    pub(crate) fn is_intermediate(&self) -> bool {
        matches!(self.supply, Supply::Intermediate(_) | Supply::Fixed(_))
    }

    /// The projected rows, with the column names that the plan above expects.
    pub(crate) fn read(&self, context: Option<&QueryContext>) -> Result<Vec<RecordBatch>> {
        let of_step = self.rows.in_memory.lock();
        let rows = match &self.supply {
            Supply::Step => of_step.as_ref(),
            Supply::Given(place) => context.and_then(|context| context.given.get(*place)),
            Supply::Intermediate(place) => context.and_then(|context| context.intermediate.get(*place)),
            Supply::Fixed(rows) => Some(rows.as_ref()),
        };
        let Some(rows) = rows else {
            // DataFusion treats a term as non-recursive if it reads the work table only in a subquery.
            let query = &self.query;
            let message =
                format!("recursive reference to query \"{query}\" must not appear within a subquery");
            return Err(to_datafusion(Error::new(SqlState::INVALID_RECURSION, message)));
        };
        rows.iter().map(|batch| self.wanted_columns(batch)).collect()
    }

    fn wanted_columns(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let columns: Vec<ArrayRef> = self.columns.iter().map(|at| batch.column(*at).clone()).collect();
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(self.schema(), columns, &options)?)
    }
}

/// Copies a batch in pieces of `size` rows. A slice would not do, because a sort or a join counts the whole buffer behind it.
fn pieces(batch: RecordBatch, size: usize) -> impl Iterator<Item = Result<RecordBatch>> {
    (0..batch.num_rows()).step_by(size).map(move |first| {
        let rows = UInt64Array::from_iter_values(first as u64..batch.num_rows().min(first + size) as u64);
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        Ok(RecordBatch::try_new_with_options(
            batch.schema(),
            take_arrays(batch.columns(), &rows, None)?,
            &options,
        )?)
    })
}

impl DisplayAs for WorkTableExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WorkTable: {}", self.query)
    }
}

impl ExecutionPlan for WorkTableExec {
    fn name(&self) -> &str {
        "WorkTableExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if children.is_empty() { Ok(self) } else { internal_err!("WorkTableExec has no children") }
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if let Some(store) = self.rows.stored() {
            let (table, positions) = (self.clone(), stream::iter(0..store.len()));
            let rows = positions.map(move |at| table.wanted_columns(&store.get(at).map_err(to_datafusion)?));
            // Files are always ready, so nothing else would let other tasks run.
            return Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows))));
        }
        let context = task.session_config().get_extension::<QueryContext>();
        let (rows, size) = (self.read(context.as_deref())?.into_iter(), task.session_config().batch_size());
        if matches!(self.supply, Supply::Fixed(_)) || self.long_value_bytes > 0 {
            let rows = stream::iter(rows.flat_map(move |batch| pieces(batch, size)));
            return Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)));
        }
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::iter(rows.map(Ok)))))
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        _args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        statistics.num_rows = Precision::Inexact(self.rows_expected);
        Ok(Arc::new(statistics))
    }
}
