//! The properties of each physical operator that rules, the plan cache and the inline executor depend on.
//!
//! An operator that is not listed here gets conservative defaults: nothing is pushed through it, and its plan is never reused.

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::memory::{DataSourceExec, MemorySourceConfig};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::WindowExpr;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::memory::LazyMemoryExec;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use std::any::{Any, TypeId};
use std::sync::Arc;

/// A physical operator with its inputs.
pub(crate) type Plan = Arc<dyn ExecutionPlan>;
/// A physical expression.
pub(crate) type Expression = Arc<dyn PhysicalExpr>;

/// The names of two nodes of `effects`, in logical and in physical plans, by which the modules below it know them.
pub(crate) const LOCK_ROWS: &str = "LockRows";
/// The name of its logical node if the rows must be taken in order, and only as far as they are wanted.
pub(crate) const LOCK_ROWS_IN_ORDER: &str = "LockRowsInOrder";
pub(crate) const SHARED_QUERY: &str = "SharedQuery";
/// The name of the filter of `effects` that tests growing slices of rows.
pub(crate) const GROWING_FILTER: &str = "GrowingFilterExec";
/// The name of the operator that drops the last group of a round's candidates.
pub(crate) const WHOLE_GROUPS: &str = "WholeGroupsExec";
/// The name of the operator that declares the order of its input.
pub(crate) const IN_ORDER: &str = "InOrderExec";
/// The name of the operator that skips an `OFFSET` in an index.
pub(crate) const INDEX_OFFSET: &str = "IndexOffsetExec";
/// The name of the operator that fetches long values after a limit.
pub(crate) const FETCH_COLUMNS: &str = "FetchColumnsExec";
/// The name of the operator that runs scalar subqueries, which is also that of DataFusion's.
pub(crate) const SCALAR_SUBQUERIES: &str = "ScalarSubqueryExec";
/// The names of the operators of `spill`.
pub(crate) const SPILLING_AGGREGATE: &str = "SpillingAggregateExec";
pub(crate) const SPILLING_JOIN: &str = "SpillingJoinExec";
pub(crate) const SPILLING_WINDOW: &str = "SpillingWindowExec";
/// The name of the operator that cuts batches, which EXPLAIN leaves out.
pub const SMALL_BATCHES: &str = "SmallBatchesExec";

/// The properties of one operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) role: Role,
    /// Whether the operator can run again once its state has been reset.
    pub(crate) is_reusable: bool,
    /// Whether the operator runs each input once and unchanged. Others run an input for each row or round, or inspect it.
    pub(crate) runs_inputs_once: bool,
    /// Whether that holds at least for its first input.
    runs_first_input_once: bool,
}

/// How an operator treats the rows of its inputs. In any role, it may also have a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It returns each partition as it is.
    Passes,
    /// It moves rows between partitions.
    Moves,
    /// It sorts rows, or merges sorted partitions.
    Sorts,
    /// It applies OFFSET and LIMIT.
    Limits,
    /// It computes columns for each row.
    Projects,
    /// It drops rows, and perhaps columns.
    Filters,
    /// It returns the rows of all its inputs.
    Unites,
    /// It pairs the rows of two inputs.
    Joins,
    /// It has no input, and its rows are known when it is planned.
    Constant,
    /// It does anything else.
    Other,
}

impl Node {
    /// The properties of the top operator of a plan. Quiver's own operators are known by name, so that this module imports none.
    pub(crate) fn of(plan: &Plan) -> Node {
        let plain =
            |role| Node { role, is_reusable: true, runs_inputs_once: true, runs_first_input_once: true };
        let unknown = Node {
            role: Role::Other,
            is_reusable: false,
            runs_inputs_once: false,
            runs_first_input_once: false,
        };
        if let Some(role) = role_in_datafusion(plan) {
            return plain(role);
        }
        match plan.name() {
            "UnorderedExec" | IN_ORDER => plain(Role::Passes),
            "AppendExec" => plain(Role::Moves),
            "IndexJoinExec" => plain(Role::Joins),
            SMALL_BATCHES => Node { is_reusable: false, ..plain(Role::Passes) },
            SPILLING_JOIN => Node { is_reusable: false, ..plain(Role::Joins) },
            SPILLING_AGGREGATE | SPILLING_WINDOW => Node { is_reusable: false, ..plain(Role::Other) },
            LOCK_ROWS | SHARED_QUERY | SCALAR_SUBQUERIES | GROWING_FILTER | WHOLE_GROUPS | INDEX_OFFSET
            | FETCH_COLUMNS | "RowByRowExec" => plain(Role::Other),
            "LateralApplyExec" | "RecursionExec" => {
                Node { is_reusable: true, runs_first_input_once: true, ..unknown }
            }
            "Bm25TopKExec"
            | "CollectionScanExec"
            | "FusionCandidatesExec"
            | "RankFusionExec"
            | "SortedRoundsExec"
            | "TopKRoundsExec"
            | "SystemScanExec"
            | "VectorTopKExec"
            | "WorkTableExec" => Node { is_reusable: true, ..unknown },
            _ => unknown,
        }
    }

