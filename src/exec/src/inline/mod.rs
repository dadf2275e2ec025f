//! The inline executor, for plans that finish faster than streams, metrics and a task can be set up: key look-ups, a few rows
//! found by an index, quick searches, and joins of these. It collects no metrics.

mod joins;
mod unnest;

use self::joins::joined;
use crate::QueryContext;
use crate::effects::lock_exec::LockRowsExec;
use crate::effects::shared_query::SharedQueryExec;
use crate::index_plans::offsets::IndexOffsetExec;
use crate::joins::index_join::OpenLoops;
use crate::operators::apply::LateralApplyExec;
use crate::operators::fetch_columns::FetchColumnsExec;
use crate::operators::found_rows::in_memory;
use crate::operators::rounds::{SortedRoundsExec, TopKRoundsExec, WholeGroupsExec};
use crate::operators::subqueries::{SubqueriesExec, is_deferrable};
use crate::operators::work_table::WorkTableExec;
use crate::plan_nodes::{Plan, Role, is_sorted_by_branch, role, windows_of};
use crate::scalar::one_row::projected;
use crate::scan::CollectionScanExec;
use crate::scan::filter::passes;
use crate::search::SearchExec;
use crate::spill::copied_constants::copies_too_much;
use crate::spill::long_lists::series::SeriesColumns;
use crate::spill::long_lists::unnested_bytes;
use crate::system::SystemScanExec;
use crate::windows::{KeyChanges, Window, calls_of};
use crate::workarounds::one_group_aggregates::over_raw_rows;
use arrow::compute::{concat_batches, filter_record_batch};
use arrow::datatypes::SchemaRef;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::physical_expr::LexOrdering;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::{SortExec, sort_batch};
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, replace_children_if_necessary};
use futures::{FutureExt, StreamExt};
use quiver_base::{batch_bytes, check_interrupts};
use quiver_types::{from_datafusion, to_datafusion};
use std::borrow::Cow;
use std::sync::Arc;

/// The context of an inline run.
pub(crate) struct Run<'a> {
    pub(crate) context: &'a Arc<QueryContext>,
    pub(crate) memory: &'a Arc<dyn MemoryPool>,
    /// Creates a task context, for the operators that need one.
    pub(crate) task: &'a dyn Fn() -> Arc<TaskContext>,
    /// The open index loops, if the plan runs repeatedly with the same parameters.
    pub(crate) loops: Option<&'a OpenLoops>,
    /// Gives the rows of operators that are built on this module, such as a recursion.
    pub(crate) others: fn(&Arc<dyn ExecutionPlan>, &Run<'_>) -> Option<Vec<RecordBatch>>,
}

/// Runs a plan inline and returns all its rows. Returns `None` if the plan may take longer, or if it meets an error that its
/// regular operators must report.
pub(crate) fn rows(plan: &Arc<dyn ExecutionPlan>, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    if !run.context.methods.inline_execution {
        return Ok(None);
    }
    check_interrupts().map_err(to_datafusion)?;
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scan.rows_inline(run.context.clone()).map_err(to_datafusion);
    }
    // The limit is meant for each branch, but the first branch would use it up.
    if plan.fetch().is_some() && is_sorted_by_branch(plan) {
        return Ok(None);
    }
    let is_single = |plan: &Plan| plan.output_partitioning().partition_count() == 1;
    // Such an operator passes on the first partition, which has all rows in an inline run.
    let handed_on = || match plan.children()[..] {
        [input] => Ok(rows(input, run)?.map(|rows| limited(rows, 0, plan.fetch()))),
        _ => Ok(None),
    };
    match role(plan) {
        Role::Other => of_other(plan, run),
        Role::Joins => joined(plan, run),
        Role::Constant if is_single(plan) => polled(plan.as_ref(), run),
        Role::Filters if let Some(filter) = plan.downcast_ref() => filtered(filter, run),
        Role::Projects if let Some(projection) = plan.downcast_ref::<ProjectionExec>() => {
            let Some(found) = rows(projection.input(), run)? else { return Ok(None) };
            if copies_too_much(projection, found.iter().map(RecordBatch::num_rows).sum()) {
                return Ok(None);
            }
            let found = found.into_iter().filter(|batch| batch.num_rows() > 0);
            found.map(|batch| projected(projection, &batch)).collect::<Result<_>>().map(Some)
        }
        Role::Unites if crate::plan_nodes::runs_on_demand(plan) => Ok(None),
        Role::Unites => {
            let branches = plan.children().into_iter().map(|branch| rows(branch, run));
            let branches = branches.collect::<Result<Option<Vec<_>>>>()?;
            let named = |batch| named(batch, plan.schema());
            branches.map(|found| found.into_iter().flatten().map(named).collect()).transpose()
        }
        Role::Sorts if let Some(sort) = plan.downcast_ref::<SortExec>() => sorted(plan, sort.expr(), run),
        Role::Sorts if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>() => {
            match sorts(plan) {
                true => handed_on(),
                false => sorted(plan, merge.expr(), run),
            }
        }
        Role::Limits if let Some(limit) = plan.downcast_ref::<GlobalLimitExec>() => {
            Ok(rows(limit.input(), run)?.map(|rows| limited(rows, limit.skip(), limit.fetch())))
        }
        Role::Limits if is_single(plan) => handed_on(),
        Role::Moves if plan.output_ordering().is_none() || is_single(plan.children()[0]) => handed_on(),
        Role::Passes => handed_on(),
        _ => Ok(None),
    }
}

