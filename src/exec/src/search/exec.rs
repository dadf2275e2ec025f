//! The search operator, with its output expressions and its plan properties.

use super::cpu_time::{Moment, Pace};
use super::metrics::SearchMetrics;
use super::output::Outputs;
use super::run::Search;
use crate::QueryContext;
use crate::SearchSettings;
use crate::context::{BATCH_ROWS, Statement, running_statement};
use crate::expressions::columns::{Output, substitute};
use crate::operators::rounds::candidates_for;
use crate::scan::CollectionScanExec;
use crate::scan::partitions::{PrunedNames, Selected};
use crate::search::shards::Values;
use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::metrics::{MetricsSet, RecordOutput};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, execute_stream,
};
use futures::{Stream, TryStreamExt, stream};
use quiver_index::{Metric, VectorIndexKind};
use quiver_storage::TableLayout;
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::{Arc, Weak};

/// The k nearest rows that pass a filter, nearest first.
#[derive(Clone, Debug)]
pub(crate) struct VectorTopKExec {
    search: Search,
    outputs: Outputs,
    /// The settings at planning time, for EXPLAIN only.
    settings: Option<SearchSettings>,
    properties: Arc<PlanProperties>,
    metrics: SearchMetrics,
    layout: Option<Arc<TableLayout>>,
    pace: Pace,
    /// The statement by whose catalog EXPLAIN shows partitions.
    planned_by: Option<Weak<dyn Statement>>,
}

impl VectorTopKExec {
    /// `outputs` are over the columns of the table that `scan` reads, and make the columns of `schema`.
    pub(super) fn new(
        search: Search,
        outputs: Vec<Output>,
        schema: SchemaRef,
        scan: &CollectionScanExec,
    ) -> Result<VectorTopKExec> {
        let properties = properties(EquivalenceProperties::new(schema));
        let outputs = Outputs::new(outputs, search.within.clone(), &search.source.table_schema)?;
        let (settings, layout, (metrics, pace)) = (scan.settings, scan.layout.clone(), Default::default());
        Ok(VectorTopKExec {
            search,
            outputs,
            settings,
            properties,
            metrics,
            layout,
            pace,
            planned_by: scan.planning_statement(),
        })
    }

    /// The search in place of a sort in this order.
    pub(super) fn in_order(&self, order: LexOrdering) -> VectorTopKExec {
        let properties = properties(EquivalenceProperties::new_with_orderings(self.schema(), [order]));
        VectorTopKExec { properties, ..self.clone() }
    }

    /// The table at planning time, as storage wants it described.
    pub(crate) fn layout(&self) -> Option<&TableLayout> {
        self.layout.as_deref()
    }

    pub(super) fn has_index(&self) -> bool {
        self.search.source.index.is_some()
    }

    /// The search for the candidates of a first round.
    pub(super) fn for_first_round(&self) -> VectorTopKExec {
        VectorTopKExec { pace: Pace::default(), ..self.with_k(candidates_for(self.search.wanted.k, 1, 1)) }
    }

    /// The search for the candidates of a later round; `None` unless this is the search of a first round.
    pub(super) fn for_round(&self, candidates: usize) -> Option<VectorTopKExec> {
        self.is_for_rounds().then(|| self.with_k(candidates))
    }

    fn is_for_rounds(&self) -> bool {
        self.search.wanted.k > self.search.wanted.results
    }

    fn with_k(&self, k: usize) -> VectorTopKExec {
        let mut other = VectorTopKExec { metrics: SearchMetrics::default(), ..self.clone() };
        other.search.wanted.k = k;
        other
    }

