//! The search operator, with its output expressions and its plan properties.

use super::cpu_time::{Moment, Pace};
use super::index_choice::needs_custom_plan;
use super::metrics::SearchMetrics;
use super::output::Outputs;
use super::pattern::{repeats_volatile, under_order};
use super::ranking::Ranking;
use super::run::{Execution, Remaining, Search};
use super::sequence::Resumption;
use super::shards::score_column;
use super::sort_keys::SortKeys;
use super::unused_indexes::{unsuitable_indexes, unused};
use super::vectors::VectorRanking;
use crate::QueryContext;
use crate::SearchSettings;
use crate::context::{BATCH_ROWS, Statement, running_statement};
use crate::expressions::columns::{Output, outputs_of, same, substitute};
use crate::operators::rounds::{Round, candidates_for};
use crate::scan::CollectionScanExec;
use crate::scan::partitions::{PrunedNames, Selected};
use arrow::datatypes::{Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Statistics, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::utils::split_conjunction;
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, PhysicalExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::metrics::{MetricsSet, RecordOutput};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use quiver_storage::TableLayout;
use quiver_types::to_datafusion;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The k nearest rows that pass a filter, nearest first.
#[derive(Clone, Debug)]
pub(crate) struct SearchExec {
    search: Search,
    outputs: Outputs,
    /// The settings at planning time, for EXPLAIN only.
    settings: Option<SearchSettings>,
    properties: Arc<PlanProperties>,
    metrics: SearchMetrics,
    layout: Option<Arc<TableLayout>>,
    pace: Pace,
    /// The statement whose catalog EXPLAIN uses to show partitions.
    planned_by: Option<Weak<dyn Statement>>,
}

impl SearchExec {
    /// `outputs` are expressions over the table that `scan` reads, and produce the columns of `schema`.
    pub(super) fn new(
        search: Search,
        outputs: Vec<Output>,
        schema: SchemaRef,
        scan: &CollectionScanExec,
    ) -> Result<SearchExec> {
        let properties = properties(EquivalenceProperties::new(schema));
        let outputs = search.outputs(outputs)?;
        let (settings, layout, (metrics, pace)) = (scan.settings, scan.layout.clone(), Default::default());
        Ok(SearchExec {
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

    /// A copy of the search that declares this output order, so that it can replace a sort.
    pub(super) fn in_order(&self, order: LexOrdering) -> SearchExec {
        let properties = properties(EquivalenceProperties::new_with_orderings(self.schema(), [order]));
        SearchExec { properties, ..self.clone() }
    }

    /// A copy of the search that may leave out the ties which a top-k sort by `order` would drop.
    pub(super) fn for_sort(&self, order: &LexOrdering) -> Result<SearchExec> {
        let outputs = self.outputs.over_table(&self.search.source.row_schema)?;
        let keys = order.iter().map(|key| Ok((substitute(key.expr.clone(), &outputs)?, String::new())));
        let (keys, mut other) = (keys.collect::<Result<Vec<Output>>>()?, self.clone());
        // The sort computes the keys again, and only for the rows within a bound.
        if self.search.within.is_none() && !keys.iter().any(|(key, _)| is_volatile(key)) {
            let options = order.iter().map(|key| key.options).collect();
            other.search.sort_keys = Some(SortKeys { values: self.search.outputs(keys)?, options });
        }
        Ok(other)
    }

    /// The search with a distance over its outputs in the place of one of them. Returns `None` unless it is the distance that the
    /// search computes anyway.
    pub(super) fn with_distance_at(
        &self,
        at: usize,
        distance: &Arc<dyn PhysicalExpr>,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let (source, schema) = (&self.search.source, self.schema());
        let (mut outputs, score) =
            (self.outputs.over_table(&source.row_schema)?, score_column(&source.table_schema));
        let computed = self.search.ranking.with_score(substitute(distance.clone(), &outputs)?, &score)?;
        if !same(&computed, &score) || self.properties.output_ordering().is_some() {
            return Ok(None);
        }
        let mut fields = schema.fields().to_vec();
        fields[at] =
            Arc::new(distance.return_field(&schema)?.as_ref().clone().with_name(schema.field(at).name()));
        outputs[at].0 = score;
        let schema = Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()));
        let (outputs, properties) =
            (self.search.outputs(outputs)?, properties(EquivalenceProperties::new(schema)));
        Ok(Some(Arc::new(SearchExec { outputs, properties, ..self.clone() })))
    }

    /// The table's storage layout at planning time.
    fn layout(&self) -> Option<&TableLayout> {
        self.layout.as_deref()
    }

    pub(super) fn has_index(&self) -> bool {
        self.search.ranking.has_index()
    }

    /// Whether an output column follows the distance or score that the search computes.
    pub(super) fn returns_ranking_at(&self, at: usize) -> bool {
        let source = &self.search.source;
        let outputs = self.outputs.over_table(&source.row_schema);
        outputs.is_ok_and(|it| same(under_order(&it[at].0, false).0, &score_column(&source.table_schema)))
    }

    pub(super) fn is_fusion(&self) -> bool {
        matches!(self.search.ranking, Ranking::Fusion(_))
    }

    /// Whether it may miss a partial index if it is planned without the values of its parameters.
    pub(crate) fn needs_values_for_indexes(&self) -> bool {
        let filters = self.search.predicate.iter().flat_map(|predicate| split_conjunction(predicate.expr()));
        let filters: Vec<_> = filters.cloned().collect();
        self.search.has_partial_text_index()
            || self.layout().is_some_and(|it| needs_custom_plan(&self.search.source.table, it, &filters))
    }

    /// The search for the candidates of a first round, and the state that it shares with the later rounds.
    pub(super) fn for_first_round(&self) -> (SearchExec, Arc<Resumption>) {
        let Search { ranking, wanted, null_predicate, .. } = &self.search;
        // Other rankings, and NULLs that come first, are not part of a sequence.
        let is_incremental = matches!(ranking, Ranking::Vectors(_)) && null_predicate.is_none();
        let (candidates, resumption) =
            (candidates_for(wanted.page, 1, 1), Arc::new(Resumption::new(is_incremental)));
        let mut first = SearchExec { pace: Pace::default(), ..self.with_k(candidates) };
        (first.search.wanted.first_stage, first.search.resumption) = (candidates, Some(resumption.clone()));
        (first, resumption)
    }

    /// The search for the candidates of a later round; `None` unless this is the search of a first round.
    pub(super) fn for_round(&self, round: Round) -> Option<SearchExec> {
        self.is_for_rounds().then(|| self.with_k(round.candidates))
    }

    fn is_for_rounds(&self) -> bool {
        self.search.resumption.is_some()
    }

    /// Explains why the search compares every row, if it does.
    pub(super) fn why_exact(&self) -> Option<String> {
        let Ranking::Vectors(vectors) = &self.search.ranking else { return None };
        let table = &self.search.source.table;
        match vectors.index {
            Some(_) if self.settings.is_some_and(|it| !it.use_index) => {
                Some(unused(table, "enable_indexscan is off"))
            }
            None if !table.is_partitioned() => unsuitable_indexes(table, vectors.metric),
            _ => None,
        }
    }

    fn with_k(&self, k: usize) -> SearchExec {
        let mut other = SearchExec { metrics: SearchMetrics::default(), ..self.clone() };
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
        if !self.pace.is_quick() || self.search.wanted.is_on_demand {
            return Ok(None);
        }
        let (began, among) = (Moment::now(), self.search.members.as_ref());
        let among = match among {
            None => None,
            Some(_) if !self.search.is_local(statement).map_err(to_datafusion)? => return Ok(None),
            Some((members, _)) => {
                let Some(batches) = run(&members.plan)? else { return Ok(None) };
                let reserved = MemoryConsumer::new("VectorTopK members").register(memory);
                let values = batches.iter().map(|batch| members.values(batch, &reserved));
                Some((self.search.clone().among(&values.collect::<Result<Vec<_>>>()?)?, reserved))
            }
        };
        let search = among.as_ref().map_or(&self.search, |(search, _)| search);
        let groups = &search.groups(statement).map_err(to_datafusion)?;
        if !search.are_local(groups, statement) {
            return Ok(None);
        }
        let memory = &MemoryConsumer::new("VectorTopK").register(memory);
        let execution =
            Execution { search, statement, groups, metrics: None, outputs: &self.outputs, memory };
        let (rows, remaining) = self.output(execution.rows(), began)?;
        Ok(remaining.is_none().then(|| vec![rows]))
    }

    /// The output for fetched rows, and the hits that follow them.
    fn output(
        &self,
        found: quiver_base::Result<(RecordBatch, Option<Remaining>)>,
        began: Moment,
    ) -> Result<(RecordBatch, Option<Remaining>)> {
        let (rows, remaining) = found.map_err(to_datafusion)?;
        let rows = self.outputs.evaluate(&rows, &self.schema())?;
        self.pace.note(if remaining.is_some() { Duration::MAX } else { began.elapsed() });
        Ok((rows, remaining))
    }

    /// Runs the subquery, if there is one, and then the search. A search that may take long gets a blocking thread.
    async fn batches(self, task: Arc<TaskContext>) -> Result<impl Stream<Item = Result<RecordBatch>>> {
        let (statement, baseline) = (running_statement(&task)?, self.metrics.baseline());
        let members_memory = MemoryConsumer::new("VectorTopK members").register(task.memory_pool());
        let mut values = Vec::new();
        if let Some((members, _)) = &self.search.members {
            let mut batches = crate::spill::execute(members.plan.clone(), task.clone())?;
            while let Some(batch) = batches.try_next().await? {
                values.push(members.values(&batch, &members_memory)?);
            }
        }
        let is_quick = self.pace.is_quick()
            && !self.search.wanted.is_on_demand
            && self.search.is_local(statement.as_ref()).map_err(to_datafusion)?;
        let (search, memory) = (self.search.clone().among(&values)?, members_memory.new_empty());
        // Finds the first rows, or those after the ones that have been returned.
        let find = Arc::new(move |earlier: Option<Remaining>| {
            let (began, _timer) = (Moment::now(), baseline.elapsed_compute().timer());
            let (search, statement, memory) = (&search, statement.as_ref(), &memory);
            let groups = &search.groups(statement).map_err(to_datafusion)?;
            let (metrics, outputs) = (Some(&self.metrics), &self.outputs);
            let execution = Execution { search, statement, groups, metrics, outputs, memory };
            let found = earlier.map_or_else(|| execution.rows(), |earlier| execution.next_rows(earlier));
            let (rows, remaining) = self.output(found, began)?;
            Ok((rows.record_output(&baseline), remaining))
        });
        let first = find.clone();
        let (rows, remaining) = if is_quick { first(None)? } else { blocking(move || first(None)).await? };
        let starts = (0..rows.num_rows()).step_by(BATCH_ROWS);
        let first =
            stream::iter(starts.map(move |at| Ok(rows.slice(at, BATCH_ROWS.min(rows.num_rows() - at)))));
        let rest = stream::try_unfold(remaining, move |remaining| {
            let find = find.clone();
            async move {
                match remaining {
                    Some(remaining) => blocking(move || find(Some(remaining)).map(Some)).await,
                    None => Ok(None),
                }
            }
        });
        Ok(first.chain(rest))
    }
}

impl Search {
    /// The plan of output expressions over the table's columns.
    fn outputs(&self, outputs: Vec<Output>) -> Result<Outputs> {
        let score = score_column(&self.source.table_schema);
        let outputs =
            outputs.into_iter().map(|(expr, name)| Ok((self.ranking.with_score(expr, &score)?, name)));
        let within = self.within.clone().map(|within| self.ranking.with_score(within, &score)).transpose()?;
        Outputs::new(outputs.collect::<Result<_>>()?, within, &self.source.row_schema)
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = SpawnedTask::spawn_blocking(work).join_unwind().await;
    done.map_err(|cause| DataFusionError::ExecutionJoin(Box::new(cause)))?
}

pub(super) fn properties(equivalences: EquivalenceProperties) -> Arc<PlanProperties> {
    let partitioning = Partitioning::UnknownPartitioning(1);
    let properties =
        PlanProperties::new(equivalences, partitioning, EmissionType::Final, Boundedness::Bounded);
    Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative))
}

impl SearchExec {
    /// The table, and the partitions that EXPLAIN shows if it has any.
    pub(crate) fn pruned(&self) -> (&quiver_catalog::Table, Option<PrunedNames>) {
        let (statement, table) =
            (self.planned_by.as_ref().and_then(Weak::upgrade), &self.search.source.table);
        (table, statement.and_then(|it| PrunedNames::of(it.as_ref(), table, self.search.predicate.as_ref())))
    }
}

impl DisplayAs for SearchExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let search = &self.search;
        write!(f, "{}: {} ", self.name().trim_end_matches("Exec"), search.source.table.name)?;
        let statement = self.planned_by.as_ref().and_then(Weak::upgrade);
        let (_, pruned) = self.pruned();
        let has_own_indexes = |vectors: &VectorRanking| {
            let has_index = |partition: &Selected| {
                let index = |it| vectors.index_of(it, &search.source, &partition.table);
                statement.as_deref().is_some_and(|it| matches!(index(it), Ok(Some(_))))
            };
            pruned.iter().filter_map(|it| it.selected.as_ref()).flatten().any(has_index)
        };
        search.ranking.describe(f, self.settings, &has_own_indexes)?;
        pruned.iter().try_for_each(|pruned| write!(f, "{pruned}"))?;
        search.wanted.limit().iter().try_for_each(|k| write!(f, ", k={k}"))?;
        write!(f, "{}", if search.wanted.is_on_demand { ", on demand" } else { "" })?;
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

impl ExecutionPlan for SearchExec {
    fn name(&self) -> &str {
        self.search.ranking.operator()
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
            _ => internal_err!("SearchExec has a child for each subquery"),
        }
    }

    /// Returns a copy with fresh metrics, because the same plan may run again.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(SearchExec { metrics: SearchMetrics::default(), ..self.as_ref().clone() }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        let filter = self.search.predicate.iter().map(|predicate| predicate.expr());
        let key = self.search.members.iter().flat_map(|(members, waiting)| [&members.key, waiting]);
        let sorted_by = self.search.sort_keys.iter().flat_map(|keys| keys.values.exprs());
        let values = self.outputs.exprs().chain(sorted_by);
        for expr in self.search.ranking.arguments().into_iter().chain(filter).chain(key).chain(values) {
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
        let wanted = self.search.wanted;
        // An unknown number would have the rows spread over partitions, which read ahead of the demand.
        statistics.num_rows = wanted
            .limit()
            .or(wanted.is_on_demand.then_some(wanted.page.min(BATCH_ROWS)))
            .map_or(Precision::Absent, Precision::Inexact);
        Ok(Arc::new(statistics))
    }

    fn fetch(&self) -> Option<usize> {
        self.search.wanted.limit().filter(|_| !self.search.wanted.ties && !self.is_for_rounds())
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        Some(Arc::new(self.with_k(limit?.min(self.fetch()?))))
    }

    /// Absorbs a projection, so that the columns it drops are not fetched. This matters most for a vector that is only sorted by.
    fn try_swapping_with_projection(
        &self,
        projection: &ProjectionExec,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let below = self.outputs.over_table(&self.search.source.row_schema)?;
        let above = outputs_of(projection);
        if repeats_volatile(&above, &below)? {
            return Ok(None);
        }
        let outputs = above
            .into_iter()
            .map(|(expr, name)| Ok((substitute(expr, &below)?, name)))
            .collect::<Result<Vec<Output>>>()?;
        let outputs = self.search.outputs(outputs)?;
        let properties = properties(projection.properties().eq_properties.clone());
        let metrics = SearchMetrics::default();
        Ok(Some(Arc::new(SearchExec { outputs, properties, metrics, ..self.clone() })))
    }
}
