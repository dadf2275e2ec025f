//! WITH RECURSIVE. The recursive term reads the rows of the previous step until it produces no new ones. Every step runs the same
//! plan, and uses look-ups while the rows are few, so that the cost of a path through a tree depends only on its length.

mod kept_rows;

use crate::QueryContext;
use crate::context::running_statement;
use crate::index_plans::sort_bounds::with_sort_bounds;
use crate::inline::{Run, named, rows};
use crate::joins::index_join::OpenLoops;
use crate::operators::rounds::has_effects;
use crate::operators::work_table::{StepRows, WorkTableExec, coalesced};
use arrow::array::{ArrayRef, BooleanArray};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, FieldRef, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::config::ConfigOptions;
use datafusion::common::internal_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion::physical_plan::aggregates::order::GroupOrdering;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, reset_plan_states};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, InputDistributionRequirements, Partitioning,
    PlanProperties,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use kept_rows::KeptRows;
use quiver_base::{SqlType, batch_bytes};
use quiver_functions::equality_keys;
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// A recursion that exceeds these steps, bytes or time restarts as a stream, which accounts for its memory and stops at a LIMIT.
const AT_ONCE_STEPS_MAX: usize = 32;
const AT_ONCE_BYTES_MAX: usize = 1 << 20;
const AT_ONCE_TIME_MAX: Duration = Duration::from_millis(1);
/// After such a restart, this many runs of the plan begin as streams.
const STREAMED_RUNS: u32 = 64;
/// A stream returns the rows of up to this many steps together, as long as they stay within `TOGETHER_BYTES_MAX`.
const TOGETHER_STEPS_MAX: usize = 256;
const TOGETHER_BYTES_MAX: usize = 64 << 10;

/// Replaces DataFusion's operator with [`RecursionExec`]. It runs before joins are planned, because their plans depend on the
/// expected rows of a step.
#[derive(Debug)]
pub(crate) struct Recursions;

