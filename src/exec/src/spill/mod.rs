//! Fits a plan to the memory limit just before it runs. DataFusion's sorts and aggregates spill by themselves, if their batches are small
//! enough. Joins, sorts with a limit and aggregates that collect their values do not, so large ones are replaced. So are windows of any size.
//!
//! | file | job |
//! |---|---|
//! | `aggregate.rs` | computes collecting aggregates over a large input in parts |
//! | `collected_values.rs` | finds the joins that copy the results of collecting aggregates |
//! | `computed_keys.rs` | computes the keys of a sort only once |
//! | `copied_constants.rs` | keeps the batches of expressions that copy a long constant small |
//! | `expansions.rs` | estimates the rows of unnests and lateral joins |
//! | `files.rs` | gives DataFusion's operators the session's temporary files |
//! | `first_match.rs` | ends the nested loop of EXISTS at the first match of each row |
//! | `first_partner.rs` | does the same for a hash join with a further condition |
//! | `join.rs` | is the join that looks at the size of its build side first |
//! | `long_lists.rs` | cuts the lists that are unnested |
//! | `nested_loop.rs` | joins two large inputs without keys in blocks |
//! | `not_in.rs` | makes an ordinary join of a large NOT IN |
//! | `partitioned_join.rs` | joins two large inputs in parts |
//! | `parts.rs` | divides rows into files by their keys |
//! | `row_counts.rs` | estimates how many rows a plan reads |
//! | `row_in.rs` | finds the equal rows of IN and NOT IN over several columns by a hash join |
//! | `small_batches.rs` | cuts the input of an operator that makes long values |
//! | `stand_in.rs` | is the operator that replaces an aggregate or a window |
//! | `widths.rs` | estimates the size of an operator's rows |
//! | `window.rs` | holds the rows that wait for the results of window functions |

mod aggregate;
pub(crate) mod collected_values;
mod computed_keys;
pub(crate) mod copied_constants;
mod expansions;
pub(crate) mod files;
mod first_match;
pub(crate) mod first_partner;
pub(crate) mod join;
pub(crate) mod long_lists;
mod nested_loop;
mod not_in;
mod partitioned_join;
mod parts;
mod row_counts;
mod row_in;
mod small_batches;
mod stand_in;
pub(crate) mod widths;
mod window;

pub(crate) use stand_in::as_planned;

use crate::context::{BATCH_ROWS, with_config};
use crate::memory::{SMALL_SHARE, budget_of};
use crate::plan_nodes::{LOCK_ROWS, Node, Plan, Role, SHARED_QUERY, SMALL_BATCHES, SPILLING_AGGREGATE, role};
use crate::scan::value_widths::fixed_width;
use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::prelude::SessionConfig;
use join::{LOOPED_ROWS_MAX, SpillingJoinExec, build_bytes_max};
use row_counts::{expected_rows, rows_read, rows_sorted};
use row_in::RowIn;
use stand_in::StandInExec;
use std::sync::Arc;
use widths::{computed_bytes, copied_subqueries, output_bytes, subquery_bytes};

/// The batches of all tasks take this share of the limit. A merge of sorted files holds four batches of each file.
const BATCH_SHARE: usize = 256;
/// The batches of a scan whose rows no operator holds may be this many times larger.
const STREAMED_FACTOR: usize = 8;
/// A batch has at least this many rows, or as many as fit in this size.
const BATCH_ROWS_MIN: usize = 32;
const BATCH_BYTES_MIN: usize = 256 << 10;
/// A sort keeps the rows of its limit in memory if they take at most this share of the memory limit.
const TOP_ROWS_SHARE: usize = 32;
/// A heap of more rows is slower than a full sort, unless the input has this many times as many rows.
const HEAP_ROWS_MAX: usize = 512;
const SORTED_PER_KEPT_ROW: usize = 4;
/// A join or an aggregate may have to spill if its tables are this many times smaller than its memory, because their rows may be longer
/// than assumed.
const HASH_TABLE_MARGIN: usize = 16;

