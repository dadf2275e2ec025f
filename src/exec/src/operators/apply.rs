//! The nested-loop operator for the subqueries of [`crate::correlated`]. It pairs each outer row with the inner query's rows for
//! its values.

use crate::context::BATCH_ROWS;
use crate::correlated::{Gives, several_rows};
use crate::expressions::distances::is_distance;
use crate::expressions::presence::{Values, with_presence};
use crate::scan::filter::passes;
use crate::scan::value_widths::{VARYING_BYTES, fixed_width};
use crate::simplify::has_count;
use arrow::array::{Array, ArrayRef, BooleanArray, UInt32Array, new_empty_array, new_null_array};
use arrow::compute::{concat, concat_batches, take};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::internal_err;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan, Sort};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, ExecutionPlanProperties,
    InputDistributionRequirements, PlanProperties,
};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt, future};
use quiver_base::batch_bytes;
use quiver_storage::presence_of;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

/// The number of outer rows whose inner rows are combined in one batch.
pub(crate) const ROWS_AT_ONCE: usize = 512;

/// The query that runs for each outer row. Its plans may contain this operator again.
pub(crate) trait InnerQuery: fmt::Debug + Send + Sync {
    /// The query for one outer row.
    fn for_one(&self) -> &LogicalPlan;
    /// The batched form of the query, which handles many outer rows in one run, if it has one.
    fn for_many(&self) -> Option<&LogicalPlan>;
    /// The plan that a statement with this state would run for one outer row. Returns `None` if the query runs batched, or if
    /// planning needs the row's values.
    fn plan_for_row<'a>(
        &'a self,
        state: &'a SessionState,
    ) -> BoxFuture<'a, Result<Option<Arc<dyn ExecutionPlan>>>>;
    /// Begins the runs for one partition of the outer side.
    fn runs(self: Arc<Self>, task: Arc<TaskContext>) -> Arc<dyn InnerRuns>;
}

/// Finds the inner rows for outer rows, given their values for the placeholders. Calls must not overlap.
pub(crate) trait InnerRuns: Send + Sync {
    /// Returns them in pieces of bounded size, in the order of their outer rows.
    fn inner_rows(self: Arc<Self>, bindings: Vec<ArrayRef>, rows: usize) -> Pieces;
    /// Finds the inner rows inline. Returns `None` unless a plan can find them quickly on this thread.
    fn without_tasks(&self, bindings: &[ArrayRef], rows: usize) -> Result<Option<InnerRows>>;
}

pub(crate) type Pieces = BoxStream<'static, Result<InnerRows>>;

/// The inner rows for a set of outer rows.
#[derive(Default)]
pub(crate) struct InnerRows {
    /// The number of each inner row's outer row, in ascending order.
    pub(crate) of: Vec<u32>,
    pub(crate) columns: Vec<ArrayRef>,
}

impl InnerRows {
    /// Numbers the outer rows of a slice that follows so many others.
    pub(crate) fn after(mut self, rows: u32) -> InnerRows {
        self.of.iter_mut().for_each(|row| *row += rows);
        self
    }

    /// Puts the rows of consecutive slices together.
    pub(crate) fn concatenated(slices: Vec<InnerRows>) -> Result<InnerRows> {
        let column =
            |at: usize| Ok(concat(&slices.iter().map(|it| it.columns[at].as_ref()).collect::<Vec<_>>())?);
        let columns =
            (0..slices.first().map_or(0, |first| first.columns.len())).map(column).collect::<Result<_>>()?;
        Ok(InnerRows { of: slices.into_iter().flat_map(|slice| slice.of).collect(), columns })
    }

    /// Numbers the outer rows by their places in a batch, of which the query has run for the `chosen` rows.
    fn among(mut self, chosen: &[u32]) -> InnerRows {
        self.of.iter_mut().for_each(|row| *row = chosen[*row as usize]);
        self
    }
}

