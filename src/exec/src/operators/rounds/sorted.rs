//! Returns the rows of a sort without a limit as they are read, for a cursor, a filter or an expansion that may need only the first few.
//!
//! Each round sorts the rows that stem from the first rows of an exact search or of an ordered index. Further rows may tie with the last
//! of them, so it returns only those before that key, and the next round goes on from there. The complete sort follows the last round.
//!
//! Where many rows tie, such a round returns nothing. The operator can instead return all rows of a round, and skip them in the later ones.

use super::returned::Returned;
use super::{Execute, Forgets, Resumable, Round, Widen};
use crate::plan_nodes::{Expression, Plan};
use arrow::array::BooleanArray;
use arrow::compute::filter_record_batch;
use arrow::record_batch::RecordBatch;
use arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalSortExpr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, reset_plan_states};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning, PlanProperties,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::batch_bytes;
use quiver_functions::unsigned_zeros;
use std::fmt;
use std::sync::Arc;

/// Each round has this many times the candidates of the one before.
const GROWTH: usize = 8;

/// Returns the rows of its second input, in order.
#[derive(Clone, Debug)]
pub(crate) struct SortedRoundsExec {
    /// The sorted rows of the first round, and all sorted rows.
    inputs: [Plan; 2],
    order: LexOrdering,
    rounds: Rounds,
    /// Whether a round also returns the rows that tie with its last one.
    splits_ties: bool,
    properties: Arc<PlanProperties>,
}

/// How the rounds follow each other.
#[derive(Clone, Debug)]
pub(crate) struct Rounds {
    /// The candidates of the first round.
    pub(crate) first: usize,
    /// The most candidates that cost less than the complete plan.
    pub(crate) limit: usize,
    /// `None` if the rows of a round are simply the first ones by all keys of the sort.
    pub(crate) search: Option<Arc<dyn Resumable>>,
    pub(crate) widen: Widen,
    pub(crate) execute: Execute,
}

impl SortedRoundsExec {
    pub(crate) fn new(inputs: [Plan; 2], order: LexOrdering, rounds: Rounds) -> SortedRoundsExec {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new_with_orderings(inputs[1].schema(), [order.clone()]),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        SortedRoundsExec { inputs, order, rounds, splits_ties: false, properties }
    }

    /// The operator that returns all rows of each round, unless their types prevent it. The rounds must not belong to a search, and
    /// must compute the same values for a row each time.
    pub(crate) fn splitting_ties(self) -> Option<SortedRoundsExec> {
        let is_possible = Returned::supports(&self.schema());
        is_possible.then_some(SortedRoundsExec { splits_ties: true, ..self })
    }

    /// The complete sort, if an inline run may take it in place of the rounds. Rounds that split ties only serve to save time.
    pub(crate) fn inline_plan(&self) -> Option<&Plan> {
        self.splits_ties.then_some(&self.inputs[1])
    }

    /// The sort keys by which the rounds choose their rows.
    fn keys(&self, rows: &RecordBatch) -> Result<Rows> {
        sort_keys(if self.rounds.search.is_some() { &self.order[..1] } else { &self.order }, rows)
    }

    /// The rows whose key is at least `start` and before `end`.
    fn between(&self, rows: &RecordBatch, start: &[u8], end: Option<&[u8]>) -> Result<RecordBatch> {
        let is_wanted = |key: &[u8]| key >= start && end.is_none_or(|end| key < end);
        let wanted: BooleanArray = self.keys(rows)?.iter().map(|key| Some(is_wanted(key.data()))).collect();
        Ok(filter_record_batch(rows, &wanted)?)
    }
}

/// The keys of some rows, as bytes that compare in the order of the sort.
pub(super) fn sort_keys(order: &[PhysicalSortExpr], rows: &RecordBatch) -> Result<Rows> {
    let (mut fields, mut columns) = (Vec::new(), Vec::new());
    for key in order {
        let values = unsigned_zeros(&key.evaluate_to_sort_column(rows)?.values);
        fields.push(SortField::new_with_options(values.data_type().clone(), key.options));
        columns.push(values);
    }
    Ok(RowConverter::new(fields)?.convert_columns(&columns)?)
}

/// One execution between two rounds.
struct Run {
    operator: SortedRoundsExec,
    task: Arc<TaskContext>,
    /// The plan and the candidates of the next round, if there is one.
    round: Option<(Plan, usize)>,
    /// The rows before this key have been returned. It is empty at first.
    start: Vec<u8>,
    /// All rows that have been returned, if ties are split. `start` then stays empty.
    returned: Vec<RecordBatch>,
    memory: MemoryReservation,
    _forgets: Forgets,
}

