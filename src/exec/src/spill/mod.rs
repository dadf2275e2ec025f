//! Fits a plan to the memory limit just before it runs. DataFusion's sorts and aggregates spill by themselves, if their batches are small
//! enough. Hash joins, windows and sorts with a limit do not, so large ones are replaced.
//!
//! | file | job |
//! |---|---|
//! | `files.rs` | gives DataFusion's operators the session's temporary files |
//! | `join.rs` | is the hash join that looks at the size of its build side first |
//! | `not_in.rs` | makes an ordinary join of a large NOT IN |
//! | `partitioned_join.rs` | joins two large inputs in parts |
//! | `window.rs` | computes window functions one partition at a time |
//! | `window_inputs.rs` | reduces rows to what those functions read |

pub(crate) mod files;
pub(crate) mod join;
mod not_in;
mod partitioned_join;
mod window;
mod window_inputs;

use crate::context::BATCH_ROWS;
use crate::plan_nodes::{LOCK_ROWS, Node, Plan, Role, SHARED_QUERY, role};
use crate::scan::CollectionScanExec;
use arrow::datatypes::{DataType, Schema};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion::physical_plan::windows::WindowAggExec;
use join::{SpillingJoinExec, build_bytes_max};
use std::sync::Arc;
use window::SpillingWindowExec;

/// The bytes that a value of varying length is assumed to have.
const VARYING_BYTES: usize = 256;
/// The batches of all tasks take this share of the limit. A merge of sorted files holds four batches of each file.
const BATCH_SHARE: usize = 256;
/// The batches of a scan whose rows no operator holds may be this many times larger.
const STREAMED_FACTOR: usize = 8;
const BATCH_ROWS_MIN: usize = 32;
/// A sort keeps the rows of its limit in memory if they take at most this share of the memory limit.
const TOP_ROWS_SHARE: usize = 32;
/// DataFusion may hold the input of a window if that is expected to take at most this share of the memory limit.
const WINDOW_SHARE: usize = 128;
/// A join may have to spill if its tables are this many times smaller than its memory, because their rows may be longer than assumed.
const JOIN_MARGIN: usize = 16;

/// The bytes of a row, if each value of varying length has `varying` of them.
pub(crate) fn row_bytes(schema: &Schema, varying: usize) -> usize {
    let width = |ty: &DataType| match ty {
        DataType::FixedSizeList(item, len) => Some(item.data_type().primitive_width()? * *len as usize),
        DataType::FixedSizeBinary(len) => Some(*len as usize),
        DataType::Boolean => Some(1),
        other => other.primitive_width(),
    };
    schema.fields().iter().map(|field| width(field.data_type()).unwrap_or(varying)).sum()
}

/// The plan with operators that can spill in place of those that may need too much memory. The result runs once.
pub(crate) fn within_memory(plan: Plan, limit_bytes: usize) -> Result<Transformed<Plan>> {
    if !Node::of(&plan).runs_inputs_once {
        return Ok(Transformed::no(plan));
    }
    plan.map_children(|input| within_memory(input, limit_bytes))?.transform_data(|plan| {
        let bytes = |rows: usize, of: &Plan| rows.saturating_mul(row_bytes(&of.schema(), VARYING_BYTES));
        if let Some(join) = plan.downcast_ref::<HashJoinExec>()
            && bytes(rows_read(join.left()), join.left()) > build_bytes_max(limit_bytes) / JOIN_MARGIN
        {
            return Ok(Transformed::yes(SpillingJoinExec::over(plan)));
        }
        if let Some(window) = plan.downcast_ref::<WindowAggExec>()
            && bytes(rows_read(window.input()), window.input()) > limit_bytes / WINDOW_SHARE
        {
            return Ok(Transformed::yes(SpillingWindowExec::over(plan)));
        }
        if let Some(sort) = plan.downcast_ref::<SortExec>()
            && let Some(rows) = sort.fetch().filter(|rows| *rows > BATCH_ROWS_MIN)
            && bytes(rows.min(rows_read(sort.input())), &plan) > limit_bytes / TOP_ROWS_SHARE
        {
            let whole = SortExec::new(sort.expr().clone(), sort.input().clone())
                .with_preserve_partitioning(sort.preserve_partitioning());
            return Ok(Transformed::yes(Arc::new(LocalLimitExec::new(Arc::new(whole), rows)) as Plan));
        }
        Ok(Transformed::no(plan))
    })
}

/// The rows of all tables and series that a plan reads, whatever its filters leave of them.
fn rows_read(plan: &Plan) -> usize {
    match (plan.downcast_ref::<CollectionScanExec>(), plan.children().as_slice()) {
        (Some(scan), _) => scan.table_rows().unwrap_or(0) as usize,
        (None, []) => {
            let statistics = StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new());
            statistics.ok().and_then(|it| it.num_rows.get_value().copied()).unwrap_or(0)
        }
        (None, inputs) => inputs.iter().map(|input| rows_read(input)).fold(0, usize::saturating_add),
    }
}

/// The rows of a batch for one run of a plan. Wide rows get smaller batches, especially if an operator holds many of them.
pub(crate) fn batch_rows(plan: &Plan, limit_bytes: usize, tasks: usize) -> usize {
    if sorts_views_of_series(plan) {
        return BATCH_ROWS;
    }
    (limit_bytes / BATCH_SHARE / tasks / widest_held_row(plan).max(1)).clamp(BATCH_ROWS_MIN, BATCH_ROWS)
}

/// A series always comes in full batches. A sort would cut those into smaller ones, and count the whole buffer of a string view, which
/// `md5` returns, for each of them.
fn sorts_views_of_series(plan: &Plan) -> bool {
    let has_views = || plan.schema().fields().iter().any(|field| *field.data_type() == DataType::Utf8View);
    let has_series = || matches!(plan.exists(|node| Ok(node.is::<LazyMemoryExec>())), Ok(true));
    plan.is::<SortExec>() && has_views() && has_series()
        || plan.children().into_iter().any(sorts_views_of_series)
}

fn widest_held_row(plan: &Plan) -> usize {
    let holds_rows = match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => !aggregate.group_expr().is_empty(),
        None if plan.is::<SortExec>() => plan.fetch().is_none(),
        None => role(plan) == Role::Joins || [LOCK_ROWS, SHARED_QUERY].contains(&plan.name()),
    };
    let of_input = |input: &Plan| {
        let own = if holds_rows { row_bytes(&input.schema(), VARYING_BYTES) } else { 0 };
        own.max(widest_held_row(input))
    };
    let streamed = || row_bytes(&plan.schema(), VARYING_BYTES) / STREAMED_FACTOR;
    plan.children().into_iter().map(of_input).max().unwrap_or_else(streamed)
}
