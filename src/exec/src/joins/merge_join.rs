//! Merge joins over btree indexes. They replace hash joins whose smaller side would not fit in memory, and every eligible
//! hash join if `enable_hashjoin` is off. The join itself is DataFusion's. Its sides are index scans, so nothing is sorted
//! or held in memory as a whole.

use crate::context::BATCH_ROWS;
use crate::expressions::columns::{outputs_of, substitute};
use crate::expressions::lists::widens;
use crate::scan::{ASCENDING, CollectionScanExec, OrderedScanExec};
use crate::settings::MergeJoins;
use crate::spill::widths::{long_value_bytes, row_bytes};
use arrow::datatypes::Schema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, internal_err};
use datafusion::error::Result;
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_expr::{Distribution, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, PlanProperties,
};
use std::fmt;
use std::sync::Arc;

/// A hash table is too large at the memory limit divided by this number, because its rows are copied once while it is built.
const HASH_SHARE: usize = 3;
/// The bytes that a row takes in a hash table besides its values.
const HASH_ENTRY_BYTES: usize = 32;
/// The assumed size of a variable-length value.
const VARYING_BYTES: usize = 64;
/// A batch of a merge join takes at most the memory limit divided by this number, even if variable-length values have
/// `LONG_BYTES`. The join holds several batches.
const BATCH_SHARE: usize = 64;
const LONG_BYTES: usize = 32 << 10;

/// Replaces hash joins of two scans by merge joins.
#[derive(Debug)]
pub(crate) struct ChooseMergeJoins {
    pub(crate) memory_limit_bytes: usize,
}

impl PhysicalOptimizerRule for ChooseMergeJoins {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.transform_up(|node| {
            let merged = node.downcast_ref().and_then(|join| self.merged(join));
            Ok(merged.map_or_else(|| Transformed::no(node), Transformed::yes))
        });
        Ok(changed?.data)
    }

    fn name(&self) -> &str {
        "choose_merge_joins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

impl ChooseMergeJoins {
    fn merged(&self, join: &HashJoinExec) -> Option<Arc<dyn ExecutionPlan>> {
        let (left, right) = (Side::of(join.left())?, Side::of(join.right())?);
        let is_wanted = match left.scan.merge_joins {
            MergeJoins::Never => false,
            MergeJoins::WhenLarge => {
                left.hash_bytes()?.min(right.hash_bytes()?) > self.memory_limit_bytes / HASH_SHARE
            }
            MergeJoins::Always => true,
        };
        // NOT IN must have seen any NULL before it returns a row.
        if !is_wanted || join.null_aware || join.contains_projection() {
            return None;
        }
        // The condition may name the keys in any order; an index of the left table decides.
        left.scan.layout.as_ref()?.orders.iter().find_map(|order| {
            let mut on = join.on().to_vec();
            on.sort_by_key(|(key, _)| {
                let id = left.column(key).and_then(|column| left.scan.stored_id(&column));
                order.keys.iter().position(|key| Some(key.column) == id)
            });
            let sides = (left.ordered(on.iter().map(|it| &it.0))?, right.ordered(on.iter().map(|it| &it.1))?);
            let (options, filter) = (vec![ASCENDING; on.len()], join.filter().map(with_nullable_inputs));
            let (kind, nulls) = (*join.join_type(), join.null_equality());
            let merge =
                SortMergeJoinExec::try_new(sides.0, sides.1, on, filter, kind, options, nulls).ok()?;
            Some(Arc::new(MergeJoinExec::new(Arc::new(merge), kind)) as Arc<dyn ExecutionPlan>)
        })
    }
}

/// DataFusion's merge join also evaluates its filter on the rows that an outer join has padded with NULL.
fn with_nullable_inputs(filter: &JoinFilter) -> JoinFilter {
    let fields = filter.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    JoinFilter::new(filter.expression().clone(), filter.column_indices().to_vec(), schema)
}

/// A side of a join that is a scan, perhaps below a projection.
struct Side<'a> {
    plan: &'a Arc<dyn ExecutionPlan>,
    projection: Option<&'a ProjectionExec>,
    scan: &'a CollectionScanExec,
}

