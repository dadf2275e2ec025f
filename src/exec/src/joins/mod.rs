//! Plans joins by cost: their order, their sides, and whether an index finds the inner rows.
//!
//! | file | job |
//! |---|---|
//! | `estimate.rs` | estimates the rows and the cost of a plan |
//! | `order.rs` | reorders joins |
//! | `outer_joins.rs` | turns outer joins into inner ones |
//! | `reduction.rs` | removes rows without a partner before functions run for them |
//! | `index_join` | joins by a parameterised index scan |
//! | `sorts.rs` | keeps sorts above joins |
//! | `merge_join.rs` | joins two tables in index order when a hash table would not fit in memory |

mod estimate;
pub(crate) mod index_join;
pub(crate) mod merge_join;
mod order;
pub(crate) mod outer_joins;
mod reduction;
pub(crate) mod removal;
pub(crate) mod sorts;

use crate::plan_nodes::{Plan, Role, role};
use crate::scan::CollectionScanExec;
use crate::settings::RuleSet;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinType, NullEquality};
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use datafusion::physical_plan::joins::{
    CrossJoinExec, HashJoinExec, JoinOn, NestedLoopJoinExec, PartitionMode,
};
use estimate::Estimator;
pub use estimate::RowEstimates;
use index_join::Access;
use std::sync::Arc;

/// With at least this many rows, a hash table is built by several tasks, which is worth repartitioning both sides.
const PARTITIONED_ROWS_MIN: f64 = 2e6;

/// A scan of up to this cost may be repeated.
const SMALL_SCAN_COST: u64 = 10_000;

/// The rule that orders joins and chooses their sides. It replaces DataFusion's, which ignores indexes and distinct values.
#[derive(Debug)]
pub(crate) struct PlanJoins(pub(crate) RuleSet);

impl PhysicalOptimizerRule for PlanJoins {
    fn optimize(&self, mut plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        if !plan.exists(|node| Ok(role(node) == Role::Joins))? {
            return Ok(plan);
        }
        let mut estimator = Estimator::new(&plan, self.0)?;
        if self.0 == RuleSet::All {
            plan = order::reordered(plan, &mut estimator)?;
        }
        let tasks = config.execution.target_partitions;
        plan = plan.transform_up(|node| with_sides(node, &mut estimator, tasks))?.data;
        // Semi-joins come last, because the estimate of a join would count the selectivity of its own semi-join again.
        match self.0 {
            RuleSet::All => {
                plan.transform_down(|node| reduction::reduced(node, &mut estimator, tasks)).data()
            }
            RuleSet::Basic => Ok(plan),
        }
    }