/// Runs the inner query for each outer row and pairs the rows.
#[derive(Clone, Debug)]
pub(crate) struct LateralApplyExec {
    outer: Arc<dyn ExecutionPlan>,
    inner: Arc<dyn InnerQuery>,
    bindings: Vec<Arc<dyn PhysicalExpr>>,
    gives: Gives,
    /// The condition that an outer row must satisfy for the inner query to run.
    when: Option<Arc<dyn PhysicalExpr>>,
    /// The outer columns that are replaced by their presence in the pairs.
    unread: Vec<usize>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl LateralApplyExec {
    pub(crate) fn new(
        outer: Arc<dyn ExecutionPlan>,
        inner: Arc<dyn InnerQuery>,
        bindings: Vec<Arc<dyn PhysicalExpr>>,
        gives: Gives,
        when: Option<Arc<dyn PhysicalExpr>>,
        schema: SchemaRef,
    ) -> Self {
        let properties = properties(&outer, &schema);
        let metrics = ExecutionPlanMetricsSet::new();
        LateralApplyExec {
            outer,
            inner,
            bindings,
            gives,
            when,
            unread: Vec::new(),
            schema,
            properties,
            metrics,
        }
    }

    /// The operator with the presence of the long outer columns whose values are not needed above it. Returns `None` if neither
    /// it nor such an operator below it repeats any.
    pub(crate) fn without_unread(&self, is_needed: &[bool]) -> Option<Self> {
        let is_long = |at: usize| {
            fixed_width(self.schema.field(at).data_type()).is_none_or(|bytes| bytes > VARYING_BYTES)
        };
        let outer = 0..self.outer.schema().fields().len();
        let unread: Vec<usize> = outer.filter(|at| !is_needed[*at] && is_long(*at)).collect();
        let repeats = self.is_join() || self.outer.exists(|below| Ok(below.is::<Self>())).unwrap_or(false);
        if unread.is_empty() || !repeats {
            return None;
        }
        let schema = with_presence(&self.schema, |at| unread.contains(&at));
        Some(LateralApplyExec {
            unread,
            properties: properties(&self.outer, &schema),
            schema,
            ..self.clone()
        })
    }

    /// The operator over outer rows that have further columns at their end. `schema` must include these.
    pub(crate) fn over_wider(&self, outer: Arc<dyn ExecutionPlan>, schema: SchemaRef) -> Self {
        let (properties, metrics) = (properties(&outer, &schema), ExecutionPlanMetricsSet::new());
        LateralApplyExec { outer, schema, properties, metrics, ..self.clone() }
    }

    /// The outer columns whose values the operator reads or passes on.
    pub(crate) fn needed_of_outer(&self) -> Values {
        let mut values = Values::all(&self.outer.schema());
        self.unread.iter().for_each(|at| values.0[*at] = false);
        self.bindings.iter().chain(&self.when).for_each(|expr| values.add(expr));
        values
    }

    /// The query that runs for each outer row.
    pub(crate) fn inner(&self) -> &LogicalPlan {
        self.inner.for_one()
    }

    /// The values of an outer row that the inner query reads.
    pub(crate) fn outer_values(&self) -> &[Arc<dyn PhysicalExpr>] {
        &self.bindings
    }

    /// Whether an outer row is repeated for each of its inner rows.
    pub(crate) fn is_join(&self) -> bool {
        matches!(self.gives, Gives::Rows | Gives::RowsOrNulls)
    }

    /// Begins the runs of the inner query for one execution.
    pub(crate) fn runs(&self, task: Arc<TaskContext>) -> Arc<dyn InnerRuns> {
        self.inner.clone().runs(task)
    }

    /// Whether the inner query may give other rows, or have effects, when it runs again.
    pub(crate) fn is_volatile(&self) -> bool {
        crate::correlated::is_volatile(self.inner.for_one())
    }

    /// Whether the inner query locks rows, or calls a function that changes something.
    pub(crate) fn has_effects(&self) -> bool {
        crate::correlated::has_effects(self.inner.for_one())
    }

    /// Whether the inner query has a nearest neighbour search.
    pub(crate) fn searches(&self) -> bool {
        let is_search =
            |sort: &Sort| sort.fetch.is_some() && sort.expr.iter().any(|key| is_distance(&key.expr));
        self.inner
            .for_one()
            .exists(|node| Ok(matches!(node, LogicalPlan::Sort(sort) if is_search(sort))))
            .unwrap_or(false)
    }

    /// Computes the pairs for a few outer rows inline, if the inner query never waits and they take at most `room` bytes.
    pub(crate) fn rows_inline(
        &self,
        outer: &[RecordBatch],
        task: Arc<TaskContext>,
        mut room: usize,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let outer = concat_batches(&self.outer.schema(), outer)?;
        if outer.num_rows() == 0 {
            return Ok(Some(Vec::new()));
        }
        if outer.num_rows() > ROWS_AT_ONCE {
            return Ok(None);
        }
        let Some(pairs) = self.pairs_inline(outer, self.runs(task).as_ref())? else { return Ok(None) };
        let fits = |batch: Result<RecordBatch>| {
            let batch = batch?;
            let left = room.checked_sub(batch_bytes(&batch));
            room = left.unwrap_or(0);
            Ok(left.map(|_| batch))
        };
        pairs.batches(self.schema.clone()).map(fits).collect()
    }

    /// The pairs of up to [`ROWS_AT_ONCE`] outer rows, if the inner query finds them quickly on this thread.
    pub(crate) fn pairs_inline(&self, outer: RecordBatch, runs: &dyn InnerRuns) -> Result<Option<Pairs>> {
        let bindings = self.bindings(&outer)?;
        let inner = runs.without_tasks(&bindings.values, bindings.rows.len())?;
        inner.map(|inner| self.beside(outer, inner.among(&bindings.rows))).transpose()
    }

    /// The pairs for every row of a batch, in order.
    fn pairs(
        self: Arc<Self>,
        outer: RecordBatch,
        runs: Arc<dyn InnerRuns>,
    ) -> Result<impl Stream<Item = Result<Pairs>>> {
        let Bindings { rows: chosen, values } = self.bindings(&outer)?;
        let pieces =
            runs.inner_rows(values, chosen.len()).try_filter(|inner| future::ready(!inner.of.is_empty()));
        let pieces = pieces.map_ok(move |inner| inner.among(&chosen)).boxed().peekable();
        Ok(stream::try_unfold((pieces, Some(0)), move |(mut pieces, paired)| {
            let (apply, outer) = (self.clone(), outer.clone());
            async move {
                let Some(paired) = paired else { return Ok(None) };
                let inner = pieces.try_next().await?.unwrap_or_default();
                let next = Pin::new(&mut pieces).peek().await;
                // A LIMIT may end the statement before the next piece is paired.
                if apply.gives == Gives::Value
                    && matches!(next, Some(Ok(next)) if next.of.first() == inner.of.last())
                {
                    return Err(several_rows());
                }
                let is_last = next.is_none();
                let (pairs, paired) = apply.beside_piece(&outer, inner, paired, is_last)?;
                Ok(Some((pairs, (pieces, (!is_last).then_some(paired)))))
            }
        }))
    }

    /// Pairs a piece of inner rows with the outer rows that it reaches. Earlier pieces have reached the first `paired` outer rows, the
    /// last of which may continue in this one. Also returns that number for the next piece.
    fn beside_piece(
        &self,
        outer: &RecordBatch,
        mut inner: InnerRows,
        paired: u32,
        is_last: bool,
    ) -> Result<(Pairs, u32)> {
        if self.gives == Gives::Existence {
            inner.of.retain(|row| *row >= paired);
        }
        let start = inner.of.first().map_or(paired, |row| paired.min(*row));
        let end =
            if is_last { outer.num_rows() as u32 } else { inner.of.last().map_or(paired, |row| row + 1) };
        inner.of.iter_mut().for_each(|row| *row -= start);
        Ok((self.beside(outer.slice(start as usize, (end - start) as usize), inner)?, end))
    }

    fn bindings(&self, outer: &RecordBatch) -> Result<Bindings> {
        let rows = outer.num_rows();
        let chosen = match &self.when {
            Some(when) => {
                let when = passes(when, outer)?;
                (0..rows as u32)
                    .filter(|row| when.is_valid(*row as usize) && when.value(*row as usize))
                    .collect()
            }
            None => (0..rows as u32).collect::<Vec<u32>>(),
        };
        let evaluate = |binding: &Arc<dyn PhysicalExpr>| binding.evaluate(outer)?.into_array(rows);
        let mut bindings: Vec<ArrayRef> = self.bindings.iter().map(evaluate).collect::<Result<_>>()?;
        if chosen.len() < rows {
            let places = UInt32Array::from(chosen.clone());
            bindings =
                bindings.iter().map(|values| Ok(take(values, &places, None)?)).collect::<Result<_>>()?;
        }
        Ok(Bindings { rows: chosen, values: bindings })
    }

    /// The outer rows with what was found for them.
    fn beside(&self, mut outer: RecordBatch, mut inner: InnerRows) -> Result<Pairs> {
        if !self.unread.is_empty() {
            let (schema, mut columns, _) = outer.into_parts();
            self.unread.iter().for_each(|at| columns[*at] = presence_of(&columns[*at]));
            outer = RecordBatch::try_new(with_presence(&schema, |at| self.unread.contains(&at)), columns)?;
        }
        if inner.of.is_empty() {
            let given = &self.schema.fields()[outer.num_columns()..];
            inner.columns = given.iter().map(|field| new_empty_array(field.data_type())).collect();
        }
        let rows = outer.num_rows();
        if self.gives == Gives::Existence {
            let mut exists = vec![false; rows];
            inner.of.iter().for_each(|row| exists[*row as usize] = true);
            return Ok(Pairs {
                outer,
                outer_rows: None,
                columns: vec![Arc::new(BooleanArray::from(exists))],
            });
        }
        if self.gives == Gives::Value && inner.of.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(several_rows());
        }
        let InnerRows { of, mut columns } = inner;
        if of.iter().copied().eq(0..rows as u32) {
            return Ok(Pairs { outer, outer_rows: None, columns });
        }
        let mut outer_rows = Vec::with_capacity(of.len());
        if self.gives == Gives::Rows {
            outer_rows = of;
        } else {
            let mut places = Vec::with_capacity(of.len());
            let mut found = of.into_iter().zip(0_u32..).peekable();
            for row in 0..rows as u32 {
                let before = places.len();
                while let Some((_, place)) = found.next_if(|(of, _)| *of == row) {
                    places.push(Some(place));
                }
                if places.len() == before {
                    places.push(None);
                }
                outer_rows.resize(places.len(), row);
            }
            let places = UInt32Array::from(places);
            let placed = |column: &ArrayRef| match column.is_empty() {
                true => Ok(new_null_array(column.data_type(), places.len())),
                false => Ok(take(column, &places, None)?),
            };
            columns = columns.iter().map(placed).collect::<Result<_>>()?;
        }
        Ok(Pairs { outer, outer_rows: Some(UInt32Array::from(outer_rows)), columns })
    }
}