/// The plan with operators that can spill in place of those that may need too much memory. The result runs once.
pub(crate) fn within_memory(plan: Plan, limit_bytes: usize) -> Result<Transformed<Plan>> {
    let (node, mut positions) = (Node::of(&plan), 0..);
    let fitted = plan.map_children(|input| match positions.next().is_some_and(|at| node.runs_once(at)) {
        true => within_memory(input, limit_bytes),
        false => Ok(Transformed::no(input)),
    });
    let fitted = fitted?.transform_data(copied_constants::with_small_inputs)?;
    fitted.transform_data(|plan| {
        let bytes = |rows: usize, of: &Plan| rows.saturating_mul(output_bytes(of));
        let input_bytes = |of: &Plan| bytes(rows_read(of.children()[0]), of.children()[0]);
        let may_not_fit = |of: &Plan| input_bytes(of) > build_bytes_max(limit_bytes) / HASH_TABLE_MARGIN;
        // Most cross joins attach a single row, and their cached plans are quicker if they stay as they are.
        // A value of varying length may be of any size, though.
        let is_large_cross_join = plan.downcast_ref::<CrossJoinExec>().is_some_and(|join| {
            input_bytes(&plan) > build_bytes_max(limit_bytes) && expected_rows(join.left()) != Some(1)
                || join.left().schema().fields().iter().any(|field| fixed_width(field.data_type()).is_none())
        });
        let is_large_loop = plan.downcast_ref::<NestedLoopJoinExec>().is_some_and(|join| {
            let can_stop_early = first_match::condition(join).is_some_and(|condition| {
                rows_read(join.left()).saturating_mul(rows_read(join.right()))
                    > first_match::pairs_max(condition)
            });
            (can_stop_early || may_not_fit(&plan)) && expected_rows(join.left()) != Some(1)
                || RowIn::of(join).is_some() && rows_read(join.left()) > LOOPED_ROWS_MAX
        });
        let copies_collected = (plan.is::<HashJoinExec>() || plan.is::<NestedLoopJoinExec>())
            && collected_values::sides_with_collected(&plan).contains(&true);
        let has_needless_pairs = plan.downcast_ref::<HashJoinExec>().is_some_and(|join| {
            first_partner::condition(join).is_some_and(|condition| {
                rows_read(join.left()).saturating_mul(rows_read(join.right()))
                    > first_match::pairs_max(condition)
            })
        });
        if plan.is::<HashJoinExec>() && may_not_fit(&plan)
            || has_needless_pairs
            || is_large_cross_join
            || is_large_loop
            || copies_collected
        {
            return Ok(Transformed::yes(SpillingJoinExec::over(plan)));
        }
        if let Some(whole) = aggregate::in_one_stage(&plan).filter(may_not_fit) {
            return Ok(Transformed::yes(StandInExec::over(whole, aggregate::rows)));
        }
        if let Some(window) = window::in_place_of(&plan)? {
            return Ok(Transformed::yes(window));
        }
        if let Some(sort) = plan.downcast_ref::<SortExec>()
            && let Some(rows) = sort.fetch().filter(|rows| *rows > BATCH_ROWS_MIN)
            && let row_bytes = output_bytes(&plan) + copied_constants::copied_bytes(sort)
            && (rows.min(rows_read(sort.input())).saturating_mul(row_bytes) > limit_bytes / TOP_ROWS_SHARE
                || rows > HEAP_ROWS_MAX && rows_sorted(sort.input()) / SORTED_PER_KEPT_ROW <= rows)
        {
            let whole = SortExec::new(sort.expr().clone(), sort.input().clone())
                .with_preserve_partitioning(sort.preserve_partitioning());
            let whole: Plan = Arc::new(whole);
            let whole = computed_keys::in_place_of(&whole)?.unwrap_or(whole);
            return Ok(Transformed::yes(Arc::new(LocalLimitExec::new(whole, rows)) as Plan));
        }
        if let Some(sort) = computed_keys::in_place_of(&plan)? {
            return Ok(Transformed::yes(sort));
        }
        // A filter gathers its rows into batches of a size that is fixed when it is planned. It passes on larger ones as they are.
        if let Some(filter) =
            plan.downcast_ref::<FilterExec>().filter(|_| collected_values::has_copies(&plan))
        {
            return Ok(Transformed::yes(Arc::new(filter.with_batch_size(1)?) as Plan));
        }
        if let Some(filter) = plan.downcast_ref::<FilterExec>()
            && let rows = (limit_bytes / BATCH_SHARE * STREAMED_FACTOR).max(BATCH_BYTES_MIN)
                / output_bytes(&plan).max(1)
            && rows < filter.batch_size()
            && rows < rows_read(&plan)
        {
            return Ok(Transformed::yes(Arc::new(filter.with_batch_size(rows.max(1))?) as Plan));
        }
        if let Some(cut) = plan.downcast_ref().and_then(long_lists::cut_input) {
            return plan.map_children(|_| Ok(Transformed::yes(cut.clone())));
        }
        if !copied_subqueries(&plan).is_empty() && rows_read(&plan) > BATCH_ROWS_MIN {
            let (projection, bytes_max) = (plan.clone(), limit_bytes / BATCH_SHARE * STREAMED_FACTOR);
            let rows = move || bytes_max / subquery_bytes(&projection).max(1);
            return plan
                .map_children(|input| Ok(Transformed::yes(small_batches::of_at_most(input, rows.clone()))));
        }
        if computed_bytes(&plan) * BATCH_ROWS > limit_bytes / BATCH_SHARE * STREAMED_FACTOR {
            return plan.map_children(|input| Ok(Transformed::yes(small_batches::of(input))));
        }
        Ok(Transformed::no(plan))
    })
}