    fn name(&self) -> &str {
        "join_selection"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Makes the cheaper side of a join its left one, which is read first.
fn with_sides(node: Plan, estimator: &mut Estimator, tasks: usize) -> Result<Transformed<Plan>> {
    let Some(join) = Join::of(&node) else { return Ok(Transformed::no(node)) };
    let (is_swapped, _) = estimator.best_sides(&join);
    let build = estimator.of(if is_swapped { &join.right } else { &join.left });
    let is_large = build.rows >= PARTITIONED_ROWS_MIN && tasks > 1 && !join.is_null_aware;
    let mode = if is_large { PartitionMode::Partitioned } else { PartitionMode::CollectLeft };
    Ok(Transformed::yes(if let Some(hash) = node.downcast_ref::<HashJoinExec>() {
        if is_swapped {
            hash.swap_inputs(mode)?
        } else {
            hash.builder().with_partition_mode(mode).build_exec()?
        }
    } else if let Some(looped) = node.downcast_ref::<NestedLoopJoinExec>().filter(|_| is_swapped) {
        looped.swap_inputs()?
    } else if let Some(cross) = node.downcast_ref::<CrossJoinExec>().filter(|_| is_swapped) {
        cross.swap_inputs()?
    } else {
        return Ok(Transformed::no(node));
    }))
}

/// Whether a join can find the partners of a few rows of one side without reading a large other side.
pub(crate) fn is_cheap_for_few_rows(plan: &Plan, side: usize) -> bool {
    let Some(join) = Join::of(plan).map(|join| if side == 0 { join } else { join.swapped() }) else {
        return true;
    };
    let is_large = |scan: &CollectionScanExec| scan.cost(scan.table_rows().unwrap_or(0)) > SMALL_SCAN_COST;
    Access::of(&join).is_some_and(|access| access.has_index)
        || !join.right.exists(|node| Ok(node.downcast_ref().is_some_and(is_large))).unwrap_or(true)
}

/// The expected cost of a plan whose joins have not been planned yet, where scanning one row costs 1.
pub(crate) fn expected_cost(plan: &Plan) -> Result<u64> {
    Ok(Estimator::new(plan, RuleSet::All)?.of(plan).cost as u64)
}

/// The rows that a finished plan is expected to return.
pub(crate) fn expected_rows(plan: &Plan) -> Result<usize> {
    Ok(Estimator::new(plan, RuleSet::All)?.of(plan).rows as usize)
}

/// The parts of one of DataFusion's hash, nested-loop and cross joins.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    pub(crate) left: Plan,
    pub(crate) right: Plan,
    pub(crate) kind: JoinType,
    pub(crate) on: JoinOn,
    pub(crate) filter: Option<JoinFilter>,
    pub(crate) projection: Option<Arc<[usize]>>,
    /// Whether keys are compared as by IS NOT DISTINCT FROM.
    pub(crate) matches_nulls: bool,
    /// Whether the join implements NOT IN, whose result depends on any NULL on the right side.
    pub(crate) is_null_aware: bool,
}

impl Join {
    pub(crate) fn of(plan: &Plan) -> Option<Join> {
        if let Some(hash) = plan.downcast_ref::<HashJoinExec>() {
            return Some(Join {
                projection: hash.projection.clone(),
                matches_nulls: hash.null_equality() == NullEquality::NullEqualsNull,
                is_null_aware: hash.null_aware,
                ..Join::new(
                    hash.left(),
                    hash.right(),
                    *hash.join_type(),
                    hash.on().to_vec(),
                    hash.filter().cloned(),
                )
            });
        }
        if let Some(looped) = plan.downcast_ref::<NestedLoopJoinExec>() {
            let join = Join::new(
                looped.left(),
                looped.right(),
                *looped.join_type(),
                Vec::new(),
                looped.filter().cloned(),
            );
            return Some(Join { projection: looped.projection().clone(), ..join });
        }
        let cross = plan.downcast_ref::<CrossJoinExec>()?;
        Some(Join::new(cross.left(), cross.right(), JoinType::Inner, Vec::new(), None))
    }

    fn new(left: &Plan, right: &Plan, kind: JoinType, on: JoinOn, filter: Option<JoinFilter>) -> Join {
        let (left, right) = (left.clone(), right.clone());
        Join { left, right, kind, on, filter, projection: None, matches_nulls: false, is_null_aware: false }
    }

    /// The source of each output column.
    pub(crate) fn columns(&self) -> Vec<ColumnIndex> {
        let (_, all) = build_join_schema(&self.left.schema(), &self.right.schema(), &self.kind);
        let kept = self.projection.as_ref().map(|kept| kept.iter().map(|at| all[*at].clone()).collect());
        kept.unwrap_or(all)
    }

    /// The same pairs with the sides exchanged, without the projection.
    pub(crate) fn swapped(&self) -> Join {
        let on = self.on.iter().map(|(left, right)| (right.clone(), left.clone())).collect();
        let filter = self.filter.as_ref().map(JoinFilter::swap);
        Join {
            matches_nulls: self.matches_nulls,
            ..Join::new(&self.right, &self.left, self.kind.swap(), on, filter)
        }
    }
}