    /// The rows of a search that is expected to be quick, without a stream or metrics. `None` if it may take longer.
    /// `run` gives the rows of its subquery.
    pub(crate) fn rows_inline(
        &self,
        statement: &QueryContext,
        memory: &Arc<dyn MemoryPool>,
        run: impl Fn(&Arc<dyn ExecutionPlan>) -> Result<Option<Vec<RecordBatch>>>,
    ) -> Result<Option<Vec<RecordBatch>>> {
        if !self.pace.is_quick() {
            return Ok(None);
        }
        let (began, fetched) = (Moment::now(), self.outputs.fetched());
        let rows = match &self.search.members {
            None => {
                let groups = self.search.groups(statement).map_err(to_datafusion)?;
                if !groups.iter().all(|group| group.is_local(statement)) {
                    return Ok(None);
                }
                self.search.rows_of(&groups, statement, memory, None, fetched)?
            }
            Some(_) if !self.search.is_local(statement).map_err(to_datafusion)? => return Ok(None),
            Some((members, _)) => {
                let Some(batches) = run(&members.plan)? else { return Ok(None) };
                let reserved = MemoryConsumer::new("VectorTopK members").register(memory);
                let values = batches.iter().map(|batch| members.values(batch, &reserved));
                let search = self.search.clone().among(&values.collect::<Result<Vec<_>>>()?)?;
                search.rows(statement, memory, None, fetched)?
            }
        };
        let rows = self.outputs.evaluate(&rows, &self.schema())?;
        self.pace.note(began.elapsed());
        Ok(Some(vec![rows]))
    }

    /// Runs the subquery, if there is one, and then the search. A search that may take long gets a blocking thread.
    async fn batches(self, task: Arc<TaskContext>) -> Result<impl Stream<Item = Result<RecordBatch>>> {
        let (statement, baseline) = (running_statement(&task)?, self.metrics.baseline());
        let memory = MemoryConsumer::new("VectorTopK members").register(task.memory_pool());
        let mut values = Vec::new();
        if let Some((members, _)) = &self.search.members {
            let mut batches = execute_stream(members.plan.clone(), task.clone())?;
            while let Some(batch) = batches.try_next().await? {
                values.push(members.values(&batch, &memory)?);
            }
        }
        let is_quick =
            self.pace.is_quick() && self.search.is_local(statement.as_ref()).map_err(to_datafusion)?;
        let find = move || -> Result<RecordBatch> {
            let (began, _timer) = (Moment::now(), baseline.elapsed_compute().timer());
            let (schema, search) = (self.schema(), self.search.among(&values)?);
            let rows = search.rows(
                statement.as_ref(),
                task.memory_pool(),
                Some(&self.metrics),
                self.outputs.fetched(),
            )?;
            let rows = self.outputs.evaluate(&rows, &schema)?.record_output(&baseline);
            self.pace.note(began.elapsed());
            Ok(rows)
        };
        let rows = match is_quick {
            true => find()?,
            false => {
                let found = SpawnedTask::spawn_blocking(find).join_unwind().await;
                found.map_err(|cause| DataFusionError::ExecutionJoin(Box::new(cause)))??
            }
        };
        let starts = (0..rows.num_rows()).step_by(BATCH_ROWS);
        Ok(stream::iter(starts.map(move |at| Ok(rows.slice(at, BATCH_ROWS.min(rows.num_rows() - at))))))
    }
}

pub(super) fn properties(equivalences: EquivalenceProperties) -> Arc<PlanProperties> {
    let partitioning = Partitioning::UnknownPartitioning(1);
    let properties =
        PlanProperties::new(equivalences, partitioning, EmissionType::Final, Boundedness::Bounded);
    Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative))
}

