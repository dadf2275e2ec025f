//! Adds stored columns to rows that have the ids of their table's rows. `logical_passes/late_columns.rs` decides where.

use crate::context::{Statement, running_statement};
use crate::plan_nodes::{Expression, FETCH_COLUMNS, Plan};
use crate::scan::value_widths::fixed_width;
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::datatypes::{Int64Type, Schema};
use arrow::record_batch::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DFSchema, DFSchemaRef, Statistics, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalSortExpr};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
    StatisticsArgs,
};
use futures::{TryStreamExt, stream};
use quiver_base::{ColumnId, Error, RowId};
use quiver_catalog::Table;
use quiver_types::to_datafusion;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The approximate size of one fetch, and the most that is fetched inline.
const FETCH_BYTES: usize = 4 << 20;

/// A column of a table with one shard.
#[derive(Clone, Debug)]
pub(crate) struct FetchedColumn {
    pub(crate) table: Arc<Table>,
    pub(crate) column: ColumnId,
    /// The position of the input's column that has the row ids. These are NULL where an outer join has found no row.
    pub(crate) reference: usize,
    /// The average size of a value.
    pub(crate) bytes: usize,
}

impl FetchedColumn {
    /// The values for some rows of the input. Blocks.
    fn values(&self, rows: &RecordBatch, statement: &dyn Statement) -> quiver_base::Result<ArrayRef> {
        let references = rows.column(self.reference).as_primitive::<Int64Type>();
        let ids: Vec<RowId> = references.iter().flatten().map(|id| RowId(id as u64)).collect();
        // The scan has recorded its read.
        let snapshot = &statement.unrecorded_snapshots(&self.table)?[0];
        let places = snapshot.find(&ids)?.into_iter().collect::<Option<Vec<_>>>();
        let places = places.ok_or_else(|| Error::internal("a row has left the snapshot that showed it"))?;
        let values = snapshot.fetch(&statement.layout(&self.table), &places, &[self.column])?;
        if references.null_count() == 0 {
            return Ok(values.column(0).clone());
        }
        let mut next = 0..;
        let padded: UInt32Array = references.iter().map(|id| id.and_then(|_| next.next())).collect();
        Ok(quiver_storage::take_batch(&values, &padded)?.column(0).clone())
    }
}

impl PartialEq for FetchedColumn {
    fn eq(&self, other: &FetchedColumn) -> bool {
        (self.table.id, self.column, self.reference) == (other.table.id, other.column, other.reference)
    }
}

impl Eq for FetchedColumn {}

impl Hash for FetchedColumn {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.table.id, self.column, self.reference).hash(state);
    }
}

/// The order in which rows are completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Order {
    OfInput,
    /// The rows are sorted by their first id, so that each block of a large table is decoded once.
    OfTable,
}

/// The logical node. The fetched columns follow those of its input.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FetchColumns {
    input: LogicalPlan,
    columns: Vec<FetchedColumn>,
    order: Order,
    schema: DFSchemaRef,
}

impl FetchColumns {
    /// `values` is the schema that the input would have with values in place of its row ids.
    pub(crate) fn new(
        input: LogicalPlan,
        columns: Vec<FetchedColumn>,
        order: Order,
        values: &DFSchema,
    ) -> Result<FetchColumns> {
        let field = |column: &FetchedColumn| {
            let (table, field) = values.qualified_field(column.reference);
            (
                table.cloned(),
                Arc::new(field.as_ref().clone().with_name(format!("$fetched_{}", column.reference))),
            )
        };
        let fetched = DFSchema::new_with_metadata(columns.iter().map(field).collect(), Default::default())?;
        Ok(FetchColumns { schema: Arc::new(input.schema().join(&fetched)?), input, columns, order })
    }

    /// The operator over the physical plan of the input.
    pub(crate) fn over(&self, input: Plan) -> Result<Plan> {
        Ok(Arc::new(FetchColumnsExec::new(
            input,
            self.columns.as_slice().into(),
            self.order,
            self.schema.as_arrow(),
        )?))
    }
}

impl PartialOrd for FetchColumns {
    fn partial_cmp(&self, other: &FetchColumns) -> Option<Ordering> {
        self.input.partial_cmp(&other.input).filter(|order| order.is_ne() || self == other)
    }
}

