//! The scan operator, which reads a table or looks rows up by key. Reading blocks, so it runs on blocking threads and passes
//! batches through a bounded channel.

pub(crate) mod constant_widths;
pub(crate) mod filter;
mod in_order;
pub(crate) mod index_conditions;
pub(crate) mod indexed_expressions;
mod inline;
pub(crate) mod join_keys;
mod json_paths;
pub(crate) mod key_lookup;
mod near_at_start;
mod network_conditions;
mod ordered;
pub(crate) mod parameterized;
pub(crate) mod partitions;
mod range_conditions;
mod ranked;
mod read;
pub(crate) mod recorded_reads;
pub(crate) mod sample;
pub(crate) mod sort_bound;
mod stored_form;
pub(crate) mod table;
mod term_conditions;
pub(crate) mod value_widths;

use self::in_order::{FirstFound, Found};
pub(crate) use self::inline::FOUND_AT_ONCE_MAX;
pub(crate) use self::ordered::{ASCENDING, OrderedScanExec};
use crate::context::Statement;
use crate::expressions::columns::{Output, ScanColumn, substitute};
use crate::expressions::presence::with_presence;
use crate::scan::filter::{Predicate, indexed_column};
use crate::scan::key_lookup::KeyLookup;
use crate::scan::parameterized::ENTRY_COST;
use crate::scan::partitions::PrunedNames;
use crate::scan::ranked::Ranking;
use crate::scan::sample::Sampler;
use crate::scan::sort_bound::SortBound;
use crate::scan::table::{ROW_COLUMN, SHARD_COLUMN};
use crate::{MergeJoins, SearchSettings};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Statistics, internal_err};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::{collect_columns, conjunction};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::filter_pushdown::{
    ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation, PushedDown,
};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::statistics::StatisticsArgs;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use quiver_base::ColumnId;
use quiver_catalog::Table;
use quiver_storage::{FirstRows, LookupKind, Snapshot, TableLayout};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

/// Fewer rows than this are scanned by one task: handing them to more costs more than it saves.
pub(crate) const PARALLEL_SCAN_ROWS_MIN: u64 = 32_768;

