//! SELECT … FOR UPDATE and FOR SHARE. The query runs with two more columns for each table that say where its rows are. These rows are locked, and
//! the query runs again if another transaction has changed one of them meanwhile.

mod clauses;

use self::clauses::{Target, with_places};
use super::references::{hold_off_referrers, try_hold_off_referrers};
use super::{ATTEMPTS_MAX, Held, outrun};
use crate::plan_cache::{KeptPlan, Page, is_cacheable};
use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Int64Type, SchemaRef};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, Limit, LogicalPlan};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{NonBlock, Query};
use quiver_analyzer::bind::Binder;
use quiver_analyzer::context::StatementContext;
use quiver_base::{Error, Result, RowId, ShardId, SqlState, SqlType};
use quiver_cluster::{LockOutcome, RowLock, RowRef, RowTry, Table};
use std::collections::HashSet;
use std::sync::Arc;

/// A query that locks the rows that it returns.
#[derive(Debug)]
pub(crate) struct BoundLocking {
    /// The query's own columns.
    pub schema: SchemaRef,
    /// Gives these, then a shard and a row id for each target.
    plan: LogicalPlan,
    targets: Vec<Target>,
    /// OFFSET and LIMIT beside SKIP LOCKED, which count the rows that could be locked. The plan's limit is one more parameter then.
    page: Option<Page>,
    kept: Arc<KeptPlan>,
    /// For an aggregate, which has no targets of its own: the query that locks the rows that it reads.
    aggregated: Option<Box<BoundLocking>>,
}

/// Binds one for a statement with so many parameters.
pub(crate) fn bind_locking(binder: &Binder, query: &Query, params: usize) -> Result<BoundLocking> {
    match bind_rows(binder, query, params) {
        // The query was bound without the places of its rows, which no aggregate has.
        Err(error) if error.state() == SqlState::GROUPING_ERROR => bind_aggregate(binder, query, params),
        bound => bound,
    }
}

/// Binds `SELECT count(*) … FOR UPDATE`, which PostgreSQL refuses and released versions accept.
fn bind_aggregate(binder: &Binder, query: &Query, params: usize) -> Result<BoundLocking> {
    let rows = bind_rows(binder, &clauses::aggregated_rows(query), params)?;
    if rows.targets.iter().any(Target::skips) {
        return Err(clauses::refused(query, "aggregate functions"));
    }
    let bound = binder.bind(query)?;
    Ok(BoundLocking {
        schema: bound.schema,
        plan: bound.plan,
        targets: Vec::new(),
        page: None,
        kept: Arc::default(),
        aggregated: Some(Box::new(rows)),
    })
}

fn bind_rows(binder: &Binder, query: &Query, params: usize) -> Result<BoundLocking> {
    let (query, targets) = with_places(binder, query)?;
    let binder = targets.iter().fold(binder.clone(), |binder, target| binder.with_target(target.table.id));
    let bound = binder.bind(&query)?;
    let own: Vec<usize> = (0..bound.schema.fields().len() - 2 * targets.len()).collect();
    let (plan, page) = match bound.plan {
        LogicalPlan::Limit(limit) if targets.iter().any(Target::skips) => {
            let page = Page::of(&limit).ok_or_else(not_a_number)?;
            let rows = Placeholder::new_with_field(
                format!("${}", params + 1),
                Some(SqlType::Int8.field("", true).into()),
            );
            let fetch = Some(Box::new(Expr::Placeholder(rows)));
            (LogicalPlan::Limit(Limit { skip: None, fetch, input: limit.input }), Some(page))
        }
        plan => (plan, None),
    };
    Ok(BoundLocking {
        schema: Arc::new(bound.schema.project(&own)?),
        plan,
        targets,
        page,
        kept: Arc::default(),
        aggregated: None,
    })
}

fn not_a_number() -> Error {
    Error::unsupported("SKIP LOCKED with a LIMIT or OFFSET that is neither a number nor a parameter")
}

