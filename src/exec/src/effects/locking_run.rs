//! One execution of the operator that locks rows: it takes candidates, locks them, and rechecks those that have changed.

use super::lock_order::LockOrder;
use super::lock_rows::{LockedScan, Rounds};
use super::recheck::{Leaf, Recheck};
use crate::QueryContext;
use crate::context::{Statement, with_context};
use crate::expressions::resolve::without_rows;
use crate::plan_nodes::Expression;
use crate::scan::partitions::column_in;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, UInt32Array, new_null_array};
use arrow::compute::{cast, concat_batches, filter_record_batch, interleave, take, take_record_batch};
use arrow::datatypes::{Int64Type, SchemaRef, UInt32Type};
use arrow::record_batch::RecordBatch;
use datafusion::common::{DFSchemaRef, ScalarValue};
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use quiver_base::{RowId, ShardId};
use quiver_catalog::Table;
use quiver_cluster::{LockAttempt, Locked, RowLocker, RowRef};
use quiver_types::to_datafusion;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// Each round looks at this many times the candidates of the one before.
const ROUND_GROWTH: usize = 8;

/// Plans and runs the queries that most executions do not need. It keeps their plans for later ones.
pub(crate) trait LatePlans: fmt::Debug + Send + Sync {
    /// All rows of a query, which is always the same for one key. Its plan has not been optimized.
    fn rows<'a>(
        &'a self,
        key: usize,
        query: &'a LogicalPlan,
        parameters: Vec<(Placeholder, ScalarValue)>,
        task: Arc<TaskContext>,
    ) -> BoxFuture<'a, Result<Vec<RecordBatch>>>;
}

/// What all executions of an operator share.
#[derive(Debug)]
pub(super) struct Locking {
    pub(super) targets: Vec<Target>,
    /// The columns of the input, which are also those of the output.
    pub(super) schema: DFSchemaRef,
    pub(super) is_outermost: bool,
    pub(super) wanted: Option<usize>,
    pub(super) rounds: Option<Rounds>,
    pub(super) recheck: Recheck,
    pub(super) recheck_plan: OnceLock<(LogicalPlan, Vec<usize>)>,
    pub(super) parameters: Vec<(Placeholder, Expression)>,
    pub(super) plans: Arc<dyn LatePlans>,
}

/// A locked scan with the positions of its columns in the input. The targets are in the order of their leaves.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) table: Arc<Table>,
    pub(super) scan: LockedScan,
    /// The shard and the row id.
    pub(super) place: [usize; 2],
    /// The key by which the rows are locked, if there is one.
    pub(super) key: Vec<usize>,
    pub(super) only_where: Option<usize>,
}

impl Target {
    /// The row to lock for a candidate. There is none where an outer join has not found one.
    pub(super) fn row(&self, batch: &RecordBatch, at: usize) -> Option<RowRef> {
        let [shards, rows] = self.place.map(|column| batch.column(column).as_primitive::<Int64Type>());
        let is_locked =
            rows.is_valid(at) && self.only_where.is_none_or(|column| batch.column(column).is_valid(at));
        is_locked.then(|| RowRef {
            shard: ShardId(shards.value(at).cast_unsigned()),
            row: RowId(rows.value(at).cast_unsigned()),
        })
    }
}

/// What has become of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Kept,
    Changed,
    Dropped,
}

/// The version of its row that each target has for each candidate, by target.
type Versions = Vec<Vec<Option<RowRef>>>;

pub(super) struct LockingRun<T> {
    locking: Arc<Locking>,
    schema: SchemaRef,
    context: Arc<QueryContext>,
    /// Makes the context of a task, which most executions do not need.
    task: T,
    candidates: BoxStream<'static, Result<RecordBatch>>,
    /// Candidates that have been read but not tried.
    untried: Option<RecordBatch>,
    /// The number of rows that may still be returned.
    left: usize,
    /// The limit of the current round, and all rows of that round that have been read.
    round: (usize, Vec<RecordBatch>),
    /// How often the earlier rounds have had each combination of rows.
    tried: HashMap<Vec<Option<RowRef>>, usize>,
    /// Set if the execution may be given up.
    pub(super) attempt: Option<LockAttempt>,
}