/// Reads a collection through the statement's snapshots.
#[derive(Clone, Debug)]
pub(crate) struct CollectionScanExec {
    pub(crate) table: Arc<Table>,
    /// All columns of the table provider.
    pub(crate) table_schema: SchemaRef,
    pub(crate) table_columns: Arc<[ScanColumn]>,
    /// Output columns, by position in `table_schema`.
    pub(crate) projection: Arc<[usize]>,
    /// The positions in `table_schema` of the output columns that are replaced by their presence.
    pub(crate) null_tested: Vec<usize>,
    /// The filter, over `table_schema`.
    pub(crate) predicate: Option<Arc<Predicate>>,
    pub(crate) lookup: Option<Arc<KeyLookup>>,
    /// The names of the keys for which a join above supplies values, if an index can find them.
    pub(crate) join_keys: Option<Arc<str>>,
    /// The bound that a sort above has reached so far.
    pub(crate) sort_bound: Option<SortBound>,
    /// The rows that the operators above need, if not all.
    pub(crate) wanted: Option<Arc<FirstRows>>,
    /// The rows that the operators above need among those with a join partner, for a run in which the join has passed down its keys.
    wanted_partners: Option<Arc<FirstRows>>,
    /// The rows that the operators above need, if they are the first by a rank.
    ranking: Option<Arc<Ranking>>,
    /// The first rows in the order of an index, once a partition has searched for them.
    first: FirstFound,
    /// The rows that come first after an offset, in the copy of the scan that one execution runs.
    page: Option<Arc<Found>>,
    /// The number of runs that will skip the inline attempt, because an earlier run found too many rows.
    skips: Arc<AtomicU32>,
    /// A score of how slow the recent inline runs were.
    slowness: Arc<AtomicU32>,
    limit: Option<usize>,
    rows_estimate: Option<u64>,
    passing_estimate: Option<u64>,
    /// The positions in `table_schema` and the average sizes of the columns whose values were long at planning time.
    long_columns: Vec<(usize, usize)>,
    sampler: Option<Arc<Sampler>>,
    /// Search settings at planning time, which EXPLAIN shows.
    pub(crate) settings: Option<SearchSettings>,
    /// When the planning session wants merge joins.
    pub(crate) merge_joins: MergeJoins,
    /// The table's storage layout at planning time, which says what each index covers.
    pub(crate) layout: Option<Arc<TableLayout>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl CollectionScanExec {
    pub(crate) fn new(
        table: Arc<Table>,
        table_schema: SchemaRef,
        table_columns: Vec<ScanColumn>,
        projection: Vec<usize>,
        partitions: usize,
    ) -> Result<CollectionScanExec> {
        let schema = Arc::new(table_schema.project(&projection)?);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(partitions.max(1)),
            EmissionType::Incremental,
            Boundedness::Bounded,
        )
        .with_scheduling_type(SchedulingType::Cooperative);
        Ok(CollectionScanExec {
            table,
            table_schema,
            table_columns: table_columns.into(),
            projection: projection.into(),
            null_tested: Vec::new(),
            predicate: None,
            lookup: None,
            join_keys: None,
            sort_bound: None,
            wanted: None,
            wanted_partners: None,
            ranking: None,
            first: FirstFound::default(),
            page: None,
            skips: Arc::default(),
            slowness: Arc::default(),
            limit: None,
            rows_estimate: None,
            passing_estimate: None,
            long_columns: Vec::new(),
            sampler: None,
            settings: None,
            merge_joins: MergeJoins::default(),
            layout: None,
            properties: Arc::new(properties),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// Replaces the predicate. The new one may have conditions beyond the lookup keys, so the rows found are rechecked.
    pub(crate) fn with_predicate(mut self, predicate: Option<Arc<dyn PhysicalExpr>>) -> Result<Self> {
        self.lookup = self.lookup.map(|lookup| Arc::new(lookup.among_others()));
        self.predicate = match predicate {
            Some(expr) => Some(Predicate::new(expr, &self.table_schema, &self.table_columns)?),
            None => None,
        };
        Ok(self)
    }

    /// The scan with other output columns, by their positions in the table.
    pub(crate) fn with_columns(self, projection: Vec<usize>) -> Result<Self> {
        let (table, columns) = (self.table.clone(), self.table_columns.to_vec());
        let schema = with_presence(&self.table_schema, |at| self.null_tested.contains(&at));
        let CollectionScanExec { projection, properties, .. } =
            Self::new(table, schema, columns, projection, self.partitions())?;
        Ok(CollectionScanExec { projection, properties, ..self })
    }

    /// The scan with the shard and the id of each row as two further output columns.
    pub(crate) fn with_row_ids(mut self) -> Result<Self> {
        let (mut fields, mut columns) = (self.table_schema.fields().to_vec(), self.table_columns.to_vec());
        let mut projection = self.projection.to_vec();
        for (column, name) in [(ScanColumn::Shard, SHARD_COLUMN), (ScanColumn::Row, ROW_COLUMN)] {
            let at = columns.iter().position(|it| *it == column).unwrap_or(columns.len());
            if at == columns.len() {
                fields.push(Arc::new(Field::new(name, DataType::Int64, false)));
                columns.push(column);
            }
            projection.push(at);
        }
        self.table_schema = Arc::new(Schema::new_with_metadata(fields, self.table_schema.metadata().clone()));
        self.table_columns = columns.into();
        self.with_columns(projection)
    }

    /// The scan with the presence of some columns in their places. The columns are given by their positions in the table.
    pub(crate) fn with_null_tested(mut self, columns: Vec<usize>) -> Result<Self> {
        self.long_columns.retain(|(at, _)| !columns.contains(at));
        self.null_tested = columns;
        let projection = self.projection.to_vec();
        self.with_columns(projection)
    }

    /// The ids of the columns whose presence the scan returns.
    fn null_tested_ids(&self) -> Vec<ColumnId> {
        self.null_tested.iter().filter_map(|at| self.table_columns[*at].stored_id()).collect()
    }

    pub(crate) fn with_lookup(mut self, lookup: Option<KeyLookup>) -> Self {
        self.lookup = lookup.map(Arc::new);
        self
    }

    /// The scan with the bound of a sort above. Returns `None` if the scan reads few rows anyway, or cannot evaluate the
    /// bound. A computed sort key would be evaluated in the scan as well, which pays off only if it is indexed.
    pub(crate) fn with_sort_bound(&self, bound: SortBound) -> Option<Self> {
        if self.lookup.is_some() || self.join_keys.is_some() || self.limit.is_some() {
            return None;
        }
        let filter = self.over_table(bound.filter)?;
        let keys = filter.children();
        if !keys.iter().all(|key| key.is::<Column>() || self.is_indexed(key)) || has_parts(&keys) {
            return None;
        }
        let (sort_bound, first) = (Some(SortBound { filter, ..bound }), FirstFound::default());
        Some(CollectionScanExec { sort_bound, first, ..self.clone() })
    }

    /// Whether an expression over the table is indexed.
    pub(crate) fn is_indexed(&self, expr: &Arc<dyn PhysicalExpr>) -> bool {
        let ids = Predicate::ids(&self.table_columns);
        self.layout.as_ref().is_some_and(|layout| indexed_column(expr, layout, &ids).is_some())
    }

    /// Whether an index can find rows by the value of this expression alone. The expression is over the table's columns.
    pub(crate) fn leads_index(&self, expr: &Arc<dyn PhysicalExpr>) -> bool {
        let Some(layout) = &self.layout else { return false };
        let column = indexed_column(expr, layout, &Predicate::ids(&self.table_columns));
        layout.lookups.iter().any(|def| Some(def.column) == column && def.kind == LookupKind::Values)
    }

    pub(crate) fn with_limit(mut self, limit: Option<usize>) -> Self {
        self.limit = limit;
        self
    }

    pub(crate) fn with_settings(mut self, settings: Option<SearchSettings>) -> Self {
        self.settings = settings;
        self
    }

    pub(crate) fn with_merge_joins(mut self, merge_joins: MergeJoins) -> Self {
        self.merge_joins = merge_joins;
        self
    }

    pub(crate) fn with_layout(mut self, layout: Option<Arc<TableLayout>>) -> Self {
        self.layout = layout;
        self
    }

    /// Sets the estimates of the table's rows and of the rows that pass the predicate.
    pub(crate) fn with_rows_estimate(mut self, rows: Option<u64>, passing: Option<u64>) -> Self {
        (self.rows_estimate, self.passing_estimate) = (rows, passing);
        self
    }

    pub(crate) fn with_known_predicate(mut self, predicate: Option<Arc<Predicate>>) -> Self {
        self.predicate = predicate;
        self
    }
}

/// Whether one sort key is a subexpression of another. DataFusion would replace the inner key with its column, and then
/// no longer recognise the outer key.
fn has_parts(keys: &[&Arc<dyn PhysicalExpr>]) -> bool {
    let is_part = |key: &Arc<dyn PhysicalExpr>, of: &Arc<dyn PhysicalExpr>| {
        key != of && of.exists(|part| Ok(part == key)).unwrap_or(true)
    };
    keys.iter().any(|key| keys.iter().any(|of| is_part(key, of)))
}

impl CollectionScanExec {
    /// The partitions that EXPLAIN shows, if the table has any.
    pub(crate) fn pruned(&self) -> Option<PrunedNames> {
        PrunedNames::of(self.planning_statement()?.upgrade()?.as_ref(), &self.table, self.predicate.as_ref())
    }
}

impl DisplayAs for CollectionScanExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schema = self.schema();
        let columns: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(f, "CollectionScan: {} columns=[{}]", self.table.name, columns.join(", "))?;
        for at in &self.null_tested {
            write!(f, ", only NULLs of={}", self.table_schema.field(*at).name())?;
        }
        self.pruned().iter().try_for_each(|pruned| write!(f, "{pruned}"))?;
        if let Some(lookup) = &self.lookup {
            write!(f, ", key lookup={} ({} keys)", lookup.name, lookup.rows())?;
        }
        let named = |(id, backwards)| Some((self.table.indexes.iter().find(|it| it.id == id)?, backwards));
        let in_order = self.order_index().and_then(named);
        if let Some(predicate) = &self.predicate {
            write!(f, ", filter={predicate}")?;
            let layout = self.layout.as_deref();
            let indexes = layout.map_or_else(Vec::new, |layout| predicate.indexes(&self.table, layout));
            if self.lookup.is_none() && in_order.is_none() && !indexes.is_empty() {
                write!(f, ", rows by=[{}]", indexes.join(", "))?;
            }
        }
        if let Some(keys) = &self.join_keys {
            write!(f, ", join keys={keys}")?;
        }
        match in_order {
            Some((index, backwards)) => {
                write!(f, ", in order of={}{}", index.name, if backwards { " backward" } else { "" })?
            }
            None if self.sort_bound.is_some() => write!(f, ", bounded by the sort")?,
            None => {}
        }
        if let Some(index) =
            self.ranking_index().and_then(|id| self.table.indexes.iter().find(|it| it.id == id))
        {
            write!(f, ", ranked by={}", index.name)?;
        }
        if let Some(limit) = self.limit {
            write!(f, ", limit={limit}")?;
        }
        Ok(())
    }
}

impl ExecutionPlan for CollectionScanExec {
    fn name(&self) -> &str {
        "CollectionScanExec"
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
        if children.is_empty() { Ok(self) } else { internal_err!("CollectionScanExec has no children") }
    }

