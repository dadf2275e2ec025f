//! Computes window functions that need a whole partition, such as `count(*) OVER ()`. DataFusion's operator holds its entire input
//! outside of the memory limit. This one holds one partition at a time, and of that only the columns that the functions read. The rows
//! themselves wait in a [`RowStore`].

use super::window_inputs::{Runs, WindowInputs};
use crate::context::{row_store, running_statement};
use crate::memory::budget_of;
use crate::plan_nodes::{Expression, Plan, SPILLING_WINDOW};
use arrow::array::{Array, ArrayRef};
use arrow::compute::{concat, concat_batches};
use arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::metrics::{
    BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput, SpillMetrics,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::WindowAggExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::{Reservation, RowStore, array_bytes, batch_bytes};
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;

const WHAT: &str = "a partition of a window";

/// The operator.
#[derive(Clone, Debug)]
pub(super) struct SpillingWindowExec {
    /// The operator that it stands in for.
    window: Plan,
    functions: Arc<[Arc<dyn WindowExpr>]>,
    metrics: ExecutionPlanMetricsSet,
}

impl SpillingWindowExec {
    /// Other operators stay as they are.
    pub(super) fn over(window: Plan) -> Plan {
        let Some(whole) = window.downcast_ref::<WindowAggExec>() else { return window };
        let functions = whole.window_expr().into();
        Arc::new(SpillingWindowExec { window, functions, metrics: ExecutionPlanMetricsSet::new() })
    }
}

/// The rows whose results are not known yet.
struct Waiting {
    rows: RowStore,
    /// What the functions read of them.
    inputs: Vec<RecordBatch>,
    count: usize,
    /// The positions at which partitions end.
    ends: Vec<usize>,
    memory: Reservation,
}

impl Waiting {
    fn new(task: &TaskContext) -> Waiting {
        let memory = budget_of(task.memory_pool()).empty();
        Waiting { rows: row_store(task, WHAT), inputs: Vec::new(), count: 0, ends: Vec::new(), memory }
    }

    fn push(&mut self, rows: RecordBatch, inputs: RecordBatch) -> Result<()> {
        if rows.num_rows() > 0 {
            self.count += rows.num_rows();
            self.reserve(batch_bytes(&inputs))?;
            self.inputs.push(inputs);
            self.rows.push(rows).map_err(to_datafusion)?;
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        self.memory.try_grow(WHAT, bytes).map_err(to_datafusion)
    }

    /// The result of each function for all rows, which must end with a partition.
    fn results(&mut self, functions: &[Arc<dyn WindowExpr>]) -> Result<Vec<ArrayRef>> {
        let (pieces, input_bytes) = (std::mem::take(&mut self.inputs), self.memory.bytes());
        self.reserve(input_bytes)?;
        let inputs = concat_batches(pieces[0].schema_ref(), &pieces)?;
        drop(pieces);
        self.memory.shrink(input_bytes);
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        let ranges = starts.zip(self.ends.iter().copied().chain([self.count]));
        let ranges: Vec<_> = ranges.filter(|(start, end)| start < end).collect();
        let longest = ranges.iter().map(|(start, end)| end - start).max().unwrap_or(0);
        let mut results = Vec::with_capacity(functions.len());
        for function in functions {
            let scratch_bytes =
                if goes_row_by_row(function)? { longest * size_of::<ScalarValue>() } else { 0 };
            self.reserve(scratch_bytes)?;
            let parts =
                ranges.iter().map(|(start, end)| function.evaluate(&inputs.slice(*start, end - start)));
            let parts = parts.collect::<Result<Vec<_>>>()?;
            let result = concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?;
            self.memory.shrink(scratch_bytes);
            self.reserve(array_bytes(&result))?;
            results.push(result);
        }
        self.memory.shrink(input_bytes);
        Ok(results)
    }
}

/// Whether DataFusion collects the results of a function as single values before it makes an array of them.
fn goes_row_by_row(function: &Arc<dyn WindowExpr>) -> Result<bool> {
    let frame = function.get_window_frame();
    Ok(match function.as_any().downcast_ref::<StandardWindowExpr>() {
        Some(standard) => standard.get_standard_func_expr().create_evaluator()?.uses_window_frame(),
        None => !(frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded()),
    })
}

/// One task of an execution. Its input is sorted by the partition keys.
struct Execution {
    exec: SpillingWindowExec,
    task: Arc<TaskContext>,
    input: SendableRecordBatchStream,
    inputs: WindowInputs,
    partitions: Runs,
    waiting: Waiting,
    spills: SpillMetrics,
}

type Batches = BoxStream<'static, Result<RecordBatch>>;

impl Execution {
    /// Reads until a partition is complete, and returns the rows of all that are.
    async fn next(execution: Option<Execution>) -> Result<Option<(Batches, Option<Execution>)>> {
        let Some(mut this) = execution else { return Ok(None) };
        let statement = running_statement(&this.task)?;
        while let Some(rows) = this.input.try_next().await? {
            statement.check_cancel().map_err(to_datafusion)?;
            let count = rows.num_rows();
            if count == 0 {
                continue;
            }
            let keys = this.exec.functions[0].partition_by().iter();
            let keys = keys.map(|key| key.evaluate(&rows)?.into_array(count)).collect::<Result<Vec<_>>>()?;
            let (starts, inputs) = (this.partitions.starts(&keys)?, this.inputs.of(&rows)?);
            let Some(&last) = starts.last() else {
                this.waiting.push(rows, inputs)?;
                continue;
            };
            let before = this.waiting.count;
            this.waiting.ends.extend(starts.iter().map(|start| before + start));
            this.waiting.push(rows.slice(0, last), inputs.slice(0, last))?;
            let complete = this.complete()?;
            this.waiting.push(rows.slice(last, count - last), inputs.slice(last, count - last))?;
            return Ok(Some((complete, Some(this))));
        }
        Ok(Some((this.complete()?, None)))
    }

    /// Takes the waiting rows, and returns them with their results.
    fn complete(&mut self) -> Result<Batches> {
        let mut waiting = std::mem::replace(&mut self.waiting, Waiting::new(&self.task));
        if waiting.count == 0 {
            return Ok(stream::empty().boxed());
        }
        if waiting.rows.has_spilled() {
            self.spills.spill_file_count.add(1);
            self.spills.spilled_bytes.add(waiting.rows.bytes());
            self.spills.spilled_rows.add(waiting.count);
        }
        let results = waiting.results(&self.exec.functions)?;
        let (Waiting { rows, memory, .. }, schema, mut start) = (waiting, self.exec.schema(), 0);
        let joined = rows.into_batches().map(move |rows| {
            let (rows, _reserved) = (rows.map_err(to_datafusion)?, &memory);
            let own = results.iter().map(|result| result.slice(start, rows.num_rows()));
            let columns = rows.columns().iter().cloned().chain(own).collect();
            start += rows.num_rows();
            Ok(RecordBatch::try_new(schema.clone(), columns)?)
        });
        Ok(stream::iter(joined).boxed())
    }
}

impl DisplayAs for SpillingWindowExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |it: &Arc<dyn WindowExpr>| format!("{}, frame: {}", it.name(), it.get_window_frame());
        let functions: Vec<String> = self.functions.iter().map(describe).collect();
        write!(f, "{}: wdw=[{}]", self.window.name(), functions.join(", "))
    }
}

impl ExecutionPlan for SpillingWindowExec {
    fn name(&self) -> &str {
        SPILLING_WINDOW
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.window.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.window.children()
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        replace_children_if_necessary(self.window.clone(), children).map(SpillingWindowExec::over)
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.window.apply_expressions(f)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.children()[0].execute(partition, task.clone())?;
        let execution = Execution {
            exec: self.clone(),
            inputs: WindowInputs::new(&self.functions, &input.schema()),
            partitions: Runs::default(),
            waiting: Waiting::new(&task),
            spills: SpillMetrics::new(&self.metrics, partition),
            input,
            task,
        };
        let measured = BaselineMetrics::new(&self.metrics, partition);
        let rows = stream::try_unfold(Some(execution), Execution::next).try_flatten();
        let rows = rows.map_ok(move |rows| rows.record_output(&measured));
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
