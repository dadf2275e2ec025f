//! The index loop, which runs the plan of a correlated subquery for a slice of outer rows at once. Every inner row carries the number
//! of its outer row. A scan searches its index for each outer row, and the operators above it work on the rows of the whole slice, so
//! their fixed costs are paid once.
//!
//! The loop is only a shortcut. It gives up on any error, and if the outer rows have many inner ones. The plan then runs for each outer
//! row by itself, which stops at its `LIMIT`, counts its memory, and raises only the errors that the query really reaches.
//!
//! | file | job |
//! |---|---|
//! | `rows.rs` | represents outer and inner rows |
//! | `scope.rs` | makes expressions read the outer values as columns |
//! | `scans.rs`, `joins.rs`, `groups.rs`, `order.rs`, `columns.rs` | implement the operators |
//! | `slices.rs` | runs the loop for the outer values that it has not seen yet |

mod columns;
mod groups;
mod joins;
mod order;
mod rows;
mod scans;
mod scope;
mod slices;

pub(crate) use slices::{SLICE_ROWS, Slices};

use crate::operators::rounds::TopKRoundsExec;
use crate::plan_nodes::{Plan, Role, SHARED_QUERY, is_sorted_by_branch, role};
use crate::scan::CollectionScanExec;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use rows::Node;
use scope::Scope;

/// The operators of a plan in the form that handles many outer rows.
#[derive(Debug)]
pub(crate) struct IndexLoop(Node);

impl IndexLoop {
    /// Translates a plan whose parameters of these names are the columns of the outer rows. Returns `None` if it has an operator that
    /// has no such form, or compares a table with the outer rows without an index.
    pub(crate) fn of(plan: &Plan, outer: &[String]) -> Option<IndexLoop> {
        translated(plan, &Scope::new(outer, translated)).map(IndexLoop)
    }
}

/// A plan that reads no outer value runs once for the whole slice. Only a translation can tell that, because unknown operators may
/// hide their expressions.
fn translated(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    // The limit is meant for each branch, but the first branch would use it up.
    if plan.fetch().is_some() && is_sorted_by_branch(plan) {
        return None;
    }
    let reads_before = scope.reads();
    let node = order::limited(
        operator(plan, scope)?,
        plan.downcast_ref().map_or(0, GlobalLimitExec::skip),
        plan.fetch(),
    );
    Some(if scope.reads() == reads_before { Node::Fixed(plan.clone()) } else { node })
}

/// Translates the top operator of a plan, without its limit.
fn operator(plan: &Plan, scope: &Scope<'_>) -> Option<Node> {
    if let Some(scan) = plan.downcast_ref::<CollectionScanExec>() {
        return scans::scan(plan, scan, scope);
    }
    let (inputs, is_single) =
        (plan.children(), |plan: &Plan| plan.output_partitioning().partition_count() == 1);
    let input = || scope.translate(inputs.first()?);
    match role(plan) {
        Role::Constant if is_single(plan) => Some(Node::Fixed(plan.clone())),
        Role::Other if plan.name() == SHARED_QUERY => Some(Node::Fixed(plan.clone())),
        Role::Projects => columns::projection(plan.downcast_ref()?, input()?, scope),
        Role::Filters => columns::filter(plan.downcast_ref()?, input()?, scope),
        Role::Joins => joins::join(plan, scope),
        Role::Unites => order::union(plan, scope),
        Role::Sorts => {
            let merged = || plan.downcast_ref().map(SortPreservingMergeExec::expr);
            order::sort(plan, plan.downcast_ref().map(SortExec::expr).or_else(merged)?, input()?, scope)
        }
        // All rows are in one partition here, which has no order if it stands for several sorted ones.
        // A limit for each unordered partition may leave any rows, because the same limit for all of them follows.
        Role::Limits if is_single(plan) || plan.output_ordering().is_none() => input(),
        Role::Moves if plan.output_ordering().is_none() || is_single(inputs[0]) => input(),
        Role::Passes => input(),
        // The second input is the complete plan.
        Role::Other if plan.is::<TopKRoundsExec>() => scope.translate(inputs.get(1)?),
        Role::Other => groups::operator(plan, scope).or_else(|| columns::subqueries(plan, scope)),
        Role::Constant | Role::Limits | Role::Moves => None,
    }
}