    /// Returns a copy with fresh state and metrics, because the same plan may run again.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        let (sort_bound, first) = (None, FirstFound::default());
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(Arc::new(CollectionScanExec { sort_bound, first, metrics, ..self.as_ref().clone() }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.predicate.as_ref().map_or(Ok(TreeNodeRecursion::Continue), |predicate| f(predicate.expr()))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        read::start(self, partition, &context, &self.metrics)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    /// The statistics are never exact, because a plan may outlive the snapshot under which it was made.
    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        let rows = match (&self.lookup, self.rows_estimate) {
            (Some(lookup), _) => Some(lookup.rows()),
            (None, Some(rows)) => {
                let share = self.sampler.as_ref().and_then(|sampler| *sampler.passing_share.get()?);
                let passing = match (&self.predicate, share, self.passing_estimate) {
                    (None, ..) => rows,
                    (_, Some(share), _) => (rows as f64 * share).ceil() as u64,
                    (.., Some(passing)) => passing.max(1),
                    (.., None) => rows.div_ceil(sample::UNKNOWN_FILTER_SHARE),
                };
                Some(passing.div_ceil(if args.partition().is_some() { self.partitions() as u64 } else { 1 })
                    as usize)
            }
            (None, None) => None,
        };
        let first = self.wanted.as_ref().filter(|_| self.order_index().is_some());
        let first = first.map_or(usize::MAX, |wanted| wanted.rows.saturating_mul(wanted.groups));
        if let Some(rows) = rows {
            statistics.num_rows = Precision::Inexact(rows.min(first).min(self.limit.unwrap_or(usize::MAX)));
        }
        Ok(Arc::new(statistics))
    }

    /// Accepts filters that were unknown when the scan was planned, such as those on a scalar subquery's value.
    fn handle_child_pushdown_result(
        &self,
        phase: FilterPushdownPhase,
        pushed: ChildPushdownResult,
        _config: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        let filters: Vec<_> =
            pushed.parent_filters.iter().map(|pushed| self.over_table(pushed.filter.clone())).collect();
        let takes = phase == FilterPushdownPhase::Pre && self.limit.is_none() && !filters.is_empty();
        if !takes || filters.iter().any(|filter| filter.is_none()) {
            let places = pushed.parent_filters.iter().find_map(|it| KeyLookup::of_places(&it.filter));
            let refused = FilterPushdownPropagation::if_all(pushed);
            return Ok(match places.filter(|_| takes && self.lookup.is_none()) {
                None => refused,
                places => refused.with_updated_node(Arc::new(self.clone().with_lookup(places))),
            });
        }
        let own = self.predicate.iter().map(|predicate| predicate.expr().clone());
        let all = conjunction(own.chain(filters.into_iter().flatten()));
        let scan: Arc<dyn ExecutionPlan> = Arc::new(self.clone().with_predicate(Some(all))?);
        let taken = vec![PushedDown::Yes; pushed.parent_filters.len()];
        Ok(FilterPushdownPropagation::with_parent_pushdown_result(taken).with_updated_node(scan))
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        Some(Arc::new(self.clone().with_limit(limit)))
    }

    fn fetch(&self) -> Option<usize> {
        self.limit
    }
}

impl CollectionScanExec {
    /// The snapshots that the scan reads. The caller records what it has read with the methods of `recorded_reads`.
    fn snapshots(&self, statement: &dyn Statement) -> quiver_base::Result<Vec<Arc<Snapshot>>> {
        statement.unrecorded_snapshots(&self.table)
    }