/// The plan that an operator runs for each of its rows, for EXPLAIN; `None` if it has none.
pub async fn plan_for_each_row(
    node: &Arc<dyn ExecutionPlan>,
    state: &SessionState,
) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    match node.downcast_ref::<LateralApplyExec>() {
        Some(apply) => apply.inner.plan_for_row(state).await,
        None => Ok(None),
    }
}

/// The outer rows of a batch that the inner query runs for.
struct Bindings {
    rows: Vec<u32>,
    /// One array of values for each placeholder.
    values: Vec<ArrayRef>,
}

/// Outer rows, with the columns to append to them.
pub(crate) struct Pairs {
    outer: RecordBatch,
    /// The outer row of each pair, or `None` if each outer row has exactly one pair.
    pub(crate) outer_rows: Option<UInt32Array>,
    columns: Vec<ArrayRef>,
}

/// The approximate bytes of outer rows in a batch of pairs. An outer row is repeated for each of its inner rows.
const PAIRED_BYTES: usize = 4 << 20;

impl Pairs {
    /// The pairs as batches, which are built on demand.
    pub(crate) fn batches(self, schema: SchemaRef) -> impl Iterator<Item = Result<RecordBatch>> {
        let rows = self.outer_rows.as_ref().map_or(self.outer.num_rows(), |rows| rows.len());
        let row_bytes = batch_bytes(&self.outer) / self.outer.num_rows().max(1) + 1;
        let batch_rows = match self.outer_rows {
            Some(_) => (PAIRED_BYTES / row_bytes).clamp(1, BATCH_ROWS),
            None => rows.max(1),
        };
        (0..rows).step_by(batch_rows).map(move |start| {
            let count = batch_rows.min(rows - start);
            let beside = |column: &ArrayRef| match &self.outer_rows {
                Some(rows) => Ok(take(column, &rows.slice(start, count), None)?),
                None => Ok(column.clone()),
            };
            let inner = self.columns.iter().map(|column| Ok(column.slice(start, count)));
            let columns = self.outer.columns().iter().map(beside).chain(inner).collect::<Result<_>>()?;
            let options = RecordBatchOptions::new().with_row_count(Some(count));
            Ok(RecordBatch::try_new_with_options(schema.clone(), columns, &options)?)
        })
    }
}