impl<'a> Side<'a> {
    fn of(plan: &'a Arc<dyn ExecutionPlan>) -> Option<Side<'a>> {
        let projection = plan.downcast_ref::<ProjectionExec>();
        let scan = projection.map_or(plan, ProjectionExec::input).downcast_ref()?;
        Some(Side { plan, projection, scan })
    }

    /// Estimates the size of a hash table of this side's rows. Returns `None` if the number of rows that pass the filter is
    /// unknown. They may be few, in which case a hash join looks up their partners.
    fn hash_bytes(&self) -> Option<usize> {
        let row_bytes = row_bytes(&self.plan.schema(), VARYING_BYTES) + HASH_ENTRY_BYTES;
        Some((self.scan.known_rows()? as usize).saturating_mul(row_bytes))
    }

    /// The scan's column whose order a join key has.
    fn column(&self, key: &Arc<dyn PhysicalExpr>) -> Option<Column> {
        let key = match self.projection {
            Some(projection) => substitute(key.clone(), &outputs_of(projection)).ok()?,
            None => key.clone(),
        };
        let is_widened = |cast: &&CastExpr| {
            cast.expr().data_type(&self.scan.schema()).is_ok_and(|ty| widens(&ty, cast.cast_type()))
        };
        key.downcast_ref().filter(is_widened).map_or(&key, CastExpr::expr).downcast_ref().cloned()
    }

    /// A plan that reads this side in the order of these keys, if an index provides that order.
    fn ordered<'k>(
        &self,
        keys: impl Iterator<Item = &'k Arc<dyn PhysicalExpr>>,
    ) -> Option<Arc<dyn ExecutionPlan>> {
        let columns: Vec<Column> = keys.map(|key| self.column(key)).collect::<Option<_>>()?;
        let scan: Arc<dyn ExecutionPlan> = Arc::new(OrderedScanExec::new(self.scan, &columns)?);
        match self.projection {
            Some(_) => replace_children_if_necessary(self.plan.clone(), vec![scan]).ok(),
            None => Some(scan),
        }
    }
}

/// DataFusion's merge join, restricted to one partition. DataFusion would otherwise partition both sides by hash, which can
/// buffer any number of rows.
#[derive(Debug)]
struct MergeJoinExec {
    join: Arc<dyn ExecutionPlan>,
    kind: JoinType,
    properties: Arc<PlanProperties>,
}

impl MergeJoinExec {
    /// Declares only the order of the left side. DataFusion also declares the right side's, which an outer join's NULLs break.
    fn new(join: Arc<dyn ExecutionPlan>, kind: JoinType) -> MergeJoinExec {
        let mut known = join.properties().eq_properties.clone();
        known.clear_orderings();
        if matches!(kind, JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti) {
            known.add_orderings(join.children()[0].properties().output_ordering().cloned());
        }
        let properties = Arc::new(PlanProperties::clone(join.properties()).with_eq_properties(known));
        MergeJoinExec { join, kind, properties }
    }
}

impl DisplayAs for MergeJoinExec {
    fn fmt_as(&self, style: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.join.fmt_as(style, f)
    }
}

impl ExecutionPlan for MergeJoinExec {
    fn name(&self) -> &str {
        "MergeJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.join.children()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    /// A sort above must not be pushed into a side, which would lose the order of the keys.
    fn maintains_input_order(&self) -> Vec<bool> {
        vec![false; 2]
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if children.iter().any(|side| side.properties().partitioning.partition_count() != 1) {
            return internal_err!("a side of a merge join was partitioned");
        }
        Ok(Arc::new(MergeJoinExec::new(
            replace_children_if_necessary(self.join.clone().reset_state()?, children)?,
            self.kind,
        )))
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let MemoryLimit::Finite(limit) = task.memory_pool().memory_limit() else {
            return self.join.execute(partition, task);
        };
        let row_bytes: usize = self
            .children()
            .iter()
            .map(|side| row_bytes(&side.schema(), LONG_BYTES) + long_value_bytes(side))
            .sum();
        let batch_rows = (limit / BATCH_SHARE / row_bytes).clamp(1, BATCH_ROWS);
        let config = task.session_config().clone().with_batch_size(batch_rows);
        let task = TaskContext::default().with_session_config(config).with_runtime(task.runtime_env());
        self.join.execute(partition, Arc::new(task))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.join.metrics()
    }
}