/// Runs a plan that an operator starts by itself, as for an outer row or a step of a recursion. Such a plan is fitted only now.
pub(crate) fn execute(plan: Plan, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
    let plan = within_memory(plan, budget_of(task.memory_pool()).spill_limit_bytes())?.data;
    let task = with_fitting_batches(&plan, task);
    execute_stream(plan, task)
}

/// The task for a part of a run, with smaller batches if the rows of that part call for them.
fn with_fitting_batches(plan: &Plan, task: Arc<TaskContext>) -> Arc<TaskContext> {
    let (config, limit_bytes) = (task.session_config(), budget_of(task.memory_pool()).spill_limit_bytes());
    match batch_rows(plan, limit_bytes, config.target_partitions()) {
        rows if rows < config.batch_size() => with_config(&task, config.clone().with_batch_size(rows)),
        _ => task,
    }
}

/// The configuration for one run of a plan, if the memory limit calls for another than the given one.
pub(crate) fn fitted_config(
    config: &SessionConfig,
    plan: &Plan,
    limit_bytes: usize,
) -> Option<SessionConfig> {
    let rows = batch_rows(plan, limit_bytes, config.target_partitions());
    // A sort concatenates the batches of a small input, and fails if the pool refuses the few bytes that this can add. The pool
    // refuses nothing to an operator below twice this size.
    let concatenated_max = limit_bytes / SMALL_SHARE / 2;
    let concatenated = config.options().execution.sort_in_place_threshold_bytes;
    (rows != BATCH_ROWS || concatenated > concatenated_max).then(|| {
        config
            .clone()
            .with_batch_size(rows)
            .with_sort_in_place_threshold_bytes(concatenated.min(concatenated_max))
    })
}