fn properties(outer: &Arc<dyn ExecutionPlan>, schema: &SchemaRef) -> Arc<PlanProperties> {
    Arc::new(PlanProperties::new(
        EquivalenceProperties::new(schema.clone()),
        outer.output_partitioning().clone(),
        EmissionType::Incremental,
        Boundedness::Bounded,
    ))
}

impl DisplayAs for LateralApplyExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bindings: Vec<String> = self.bindings.iter().map(ToString::to_string).collect();
        let kind = match self.gives {
            Gives::Rows => "inner",
            Gives::RowsOrNulls => "left",
            Gives::Value => "value",
            Gives::Existence => "exists",
        };
        // Each row's counts get a plan of their own, which EXPLAIN cannot know.
        let has_own_counts = has_count(self.inner.for_one(), |count| !matches!(count, Expr::Literal(..)));
        let shown = if has_own_counts.unwrap_or(false) { ", shown with LIMIT 1" } else { "" };
        write!(f, "LateralApply: {kind}{shown}, for each=[{}]", bindings.join(", "))?;
        if let Some(when) = &self.when {
            write!(f, ", when={when}")?;
        }
        if let Some(batched) = self.inner.for_many() {
            let inner = batched.display_indent().to_string();
            return write!(
                f,
                ", at once=[{}]",
                inner.lines().map(str::trim).collect::<Vec<_>>().join(" <- ")
            );
        }
        let inner = self.inner.for_one().display_indent().to_string();
        write!(f, ", run=[{}]", inner.lines().map(str::trim).collect::<Vec<_>>().join(" <- "))
    }
}