impl DisplayAs for VectorTopKExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let search = &self.search;
        write!(f, "VectorTopK: {} ", search.source.table.name)?;
        let statement = self.planned_by.as_ref().and_then(Weak::upgrade);
        let pruned = statement
            .as_deref()
            .and_then(|it| PrunedNames::of(it, &search.source.table, search.predicate.as_ref()));
        let has_index = |partition: &Selected| {
            statement
                .as_deref()
                .is_some_and(|it| matches!(search.source.index_of(it, &partition.table), Ok(Some(_))))
        };
        let has_own_indexes = pruned.iter().filter_map(|it| it.selected.as_ref()).flatten().any(has_index);
        match (&search.source.index, self.settings) {
            (None, Some(settings)) if settings.use_index && has_own_indexes => {
                write!(f, "indexes of partitions")?
            }
            (Some(_), Some(settings)) if !settings.use_index => write!(f, "exact")?,
            (Some(index), Some(settings)) => match index.kind {
                VectorIndexKind::Hnsw(_) => {
                    write!(f, "index={}, ef_search={}", index.name, settings.ef_search)?
                }
                VectorIndexKind::IvfFlat(_) => write!(f, "index={}, probes={}", index.name, settings.probes)?,
            },
            (Some(index), None) => write!(f, "index={}", index.name)?,
            (None, _) => write!(f, "exact")?,
        }
        match (search.source.values, search.source.metric) {
            // What zeros and ones are measured by in its place.
            (Values::Bit, Metric::L2) => write!(f, ", metric=hamming")?,
            (_, metric) => write!(f, ", metric={metric}")?,
        }
        pruned.iter().try_for_each(|pruned| write!(f, "{pruned}"))?;
        write!(f, ", k={}", search.wanted.k)?;
        write!(f, "{}", if search.wanted.ties { " with ties" } else { "" })?;
        write!(f, "{}", if search.null_predicate.is_some() { ", nulls first" } else { "" })?;
        if let Some(predicate) = &search.predicate {
            write!(f, ", filter={predicate}")?;
            let table = &search.source.table;
            let indexes = self.layout().map_or_else(Vec::new, |layout| predicate.indexes(table, layout));
            if !indexes.is_empty() {
                write!(f, ", rows by=[{}]", indexes.join(", "))?;
            }
        }
        if let Some((_, waiting)) = &search.members {
            write!(f, ", members=[{waiting}]")?;
        }
        if let Some(within) = &search.within {
            write!(f, ", within={within}")?;
        }
        write!(f, ", output=[{}]", self.outputs.names().collect::<Vec<_>>().join(", "))?;
        write!(f, "{}", self.metrics)
    }
}

impl ExecutionPlan for VectorTopKExec {
    fn name(&self) -> &str {
        "VectorTopKExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.search.members.iter().map(|(members, _)| &members.plan).collect()
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut other = self.as_ref().clone();
        match (&mut other.search.members, children.pop()) {
            (None, None) => Ok(self),
            (Some((members, _)), Some(plan)) if children.is_empty() => {
                members.plan = plan;
                Ok(Arc::new(other))
            }
            _ => internal_err!("VectorTopKExec has a child for each subquery"),
        }
    }

    /// With metrics of its own: the same plan may run again.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(VectorTopKExec { metrics: SearchMetrics::default(), ..self.as_ref().clone() }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        let filter = self.search.predicate.iter().map(|predicate| predicate.expr());
        let key = self.search.members.iter().flat_map(|(members, waiting)| [&members.key, waiting]);
        for expr in [&self.search.query].into_iter().chain(filter).chain(key).chain(self.outputs.exprs()) {
            if f(expr)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let rows = stream::once(self.clone().batches(task)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.set())
    }

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        _args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        statistics.num_rows = Precision::Inexact(self.search.wanted.k);
        Ok(Arc::new(statistics))
    }

    fn fetch(&self) -> Option<usize> {
        (!self.search.wanted.ties && !self.is_for_rounds()).then_some(self.search.wanted.k)
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        Some(Arc::new(self.with_k(limit?.min(self.fetch()?))))
    }

    /// Takes a projection in, so that columns it drops are not fetched: above all the vector, when it only served to sort.
    fn try_swapping_with_projection(
        &self,
        projection: &ProjectionExec,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let table_schema = &self.search.source.table_schema;
        let below = self.outputs.over_table(table_schema)?;
        let outputs = projection
            .expr()
            .iter()
            .map(|output| Ok((substitute(output.expr.clone(), &below)?, output.alias.clone())))
            .collect::<Result<Vec<Output>>>()?;
        let outputs = Outputs::new(outputs, self.search.within.clone(), table_schema)?;
        let properties = properties(projection.properties().eq_properties.clone());
        let metrics = SearchMetrics::default();
        Ok(Some(Arc::new(VectorTopKExec { outputs, properties, metrics, ..self.clone() })))
    }
}