impl UserDefinedLogicalNodeCore for FetchColumns {
    fn name(&self) -> &str {
        "FetchColumns"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FetchColumns")
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<FetchColumns> {
        Ok(FetchColumns {
            input: inputs.swap_remove(0),
            columns: self.columns.clone(),
            order: self.order,
            schema: self.schema.clone(),
        })
    }
}

/// The operator.
#[derive(Clone, Debug)]
pub(crate) struct FetchColumnsExec {
    input: Plan,
    columns: Arc<[FetchedColumn]>,
    order: Order,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl FetchColumnsExec {
    /// `result` ends with the fields of the fetched columns.
    fn new(
        input: Plan,
        columns: Arc<[FetchedColumn]>,
        order: Order,
        result: &Schema,
    ) -> Result<FetchColumnsExec> {
        let own = input.schema();
        let fields: Vec<_> =
            own.fields().iter().chain(&result.fields()[own.fields().len()..]).cloned().collect();
        let known = EquivalenceProperties::new(Arc::new(Schema::new(fields)));
        let properties = PlanProperties::new(
            known.extend(input.equivalence_properties().clone())?,
            input.output_partitioning().clone(),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Ok(FetchColumnsExec {
            input,
            columns,
            order,
            properties: Arc::new(properties),
            metrics: Default::default(),
        })
    }

    /// The average bytes that it adds to a row.
    fn row_bytes(&self) -> usize {
        self.columns.iter().map(|column| column.bytes).sum()
    }

    /// Those of them that belong to values of varying length.
    pub(crate) fn long_value_bytes(&self) -> usize {
        let schema = self.schema();
        let fetched = self.columns.iter().rev().zip(schema.fields().iter().rev());
        fetched.filter(|(_, field)| fixed_width(field.data_type()).is_none()).map(|(it, _)| it.bytes).sum()
    }

    /// The result for all rows of the input, if they are few and no read can wait for another machine.
    pub(crate) fn rows_inline(
        &self,
        input: &[RecordBatch],
        statement: &dyn Statement,
    ) -> Result<Option<Vec<RecordBatch>>> {
        for column in self.columns.iter() {
            if !statement.unrecorded_snapshots(&column.table).map_err(to_datafusion)?[0].is_local() {
                return Ok(None);
            }
        }
        let is_small =
            input.iter().map(RecordBatch::num_rows).sum::<usize>() * self.row_bytes() <= FETCH_BYTES;
        let batches = input.iter().filter(|rows| rows.num_rows() > 0);
        is_small.then(|| batches.map(|rows| self.completed(rows, statement)).collect()).transpose()
    }

    /// Rows of the input with the fetched columns. Blocks.
    fn completed(&self, rows: &RecordBatch, statement: &dyn Statement) -> Result<RecordBatch> {
        statement.check_cancel().map_err(to_datafusion)?;
        let fetched = self.columns.iter().map(|column| column.values(rows, statement).map_err(to_datafusion));
        let columns = rows.columns().iter().cloned().map(Ok).chain(fetched).collect::<Result<_>>()?;
        Ok(RecordBatch::try_new(self.schema(), columns)?)
    }
}

impl DisplayAs for FetchColumnsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |FetchedColumn { table, column, .. }: &FetchedColumn| {
            Some(format!("{}.{}", table.name, table.columns.iter().find(|it| it.id == *column)?.name))
        };
        write!(f, "FetchColumns: [{}]", self.columns.iter().filter_map(name).collect::<Vec<_>>().join(", "))
    }
}

impl ExecutionPlan for FetchColumnsExec {
    fn name(&self) -> &str {
        FETCH_COLUMNS
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![self.order == Order::OfInput]
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        let at = self.columns[0].reference;
        let key =
            PhysicalSortExpr::new_default(Arc::new(Column::new(self.input.schema().field(at).name(), at)));
        vec![(self.order == Order::OfTable).then(|| LexOrdering::from([key]).into())]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let Ok([input]) = <[Plan; 1]>::try_from(inputs) else {
            return internal_err!("{FETCH_COLUMNS} has one input");
        };
        Ok(Arc::new(FetchColumnsExec::new(input, self.columns.clone(), self.order, &self.schema())?))
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(inputs[0].num_rows.to_inexact())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (operator, statement) = (Arc::new(self.clone()), running_statement(&task)?);
        let piece_rows = (FETCH_BYTES / self.row_bytes()).clamp(1, task.session_config().batch_size());
        let pieces = move |rows: RecordBatch| {
            let count = rows.num_rows();
            stream::iter(
                (0..count).step_by(piece_rows).map(move |at| Ok(rows.slice(at, piece_rows.min(count - at)))),
            )
        };
        let completed = move |rows: RecordBatch| {
            let (operator, statement) = (operator.clone(), statement.clone());
            let fetch = SpawnedTask::spawn_blocking(move || operator.completed(&rows, statement.as_ref()));
            async move {
                fetch.join_unwind().await.map_err(|cause| DataFusionError::ExecutionJoin(Box::new(cause)))?
            }
        };
        let rows = self.input.execute(partition, task)?.map_ok(pieces).try_flatten().and_then(completed);
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        Ok(Box::pin(LimitStream::new(rows, 0, None, BaselineMetrics::new(&self.metrics, partition))))
    }
}
