//! A table whose rows are supplied anew for each execution: the previous step of a recursive query, the rows that are
//! rechecked after a lock, or a system relation.

use crate::context::{BATCH_ROWS, QueryContext};
use crate::system::{SystemRelation, whole_scan};
use arrow::array::ArrayRef;
use arrow::compute::concat_batches;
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
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::future::{BoxFuture, ready};
use parking_lot::Mutex;
use quiver_base::{Error, SqlState, batch_bytes};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;

/// How many rows a step is expected to have: a join begins with them.
const ROWS_EXPECTED: usize = 10;
/// More bytes are not copied to be in one batch.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Stands for such rows in a query.
#[derive(Debug)]
pub struct WorkTable {
    name: String,
    schema: SchemaRef,
    given: Option<usize>,
    system: Option<Arc<dyn SystemRelation>>,
}

impl WorkTable {
    /// A recursive query's own name, where its recursive term reads it.
    pub fn new(name: &str, schema: SchemaRef) -> WorkTable {
        WorkTable { name: name.to_owned(), schema, given: None, system: None }
    }

    /// The rows at a place of [`QueryContext::given`].
    pub(crate) fn given(place: usize, schema: SchemaRef) -> WorkTable {
        WorkTable { name: String::new(), schema, given: Some(place), system: None }
    }

    /// The rows that a system relation generates.
    pub fn system(relation: Arc<dyn SystemRelation>) -> WorkTable {
        WorkTable { name: String::new(), schema: relation.schema(), given: None, system: Some(relation) }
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

    // As `async_trait` writes it, but without a future that holds `filters`: see `CollectionTable`.
    fn scan<'life0, 'life1, 'life2, 'life3, 'async_trait>(
        &'life0 self,
        _state: &'life1 dyn Session,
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
        let columns = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        if let Some(relation) = &self.system {
            return Box::pin(ready(whole_scan(relation.clone(), columns)));
        }
        let exec = WorkTableExec::new(self, columns);
        Box::pin(ready(exec.map(|exec| Arc::new(exec) as Arc<dyn ExecutionPlan>)))
    }
}

/// Rows on their way from one step to the next.
#[derive(Debug, Default)]
pub(crate) struct StepRows(Mutex<Option<Vec<RecordBatch>>>);

/// The same rows, as one batch if they are few.
pub(crate) fn coalesced(rows: Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
    let is_few = rows.len() > 1 && rows.iter().map(RecordBatch::num_rows).sum::<usize>() <= BATCH_ROWS;
    match is_few && rows.iter().map(batch_bytes).sum::<usize>() <= BATCH_BYTES_MAX {
        true => Ok(vec![concat_batches(&rows[0].schema(), &rows)?]),
        false => Ok(rows),
    }
}

impl StepRows {
    /// What the next step reads.
    pub(crate) fn set(&self, rows: Vec<RecordBatch>) -> Result<()> {
        *self.0.lock() = Some(coalesced(rows)?);
        Ok(())
    }

    /// No step is on.
    pub(crate) fn forget(&self) {
        *self.0.lock() = None;
    }
}

/// Gives them to the step that runs.
#[derive(Clone, Debug)]
pub(crate) struct WorkTableExec {
    pub(crate) query: String,
    given: Option<usize>,
    columns: Arc<[usize]>,
    pub(crate) rows: Arc<StepRows>,
    properties: Arc<PlanProperties>,
}

impl WorkTableExec {
    fn new(table: &WorkTable, columns: Vec<usize>) -> Result<WorkTableExec> {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::new(table.schema.project(&columns)?)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let (columns, rows) = (columns.into(), Arc::default());
        Ok(WorkTableExec {
            query: table.name.clone(),
            given: table.given,
            columns,
            rows,
            properties: Arc::new(properties),
        })
    }

    /// The rows, as the plan above calls them.
    pub(crate) fn read(&self, context: Option<&QueryContext>) -> Result<Vec<RecordBatch>> {
        let (given, of_step) = (self.given.and_then(|place| context?.given.get(place)), self.rows.0.lock());
        let Some(rows) = given.or(of_step.as_ref()) else {
            // DataFusion takes a term that reads them in a subquery alone for one that is not recursive.
            let query = &self.query;
            let message =
                format!("recursive reference to query \"{query}\" must not appear within a subquery");
            return Err(to_datafusion(Error::new(SqlState::INVALID_RECURSION, message)));
        };
        let wanted = |batch: &RecordBatch| {
            let columns: Vec<ArrayRef> = self.columns.iter().map(|at| batch.column(*at).clone()).collect();
            let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
            Ok(RecordBatch::try_new_with_options(self.schema(), columns, &options)?)
        };
        rows.iter().map(wanted).collect()
    }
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
        let context = task.session_config().get_extension::<QueryContext>();
        let rows = futures::stream::iter(self.read(context.as_deref())?.into_iter().map(Ok));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        _args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        statistics.num_rows = Precision::Inexact(ROWS_EXPECTED);
        Ok(Arc::new(statistics))
    }
}
