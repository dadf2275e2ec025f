//! Lets one generic plan serve several pages. The plan is made for the last page that it can serve, and each execution puts its own
//! `OFFSET` and `LIMIT` into the plan's topmost limit. The operators below that limit know only the number of rows up to that last page.

use crate::expressions::distances::is_distance;
use crate::expressions::subqueries::has_subquery;
use crate::plan_nodes::{FETCH_COLUMNS, INDEX_OFFSET, Plan, Role, is_transparent, role};
use crate::short_circuit::{Columns, Failure, failure_on_row};
use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::replace_children_if_necessary;
use std::ops::Range;
use std::sync::Arc;

/// Whether a few more rows cost little and change nothing: no expression can fail on one of them, no row is locked, no query runs for each row, and there
/// is no search, whose first rows depend on how many it looks for.
pub fn may_read_ahead(plan: &LogicalPlan) -> bool {
    let objects = |node: &LogicalPlan| {
        let is_list = matches!(node, LogicalPlan::Projection(_));
        let objects_to = |expr: &Expr| {
            is_distance(expr)
                || is_list && has_subquery(expr)
                || failure_on_row(expr, &Columns::of(node)) > Failure::Never
        };
        matches!(
            node,
            LogicalPlan::Subquery(_)
                | LogicalPlan::Extension(_)
                | LogicalPlan::Unnest(_)
                | LogicalPlan::RecursiveQuery(_)
        ) || node.expressions().iter().any(objects_to)
    };
    !plan.exists(|node| Ok(objects(node))).unwrap_or(true)
}

/// The input of an operator that returns one row for each of its input's rows.
fn passed_input(plan: &Plan) -> Option<&Plan> {
    let keeps_rows = is_transparent(plan)
        || role(plan) == Role::Projects
        || [FETCH_COLUMNS, INDEX_OFFSET].contains(&plan.name());
    keeps_rows.then(|| plan.children()[0])
}

/// The rows that the limit at the top of a plan returns.
pub(super) fn page_of(plan: &Plan) -> Option<Range<usize>> {
    match plan.downcast_ref::<GlobalLimitExec>() {
        Some(limit) => Some(limit.skip()..limit.skip().checked_add(limit.fetch()?)?),
        None => page_of(passed_input(plan)?),
    }
}

/// The plan for another page, which must not end after its [own](page_of).
pub(super) fn with_page(plan: &Plan, page: &Range<usize>) -> Result<Plan> {
    if let Some(limit) = plan.downcast_ref::<GlobalLimitExec>() {
        return Ok(Arc::new(GlobalLimitExec::new(limit.input().clone(), page.start, Some(page.len()))));
    }
    let Some(input) = passed_input(plan) else { return internal_err!("the plan of a page has no limit") };
    replace_children_if_necessary(plan.clone(), vec![with_page(input, page)?])
}