impl ExecutionPlan for LateralApplyExec {
    fn name(&self) -> &str {
        "LateralApplyExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.outer]
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::UnspecifiedDistribution])
    }

    /// The operator preserves the order but does not declare it, so the optimizer must not rely on it.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let Some(outer) = children.pop().filter(|_| children.is_empty()) else {
            return internal_err!("LateralApplyExec has one child");
        };
        let properties = properties(&outer, &self.schema);
        let metrics = ExecutionPlanMetricsSet::new();
        Ok(Arc::new(LateralApplyExec { outer, properties, metrics, ..self.as_ref().clone() }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        for expr in self.bindings.iter().chain(&self.when) {
            if f(expr)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let outer = self.outer.execute(partition, task.clone())?;
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let apply = Arc::new(self.clone());
        let runs = self.runs(task);
        let parts = outer.map_ok(|batch| {
            let starts = (0..batch.num_rows()).step_by(ROWS_AT_ONCE);
            let part = move |start| batch.slice(start, ROWS_AT_ONCE.min(batch.num_rows() - start));
            stream::iter(starts.map(part).map(Ok).collect::<Vec<Result<RecordBatch>>>())
        });
        let schema = self.schema.clone();
        let pairs = parts.try_flatten().map(move |part| apply.clone().pairs(part?, runs.clone()));
        let pairs = pairs.try_flatten().map_ok(move |pairs| stream::iter(pairs.batches(schema.clone())));
        let pairs = pairs.try_flatten().inspect_ok(move |pairs| metrics.record_output(pairs.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), pairs)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