impl<T: Fn() -> Arc<TaskContext>> LockingRun<T> {
    pub(super) fn new(
        locking: Arc<Locking>,
        schema: SchemaRef,
        context: Arc<QueryContext>,
        task: T,
        candidates: BoxStream<'static, Result<RecordBatch>>,
    ) -> Self {
        let left = locking.wanted.unwrap_or(usize::MAX);
        let round = (locking.rounds.as_ref().map_or(usize::MAX, |it| it.first_limit), Vec::new());
        LockingRun {
            attempt: None,
            locking,
            schema,
            context,
            task,
            candidates,
            untried: None,
            left,
            round,
            tried: HashMap::new(),
        }
    }

    /// The next locked rows.
    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while self.left > 0
            && let Some(mut batch) = self.next_candidates().await?
        {
            self.context.check_cancel().map_err(to_datafusion)?;
            let count = if self.context.cursor.is_some() { 1 } else { self.left };
            if batch.num_rows() > count {
                self.untried = Some(batch.slice(count, batch.num_rows() - count));
                batch = batch.slice(0, count);
            }
            let (fates, versions) =
                self.locking.lock(self.context.view.locker().within(self.attempt), &batch).await?;
            // As in PostgreSQL, a cursor skips a row that its own transaction has changed since it was opened.
            if let Some(cursor) = &self.context.cursor
                && versions.iter().flatten().flatten().any(|row| cursor.has_ended(*row))
            {
                continue;
            }
            if fates.contains(&Fate::Changed) {
                let task = (self.task)();
                batch =
                    Box::pin(self.locking.rechecked(&self.context, &task, &batch, &fates, &versions)).await?;
            } else if fates.contains(&Fate::Dropped) {
                batch =
                    filter_record_batch(&batch, &fates.iter().map(|it| Some(*it == Fate::Kept)).collect())?;
            }
            if batch.num_rows() == 0 {
                continue;
            }
            if let Some(cursor) = self.context.cursor.as_ref().filter(|_| self.locking.is_outermost) {
                cursor.push(self.locking.targets.iter().map(|it| (it.table.id, it.row(&batch, 0))).collect());
            }
            self.left -= batch.num_rows();
            return Ok(Some(batch));
        }
        Ok(None)
    }

    async fn next_candidates(&mut self) -> Result<Option<RecordBatch>> {
        if let Some(batch) = self.untried.take() {
            return Ok(Some(batch));
        }
        loop {
            if let Some(batch) = self.candidates.try_next().await? {
                self.round
                    .1
                    .extend((self.locking.rounds.is_some() && self.tried.is_empty()).then(|| batch.clone()));
                return Ok(Some(batch));
            }
            if self.round.1.iter().map(RecordBatch::num_rows).sum::<usize>() < self.round.0 {
                return Ok(None);
            }
            Box::pin(self.begin_round()).await?;
        }
    }

    /// Runs the input with a larger limit, and makes candidates of the rows that no earlier round has had.
    async fn begin_round(&mut self) -> Result<()> {
        let (locking, limit) = (self.locking.clone(), self.round.0.saturating_mul(ROUND_GROWTH));
        let key =
            |batch: &RecordBatch, at| locking.targets.iter().map(|it| it.row(batch, at)).collect::<Vec<_>>();
        let mut counts = HashMap::<_, usize>::new();
        for batch in std::mem::take(&mut self.round.1) {
            (0..batch.num_rows()).for_each(|at| *counts.entry(key(&batch, at)).or_default() += 1);
        }
        for (rows, count) in counts {
            self.tried.entry(rows).and_modify(|it| *it = count.max(*it)).or_insert(count);
        }
        let Some(Rounds { unlimited, .. }) = &locking.rounds else { return Ok(()) };
        let columns = locking.schema.columns().into_iter().map(datafusion::logical_expr::Expr::Column);
        let query =
            LogicalPlanBuilder::from(unlimited.clone()).limit(0, Some(limit))?.project(columns)?.build()?;
        let task = (self.task)();
        let found = locking.plans.rows(limit, &query, locking.parameter_values()?, task).await?;
        let found =
            found.iter().map(|batch| conformed(batch.columns(), &self.schema)).collect::<Result<Vec<_>>>()?;
        let mut to_skip = self.tried.clone();
        let mut is_new =
            |rows| to_skip.get_mut(&rows).filter(|count| **count > 0).map(|count| *count -= 1).is_none();
        let new = found.iter().map(|batch| {
            let is_new: BooleanArray = (0..batch.num_rows()).map(|at| Some(is_new(key(batch, at)))).collect();
            Ok(filter_record_batch(batch, &is_new)?)
        });
        self.candidates = stream::iter(new.collect::<Vec<_>>()).boxed();
        self.round = (limit, found);
        Ok(())
    }
}

