//! Reads a whole table in the order of a btree index, a batch at a time. Merge joins read their sides this way.

use super::CollectionScanExec;
use super::partitions::{Leaves, column_in, index_in};
use crate::context::{Statement, running_statement};
use arrow::array::{Array, UInt32Array};
use arrow::compute::SortOptions;
use arrow::datatypes::DataType;
use arrow::record_batch::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::{DataFusionError, Result as DfResult};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::sorts::streaming_merge::StreamingMergeBuilder;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::{EmptyRecordBatchStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::{TryStreamExt, stream};
use quiver_base::{Error, IndexId, Result, RowId, ShardId, batch_bytes};
use quiver_storage::{FirstRows, IndexPosition, IndexScan, Locator, OrderKey, RowFilter, Snapshot};
use quiver_types::{from_datafusion, to_datafusion};
use std::fmt;
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// The order in which both sides of a merge join are read.
pub(crate) const ASCENDING: SortOptions = SortOptions { descending: false, nulls_first: false };

/// The number of rows in the first fetch, which measures the size of a row.
const FIRST_ROWS: usize = 8;
/// A fetch takes at most the memory limit divided by this number. Rows in index order are scattered over the table's blocks,
/// and each fetch decodes the blocks that the cache lacks, so fetches should be few.
const FETCH_SHARE: usize = 32;
const FETCH_BYTES_MAX: usize = 64 << 20;
/// Bytes that locate a row while it is fetched.
const ENTRY_BYTES: usize = 48;

/// A scan whose rows ascend by some of its columns.
#[derive(Clone, Debug)]
pub(crate) struct OrderedScanExec {
    scan: CollectionScanExec,
    index: IndexId,
    wanted: Arc<FirstRows>,
    ordering: LexOrdering,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl OrderedScanExec {
    /// Orders a scan by some of its output columns. Returns `None` unless an index has exactly that order.
    pub(crate) fn new(scan: &CollectionScanExec, keys: &[Column]) -> Option<OrderedScanExec> {
        let layout = scan.layout.as_ref().filter(|_| scan.lookup.is_none() && scan.limit().is_none())?;
        let schema = scan.schema();
        let order_key = |key: &Column| {
            let column = scan.stored_id(key)?;
            let order = OrderKey { column, descending: false, nulls_first: false };
            sorts_alike(schema.field(key.index()).data_type()).then_some(order)
        };
        let wanted = FirstRows::of_sort(keys.iter().map(order_key).collect::<Option<_>>()?, usize::MAX - 1);
        let index = IndexScan::choose(layout, &wanted, None, &[]).ok()?.filter(IndexScan::is_sorted)?.index();
        let ascending = |key: &Column| PhysicalSortExpr::new(Arc::new(key.clone()), ASCENDING);
        let ordering = LexOrdering::new(keys.iter().map(ascending))?;
        let properties = PlanProperties::new(
            EquivalenceProperties::new_with_orderings(schema, [ordering.clone()]),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Some(OrderedScanExec {
            scan: scan.clone(),
            index,
            wanted: Arc::new(wanted),
            ordering,
            properties: Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative)),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// The shards to merge: those of the table, or of the partitions that the filter allows.
    fn shards(&self, statement: &dyn Statement) -> Result<Vec<OrderedShard>> {
        let root = &self.scan.table;
        let in_partition = |scan: CollectionScanExec| {
            let mut wanted = FirstRows::clone(&self.wanted);
            for key in &mut wanted.order_by {
                key.column = column_in(&scan.table, root, key.column)?;
            }
            let index = index_in(statement, &scan.table, root, self.index)?;
            Ok(OrderedScanExec { scan, index, wanted: Arc::new(wanted), ..self.clone() })
        };
        let tables: Vec<OrderedScanExec> = match root.is_partitioned() {
            true => {
                let leaves = Leaves::of(&self.scan, statement)?;
                (0..leaves.count()).map(|number| in_partition(leaves.scan(number)?)).collect::<Result<_>>()?
            }
            false => vec![self.clone()],
        };
        let mut shards = Vec::new();
        for exec in tables.into_iter().map(Arc::new) {
            let table = &exec.scan.table;
            statement.count_scan(table, Some(exec.index));
            exec.scan.note_read(statement);
            let filter = exec.scan.predicate.as_ref().map(|it| it.prepare(statement)).transpose()?;
            let snapshots = table.shards.iter().zip(exec.scan.snapshots(statement)?);
            shards
                .extend(snapshots.map(|(shard, snapshot)| (exec.clone(), filter.clone(), *shard, snapshot)));
        }
        Ok(shards)
    }
}

/// A shard with the operator and the filter that are bound to its table.
type OrderedShard = (Arc<OrderedScanExec>, Option<Arc<dyn RowFilter>>, ShardId, Arc<Snapshot>);

/// Reads one shard, a fetch at a time. It holds no thread between fetches, or a join of many shards would use up all threads.
struct ShardReader {
    exec: Arc<OrderedScanExec>,
    statement: Arc<dyn Statement>,
    shard: ShardId,
    snapshot: Arc<Snapshot>,
    filter: Option<Arc<dyn RowFilter>>,
    position: IndexPosition,
    /// The number of rows in the next fetch.
    fetch_rows: usize,
    fetch_bytes: usize,
    batch_rows: usize,
    memory: MemoryReservation,
}

impl ShardReader {
    fn into_stream(self) -> SendableRecordBatchStream {
        let schema = self.exec.schema();
        let fetches = stream::try_unfold(self, |mut reader| async move {
            let fetched = spawn_blocking(move || Ok(reader.fetch()?.map(|batches| (batches, reader)))).await;
            fetched.map_err(|cause| DataFusionError::ExecutionJoin(Box::new(cause)))?.map_err(to_datafusion)
        });
        let batches = fetches.map_ok(|batches| stream::iter(batches.into_iter().map(Ok))).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }

    /// Returns the next rows, or `None` at the end. Blocks.
    fn fetch(&mut self) -> Result<Option<Vec<RecordBatch>>> {
        self.statement.check_cancel()?;
        let (scan, snapshot) = (&self.exec.scan, &self.snapshot);
        let layout = self.statement.layout(&scan.table);
        let order = IndexScan::choose(&layout, &self.exec.wanted, None, &[])?.filter(IndexScan::is_sorted);
        let order = order.ok_or_else(|| Error::internal("the index of a merge join is gone"))?;
        let mut rows = snapshot.next_in_order(&order, &mut self.position, self.fetch_rows)?;
        let (looked_at, mut row_bytes) = (rows.len(), ENTRY_BYTES);
        if looked_at == 0 {
            return Ok(None);
        }
        let locators = |rows: &[(RowId, Locator)]| rows.iter().map(|(_, at)| *at).collect::<Vec<_>>();
        if let Some(filter) = &self.filter {
            let inputs = snapshot.fetch(&layout, &locators(&rows), filter.columns())?;
            row_bytes += batch_bytes(&inputs) / looked_at;
            let (passes, mut places) = (filter.evaluate(&inputs)?, 0..);
            rows.retain(|_| places.next().is_some_and(|at| passes.is_valid(at) && passes.value(at)));
        }
        let fetched = snapshot.fetch(&layout, &locators(&rows), &scan.stored_columns())?;
        self.memory.try_resize(batch_bytes(&fetched)).map_err(from_datafusion)?;
        row_bytes += batch_bytes(&fetched) / rows.len().max(1);
        // The fetches grow gradually, so that the first rows arrive quickly.
        self.fetch_rows = (self.fetch_bytes / row_bytes).clamp(1, looked_at * 8);
        let row_ids: Vec<RowId> = rows.iter().map(|(id, _)| *id).collect();
        let batch = RecordBatch::try_new(scan.schema(), scan.output_columns(&fetched, self.shard, &row_ids))?;
        // The join would account a slice at the size of its whole arrays, so the pieces are copies.
        let piece = |start: usize| {
            let places: UInt32Array =
                (start as u32..rows.len().min(start + self.batch_rows) as u32).collect();
            quiver_storage::take_batch(&batch, &places)
        };
        (0..rows.len()).step_by(self.batch_rows).map(piece).collect::<Result<_>>().map(Some)
    }
}

/// Whether an index orders values of this type as Arrow compares them, with keys that are never truncated.
pub(super) fn sorts_alike(ty: &DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, FixedSizeBinary, Timestamp};
    ty.is_signed_integer()
        || matches!(ty, Boolean | Date32 | Decimal128(..) | FixedSizeBinary(_) | Timestamp(..))
}

impl DisplayAs for OrderedScanExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.scan.clone().with_layout(None).fmt_as(style, f)?;
        let index = self.scan.table.indexes.iter().find(|index| index.id == self.index);
        index.map_or(Ok(()), |index| write!(f, ", in order of={}", index.name))
    }
}

impl ExecutionPlan for OrderedScanExec {
    fn name(&self) -> &str {
        "OrderedScanExec"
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
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        if children.is_empty() { Ok(self) } else { internal_err!("OrderedScanExec has no children") }
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        self.scan.apply_expressions(f)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let statement = running_statement(&task)?;
        let shards = self.shards(statement.as_ref()).map_err(to_datafusion)?;
        if shards.is_empty() {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        let reservation = || MemoryConsumer::new("OrderedScan").register(task.memory_pool());
        let fetch_bytes = match task.memory_pool().memory_limit() {
            MemoryLimit::Finite(limit) => FETCH_BYTES_MAX.min(limit / FETCH_SHARE),
            _ => FETCH_BYTES_MAX,
        } / shards.len();
        let batch_rows = task.session_config().batch_size();
        let reader = |(exec, filter, shard, snapshot): OrderedShard| ShardReader {
            exec,
            statement: statement.clone(),
            shard,
            snapshot,
            filter,
            position: IndexPosition::default(),
            fetch_rows: FIRST_ROWS,
            fetch_bytes,
            batch_rows,
            memory: reservation(),
        };
        let readers = shards.into_iter().map(reader);
        StreamingMergeBuilder::new()
            .with_streams(readers.map(ShardReader::into_stream).collect())
            .with_schema(self.schema())
            .with_expressions(&self.ordering)
            .with_metrics(BaselineMetrics::new(&self.metrics, partition))
            .with_batch_size(batch_rows)
            .with_reservation(reservation())
            .build()
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> DfResult<Arc<Statistics>> {
        self.scan.statistics_from_inputs(&[], &StatisticsArgs::new())
    }
}