/// The rows of an operator that has no common role.
fn of_other(plan: &Plan, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let context = run.context;
    if let Some(locks) = plan.downcast_ref::<LockRowsExec>() {
        return locks.rows_inline(context, run.task, |input| rows(input, run));
    }
    if let Some(shared) = plan.downcast_ref::<SharedQueryExec>() {
        return shared.rows_inline(context, &crate::memory::budget_of(run.memory), |input| rows(input, run));
    }
    if let Some(work_table) = plan.downcast_ref::<WorkTableExec>() {
        if work_table.rows.stored().is_some() {
            return Ok(None);
        }
        let found = work_table.read(Some(context))?;
        let is_small = || {
            found.iter().map(RecordBatch::num_rows).sum::<usize>() <= SOURCE_ROWS_MAX
                && found.iter().map(batch_bytes).sum::<usize>() <= JOINED_BYTES_MAX
        };
        return Ok((!work_table.is_intermediate() || is_small()).then_some(found));
    }
    if let Some(search) = plan.downcast_ref::<SearchExec>() {
        return search.rows_inline(context, run.memory, |plan| rows(plan, run));
    }
    if let Some(rounds) = plan.downcast_ref::<TopKRoundsExec>() {
        return rounds.rows_inline(|plan| rows(plan, run));
    }
    if let Some(rounds) = plan.downcast_ref::<SortedRoundsExec>() {
        return rounds.inline_plan().map_or(Ok(None), |complete| rows(complete, run));
    }
    if let Some(fetch) = plan.downcast_ref::<FetchColumnsExec>() {
        let Some(found) = rows(plan.children()[0], run)? else { return Ok(None) };
        return fetch.rows_inline(&found, context.as_ref());
    }
    if let Some(offset) = plan.downcast_ref::<IndexOffsetExec>() {
        return offset.plan_inline(context.as_ref())?.map_or(Ok(None), |page| rows(&page, run));
    }
    if let Some(groups) = plan.downcast_ref::<WholeGroupsExec>() {
        return rows(plan.children()[0], run)?.map(|found| groups.of_input(found)).transpose();
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        return aggregated(aggregate, run);
    }
    if let Some(windows) = windows_of(plan) {
        let input = plan.children()[0];
        let Some(found) = rows(input, run)? else { return Ok(None) };
        let found = concat_batches(&input.schema(), &found)?;
        if found.num_rows() == 0 {
            return Ok(Some(Vec::new()));
        }
        if copies_too_much(plan.as_ref(), found.num_rows()) {
            return Ok(None);
        }
        let Some(calls) = calls_of(plan)? else { return over(vec![found], plan, run) };
        let partitions = KeyChanges::of(windows[0].partition_by().to_vec()).starts(&found)?;
        let Some(results) = Window::new(&calls, windows[0].order_by()).of_all(&found, &partitions)? else {
            return Ok(None);
        };
        return Ok(Some(vec![RecordBatch::try_new(plan.schema(), [found.columns(), &results].concat())?]));
    }
    if let Some(unnest) = plan.downcast_ref::<UnnestExec>() {
        let Some(found) = input_of_unnest(unnest, run)? else { return Ok(None) };
        if found.iter().any(|batch| unnested_bytes(unnest, batch) > JOINED_BYTES_MAX) {
            return Ok(None);
        }
        return unnest::unnested(unnest, &found)?
            .map_or_else(|| over(found, plan, run), |rows| Ok(Some(rows)));
    }
    if plan.is::<LazyMemoryExec>() {
        // The copy has its own metrics, which would otherwise grow with each run of a cached plan.
        let first = polled(&LocalLimitExec::new(plan.clone().reset_state()?, SOURCE_ROWS_MAX + 1), run)?;
        return Ok(
            first.filter(|rows| rows.iter().map(RecordBatch::num_rows).sum::<usize>() <= SOURCE_ROWS_MAX)
        );
    }
    if let Some(apply) = plan.downcast_ref::<LateralApplyExec>() {
        let Some(outer) = rows(plan.children()[0], run)? else { return Ok(None) };
        return apply.rows_inline(&outer, (run.task)(), JOINED_BYTES_MAX);
    }
    if let Some(scan) = plan.downcast_ref::<SystemScanExec>() {
        return scan.rows_inline(context);
    }
    let Some(with_values) = plan.downcast_ref::<SubqueriesExec>().map(|it| &it.parts) else {
        return Ok((run.others)(plan, run));
    };
    // Clear the results of the previous run.
    with_values.results().clear();
    for subquery in with_values.subqueries() {
        let Some(value) = value(&subquery.plan, run)? else { return Ok(None) };
        with_values.results().set(subquery.index, value)?;
    }
    rows(with_values.input(), run)
}