/// A batch of columns that another plan has computed, whose types may differ in their labels.
fn conformed(columns: &[ArrayRef], schema: &SchemaRef) -> Result<RecordBatch> {
    let columns = columns.iter().zip(schema.fields()).map(|(it, field)| Ok(cast(it, field.data_type())?));
    Ok(RecordBatch::try_new(schema.clone(), columns.collect::<Result<_>>()?)?)
}

impl Locking {
    fn parameter_values(&self) -> Result<Vec<(Placeholder, ScalarValue)>> {
        self.parameters.iter().map(|(name, value)| Ok((name.clone(), without_rows(value)?))).collect()
    }

    /// Locks all candidates by their keys. The run then finds each of them locked, or gone.
    pub(super) async fn lock_in_advance(
        &self,
        locker: RowLocker<'_>,
        candidates: impl Iterator<Item = quiver_base::Result<RecordBatch>>,
    ) -> quiver_base::Result<()> {
        let (target, mut order) = (&self.targets[0], LockOrder::default());
        for batch in candidates {
            let batch = batch?;
            let keys = target.key.iter().map(|at| batch.column(*at).clone()).collect();
            order.push(keys, (0..batch.num_rows()).map(|at| target.row(&batch, at)));
        }
        let Target { table, scan, .. } = target;
        locker.lock_in_advance(table, &order.into_rows()?, scan.lock).await
    }

    async fn lock(&self, locker: RowLocker<'_>, batch: &RecordBatch) -> Result<(Vec<Fate>, Versions)> {
        let count = batch.num_rows();
        let of_target = |target: &Target| (0..count).map(|at| target.row(batch, at)).collect();
        let (mut fates, mut versions): (_, Versions) =
            (vec![Fate::Kept; count], self.targets.iter().map(of_target).collect());
        // The rows of one candidate are locked before those of the next, as the query's order demands.
        let together = if self.targets.len() == 1 { count.max(1) } else { 1 };
        for first in (0..count).step_by(together) {
            for (Target { table, scan, .. }, versions) in self.targets.iter().zip(&mut versions) {
                let wanted = (first..first + together).filter(|at| fates[*at] != Fate::Dropped);
                let (positions, rows): (Vec<usize>, Vec<RowRef>) =
                    wanted.filter_map(|at| Some((at, versions[at]?))).unzip();
                let locked = locker.lock(table, &rows, scan.lock, scan.wait).await.map_err(to_datafusion)?;
                for (at, locked) in positions.into_iter().zip(locked) {
                    (fates[at], versions[at]) = match locked {
                        Locked::Same => continue,
                        Locked::Newer(row) => (Fate::Changed, Some(row)),
                        Locked::Gone if self.recheck.has_outer_join => (Fate::Changed, None),
                        Locked::Gone | Locked::Busy => (Fate::Dropped, None),
                    };
                }
            }
        }
        Ok((fates, versions))
    }

