//! Estimates how many rows a plan reads. The estimates err upwards, because an operator that can spill costs little if its rows fit.

use super::expansions::expanded_rows;
use crate::known_rows::series_rows;
use crate::operators::work_table::WorkTableExec;
use crate::plan_nodes::{Plan, Role, is_transparent, role};
use crate::scan::CollectionScanExec;
use datafusion::common::Statistics;
use datafusion::physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use std::sync::Arc;

/// The rows of a source whose size is known only once it has run.
pub(super) const MANY_ROWS: usize = 1 << 32;

/// The rows of all tables, series and expansions that a plan reads, whatever its filters leave of them.
pub(super) fn rows_read(plan: &Plan) -> usize {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scan.table_rows().unwrap_or(0) as usize;
    }
    if let Some(rows) = plan.downcast_ref::<WorkTableExec>().and_then(|table| table.rows.count()) {
        return rows;
    }
    let inputs = plan.children();
    if inputs.is_empty() {
        return series_rows(plan).or_else(|| expected_rows(plan)).unwrap_or(0);
    }
    let below = inputs.into_iter().map(rows_read).fold(0, usize::saturating_add);
    below.saturating_add(if plan.name() == "RecursionExec" { MANY_ROWS } else { expanded_rows(plan, below) })
}

/// As [`rows_read`], for the input of a sort with a limit. An index in the order of the sort confines a scan to the first rows.
pub(super) fn rows_sorted(input: &Plan) -> usize {
    match input.downcast_ref::<CollectionScanExec>() {
        Some(scan) if scan.order_index().is_some() => expected_rows(input).unwrap_or(MANY_ROWS),
        None if role(input) == Role::Projects || is_transparent(input) => {
            input.children().into_iter().map(rows_sorted).sum()
        }
        _ => rows_read(input),
    }
}

pub(super) fn expected_rows(plan: &Plan) -> Option<usize> {
    statistics(plan)?.num_rows.get_value().copied()
}

pub(super) fn statistics(plan: &Plan) -> Option<Arc<Statistics>> {
    StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new()).ok()
}