/// The rows with the lists of an unnest, unless these are long series.
fn input_of_unnest(unnest: &UnnestExec, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let Some((columns, input)) = SeriesColumns::of(unnest) else { return rows(unnest.input(), run) };
    let Some(found) = rows(input, run)? else { return Ok(None) };
    found.iter().filter(|batch| batch.num_rows() > 0).map(|batch| columns.if_short(batch)).collect()
}

/// Whether a merge reads the partitions of one sort, rather than branches that are sorted separately.
fn sorts(merge: &Arc<dyn ExecutionPlan>) -> bool {
    let mut input = merge.children()[0];
    while matches!(role(input), Role::Projects | Role::Passes) {
        input = input.children()[0];
    }
    input.is::<SortExec>()
}

/// Runs an operator with one input over rows that have already been found.
fn over(
    found: Vec<RecordBatch>,
    plan: &Arc<dyn ExecutionPlan>,
    run: &Run<'_>,
) -> Result<Option<Vec<RecordBatch>>> {
    let input = in_memory(found, plan.children()[0]);
    polled(replace_children_if_necessary(plan.clone().reset_state()?, vec![input])?.as_ref(), run)
}

fn filtered(filter: &FilterExec, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let Some(found) = rows(filter.input(), run)? else { return Ok(None) };
    if copies_too_much(filter, found.iter().map(RecordBatch::num_rows).sum()) {
        return Ok(None);
    }
    let passing = found.into_iter().map(|mut batch| {
        let passes = passes(filter.predicate(), &batch)?;
        if passes.true_count() < batch.num_rows() {
            batch = filter_record_batch(&batch, &passes)?;
        }
        match filter.projection() {
            Some(kept) => Ok(batch.project(kept)?),
            None => Ok(batch),
        }
    });
    match (passing.collect::<Result<_>>(), filter.fetch()) {
        // The stream may end before the row that fails.
        (Err(_), Some(_)) => Ok(None),
        (passing, fetch) => Ok(Some(limited(passing?, 0, fetch))),
    }
}

/// Sorts a few rows, such as those that a lookup finds or that an index returns in order.
fn sorted(sort: &Plan, order: &LexOrdering, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let input = sort.children()[0];
    let Some(found) = rows(input, run)? else { return Ok(None) };
    if copies_too_much(sort.as_ref(), found.iter().map(RecordBatch::num_rows).sum()) {
        return Ok(None);
    }
    Ok(Some(vec![sort_batch(&concat_batches(&input.schema(), &found)?, order, sort.fetch())?]))
}