    /// The candidates that remain, of which the changed ones have been tested and computed again.
    async fn rechecked(
        &self,
        context: &QueryContext,
        task: &TaskContext,
        batch: &RecordBatch,
        fates: &[Fate],
        versions: &Versions,
    ) -> Result<RecordBatch> {
        let changed: UInt32Array =
            (0..fates.len() as u32).filter(|at| fates[*at as usize] == Fate::Changed).collect();
        let (mut given, mut versions) = (Vec::new(), versions.iter());
        for leaf in self.recheck.leaves.iter() {
            given.push(match leaf.locked.as_ref().and_then(|(table, _)| Some((table, versions.next()?))) {
                Some((table, versions)) => newest_rows(context, table, leaf, &changed, versions)?,
                None => vec![self.joined_rows(leaf, batch, &changed)?],
            });
        }
        let (plan, positions) = match self.recheck_plan.get() {
            Some(known) => known,
            None => self.recheck.plan(&self.schema).map(|made| self.recheck_plan.get_or_init(|| made))?,
        };
        let task = with_context(task, QueryContext { given, cursor: None, ..context.clone() });
        let found = self.plans.rows(0, plan, self.parameter_values()?, task).await?;
        let found = found.first().map(|first| concat_batches(first.schema_ref(), &found)).transpose()?;
        let numbers = found.iter().flat_map(|it| it.column(0).as_primitive::<UInt32Type>().values());
        let passing: HashMap<usize, usize> =
            numbers.enumerate().map(|(at, number)| (*number as usize, at)).collect();
        let remaining = (0..fates.len()).filter(|at| fates[*at] == Fate::Kept || passing.contains_key(at));
        let (old, sources): (Vec<u32>, Vec<(usize, usize)>) =
            remaining.map(|at| (at as u32, passing.get(&at).map_or((0, at), |new| (1, *new)))).unzip();
        let mut columns = take_record_batch(batch, &UInt32Array::from(old))?.columns().to_vec();
        for (new, at) in found.iter().flat_map(|it| &it.columns()[1..]).zip(positions) {
            let old = batch.column(*at);
            columns[*at] = interleave(&[old, &cast(new, old.data_type())?], &sources)?;
        }
        Ok(RecordBatch::try_new(batch.schema(), columns)?)
    }

    /// The rows that a relation which is not locked has contributed to the changed candidates. Columns that nothing reads are NULL.
    fn joined_rows(&self, leaf: &Leaf, batch: &RecordBatch, changed: &UInt32Array) -> Result<RecordBatch> {
        let columns = leaf.columns.iter().zip(leaf.schema.fields()).map(|(column, field)| {
            Ok(match self.schema.maybe_index_of_column(column) {
                Some(at) => take(batch.column(at), changed, None)?,
                None => new_null_array(field.data_type(), changed.len()),
            })
        });
        let columns =
            columns.chain([Ok(Arc::new(changed.clone()) as ArrayRef)]).collect::<Result<Vec<_>>>()?;
        conformed(&columns, &leaf.schema)
    }
}

/// The locked versions of a table's rows for the changed candidates, with the columns of its scan.
fn newest_rows(
    context: &QueryContext,
    table: &Table,
    leaf: &Leaf,
    changed: &UInt32Array,
    versions: &[Option<RowRef>],
) -> Result<Vec<RecordBatch>> {
    let mut rows: Vec<(RowRef, u32)> =
        changed.values().iter().filter_map(|at| Some((versions[*at as usize]?, *at))).collect();
    rows.sort_unstable();
    let live = |stored: &Table| {
        let ids = table.columns.iter().filter(|it| !it.dropped).map(|it| it.id);
        ids.map(|id| if stored.id == table.id { Ok(id) } else { column_in(stored, table, id) }).collect()
    };
    let of_shard = |rows: &[(RowRef, u32)]| {
        let (shard, ids) = (rows[0].0.shard, rows.iter().map(|(it, _)| it.row).collect::<Vec<_>>());
        let (stored, found) = context.view.fetch_locked(shard, &ids, live).map_err(to_datafusion)?;
        let repeated = |value: i64| Arc::new(Int64Array::from_value(value, ids.len())) as ArrayRef;
        let mut columns = found.columns().to_vec();
        columns.extend(table.is_partitioned().then(|| repeated(stored.id.0.into())));
        columns.push(repeated(shard.0.cast_signed()));
        columns.push(Arc::new(Int64Array::from_iter_values(ids.iter().map(|it| it.0.cast_signed()))));
        columns.push(Arc::new(UInt32Array::from_iter_values(rows.iter().map(|(_, number)| *number))));
        conformed(&columns, &leaf.schema)
    };
    rows.chunk_by(|(one, _), (other, _)| one.shard == other.shard).map(of_shard).collect()
}