    pub(crate) fn partitions(&self) -> usize {
        self.properties.partitioning.partition_count()
    }

    /// Whether the scan is expected to read much of its table, rather than find a few rows through an index.
    pub(crate) fn reads_many_rows(&self) -> bool {
        let is_narrow = |(passing, all): (u64, u64)| passing < PARALLEL_SCAN_ROWS_MIN && passing < all / 2;
        self.lookup.is_none()
            && self.limit.is_none()
            && (self.wanted_partners.is_none() || self.join_keys.is_none())
            && self.order_index().is_none()
            && self.ranking.is_none()
            && !self.passing_estimate.zip(self.rows_estimate).is_some_and(is_narrow)
    }

    /// How many rows the scan returns, unless that would be a guess.
    pub(crate) fn known_rows(&self) -> Option<u64> {
        if self.predicate.is_some() { self.passing_estimate } else { self.rows_estimate }
    }

    /// The id of an output column, if storage has it.
    pub(crate) fn stored_id(&self, column: &Column) -> Option<ColumnId> {
        Predicate::ids(&self.table_columns)[self.projection[column.index()]]
    }

    /// Rewrites a filter over the output as a filter over the table. Returns `None` if storage cannot evaluate it.
    pub(crate) fn over_table(&self, filter: Arc<dyn PhysicalExpr>) -> Option<Arc<dyn PhysicalExpr>> {
        let stored = |column: &Column| {
            matches!(self.table_columns[self.projection[column.index()]], ScanColumn::Stored(_))
        };
        let fits = !is_volatile(&filter) && collect_columns(&filter).iter().all(stored);
        if fits { substitute(filter, &self.outputs_over_table()).ok() } else { None }
    }

    /// The rows of the table when the scan was planned.
    pub(crate) fn table_rows(&self) -> Option<u64> {
        self.rows_estimate
    }

    /// The average bytes of the long values in an output row.
    pub(crate) fn long_value_bytes(&self) -> usize {
        self.long_columns.iter().filter(|(at, _)| self.projection.contains(at)).map(|(_, bytes)| bytes).sum()
    }

    /// The cost of the scan if its table has this many rows, where reading one row costs 1.
    pub(crate) fn cost(&self, rows: u64) -> u64 {
        let found = self.lookup.as_ref().map(|lookup| lookup.rows() as u64).or(self.passing_estimate);
        found.map_or(rows, |found| rows.min(found.saturating_mul(ENTRY_COST as u64)))
    }

    /// The output columns as columns of the table.
    pub(crate) fn outputs_over_table(&self) -> Vec<Output> {
        let column = |index: &usize| {
            let name = self.table_schema.field(*index).name();
            (Arc::new(Column::new(name, *index)) as Arc<dyn PhysicalExpr>, name.clone())
        };
        self.projection.iter().map(column).collect()
    }

    pub(crate) fn limit(&self) -> Option<usize> {
        self.limit
    }
}

#[cfg(test)]
mod tests;