    /// Whether the operator runs the input at a position once, and as it is.
    pub(crate) fn runs_once(self, input: usize) -> bool {
        if input == 0 { self.runs_first_input_once } else { self.runs_inputs_once }
    }
}

/// The role of the top operator of a plan.
pub(crate) fn role(plan: &Plan) -> Role {
    Node::of(plan).role
}

/// The window expressions of a window operator, or `None` for other operators.
pub(crate) fn windows_of(plan: &Plan) -> Option<&[Arc<dyn WindowExpr>]> {
    let bounded = plan.downcast_ref().map(BoundedWindowAggExec::window_expr);
    bounded.or_else(|| plan.downcast_ref().map(WindowAggExec::window_expr))
}

/// Whether the top node of a plan locks rows.
pub fn is_lock_rows(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Extension(it) if [LOCK_ROWS, LOCK_ROWS_IN_ORDER].contains(&it.node.name()))
}

/// Whether a plan or one of its subqueries locks rows.
pub fn locks_rows(plan: &LogicalPlan) -> bool {
    let visit = |node: &LogicalPlan| {
        Ok(if is_lock_rows(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    !matches!(plan.apply_with_subqueries(visit), Ok(TreeNodeRecursion::Continue))
}

/// Whether a plan locks rows, or has an operator that passes single rows to a function with side effects.
pub(crate) fn runs_on_demand(plan: &Plan) -> bool {
    [LOCK_ROWS, GROWING_FILTER, "RowByRowExec"].contains(&plan.name())
        || plan.children().into_iter().any(runs_on_demand)
}

/// Whether an operator returns exactly the rows and columns of its input, perhaps in other partitions.
pub(crate) fn is_transparent(plan: &Plan) -> bool {
    matches!(role(plan), Role::Passes | Role::Moves) && plan.fetch().is_none()
}

/// Whether a plan promises an order that holds only within each branch of a union. An executor that puts all rows into one partition
/// does not keep that order.
pub(crate) fn is_sorted_by_branch(plan: &Plan) -> bool {
    plan.output_partitioning().partition_count() > 1
        && plan.output_ordering().is_some()
        && match role(plan) {
            Role::Unites => true,
            Role::Sorts => false,
            _ => plan.children().into_iter().any(is_sorted_by_branch),
        }
}

/// The roles of DataFusion's operators. The inline executor looks up each operator that it runs, so this is a table
/// rather than a chain of downcasts.
static ROLES: [(TypeId, Role); 20] = [
    (TypeId::of::<ProjectionExec>(), Role::Projects),
    (TypeId::of::<CooperativeExec>(), Role::Passes),
    (TypeId::of::<CoalescePartitionsExec>(), Role::Moves),
    (TypeId::of::<RepartitionExec>(), Role::Moves),
    (TypeId::of::<FilterExec>(), Role::Filters),
    (TypeId::of::<SortExec>(), Role::Sorts),
    (TypeId::of::<SortPreservingMergeExec>(), Role::Sorts),
    (TypeId::of::<GlobalLimitExec>(), Role::Limits),
    (TypeId::of::<LocalLimitExec>(), Role::Limits),
    (TypeId::of::<UnionExec>(), Role::Unites),
    (TypeId::of::<HashJoinExec>(), Role::Joins),
    (TypeId::of::<NestedLoopJoinExec>(), Role::Joins),
    (TypeId::of::<CrossJoinExec>(), Role::Joins),
    (TypeId::of::<PlaceholderRowExec>(), Role::Constant),
    (TypeId::of::<EmptyExec>(), Role::Constant),
    (TypeId::of::<AggregateExec>(), Role::Other),
    (TypeId::of::<WindowAggExec>(), Role::Other),
    (TypeId::of::<BoundedWindowAggExec>(), Role::Other),
    (TypeId::of::<UnnestExec>(), Role::Other),
    (TypeId::of::<LazyMemoryExec>(), Role::Other),
];

fn role_in_datafusion(plan: &Plan) -> Option<Role> {
    let operator: &dyn Any = plan.as_ref();
    let id = operator.type_id();
    let is_values = |source: &DataSourceExec| source.data_source().is::<MemorySourceConfig>();
    let listed = ROLES.iter().find(|(listed, _)| *listed == id).map(|(_, role)| *role);
    listed.or_else(|| plan.downcast_ref().is_some_and(is_values).then_some(Role::Constant))
}

/// Whether an expression of the top operator passes a test.
pub(crate) fn has_expression(plan: &Plan, test: impl Fn(&Expression) -> bool) -> bool {
    let visited = plan.apply_expressions(&mut |expr| {
        Ok(if test(expr) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    !matches!(visited, Ok(TreeNodeRecursion::Continue))
}