/// How an attempt to lock rows has ended.
enum Attempt {
    Locked,
    /// Another transaction has changed one of them: the query needs a new snapshot.
    Changed,
    /// Others hold so many that the query has to find more.
    TooFew,
}

impl BoundLocking {
    /// The tables whose rows it locks.
    pub(crate) fn tables(&self) -> impl Iterator<Item = Arc<Table>> {
        self.aggregated.as_deref().unwrap_or(self).targets.iter().map(|target| target.table.clone())
    }

    /// The query's rows, locked.
    pub(crate) async fn run(
        &self,
        ctx: &mut StatementContext<'_>,
        values: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Held> {
        if let Some(rows) = &self.aggregated {
            // The aggregate then reads the snapshot in which these rows were locked.
            Box::pin(rows.locked_rows(ctx, values, types)).await?;
        }
        self.locked_rows(ctx, values, types).await
    }

    async fn locked_rows(
        &self,
        ctx: &mut StatementContext<'_>,
        values: &[ScalarValue],
        types: &[SqlType],
    ) -> Result<Held> {
        let wanted = match &self.page {
            Some(page) => page.rows(values)?,
            None => 0..usize::MAX,
        };
        // With SKIP LOCKED: how many rows are looked at, and those that are locked so far.
        let (mut candidates, mut locked) = (wanted.end, HashSet::new());
        for _ in 0..ATTEMPTS_MAX {
            let mut rows = self.find(ctx, values, types, candidates).await?;
            let is_all = rows.batches.iter().map(RecordBatch::num_rows).sum::<usize>() < candidates;
            let mut attempt = Attempt::Locked;
            for (at, target) in self.targets.iter().enumerate() {
                let places = places(&rows, self.schema.fields().len() + 2 * at);
                attempt = match target.nonblock {
                    None => lock_or_wait(ctx, target, &places).await?,
                    Some(NonBlock::Nowait) => lock_or_fail(ctx, target, &places).await?,
                    Some(NonBlock::SkipLocked) => {
                        match lock_free(ctx, target, &places, wanted.end, &mut locked).await? {
                            None => Attempt::Changed,
                            Some(free) if free.len() < wanted.end && !is_all => Attempt::TooFew,
                            Some(free) => {
                                keep(&mut rows, free.get(wanted.start..).unwrap_or_default())?;
                                Attempt::Locked
                            }
                        }
                    }
                };
                if !matches!(attempt, Attempt::Locked) {
                    break;
                }
            }
            match attempt {
                Attempt::Locked => {
                    let own = |batch: &RecordBatch| crate::conform::conform(batch, &self.schema);
                    rows.batches = rows.batches.iter().map(own).collect::<Result<_>>()?;
                    return Ok(rows);
                }
                Attempt::Changed => ctx.txn.begin_statement().await?,
                // A volatile function is called for as few rows as can be.
                Attempt::TooFew => {
                    candidates = candidates.saturating_mul(if is_cacheable(&self.plan) { 8 } else { 2 })
                }
            }
        }
        Err(outrun())
    }

    async fn find(
        &self,
        ctx: &StatementContext<'_>,
        values: &[ScalarValue],
        types: &[SqlType],
        candidates: usize,
    ) -> Result<Held> {
        let rows = match self.page {
            None => self.kept.rows(ctx, &self.plan, values, types).await?,
            Some(_) => {
                let values = [values, &[ScalarValue::Int64(candidates.try_into().ok())]].concat();
                self.kept.rows(ctx, &self.plan, &values, &[types, &[SqlType::Int8]].concat()).await?
            }
        };
        let mut held = Held::new(ctx.memory, "rows to lock");
        held.extend(rows).await?;
        Ok(held)
    }
}

/// Where each row is, by the two columns from `at` on; `None` where an outer join has found none.
fn places(rows: &Held, at: usize) -> Vec<Option<RowRef>> {
    let mut places = Vec::new();
    for batch in &rows.batches {
        let [shards, ids] = [at, at + 1].map(|at| batch.column(at).as_primitive::<Int64Type>());
        places.extend(shards.iter().zip(ids).map(|(shard, id)| {
            Some(RowRef { shard: ShardId(shard?.cast_unsigned()), row: RowId(id?.cast_unsigned()) })
        }));
    }
    places
}

/// Keeps the rows with these numbers, which ascend.
fn keep(rows: &mut Held, numbers: &[usize]) -> Result<()> {
    let (mut numbers, mut start) = (numbers.iter().peekable(), 0);
    for batch in &mut rows.batches {
        let own = start..start + batch.num_rows();
        start = own.end;
        let is_kept: BooleanArray = own.map(|row| Some(numbers.next_if_eq(&&row).is_some())).collect();
        *batch = filter_record_batch(batch, &is_kept)?;
    }
    Ok(())
}

async fn lock_or_wait(
    ctx: &mut StatementContext<'_>,
    target: &Target,
    places: &[Option<RowRef>],
) -> Result<Attempt> {
    let rows: Vec<RowRef> = places.iter().flatten().copied().collect();
    if !rows.is_empty() && ctx.txn.lock_rows(&target.table, &rows, target.lock).await? == LockOutcome::Changed
    {
        return Ok(Attempt::Changed);
    }
    // Rows that are locked for an update may lose their keys: nobody refers to them meanwhile.
    if target.lock == RowLock::Exclusive {
        hold_off_referrers(ctx, &target.table, &rows).await?;
    }
    Ok(Attempt::Locked)
}

/// Whether nobody is about to refer to rows that may lose their keys.
fn try_hold(ctx: &mut StatementContext<'_>, target: &Target, rows: &[RowRef]) -> Result<bool> {
    Ok(target.lock == RowLock::Shared || try_hold_off_referrers(ctx, &target.table, rows)?)
}

/// NOWAIT.
async fn lock_or_fail(
    ctx: &mut StatementContext<'_>,
    target: &Target,
    places: &[Option<RowRef>],
) -> Result<Attempt> {
    let rows: Vec<RowRef> = places.iter().flatten().copied().collect();
    if rows.is_empty() {
        return Ok(Attempt::Locked);
    }
    let tried = ctx.txn.try_lock_rows(&target.table, &rows, target.lock).await?;
    let is_changed = tried.contains(&RowTry::Changed);
    if tried.contains(&RowTry::Busy) || !is_changed && !try_hold(ctx, target, &rows)? {
        let message = format!("could not obtain lock on row in relation \"{}\"", target.table.name);
        return Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, message));
    }
    Ok(if is_changed { Attempt::Changed } else { Attempt::Locked })
}

/// SKIP LOCKED: the numbers of the rows that could be locked, no more than are wanted: others take what is left. Those that an earlier attempt has
/// `locked` are taken first. `None` if a row has changed.
async fn lock_free(
    ctx: &mut StatementContext<'_>,
    target: &Target,
    places: &[Option<RowRef>],
    wanted: usize,
    locked: &mut HashSet<RowRef>,
) -> Result<Option<Vec<usize>>> {
    let (mut free, others): (Vec<usize>, Vec<usize>) =
        (0..places.len()).partition(|at| places[*at].is_some_and(|row| locked.contains(&row)));
    for at in others {
        if free.len() >= wanted {
            break;
        }
        if let Some(row) = places[at] {
            match ctx.txn.try_lock_rows(&target.table, &[row], target.lock).await?[..] {
                [RowTry::Changed] => return Ok(None),
                [RowTry::Locked] if try_hold(ctx, target, &[row])? => locked.insert(row),
                _ => continue,
            };
        }
        free.push(at);
    }
    free.sort_unstable();
    free.truncate(wanted);
    Ok(Some(free))
}