type Batches = BoxStream<'static, Result<RecordBatch>>;

impl Run {
    /// The next rows, and the execution that goes on after them.
    async fn next(mut self) -> Result<(Batches, Option<Run>)> {
        let Some((plan, candidates)) = self.round.take() else { return self.complete() };
        let Some(rows) = self.held(plan).await? else { return self.complete() };
        let SortedRoundsExec { inputs, rounds, splits_ties, .. } = &self.operator;
        let found: usize = rows.iter().map(RecordBatch::num_rows).sum();
        let is_last = rounds.search.as_ref().map_or(found < candidates, |search| search.is_exhausted());
        let end = match rows.last() {
            _ if is_last => None,
            _ if *splits_ties => Some(Vec::new()),
            Some(last) => Some(self.operator.keys(last)?.row(last.num_rows() - 1).data().to_vec()),
            None => Some(self.start.clone()),
        };
        let rows: Vec<Result<RecordBatch>> = if *splits_ties {
            let mut earlier = Returned::of(&self.returned)?;
            let new = rows.iter().map(|rows| earlier.others(rows)).collect::<Result<Vec<_>>>()?;
            self.returned.extend_from_slice(&new);
            new.into_iter().map(Ok).collect()
        } else {
            rows.iter().map(|rows| self.operator.between(rows, &self.start, end.as_deref())).collect()
        };
        let rows = stream::iter(rows).boxed();
        let Some(end) = end else { return Ok((rows, None)) };
        let next = Round { candidates: candidates * GROWTH, first: rounds.first };
        if next.candidates <= rounds.limit
            && let Some(plan) = (rounds.widen)(inputs.each_ref(), next)?
        {
            self.round = Some((reset_plan_states(plan)?, next.candidates));
        }
        self.start = end.max(self.start);
        Ok((rows, Some(self)))
    }

    /// The rows of a round, without empty batches. Returns `None` if they do not fit in memory.
    async fn held(&mut self, plan: Plan) -> Result<Option<Vec<RecordBatch>>> {
        self.memory.resize(self.returned.iter().map(batch_bytes).sum());
        let (mut input, mut rows) = ((self.operator.rounds.execute)(plan, self.task.clone())?, Vec::new());
        while let Some(batch) = input.try_next().await? {
            if self.memory.try_grow(batch_bytes(&batch)).is_err() {
                return Ok(None);
            }
            rows.extend(Some(batch).filter(|batch| batch.num_rows() > 0));
        }
        Ok(Some(rows))
    }

    /// The rows of the complete plan that no round has returned.
    fn complete(self) -> Result<(Batches, Option<Run>)> {
        let Run { operator, task, start, returned, memory, .. } = self;
        let all = (operator.rounds.execute)(operator.inputs[1].clone(), task)?;
        if operator.splits_ties {
            let mut earlier = Returned::of(&returned)?;
            memory.resize(returned.iter().map(batch_bytes).sum());
            let others = all.map(move |rows| {
                // The copies of the returned rows count against the memory limit as long as the stream lives.
                let _reserved = &memory;
                earlier.others(&rows?)
            });
            return Ok((others.boxed(), None));
        }
        Ok((all.map(move |rows| operator.between(&rows?, &start, None)).boxed(), None))
    }
}

impl DisplayAs for SortedRoundsExec {
    fn fmt_as(&self, _style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SortedRounds: on demand")
    }
}

impl ExecutionPlan for SortedRoundsExec {
    fn name(&self) -> &str {
        "SortedRoundsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![Some(self.order.clone().into()); 2]
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let Ok(inputs) = inputs.try_into() else { return internal_err!("SortedRoundsExec has two inputs") };
        let operator = SortedRoundsExec::new(inputs, self.order.clone(), self.rounds.clone());
        Ok(Arc::new(SortedRoundsExec { splits_ties: self.splits_ties, ..operator }))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        f(&self.order.first().expr)
    }

    fn execute(&self, _partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let run = Run {
            operator: self.clone(),
            round: Some((self.inputs[0].clone(), self.rounds.first)),
            start: Vec::new(),
            returned: Vec::new(),
            memory: MemoryConsumer::new("SortedRounds").register(task.memory_pool()),
            _forgets: Forgets(self.rounds.search.clone()),
            task,
        };
        let rounds = stream::try_unfold(Some(run), |run| async {
            match run {
                Some(run) => run.next().await.map(Some),
                None => Ok(None),
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rounds.try_flatten())))
    }
}