impl PhysicalOptimizerRule for Recursions {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.transform_up(|node| {
            let Some(query) = node.downcast_ref::<RecursiveQueryExec>() else {
                return Ok(Transformed::no(node));
            };
            Ok(Transformed::yes(Arc::new(RecursionExec::of(query)?) as Arc<dyn ExecutionPlan>))
        });
        Ok(changed?.data)
    }

    fn name(&self) -> &str {
        "recursions"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The operator that runs a recursive query.
#[derive(Clone, Debug)]
pub(crate) struct RecursionExec {
    query: String,
    /// Whether the query has UNION rather than UNION ALL.
    is_distinct: bool,
    /// Whether the query may have effects. Each step is then a stream, which runs once and only when its rows are read.
    has_effects: bool,
    first: Arc<dyn ExecutionPlan>,
    next: Arc<dyn ExecutionPlan>,
    rows: Arc<StepRows>,
    /// The number of further runs that will begin as streams.
    streamed_runs: Arc<AtomicU32>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl RecursionExec {
    fn of(query: &RecursiveQueryExec) -> Result<RecursionExec> {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(query.schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let rows = Arc::default();
        Ok(RecursionExec {
            query: query.name().to_owned(),
            is_distinct: query.is_distinct(),
            has_effects: query.children().into_iter().any(has_effects),
            first: query.static_term().clone(),
            next: reading(query.recursive_term().clone(), query.name(), &rows)?,
            rows,
            streamed_runs: Arc::default(),
            properties: Arc::new(properties),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// All rows of a short recursion whose steps are look-ups. An error is left to the stream, whose reader may stop before the step that fails.
    fn rows_inline(&self, run: &Run<'_>) -> Option<Vec<RecordBatch>> {
        if self.has_effects
            || self
                .streamed_runs
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |runs| runs.checked_sub(1))
                .is_ok()
        {
            return None;
        }
        let found = self.short_steps(&Run { loops: Some(&OpenLoops::default()), ..*run }).ok().flatten();
        self.rows.forget();
        if found.is_none() {
            self.streamed_runs.store(STREAMED_RUNS, Ordering::Relaxed);
        }
        found
    }

    fn short_steps(&self, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
        let mut seen = self.is_distinct.then(|| Seen::new(self.schema(), &(run.task)()));
        let (mut all, mut bytes, mut term, began) = (Vec::new(), 0, &self.first, Instant::now());
        for _ in 0..AT_ONCE_STEPS_MAX {
            let Some(found) = rows(term, run)? else { return Ok(None) };
            let mut new = Vec::with_capacity(found.len());
            for batch in found {
                let batch = match &mut seen {
                    Some(seen) => seen.new_rows(&batch)?,
                    None => batch,
                };
                if batch.num_rows() > 0 {
                    bytes += batch_bytes(&batch);
                    new.push(named(batch, self.schema())?);
                }
            }
            if new.is_empty() {
                return Ok(Some(all));
            }
            if bytes > AT_ONCE_BYTES_MAX || began.elapsed() > AT_ONCE_TIME_MAX {
                break;
            }
            all.extend_from_slice(&new);
            self.rows.set(new)?;
            term = &self.next;
        }
        Ok(None)
    }
}

/// All rows of a plan that an operator runs repeatedly, if the inline executor finds them.
pub(crate) fn rows_in_task(
    plan: &Arc<dyn ExecutionPlan>,
    task: &Arc<TaskContext>,
    loops: Option<&OpenLoops>,
) -> Result<Option<Vec<RecordBatch>>> {
    let Some(context) = task.session_config().get_extension::<QueryContext>() else { return Ok(None) };
    rows(
        plan,
        &Run {
            others: short_recursion,
            loops,
            context: &context,
            memory: task.memory_pool(),
            task: &|| task.clone(),
        },
    )
}

/// All rows of a plan that is a short recursion; see [`Run::others`].
pub(crate) fn short_recursion(plan: &Arc<dyn ExecutionPlan>, run: &Run<'_>) -> Option<Vec<RecordBatch>> {
    plan.downcast_ref::<RecursionExec>()?.rows_inline(run)
}

/// Makes all references of a term to its query read the same rows. An inner query of the same name has its own.
fn reading(
    term: Arc<dyn ExecutionPlan>,
    query: &str,
    rows: &Arc<StepRows>,
) -> Result<Arc<dyn ExecutionPlan>> {
    let mut of_others = Vec::new();
    let changed = term.transform_down(|node| {
        of_others.extend(node.downcast_ref::<RecursionExec>().map(|inner| inner.rows.clone()));
        let is_own = |table: &&WorkTableExec| {
            table.query == query && !of_others.iter().any(|it| Arc::ptr_eq(it, &table.rows))
        };
        let Some(mut table) = node.downcast_ref::<WorkTableExec>().filter(is_own).cloned() else {
            return Ok(Transformed::no(node));
        };
        table.rows = rows.clone();
        Ok(Transformed::yes(Arc::new(table) as Arc<dyn ExecutionPlan>))
    });
    Ok(changed?.data)
}

/// The state of a running recursive query.
struct Steps {
    exec: RecursionExec,
    task: Arc<TaskContext>,
    /// The rows of finished steps that have not been returned.
    ready: std::vec::IntoIter<RecordBatch>,
    /// The output of the current step.
    made: BoxStream<'static, Result<RecordBatch>>,
    /// How many steps run before their rows are returned. It doubles, so that a LIMIT wastes no more steps than it needs.
    steps_together: usize,
    loops: OpenLoops,
    kept: KeptRows,
    seen: Option<Seen>,
    metrics: BaselineMetrics,
}

impl Steps {
    async fn next(mut self) -> Result<Option<(RecordBatch, Steps)>> {
        loop {
            if let Some(batch) = self.ready.next() {
                return Ok(Some((batch, self)));
            } else if let Some(batch) = self.made.next().await {
                self.ready = Vec::from_iter(self.keep(batch?)?).into_iter();
            } else if self.kept.count == 0 {
                self.exec.rows.forget();
                return Ok(None);
            } else {
                self.ready = coalesced(self.run_steps()?)?.into_iter();
            }
        }
    }

    /// Keeps the new rows of a batch for the next step, and returns them.
    fn keep(&mut self, batch: RecordBatch) -> Result<Option<RecordBatch>> {
        let batch = match &mut self.seen {
            Some(seen) => seen.new_rows(&batch)?,
            None => batch,
        };
        if batch.num_rows() == 0 {
            return Ok(None);
        }
        self.metrics.record_output(batch.num_rows());
        self.kept.push(batch.clone(), &self.task)?;
        Ok(Some(batch))
    }

    /// Returns the rows of some small inline steps together, because each batch is costly to the operators above. A step that needs a
    /// stream, or that fails, is left in `made`: the reader may stop before it.
    fn run_steps(&mut self) -> Result<Vec<RecordBatch>> {
        running_statement(&self.task)?.check_cancel().map_err(to_datafusion)?;
        let (mut all, mut bytes, began, steps) = (Vec::new(), 0, Instant::now(), self.steps_together);
        self.steps_together = TOGETHER_STEPS_MAX.min(steps * 2);
        self.made = stream::empty().boxed();
        for _ in 0..steps {
            self.kept.pass_to(&self.exec.rows)?;
            let inline = || rows_in_task(&self.exec.next, &self.task, Some(&self.loops)).transpose();
            let Some(found) = (!self.exec.has_effects).then(inline).flatten() else {
                let (next, task) = (self.exec.next.clone(), self.task.clone());
                let rows =
                    async move { crate::spill::execute(with_sort_bounds(reset_plan_states(next)?)?, task) };
                self.made = stream::once(rows).try_flatten().boxed();
                break;
            };
            match found {
                Ok(found) => {
                    for batch in found {
                        bytes += batch_bytes(&batch);
                        all.extend(self.keep(batch)?);
                    }
                }
                Err(error) => self.made = stream::iter([Err(error)]).boxed(),
            }
            if self.kept.count == 0 || bytes > TOGETHER_BYTES_MAX || began.elapsed() > AT_ONCE_TIME_MAX {
                break;
            }
        }
        Ok(all)
    }
}

/// The rows seen so far, by which UNION removes duplicates.
struct Seen {
    schema: SchemaRef,
    /// It is made for the first rows, which show the types of their keys.
    values: Option<Box<dyn GroupValues>>,
    memory: MemoryReservation,
}

impl Seen {
    fn new(schema: SchemaRef, task: &TaskContext) -> Seen {
        let memory = MemoryConsumer::new("rows of a recursive query").register(task.memory_pool());
        Seen { values: None, schema, memory }
    }

    fn new_rows(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let key = |(column, field): (&ArrayRef, &FieldRef)| match SqlType::of_field(field) {
            Some(ty) => equality_keys(column, &ty).map_err(to_datafusion),
            None => Ok(column.clone()),
        };
        let keys = batch.columns().iter().zip(self.schema.fields()).map(key).collect::<Result<Vec<_>>>()?;
        let values = match &mut self.values {
            Some(values) => values,
            none => {
                let fields = keys.iter().map(|key| Field::new("key", key.data_type().clone(), true));
                let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
                none.insert(new_group_values(schema, &GroupOrdering::None)?)
            }
        };
        let (known, mut numbers) = (values.len(), Vec::with_capacity(batch.num_rows()));
        values.intern(&keys, &mut numbers)?;
        self.memory.try_resize(values.size())?;
        let mut seen = vec![false; values.len() - known];
        let mut is_new = |number: &usize| {
            number.checked_sub(known).is_some_and(|number| !std::mem::replace(&mut seen[number], true))
        };
        let new: Vec<bool> = numbers.iter().map(&mut is_new).collect();
        Ok(filter_record_batch(batch, &BooleanArray::from(new))?)
    }
}

impl DisplayAs for RecursionExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recursion: {}", self.query)?;
        if self.is_distinct { write!(f, ", distinct") } else { Ok(()) }
    }
}

impl ExecutionPlan for RecursionExec {
    fn name(&self) -> &str {
        "RecursionExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.first, &self.next]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false; 2]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false; 2]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let Ok([first, next]) = <[_; 2]>::try_from(children) else {
            return internal_err!("RecursionExec has two children");
        };
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(Arc::new(RecursionExec { first, next, metrics, ..self.as_ref().clone() }))
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let steps = Steps {
            ready: Vec::new().into_iter(),
            made: self.first.execute(partition, task.clone())?.boxed(),
            steps_together: 1,
            loops: OpenLoops::default(),
            kept: KeptRows::new(&task),
            seen: self.is_distinct.then(|| Seen::new(self.schema(), &task)),
            metrics: BaselineMetrics::new(&self.metrics, partition),
            exec: self.clone(),
            task,
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::try_unfold(steps, Steps::next))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