/// The rows of a batch for one run of a plan. Wide rows get smaller batches, especially if an operator holds many of them.
fn batch_rows(plan: &Plan, limit_bytes: usize, tasks: usize) -> usize {
    if sorts_views_of_series(plan) {
        return BATCH_ROWS;
    }
    let row_bytes = widest_held_row(plan).max(1);
    let rows_min = (BATCH_BYTES_MIN / row_bytes).clamp(2, BATCH_ROWS_MIN);
    (limit_bytes / BATCH_SHARE / tasks / row_bytes).clamp(rows_min, BATCH_ROWS)
}

/// A series always comes in full batches. A sort would cut those into smaller ones, and count the whole buffer of a string view, which
/// `md5` returns, for each of them.
fn sorts_views_of_series(plan: &Plan) -> bool {
    let has_views = || plan.schema().fields().iter().any(|field| *field.data_type() == DataType::Utf8View);
    plan.is::<SortExec>() && has_views() && has_uncut_series(plan)
        || plan.children().into_iter().any(sorts_views_of_series)
}

fn has_uncut_series(plan: &Plan) -> bool {
    plan.is::<LazyMemoryExec>()
        || plan.name() != SMALL_BATCHES && plan.children().into_iter().any(has_uncut_series)
}

fn widest_held_row(plan: &Plan) -> usize {
    let streamed = || output_bytes(plan) / STREAMED_FACTOR;
    // The rows that it reads have a batch size of their own, so it counts as a source.
    if long_lists::is_fitted_unnest(plan) {
        return streamed();
    }
    let holds_rows = match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => !aggregate.group_expr().is_empty(),
        None if as_planned(plan).is::<SortExec>() => as_planned(plan).fetch().is_none(),
        None => {
            role(plan) == Role::Joins || [LOCK_ROWS, SHARED_QUERY, SPILLING_AGGREGATE].contains(&plan.name())
        }
    };
    let of_input = |input: &Plan| {
        let own = if holds_rows { output_bytes(input) } else { 0 };
        own.max(widest_held_row(input))
    };
    let below = plan.children().into_iter().map(of_input).max().unwrap_or_else(streamed);
    // A join tests its condition on a batch of pairs, however small the batches of its inputs are.
    let copied = if role(plan) == Role::Joins { copied_constants::copied_bytes(plan.as_ref()) } else { 0 };
    below.max(copied).max(computed_bytes(plan) / STREAMED_FACTOR)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // tests
mod tests {
    use super::*;
    use crate::plan_nodes::Expression;
    use arrow::datatypes::{Field, Schema};
    use datafusion::common::UnnestOptions;
    use datafusion::physical_expr::expressions::Column;
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion::physical_plan::projection::ProjectionExec;
    use datafusion::physical_plan::unnest::{ListUnnest, UnnestExec};

    #[test]
    fn narrow_items_of_wide_rows_come_in_full_batches() {
        const LIMIT_BYTES: usize = 128 << 20;
        let wide = Schema::new(vec![
            Field::new("a", DataType::new_list(DataType::Int32, true), true),
            Field::new("b", DataType::FixedSizeBinary(40_000), true),
        ]);
        let lists = vec![(Arc::new(Column::new("a", 0)) as Expression, "a".to_owned())];
        let lists = ProjectionExec::try_new(lists, Arc::new(EmptyExec::new(Arc::new(wide)))).unwrap();
        let items = Arc::new(Schema::new(vec![Field::new("a", DataType::Int32, true)]));
        let columns = vec![ListUnnest { index_in_input_schema: 0, depth: 1 }];
        let unnest = UnnestExec::new(Arc::new(lists), columns, Vec::new(), items, UnnestOptions::default());
        let fitted = within_memory(Arc::new(unnest.unwrap()), LIMIT_BYTES).unwrap().data;
        assert_eq!(batch_rows(&fitted, LIMIT_BYTES, 2), BATCH_ROWS);
        assert!(batch_rows(fitted.children()[0], LIMIT_BYTES, 2) < 100);
    }
}