/// Runs an aggregate over a few rows.
fn aggregated(aggregate: &AggregateExec, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let Some(first) = over_raw_rows(aggregate) else { return Ok(None) };
    let is_plain = aggregate.group_expr().is_true_no_grouping() && first.group_expr().is_true_no_grouping();
    // An aggregate over sorted rows ends a group when its key changes, although the next branch may have that key again.
    if !is_plain
        && is_sorted_by_branch(first.input())
        && first.required_input_ordering().iter().any(Option::is_some)
    {
        return Ok(None);
    }
    let Some(found) = rows(first.input(), run)? else { return Ok(None) };
    if copies_too_much(first, found.iter().map(RecordBatch::num_rows).sum()) {
        return Ok(None);
    }
    if !is_plain {
        let whole = AggregateExec::try_new(
            AggregateMode::Single,
            first.group_expr().clone(),
            first.aggr_expr().to_vec(),
            first.filter_expr().to_vec(),
            in_memory(found, first.input()),
            first.input_schema(),
        )?;
        let groups = polled(&whole, run)?;
        let named = |batch| named(batch, aggregate.schema());
        return groups.map(|groups| groups.into_iter().map(named).collect()).transpose();
    }
    let values = first.aggr_expr().iter().zip(first.filter_expr()).map(|(call, condition)| {
        let mut value = call.create_accumulator()?;
        let sorted = match LexOrdering::new(call.order_bys().to_vec()) {
            Some(order) => {
                let all = concat_batches(&first.input().schema(), &found)?;
                Cow::Owned(vec![sort_batch(&all, &order, None)?])
            }
            None => Cow::Borrowed(&found),
        };
        // An ordered aggregate also receives its sort keys.
        let args: Vec<_> = call
            .expressions()
            .into_iter()
            .chain(call.order_bys().iter().map(|key| key.expr.clone()))
            .collect();
        for batch in sorted.iter() {
            let batch = match condition {
                Some(condition) => Cow::Owned(filter_record_batch(batch, &passes(condition, batch)?)?),
                None => Cow::Borrowed(batch),
            };
            let args = args.iter().map(|arg| arg.evaluate(&batch)?.into_array(batch.num_rows()));
            value.update_batch(&args.collect::<Result<Vec<_>>>()?)?;
        }
        value.evaluate()?.to_array()
    });
    let row = RecordBatch::try_new(aggregate.schema(), values.collect::<Result<_>>()?)?;
    Ok(Some(vec![row]))
}

/// A longer `generate_series` runs as a stream, and so do more rows from another part of the statement.
pub(crate) const SOURCE_ROWS_MAX: usize = 1_000;
/// Larger results are left to operators that account for their memory.
const JOINED_BYTES_MAX: usize = 16 << 20;
/// The most times that an operator over in-memory rows is polled. It pauses only to yield to other tasks.
const POLLS_MAX: usize = 64;

/// Collects the output of an operator over in-memory rows, by polling it on this thread.
fn polled(plan: &dyn ExecutionPlan, run: &Run<'_>) -> Result<Option<Vec<RecordBatch>>> {
    let mut stream = plan.execute(0, (run.task)())?;
    let mut found = Vec::new();
    let mut bytes = 0;
    for _ in 0..POLLS_MAX {
        match stream.next().now_or_never() {
            Some(Some(batch)) => {
                found.push(batch?);
                bytes += found.last().map_or(0, batch_bytes);
                if bytes > JOINED_BYTES_MAX {
                    return Ok(None);
                }
            }
            Some(None) => return Ok(Some(found)),
            None => {}
        }
    }
    Ok(None)
}

/// A batch with the columns of `rows` under the names that an operator gives them.
pub(crate) fn named(rows: RecordBatch, schema: SchemaRef) -> Result<RecordBatch> {
    let (_, columns, count) = rows.into_parts();
    Ok(RecordBatch::try_new_with_options(
        schema,
        columns,
        &RecordBatchOptions::new().with_row_count(Some(count)),
    )?)
}

/// Applies OFFSET and LIMIT.
fn limited(mut rows: Vec<RecordBatch>, mut skip: usize, fetch: Option<usize>) -> Vec<RecordBatch> {
    let mut left = fetch.unwrap_or(usize::MAX);
    for batch in &mut rows {
        let start = skip.min(batch.num_rows());
        let count = left.min(batch.num_rows() - start);
        if count < batch.num_rows() {
            *batch = batch.slice(start, count);
        }
        (skip, left) = (skip - start, left - count);
    }
    rows
}

/// The value of a scalar subquery, which is NULL if it finds no row.
fn value(plan: &Arc<dyn ExecutionPlan>, run: &Run<'_>) -> Result<Option<ScalarValue>> {
    let batches = match rows(plan, run).map_err(from_datafusion) {
        Ok(Some(batches)) => batches,
        Err(error) if !is_deferrable(&error) => return Err(to_datafusion(error)),
        // The operator raises such an error only if the value is needed.
        Ok(None) | Err(_) => return Ok(None),
    };
    let mut found = batches.iter().filter(|batch| batch.num_rows() > 0);
    match (found.next(), found.next()) {
        (None, _) => ScalarValue::try_from(plan.schema().field(0).data_type()).map(Some),
        (Some(row), None) if row.num_rows() == 1 => ScalarValue::try_from_array(row.column(0), 0).map(Some),
        _ => Ok(None),
    }
}
